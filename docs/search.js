// The search library reads "--incremental" and "error: timeout" as its own query language, and then never answers.
// So it gets only the words. `searchWorker` belongs to search/main.js of MkDocs.
{
  const post = searchWorker.postMessage.bind(searchWorker);
  searchWorker.postMessage = ({ query }) => {
    const words = query.replace(/[-+:^~*\\]/g, " ").trim();
    if (words) { post({ query: words }); } else { displayResults([]); }
  };
}
