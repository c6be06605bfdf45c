"""Runs the files with the history views of an output in DuckDB and in plain Spark, as the manual says."""

import subprocess
import sys
from collections import Counter
from collections.abc import Callable
from importlib import import_module
from pathlib import Path

import pyarrow as pa

import kafka_transaction_audit as kta
from kafka_transaction_audit.runs import convert_rows
from schemas import DOCUMENTED
from schemas.table import DUCKDB_VIEWS, SPARK_VIEWS, OneRun, Table
from tests.storage.programs import install_once
from tests.support.downloads import report_failed_download

DUCKDB_VERSION = "1.5.5"
WITH_HISTORY = [table for table in DOCUMENTED.values() if not isinstance(table.history, OneRun)]
Query = Callable[[str], pa.Table]


def connect_duckdb():
    """Returns a connection that downloads nothing. Its extension comes from PyPI, and DuckDB checks its signature."""

    def install(folder: Path) -> None:
        packages = (f"{name}=={DUCKDB_VERSION}" for name in ("duckdb", "duckdb-extension-delta"))
        command = [sys.executable, "-m", "pip", "install", "--no-deps", "--upgrade", "--target"]
        process = subprocess.run([*command, folder, *packages], capture_output=True, text=True)
        if process.returncode != 0:
            report_failed_download(f"pip could not install DuckDB: {process.stderr[-300:]}")

    folder = install_once(f"duckdb-{DUCKDB_VERSION}-{sys.implementation.cache_tag}", install)
    if str(folder) not in sys.path:
        sys.path.append(str(folder))
    settings = {"autoinstall_known_extensions": False, "threads": 1}
    connection = import_module("duckdb").connect(config=settings)
    (extension,) = folder.rglob("delta.duckdb_extension")
    connection.load_extension(str(extension))
    return connection


def open_in_duckdb(output: str | Path) -> Query:
    connection = connect_duckdb()
    connection.execute(Path(output, DUCKDB_VIEWS).read_text())
    return lambda query: connection.sql(query).to_arrow_table()


def open_in_spark(spark, output: str | Path) -> Query:
    """The session has Delta, but none of the audit's views or functions."""
    plain = spark.newSession()
    for statement in Path(output, SPARK_VIEWS).read_text().split(";"):
        plain.sql(statement)
    return lambda query: plain.sql(query).toArrow()


def assert_view_is_table(query: Query, run: kta.Run, table: Table) -> int:
    """Compares a view with `run.table` in every column, and returns the number of its rows."""
    expected = run.table(table.full_name)
    rows = convert_rows(query(f"SELECT * FROM {table.history_view_name}"))
    # `run.table` has `stored_by` only for an incremental audit.
    assert set(rows.columns) - {"stored_by"} == set(expected.columns) - {"stored_by"}
    actual, wanted = (
        Counter(map(repr, side[list(expected.columns)].to_dict("records")))
        for side in (rows, expected)
    )
    assert (actual - wanted, wanted - actual) == ({}, {}), table.full_name
    return len(rows)
