"""Continues the replay of one partition of `__consumer_offsets` from night to night."""

from collections.abc import Iterable, Iterator
from typing import Any

import numpy as np
import pyarrow as pa

from pipeline.bronze.coverage.nights.night import MAX_AGE_MS, Night
from pipeline.bronze.coverage.replicas.replica_facts import ReplicaFacts
from pipeline.replay.group_history import GroupHistory
from pipeline.replay.log_coverage import NEVER
from pipeline.replay.offsets import CommitOutcome
from pipeline.replay.ownership import OffsetsLog
from pipeline.silver.offsets.offset_rows import CommittedOffsetReplay
from pipeline.silver.saved_state import save_batches, set_column, split_state
from pipeline.storage.arrow_arrays import has_value, to_batch, to_longs
from pipeline.storage.parquet import TableRows
from pipeline.wire.arrays import Array
from schemas import silver

_DECIDED_MS = "decided_ms"
"""A further column of the saved rows: the time of the marker, or of a plain commit."""


class NightlyOffsetsReplay(CommittedOffsetReplay):
    """Besides the offsets and the assignments, it saves rows that the next run writes again.

    * The commits of the transactions after the horizon, which the ledger counts again.
    * The commits that went back or overtook a marker, so that their findings stay.

    The next run also repeats the latest commit of each group and partition, because rules compare it with the log.
    """

    def __init__(
        self, replica: ReplicaFacts, log: OffsetsLog, night: Night, patience_ms: int
    ) -> None:
        super().__init__(replica, log)
        self._recent_ms = NEVER if night.waiting_nights else night.horizon_ms - patience_ms
        self._oldest_ms = night.as_of_ms - MAX_AGE_MS
        self._cleaned_offset = night.logs[replica.replica_id].cleaned_offset
        self._is_continued = night.logs[replica.replica_id].reason is None
        self._earlier_groups: list[GroupHistory] = []
        self._restored: list[pa.RecordBatch] = []
        self._kept: list[pa.RecordBatch] = []

    def restore(self, state: Iterable[Any]) -> None:
        items, saved = split_state(state)
        if not self._is_continued:
            self._earlier_groups = [item.history for item in items if item.history]
            return
        super().restore(items)
        written = {commit.record.record_offset for commit in self._replay.list_unsettled()}
        if "commits" in saved:
            rows = to_batch(saved["commits"])
            is_carried = to_longs(rows["is_provisional"], 0) == 0
            times_ms = to_longs(rows[_DECIDED_MS], 0)
            is_old = self._is_old(to_longs(rows["record_offset"], 0), times_ms)
            is_wanted = ~(is_carried & is_old)
            rows = rows.drop_columns(_DECIDED_MS).filter(is_wanted)
            self._restored.append(self._keep(rows, times_ms[is_wanted], is_carried[is_wanted]))
            written.update(rows["record_offset"].to_pylist())
        latest = [
            CommitOutcome("materialised", record)
            for record in self._replay.materialised.values()
            if record.record_offset not in written
        ]
        rows = _flag(self._build_rows(latest), is_provisional=False, is_carried=True)
        self._restored.insert(0, rows)

    def apply(self, rows: pa.Table) -> Iterator[TableRows]:
        yield from self._write_restored()
        offsets = to_longs(rows["base_offset"], 0)
        times_ms = to_longs(rows["max_timestamp_ms"], NEVER)
        for table, made in super().apply(rows):
            deciding = np.maximum(
                to_longs(made["record_offset"], 0), to_longs(made["marker_offset"], 0)
            )
            decided_ms = times_ms[offsets.searchsorted(deciding)]
            yield table, self._keep(made, decided_ms, np.zeros(len(made), np.bool_))

    def finish(self) -> Iterator[TableRows]:
        yield from self._write_restored()
        self._history.add_past(self._earlier_groups)
        for table, made in super().finish():
            is_commit = table is silver.COMMITTED_OFFSET
            yield table, _flag(made, is_provisional=True, is_carried=False) if is_commit else made

    def save(self) -> Iterator[Any]:
        pending = self._replay.pending
        waiting_groups = {group_id for own in pending.values() for group_id, _, _ in own}
        for item in super().save():
            if item.markers and self._is_old(item.markers.last.offset, item.markers.last.ms or 0):
                continue
            # A deleted group matters only to the commits that were waiting when it was deleted.
            group_id, commits = item.deleted_group or (None, [])
            if group_id is None or commits or group_id in waiting_groups:
                yield item
        yield from save_batches("commits", self._kept)

    def _write_restored(self) -> Iterator[TableRows]:
        while self._restored:
            yield silver.COMMITTED_OFFSET, self._restored.pop(0)

    def _keep(self, rows: pa.RecordBatch, decided_ms: Array, is_carried: Any) -> pa.RecordBatch:
        is_provisional = (decided_ms >= self._recent_ms) & ~is_carried
        rows = _flag(rows, is_provisional=is_provisional, is_carried=is_carried)
        is_lower = to_longs(rows["committed_offset"], 0) < to_longs(
            rows["previous_committed_offset"], NEVER
        )
        is_unusual = is_lower & has_value(rows["outcome"], "materialised")
        is_unusual |= to_longs(rows["is_before_marker"], 0) > 0
        timed = rows.append_column(_DECIDED_MS, pa.array(decided_ms, pa.int64()))
        self._kept.append(timed.filter(is_provisional | is_unusual))
        return rows

    def _is_old(self, offset: Any, time_ms: Any) -> Any:
        """Takes numbers or arrays."""
        return (offset < self._cleaned_offset) | (time_ms < self._oldest_ms)


def _flag(rows: pa.RecordBatch, **flags: Any) -> pa.RecordBatch:
    for name, values in flags.items():
        rows = set_column(rows, name, np.full(len(rows), values, np.bool_))
    return rows
