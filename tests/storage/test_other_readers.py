"""Every documented table is a Delta table that `deltalake` and `delta-spark` read without this package."""

import json
import re
import shutil
from pathlib import Path

import pyarrow as pa
import pytest
from deltalake import DeltaTable

from pipeline import catalog
from pipeline.model.errors import UsageError
from pipeline.storage.tables import stored
from pipeline.storage.tables.run_tables import RunTables
from schemas import DOCUMENTED, bronze, get_physical_table, gold, silver
from tests.spark.audits import run_audit
from tests.support.other_engines import WITH_HISTORY
from tests.support.recordings import recording
from tests.support.table_pages import read_documented_columns

pytestmark = [pytest.mark.spark, pytest.mark.slow]
TABLES = [table for table in (*bronze.TABLES, *silver.TABLES, *gold.TABLES) if table.is_documented]
DOCS = Path(__file__).parents[2] / "docs"


@pytest.fixture(scope="module")
def output(spark, tmp_path_factory):
    root = tmp_path_factory.mktemp("readers") / "an output"
    run_audit(spark, recording("41a") / "logs", root, run_id="night")
    return root


def locate(output, table):
    """Returns the documented folder of a table, and its kind if it is a part of `bronze/entry`."""
    if table.layer == "bronze" and table.name != "segment":
        return str(output / "bronze" / "entry"), table.name
    return str(output / table.layer / table.name), None


def read_with_deltalake(output, table, *filters):
    folder, kind = locate(output, table)
    filters = [*filters, ("kind", "=", kind) if kind else ("run_id", "=", "night")]
    return DeltaTable(folder).to_pyarrow_table(
        columns=list(read_documented_columns(table)), filters=filters, engine="datafusion"
    )


def sort_rows(rows):
    return sorted(map(repr, rows.to_pylist()))


@pytest.mark.parametrize("table", TABLES, ids=lambda table: table.view_name)
def test_deltalake_reads_the_documented_columns(output, table):
    rows = read_with_deltalake(output, table)
    own = RunTables(str(output), "night").read(table, table.names)
    assert sort_rows(rows.select(table.names)) == sort_rows(own)
    assert not any(rows[column.name].null_count for column in table.columns if not column.nullable)
    for name in table.coded_names:
        assert rows[f"{name}_name"].null_count == rows[name].null_count
    fields = DeltaTable(locate(output, table)[0]).schema().fields
    comments = {field.name: field.metadata["comment"] for field in fields}
    assert all(comments.values())
    assert all(
        column.doc in comments[column.name] for column in table.columns if column.name != "run_id"
    )


@pytest.mark.filterwarnings("error::DeprecationWarning")
def test_the_documented_example_reads_one_run(output, tmp_path):
    root = shutil.copytree(output, tmp_path / "audits")
    rows = (
        RunTables(str(root), "night").read(silver.TRANSACTION, silver.TRANSACTION.names).to_pylist()
    )
    for run_id in ("night", "unfinished"):
        aborts = [list((row | {"outcome": 0}).values()) for row in rows]
        stored.replace_rows(aborts, silver.TRANSACTION, str(root), run_id)
    (example,) = re.findall(
        r"```python\n(.*?)```", (DOCS / "guides/storage.md").read_text(), re.DOTALL
    )
    names = {}
    exec(example.replace("/audits", str(root)), names)
    assert len(names["aborted"]) == len(rows) > 0


def test_filters_match_group_ids_and_names_of_codes(output):
    (group_id,) = {
        json.loads(detail.as_py())["group_id"]
        for detail in RunTables(str(output), "night").read(bronze.GROUP_METADATA, ["detail"])[0]
    }
    assert read_with_deltalake(output, bronze.GROUP_METADATA, ("group_id", "=", group_id))
    rows = read_with_deltalake(output, silver.TRANSACTION, ("state_name", "=", "CompleteCommit"))
    assert {(row["state"], row["outcome_name"]) for row in rows.to_pylist()} == {(4, "COMMIT")}


def test_the_statistics_of_files_bound_their_rows(output):
    files = pa.table(
        DeltaTable(output / "silver" / "lso").get_add_actions(flatten=True)
    ).to_pydict()
    rows = read_with_deltalake(output, silver.LSO).to_pydict()
    for name in ("topic", "last_stable_offset"):
        assert (min(files[f"min.{name}"]), max(files[f"max.{name}"])) == (
            min(rows[name]),
            max(rows[name]),
        )
    assert sum(files["null_count.pinned_to_offset"]) == rows["pinned_to_offset"].count(None)


@pytest.mark.parametrize(
    "tables",
    [(bronze.GROUP_METADATA, silver.TRANSACTION), pytest.param(TABLES, marks=pytest.mark.full)],
    ids=["two", "all"],
)
def test_delta_spark_reads_the_same(spark, output, tables):
    for table in tables:
        folder, kind = locate(output, table)
        rows = (
            spark.read.format("delta").load(folder).filter(f"kind = '{kind}'" if kind else "true")
        )
        rows = rows.select(list(read_documented_columns(table))).toArrow()
        assert sort_rows(rows) == sort_rows(read_with_deltalake(output, table)), table.name


@pytest.mark.full
def test_one_call_registers_the_tables_in_a_catalog(spark, output, tmp_path):
    names = catalog.register_tables(spark, str(output), "audit")
    documented = {table.view_name for table in DOCUMENTED.values()}
    documented.remove("silver_progress")  # Only an incremental audit writes it.
    history_views = {table.history_view_name for table in WITH_HISTORY}
    helpers = {"bronze_entry", "gold_history_part", "newest_history_part"}
    assert set(names) == documented | history_views | helpers
    assert catalog.register_tables(spark, str(output), "audit") == names
    for table in (bronze.GROUP_METADATA, silver.LSO):
        rows = spark.table(f"audit.{table.view_name}").drop("run_id").toArrow()
        documented = read_with_deltalake(output, table).select(table.add_code_names().names)
        assert sort_rows(rows) == sort_rows(documented)
    comments = {
        column.name: column.description
        for column in spark.catalog.listColumns("audit.bronze_sidecar")
    }
    assert all(comments[column.name] == column.doc for column in bronze.SIDECAR.columns)
    with pytest.raises(UsageError, match=f"--output {tmp_path}"):
        catalog.register_tables(spark, str(tmp_path), "audit")
    for table in TABLES:
        stored.replace_rows([], get_physical_table(table), str(tmp_path), "night")
    shutil.rmtree(stored.locate(gold.FIGURE, str(tmp_path)))  # Earlier versions did not write it.
    with pytest.raises(UsageError, match="`audit`"):
        catalog.register_tables(spark, str(tmp_path), "audit")
