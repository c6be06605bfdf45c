"""Rebuilds the sequences and epochs of each producer with window functions, and finds its duplicates."""

from collections.abc import Iterator
from typing import Any

import pyarrow as pa
from pyspark.sql import DataFrame

from pipeline.detect import duplicate_batch
from pipeline.detect.common.producer_faults import REGRESSED, REPEATS, find_duplicates
from pipeline.detect.common.rows import Repeated, SequenceEvent
from pipeline.gold.certainty.decision import decide
from pipeline.gold.certainty.signs import Sign
from pipeline.model.assumptions import Assumption
from pipeline.model.query import build_row, format_list
from pipeline.replay.next_marker import format_next_marker
from pipeline.silver.producers.sequence_events import find_steps
from pipeline.silver.producers.sequence_windows import END_SEQUENCE
from pipeline.silver.stateful import split_groups
from pipeline.storage.arrow import parse_ddl
from pipeline.transforms.columns import BATCHES, CONTROL_TYPE
from pipeline.transforms.groups import Pieces, map_groups_with_state
from pipeline.transforms.log_order import LogColumns, add_unbroken_from, keep_one_replica
from pipeline.transforms.result_columns import DUPLICATES, PRODUCER_HISTORY
from schemas.codes import OFFSETS_TOPIC

_LOG = "replica_id"
_PRODUCER = "replica_id, producer_id"
_BEFORE = f"PARTITION BY {_PRODUCER} ORDER BY base_offset ROWS BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING"
_PRODUCER_KEY = ["replica_id", "producer_id"]
_OF_DUPLICATE = """copy, topic, partition, base_sequence, end_sequence, max_timestamp_ms, outcome, is_reliable,
    coalesce(next_marker.unbroken_from, unbroken_from) AS unbroken_from"""
_KNOWN_LAST_OFFSET = """CASE WHEN producer_id < 0 THEN if(is_transactional, NULL, last_offset)
    WHEN producer_epoch >= 0 AND if(is_control, control_type IS NOT NULL, base_sequence >= 0) THEN last_offset END"""
"""Null for a batch that lacks its producer, epoch, sequence or type of marker. It can hide as much as a hole can."""
_IS_AS_WRITTEN = "base_offset >= history_start_offset AND is_reliable"
"""The cleaner gives a batch a new checksum when it removes some of its records. A checksum of 0 is not known."""
BATCH_LOGS = LogColumns(
    key=_LOG,
    topic="topic",
    partition="partition",
    content=(
        "nullif(producer_id, -1)",
        "nullif(producer_epoch, -1)",
        "nullif(base_sequence, -1)",
        f"if({_IS_AS_WRITTEN}, nullif(crc, 0), NULL)",
    ),
    last_offset=f"if({_IS_AS_WRITTEN}, last_offset, NULL)",
)
_FOUND = """copy int, topic string, partition int, base_offset bigint, last_offset bigint, original_offset bigint,
    kind string, producer_id bigint, producer_epoch int, base_sequence int, last_sequence bigint,
    repeated array<struct<first_offset:bigint,last_offset:bigint,other_offset:bigint>>,
    max_timestamp_ms bigint, outcome string, is_proven boolean"""


def producer_history(batches: DataFrame) -> DataFrame:
    """Returns each batch of a producer with its previous sequence and epoch, its kind of step, and its outcome.

    You can filter `batches` by topic, partition and producer. Filter by time or offset afterwards, because a batch
    that you leave out looks like a gap, and without its marker a batch gets the outcome of the next one.

    Args:
        batches: `Logs.batches`, or your own rows with those columns.
    """
    rows = keep_one_replica(read_batches(batches), BATCH_LOGS).where("producer_id >= 0")
    events = find_steps(_select_suspects(batches)).selectExpr(
        "replica_id", "producer_id", "`offset` AS base_offset", "kind", "other_offset"
    )
    history = _add_outcome(_add_previous(rows)).join(
        events, [*_PRODUCER_KEY, "base_offset"], "left"
    )
    return PRODUCER_HISTORY.show(
        history.selectExpr(
            "*",
            "end_sequence AS last_sequence",
            "coalesce(kind != 'first', false) AS is_irregular",
            """CASE WHEN is_control THEN 'marker'
                WHEN kind IS NOT NULL THEN kind
                WHEN previous_offset IS NULL THEN 'first'
                WHEN is_suspect AND previous_offset < history_start_offset THEN 'unchecked'
                WHEN producer_epoch > previous_data_epoch THEN 'new_epoch'
                ELSE 'next' END AS step""",
        )
    )


def duplicates(batches: DataFrame) -> DataFrame:
    """Returns each batch that an idempotent producer wrote again, with the offset of its original.

    A duplicate is proven if it is committed, and `batches` holds every offset from the original to the duplicate and
    its marker. So filter `batches` by topic and partition. After another filter, `is_proven` can be false.

    Args:
        batches: `Logs.batches`, or your own rows with those columns.
    """
    suspects = _add_outcome(_select_suspects(batches), marker_fields=", unbroken_from")
    suspects = suspects.selectExpr("*", f"struct({_OF_DUPLICATE}) AS batch")
    repeats = find_steps(suspects, ["batch"]).where(f"kind IN {format_list(REPEATS)}")
    # Only the repeats are shuffled again. If there are none, Spark does not even start Python for them.
    return DUPLICATES.show(
        map_groups_with_state(repeats, _LOG, ["producer_id", "offset"], _replay_log, _FOUND)
    )


def _replay_log(_: tuple[Any, ...], pieces: Pieces) -> Iterator[pa.Table]:
    for (replica_id, _producer_id), repeats in split_groups(pieces, _PRODUCER_KEY):
        yield _list_duplicates(replica_id, repeats)


def _list_duplicates(replica_id: int, pieces: Pieces) -> pa.Table:
    """Takes the repeats of one producer in a log, and returns the rows of `_FOUND`."""
    outcomes = {}
    repeats = {}
    for row in (row for piece in pieces for row in piece.to_pylist()):
        for original in row.pop("overlapped"):
            outcomes[original["base_offset"]] = original["batch"]["outcome"]
        outcomes[row["offset"]] = row["batch"]["outcome"]
        repeats[row["offset"]] = row | row["batch"]
    aborted = {(replica_id, offset) for offset, outcome in outcomes.items() if outcome == "ABORT"}
    events = (build_row(SequenceEvent, row) for row in repeats.values())
    found = [_describe(event, repeats[event.offset]) for event in find_duplicates(events, aborted)]
    return pa.Table.from_pylist(found, parse_ddl(_FOUND))


def _describe(event: SequenceEvent, batch: dict[str, Any]) -> dict[str, Any]:
    repeated = event.repeated
    if event.kind == "exact":
        assert event.other_offset is not None
        repeated = [Repeated(event.offset, event.last_offset, event.other_offset)]
    original_offset = min(part.other_offset for part in repeated)
    # A hole could hide an ABORT, or a batch with which the producer started again at sequence 0.
    is_unbroken = batch["unbroken_from"] <= original_offset
    decision = decide(
        duplicate_batch.DETECTOR.get_class(event.kind),
        [] if is_unbroken and batch["is_reliable"] else [Sign.DOUBTFUL_ROWS],
        assumes=Assumption.TRANSACTION_COMMITS.unless(batch["outcome"] == "COMMIT"),
    )
    return batch | {
        "kind": event.kind,
        "original_offset": original_offset,
        "base_offset": event.offset,
        "last_sequence": batch["end_sequence"],
        "repeated": [part._asdict() for part in repeated],
        "is_proven": decision.is_proven,
    }


def read_batches(batches: DataFrame) -> DataFrame:
    """Returns a caller's batches with the columns that the audit's rules take. A hash stands for the replica."""
    rows = BATCHES.store(batches)
    # A missing epoch is stored as -1, which would look lower than every other epoch.
    rows = rows.withColumn("is_reliable", rows["is_reliable"] & (rows["producer_epoch"] >= 0))
    return rows.selectExpr(
        "*",
        "xxhash64(copy, topic, partition) AS replica_id",
        f"topic = '{OFFSETS_TOPIC}' AS is_offsets",
        f"{END_SEQUENCE} AS end_sequence",
    )


def find_regressed_batches(batches: DataFrame) -> DataFrame:
    """Returns the rows of `silver.sequence_event` whose batch has a lower epoch than an earlier one.

    With `is_unbroken`, the rows are one whole log from that earlier batch to this one.
    """
    fencing = f"max(struct(producer_epoch, base_offset)) OVER ({_BEFORE})"
    suspects = _select_suspects(batches).selectExpr(
        "*", f"({fencing}).base_offset >= unbroken_from AS is_unbroken"
    )
    events = find_steps(suspects, ["copy", "topic", "partition", "is_reliable", "is_unbroken"])
    return events.where(f"kind = '{REGRESSED}'")


def _select_suspects(batches: DataFrame) -> DataFrame:
    """Returns the batches of the producers that may have an irregular step, with `unbroken_from`.

    `find_steps` sorts its rows many times. So one sort of a few columns comes first, and finds the logs that are not
    healthy. Only if there are any, the batches are read again. All producers of such a log are needed for its holes.
    """
    rows = read_batches(batches)
    suspect_logs = _add_previous(rows).where("is_suspect").select(_LOG).distinct()
    rows = rows.join(suspect_logs.hint("broadcast"), _LOG, "left_semi").repartition(_LOG)
    flagged = _add_previous(rows).selectExpr(
        *(f"`{name}`" for name in rows.columns),
        f"any(is_suspect) OVER (PARTITION BY {_PRODUCER}) AS is_suspect_producer",
    )
    logs = keep_one_replica(flagged, BATCH_LOGS)
    return add_unbroken_from(logs, _LOG, _KNOWN_LAST_OFFSET).where("is_suspect_producer")


def _add_previous(rows: DataFrame) -> DataFrame:
    """Adds what the producer wrote before each batch, and `is_suspect` if the batch does not simply continue that."""

    def of_previous_data(column: str) -> str:
        return f"last(if(is_control, NULL, {column}), true) OVER ({_BEFORE})"

    return rows.selectExpr(
        "*",
        f"{of_previous_data('base_offset')} AS previous_offset",
        f"{of_previous_data('end_sequence')} AS previous_sequence",
        f"{of_previous_data('producer_epoch')} AS previous_data_epoch",
        f"max(producer_epoch) OVER ({_BEFORE}) AS previous_epoch",
    ).selectExpr(
        "*",
        """producer_id >= 0 AND NOT is_control AND (
            producer_epoch < previous_epoch
            OR NOT is_offsets AND base_sequence >= 0 AND previous_offset IS NOT NULL
                AND base_sequence != if(producer_epoch = previous_data_epoch, previous_sequence + 1, 0)
        ) AS is_suspect""",
    )


def _add_outcome(rows: DataFrame, marker_fields: str = "") -> DataFrame:
    """Adds `next_marker` and what it says, for each transactional data batch."""
    marker = f"struct(base_offset AS offset, control_type AS type, max_timestamp_ms AS ms{marker_fields})"
    next_marker = format_next_marker(_LOG, f"if(is_control, {marker}, NULL)")
    return rows.selectExpr(
        "*", f"if(is_transactional AND NOT is_control, {next_marker}, NULL) AS next_marker"
    ).selectExpr(
        "*",
        "next_marker.offset AS marker_offset",
        "next_marker.ms AS marker_ms",
        f"""CASE WHEN is_control THEN NULL
            WHEN NOT is_transactional THEN 'COMMIT'
            WHEN next_marker IS NULL THEN 'OPEN'
            ELSE coalesce({CONTROL_TYPE.show.format("next_marker.type")}, 'UNKNOWN') END AS outcome""",
    )
