"""The SQL that an output carries, on stored nights whose progress is changed to give each kind of history.

`test_three_nights.py` and `test_mishaps.py` run the same comparison after real audits.
"""

import re
from pathlib import Path

import pytest
from deltalake import DeltaTable

import kafka_transaction_audit as kta
from pipeline import catalog
from pipeline.model.errors import UsageError
from pipeline.model.installation import ROOT
from pipeline.model.query import Span
from pipeline.run.view_files import PLACEHOLDER, write_view_files
from pipeline.storage.tables import stored
from pipeline.storage.tables.history import read_progress
from pipeline.storage.tables.history_parts import write_history_parts
from pipeline.storage.tables.run_tables import RunTables
from schemas import DOCUMENTED, bronze, get_physical_table, nights, silver
from schemas.applications import TRANSACTION_INPUT
from schemas.table import DUCKDB_VIEWS, SPARK_VIEWS
from tests.storage.released import RUNS, SERIES, unpack
from tests.support.other_engines import (
    WITH_HISTORY,
    assert_view_is_table,
    connect_duckdb,
    open_in_duckdb,
    open_in_spark,
)

NEWEST = RUNS[-1]
slow = pytest.mark.slow
full = pytest.mark.full


def keep(row, number):
    return row


def move(row, number):
    """The night has read each partition 1 in full, and has replayed another replica of the user topics."""
    if row.partition == 1:
        return row._replace(previous_run_id=None)
    return row if row.topic.startswith("__") else row._replace(replica_id=number)


def read_again(row, number):
    """The night has read everything in full, after retention had removed what the earlier nights read."""
    return row._replace(
        previous_run_id=None,
        start_offset=0,
        unbroken_offset=row.start_offset,
        earlier_run_id=row.previous_run_id,
        earlier_offset=row.start_offset,
    )


def store_series(folder, change=keep):
    """Returns the stored series as if this release had finished its last night."""
    output = unpack(folder, SERIES)
    for table in {get_physical_table(table) for table in DOCUMENTED.values()}:
        stored.replace_rows([], table, output, "empty")  # It adds the columns of later releases.
    rows = read_progress(output, NEWEST).values()
    stored.replace_rows(
        [change(row, number) for number, row in enumerate(rows)], nights.PROGRESS, output, NEWEST
    )
    write_history_parts(RunTables(output, NEWEST))
    write_view_files(output, is_private=False)
    return output


@pytest.fixture(scope="module")
def series(tmp_path_factory):
    """Its first night has expired."""
    return store_series(tmp_path_factory.mktemp("series") / "an output")


@pytest.fixture(scope="module")
def reread(tmp_path_factory):
    output = store_series(tmp_path_factory.mktemp("reread"), read_again)
    parts = RunTables(output, NEWEST).scan(silver.TRANSACTION, Span.HISTORY).parts
    assert [bool(part.windows.by_log) for part in parts] == [True] * 3
    return output


@pytest.fixture(scope="module")
def moved(tmp_path_factory):
    return store_series(tmp_path_factory.mktemp("moved"), move)


pytestmark = pytest.mark.filterwarnings("ignore:.*expired:UserWarning")


@slow
@pytest.mark.parametrize("name", ["series", "reread", pytest.param("moved", marks=full)])
def test_duckdb_has_the_rows_of_the_api(spark, request, name):
    output = request.getfixturevalue(name)
    query, run = open_in_duckdb(output), kta.open_run(output, spark=spark)
    assert all(assert_view_is_table(query, run, table) for table in WITH_HISTORY)


@slow
@pytest.mark.parametrize(
    ("name", "tables"),
    [
        ("reread", [TRANSACTION_INPUT]),
        *(pytest.param(name, WITH_HISTORY, marks=full) for name in ("series", "reread", "moved")),
    ],
    ids=["one", "series", "reread", "moved"],
)
def test_spark_has_the_rows_of_the_api(spark, request, name, tables):
    output = request.getfixturevalue(name)
    query, run = open_in_spark(spark, output), kta.open_run(output, spark=spark)
    assert all(assert_view_is_table(query, run, table) for table in tables)


@slow
@full
def test_the_examples_of_the_manual(spark, series, capsys):
    page = (ROOT / "docs/reference/incremental.md").read_text()
    commits = kta.open_run(series, spark=spark).table("silver.transaction", outcome_name="COMMIT")
    open_in_duckdb(series)  # It installs DuckDB.
    examples = re.findall(r"```python\n(.*?)```", page, re.DOTALL)
    assert len(examples) == 2
    for example in examples:
        names = {"spark": spark.newSession(), "connect": connect_duckdb}
        exec(example.replace("/audits", series).replace("duckdb.connect", "connect"), names)
        assert str(len(commits)) in re.findall(r"\w+", capsys.readouterr().out)


@slow
@full
def test_a_catalog_gets_the_views(spark, tmp_path):
    with pytest.warns(UserWarning, match="register_tables"):
        names = catalog.register_tables(spark, unpack(tmp_path / "old", SERIES), "old_nights")
    assert "silver_transaction" in names
    assert silver.TRANSACTION.history_view_name not in names

    output = store_series(tmp_path / "new")
    names = catalog.register_tables(spark, output, "nights")
    assert {table.history_view_name for table in WITH_HISTORY} <= set(names)
    assert catalog.register_tables(spark, output, "nights") == names
    description = spark.catalog.getTable("nights.silver_transaction").description
    assert silver.TRANSACTION.history_view_name in description

    def query(text):
        return spark.sql(text.replace("FROM ", "FROM nights.")).toArrow()

    run = kta.open_run(output, spark=spark)
    for table in (bronze.SIDECAR, silver.LSO):
        assert assert_view_is_table(query, run, table)

    spark.sql("DROP VIEW nights.silver_lso_history")
    spark.sql("CREATE VIEW nights.silver_lso_history AS SELECT 1 AS mine")
    with pytest.raises(UsageError, match="silver_lso_history"):
        catalog.register_tables(spark, output, "nights")
    assert spark.table("nights.silver_lso_history").columns == ["mine"]


def test_a_description_points_to_the_view_and_keeps_what_it_had(tmp_path):
    def describe(table):
        return DeltaTable(stored.locate(table, str(tmp_path))).metadata().description

    for table in (silver.TRANSACTION, silver.OWNER, bronze.ENTRY):
        stored.replace_rows([], table, str(tmp_path), "monday")
    assert "silver_transaction_history" in describe(silver.TRANSACTION)
    assert "bronze_<kind>_history" in describe(bronze.ENTRY)
    assert describe(silver.OWNER) == silver.OWNER.doc

    DeltaTable(tmp_path / "silver/transaction").alter.set_table_description("Ask team A.")
    for run_id in ("tuesday", "wednesday"):
        stored.replace_rows([], silver.TRANSACTION, str(tmp_path), run_id)
    assert describe(silver.TRANSACTION) == f"Ask team A. {silver.TRANSACTION.history_note}"


def list_roots(output):
    texts = (Path(output, name).read_text() for name in (SPARK_VIEWS, DUCKDB_VIEWS))
    return [set(re.findall(r"[`']([^`'\n]*)/gold/run[`']", text)) for text in texts]


def test_a_relative_output_is_named_by_its_whole_path(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write_view_files("audits", is_private=False)
    assert list_roots("audits") == [{f"file://{tmp_path}/audits"}, {f"{tmp_path}/audits"}]


@pytest.mark.parametrize(
    ("name", "is_private"),
    [
        ("hidden", True),
        ("token=hidden", False),
        ("hidden`; drop", False),
        ("hidden') --", False),
        ("hidden\nselect", False),
        ("hidden${env:HOME}", False),
    ],
)
def test_a_path_is_left_out_if_it_is_secret_or_could_be_read_as_sql(tmp_path, name, is_private):
    output = tmp_path / name
    write_view_files(str(output), is_private=is_private)
    assert list_roots(output) == [{PLACEHOLDER}] * 2
    assert not any("hidden" in file.read_text() for file in output.iterdir())
