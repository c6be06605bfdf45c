"""Makes `silver.transaction_output` of `silver.partition_txn` and `silver.transaction_partition`.

Each row comes from one stored row, so the tasks convert the files as they are, and nothing is shuffled.
"""

from collections.abc import Iterable, Iterator, Mapping

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from pipeline.applications.by_count.ledger.links import (
    IS_OF_THIS_NIGHT,
    LINK_COLUMNS,
    choose_codes,
    link_transactions,
    name_outcomes,
    to_nullable,
)
from pipeline.replay.columns import HIGH, LOW, Longs, Mask
from pipeline.replay.combined import rank_values
from pipeline.replay.markers.labels import MarkerAlignment, MarkerStatus
from pipeline.replay.markers.partition import Key
from pipeline.silver.ledger_logs import LedgerLog
from pipeline.storage.arrow import build_arrow_schema
from pipeline.storage.arrow_arrays import build_batch, has_value, to_batch, to_longs
from pipeline.storage.tables.search import Search
from schemas import silver
from schemas.applications import TRANSACTION_OUTPUT, LedgerOutcome, Link, OutputReason
from schemas.codes import OFFSETS_TOPIC

_PARTITION = ("copy", "topic", "partition")
_FLAGS = ("is_counted_again", "is_carried")
_WRITTEN = ("first_offset", "last_offset")
_EXPECTED = (*_PARTITION, "producer_id", "producer_epoch", "transactional_id", "transaction_offset")
_SCHEMA = build_arrow_schema(TRANSACTION_OUTPUT)

WRITTEN = Search(
    silver.PARTITION_TXN,
    (
        *_PARTITION,
        *_WRITTEN,
        *LINK_COLUMNS,
        "replica_id",
        "is_transactional",
        "record_count",
        "first_sequence",
        "alignment",
        *_FLAGS,
    ),
    where=IS_OF_THIS_NIGHT,
)
UNSEEN = Search(
    silver.TRANSACTION_PARTITION,
    (*_EXPECTED, "outcome", "status", "prepare_ms", *_FLAGS),
    where=~pc.field("status").isin([MarkerStatus.PRESENT, MarkerStatus.ONGOING]) & IS_OF_THIS_NIGHT,
)
"""The partitions of decided transactions in which no marker was found."""


class OutputBuilder:
    """Converts rows of `WRITTEN` and of `UNSEEN`. The former should come in their stored order."""

    def __init__(self, logs: Mapping[Key, LedgerLog]) -> None:
        self._unbroken_offsets = {
            log.replica_id: HIGH
            if log.has_unread_records and topic == OFFSETS_TOPIC
            else log.unbroken_offset
            for (_, topic, _), log in logs.items()
        }
        self._compacted_offsets_logs = [
            log.replica_id
            for (_, topic, _), log in logs.items()
            if topic == OFFSETS_TOPIC and not log.lacks_records
        ]

    def convert(self, pieces: Iterable[pa.Table]) -> Iterator[pa.RecordBatch]:
        previous = np.full((3, 1), LOW)
        for txns in map(to_batch, pieces):
            if "status" in txns.schema.names:
                yield _convert_unseen(txns)
                continue
            names = ("replica_id", "producer_id", "marker_offset")
            own = np.stack([to_longs(txns[name], LOW) for name in names])
            before = np.hstack((previous, own[:, :-1]))
            previous = own[:, -1:]
            is_next = (before[:2] == own[:2]).all(axis=0)
            is_next &= before[2] < np.where(own[2] == LOW, HIGH, own[2])
            yield self._build_rows(txns, self._is_whole(txns, np.where(is_next, before[2], LOW)))

    def _is_whole(self, txns: pa.RecordBatch, previous_markers: Longs) -> Mask:
        """Whether the log is unbroken from the first record of each partition transaction on.

        The producer's previous marker shows that, and so does the first sequence of an epoch. Commits have no
        sequences, but the cleaner removes a commit of an unfinished transaction only if it was superseded.
        """
        replica_ids, ranks = rank_values(to_longs(txns["replica_id"], LOW))
        unbroken = np.array([self._unbroken_offsets[key] for key in replica_ids.tolist()])[ranks]
        has_start = to_longs(txns["first_sequence"], LOW) == 0
        has_start |= np.isin(replica_ids, self._compacted_offsets_logs)[ranks]
        has_start &= to_longs(txns["first_offset"], LOW) >= unbroken
        return np.asarray((unbroken == 0) | has_start | (previous_markers >= unbroken - 1))

    def _build_rows(self, txns: pa.RecordBatch, is_whole: Mask) -> pa.RecordBatch:
        columns = link_transactions(txns)
        is_listed = to_longs(txns["transaction_offset"], LOW) != LOW
        has_records = to_longs(txns["is_transactional"], 0) > 0
        is_open = to_longs(txns["marker_offset"], LOW) == LOW
        is_undecided = has_value(columns["outcome"], LedgerOutcome.UNDECIDED)
        reasons = {
            OutputReason.UNDECIDED: is_undecided & (is_open | is_whole),
            OutputReason.HISTORY_CUT: ~is_whole,
            OutputReason.MARKER_DISPUTED: is_listed
            & ~has_value(txns["alignment"], MarkerAlignment.ALIGNED),
        }
        is_exact = ~np.logical_or.reduce(list(reasons.values()))
        is_offsets = has_value(txns["topic"], OFFSETS_TOPIC)
        is_counted = has_records & ~is_offsets
        may_hide_records = ~is_exact & is_listed
        may_hide_records &= has_records | ~has_value(txns["alignment"], MarkerAlignment.RESENT)
        columns |= {name: txns[name] for name in _PARTITION}
        columns["is_provisional"] = txns["is_counted_again"]
        columns |= {
            name: to_nullable(to_longs(txns[name], LOW), is_counted)
            for name in (*_WRITTEN, "record_count")
        }
        columns |= {"is_exact": is_exact, "count_reason": choose_codes(reasons)}
        return build_batch(_SCHEMA, columns, len(txns)).filter(is_counted | may_hide_records)


def _convert_unseen(expected: pa.RecordBatch) -> pa.RecordBatch:
    count = len(expected)
    reasons = {
        OutputReason.NOT_COPIED: has_value(expected["status"], MarkerStatus.NOT_COPIED),
        OutputReason.HISTORY_CUT: has_value(expected["status"], MarkerStatus.CONTEXT),
        OutputReason.MARKER_NOT_FOUND: np.ones(count, np.bool_),
    }
    columns = {name: expected[name] for name in (*_EXPECTED, "prepare_ms")} | {
        "is_provisional": expected["is_counted_again"],
        "transaction_key": expected["transaction_offset"],
        "link": pa.repeat(str(Link.COORDINATOR), count),
        "outcome": name_outcomes(expected["outcome"]),
        "is_exact": pa.repeat(False, count),
        "count_reason": choose_codes(reasons),
    }
    return build_batch(_SCHEMA, columns, count)
