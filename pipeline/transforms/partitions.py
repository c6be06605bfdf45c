"""Matches the markers of each partition with the coordinators' transactions, and lists hangs and zombie writes."""

from collections import defaultdict
from collections.abc import Iterable, Iterator
from functools import partial
from itertools import chain
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from pipeline.detect import hanging_transaction, lso_pinned, zombie_write
from pipeline.detect.common.producer_faults import REGRESSED, STALE_MARKER, list_fenced_writes
from pipeline.detect.common.rows import UNUSUAL_TXNS, PartitionTxnRow
from pipeline.detect.hangs.hang_assumptions import (
    MissingMarker,
    assumes_late_copy,
    find_running_copies,
)
from pipeline.detect.hangs.open_transactions import HANGING, UNDECIDED, is_at_risk, spans_offset
from pipeline.gold.certainty.decision import Decision, Rule, decide
from pipeline.gold.certainty.signs import Sign
from pipeline.model.assumptions import Assumption
from pipeline.model.finding import INFO
from pipeline.model.query import build_row
from pipeline.replay.log_coverage import (
    ALWAYS,
    NEVER,
    NOT_COPIED,
    CoordinatorCoverage,
    Coverage,
    PartitionCoverage,
    Tolerances,
)
from pipeline.replay.markers.labels import MarkerAlignment, MarkerStatus, MissingSign
from pipeline.replay.markers.partition import Key
from pipeline.replay.producer.arrays import INPUT
from pipeline.silver.producers import listed_transactions
from pipeline.silver.producers.partitions import PartitionReplay, Partitions, add_owners
from pipeline.storage.parquet import TableRows
from pipeline.storage.tables.queries import chain_views
from pipeline.storage.tables.spark_reader import make_local_frame
from pipeline.transforms.columns import BATCHES, TRANSACTION_STATE
from pipeline.transforms.coordinators import replay_coordinators
from pipeline.transforms.extent import LOG, Extent, check_extent
from pipeline.transforms.groups import Pieces, apply_rule, replay_groups, run_replay
from pipeline.transforms.log_order import keep_one_replica
from pipeline.transforms.producers import BATCH_LOGS, find_regressed_batches, read_batches
from pipeline.transforms.result_columns import OPEN_TRANSACTIONS, ZOMBIE_WRITES
from schemas import silver

NO_EXTENT = "without extent, a marker or a record of the coordinator may be missing from the rows"
NOT_WHOLE = "the rows of its partition or of __transaction_state are not those that were read"
IS_CUT = "the log of its partition or of a coordinator is cut short, so it may have ended since"
NOT_CERTAIN = "the input is a dump text or an export, which may be cut or incomplete"
MAY_LAG = "the replica may have been copied just before it received the marker"
CLOCKS_DIFFER = "the clocks of the brokers seem to differ by more than clock_skew_ms"
CLOCKS_UNCHECKED = "running brokers were copied, and only the batches of all topics show whether their clocks agree"
_REASONS = {
    Sign.MARKER_DUE_BY_COPY_TIME: MAY_LAG,
    Sign.WRONG_CLOCK: CLOCKS_DIFFER,
    Sign.UNCHECKED_CLOCKS: CLOCKS_UNCHECKED,
}
_ZOMBIE = (
    "offset bigint, last_offset bigint, kind string, producer_epoch int, transactional_id string, "
    "is_proven boolean"
)
_TXNS = (
    f"{silver.PARTITION_TXN.ddl()}, is_text boolean, may_lag boolean, is_running_copy boolean, "
    "is_seen_on_leader boolean, has_one_clock boolean"
)
_MissingMarkers = dict[int, list[MissingMarker]]
"""By producer id."""
_SHOWS_WRONG_CLOCK = f"alignment = '{MarkerAlignment.OTHER_CLOCK}' OR clock_ahead_ms IS NOT NULL"


def open_transactions(
    batches: DataFrame, transaction_state: DataFrame, extent: Extent | None = None
) -> DataFrame:
    """Returns the records that no marker has ended, and whether their transaction hangs, runs, or cannot be judged.

    You can filter `batches` by topic and partition. Any other filter, and any filter of `transaction_state`, makes
    the status unknown. In a copy of several running brokers, a hang also needs all topics to check the brokers' clocks.
    A changed or dropped column makes the status unknown too. So it is best to filter the result.

    Args:
        batches: `Logs.batches`, or your own rows with those columns.
        transaction_state: `Logs.transaction_state`, or your own rows with those columns.
        extent: `Logs.extent`. Without it, every status is unknown.
    """
    txns = _find_unusual_txns(batches, transaction_state, extent).where("is_open")
    txns = _add_log_checks(txns, batches, transaction_state, extent)
    rated = apply_rule(txns, _rate_open, "status string, kind string, status_reason string")
    return OPEN_TRANSACTIONS.show(rated)


def _rate_open(row: dict[str, Any]) -> Iterator[tuple[str, str | None, str | None]]:
    """Yields the status, the class and the reason of an open partition transaction."""
    if not row["is_whole"]:
        yield "unknown", None, NO_EXTENT if row["is_whole"] is None else NOT_WHOLE
        return
    txn = build_row(PartitionTxnRow, row)
    kind = hanging_transaction.choose_class(txn) if hanging_transaction.is_reported(txn) else None
    if txn.judgement in UNDECIDED or is_at_risk(txn):
        yield "unknown", kind, txn.reason
        return
    signs = _read_signs(row)
    decision = _decide_open(txn, signs)
    if not decision.is_proven:
        yield "unknown", kind, _explain_unproven(decision, signs)
    elif txn.judgement in HANGING:
        yield "hanging", kind, txn.reason
    elif row["is_cut"]:
        yield "unknown", kind, IS_CUT
    else:
        yield "running", kind, txn.reason


def _read_signs(row: dict[str, Any]) -> set[Sign]:
    """Takes a row of `_find_unusual_txns` with the columns of `_add_log_checks`, and returns what its input shows."""
    shows = {
        Sign.DOUBTFUL_ROWS: not (row["is_whole"] and row["is_certain"]),
        Sign.TEXT: row["is_text"],
        Sign.MARKER_DUE_BY_COPY_TIME: row["may_lag"],
        Sign.RUNNING_BROKERS: row["is_running_copy"],
        Sign.LEADER_NOT_ASKED: not row["is_seen_on_leader"],
        Sign.WRONG_CLOCK: row["has_wrong_clock"],
        Sign.UNCHECKED_CLOCKS: not (row["has_all_logs"] or row["has_one_clock"]),
    }
    return {sign for sign, is_shown in shows.items() if is_shown}


def _decide_open(txn: PartitionTxnRow, signs: set[Sign]) -> Decision:
    """Decides about the finding that an audit makes of an open transaction: a hang, or else `lso_pinned`."""
    if hanging_transaction.is_reported(txn):
        name = hanging_transaction.choose_class(txn)
        assumes = Assumption.TRANSACTION_HANGS.unless(txn.judgement in HANGING)
        return decide(hanging_transaction.DETECTOR.get_class(name), signs, assumes=assumes)
    return decide(lso_pinned.PINNED, signs, severity=INFO)


def _explain_unproven(decision: Decision, signs: set[Sign]) -> str:
    """Returns `status_reason`. The kind of input comes first, because no setting makes up for it."""
    if not signs.isdisjoint((Sign.TEXT, Sign.DOUBTFUL_ROWS)):
        return NOT_CERTAIN
    return next(_REASONS[sign] for sign in decision.rules[0].signs if sign in _REASONS)


def zombie_writes(
    batches: DataFrame, transaction_state: DataFrame, extent: Extent | None = None
) -> DataFrame:
    """Returns what producers and coordinators wrote after they had been fenced.

    With `extent`, a write is proven only if `batches` has the whole partition and `transaction_state` is not filtered.
    As in an audit, a write is not proven inside a hang that a wrong clock or an early copy leaves in doubt.

    Without `extent`, only the kind epoch_regressed can be proven. `batches` must then hold every offset from the later
    epoch to the write, because two batches could also be of two logs.

    Args:
        batches: `Logs.batches`, or your own rows with those columns.
        transaction_state: `Logs.transaction_state`, or your own rows with those columns.
        extent: `Logs.extent`.
    """
    regressed = find_regressed_batches(batches).selectExpr(
        *LOG,
        "producer_id",
        "`offset` AS first_offset",
        "struct(last_offset, producer_epoch, is_reliable, is_unbroken) AS regressed",
    )
    txns = _find_unusual_txns(batches, transaction_state, extent)
    place = [*LOG, "producer_id", "first_offset"]
    both = txns.select(*place, F.struct(*txns.columns).alias("txn")).join(regressed, place, "full")
    # A producer has at most one open transaction in a partition.
    of_producer = f"PARTITION BY {', '.join(LOG)}, producer_id"
    both = both.selectExpr(
        "*", f"first(if(txn.is_open, txn, NULL), true) OVER ({of_producer}) AS open_txn"
    )
    both = _add_log_checks(both, batches, transaction_state, extent)
    return ZOMBIE_WRITES.show(apply_rule(both, _list_zombies, _ZOMBIE))


def _list_zombies(row: dict[str, Any]) -> Iterator[tuple[Any, ...]]:
    """Takes a regressed batch, an unusual partition transaction, or both if the transaction begins with that batch."""
    txn = row["txn"] and build_row(PartitionTxnRow, row["txn"])
    owner = txn.transactional_id if txn else None
    if batch := row["regressed"]:
        offsets = row["first_offset"], batch["last_offset"]
        is_proven = _is_zombie_proven(row, REGRESSED, offsets[0], _read_regressed_signs(row))
        yield *offsets, REGRESSED, batch["producer_epoch"], owner, is_proven
    for kind in list_fenced_writes(txn, is_regressed=batch is not None) if txn else ():
        if kind == STALE_MARKER:
            offsets, epoch = (txn.marker_offset, txn.marker_offset), txn.marker_epoch
        else:
            offsets, epoch = (txn.first_offset, txn.last_offset), txn.min_epoch
        is_proven = _is_zombie_proven(row, kind, offsets[0], _read_signs(row | row["txn"]))
        yield *offsets, kind, epoch, owner, is_proven


def _read_regressed_signs(row: dict[str, Any]) -> set[Sign]:
    """Returns what weakens a regressed batch. Two batches prove it, but only if they are of one log."""
    batch = row["regressed"]
    is_one_log = batch["is_unbroken"] if row["is_whole"] is None else row["is_whole"]
    return set() if is_one_log and batch["is_reliable"] else {Sign.DOUBTFUL_ROWS}


def _is_zombie_proven(row: dict[str, Any], kind: str, offset: int, signs: set[Sign]) -> bool:
    """Decides about a write at an offset. As in an audit, a hang around it passes on its open assumptions."""
    of_hang: tuple[Rule, ...] = ()
    txn = build_row(PartitionTxnRow, row["open_txn"]) if row["open_txn"] else None
    if txn and hanging_transaction.is_reported(txn) and spans_offset(txn, offset):
        of_hang = _decide_open(txn, _read_signs(row | row["open_txn"])).rules
    return decide(zombie_write.DETECTOR.get_class(kind), signs, of_causes=of_hang).is_proven


def replay_partition_txns(
    batches: DataFrame, transaction_state: DataFrame, extent: Extent | None
) -> DataFrame:
    """Returns all rows of `_TXNS`, which has the columns of `silver.partition_txn`.

    The replay of a partition first gets the owners of its producers and the transactions that list it. These rows have
    no offset, so they are sorted before its batches.
    """
    check_extent(extent)
    rows = read_batches(batches)
    producers = rows.where("producer_id >= 0").select(*LOG, "producer_id")
    if extent:
        producers = producers.union(_list_restored_producers(batches, extent.partitions))
    owners = add_owners(producers.distinct(), replay_coordinators(transaction_state, silver.OWNER))
    expected = (
        replay_coordinators(transaction_state, silver.TRANSACTION)
        .select(*listed_transactions.TRANSACTION_COLUMNS)
        .mapInArrow(_combine_by_partition, listed_transactions.COMBINED)
    )
    log = rows.select(*LOG, *INPUT, "history_start_offset", "crc", "is_reliable")
    attached = owners.unionByName(expected, allowMissingColumns=True)
    together = keep_one_replica(
        log.unionByName(attached, allowMissingColumns=True), BATCH_LOGS._replace(key=", ".join(LOG))
    ).drop("crc", "is_reliable", "has_diverged")
    # Spark's Arrow writer takes quadratic time over a run of null lists.
    together = together.withColumn("transactional_ids", F.coalesce("transactional_ids", F.array()))

    coverage = extent.partitions.coverage if extent else None
    running = find_running_copies(extent.facts) if extent else set()
    replay = partial(_replay_partition, coverage, running)
    return replay_groups(together, LOG, replay, _TXNS)


def _find_unusual_txns(
    batches: DataFrame, transaction_state: DataFrame, extent: Extent | None
) -> DataFrame:
    """Returns the unusual rows of `_TXNS`, with `has_wrong_clock`."""
    txns = replay_partition_txns(batches, transaction_state, extent)
    unusual = chain_views(
        {"unusual": f"{UNUSUAL_TXNS.sql} OR {_SHOWS_WRONG_CLOCK}"}, partition_txn=txns
    )
    return unusual.selectExpr(
        "*", f"any({_SHOWS_WRONG_CLOCK}) OVER (PARTITION BY copy) AS has_wrong_clock"
    )


def _add_log_checks(
    rows: DataFrame, batches: DataFrame, transaction_state: DataFrame, extent: Extent | None
) -> DataFrame:
    """Takes rows about partitions, and adds the columns of `Extent.check_logs`. Without an extent, those are null."""
    if extent is None:
        return rows.selectExpr(
            "*",
            *(
                f"boolean(NULL) AS {name}"
                for name in ("is_whole", "has_all_logs", "is_certain", "is_cut")
            ),
        )
    logs = extent.check_logs(
        BATCHES.drop_repeats(batches), TRANSACTION_STATE.drop_repeats(transaction_state)
    )
    return rows.join(logs.hint("broadcast"), LOG).where("has_rows OR is_whole")


def _list_restored_producers(batches: DataFrame, partitions: Partitions) -> DataFrame:
    """Returns the producers whose open transaction is in a snapshot. They may have no batch left."""
    rows = [
        (*partitions.keys[replica_id], producer_id)
        for replica_id, producer_id in partitions.list_restored_producers()
    ]
    ddl = "copy int, topic string, partition int, producer_id bigint"
    return make_local_frame(batches.sparkSession, rows, ddl)


def _combine_by_partition(transactions: Pieces) -> Pieces:
    return listed_transactions.combine_by_partition(map(pa.table, transactions))


def _replay_partition(
    coverage: Coverage | None, running: set[int], key: Any, pieces: Pieces
) -> Pieces:
    """Yields the rows of `_TXNS` for one partition.

    Args:
        running: The copies that do not show one instant.
    """
    attached = []
    for piece in pieces:
        count = piece["base_offset"].null_count
        attached.append(piece.slice(0, count))
        if len(first_batches := piece.slice(count)):
            break
    others = pa.Table.from_batches(attached)
    # An extent says nothing about the batches of a log that it has not read, such as those of another copy.
    if coverage is None or (len(first_batches) and key not in coverage.partitions):
        coverage = _assume_whole(key, first_batches, others)
    replay = PartitionReplay(Partitions({0: key}, coverage), 0, others)
    txns, missing = _split_results(run_replay(replay, chain([first_batches], pieces)))

    log = coverage.partitions.get(key, NOT_COPIED)
    for rows in txns:
        yield _add_signs(rows, log, missing, is_running_copy=key[0] in running)


def _add_signs(
    txns: pa.RecordBatch, log: PartitionCoverage, missing: _MissingMarkers, *, is_running_copy: bool
) -> pa.RecordBatch:
    """Takes partition transactions, and returns them as `_TXNS`, with what their log shows for `_read_signs`."""
    may_lag = np.zeros(len(txns), np.bool_)
    for row in pc.indices_nonzero(txns["is_open"]).to_pylist():
        markers = missing.get(txns["producer_id"][row].as_py(), ())
        may_lag[row] = assumes_late_copy(log, txns["before_ms"][row].as_py(), markers)
    return (
        txns.append_column("is_text", pa.repeat(log.is_text, len(txns)))
        .append_column("may_lag", pa.array(may_lag))
        .append_column("is_running_copy", pa.repeat(is_running_copy, len(txns)))
        .append_column("is_seen_on_leader", pa.repeat(log.is_seen_on_leader, len(txns)))
        .append_column("has_one_clock", pa.repeat(log.has_one_clock, len(txns)))
    )


def _split_results(results: Iterable[TableRows]) -> tuple[list[pa.RecordBatch], _MissingMarkers]:
    """Returns the partition transactions, and the markers that are or seem to be missing."""
    txns = []
    missing = defaultdict(list)
    for table, rows in results:
        if table == silver.PARTITION_TXN:
            txns.append(rows)
        elif table == silver.TRANSACTION_PARTITION:
            is_missing = pc.equal(rows["status"], MarkerStatus.MISSING.value)
            for row in rows.filter(pc.or_(is_missing, rows["missing_sign"].is_valid())).to_pylist():
                marker = MissingMarker(
                    row["complete_ms"], row["missing_sign"] == MissingSign.COPY_TIME
                )
                missing[row["producer_id"]].append(marker)
    return txns, missing


def _assume_whole(key: Key, batches: pa.RecordBatch, attached: pa.Table) -> Coverage:
    """Returns the coverage of logs that lack nothing. What a rule finds with it is only a lead."""
    copy = key[0]
    start_offset = pc.max(batches["history_start_offset"]).as_py() or 0
    coordinator = CoordinatorCoverage(ALWAYS, NEVER, {}, is_read=True, settled_until_ms=ALWAYS)
    numbers = attached["coordinator_partition"].drop_null().unique().to_pylist()
    return Coverage(
        partitions={key: PartitionCoverage(start_offset, ALWAYS, is_one_instant=True)},
        coordinators={(copy, number): coordinator for number in numbers},
        everything={copy: coordinator},
        tolerances=Tolerances(),
    )
