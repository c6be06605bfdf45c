"""One partition of one side: where its batches are, and its records as hashes."""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from enum import IntEnum
from functools import cached_property
from typing import NamedTuple

import numpy as np

from pipeline.bronze.ingest.tasks import Task
from pipeline.bronze.inputs.fetch_rate import GUESSED_RECORD_BYTES
from pipeline.mirror.records.live_logs import LiveLog
from pipeline.mirror.records.sequences import Hashes, count_equal, find_last, select, spill, split
from pipeline.model.errors import AuditError
from pipeline.wire.arrays import Array


class UnreadableLog(AuditError):
    """A partition cannot be compared. The message is the cause."""


class Outcome(IntEnum):
    """A record outside a transaction counts as committed."""

    COMMITTED = 0
    OPEN = 1
    ABORTED = 2


class MirrorLog(NamedTuple):
    """One partition of one side.

    Attributes:
        deleted_below, copied_from: See `CopiedLog`.
        is_fetched: A fetch leaves out no batch, so a hole in the copy is one in the log.
        cleaned_below: See `find_cleaned_below`.
        fetched_end: The high watermark, if a fetch has noted it.
        high_watermark: The one in the checkpoint of the copy, which may be older.
        has_grown, may_skip_offsets: See `FetchedLog`.
        live: On a running cluster, this reads what the files of `tasks` do not have.
    """

    topic: str
    partition: int
    tasks: Sequence[Task] = ()
    deleted_below: int = 0
    copied_from: int = 0
    is_fetched: bool = False
    cleaned_below: int = 0
    fetched_end: int | None = None
    high_watermark: int = 0
    is_compacted: bool = False
    has_retention: bool = True
    has_grown: bool = False
    may_skip_offsets: bool = False
    live: LiveLog | None = None

    def __str__(self) -> str:
        return f"{self.topic}-{self.partition}"

    @property
    def has_unread_start(self) -> bool:
        return self.copied_from > self.deleted_below

    @property
    def can_read_earlier(self) -> bool:
        return self.live is not None and self.copied_from > self.live.readable_offset

    def extend_back(self, offset_count: int) -> MirrorLog:
        if self.live is None or not self.can_read_earlier:
            return self
        start = max(self.copied_from - offset_count, self.live.readable_offset)
        return self._replace(copied_from=start)

    @property
    def cost(self) -> int:
        """The work for it: its offsets if their number is known, and otherwise its bytes."""
        if self.fetched_end is None:
            return sum(task.cost for task in self.tasks)
        return self.fetched_end - self.copied_from

    def estimate_bytes(self) -> int:
        """The size of a file with only headers says little about its payloads."""
        if self.fetched_end is not None and any(task.fetch_payloads for task in self.tasks):
            return (self.fetched_end - self.copied_from) * GUESSED_RECORD_BYTES
        return sum(task.cost for task in self.tasks)


class LogView(NamedTuple):
    """The records that a consumer gets with one isolation level, and their positions among all records."""

    hashes: Hashes
    positions: Array

    def locate(self, position: int) -> int:
        return int(self.positions.searchsorted(position))


@dataclass(frozen=True)
class HashedLog:
    """The records of a log from `start_offset` to before `end_offset`.

    Only a comparison by key has `keys` and `is_tombstone`, and only one by order has `timed_hashes`, which include the
    timestamps.
    """

    log: MirrorLog
    start_offset: int
    end_offset: int
    has_holes: bool
    offsets: Array
    outcomes: Array
    hashes: Hashes
    timed_hashes: Array
    keys: Array
    is_tombstone: Array

    def __len__(self) -> int:
        return len(self.offsets)

    @property
    def may_have_records(self) -> bool:
        return len(self) > 0 or self.log.has_unread_start

    @property
    def is_emptied(self) -> bool:
        """Whether it has had records, and has deleted them all."""
        return self.start_offset > 0 and not self.may_have_records

    def locate(self, offset: int) -> int:
        return int(self.offsets.searchsorted(offset))

    def get_offset(self, position: int) -> int:
        return int(self.offsets[position]) if position < len(self) else self.end_offset

    @cached_property
    def unaborted(self) -> LogView:
        return self._select(Outcome.COMMITTED, Outcome.OPEN)

    @cached_property
    def aborted(self) -> Hashes:
        return self._select(Outcome.ABORTED).hashes

    @cached_property
    def views(self) -> list[LogView]:
        """What a mirror can have read: with read_committed and, if that differs, with read_uncommitted."""
        if len(self.unaborted.hashes) == len(self):
            return [self.unaborted]
        return [self.unaborted, self._select(*Outcome)]

    def _select(self, *outcomes: Outcome) -> LogView:
        positions = select(lambda block: np.isin(self.outcomes[block], outcomes), len(self))
        if len(positions) == len(self):
            return LogView(self.hashes, positions)
        values = (self.hashes.values[positions[block]] for block in split(len(positions)))
        return LogView(Hashes(spill(values, np.uint64)), positions)

    def find_last_aborted(self, start: int, stop: int) -> range:
        """Returns the last consecutive aborted records between two positions."""
        outcomes = self.outcomes[start:stop]
        end = find_last(lambda block: outcomes[block] == Outcome.ABORTED, len(outcomes)) + 1
        first = find_last(lambda block: outcomes[block] != Outcome.ABORTED, end) + 1
        return range(start + first, start + end)

    def drop_last_attempt(self) -> HashedLog:
        """Leaves out aborted records whose retry may go on after the end. Its copies would look like theirs."""
        aborted = self.find_last_aborted(0, len(self))
        attempt = self.hashes.values[aborted.start : aborted.stop]
        retry = self.hashes.values[aborted.stop :]
        is_retry_cut = count_equal(attempt, retry) == len(retry) < len(attempt)
        return self._drop(aborted) if is_retry_cut else self

    def drop_before(self, offset: int) -> HashedLog:
        remainder = self._drop(range(self.locate(offset)))
        return replace(remainder, log=self.log._replace(deleted_below=offset), start_offset=offset)

    def _drop(self, positions: range) -> HashedLog:
        def keep(values: Array) -> Array:
            blocks = (*split(positions.start), *split(len(self), positions.stop))
            return spill((values[block] for block in blocks), values.dtype)

        return replace(
            self,
            offsets=keep(self.offsets),
            outcomes=keep(self.outcomes),
            hashes=Hashes(keep(self.hashes.values)),
            timed_hashes=keep(self.timed_hashes),
            keys=keep(self.keys),
            is_tombstone=keep(self.is_tombstone),
        )
