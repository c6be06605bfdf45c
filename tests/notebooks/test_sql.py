"""Every query of docs/guides/sql.md runs on one audited output."""

from pathlib import Path

import pytest
from pyspark.sql import Row, SparkSession

from jobs import sql
from pipeline import catalog
from pipeline.model.errors import UsageError
from pipeline.settings.sections import Health
from tests.notebooks.conftest import NOW
from tests.spark.audits import run_audit
from tests.support import builders
from tests.support.log_layout import LogDir
from tests.support.recordings import recording

pytestmark = [pytest.mark.spark, pytest.mark.slow]
NOTHING_TO_FIND = {5, 8, 9, 15}
"""Queries that have no rows in the shared output. The tests below run them on other recordings."""


def _ask(spark: SparkSession, number: int, run_id: str | None) -> list[Row]:
    values = sql.get_defaults(str(number)) | {"run_id": run_id, "transactional_id": "h-notlisted"}
    with sql.open_query(spark, sql.read_queries()[number], values) as rows:
        return rows.collect()


def test_queries(spark: SparkSession, output: Path) -> None:
    queries = sql.read_queries()
    assert sql.PAGE.read_text(encoding="utf-8").count("```sql") == len(queries)
    assert set(queries) == set(range(1, 19))
    assert catalog.open_tables(spark, str(output)) == NOW
    rows = {number: _ask(spark, number, NOW) for number in queries}
    assert {number for number, answer_rows in rows.items() if not answer_rows} <= NOTHING_TO_FIND
    hangs = [
        row
        for row in rows[1]
        if row["code"] == "hanging_transaction" and row["severity"] == "critical"
    ]
    assert [(row["partition"], row["first_offset"]) for row in hangs] == [(1, 6), (2, 6), (3, 8)]
    assert (rows[1][0]["severity"], rows[1][-1]["severity"]) == ("critical", "info")
    assert sum(row["findings"] for row in rows[2] if row["status"] == "new") == len(rows[1])
    judged = {row["first_offset"]: row["judgement"] for row in rows[3] if row["partition"] == 1}
    assert judged == {6: "not_in_transaction"}
    lags = {row["partition"]: row["lag"] for row in rows[4] if row["topic"] == "h-topic"}
    assert lags == {1: 8, 2: 7, 3: 7, 5: 7}
    back = [(row["previous_committed_offset"], row["committed_offset"]) for row in rows[14]]
    assert (8, 2) in back
    assert sum(row["transactions"] for row in rows[17]) == spark.table("silver_transaction").count()


@pytest.mark.parametrize(
    ("pattern", "expected"),
    [
        pytest.param(
            None, ["pay (Kafka Streams v1)", "orders", None, None], marks=pytest.mark.full
        ),
        (r"(?P<application>[a-z]+)-\d_\d", ["pay", "orders", None, None]),
    ],
)
def test_applications_in_sql(
    spark: SparkSession, tmp_path: Path, pattern: str | None, expected: list[str | None]
) -> None:
    """The function uses the pattern of the run that was opened."""
    health = Health(application_pattern=pattern)
    logs = LogDir(tmp_path / "logs")
    logs.segment("orders", 0, [builders.batch(0, 1)])
    logs.finish()
    run_audit(spark, logs.path, tmp_path / "out", health=health)
    catalog.open_tables(spark, str(tmp_path / "out"))
    ids = "values (0, 'pay-0_1'), (1, 'orders-7'), (2, 'solo'), (3, null) as t(n, id)"
    query = f"select application(id) as name from {ids} order by n"
    assert [row["name"] for row in spark.sql(query).collect()] == expected


def _run_queries(spark: SparkSession, name: str, output: Path) -> dict[int, list[Row]]:
    run_audit(spark, recording(name) / "logs", output)
    run_id = catalog.open_tables(spark, str(output))
    return {number: _ask(spark, number, run_id) for number in NOTHING_TO_FIND}


@pytest.mark.full
def test_queries_about_timeouts(spark: SparkSession, tmp_path: Path) -> None:
    rows = _run_queries(spark, "04a", tmp_path)
    assert {row["transactional_id"] for row in rows[8]} == {"to-1", "to-2", "to-3"}
    assert all(3_000 <= row["lasted_ms"] < 5_000 for row in rows[8])
    assert rows[5]
    assert not rows[15]


@pytest.mark.full
def test_queries_about_fences_and_live_copies(spark: SparkSession, tmp_path: Path) -> None:
    fenced = {
        row["transactional_id"]: row["fences"]
        for row in _run_queries(spark, "05a", tmp_path / "fences")[9]
    }
    assert sum(fenced.values()) == 3
    live = _run_queries(spark, "11a", tmp_path / "live")
    assert {row["is_one_instant"] for row in live[15]} == {False}


def test_a_fence_of_version_2_is_listed_as_inferred(spark: SparkSession) -> None:
    """Its step says `client_abort`. Under version 0, the step itself shows the fence."""
    tables = """with silver_transaction as (
        select 0 as copy, 0 as coordinator_partition, 1 as prepare_ms, * from values
        ('new', 2, 1, 'fence'), ('old', 0, 2, 'fence'), ('own', 2, 3, 'client_abort')
        as t(transactional_id, transaction_version, prepare_offset, cause)
    ), silver_coordinator_step as (
        select 0 as copy, 0 as coordinator_partition, * from values
        (1, 'client_abort'), (2, 'fence'), (3, 'client_abort') as t(offset, cause)
    )"""
    rows = spark.sql(f"{tables} {sql.read_queries()[9]}").collect()
    counts = {row["transactional_id"]: (row["fences"], row["inferred"]) for row in rows}
    assert counts == {"new": (1, 1), "old": (1, 0)}


@pytest.mark.parametrize(
    ("query", "name"),
    [("select 1 from gold_nothing", "gold_finding"), ("select nothing from gold_finding", "title")],
)
def test_an_unknown_name_leads_to_a_query_that_lists_the_names(
    spark: SparkSession, output: Path, query: str, name: str
) -> None:
    catalog.open_tables(spark, str(output))
    with pytest.raises(UsageError) as raised:
        sql.collect_cells(spark, query)
    listing = str(raised.value).split('"')[-2]
    assert any(name in row for row in sql.collect_cells(spark, listing))


@pytest.mark.parametrize(
    "value", ["timestamp_millis(1799117956177000)", "date_from_unix_date(3000000)"]
)
def test_a_date_that_python_cannot_hold_is_named(spark, value):
    with pytest.raises(UsageError, match="year"):
        sql.collect_cells(spark, f"select {value}")
    assert sql.collect_cells(spark, f"select string({value})")[1][0].startswith("+")


@pytest.mark.parametrize(
    ("value", "text"), [(1795000000123.5, "1795000000123.5"), (1795000000123.0, "1795000000123")]
)
def test_a_double_keeps_its_digits(value, text):
    assert sql.format_cell(value) == text


def test_a_result_with_too_many_rows_is_refused(spark, monkeypatch):
    monkeypatch.setattr(sql, "MAX_ROWS", 2)
    assert sql.collect_cells(spark, "select * from range(2)") == [["id"], ["0"], ["1"]]
    with pytest.raises(UsageError, match="2 rows"):
        sql.collect_cells(spark, "select * from range(1000000000000)")


@pytest.mark.parametrize("number", ["0", "99", "9" * 5000], ids=["zero", "high", "long"])
def test_a_number_without_a_question_is_refused(number):
    with pytest.raises(UsageError, match="1 to"):
        sql.resolve_question(number)
