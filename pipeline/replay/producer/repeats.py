"""Decides which records with the same content in one partition were probably sent twice.

Sequence numbers reveal a retry only within one producer epoch. A client that raises its epoch, restarts or has no
sequence numbers sends again whatever was not acknowledged (librdkafka #4953, KIP-360). For repeated sequence
numbers, see `sequences.py`.

Most values that come again were never sent twice: prices, readings of sensors, heartbeats, counters. A record sent
again keeps its CreateTime, or comes among others that come again in the same order.

Tests: `tests/replay/test_repeats.py`.
"""

from collections.abc import Iterable, Iterator
from itertools import islice
from typing import NamedTuple

from pipeline.wire.batch import NO_PRODUCER_ID

RESENT = "resent"
REPEATED = "repeated"
IN_STEP = "in_step"
"""Labels a partition whose producers write in one rhythm. There, equal records with equal times are chance."""
_STEP_DIGEST = b""
"""Marks a batch in step: the one before has the same millisecond, another session and another first content."""
_MIN_BATCHES_IN_STEP, _MIN_SHARE_IN_STEP = 3, 1 / 4
"""A rhythm needs this many of a file's batches, because busy producers meet now and then anyway."""
_MIN_SERIES = 3
"""This many adjacent records that come again in the same order are a series."""
_MAX_TIMES, _MAX_PAIRS = 10_000, 1_000
"""Limits on the CreateTimes, and on the pairs with equal CreateTime, that are kept for one content."""

IN_SERIES, ALONE, ALWAYS = range(3)
"""When a pair counts as sent again: only in a series, unless producers write in step, or always."""


class WrittenRecord(NamedTuple):
    """One record. A missing producer or sequence is -1; `create_ms` is None if the broker overwrote the time."""

    batch_offset: int
    offset: int
    producer_id: int
    producer_epoch: int
    is_transactional: int
    create_ms: int | None
    sequence: int = 0

    @property
    def session(self) -> tuple[int, int]:
        """The broker itself refuses duplicates within a session. Its transactions may raise the epoch (KIP-890)."""
        return self.producer_id, -1 if self.is_transactional else self.producer_epoch


class Repeat(NamedTuple):
    """A record whose content occurs earlier in its partition.

    Attributes:
        label: `RESENT`, `REPEATED` or `IN_STEP`.
        counts: `IN_SERIES`, `ALONE` or `ALWAYS`.
        content: Offset of the first record with this content.
    """

    label: str
    counts: int
    content: int
    earlier: WrittenRecord
    later: WrittenRecord


def add_step_records(
    hashed: Iterable[tuple[bytes, WrittenRecord]],
) -> Iterator[tuple[bytes, WrittenRecord]]:
    """Yields the hashed records of a file. If its producers write in step, two records follow that signal this."""
    previous_digest = b""
    previous = None
    batch_count = step_count = 0
    examples: list[WrittenRecord] = []
    for digest, record in hashed:
        yield digest, record
        if previous and previous.batch_offset == record.batch_offset:
            continue
        batch_count += 1
        is_other_content = digest != previous_digest and record.create_ms is not None
        if (
            previous
            and is_other_content
            and previous.create_ms == record.create_ms
            and previous.session != record.session
        ):
            step_count += 1
            examples = [*examples, record][:2]
        previous_digest = digest
        previous = record
    if step_count >= max(_MIN_BATCHES_IN_STEP, batch_count * _MIN_SHARE_IN_STEP):
        yield from ((_STEP_DIGEST, record) for record in examples)


def find_repeats(digest: bytes, written: Iterable[WrittenRecord]) -> Iterator[Repeat]:
    """Yields the pairs that may have been sent twice, given the records of one content in offset order.

    `resent`: CreateTime is equal and the session differs, or the batch if there is no producer id. `repeated`: the
    content occurs exactly twice, from two sessions at two times. `select` then chooses among a partition's pairs.
    """
    if digest == _STEP_DIGEST:
        yield from (Repeat(IN_STEP, ALWAYS, 0, record, record) for record in islice(written, 1))
        return
    first_by_time: dict[int, WrittenRecord] = {}
    pairs: list[tuple[WrittenRecord, WrittenRecord]] = []
    first: WrittenRecord | None = None
    last: WrittenRecord | None = None
    count = 0
    for record in written:
        count += 1
        first = first or record
        last = record
        if record.create_ms is None:
            continue
        earlier = first_by_time.get(record.create_ms)
        if earlier is None:
            if len(first_by_time) < _MAX_TIMES:
                first_by_time[record.create_ms] = record
        elif _is_other_request(earlier, record) and len(pairs) < _MAX_PAIRS:
            pairs.append((earlier, record))
    if first is None or last is None:
        return
    # A content that several producers write together again and again is a heartbeat.
    is_rare = len({later.create_ms for _, later in pairs}) == 1
    for earlier, later in pairs:
        has_raised_epoch = earlier.producer_id == later.producer_id != NO_PRODUCER_ID
        counts = ALWAYS if has_raised_epoch else ALONE if is_rare else IN_SERIES
        yield Repeat(RESENT, counts, first.offset, earlier, later)
    has_ids = NO_PRODUCER_ID not in (first.producer_id, last.producer_id)
    if count == 2 and not pairs and has_ids and first.session != last.session:
        yield Repeat(REPEATED, IN_SERIES, first.offset, first, last)


def _is_other_request(earlier: WrittenRecord, later: WrittenRecord) -> bool:
    if earlier.session != later.session:
        return True
    return later.producer_id == NO_PRODUCER_ID and earlier.batch_offset != later.batch_offset


def select(repeats: Iterable[Repeat]) -> Iterator[list[Repeat]]:
    """Yields a partition's pairs that were probably sent twice: whole series, and pairs that count alone."""
    pairs = sorted(repeats, key=lambda pair: (pair.label, pair.later.offset))
    is_in_step = any(pair.label == IN_STEP for pair in pairs)
    series: list[Repeat] = []
    for pair in [*(pair for pair in pairs if pair.label != IN_STEP), None]:
        if series and (pair is None or not _follows(series[-1], pair)):
            if len(series) >= _MIN_SERIES and len({repeat.content for repeat in series}) > 1:
                yield series
            else:
                least = ALWAYS if is_in_step else ALONE
                yield [repeat for repeat in series if repeat.counts >= least]
            series = []
        if pair is not None:
            series.append(pair)


def _follows(before: Repeat, pair: Repeat) -> bool:
    """Whether both records of a pair directly follow those of another pair, and come from the same two sessions."""
    return before.label == pair.label and all(
        record.offset + 1 == other.offset and record.session == other.session
        for record, other in ((before.earlier, pair.earlier), (before.later, pair.later))
    )
