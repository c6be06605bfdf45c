"""Refuses an output in which something of the user's has a name that the audit needs."""

from pipeline.model.errors import ForeignData
from pipeline.run.latest import check_latest
from pipeline.run.steps import handover
from pipeline.run.view_files import check_view_files
from pipeline.storage import commits, ownership, store, threads, unfinished
from pipeline.storage.tables import stored


def refuse_foreign_data(output: str) -> None:
    """Raises `ForeignData`, and writes nothing. Tables, files and links with other names are never touched."""
    with commits.remember_listings():
        threads.map_requests(commits.check_owner, stored.list_table_folders(output), output)
        check_latest(output)
    check_view_files(output)
    unfinished.list_runs(output)  # It refuses a file of the user's.
    if handover.has_steps(output) and not ownership.has_traces(output):
        raise ForeignData(store.join(output, handover.FOLDER, handover.NEWEST))
