"""The folders `runs/RUN_ID` and `steps/RUN_ID`: which of their files the audit writes, and whether they are its own."""

import json
import re
from typing import NamedTuple

from pipeline.model.errors import ForeignData
from pipeline.storage import store, unfinished
from pipeline.storage.ownership import DATA_DOCS_FILES
from pipeline.storage.tables import stored


class RunFolders(NamedTuple):
    """A folder of the output that has one folder for each run.

    Attributes:
        name: Its name in the output.
        files: Matches what the audit writes into the folder of a run. Anything else there is the user's.
        record: The JSON file that shows who wrote the folder.
        record_key: A key which that file has in every release.
    """

    name: str
    files: re.Pattern[str]
    record: str
    record_key: str

    def list_runs(self, output: str) -> set[str]:
        entries = store.list_folder(store.join(output, self.name))
        return {entry.name for entry in entries if entry.is_folder}

    def has_record(self, output: str, run_id: str) -> bool:
        """Whether the folder holds the audit's record of this very run."""
        try:
            values = json.loads(
                store.read_bytes(store.join(output, self.name, run_id, self.record))
            )
            return self.record_key in values and values.get("origin", values)["run_id"] == run_id
        except OSError, ValueError, TypeError, KeyError, AttributeError:
            return False  # It is missing, or is another program's file.

    def remove(self, output: str, run_id: str) -> None:
        """The caller knows that the run is the audit's."""
        store.remove_files(store.join(output, self.name, run_id), self.files)


REPORTS = RunFolders(
    "runs",
    re.compile(
        rf"""summary\.(json|md) | findings\.jsonl | junit\.xml | metrics\.prom | report\.(html|css|js)
        | (spark|figures)\.log | published\.json
        | resume/[\w.+-]+\.csv
        | data_docs/({DATA_DOCS_FILES.pattern})
        """,
        re.VERBOSE,
    ),
    record="summary.json",
    record_key="could_not_judge",
)
STEPS = RunFolders(
    unfinished.STEPS,
    re.compile(r"(ingest|replay|replaced)\.json|state\.json\.gz"),
    record="ingest.json",
    record_key="state_checksum",
)


def is_own_run(output: str, run_id: str) -> bool:
    """Whether the audit has begun a run of this name here. A run writes a table before any file of its folders."""
    if any(folders.has_record(output, run_id) for folders in (STEPS, REPORTS)):
        return True
    return any(run_id in runs for runs in stored.list_runs_by_table(output).values())


def check_run_name(output: str, run_id: str) -> None:
    """Raises `ForeignData` if a run of this name would replace a file that the audit did not write."""
    for folders in (STEPS, REPORTS):
        folder = store.join(output, folders.name, run_id)
        taken = list(filter(folders.files.fullmatch, store.list_tree(folder)))
        if (taken or store.is_link(folder)) and not is_own_run(output, run_id):
            raise ForeignData(store.join(folder, *taken[:1]), "another --run-id")
