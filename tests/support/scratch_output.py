"""Outputs with real Parquet files, whose commits are only noted in memory.

Creating thirty Delta tables would take longer than all the rest of a small audit.
"""

import json
import os
import shutil
import tempfile
import weakref

from pipeline.storage import commits, store
from pipeline.storage.parquet import KIND, RUN
from pipeline.storage.tables import stored

_commit_to_delta, _list_delta_files = commits.commit, commits.list_files
_outputs = weakref.WeakValueDictionary()


class ScratchOutput:
    """An output folder that exists as long as this object.

    Attributes:
        files: Folder of a table -> run id -> the committed files.
    """

    def __init__(self):
        self.path, self.files = tempfile.mkdtemp(prefix="audit-scratch-", dir=_choose_parent()), {}
        _outputs[self.path] = self
        weakref.finalize(self, shutil.rmtree, self.path, ignore_errors=True)

    def has_table(self, table, run_id):
        return run_id in self.files.get(stored.locate(table, self.path), ())


def _choose_parent():
    """Returns the folder that Linux keeps in memory, if it has room. Deleting many files from a disk is slow."""
    has_room = os.access("/dev/shm", os.W_OK) and shutil.disk_usage("/dev/shm").free > 2 << 30
    return "/dev/shm" if has_room else None


def _find_output(folder):
    return _outputs.get(str(folder).rsplit("/", 2)[0])


def _commit(table, folder, run_id, files):
    if (output := _find_output(folder)) is None:
        _commit_to_delta(table, folder, run_id, files)
        return
    output.files.setdefault(folder, {})[run_id] = [
        commits.DataFile(
            address=store.join(folder, file.path),
            partition={RUN: run_id} | ({KIND: file.kind} if table.parts else {}),
            live_rows=None,
            row_count=json.loads(file.statistics)["numRecords"],
        )
        for file in files
    ]


def _list_files(folder):
    if (output := _find_output(folder)) is None:
        return _list_delta_files(folder)
    by_run = output.files.get(folder)
    return by_run and [file for files in by_run.values() for file in files]


commits.commit, commits.list_files = _commit, _list_files
