"""One data partition's partition transactions and expected markers as arrays, and the way back to rows."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import numpy as np
import pyarrow as pa

from pipeline.replay.coordinator.transaction_state import COMPLETE
from pipeline.replay.coverage import (
    NEVER,
    NO_COORDINATOR,
    NOT_COPIED,
    CoordinatorCoverage,
    Coverage,
    compute_certain_until,
)
from pipeline.replay.markers.alignment import (
    NONE,
    OPEN_END,
    Alignment,
    ExpectedMarkers,
    Longs,
    Markers,
)
from pipeline.replay.markers.expected_markers import ExpectedMarker
from pipeline.replay.markers.ownership import OwnerState
from pipeline.storage.arrow import build_arrow_schema
from pipeline.storage.arrow_arrays import build_batch, to_longs
from schemas.codes import OFFSETS_TOPIC
from schemas.silver import PARTITION_HISTORY

KEYS = ("copy", "topic", "partition")
Key = tuple[int, str, int]
PARTITION_TXN, EXPECTED_MARKER = "partition_txn", "transaction_partition"
OUTPUT_ROWS = 1 << 15
"""Rows that are put together at a time: a busy partition has millions."""
_SCHEMA = build_arrow_schema(PARTITION_HISTORY)


def read_longs(table: pa.Table, name: str, null: int = NONE) -> Longs:
    """A column as numbers; a null becomes `null`."""
    return to_longs(table.column(name), null)


def to_nullable(values: Longs) -> pa.Array:
    """Numbers as a column, null where there is none."""
    return pa.array(values, mask=values == NONE)


def build_history_rows(table: pa.Table, computed: dict[str, pa.Array]) -> Iterator[pa.RecordBatch]:
    """The input's columns and the computed ones, as rows of `silver.partition_history`."""
    for start in range(0, table.num_rows, OUTPUT_ROWS):
        rows = table.slice(start, OUTPUT_ROWS)
        columns = dict(zip(rows.schema.names, rows.columns, strict=True))
        columns |= {name: values.slice(start, OUTPUT_ROWS) for name, values in computed.items()}
        columns["kind"] = pa.repeat(
            EXPECTED_MARKER if "status" in computed else PARTITION_TXN, len(rows)
        )
        yield build_batch(_SCHEMA, columns, rows.num_rows)


def to_optional(number: int) -> int | None:
    """A number of `longs` as Python takes it."""
    return None if number in (NONE, OPEN_END) else int(number)


def _pick_earliest(times: Longs, others: Longs | np.int64) -> Longs:
    """The lesser of two times, the other one where there is none."""
    return np.asarray(np.where(times == NONE, others, np.minimum(times, others)), np.int64)


class PartitionInput:
    """One data partition: its partition transactions, the transactions that list it, and how far it was read.

    Attributes:
        partition_txns: Rows of partition transactions.
        expected: Rows of expected markers.
        txn_columns: Column -> numbers of `partition_txns`.
        expected_columns: Column -> numbers of `expected`.
        markers: Markers of the partition transactions, by offset.
        order: For each marker the number of its partition transaction.
        expected_markers: Expected markers as the alignment takes them.
        is_offsets: The partition belongs to `__consumer_offsets`.
        covered: How far the partition was read.
        everything: How far the coordinators were read.
        doubtful: Expected markers that an ambiguous marker fits.
    """

    def __init__(
        self, key: Key, partition_txns: pa.Table, expected: pa.Table, coverage: Coverage
    ) -> None:
        self.coverage = coverage
        self.copy, self.topic, _ = key
        self.is_offsets = self.topic == OFFSETS_TOPIC
        self.covered = coverage.partitions.get(key, NOT_COPIED)
        self.tolerances = coverage.tolerances
        if self.covered.may_end_early:
            self.tolerances = self.tolerances._replace(copy_started_ms=None)
        self.everything = coverage.everything.get(self.copy, NO_COORDINATOR)
        self.doubtful: set[int] = set()
        self.txn_table = partition_txns
        self.expected_table = expected
        self._read_partition_txns()
        self._read_expected_markers()

    def _read_partition_txns(self) -> None:
        names = (
            "first_offset",
            "min_epoch",
            "max_epoch",
            "first_append_ms",
            "marker_offset",
            "marker_ms",
            "marker_type",
            "marker_epoch",
            "marker_coordinator_epoch",
            "marker_leader_epoch",
            "producer_id",
            "coordinator_partition",
            "max_epoch_before",
        )
        self.txn_columns = {name: read_longs(self.txn_table, name) for name in names}
        self.is_open = np.asarray(self.txn_table.column("is_open").to_numpy(), dtype=np.bool_)
        self.is_transactional = np.asarray(
            self.txn_table.column("is_transactional").to_numpy(), np.bool_
        )
        has_marker = np.flatnonzero(self.txn_columns["marker_offset"] != NONE)
        order = has_marker[np.argsort(self.txn_columns["marker_offset"][has_marker], kind="stable")]
        self.order = order
        take = {name: values[order] for name, values in self.txn_columns.items()}
        self.markers = Markers(
            take["marker_offset"],
            take["marker_ms"],
            take["producer_id"],
            take["marker_epoch"],
            take["marker_type"],
            take["marker_leader_epoch"],
            take["marker_coordinator_epoch"],
            take["coordinator_partition"],
        )
        is_dated = (self.markers.ms != NONE) & (
            self.markers.offset >= self.covered.history_start_offset
        )
        self.timed = np.flatnonzero(self.markers.ms != NONE)
        times = self.markers.ms[is_dated]
        self.history_from_ms = int(times.min()) if len(times) else OPEN_END
        is_whole = self.covered.history_start_offset == 0
        self.whole_from_ms = NEVER if is_whole else self.history_from_ms
        self.last_ms = int(times[-1]) if len(times) else None
        self.covered = self.covered._replace(read_until_ms=self._read_until_ms())

    def _read_until_ms(self) -> int:
        """How far the partition's file goes for certain, by the times in it that its leaders stamped."""
        begun = np.flatnonzero(self.txn_columns["first_append_ms"] != NONE)
        offsets = np.concatenate(
            (self.markers.offset[self.timed], self.txn_columns["first_offset"][begun])
        )
        times = np.concatenate(
            (self.markers.ms[self.timed], self.txn_columns["first_append_ms"][begun])
        )
        return compute_certain_until(
            self.covered.read_until_ms,
            times[np.argsort(offsets, kind="stable")],
            self.covered.stamps,
            self.tolerances.patience_ms,
        )

    def _read_expected_markers(self) -> None:
        names = (
            "producer_id",
            "producer_epoch",
            "prepare_epoch",
            "outcome",
            "transaction_version",
            "added_ms",
            "prepare_offset",
            "prepare_ms",
            "complete_offset",
            "complete_ms",
            "prepare_leader_epoch",
            "complete_leader_epoch",
            "coordinator_partition",
            "transaction_offset",
            "state",
            "txn_timeout_ms",
            "start_ms",
            "leader_epoch",
            "partition_count",
        )
        self.expected_columns = {name: read_longs(self.expected_table, name) for name in names}
        expected = self.expected_columns
        is_done = np.isin(expected["state"], COMPLETE)
        self.expected_markers = ExpectedMarkers(
            expected["producer_id"],
            expected["producer_epoch"],
            expected["prepare_epoch"],
            expected["outcome"],
            expected["transaction_version"],
            expected["added_ms"],
            expected["prepare_offset"],
            expected["prepare_ms"],
            np.where(
                is_done & (expected["complete_ms"] != NONE), expected["complete_ms"], OPEN_END
            ),
            expected["prepare_leader_epoch"],
            expected["complete_leader_epoch"],
        )
        self.producer_order = np.lexsort((expected["transaction_offset"], expected["producer_id"]))
        self.producer_keys = expected["producer_id"][self.producer_order]
        self.names = self.expected_table.column("transactional_id")

    def get_coordinator(self, partition: int) -> CoordinatorCoverage:
        if partition == NONE:
            return self.everything
        return self.coverage.coordinators.get((self.copy, partition), NO_COORDINATOR)

    def get_expected_marker(self, number: int, alignment: Alignment) -> ExpectedMarker:
        expected = self.expected_columns
        return ExpectedMarker(
            transactional_id=self.names[number].as_py(),
            transaction_offset=int(expected["transaction_offset"][number]),
            coordinator_partition=int(expected["coordinator_partition"][number]),
            epoch=int(expected["producer_epoch"][number]),
            prepare_epoch=to_optional(expected["prepare_epoch"][number]),
            state=int(expected["state"][number]),
            outcome=to_optional(expected["outcome"][number]),
            version=int(expected["transaction_version"][number]),
            timeout_ms=int(expected["txn_timeout_ms"][number]),
            start_ms=to_optional(expected["start_ms"][number]),
            added_ms=to_optional(expected["added_ms"][number]),
            prepare_ms=to_optional(expected["prepare_ms"][number]),
            complete_ms=to_optional(expected["complete_ms"][number]),
            prepare_leader_epoch=to_optional(expected["prepare_leader_epoch"][number]),
            has_marker=bool(alignment.first_marker[number] >= 0),
            leader_epoch=to_optional(expected["leader_epoch"][number]),
            has_ambiguous=number in self.doubtful,
            complete_offset=to_optional(expected["complete_offset"][number]),
            complete_leader_epoch=to_optional(expected["complete_leader_epoch"][number]),
            is_alone=bool(expected["partition_count"][number] == 1),
        )

    def is_late(self, marker: Longs, expected_marker: Longs) -> np.ndarray[Any, np.dtype[np.bool_]]:
        """Markers behind their transaction's Complete* by more than two clocks may differ."""
        until = self.expected_markers.complete_ms[expected_marker] + self.tolerances.clock_skew_ms
        return np.asarray(self.markers.ms[marker] > until)

    def select_by_producer(self, producer_id: int) -> Longs:
        """Return a producer's expected markers by time. There may be a million, so never scan them per marker."""
        first = np.searchsorted(self.producer_keys, producer_id, side="left")
        last = np.searchsorted(self.producer_keys, producer_id, side="right")
        return self.producer_order[first:last]

    def get_owner(self, number: int) -> OwnerState | None:
        row = {
            name: self.txn_table.column(name)[number].as_py()
            for name in (
                "transactional_id",
                "coordinator_partition",
                "owner_is_current",
                "owner_state",
                "owner_epoch",
                "owner_version",
                "owner_append_ms",
            )
        }
        if row["transactional_id"] is None:
            return None
        return OwnerState(*row.values())

    def bound_first_batch_times(self) -> tuple[Longs, Longs]:
        """Times that each partition transaction's first batch is not earlier and not later than.

        Of the last marker before it and the first one behind it. The data of an open partition transaction may say
        more: a broker stamped them, or an earlier copy held them.
        """
        offsets, times = self.markers.offset[self.timed], self.markers.ms[self.timed]
        first = self.txn_columns["first_offset"]
        before, after = np.full(len(first), NONE, np.int64), np.full(len(first), NONE, np.int64)
        if len(offsets):
            at = np.searchsorted(offsets, first)
            before = np.where(at > 0, times[np.maximum(at - 1, 0)], NONE)
            after = np.where(at < len(offsets), times[np.minimum(at, len(offsets) - 1)], NONE)
        stamped = self.txn_columns["first_append_ms"]
        is_stamped = self.is_open & (stamped != NONE)
        before = np.where(is_stamped, stamped, before)
        after = np.where(is_stamped, _pick_earliest(after, stamped), after)
        if self.covered.earlier is not None:
            is_older = self.is_open & (first != NONE) & (first < self.covered.earlier.offset)
            copied_ms = np.int64(self.covered.earlier.copied_ms)
            after = np.where(is_older, _pick_earliest(after, copied_ms), after)
        return before, after
