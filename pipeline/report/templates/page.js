"use strict";
(() => {
  const form = document.getElementById("filters");
  for (const block of document.querySelectorAll("pre.command")) {
    // A line may break between the words of a command, but not at a hyphen inside a name.
    const command = block.querySelector("code");
    command.replaceChildren(...command.textContent.split(/( )/).map((word) => (
      word === " " ? word : Object.assign(document.createElement("span"), { textContent: word }))));
    const button = document.createElement("button");
    button.type = "button";
    button.textContent = "Copy";
    button.addEventListener("click", async () => {
      const text = block.querySelector("code").textContent;
      let isCopied = true;
      try {
        await navigator.clipboard.writeText(text);
      } catch {
        const area = document.createElement("textarea");
        area.value = text;
        document.body.append(area);
        area.select();
        isCopied = document.execCommand("copy");
        area.remove();
        button.focus();
      }
      button.textContent = isCopied ? "Copied" : "Select it";
      setTimeout(() => { button.textContent = "Copy"; }, 1500);
    });
    block.append(button);
  }
  if (!form) { return; }
  form.hidden = false;
  const list = document.getElementById("list");
  const count = document.getElementById("count");
  const search = document.getElementById("search");
  const sort = document.getElementById("sort");
  const facets = ["code", "severity", "status", "topic"];
  const rows = Array.from(list.children, (element) => (
    { element, data: element.dataset, findings: [element, ...element.querySelectorAll(".finding")] }));
  const texts = new Map();
  const readText = (finding) => {
    if (!texts.has(finding)) { texts.set(finding, [finding.textContent.toLowerCase(), finding.dataset.words].join(" ")); }
    return texts.get(finding);
  };
  const applications = Array.from(document.querySelectorAll(".application > summary .where, .names > li"), (element) => ({
    name: element.textContent,
    state: element.parentElement.dataset.state ?? element.parentElement.querySelector(".state").textContent,
  }));
  // Most applications have no finding, so the list alone would not show that the run has read them.
  const nameApplications = (wanted) => {
    const found = applications.filter(({ name }) => wanted.every((word) => name.toLowerCase().includes(word)));
    found.sort((a, b) => a.name.length - b.name.length);
    const named = found.slice(0, 5).map(({ name, state }) => name + " (" + state + ")");
    const line = document.getElementById("found-applications");
    line.hidden = !wanted.length || !found.length;
    line.textContent = "Applications with such a name: " + named.join(", ")
      + (found.length > named.length ? ", and " + (found.length - named.length) + " more." : ".");
  };
  const filter = () => {
    const wanted = search.value.trim().toLowerCase().split(/\s+/).filter(Boolean);
    const values = facets.map((name) => [name, document.getElementById("by-" + name).value]);
    let shown = 0;
    for (const row of rows) {
      const fits = row.findings.map((finding) => (
        values.every(([name, value]) => !value || finding.dataset[name] === value)
        && wanted.every((word) => readText(finding).includes(word))));
      // A cause stays visible around a consequence that fits.
      fits[0] = fits.includes(true);
      row.findings.forEach((finding, index) => {
        if (finding.hidden === fits[index]) { finding.hidden = !fits[index]; }
      });
      if (fits[0]) { shown += 1; }
    }
    count.textContent = shown === rows.length ? "" : shown + " of " + rows.length + " entries match";
    nameApplications(wanted);
  };
  const orders = {
    number: (a, b) => a.data.number - b.data.number,
    time: (a, b) => b.data.time - a.data.time || a.data.number - b.data.number,
    topic: (a, b) => a.data.topic.localeCompare(b.data.topic, "en", { numeric: true }) || a.data.number - b.data.number,
    code: (a, b) => a.data.code.localeCompare(b.data.code) || a.data.number - b.data.number,
  };
  let searchTimer = 0;
  search.addEventListener("input", () => {
    clearTimeout(searchTimer);
    searchTimer = setTimeout(filter, 120);
  });
  for (const name of facets) {
    document.getElementById("by-" + name).addEventListener("change", filter);
  }
  const order = () => {
    list.append(...rows.slice().sort(orders[sort.value]).map((row) => row.element));
  };
  sort.addEventListener("change", order);
  form.addEventListener("submit", (event) => { event.preventDefault(); filter(); });
  const unfold = document.getElementById("unfold");
  unfold.addEventListener("click", () => {
    const open = unfold.textContent === "Open all";
    for (const row of rows.filter((row) => !row.element.hidden)) {
      for (const finding of row.findings) { finding.open = open; }
    }
    unfold.textContent = open ? "Close all" : "Open all";
  });
  const openLinkedFinding = () => {
    const target = location.hash.startsWith("#f-") && document.getElementById(location.hash.slice(1));
    if (!target) { return; }
    const entry = target.closest("#list > .finding");
    if (entry.hidden || target.hidden) {
      for (const control of form.querySelectorAll("input, select:not(#sort)")) { control.value = ""; }
      filter();
    }
    // The advice of another open finding could be taken for that of this one.
    for (const finding of list.querySelectorAll(".finding[open]")) { finding.open = false; }
    entry.open = target.open = true;
    target.scrollIntoView();
  };
  window.addEventListener("hashchange", openLinkedFinding);
  // A second click on the same link changes no hash.
  document.addEventListener("click", (event) => {
    if (event.target.hash === location.hash) { openLinkedFinding(); }
  });
  // The address names the finding that the reader has opened, so that it can be shared.
  list.addEventListener("click", (event) => {
    const finding = event.target.closest(".finding > summary")?.parentElement;
    if (!finding) { return; }
    history.replaceState(null, "", finding.open ? location.pathname + location.search : "#" + finding.id);
  });
  // On a narrow screen, a timeline scrolls in its box. Begin at the event that the finding is about.
  list.addEventListener("toggle", ({ target }) => {
    const plot = target.open && target.querySelector(":scope > .body > .plot");
    const mark = plot && plot.querySelector(".alert");
    if (!mark) { return; }
    plot.scrollLeft += mark.getBoundingClientRect().left - plot.getBoundingClientRect().left - plot.clientWidth / 2;
  }, true);
  // If the reader comes back to the page, the browser restores the controls, but sends no event for them.
  window.addEventListener("pageshow", () => setTimeout(() => {
    if (sort.value !== "number") { order(); }
    filter();
  }));
  filter();
  openLinkedFinding();
})();
