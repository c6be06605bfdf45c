"""An output root without Spark: a small run's tables as Parquet files and Delta commits.

One transaction of `payments-1` in two partitions, all in order: every expectation of the gate passes. Tests
change rows, files or the summary and check what the gate says.
"""

import copy
import json
from collections import defaultdict
from pathlib import Path
from typing import Any

import pyarrow as pa

from pipeline.earlier_releases.layouts import SHARED_FOLDERS
from pipeline.gold import figures
from pipeline.gold.finding_ids import compute_finding_id
from pipeline.gold.registry.detectors import DETECTORS
from pipeline.model.finding import Finding
from pipeline.model.summary import parse_summary
from pipeline.model.version import VERSION
from pipeline.storage import parquet, store
from pipeline.storage.arrow import build_arrow_schema
from pipeline.storage.tables import stored
from schemas import DOCUMENTED, TABLES, bronze, gold, silver
from schemas.table import Column, Table

RUN_ID = "20261126T020000Z-0123abcd"
START_MS = 1_795_658_400_000
REPLICAS = {1: ("orders", 0), 2: ("orders", 1), 3: ("__transaction_state", 0)}
Row = dict[str, Any]
Tables = dict[str, list[Row]]
_written: dict[object, dict[Path, bytes]] = {}


def _declare_union(name: str) -> Table:
    """One table for the rows of several, as output formats 1 and 2 store them."""
    members = [
        table for table in silver.TABLES if SHARED_FOLDERS.get(table.name) == f"silver/{name}"
    ]
    columns = {
        column.name: column._replace(nullable=True) for table in members for column in table.columns
    }
    return members[0]._replace(
        name=name,
        columns=(Column("kind", "string", "The table of the row."), *columns.values()),
        parts=tuple((table.name, table.names) for table in members),
    )


COORDINATOR, PARTITION_HISTORY = map(_declare_union, ("coordinator", "partition_history"))
_PHYSICAL = (
    bronze.ENTRY,
    bronze.SEGMENT,
    COORDINATOR,
    PARTITION_HISTORY,
    *(table for table in silver.TABLES if table.name not in SHARED_FOLDERS),
    *(table for table in TABLES if table.since >= (1, 3) and table not in silver.TABLES),
    gold.FINDING,
    gold.METRIC,
    gold.RUN,
)
FIGURES = figures.Figures(
    figures.Transactions(
        versions=[figures.Version(2, 1)], longest_timeout_ms=60_000, bar_ms=1000,
        outcomes=[figures.Outcome(START_MS + 1000, "client_commit", 1)], latencies_ms=[1000] * 3,
        latency_line=[figures.Percentiles(START_MS + 1500, [1000] * 3)],
        latency_bins=[figures.LatencyBin(1000, 1000, 1)],
        open_line=[figures.Point(START_MS, 1), figures.Point(START_MS + 2000, 0)],
    ),
    figures.Ids(1, 1, 1, busiest=[figures.Amount("payments-1", 1)]),
    [figures.Epoch("payments-1", 0, None)],
    figures.Lag(
        [
            figures.LagLine(name, None, [figures.Point(START_MS + 1500, lag) for lag in (1, 0)])
            for name in ("orders-0", "orders-1")
        ],
        figures.Amount("orders-1", 1),
    ),
    figures.Writes(
        1, 2, [figures.Producer("payments-1", [figures.Amount(f"orders-{n}", 1) for n in (0, 1)])],
        ["orders-0", "orders-1"], ["orders"],
    ),
    figures.RecordsByProducer(transactional=2),
)  # fmt: skip
"""What Spark computes of `tables()`. `write` stores these for any rows."""


def finding(**changed: Any) -> Row:
    """Returns the row of a critical, proven, new finding."""
    row: Row = {
        "code": "hanging_transaction", "class": "orphan_producer", "severity": "critical",
        "certainty": "proven", "status": "new", "topic": "orders", "partition": 0, "producer_id": 7,
        "producer_epoch": 0, "transactional_id": "payments-1", "group_id": None, "first_offset": 0,
        "last_offset": 1, "first_timestamp_ms": START_MS, "last_timestamp_ms": START_MS + 2000,
        "title": "open transaction pins orders-0", "explanation": "no marker ends it",
        "advice": "kafka-transactions.sh --bootstrap-server <host:port> abort --topic orders --partition 0 "
        "--start-offset 0",
        "refuted_by": "a marker",
        "evidence": [
            {"broker": 1, "file": "b/orders-0/0.log", "position": 0, "offset": 0, "what": "first batch"}
        ],
    } | changed  # fmt: skip
    if not row.setdefault("finding_id", ""):
        row["finding_id"] = compute_finding_id(Finding.from_row(row))
    return row


def make_finding(**changed: Any) -> Finding:
    """Returns `finding` as the reports take it."""
    return Finding.from_row(finding(**changed))


def tables(findings: list[Row] | None = None) -> Tables:
    """Returns the rows of every physical table."""
    rows: Tables = defaultdict(list)
    for number, (topic, partition) in REPLICAS.items():
        count = 3 if topic.startswith("__") else 2
        rows["replica"].append(
            row(
                silver.REPLICA, replica_id=number, topic=topic, partition=partition, broker_id=1,
                log_dir="b", is_replayed=True, is_one_instant=True, is_complete=True,
                log_end_offset=count, high_watermark=count,
            )
        )  # fmt: skip
        rows["segment"].append(
            row(
                bronze.SEGMENT, segment_id=number * 10, replica_id=number,
                file=f"b/{topic}-{partition}/00000000000000000000.log", size_bytes=200,
                readable_bytes=200, first_offset=0, last_offset=count - 1, batch_count=count,
                record_count=count, marker_count=0 if count == 3 else 1,
            )
        )  # fmt: skip
        for offset in range(count):
            rows["entry"].append(_build_entry(number, offset, count == 3, offset == 1))
    for number, state in enumerate((1, 2, 4)):
        rows["coordinator"].append(
            row(
                COORDINATOR, kind="coordinator_step", copy=0, coordinator_partition=0,
                offset=number, transactional_id="payments-1", append_ms=START_MS + 1000 * number,
                state=state, producer_id=7, producer_epoch=0, cause="init", transaction_version=2,
            )
        )  # fmt: skip
    rows["coordinator"].append(
        row(
            COORDINATOR, kind="transaction", copy=0, coordinator_partition=0,
            transactional_id="payments-1", first_step_offset=0, producer_id=7, producer_epoch=0,
            state=4, outcome=1, cause="client_commit", transaction_version=2, txn_timeout_ms=60000,
            start_ms=START_MS, ongoing_ms=START_MS, prepare_ms=START_MS + 1000,
            complete_ms=START_MS + 2000, has_start=True, is_ended=True, partition_count=2,
            partitions=[{"topic": "orders", "partition": n, "added_ms": START_MS} for n in (0, 1)],
        )
    )  # fmt: skip
    rows["coordinator"].append(
        row(
            COORDINATOR, kind="owner", copy=0, producer_id=7, transactional_id="payments-1",
            coordinator_partition=0, is_current=True, state=4, producer_epoch=0,
            transaction_version=2, append_ms=START_MS + 2000, listed_partitions=[],
        )
    )  # fmt: skip
    for partition in (0, 1):
        rows["partition_history"] += _build_history(partition)
    rows["finding"] = copy.deepcopy(findings or [])
    rows["run"] = []
    return rows


def summary(**changed: Any) -> Row:
    """Returns the content of `summary.json`. The extents of the detectors follow from their texts."""
    plain: Row = {
        "run_id": RUN_ID, "version": VERSION, "cluster_id": "c1", "verdict": "passed", "exit_code": 0,
        "gate": {"severity": "major", "certainty": "proven", "require": None, "rules": [],
                 "max_copy_age_ms": None, "failing": 0},
        "counts": {"by_severity": {}, "by_certainty": {}, "by_class": {}, "by_status": {}},
        "could_not_judge": [],
        "duplicate_keys": {"bronze.batch": 0, "silver.owner": 0, "gold.finding": 0},
        "detectors": {detector.code: "judged" for detector in DETECTORS},
        "coverage": {
            "brokers": [1], "copies": 1, "partitions": 3, "replicas": 3, "segments": 3, "bytes": 600,
            "readable_bytes": 600, "batches": 7, "records": 7, "markers": 2,
            "first_broker_ms": START_MS, "last_broker_ms": START_MS + 2000, "is_one_instant": True,
            "coordinator_partitions": {"0": "all read"}, "skipped_files": 0, "skipped": [],
            "damaged_places": 0,
        },
        "configuration": "c" * 64, "input": {"paths": ["/copies"], "fingerprint": "f" * 64},
        "previous_run": None, "command_line": ["spark-submit.sh"],
        "expectations": [{"name": "gate.findings", "promise": "none", "outcome": "passed",
                          "offences": 0, "evidence": []}],
        "suppressions": [], "timing": {"elapsed_s": 1.0, "stages": {}, "now_ms": START_MS},
    }  # fmt: skip
    return parse_summary(json.dumps(plain | changed))


def write(
    root: Path | str, rows: Tables, about: Row, sequence: int = 1, run_id: str = RUN_ID
) -> str:
    """Writes a run with these rows of the physical tables and the summary `about`. Returns the output root."""
    rows_by_table = dict(rows)
    rows_by_table["run"] = [
        {
            "run_id": run_id, "sequence": sequence, "cluster_id": about["cluster_id"],
            "verdict": about["verdict"], "exit_code": about["exit_code"],
            "as_of_ms": about["coverage"]["last_broker_ms"], "is_completed": True,
            "summary": json.dumps(about, sort_keys=True),
        }
    ]  # fmt: skip
    for table in _PHYSICAL:
        write_table(root, table, rows_by_table.get(table.name, []), run_id)
    figures.store_figures(FIGURES, str(root), run_id)
    return str(root)


def write_table(root: Path | str, table: Table, rows: list[Row], run_id: str) -> None:
    """Replaces a run's rows of a physical table in one commit. The rows of a union go to its members."""
    if table in (COORDINATOR, PARTITION_HISTORY):
        for member in (DOCUMENTED[f"silver.{name}"] for name, _ in table.parts):
            write_table(root, member, [row for row in rows if row["kind"] == member.name], run_id)
        return
    folder = stored.locate(table, str(root))
    # Most tests change one table of the same run. Copying the others is ten times faster than committing them.
    key = None
    if len(rows) < 20 and not store.is_remote(folder) and not Path(folder).exists():
        key = table, run_id, repr(rows), parquet.write  # Some tests replace that function.
    if key in _written:
        for name, content in _written[key].items():
            Path(folder, name).parent.mkdir(parents=True, exist_ok=True)
            Path(folder, name).write_bytes(content)
        return
    by_kind: dict[str | None, list[Row]] = defaultdict(list)
    for row in rows:
        by_kind[row["kind"] if table.parts else None].append(row)
    batches = (
        pa.RecordBatch.from_pylist(part, build_arrow_schema(table)) for part in by_kind.values()
    )
    files = parquet.write(
        ((table, batch) for batch in batches), {table.name: folder}, f"run_id={run_id}"
    )
    stored.commit_files(files, table, str(root), run_id)
    if key:
        paths = filter(Path.is_file, Path(folder).rglob("*"))
        _written[key] = {path.relative_to(folder): path.read_bytes() for path in paths}


def _build_entry(replica: int, offset: int, is_coordinator: bool, is_marker: bool) -> Row:
    plain = row(
        bronze.ENTRY, kind="txn_state" if is_coordinator else "batch", segment_id=replica * 10,
        replica_id=replica, position=100 * offset, base_offset=offset, producer_id=7,
        producer_epoch=0, max_timestamp_ms=START_MS + 500 * offset,
    )  # fmt: skip
    if is_coordinator:
        return plain | {"state": (1, 2, 4)[offset], "transactional_id": "payments-1"}
    return plain | {
        "last_offset": offset, "magic": 2, "codec": 0, "timestamp_type": 0, "records_count": 1,
        "is_transactional": True, "is_control": is_marker,
    }  # fmt: skip


def _build_history(partition: int) -> list[Row]:
    place = {"copy": 0, "topic": "orders", "partition": partition, "producer_id": 7}
    partition_txn = row(
        PARTITION_HISTORY, kind="partition_txn", replica_id=partition + 1, run_number=0,
        is_transactional=True, is_open=False, first_offset=0, last_offset=0, batch_count=1,
        record_count=1, size_bytes=100, min_epoch=0, max_epoch=0, irregular_count=0,
        marker_offset=1, marker_type=1, marker_epoch=0, marker_ms=START_MS + 1500,
        transactional_id="payments-1", alignment="exact", **place,
    )  # fmt: skip
    expected_marker = row(
        PARTITION_HISTORY, kind="transaction_partition", coordinator_partition=0,
        transactional_id="payments-1", transaction_offset=0, producer_epoch=0, state=4, outcome=1,
        transaction_version=2, marker_count=1, status="present", **place,
    )  # fmt: skip
    return [partition_txn, expected_marker]


def row(table: Table, **values: Any) -> Row:
    """Returns a row with these values. Other columns are null where allowed, or else 0, empty or false."""
    plain = {"long": 0, "int": 0, "string": "", "boolean": False}
    row = {
        column.name: None if column.nullable else plain.get(column.type, [])
        for column in table.columns
    }
    unknown = set(values) - set(row)
    assert not unknown, unknown
    return row | values
