"""Whatever reads a summary gets the same answer from the large table."""

import random
import re
from contextlib import closing
from itertools import product
from pathlib import Path
from shutil import rmtree

import pyarrow as pa
import pytest

from pipeline.applications.by_count.counting.profiles import PROFILES
from pipeline.applications.by_count.ledger import topics
from pipeline.detect.committed_offset import _NOTABLE_HISTORIES
from pipeline.gold.group_metrics import compute_group_metrics
from pipeline.gold.partition_figures import _PRODUCERS_WITH_ID
from pipeline.model.installation import ROOT
from pipeline.replay.markers.labels import MarkerAlignment
from pipeline.replay.markers.reasons import Reason
from pipeline.silver.ledger_logs import COMMITTED_PARTITIONS
from pipeline.silver.summaries import Summary, add_summary, summarise
from pipeline.silver.totals import PARTITION_TOTALS
from pipeline.storage.arrow import build_arrow_schema
from pipeline.storage.parquet import GROUP_ROWS
from pipeline.storage.tables import stored
from pipeline.storage.tables.queries import RunQueries
from pipeline.storage.tables.run_tables import RunTables
from pipeline.storage.tables.spark_reader import to_frame
from pipeline.storage.tables.writer import TaskRows
from schemas import bronze, silver
from schemas.applications import INPUT_SUMMARY, TRANSACTION_INPUT, TRANSACTION_OUTPUT
from tests.support.harness_tables import SUMMARIES

BY_GROUP = Summary(INPUT_SUMMARY, ["group_id"], lambda _: [], ["append_ms"], sums=["record_count"])
SUBJECT_COUNT = 1200
ROWS_PER_SUBJECT = 30
VALUES_BY_TYPE = {
    "boolean": [True, True, False],
    "int": [0, 1, 2, 3],
    "long": [-1, 0, 1, 2, 3],
    "string": ["a", "b"],
}
VALUES_BY_NAME = {
    "copy": [0, 1],
    "outcome": ["committed", "committed", "materialised", "materialised", "superseded", "deleted"],
    "count_reason": ["first_commit", "commits_compacted", "rewind"],
    "ownership": ["owned", "unowned", "unknown"],
    "alignment": list(MarkerAlignment),
    "reason_code": [Reason.LATER_EPOCH],
    "marker_type": [0, 1],
}


def to_table(table, rows):
    return pa.Table.from_pylist(list(rows), build_arrow_schema(table))


def test_the_last_row_stands_for_those_that_are_left_out():
    names = ("group_id", "append_ms", "record_count")
    rows = [
        ("billing", 20, 1),
        ("billing", 10, 2),
        (None, 15, 4),
        ("billing", 40, 8),
        ("billing", 25, None),
        ("billing", None, 16),
        ("billing", 30, 32),
    ]
    table = to_table(TRANSACTION_INPUT, (dict(zip(names, row)) for row in rows))
    kept = summarise(table, BY_GROUP).select([*names, "row_count"])
    assert list(zip(*kept.to_pydict().values())) == [
        ("billing", 10, 2, 1),
        (None, 15, 4, 1),
        ("billing", 40, 8, 1),
        ("billing", 25, None, 1),
        ("billing", 30, 49, 3),
    ]


def test_a_task_summarises_each_row_group_and_the_rest():
    (piece,) = to_table(TRANSACTION_INPUT, [{}]).take([0] * (GROUP_ROWS // 2)).to_batches()
    made = [(TRANSACTION_INPUT, piece), (TRANSACTION_OUTPUT, piece)] * 3
    written = list(add_summary(TaskRows(None, lambda _: made), BY_GROUP).make(iter(())))
    assert [pair for pair in written if pair[0] != INPUT_SUMMARY] == made
    counts = [rows["row_count"].to_pylist() for table, rows in written if table == INPUT_SUMMARY]
    assert counts == [[GROUP_ROWS], [GROUP_ROWS // 2]]


def make_rows(table):
    """Yields rows of many groups or partitions. The rows of each are equal but for a few, which differ in a column."""
    chance = random.Random(table.name)
    choices = {
        column.name: VALUES_BY_NAME.get(column.name, VALUES_BY_TYPE[column.type])
        + [None] * column.nullable
        for column in table.columns
        if column.type in VALUES_BY_TYPE
    }
    for subject in range(SUBJECT_COUNT):
        choices["group_id"] = [f"billing-{subject}", f"shipping-{subject}"]
        choices["replica_id"] = [2 * subject, 2 * subject + 1]
        usual = {name: chance.choice(values) for name, values in choices.items()}
        usual["is_latest"] = False
        for offset in chance.sample(range(ROWS_PER_SUBJECT), ROWS_PER_SUBJECT):
            name = chance.choice(list(choices))
            row = usual | {name: chance.choice(choices[name]), "record_offset": offset}
            if table is silver.PARTITION_TXN:  # A replica is of one partition in one copy.
                row |= {"copy": 0, "topic": "a", "partition": row["replica_id"]}
            yield row if row["is_latest"] else row | {"lag_count": None}


def store(output, run_id, table, rows):
    stored.replace_rows(list(zip(*rows.to_pydict().values())), table, output, run_id)


@pytest.fixture(scope="module")
def output(tmp_path_factory):
    """Two runs with the same large tables. Only the run `new` has summaries."""
    output = str(tmp_path_factory.mktemp("summaries"))
    log = {"is_replayed": True, "log_end_offset": 9, "read_until_ms": 0}
    logs = [
        log | {"copy": copy, "topic": topic, "partition": number}
        for copy, topic, number in product(range(2), "ab", range(4))
    ]
    tables = {table: to_table(table, make_rows(table)) for table in SUMMARIES}
    for table, summary in SUMMARIES.items():
        kept = summarise(tables[table], summary)
        assert len(kept) < 0.7 * len(tables[table])
        store(output, "new", summary.table, kept)
    for table, rows in (tables | {silver.REPLICA: to_table(silver.REPLICA, logs)}).items():
        store(output, "new", table, rows)
        store(output, "old", table, rows)
    return output


READERS = {
    "silver/totals.py": lambda select, _: select(PARTITION_TOTALS),
    "silver/ledger_logs.py": lambda select, _: select(COMMITTED_PARTITIONS),
    "applications/by_count/counting/profiles.py": lambda select, _: select(PROFILES),
    "detect/committed_offset.py": lambda select, _: select(
        _NOTABLE_HISTORIES, log_ends=[(0, "a", 0, 1)]
    ),
    "gold/partition_figures.py": lambda select, _: select(_PRODUCERS_WITH_ID, shown=[("a-0", 0)]),
    "gold/metrics.py": lambda _, read: compute_group_metrics(
        read(silver.REPLICA), read(silver.OFFSET_SUMMARY), read(bronze.GROUP_METADATA)
    ).collect(),
    "run/stages/applications.py": lambda _, read: topics.derive_group_topic(
        input_summary=topics.drop_carried_counts(read(INPUT_SUMMARY)),
        transaction_output=read(TRANSACTION_OUTPUT),
        replica=read(silver.REPLICA),
    ).collect(),
}


def test_each_module_that_reads_a_summary_is_compared():
    names = "|".join(summary.table.name for summary in SUMMARIES.values())
    reads = re.compile(rf"(\{{|read\(\s*(\w+\.)?)({names})[}},)]", re.IGNORECASE)
    folder = ROOT / "pipeline"
    paths = [path for path in folder.rglob("*.py") if reads.search(path.read_text("utf-8"))]
    assert {path.relative_to(folder).as_posix() for path in paths} == READERS.keys()


@pytest.mark.slow
@pytest.mark.parametrize("module", READERS)
def test_a_summary_gives_the_answer_of_its_table(spark, output, module):
    def ask(run_id):
        tables = RunTables(output, run_id)
        with closing(RunQueries(spark, tables)) as run:
            rows = READERS[module](run.select, lambda table: to_frame(spark, tables.scan(table)))
            return sorted(map(repr, rows))

    assert ask("new") == ask("old") != []


def test_the_large_table_takes_the_place_of_a_removed_summary(tmp_path):
    output = str(tmp_path)
    rows = to_table(TRANSACTION_INPUT, [{"record_count": 2}] * 3)
    store(output, "night", TRANSACTION_INPUT, rows)
    store(output, "night", INPUT_SUMMARY, summarise(rows, BY_GROUP))

    def read_counts():
        return RunTables(output, "night").read(INPUT_SUMMARY)["record_count"].to_pylist()

    assert read_counts() == [6]
    rmtree(Path(stored.locate(INPUT_SUMMARY, output)))
    assert read_counts() == [2, 2, 2]
