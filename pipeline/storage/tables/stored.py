"""The folders, files and runs of the tables of an output, and the writing of small tables. None of this needs Spark."""

from collections.abc import Iterable, Sequence
from itertools import repeat
from typing import Any

from pipeline.earlier_releases.layouts import SHARED_FOLDERS
from pipeline.storage import commits, data_files, parquet, store, threads
from pipeline.storage.arrow import build_arrow_schema, to_arrow
from pipeline.storage.commits import DataFile
from pipeline.storage.parquet import KIND, RUN
from pipeline.storage.tables.search import Search
from schemas import TABLES, get_physical_table, gold
from schemas.mirror import MIRROR_OFFSET, MIRROR_PARTITION
from schemas.table import Table


def name_folder(table: Table) -> str:
    """Returns the folder of the Delta table that holds a table's rows, such as `bronze/entry`."""
    return f"{table.layer}/{get_physical_table(table).name}"


def locate(table: Table, output: str) -> str:
    return store.join(output, name_folder(table))


def list_folders(table: Table, output: str) -> list[str]:
    """Returns the folders that may hold a table's rows: today's, and that of an earlier output format."""
    shared = SHARED_FOLDERS.get(table.name)
    return [locate(table, output), *([store.join(output, shared)] if shared else [])]


def list_table_folders(output: str) -> list[str]:
    """Returns the folders of an output that have the name of a table of this or an earlier release."""
    tables = (*TABLES, MIRROR_OFFSET, MIRROR_PARTITION)
    declared = {folder for table in tables for folder in list_folders(table, output)}
    return sorted(declared & store.list_addresses(set(map(store.parent, declared))))


def list_runs_by_table(output: str) -> dict[str, set[str]]:
    """Returns the runs that have files in each table, by its folder. It opens no table of another name."""
    folders = list_table_folders(output)
    listings = threads.map_requests(commits.list_files, folders, output)
    return {
        folder: {file.partition[RUN] for file in files}
        for folder, files in zip(folders, listings, strict=True)
        if files is not None
    }


def read_logs_ahead(tables: Iterable[Table], output: str) -> None:
    """See `commits.read_logs_ahead`."""
    commits.read_logs_ahead(
        sorted({folder for table in tables for folder in list_folders(table, output)})
    )


def read_runs_ahead(table: Table, output: str) -> None:
    """Fetches the files of a small remote table side by side, for a caller that reads it run by run."""
    if store.is_remote(output):
        data_files.fetch_early(list_files(table, output))


def exists(table: Table, output: str) -> bool:
    """Whether the table was ever committed."""
    return any(commits.list_files(folder) is not None for folder in list_folders(table, output))


def list_files(table: Table, output: str, run_id: str | None = None) -> list[DataFile]:
    """Lists the files of a logical or physical table, of one run or of all."""
    is_whole = bool(table.parts)  # It has every kind of row in its folder.
    return [
        file
        for folder in list_folders(table, output)
        for file in commits.list_files(folder) or ()
        if run_id in (None, file.partition[RUN])
        and (is_whole or file.partition.get(KIND, table.name) == table.name)
    ]


def list_runs(table: Table, output: str) -> set[str]:
    """Returns the runs that have files in a table."""
    return {file.partition[RUN] for file in list_files(table, output)}


def read_completed_runs(output: str) -> list[dict[str, Any]]:
    """Rows of `gold.run` of completed runs, oldest first."""
    runs = [row for row in read_small_table(gold.RUN, output) if row["is_completed"]]
    return sorted(runs, key=lambda row: int(row["sequence"]))


def read_small_table(table: Table, output: str, run_id: str | None = None) -> list[dict[str, Any]]:
    """Returns the rows of one run or of all, for a table that a command needs many times."""
    pieces = commits.remember_content(list_files(table, output, run_id), Search(table).read)
    return [row for piece in pieces for row in piece.to_pylist()]


def replace_rows(rows: Sequence[Sequence[Any]], table: Table, output: str, run_id: str) -> None:
    """Replaces one run's rows of a table in one commit."""
    commits.call_hook("before", table)
    folder = locate(table, output)
    batches = to_arrow(rows, build_arrow_schema(table)).to_batches()
    with store.reach(folder):
        written = parquet.write(
            zip(repeat(table), batches), {table.name: folder}, f"{RUN}={run_id}"
        )
    commit_files(written, table, output, run_id)


def commit_files(files: Sequence[parquet.File], table: Table, output: str, run_id: str) -> None:
    """Makes written files the rows of a run in their table."""
    if shared := SHARED_FOLDERS.get(table.name):  # An earlier version may have used the id.
        commits.remove_runs(store.join(output, shared), [run_id])
    commits.commit(table, locate(table, output), run_id, files)
