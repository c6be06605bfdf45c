"""Replays input partitions with the commits of their groups into `silver.transaction_input`.

A commit moves its group over a *range*: from the previous commit that took effect, up to the committed offset. The
replay counts the readable records in each range, or says why it cannot. Take this partition:

    offsets   0 to 9    10 to 14   15 to 17          18      19 to 24
              deleted   records    aborted records   ABORT   records

A group commits five times:

    first_offset   committed_offset   record_count   count_reason      retained_count   other counts
    null           8                  null           first_commit      0
    8              12                 null           below_log_start   2                deleted_offset_count 2
    12             21                 5                                5                aborted_count 3
    21             19                 null           rewind            null             rewound_count 2
    19             22                 3                                3                lag_count 3

The batches are read only once. `ReadableCounter` notes how many records lie below each of these offsets, so each count
is a difference: 7 readable records lie below offset 21, and 2 below offset 12.

Only that counter works on one partition at a time. The rules take the commits of many partitions at once, so each value
of a log, such as its start, is an array with one element for each commit.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import accumulate
from typing import Any, NamedTuple

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
from numpy.typing import NDArray

from pipeline.applications.by_count.ledger.links import choose_codes, to_nullable
from pipeline.applications.by_count.ledger.readable import BATCH_COLUMNS, ReadableCounter
from pipeline.model.keys import PartitionKey
from pipeline.replay.columns import LOW, Longs, Mask
from pipeline.replay.combined import number_combinations
from pipeline.replay.markers.partition import Key
from pipeline.silver.ledger_logs import LedgerLog, TopicLifetime
from pipeline.silver.stateful import select_columns
from pipeline.storage.arrow import build_arrow_schema
from pipeline.storage.arrow_arrays import build_batch, has_value, to_longs
from pipeline.storage.parquet import GROUP_ROWS, TableRows
from pipeline.storage.tables.log_reader import read_earlier_batches
from pipeline.storage.tables.scan import Scan
from schemas import bronze
from schemas.applications import TRANSACTION_INPUT, InputReason, LedgerOutcome
from schemas.codes import OFFSETS_TOPIC

SOURCES = [select_columns(bronze.BATCH, BATCH_COLUMNS)]
_SCHEMA = build_arrow_schema(TRANSACTION_INPUT)
_NOT_COPIED = LedgerLog(0, 0, 0, 0, 0, False, False, False, TopicLifetime())
"""Stands for an input partition that the copy lacks. Nothing is counted in it."""


class InputLog(NamedTuple):
    """An input partition.

    Attributes:
        commit_count: The number of the commits for it, at least one.
        read: Returns the batches that this run has stored of it, in steps.
    """

    replica_id: int
    commit_count: int
    read: Callable[[], Iterable[pa.Table]]


def count_inputs(
    logs: Mapping[Key, LedgerLog],
    inputs: Sequence[InputLog],
    described: pa.RecordBatch,
    earlier: Scan | None = None,
) -> Iterator[TableRows]:
    """Takes some input partitions and their commits, and yields their rows of `silver.transaction_input`.

    Args:
        described: The rows of `commits.describe_commits`, for one input after the other.
        earlier: In an incremental audit, the batches of the earlier nights. A commit may point at any of them.
    """
    commits = _SortedCommits(described, [log.commit_count for log in inputs])
    own_logs = [logs.get(key, _NOT_COPIED) for key in commits.list_input_keys()]
    counters = [
        ReadableCounter(
            np.concatenate(
                (commits.first[rows], commits.committed[rows], [log.start_offset, log.end_offset])
            )
        )
        for rows, log in zip(commits.rows_of_logs, own_logs, strict=True)
    ]
    if earlier is not None:
        own_logs = _count_earlier_nights(commits, own_logs, counters, earlier)
    for input_log, counter in zip(inputs, counters, strict=True):
        for batches in input_log.read():
            counter.add(batches)
        counter.finish()

    ranges = _CommittedRanges(commits, own_logs, counters)
    columns = commits.describe()
    columns |= ranges.count_records()
    columns |= ranges.describe_positions(commits.find_in_current_logs(logs))
    # A reason that `__consumer_offsets` alone shows, such as an abort, comes first.
    reasons = choose_codes(ranges.find_reasons())
    columns["count_reason"] = pc.coalesce(columns["count_reason"], reasons)

    rows = build_batch(_SCHEMA, columns, len(commits.rows))
    if commits.is_tombstone.any():
        rows = rows.filter(~commits.is_tombstone)
    for start in range(0, len(rows), GROUP_ROWS):
        yield TRANSACTION_INPUT, rows.slice(start, GROUP_ROWS)


def _count_earlier_nights(
    commits: _SortedCommits,
    logs: Sequence[LedgerLog],
    counters: Sequence[ReadableCounter],
    earlier: Scan,
) -> list[LedgerLog]:
    """Reads the earlier batches from the lowest offset that a count needs, and returns the logs from there on."""
    offsets = {}
    counter_of = {}
    read_logs = []
    for log, rows, counter in zip(logs, commits.rows_of_logs, counters, strict=True):
        offset = 0
        if night := log.night:
            needed = commits.list_needed_offsets(rows, log.start_offset)
            lowest_needed = int(needed.min(initial=night.start_offset))
            lowest_available = max(night.kept_offset, min(log.start_offset, night.start_offset))
            offset = offsets[log.replica_id] = max(lowest_needed, lowest_available)
            counter_of[log.replica_id] = counter
        is_whole = offset <= log.unbroken_offset
        read_logs.append(
            log if is_whole else log._replace(unbroken_offset=offset, lacks_records=True)
        )
    for replica_id, batches in read_earlier_batches(earlier, offsets):
        counter_of[replica_id].add(batches)
    return read_logs


class _SortedCommits:
    """The commits and tombstones for some input partitions, by partition, by group and in the order of their log.

    Null is `LOW`. Here, a *group* is the rows of one consumer group for one input partition.

    Args:
        counts: The number of rows of each input partition.

    Attributes:
        rows_of_logs: The rows of each input partition.
        first: Where the range of each commit begins.
        committed: Where it ends.
        is_latest: It is still the group's committed offset.
    """

    def __init__(self, rows: pa.RecordBatch, counts: Sequence[int]) -> None:
        self._counts = counts
        self.rows_of_logs = [
            slice(end - count, end) for count, end in zip(counts, accumulate(counts))
        ]
        names = to_longs(rows["group_id"].dictionary_encode().indices, -1) + 1
        groups = self.repeat_for_commits(range(len(counts))) * (names.max() + 1) + names
        order = np.lexsort((to_longs(rows["record_offset"], LOW), groups))
        is_sorted = (order[1:] > order[:-1]).all()
        self.rows = rows if is_sorted else rows.take(order)
        self._groups = np.cumsum(np.diff(groups[order], prepend=0) != 0)
        self._is_new = to_longs(self.rows["is_carried"], 0) == 0

        self.first = self.get_numbers("first_offset")
        self.committed = self.get_numbers("committed_offset")
        self.is_tombstone: Mask = self.committed == LOW
        took_effect = has_value(self.rows["outcome"], LedgerOutcome.COMMITTED)
        self.is_latest = took_effect & ~self.has_later(took_effect | self.is_tombstone)
        self._previous_rows = self._find_previous_rows(took_effect)

    def list_input_keys(self) -> list[PartitionKey]:
        first_rows = [rows.start for rows in self.rows_of_logs]
        keys = self.rows.select(PartitionKey._fields).take(first_rows).to_pydict()
        return list(map(PartitionKey._make, zip(*keys.values())))

    def repeat_for_commits(self, of_logs: Iterable[Any]) -> NDArray[Any]:
        """Takes a value for each input partition, and returns it for each of that partition's rows."""
        return np.repeat(list(of_logs), self._counts)

    def get_numbers(self, name: str) -> Longs:
        return to_longs(self.rows[name], LOW)

    def describe(self) -> dict[str, Any]:
        """Returns the columns that do not need the input partition."""
        rows = self.rows
        previous = to_nullable(self._previous_rows)
        owners = rows["owner_member_id"]
        return dict(zip(rows.schema.names, rows.columns, strict=True)) | {
            "is_latest": self.is_latest,
            "previous_append_ms": rows["append_ms"].take(previous),
            "is_new_owner": pc.not_equal(owners, owners.take(previous)),
        }

    def has_later(self, is_wanted: Mask) -> Mask:
        """Returns for each row whether a later row of its group is a wanted one."""
        last_wanted = np.full(self._groups[-1] + 1, -1)
        np.maximum.at(last_wanted, self._groups[is_wanted], np.flatnonzero(is_wanted))
        return np.asarray(last_wanted[self._groups] > np.arange(len(self._groups)))

    def find_start_times(self) -> Longs:
        """Returns when each range began: at the previous commit, or else at its own."""
        append_ms = self.get_numbers("append_ms")
        has_previous = self._previous_rows != LOW
        return np.where(has_previous, append_ms[self._previous_rows.clip(0)], append_ms)

    def find_in_current_logs(self, logs: Mapping[Key, LedgerLog]) -> Mask:
        """Flags the commits whose partition of `__consumer_offsets` was copied up to its end."""
        copies = self.get_numbers("copy")
        partitions = self.get_numbers("offsets_partition")
        distinct = number_combinations(copies, partitions)
        keys = zip(copies[distinct.first].tolist(), partitions[distinct.first].tolist())
        is_current = [logs[copy, OFFSETS_TOPIC, partition].has_true_end for copy, partition in keys]
        return np.array(is_current)[distinct.number]

    def list_needed_offsets(self, rows: slice, log_start: int) -> Longs:
        """Returns where this night's counts in a log begin and end. A carried commit needs only its lag."""
        is_new = self._is_new[rows]
        starts = np.maximum(self.first[rows][is_new], log_start)
        offsets: Longs = np.append(starts, self.committed[rows][is_new | self.is_latest[rows]])
        return offsets[offsets >= 0]

    def _find_previous_rows(self, took_effect: Mask) -> Longs:
        """Returns the row that committed `first`. If it is here, it is the last earlier one that took effect."""
        last_effective = np.maximum.accumulate(np.arange(len(took_effect)) * took_effect)
        candidates = np.append(0, last_effective[:-1])
        record_offsets = self.get_numbers("record_offset")[candidates]
        is_found = record_offsets == self.get_numbers("previous_record_offset")
        is_found &= self._groups[candidates] == self._groups
        return np.where(is_found, candidates, LOW)


class _Positions(NamedTuple):
    """For each commit, where four offsets are in the arrays of `_Totals`. A higher offset has a higher position."""

    first: Longs
    committed: Longs
    log_start: Longs
    log_end: Longs


class _Totals(NamedTuple):
    """The arrays of some `ReadableCounter`s, one log after the other."""

    offsets: Longs
    readable: Longs
    aborted: Longs
    undecided: Longs
    ending_sizes: Longs


class _CommittedRanges:
    """Compares the commits with their input partitions, after the counters have had all batches."""

    def __init__(
        self,
        commits: _SortedCommits,
        logs: Sequence[LedgerLog],
        counters: Sequence[ReadableCounter],
    ) -> None:
        self._commits = commits
        self._logs = logs
        self._totals = _Totals._make(
            np.concatenate([getattr(counter, name) for counter in counters])
            for name in _Totals._fields
        )
        self._at = self._locate(counters)

        repeat = commits.repeat_for_commits
        self._is_copied = repeat(log is not _NOT_COPIED for log in logs)
        self._start_offset = repeat(log.start_offset for log in logs)
        self._end_offset = repeat(log.end_offset for log in logs)
        self._unbroken_offset = repeat(log.unbroken_offset for log in logs)
        uncountable_below = repeat(counter.uncountable_below for counter in counters)
        self._holes_below = np.maximum(self._unbroken_offset, uncountable_below)
        self._countable_from = np.maximum(self._start_offset, self._holes_below)
        self._foreign_reasons = self._find_foreign_offsets()
        self._is_offset_of_log = ~np.any(list(self._foreign_reasons.values()), axis=0)

    def _locate(self, counters: Sequence[ReadableCounter]) -> _Positions:
        commits = self._commits
        at = _Positions._make(np.empty((len(_Positions._fields), len(commits.rows)), np.int64))
        start = 0
        for rows, log, counter in zip(commits.rows_of_logs, self._logs, counters, strict=True):
            locate = counter.offsets.searchsorted
            at.first[rows] = start + locate(commits.first[rows])
            at.committed[rows] = start + locate(commits.committed[rows])
            at.log_start[rows] = start + locate(log.start_offset)
            at.log_end[rows] = start + locate(log.end_offset)
            start += len(counter.offsets)
        return at

    def find_reasons(self) -> dict[InputReason, Mask]:
        """Returns the conditions under which a range cannot be counted. A row gets the first one that holds."""
        first = self._commits.first
        committed = self._commits.committed
        repeat = self._commits.repeat_for_commits
        has_moved = first != committed
        kept_offset = repeat(log.night.kept_offset if log.night else 0 for log in self._logs)
        has_holes = has_moved & (first < self._holes_below)
        is_compacted = repeat(not log.lacks_records for log in self._logs)
        is_compacted &= self._holes_below == self._unbroken_offset
        undecided = self._totals.undecided
        return self._foreign_reasons | {
            InputReason.REWIND: committed < first,
            InputReason.BEYOND_END: has_moved & (committed > self._end_offset),
            InputReason.FIRST_COMMIT: first == LOW,
            InputReason.BELOW_LOG_START: has_moved & (first < self._start_offset),
            InputReason.EXPIRED: has_moved & (first < kept_offset),
            InputReason.COMPACTED: has_holes & is_compacted,
            InputReason.NOT_READ: has_holes,
            InputReason.INPUT_UNDECIDED: undecided[self._at.committed] > undecided[self._at.first],
        }

    def count_records(self) -> dict[str, pa.Array]:
        """Returns the columns about the range of each commit."""
        first = self._commits.first
        committed = self._commits.committed
        at = self._at
        readable = self._totals.readable
        aborted = self._totals.aborted

        has_no_reason = to_longs(self._commits.rows["count_reason"].is_null(), 0) > 0
        has_range = self._is_offset_of_log & has_no_reason
        is_rewind = has_range & (committed < first)
        is_forward = has_range & (committed >= first)
        has_both_ends = is_forward & (first != LOW)

        retained_from = np.maximum(at.first, at.log_start)
        retained_to = np.maximum(at.committed, at.log_start)
        deleted_count = (np.minimum(committed, self._start_offset) - first).clip(0)
        return {
            "record_count": self._count(readable, at.first, at.committed, only=has_both_ends),
            "retained_count": self._count(readable, retained_from, retained_to, only=is_forward),
            "aborted_count": self._count(aborted, retained_from, retained_to, only=is_forward),
            "rewound_count": self._count(readable, at.committed, at.first, only=is_rewind),
            "deleted_offset_count": to_nullable(deleted_count, has_both_ends),
        }

    def describe_positions(self, is_offsets_log_current: Mask) -> dict[str, Any]:
        """Returns the columns about the place of each committed offset in the log."""
        sizes = self._totals.ending_sizes[self._at.committed]
        is_countable = self._is_in_countable_part(self._commits.committed)
        return {
            "log_start_offset": to_nullable(self._start_offset, self._is_copied),
            "ending_batch_size": to_nullable(sizes, is_countable),
            "lag_count": self._count_lag(is_offsets_log_current),
        }

    def _find_foreign_offsets(self) -> dict[InputReason, Mask]:
        """Returns the conditions under which a commit may not be an offset of the copied log at all.

        A coordinator deletes the offsets of a deleted topic. So the commits before a tombstone may be those of an
        earlier topic, unless the metadata log shows that the copied topic existed at their time.
        """
        commits = self._commits
        lifetimes = zip(*(log.lifetime for log in self._logs))
        known_from_ms, other_before_ms, deleted_ms = map(commits.repeat_for_commits, lifetimes)
        start_ms = commits.find_start_times()
        is_of_earlier_topic = (start_ms != LOW) & (start_ms < other_before_ms)
        is_of_later_topic = commits.get_numbers("append_ms") > deleted_ms
        was_deleted = commits.has_later(commits.is_tombstone)
        return {
            InputReason.NOT_COPIED: ~self._is_copied,
            InputReason.TOPIC_RECREATED: is_of_earlier_topic | is_of_later_topic,
            InputReason.OFFSET_DELETED: was_deleted & (start_ms < known_from_ms),
            InputReason.NO_OFFSET: commits.committed < 0,
        }

    def _count_lag(self, is_offsets_log_current: Mask) -> pa.Array:
        """The lag is known only if the copy has the group's newest commit, and the end of the input partition."""
        has_true_end = self._commits.repeat_for_commits(log.has_true_end for log in self._logs)
        is_current = self._commits.is_latest & is_offsets_log_current & has_true_end
        position = np.maximum(self._at.committed, self._at.log_start)
        lag = self._totals.readable[self._at.log_end] - self._totals.readable[position]
        return to_nullable(
            lag, is_current & self._is_in_countable_part(self._totals.offsets[position])
        )

    def _is_in_countable_part(self, offsets: Longs) -> Mask:
        is_inside = (offsets >= self._countable_from) & (offsets <= self._end_offset)
        return np.asarray(self._is_offset_of_log & is_inside)

    def _count(self, totals: Longs, low: Longs, high: Longs, *, only: Mask) -> pa.Array:
        """Counts records between two positions. The count is null unless all their batches and outcomes are known."""
        offsets = self._totals.offsets
        is_empty = low == high
        is_read = (offsets[low] >= self._countable_from) & (offsets[high] <= self._end_offset)
        is_decided = self._totals.undecided[high] == self._totals.undecided[low]
        is_known = (is_empty | is_read) & is_decided
        return to_nullable(totals[high] - totals[low], only & is_known)
