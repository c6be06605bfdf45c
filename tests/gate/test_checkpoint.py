"""Runs the suites on a small healthy run, and with one fault of each kind."""

import json
from contextlib import closing
from unittest import mock

import pytest

from pipeline.gate import checkpoint, keys
from pipeline.gate.frames import Judged
from pipeline.gate.keys import count_duplicate_keys
from pipeline.gate.profile import build_profile
from pipeline.gate.result import combine_outcomes
from pipeline.model.verdict import Verdict
from pipeline.settings.sections import Gate
from pipeline.storage import commits, parquet, workers
from pipeline.storage.tables.queries import RunQueries
from pipeline.storage.tables.run_tables import RunTables
from schemas import silver
from schemas.applications import TRANSACTION_OUTPUT
from schemas.bronze import TXN_STATE
from schemas.delivery import DELIVERY
from tests.report.rendered import list_numbers
from tests.support import stored_output
from tests.support.counts import choose_count
from tests.support.stored_output import RUN_ID, START_MS, finding
from tests.support.texts import has_parts

pytestmark = pytest.mark.slow

NO_DUPLICATES = dict.fromkeys(("bronze.batch", "silver.owner", "gold.finding"), 0)


def judge(folder, *changes, max_copy_age_ms=None, **fields):
    """Changes the rows of the healthy run, and returns the result of each expectation by name."""
    tables = stored_output.tables()
    for change in changes:
        change(tables)
    output = stored_output.write(folder, tables, stored_output.summary())
    run = Judged(
        RunTables(output, RUN_ID), [], [], [], START_MS, START_MS, str, NO_DUPLICATES
    )._replace(**fields)
    with commits.remember_listings():  # As in every command.
        checks = checkpoint.judge(run, Gate(max_copy_age_ms=max_copy_age_ms))
    return {check.name: check for check in checks}


def locate(tables, name, number=0):
    """Returns the list that holds a row of a logical table, and that row."""
    return [
        (rows, row)
        for table, rows in tables.items()
        for row in rows
        if row.get("kind", table) == name
    ][number]


def update(name, number=0, **values):
    return lambda tables: locate(tables, name, number)[1].update(values)


def remove(name):
    return lambda tables: list.remove(*locate(tables, name))


def repeat(name, **values):
    def change(tables):
        rows, row = locate(tables, name)
        rows.append(row | values)

    return change


def add_findings(*findings):
    return lambda tables: tables["finding"].extend(findings)


def test_a_healthy_run_passes(tmp_path):
    checks = judge(tmp_path)
    assert checks.pop("gate.freshness").outcome == "not_asked"
    assert [check.outcome for check in checks.values()] == ["passed"] * 20


HOLE = update("batch", 1, base_offset=2, last_offset=2)
FAULTS = [
    ("bronze.row_counts", remove("batch"), " 1, ... 2"),
    ("bronze.row_counts", repeat("batch"), " 3, ... 2"),
    ("bronze.row_counts", repeat("batch", segment_id=99), " 1, ... 0"),
    ("bronze.row_counts", remove("txn_state"), " 2, ... 3"),
    ("bronze.bytes_accounted", update("segment", size_bytes=201), "200, ... 201"),
    ("bronze.offsets_contiguous", HOLE, "missing 1"),
    ("bronze.accepted_values", update("batch", codec=9), "batch.codec"),
    ("bronze.not_null", update("batch", position=None), "batch.position"),
    ("silver.accepted_values", update("transaction", state=9), "transaction.state"),
    ("silver.not_null", update("owner", transactional_id=None), "owner.transactional_id"),
    ("silver.row_counts", remove("coordinator_step"), "silver.coordinator_step ... 2,"),
    ("silver.row_counts", remove("transaction_partition"), "silver.transaction_partition ... 1,"),
    ("silver.row_counts", remove("partition_txn"), "silver.partition_txn ... 1,"),
    ("gold.row_counts", add_findings(finding()), "gold.finding ... 1, ... 0"),
    ("gold.accepted_values", add_findings(finding(severity="fatal")), "finding.severity"),
    ("gold.not_null", add_findings(finding(title=None)), "finding.title"),
]


@pytest.mark.parametrize(("name", "change", "evidence"), FAULTS)
def test_a_fault_fails_its_expectation_with_evidence(tmp_path, name, change, evidence):
    check = judge(tmp_path, change)[name]
    assert (check.outcome, check.offences) == ("failed", len(check.evidence))
    assert has_parts(check.evidence[0], evidence)


@pytest.mark.parametrize(
    ("readable", "outcome"), [(49, "failed"), (43, "passed"), (None, "passed")]
)
def test_the_counts_of_a_pipeline_must_add_up(tmp_path, readable, outcome):
    row = stored_output.row(
        DELIVERY, input_arrived_count=40, input_missing_count=3, readable_count=readable
    )
    checks = judge(tmp_path, lambda tables: tables.update(delivery=[row]))
    assert checks["silver.delivery_counts"].outcome == outcome


@pytest.mark.spark
def test_duplicate_keys_are_counted_exactly(spark, tmp_path):
    """All keys of a table occur twice, far apart. Two batches at one offset of a file are no duplicates."""
    tables, count = stored_output.tables(), choose_count(usual=35_000, large=100_000)
    owners, owner = locate(tables, "owner")
    owners[:] = [owner | {"producer_id": number} for number in range(count)] * 2
    for change in (
        repeat("batch", position=9_999),
        repeat("txn_state"),
        add_findings(finding(), finding()),
    ):
        change(tables)
    output = stored_output.write(tmp_path, tables, stored_output.summary())
    with closing(RunQueries(spark, RunTables(output, RUN_ID))) as queries:
        counts = count_duplicate_keys(queries.select, RunTables(output, RUN_ID))
    assert {name: count for name, count in counts.items() if count} == {
        "bronze.txn_state": 1,
        "silver.owner": count,
        "gold.finding": 1,
    }
    checks = judge(tmp_path / "judged", duplicate_keys=counts)
    assert [checks[f"{layer}.keys"].outcome for layer in ("bronze", "silver", "gold")] == [
        "failed"
    ] * 3
    assert checks["silver.keys"].evidence == (f"silver.owner: duplicates {count}",)


@pytest.mark.spark
def test_a_key_that_two_tasks_see_is_a_duplicate(spark, tmp_path, monkeypatch):
    """The files of two tasks overlap in offsets 10 to 12, and only offset 12 is in both."""
    tables = stored_output.tables()
    rows, row = locate(tables, "txn_state")
    rows[:] = [other for other in rows if other["kind"] != "txn_state"]
    rows += [row | {"base_offset": offset} for offset in (1, 11, 12, 10, 12, 20)]
    write = parquet.write

    def write_three_rows(batches, *arguments):
        parts = [
            (table, batch.slice(start, 3))
            for table, batch in batches
            for start in range(0, len(batch), 3)
        ]
        return [file for part in parts for file in write([part], *arguments)]

    monkeypatch.setattr(parquet, "write", write_three_rows)
    monkeypatch.setattr("pipeline.storage.tables.scan.SHARE_ROWS", 1)
    output = stored_output.write(tmp_path, tables, stored_output.summary())
    with closing(RunQueries(spark, RunTables(output, RUN_ID))) as queries:
        counts = count_duplicate_keys(queries.select, RunTables(output, RUN_ID))
    assert {name: count for name, count in counts.items() if count} == {"bronze.txn_state": 1}


@pytest.mark.parametrize(
    ("offsets_by_task", "suspects"),
    [
        ([[1, 5], [3, 7]], []),
        ([[1, 5], [3, 5]], [(5, 5)]),
        ([[5, 5], [3, 7]], [(5, 5)]),
    ],
)
def test_files_that_lie_between_those_of_another_task_are_not_counted_again(
    tmp_path, offsets_by_task, suspects
):
    def write_file(offset):
        tables = stored_output.tables()
        rows, row = locate(tables, "txn_state")
        rows[:] = [row | {"base_offset": offset}]
        output = stored_output.write(tmp_path / str(offset), tables, stored_output.summary())
        (file,) = RunTables(output, RUN_ID).scan(TXN_STATE).files
        return file

    files = {offset: write_file(offset) for offset in set().union(*offsets_by_task)}
    shares = [
        keys._check_share(TXN_STATE, [files[offset] for offset in offsets])
        for offsets in offsets_by_task
    ]
    assert [suspect[-2:] for suspect in keys._find_suspects(shares)] == suspects


def test_keys_that_were_not_counted_are_unknown(tmp_path):
    assert judge(tmp_path, duplicate_keys={})["silver.keys"].outcome == "unknown"


def test_counts_are_the_same_with_one_task_for_each_row(tmp_path, monkeypatch):
    tables = stored_output.tables()
    update("batch", 1, codec=9, position=None)(tables)
    whole = stored_output.write(tmp_path / "whole", tables, stored_output.summary())
    write = parquet.write

    def write_single_rows(batches, *arguments):
        rows = [
            (table, batch.slice(start, 1))
            for table, batch in batches
            for start in range(len(batch))
        ]
        return [file for row in rows for file in write([row], *arguments)]

    monkeypatch.setattr(parquet, "write", write_single_rows)
    monkeypatch.setattr("pipeline.storage.tables.scan.SHARE_ROWS", 1)
    divided = stored_output.write(tmp_path / "divided", tables, stored_output.summary())
    run_tasks = mock.Mock(wraps=map)
    with workers.use_engine(mock.Mock(map=run_tasks)):
        assert (
            build_profile(RunTables(divided, RUN_ID)).tables
            == build_profile(RunTables(whole, RUN_ID)).tables
        )
    run_tasks.assert_called_once()


def test_a_reported_hole_passes(tmp_path):
    checks = judge(tmp_path, HOLE, update("segment", last_offset=2, hole_end_offset=2))
    assert checks["bronze.offsets_contiguous"].outcome == "passed"


@pytest.mark.parametrize(
    ("segment", "readable", "skipped", "outcome"),
    [
        (0, 200, 50, "passed"),
        (0, 200, 0, "passed"),  # Damage without a size covers the rest of the file.
        (0, 200, 10, "failed"),
        (2, 250, 50, "passed"),  # A whole batch of the coordinator holds an undecodable record.
        (2, 200, 10, "failed"),
    ],
)
def test_damage_accounts_for_its_bytes(tmp_path, segment, readable, skipped, outcome):
    detail = json.dumps({"size_bytes": skipped})
    damage = repeat("batch", kind="unreadable", detail=detail, segment_id=10 * (segment + 1))
    sizes = update("segment", segment, size_bytes=250, readable_bytes=readable)
    assert judge(tmp_path, damage, sizes)["bronze.bytes_accounted"].outcome == outcome


def test_what_could_not_be_judged_is_unknown(tmp_path):
    doubts = tuple(f"orders-{number} is absent" for number in range(30))
    check = judge(tmp_path, doubts=doubts)["gate.coverage"]
    assert (check.outcome, check.offences, check.evidence) == ("unknown", 30, doubts[:20])


@pytest.mark.parametrize(
    ("as_of_ms", "now_ms", "outcome", "numbers"),
    [
        (0, 129_600_000, "passed", ""),
        (0, 129_600_001, "failed", "36 36"),
        (0, 2_125_142_675, "failed", "24.6 36"),
        (0, 116_156_678_400, "failed", "1,344 36"),
        (START_MS, 0, "passed", ""),
        (None, START_MS, "unknown", ""),
        (START_MS, None, "unknown", ""),
    ],
)
def test_freshness(tmp_path, as_of_ms, now_ms, outcome, numbers):
    checks = judge(tmp_path, max_copy_age_ms=129_600_000, as_of_ms=as_of_ms, now_ms=now_ms)
    check = checks["gate.freshness"]
    assert "36 h" in check.promise
    assert (check.outcome, list_numbers("".join(check.evidence))) == (outcome, numbers)
    assert bool(check.evidence) == (outcome != "passed")


def test_only_passed_expectations_give_the_verdict_passed():
    assert combine_outcomes([]) is Verdict.UNKNOWN
    assert combine_outcomes(["not_asked"]) is Verdict.UNKNOWN
    assert combine_outcomes(["passed", "not_asked"]) is Verdict.PASSED
    assert combine_outcomes(["passed", "what"]) is Verdict.UNKNOWN
    assert combine_outcomes(["unknown", "failed"]) is Verdict.FAILED


@pytest.mark.parametrize(
    ("table", "column", "outcome"),
    [(TRANSACTION_OUTPUT, "topic", "failed"), (silver.PRODUCER_EPOCH, "producer_epoch", "passed")],
    ids=["ledger", "transaction without batches"],
)
def test_the_declaration_decides_whether_a_null_is_allowed(tmp_path, table, column, outcome):
    row = stored_output.row(table, **{column: None})
    checks = judge(tmp_path, lambda tables: tables[table.name].append(row))
    assert checks["silver.not_null"].outcome == outcome
