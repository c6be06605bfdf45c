"""Every declared table, in a series of nights that release 1.2.0 stored."""

import json
import re
import shutil
from collections import Counter
from pathlib import Path

import pytest

import schemas
from jobs import cli
from pipeline.gold.figures import read_figures
from pipeline.model.errors import LostTable, UsageError
from pipeline.model.query import Span
from pipeline.run.steps import handover
from pipeline.run.verdict import rejudge
from pipeline.settings.config import Config
from pipeline.storage.parquet import with_run
from pipeline.storage.tables import spark_reader, stored
from pipeline.storage.tables.history import History, read_progress
from pipeline.storage.tables.run_tables import RunTables
from pipeline.storage.tables.spark_reader import to_frame
from schemas import bronze, get_physical_table, gold, nights, silver
from schemas.applications import GROUP_TOPIC, TRANSACTION_INPUT, TRANSACTION_OUTPUT
from schemas.table import ByLog, Column
from tests.storage.released import RELEASES, RUNS, SERIES, unpack
from tests.support.stored_output import write_table

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("scanned_by_spark")]

NEWEST = RUNS[-1]
STORED = [table for table in schemas.TABLES if table.since <= (1, 2)]
SPREAD = [table for table in STORED if isinstance(table.history, ByLog)]


def for_each(tables):
    return pytest.mark.parametrize("table", tables, ids=lambda table: table.name)


@pytest.fixture(scope="module")
def series(tmp_path_factory):
    return unpack(tmp_path_factory.mktemp("series"), SERIES)


@pytest.fixture(scope="module")
def newest(series):
    return RunTables(series, NEWEST)


@pytest.fixture
def remove(series, tmp_path):
    """Takes the folder of a table away until the test ends."""
    moved = {}

    def move(table):
        folder = Path(stored.locate(table, series))
        moved[folder] = folder.rename(tmp_path / folder.name)

    yield move
    for folder, kept in moved.items():
        shutil.rmtree(folder, ignore_errors=True)
        kept.rename(folder)


@pytest.fixture(scope="module")
def moved(tmp_path_factory):
    """The series, as if the last night had replayed other replicas and had read each partition 1 in full."""
    output = unpack(tmp_path_factory.mktemp("moved"), SERIES)
    progress = [
        row._replace(previous_run_id=None)
        if row.partition == 1
        else row._replace(replica_id=number)
        for number, row in enumerate(read_progress(output, NEWEST).values())
    ]
    stored.replace_rows(progress, nights.PROGRESS, output, NEWEST)
    return output


def count_rows(rows):
    return Counter(map(repr, rows.to_pylist()))


def assert_engines_agree(spark, scan):
    assert count_rows(to_frame(spark, scan).toArrow()) == count_rows(scan.read())


def ask(output, capsys, *words):
    exit_code = cli.run([*words, "--output", output])
    return exit_code, " ".join(" ".join(capsys.readouterr()).split())


@pytest.mark.spark
@for_each(schemas.TABLES)
def test_arrow_and_spark_return_the_same_rows(spark, newest, table):
    scan = newest.scan(table, Span.HISTORY, with_run(table).names)
    assert_engines_agree(spark, scan)


@pytest.mark.spark
@pytest.mark.full
def test_small_tables_that_the_driver_reads_for_spark(spark, newest, monkeypatch):
    monkeypatch.setattr(spark_reader, "_is_plain", lambda *_: False)  # As in an object store.
    for table in schemas.TABLES:
        assert_engines_agree(spark, newest.scan(table, Span.RUN, with_run(table).names))


@pytest.mark.spark
@pytest.mark.parametrize("max_sent_rows", [0, 100_000], ids=["tasks", "driver"])
def test_a_replica_is_read_under_its_earlier_ids(spark, moved, monkeypatch, max_sent_rows):
    monkeypatch.setattr(spark_reader, "_is_plain", lambda *_: False)
    monkeypatch.setattr(spark_reader, "_MAX_SENT_ROWS", max_sent_rows)
    scan = RunTables(moved, NEWEST).scan(bronze.BATCH, Span.NIGHTS)
    ids = [scan.read()["replica_id"][0].as_py()]
    expected = scan.replace_conditions({"replica_id": ids}, None).read()
    assert count_rows(to_frame(spark, scan, ids).toArrow()) == count_rows(expected)


@pytest.mark.spark
@pytest.mark.parametrize(
    ("table", "span", "only"),
    [
        (bronze.BATCH, Span.NIGHTS, None),
        (silver.TRANSACTION_PARTITION, Span.NIGHTS, None),
        (TRANSACTION_INPUT, Span.LEDGER, None),
        (TRANSACTION_INPUT, Span.HISTORY, {"is_latest": [True]}),
        (nights.PRODUCER_STATE, Span.PREVIOUS, None),
    ],
    ids=lambda value: getattr(value, "name", ""),
)
def test_they_also_agree_on_other_spans_and_replicas(spark, moved, table, span, only):
    scan = RunTables(moved, NEWEST).scan(table, span, only=only)
    assert len(scan.read())
    assert_engines_agree(spark, scan)


@pytest.mark.spark
def test_a_column_that_the_nights_lack_is_null(spark, series):
    column = Column("added", "long", "A column of a later release.", nullable=True)
    table = TRANSACTION_INPUT._replace(columns=(column, *TRANSACTION_INPUT.columns))
    scan = RunTables(series, NEWEST).scan(table, Span.HISTORY, ["added"])
    assert set(scan.read()["added"].to_pylist()) == {None}
    assert_engines_agree(spark, scan)


@for_each([table for table in SPREAD if table is not bronze.SIDECAR])
def test_each_row_of_the_history_comes_once(newest, table):
    rows = newest.scan(table, Span.HISTORY, table.key).read()
    assert set(count_rows(rows).values()) == {1}


@pytest.mark.spark
def test_earlier_nights_add_only_the_aborts_that_the_last_one_lacks(spark, tmp_path):
    tables = RunTables(unpack(tmp_path, SERIES), NEWEST)
    ids = {log.run_id: log.progress.replica_id for log in tables.history.logs["orders", 0]}
    ids[NEWEST] = tables.history.progress["orders", 0].replica_id
    for run_id, offsets in zip(RUNS, ([1, 2], [2, 3], [3]), strict=True):
        details = [
            {"entry_kind": kind, "producer_id": 7, "last_offset": offset}
            for kind in ("aborted_txn", "producer")
            for offset in offsets
        ]
        rows = [
            {"kind": "sidecar", "replica_id": ids[run_id], "detail": json.dumps(detail)}
            for detail in details
        ]
        write_table(tables.output, bronze.ENTRY, rows, run_id)
    scan = tables.scan(bronze.SIDECAR, Span.HISTORY, ["last_offset", "run_id"])
    assert scan.read().to_pydict() == {
        "last_offset": [1, 2, 3, 3],
        "run_id": ["monday"] * 2 + [NEWEST] * 2,
    }
    assert_engines_agree(spark, scan)


def test_the_original_of_a_repeated_commit_says_where_its_group_stands(series):
    def read_latest(span, *columns):
        scan = RunTables(series, NEWEST).scan(
            TRANSACTION_INPUT, span, columns, {"is_latest": [True]}
        )
        return count_rows(scan.read())

    position = "group_id", "record_offset", "lag_count"
    assert read_latest(Span.HISTORY, *position) == read_latest(Span.RUN, *position)
    assert read_latest(Span.HISTORY, "run_id") != read_latest(Span.RUN, "run_id")


def test_earlier_rows_get_the_replica_ids_of_the_last_night(moved):
    tables = RunTables(moved, NEWEST)
    scan = tables.scan(silver.PARTITION_TXN, Span.HISTORY, ["topic", "partition", "replica_id"])
    rows = [row for piece in scan.pieces(RUNS[:-1]) for row in piece.to_pylist()]
    assert rows
    for row in rows:
        assert row["partition"] != 1
        assert (
            row["replica_id"] == tables.history.progress[row["topic"], row["partition"]].replica_id
        )


def test_a_night_is_not_replayed_without_the_state_before_it(series):
    with pytest.raises(UsageError, match="sunday"):
        RunTables(series, "monday").scan(nights.PRODUCER_STATE, Span.PREVIOUS)


@pytest.mark.parametrize("release", [*RELEASES, SERIES])
def test_a_released_output_has_lost_nothing(release, tmp_path):
    assert RunTables(unpack(tmp_path, release), NEWEST).lost == {}


@for_each(schemas.TABLES)
def test_a_declaration_names_only_its_own_columns(table):
    assert len(set(table.names)) == len(table.names)
    assert all(re.fullmatch("[a-z][a-z0-9_]*", name) for name in table.names)
    assert {
        *table.key,
        *(table.history.columns if isinstance(table.history, ByLog) else ()),
    } <= set(table.names)


@for_each(STORED)
def test_a_removed_folder_is_noticed(series, remove, table):
    remove(table)
    tables = RunTables(series, NEWEST)
    if table is gold.RUN:
        with pytest.raises(UsageError):
            rejudge.load(series, NEWEST)
    elif table is gold.FIGURE:
        assert read_figures(tables) is None  # So `gate` and `report` compute them again.
    else:
        with pytest.raises(LostTable, match=get_physical_table(table).name):
            tables.scan(table, Span.HISTORY)
    assert not len(tables.allow_lost(table).read(table))


def test_a_table_that_a_later_audit_created_again_is_still_lost(series, remove):
    remove(TRANSACTION_OUTPUT)
    stored.replace_rows([], TRANSACTION_OUTPUT, series, "thursday")
    with pytest.raises(LostTable, match="silver/transaction_output"):
        RunTables(series, NEWEST).read(TRANSACTION_OUTPUT)


@pytest.mark.parametrize("question", ["applications", "invoicing"])
def test_lost_applications_are_named(series, remove, capsys, question):
    remove(GROUP_TOPIC)
    exit_code, text = ask(series, capsys, "show", question)
    assert (exit_code, "silver/group_topic" in text) == (
        2 if question == "applications" else 0,
        True,
    )


def test_one_more_table_costs_no_night(series, monkeypatch):
    added = silver.PARTITION_TXN._replace(name="added", since=(1, 3))
    monkeypatch.setattr(schemas, "TABLES", (*schemas.TABLES, added))
    assert History(series, NEWEST).list_nights() == RUNS[::-1]
    assert RunTables(series, NEWEST).lost == {}


def test_a_lost_ledger_is_not_a_transaction_without_output(series, remove, capsys):
    question = "show", "orders-0@30"
    assert "invoices-" in ask(series, capsys, *question)[1]
    remove(TRANSACTION_OUTPUT)
    assert "silver/transaction_output" in ask(series, capsys, *question)[1]


def test_the_reports_do_without_the_applications(tmp_path, capsys):
    output = unpack(tmp_path, SERIES)
    assert ask(output, capsys, "gate")[0] == 1
    shutil.rmtree(Path(output, "silver", "group_topic"))
    exit_code, text = ask(output, capsys, "gate")
    assert (exit_code, "silver/group_topic" in text) == (1, True)


@pytest.mark.parametrize("step", ["replay", "detect"])
def test_no_step_continues_a_run_of_another_release(series, step):
    with pytest.raises(UsageError, match="ingest"):
        handover.take_over(Config(output=series, run_id=NEWEST, stage=step))


def test_the_state_of_its_steps_opens(series):
    state = handover.read_state(series, NEWEST)
    assert (state.night.previous_run_id, len(state.replicas)) == ("tuesday", 15)
