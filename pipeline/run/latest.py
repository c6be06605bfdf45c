"""`runs/latest`: fixed addresses for the newest run.

It is a plain folder, because object stores have no links. It holds no `summary.json`, `report.html` or the like, so a
pattern such as `runs/*/junit.xml` matches once for each run.
"""

from __future__ import annotations

import os
from html import escape
from urllib.parse import quote

from pipeline.run.verdict import open_metrics
from pipeline.storage import store
from pipeline.storage.latest_run import FOLDER, read_latest
from pipeline.tables import stored

_FORWARD = """\
<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta http-equiv="refresh" content="0; url={page}">
<title>Kafka transaction audit: newest run</title>
<p>The newest run is <a href="{page}">{run_id}</a>.</p>
</html>
"""


def update_latest(output: str, run_id: str) -> None:
    """Points `runs/latest` at a completed run, unless there is a newer one."""
    if stored.read_completed_runs(output)[-1]["run_id"] != run_id:
        return
    folder = store.join(output, "runs", FOLDER)
    forward = _FORWARD.format(page=f"../{quote(run_id)}/report.html", run_id=escape(run_id))
    metrics = store.read_text(store.join(output, "runs", run_id, open_metrics.FILE_NAME))
    files = {"index.html": [forward], open_metrics.FILE_NAME: [metrics]}
    store.write_files(folder, files | {"run_id": [f"{run_id}\n"]})
    if run_id != FOLDER and not store.is_remote(output):
        # Scripts take the folder that changed last for the newest run (`ls -t`). A much older time would invite
        # jobs that delete by age.
        times_ns = {
            entry.name: entry.modified_ns for entry in store.list_folder(store.parent(folder))
        }
        earlier_ns = times_ns[run_id] - 2_000_000_000
        os.utime(store.normalise(folder), ns=(earlier_ns, earlier_ns))


def withdraw_latest(output: str, run_id: str) -> None:
    """Removes `runs/latest` if it points at a run whose result no longer holds."""
    if read_latest(output) == run_id:
        store.remove_folder(store.join(output, "runs", FOLDER))
