"""Compares the entries of producer snapshots with the batches before them (Kafka: `ProducerStateManager`).

The query puts three kinds of events of a producer into one order, by the snapshot (`end_offset`) that follows them:
its last batches, its open transaction, and its entry. Each entry then gets the newest events before it. For example, a
producer writes offsets 3 to 5, its marker is at 12, and there are snapshots at 10 and 20:

    end_offset   event               the entry is compared with
    10           data 3 to 5
    10           open_txn from 3
    10           entry               data 3 to 5, no marker, open from 3
    20           marker 12
    20           entry               data 3 to 5, marker 12, nothing open

Batches count for all later snapshots, but an open transaction has an event for each snapshot at which it is open.
"""

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterator, Mapping
from itertools import pairwise
from typing import NamedTuple

from pipeline.detect.files.broker_files import LogPlace
from pipeline.model.query import Query
from pipeline.replay.columns import UNSET
from pipeline.silver.facts import Facts
from pipeline.wire.batch import CONTROL_ABORT, CONTROL_COMMIT, MAX_SEQUENCE, NO_SEQUENCE


class _SnapshotProducer(NamedTuple):
    last_offset: int
    last_sequence: int
    offset_delta: int
    producer_epoch: int
    coordinator_epoch: int
    timestamp_ms: int
    current_txn_first_offset: int | None


class _Batch(NamedTuple):
    """A batch or a marker. What is not known is -1."""

    base_offset: int
    last_offset: int
    base_sequence: int
    producer_epoch: int
    coordinator_epoch: int
    max_timestamp_ms: int


class SnapshotCheck(NamedTuple):
    """The entry of a producer in the snapshot at `end_offset`, and what the log holds of it below that offset.

    Attributes:
        data: Its last data batch.
        marker: Its last marker.
        open_offset: The first offset of its transaction that was open.
    """

    replica_id: int
    producer_id: int
    end_offset: int
    history_start_offset: int
    entry: _SnapshotProducer
    data: _Batch | None
    marker: _Batch | None
    open_offset: int | None

    def describe_difference(self) -> str | None:
        """Says how the log contradicts the entry, if all that it describes lies in the complete part."""
        described = {self.entry.last_offset}
        described.update(batch.base_offset for batch in (self.data, self.marker) if batch)
        if min(described - {UNSET}, default=UNSET) < self.history_start_offset:
            return None
        return self._compare_batches() or self._compare_transaction()

    def _compare_batches(self) -> str | None:
        """Describes the first field that no broker would have written. Brokers of different versions differ in some."""
        entry = self.entry
        data = self.data
        marker = self.marker
        is_ended = marker and (not data or marker.base_offset > data.last_offset)
        newest = marker if is_ended else data
        producer_epoch = newest.producer_epoch if newest else UNSET
        last_offsets = {UNSET}
        sequence = NO_SEQUENCE
        delta = 0
        # A marker of a higher epoch makes the broker forget the producer's batches.
        if data and data.producer_epoch == producer_epoch:
            last_offsets = {data.last_offset}
            delta = data.last_offset - data.base_offset
            if data.base_sequence != NO_SEQUENCE:
                sequence = (data.base_sequence + delta) % (MAX_SEQUENCE + 1)
        if marker and is_ended:
            last_offsets.add(marker.base_offset)
        times = {batch.max_timestamp_ms for batch in (data, marker) if batch}
        checks = [
            ("epoch", entry.producer_epoch, {producer_epoch}),
            (
                "coordinator epoch",
                entry.coordinator_epoch,
                {UNSET, (marker or entry).coordinator_epoch},
            ),
            ("last offset", entry.last_offset, last_offsets),
        ]
        # Without a data batch, these fields may describe one that retention removed.
        if data or self.history_start_offset == 0:
            checks += [
                ("last sequence", entry.last_sequence, {sequence}),
                ("offset delta", entry.offset_delta, {0, delta}),
                ("timestamp", entry.timestamp_ms, {UNSET, *times}),
            ]
        for words, value, allowed in checks:
            if value not in allowed:
                return _format_difference(words, value, max(allowed))
        return None

    def _compare_transaction(self) -> str | None:
        offsets = in_snapshot, in_log = self.entry.current_txn_first_offset, self.open_offset
        is_cut = any(
            offset is not None and offset < self.history_start_offset for offset in offsets
        )
        if in_snapshot == in_log or is_cut:
            return None
        return _format_difference("open transaction's first offset", in_snapshot, in_log)


_LAST_BATCH = ", ".join(
    f"coalesce(max_by({name}, base_offset), {UNSET}) AS {name}" for name in _Batch._fields
)
_WRONG_ENTRIES = Query(
    SnapshotCheck,
    f"""
    WITH last_batch AS (
        SELECT /*+ BROADCAST(stretches) */ stretches.replica_id, producer_id, end_offset, is_control, {_LAST_BATCH}
        FROM (SELECT * FROM {{batch_summary}} WHERE :stretches) JOIN {{stretches}} AS stretches USING (segment_id)
        WHERE base_offset >= start_offset AND base_offset < end_offset AND producer_id >= 0
            -- A control batch that the cleaner emptied does not change the producer's state.
            AND (NOT is_control OR (control_type IN ({CONTROL_ABORT:d}, {CONTROL_COMMIT:d}) AND coordinator_epoch >= 0))
        GROUP BY stretches.replica_id, producer_id, end_offset, is_control
    ), event AS (
        SELECT replica_id, producer_id, end_offset, NULL AS history_start_offset, NULL AS entry,
            if(is_control, NULL, struct({", ".join(_Batch._fields)})) AS data,
            if(is_control, struct({", ".join(_Batch._fields)}), NULL) AS marker, NULL AS open_txn
        FROM last_batch
        UNION ALL
        SELECT /*+ BROADCAST(snapshots) */ replica_id, producer_id, end_offset, NULL AS history_start_offset,
            NULL AS entry, NULL AS data, NULL AS marker, struct(first_offset, end_offset) AS open_txn
        FROM {{partition_txn}} JOIN {{snapshots}} AS snapshots USING (replica_id)
        WHERE is_transactional AND first_offset < end_offset AND end_offset <= coalesce(marker_offset, end_offset)
        UNION ALL
        SELECT /*+ BROADCAST(snapshots) */ replica_id, producer_id, end_offset, history_start_offset,
            struct({", ".join(_SnapshotProducer._fields)}) AS entry, NULL AS data, NULL AS marker, NULL AS open_txn
        FROM {{sidecar}} JOIN {{snapshots}} AS snapshots USING (replica_id, end_offset)
        WHERE :snapshots AND entry_kind = 'producer_snapshot'
    ), state AS (
        SELECT replica_id, producer_id, end_offset, history_start_offset, entry,
            last(data, true) OVER so_far AS data, last(marker, true) OVER so_far AS marker,
            last(open_txn, true) OVER so_far AS open_txn
        FROM event
        WINDOW so_far AS (
            PARTITION BY replica_id, producer_id ORDER BY end_offset, entry IS NOT NULL ROWS UNBOUNDED PRECEDING
        )
    )
    SELECT *, if(open_txn.end_offset = end_offset, open_txn.first_offset, NULL) AS open_offset
    FROM state WHERE entry IS NOT NULL""",
    needs=("snapshots", "sidecar"),
    inputs={
        "snapshots": "replica_id bigint, end_offset bigint, history_start_offset bigint",
        "stretches": "replica_id bigint, segment_id bigint, start_offset bigint, end_offset bigint",
    },
    keep=lambda check: check.describe_difference() is not None,
)
"""A stretch is the part of a segment between two snapshots."""


def find_wrong_entries(facts: Facts, places: Mapping[int, LogPlace]) -> Iterator[SnapshotCheck]:
    """Yields the entries of replayed replicas that the log contradicts."""
    # An incremental audit has only the batches of this night.
    starts = {
        key: max(place.history_start_offset, facts.get_night_log(key).start_offset)
        for key, place in places.items()
    }
    ends = defaultdict(set)
    for file in facts.plan.files:
        place = places.get(file.replica_id) if file.kind == "snapshot" else None
        is_inside = place and starts[file.replica_id] < file.base_offset <= place.log_end_offset
        if is_inside and facts.replica_by_id[file.replica_id].is_replayed:
            ends[file.replica_id].add(file.base_offset)
    bounds = {replica_id: [UNSET, *sorted(offsets)] for replica_id, offsets in ends.items()}
    snapshots = (
        (replica_id, end, starts[replica_id])
        for replica_id, offsets in bounds.items()
        for end in offsets[1:]
    )
    stretches = []
    for segment in facts.segments:
        offsets = bounds.get(segment.replica_id, [])
        if offsets and segment.first_offset is not None and segment.last_offset is not None:
            first, last = (
                bisect_right(offsets, offset)
                for offset in (segment.first_offset, segment.last_offset)
            )
            stretches += [
                (segment.replica_id, segment.segment_id, *stretch)
                for stretch in pairwise(offsets[max(first - 1, 0) : last + 1])
            ]
    return facts.select(_WRONG_ENTRIES, snapshots=snapshots, stretches=stretches)


def _format_difference(words: str, *values: int | None) -> str:
    in_snapshot, in_log = ("none" if value in (None, UNSET) else value for value in values)
    return f"its {words} is {in_snapshot} in the snapshot, but {in_log} in the log"
