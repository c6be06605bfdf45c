"""Continues the replay of one data partition from night to night.

A night restores the rows that the previous one has saved, and adds those of the new batches. It judges them all as a
full audit does. Then it answers four questions about each row:

* *Due*: does this night write the row? It does if the row is new, or was provisional.
* *Provisional*: will the next night write it again? Then that row replaces this one. `settled.py` decides this.
* *Counted again*: will the next night count its transaction again in the ledger of the applications? It will if the
  coordinator has not ended the transaction, or if it began after the horizon (`Night.horizon_ms`).
* *Carried*: has an earlier night counted its transaction for the last time? Then this night's ledger leaves it out.

For example, Monday's copy has four transactions. A and B ended long before it, but B got a marker with the wrong
outcome. C was committed after the horizon. D is still open, and is committed soon after the copy:

    night     transaction         due   provisional   counted again   carried
    Monday    A, ordinary         yes   no            no              no
              B, wrong marker     yes   yes           no              no
              C, recent           yes   yes           yes             no
              D, open             yes   yes           yes             no
    Tuesday   A                   no
              B                   yes   yes           no              yes
              C                   yes   no            no              no
              D, with its marker  yes   no            no              no

So Monday's counts of A and B are final, and so are Tuesday's counts of C and D. Tuesday does not read the old batches
of D again: it restores the row of D, and adds the new batches and the marker to it. It has A only as context for B.
Every night writes B until retention removes it, so that the detectors keep finding it.
If few transactions follow, Tuesday's horizon may still lie before C and D. Then they stay provisional.

A night does not replay a partition that has nothing new and nothing due (`is_unchanged`).

As in `settled.py`, `txns` are the rows of `silver.partition_txn`, and `expected` those of `transaction_partition`.
"""

from collections.abc import Iterable, Iterator, Mapping
from typing import Any, NamedTuple

import numpy as np
import pyarrow as pa
from pydantic import TypeAdapter

from pipeline.bronze.coverage.nights.night import MAX_AGE_MS, FullRead, Night, NightLog
from pipeline.replay.columns import Longs, Mask
from pipeline.replay.log_coverage import ALWAYS, NEVER, Coverage
from pipeline.replay.markers.intervals import NONE
from pipeline.replay.markers.labels import MarkerAlignment
from pipeline.silver.array_rows import ArrayRows, Columns, count_rows, take_rows, to_columns
from pipeline.silver.producers import listed_transactions, verdicts
from pipeline.silver.producers.partition_rows import Judged, judge
from pipeline.silver.producers.partition_txns import convert_partition_txns, list_partition_txns
from pipeline.silver.producers.partitions import PartitionReplay, Partitions
from pipeline.silver.producers.settled import KeptRows, Standing, find_old_markers, select_rows
from pipeline.silver.saved_state import split_state
from pipeline.silver.stateful import SavedRows
from pipeline.storage.arrow_arrays import to_longs

_IS_PROVISIONAL = "is_provisional"
_IS_COUNTED_AGAIN = "is_counted_again"


class _Flags(NamedTuple):
    """The columns that only a night fills."""

    is_provisional: Mask
    is_counted_again: Mask
    is_carried: Mask


class Quiet(NamedTuple):
    """Says that a partition's state has no provisional row, and under which conditions its rows were chosen.

    Attributes:
        log: The replayed replica, its start, the start of its complete history, and its recovery point.
        until_ms: After this time, a row of the state is too old to be kept.
    """

    log: tuple[int, int, int, int]
    until_ms: int


_QUIET = TypeAdapter(Quiet)


def is_unchanged(
    partitions: Partitions, night: Night, replica_id: int, attached: pa.Table, saved: list[str]
) -> bool:
    """Takes a partition without new batches, and says whether its replay would write no row.

    A partition that lacks a marker has no new batches either. But then its transaction is open or provisional, and the
    state has no `Quiet`, or else the coordinator delivers that transaction in this night.
    """
    if not saved or replica_id not in night.logs:
        return False
    quiet = _QUIET.validate_json(saved[0])
    is_listed = attached["numbers"].null_count < len(attached)
    snapshot = partitions.coverage.partitions[partitions.keys[replica_id]].state
    return (
        not is_listed
        and not (snapshot and snapshot.entries)
        and quiet.log == _describe_log(replica_id, night.logs[replica_id])
        and night.as_of_ms <= quiet.until_ms
    )


def _describe_log(replica_id: int, log: NightLog) -> tuple[int, int, int, int]:
    return replica_id, log.log_start_offset, log.cleaned_offset, log.flushed_offset


class NightlyPartitionReplay(PartitionReplay):
    """Its methods are called in the order `restore`, `apply`, `finish` and `save`.

    The state has these parts:

    * `txns` and `expected`: the rows that `settled.py` keeps.
    * `producers`: the epochs and sequences of their producers.
    * `aligned`, `verdicts` and `missing`: how their markers were matched, see `verdicts.py`.
    * A `Quiet`, if none of these rows is provisional.
    """

    state_type: Any = Quiet

    def __init__(
        self, partitions: Partitions, night: Night, replica_id: int, attached: pa.Table
    ) -> None:
        super().__init__(partitions, replica_id, attached)
        self._night = night
        self._night_log = night.logs.get(replica_id, NightLog(FullRead.NEW))
        if self._night_log.reason is not None and night.kept_since_ms != NEVER:
            self._coverage = _cut_history(self._coverage, night.kept_since_ms)
        self._is_expected_due = np.ones(count_rows(self._expected), np.bool_)
        self._provisional_markers: Longs = np.empty(0, np.int64)
        self._markers_to_count_again: Longs = np.empty(0, np.int64)
        self._restored: dict[str, pa.Table] = {}
        self._saved: list[SavedRows] = []
        self._quiet: list[Quiet] = []

    def restore(self, state: Iterable[Any]) -> None:
        _, self._restored = split_state(state)
        if "txns" in self._restored:
            self._restore_txns(self._restored["txns"], self._restored.get("producers"))
        if "expected" in self._restored:
            self._restore_expected(to_columns(self._restored["expected"]))

    def finish(self) -> Iterator[ArrayRows]:
        # 1. Judge the restored rows together with the new ones.
        arrays = list_partition_txns(self._builder, self._log)
        txns = self._add_owners(convert_partition_txns(arrays))
        judged = self._judge(txns)

        # 2. Choose the rows that this night writes, and those that the next night needs.
        marker_offsets = txns["marker_offset"]
        standing = Standing(
            is_txn_due=self._find_due_txns(marker_offsets),
            is_expected_due=self._is_expected_due,
            is_delivered_again=self._has_origin(listed_transactions.PROVISIONAL),
        )
        of_txns, of_expected = select_rows(txns, judged, standing, self._night, self._night_log)

        # 3. Write the due rows with their flags.
        expected_flags = _Flags(
            is_provisional=of_expected.is_provisional,
            is_counted_again=standing.is_delivered_again,
            is_carried=self._has_origin(listed_transactions.CARRIED),
        )
        txn_flags = self._flag_txns(marker_offsets, of_txns, judged, expected_flags)
        judged.expected_columns.update(expected_flags._asdict())
        judged.txn_columns.update(txn_flags._asdict())
        yield from self._build_rows(txns, judged, standing.is_txn_due, standing.is_expected_due)

        # 4. Save the state. A partition that this copy lacks will continue from the last night that had it.
        if self._replica_id in self._night.logs:
            self._save_verdicts(txns, judged, of_txns)
            self._save_aligned(marker_offsets, judged, of_txns)
            self._save_txns(arrays, txn_flags, of_txns)
            self._save_expected(of_expected)
            self._save_quiet(txns, of_txns, of_expected)

    def save(self) -> Iterable[Any]:
        saved = [item for item in self._saved if len(item.rows)]
        return [*saved, *self._quiet] if saved else []

    def _restore_txns(self, saved: pa.Table, producers: pa.Table | None) -> None:
        """The builder knows nothing of the flags, so they are remembered by the offsets of the markers."""
        txns = _to_arrays(saved)
        was_provisional = txns.pop(_IS_PROVISIONAL) > 0
        is_counted_again = txns.pop(_IS_COUNTED_AGAIN) > 0
        self._provisional_markers = txns["marker_offset"][was_provisional]
        self._markers_to_count_again = txns["marker_offset"][is_counted_again]
        self._builder.restore({} if producers is None else _to_arrays(producers), txns)

    def _restore_expected(self, saved: Columns) -> None:
        """Adds the saved rows to those that the coordinators have delivered in this night."""
        delivered = self._expected
        # A coordinator whose Complete* failed ends a transaction a second time. Then the new row counts.
        identify = verdicts.identify_transactions
        saved = take_rows(saved, ~np.isin(identify(saved), identify(delivered)))
        was_provisional = saved[_IS_PROVISIONAL] > 0

        saved["origin"][:] = listed_transactions.CARRIED
        rows = {name: np.concatenate((saved[name], values)) for name, values in delivered.items()}
        is_due = np.append(was_provisional, self._is_expected_due)

        order = np.lexsort((rows["coordinator_partition"], rows["transaction_offset"]))
        self._expected = take_rows(rows, order)
        self._is_expected_due = is_due[order]

    def _judge(self, txns: Columns) -> Judged:
        """Applies the rules of a full audit, but keeps what earlier nights have decided about their markers."""
        restored = self._restored
        aligned = restored["aligned"]["marker_offset"].to_pylist() if "aligned" in restored else []
        judged = judge(self._key, txns, self._expected, self._coverage, aligned)
        if judged.partition is None:
            return judged
        if "missing" in restored:
            verdicts.restore_missing_markers(self._expected, judged.partition, restored["missing"])
        if "verdicts" in restored:
            columns = verdicts.restore_verdicts(txns, judged.txn_columns, restored["verdicts"])
            return judged._replace(txn_columns=columns)
        return judged

    def _find_due_txns(self, marker_offsets: Longs) -> Mask:
        """A row without a marker, such as an open transaction, is due in every night."""
        has_ended_earlier = _has_marker_below(marker_offsets, self._night_log.start_offset)
        was_provisional = np.isin(marker_offsets, self._provisional_markers)
        return ~has_ended_earlier | was_provisional

    def _has_origin(self, origin: int) -> Mask:
        return np.asarray(self._expected["origin"] == origin)

    def _flag_txns(
        self, marker_offsets: Longs, of_txns: KeptRows, judged: Judged, expected: _Flags
    ) -> _Flags:
        """A row is counted in the same night as the coordinator's transaction to which it is matched.

        So all partitions of a transaction agree. A row without a match is counted by the last night that writes it.
        """
        was_read_earlier = _has_marker_below(marker_offsets, self._night_log.counted_offset)
        was_counted = was_read_earlier & ~np.isin(marker_offsets, self._markers_to_count_again)
        awaits_count = of_txns.is_provisional & ~was_counted
        return _Flags(
            is_provisional=of_txns.is_provisional,
            is_counted_again=judged.take_from_match(
                expected.is_counted_again, otherwise=awaits_count
            ),
            is_carried=judged.take_from_match(expected.is_carried, otherwise=was_counted),
        )

    def _save_verdicts(self, txns: Columns, judged: Judged, of_txns: KeptRows) -> None:
        if (partition := judged.partition) is None:
            return
        missing = verdicts.list_missing_markers(self._expected, partition)
        self._saved.append(SavedRows("missing", missing))
        is_settled = of_txns.is_provisional & find_old_markers(partition, self._night)
        if is_settled.any():
            rows = verdicts.list_verdicts(txns, judged.txn_columns, is_settled)
            self._saved.append(SavedRows("verdicts", rows))

    def _save_aligned(self, marker_offsets: Longs, judged: Judged, of_txns: KeptRows) -> None:
        is_aligned = judged.txn_columns["alignment"] == MarkerAlignment.ALIGNED
        offsets = marker_offsets[of_txns.is_kept & is_aligned]
        self._saved.append(SavedRows("aligned", pa.table({"marker_offset": offsets})))

    def _save_txns(self, arrays: dict[str, Longs], flags: _Flags, of_txns: KeptRows) -> None:
        columns: dict[str, Any] = {
            **arrays,
            _IS_PROVISIONAL: flags.is_provisional,
            _IS_COUNTED_AGAIN: flags.is_counted_again,
        }
        kept = {name: values[of_txns.is_kept] for name, values in columns.items()}
        producer_ids = np.unique(kept["producer_id"])
        self._saved.append(SavedRows("txns", pa.table(kept), producer_ids.tolist()))
        self._saved.append(SavedRows("producers", pa.table(self._builder.save(producer_ids))))

    def _save_expected(self, of_expected: KeptRows) -> None:
        rows = self._expected | {_IS_PROVISIONAL: of_expected.is_provisional}
        self._saved.append(SavedRows("expected", pa.table(take_rows(rows, of_expected.is_kept))))

    def _save_quiet(self, txns: Columns, of_txns: KeptRows, of_expected: KeptRows) -> None:
        if of_txns.is_provisional.any() or of_expected.is_provisional.any():
            return
        is_cleaned = of_txns.is_kept & (txns["marker_offset"] < self._night_log.cleaned_offset)
        until_ms = int(txns["marker_ms"][is_cleaned].min(initial=ALWAYS)) + MAX_AGE_MS
        self._quiet = [Quiet(_describe_log(self._replica_id, self._night_log), until_ms)]


def _has_marker_below(marker_offsets: Longs, offset: int) -> Mask:
    return np.asarray((marker_offsets != NONE) & (marker_offsets < offset))


def _to_arrays(rows: pa.Table) -> dict[str, Longs]:
    return {name: to_longs(rows[name], 0).copy() for name in rows.column_names}


def _cut_history(coverage: Coverage, since_ms: int) -> Coverage:
    """A partition that is read in full gets its transactions from the kept runs, so none from before `since_ms`."""

    def cut(logs: Mapping[Any, Any]) -> dict[Any, Any]:
        return {
            key: log._replace(frontier_ms=max(log.frontier_ms, since_ms))
            for key, log in logs.items()
        }

    return coverage._replace(
        coordinators=cut(coverage.coordinators), everything=cut(coverage.everything)
    )
