"""Continues the replay of one partition of `__transaction_state` from night to night."""

from collections import Counter
from collections.abc import Iterable, Iterator
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from pipeline.bronze.coverage.nights.night import MAX_AGE_MS, Night, NightLog
from pipeline.replay.log_coverage import NEVER, CoordinatorLog
from pipeline.silver.coordinators.coordinator_rows import CoordinatorReplay
from pipeline.silver.saved_state import save_batches, set_column, split_state
from pipeline.silver.stateful import SavedRows
from pipeline.silver.totals import NEW_EPOCH_CAUSES
from pipeline.storage.arrow_arrays import has_value, to_batch, to_longs
from pipeline.storage.parquet import TableRows
from schemas import silver


class NightlyCoordinatorReplay(CoordinatorReplay):
    """Besides each transactional id, it saves two kinds of rows, which the next run writes again.

    * The transactions that began after the horizon. Their partitions may not have been read far enough.
    * The steps that rules count over a longer time, such as fences, and those that break a rule.
    """

    def __init__(self, log: CoordinatorLog, night: Night, night_log: NightLog) -> None:
        super().__init__(log)
        self._night = night
        self._night_log = night_log
        self._restored: list[TableRows] = []
        self._earlier_counts: Counter[str] = Counter()
        self._final_counts: Counter[str] = Counter()
        self._expired_ids: set[str] = set()
        self._transactions: list[pa.RecordBatch] = []
        self._steps: list[pa.RecordBatch] = []
        self._unfinished_offsets: set[int] = set()

    def restore(self, state: Iterable[Any]) -> None:
        replays, rows = split_state(state)
        super().restore(replays)
        if "counts" in rows:
            self._earlier_counts = Counter(dict(zip(*rows["counts"].to_pydict().values())))
        if "steps" in rows:
            steps = self._drop_old_steps(to_batch(rows["steps"]))
            self._restored.append((silver.COORDINATOR_STEP, steps))
        if "transactions" in rows:
            self._restored.append((silver.TRANSACTION, to_batch(rows["transactions"])))

    def apply(self, rows: pa.Table) -> Iterator[TableRows]:
        yield from self._write_restored()
        for table, made in super().apply(rows):
            if table is silver.TRANSACTION:
                yield table, self._keep_transactions(made)
            else:
                yield table, self._keep_steps(made, is_carried=False)

    def finish(self) -> Iterator[TableRows]:
        yield from self._write_restored()
        for table, made in super().finish():
            if table is silver.TRANSACTION:
                # These are still part of the state of their id, which yields them again.
                flagged = self._flag_transactions(made)
                offsets = flagged["first_step_offset"].filter(flagged["is_provisional"])
                self._unfinished_offsets.update(offsets.to_pylist())
                yield table, flagged
            else:
                counts = [
                    self._earlier_counts[name] for name in made["transactional_id"].to_pylist()
                ]
                yield table, set_column(made, "earlier_transaction_count", counts)

    def save(self) -> Iterator[Any]:
        counts = {}
        for replay in super().save():
            last = replay.last
            name = replay.transactional_id
            if last and last.state is None and self._is_old(last.offset, last.append_ms or NEVER):
                continue  # The id has expired, and the log no longer shows it.
            replay.ended = [
                txn for txn in replay.ended if txn.first_step_offset in self._unfinished_offsets
            ]
            counts[name] = self._earlier_counts[name] + self._final_counts[name]
            yield replay
        if counts:
            yield SavedRows("counts", pa.table({"name": [*counts], "count": [*counts.values()]}))
        yield from save_batches("transactions", self._transactions)
        yield from save_batches("steps", self._steps)

    def _write_restored(self) -> Iterator[TableRows]:
        while self._restored:
            table, rows = self._restored.pop(0)
            if table is silver.TRANSACTION:
                yield table, self._keep_transactions(rows)
            else:
                yield table, self._keep_steps(rows, is_carried=True)

    def _flag_transactions(self, rows: pa.RecordBatch) -> pa.RecordBatch:
        began_ms = to_longs(pc.coalesce(rows["ongoing_ms"], rows["prepare_ms"]), NEVER)
        is_provisional = (began_ms >= self._night.horizon_ms) | (to_longs(rows["is_ended"], 0) == 0)
        is_provisional |= self._night.waiting_nights > 0
        counts = rows["transactional_id"].filter(~is_provisional).value_counts()
        self._final_counts.update(dict(zip(*(part.to_pylist() for part in counts.flatten()))))
        return set_column(rows, "is_provisional", is_provisional)

    def _keep_transactions(self, rows: pa.RecordBatch) -> pa.RecordBatch:
        rows = self._flag_transactions(rows)
        self._transactions.append(rows.filter(rows["is_provisional"]))
        return rows

    def _keep_steps(self, rows: pa.RecordBatch, *, is_carried: bool) -> pa.RecordBatch:
        is_expiry = has_value(rows["cause"], "expiry")
        self._expired_ids.update(rows["transactional_id"].filter(is_expiry).to_pylist())
        is_kept = is_expiry | has_value(rows["cause"], *NEW_EPOCH_CAUSES)
        is_kept |= to_longs(rows["violation"].is_valid(), 0) > 0
        if self._expired_ids:
            has_expired = has_value(rows["transactional_id"], *self._expired_ids)
            is_kept |= has_expired & has_value(rows["cause"], "init")
        self._steps.append(rows.filter(is_kept))
        return set_column(rows, "is_carried", np.full(len(rows), is_carried))

    def _drop_old_steps(self, rows: pa.RecordBatch) -> pa.RecordBatch:
        offsets = to_longs(rows["offset"], 0)
        times_ms = to_longs(rows["append_ms"], NEVER)
        is_kept = ~self._is_old(offsets, times_ms)
        # The cleaner leaves the last record of each id, and that record alone shows these two violations.
        is_misplaced = has_value(rows["violation"], "wrong_partition")
        is_impossible = has_value(rows["violation"], "impossible_state_on_disk")
        for row in np.flatnonzero(is_misplaced | is_impossible):
            if replay := self._replays.get(rows["transactional_id"][row].as_py()):
                is_kept[row] |= is_misplaced[row] or replay.previous_offset == offsets[row]
        return rows.filter(is_kept)

    def _is_old(self, offset: Any, time_ms: Any) -> Any:
        """Takes numbers or arrays."""
        is_cleaned = offset < self._night_log.cleaned_offset
        return is_cleaned | (time_ms < self._night.as_of_ms - MAX_AGE_MS)
