"""The files in the root of an output that create its history views in Spark and in DuckDB."""

import os
import posixpath
import re
from collections.abc import Callable, Iterator

from pipeline.model.credentials import redact
from pipeline.model.errors import ForeignData
from pipeline.silver.history_views import list_views
from pipeline.storage import store
from pipeline.storage.tables import stored
from schemas.table import DUCKDB_VIEWS, SPARK_VIEWS, Table

PLACEHOLDER = "DIR"
"""Stands for a path that the files must not or cannot show."""
_SIGNATURE = "-- Kafka transaction audit:"
_MISREAD = re.compile(r"[;`'\\\x00-\x1f\x7f]|\$\{")
"""Programs split a script at semicolons, with their own rules for quotes, and Spark replaces `${name}` anywhere."""


def check_view_files(output: str) -> None:
    """Raises `ForeignData` if a file, folder or link of the user's has one of the names."""
    entries = {entry.name: entry for entry in store.list_folder(output)}
    for name in (SPARK_VIEWS, DUCKDB_VIEWS):
        address = store.join(output, name)
        if store.is_link(address):
            raise ForeignData(address)
        if name in entries and (entries[name].is_folder or not _is_signed(address)):
            raise ForeignData(address)


def _is_signed(address: str) -> bool:
    return store.read_bytes(address).startswith(_SIGNATURE.encode())


def write_view_files(output: str, *, is_private: bool) -> None:
    """Writes both files. If `is_private`, they do not reveal the names of folders."""
    from pipeline.storage.tables.spark_reader import to_hadoop_address  # It imports PySpark.

    root = _choose_root(output, is_private=is_private)
    spark_root = root if root == PLACEHOLDER else to_hadoop_address(root)

    def name_for_spark(table: Table) -> str:
        return f"delta.`{posixpath.join(spark_root, stored.name_folder(table))}`"

    def name_for_duckdb(table: Table) -> str:
        return f"delta_scan('{posixpath.join(root, stored.name_folder(table))}')"

    check_view_files(output)
    files = {
        SPARK_VIEWS: _format_script("Spark with Delta", name_for_spark, root),
        DUCKDB_VIEWS: _format_script("DuckDB", name_for_duckdb, root),
    }
    store.write_files(output, files)


def _choose_root(output: str, *, is_private: bool) -> str:
    if is_private:
        return PLACEHOLDER
    if store.is_remote(output):
        return store.join(output)  # That refuses credentials, options and unusual characters.
    path = os.path.abspath(store.normalise(output))
    return PLACEHOLDER if redact(path) != path or _MISREAD.search(path) else path


def _format_script(engine: str, name_table: Callable[[Table], str], root: str) -> Iterator[str]:
    """A semicolon stands only between two statements, so that a program can split the script there."""
    yield f"{_SIGNATURE} the history views of this output, for {engine}.\n"
    yield "-- Each audit writes this file again, so change only a copy.\n"
    if root == PLACEHOLDER:
        yield f"-- Replace {PLACEHOLDER} with the address of the output.\n"
    yield ";\n".join(
        f"\n-- {view.doc}\nCREATE OR REPLACE TEMPORARY VIEW {view.name} AS\n{view.query}"
        for view in list_views(name_table)
    )
    yield "\n"
