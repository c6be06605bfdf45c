"""`runs/latest`: fixed addresses for the newest run.

It is a plain folder, because object stores have no links. It holds no `summary.json`, `report.html` or the like, so a
pattern such as `runs/*/junit.xml` matches once for each run.
"""

import os
import re
from html import escape
from urllib.parse import quote

from pipeline.model.errors import ForeignData
from pipeline.run.run_folders import is_own_run
from pipeline.run.verdict import open_metrics
from pipeline.storage import store
from pipeline.storage.latest_run import FOLDER, read_latest
from pipeline.storage.tables import stored

_FILES = re.compile(r"index\.html|metrics\.prom|run_id")
_SIGNATURE = re.compile(rb"<title>Kafka transaction audit|# TYPE kafka_transaction_audit_")
"""Every release has written this into `index.html` or into the metrics."""
_FORWARD = """\
<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta http-equiv="refresh" content="0; url={page}">
<title>Kafka transaction audit: newest run</title>
<p>The newest run is <a href="{page}">{run_id}</a>.</p>
</html>
"""


def check_latest(output: str) -> None:
    """Raises `ForeignData` if `runs/latest` is a link of the user's, or has files of theirs with our names."""
    folder = store.join(output, "runs", FOLDER)
    taken = [store.join(folder, name) for name in filter(_FILES.fullmatch, store.list_tree(folder))]
    if not taken and not store.is_link(folder):
        return
    if any(_SIGNATURE.search(store.read_bytes(address)) for address in taken):
        return
    pointer = store.join(folder, "run_id")
    # A killed removal can leave this file alone.
    if taken != [pointer] or not is_own_run(output, read_latest(output) or FOLDER):
        raise ForeignData(taken[0] if taken else folder)


def update_latest(output: str, run_id: str) -> None:
    """Points `runs/latest` at a completed run, unless there is a newer one."""
    if stored.read_completed_runs(output)[-1]["run_id"] != run_id:
        return
    check_latest(output)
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
        store.remove_files(store.join(output, "runs", FOLDER), _FILES)
