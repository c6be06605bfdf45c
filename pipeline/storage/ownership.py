"""Decides whether the audit wrote a table or a file. An output may be the root of a lake, so a name shows nothing."""

import posixpath
import re
from typing import NamedTuple

from pipeline.earlier_releases.unmarked_tables import UNMARKED_TABLES
from pipeline.model.errors import ForeignData
from pipeline.storage import store, threads

NAMES_NOTE = "bronze/_names"
"""Says whether the output holds names or pseudonyms. Every audit writes it before its first table."""
MIRROR_NOTE = "gold/_mirror"
"""Every run of `mirror` writes this file before its first table."""
RUN_FOLDER = r"run_id=[^/]+(/kind=[^/]+)?"
"""Matches the folders of a table in which data files lie."""
DATA_DOCS_FILES = re.compile(
    r"index\.html|(expectations|validations)/.+\.html|static/.+\.(css|otf|png|gif|svg|ico)"
)
"""Matches the files of the site that Great Expectations makes."""
_UUID = r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}"
_OF_KILLED_WRITE = re.compile(rf"_delta_log/.*|{RUN_FOLDER}/part-{_UUID}\.parquet")


class TableIdentity(NamedTuple):
    """What the log of a Delta table says about its origin."""

    mark: str | None
    columns: frozenset[str]


def make_mark(folder: str) -> str:
    """Returns the name that the audit gives a table in Delta's log, such as `kafka-transaction-audit:gold/finding`.

    It is no table property, because `deltalake` could not set that in the commit which creates the table.
    """
    return f"kafka-transaction-audit:{_name_table(folder)}"


def _name_table(folder: str) -> str:
    return f"{posixpath.basename(store.parent(folder))}/{posixpath.basename(folder)}"


def check_table(folder: str, identity: TableIdentity) -> None:
    """Raises `ForeignData` unless the table has its mark, or is one that a release wrote before there were marks."""
    if identity.mark == make_mark(folder):
        return
    name = _name_table(folder)
    has_released_columns = name in UNMARKED_TABLES and identity.columns.issuperset(
        UNMARKED_TABLES[name].split()
    )
    output = store.parent(store.parent(folder))
    if identity.mark is not None or not has_released_columns or not has_traces(output):
        raise ForeignData(f"the table {folder}")


def check_unused(folder: str) -> None:
    """Raises `ForeignData` if a folder without a Delta table holds more than a killed first write has left."""
    for name in store.list_tree(folder):
        if not _OF_KILLED_WRITE.fullmatch(name):
            raise ForeignData(store.join(folder, name))


def has_traces(output: str) -> bool:
    """Whether the audit has ever run in a folder. Users may remove `bronze`, so the reports count too."""
    if any(store.exists(store.join(output, note)) for note in (NAMES_NOTE, MIRROR_NOTE)):
        return True
    reports = [
        store.join(output, "runs", entry.name, "findings.jsonl")
        for entry in store.list_folder(store.join(output, "runs"))
        if entry.is_folder
    ]
    return any(threads.map_requests(store.exists, reports, output))
