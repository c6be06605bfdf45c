"""Counts what a declared application did between the commits that compaction has left.

`stretch_sums.py` says what belongs to a stretch. This module counts its input, and decides whether the sums are whole.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from enum import Enum
from typing import NamedTuple

from pipeline.coverage.replica_facts import ReplicaFacts
from pipeline.detect.applications.counting.accounts import Account, make_account_inputs
from pipeline.detect.applications.declared.stretch_sums import (
    STRETCH_SUMS,
    Move,
    StretchOutput,
    StretchSums,
)
from pipeline.model.keys import GroupKey, TopicKey
from pipeline.model.query import Query, Span
from pipeline.settings.applications import CountedApplication
from pipeline.silver.facts import Facts, group_rows
from pipeline.silver.readable_records import Offsets, count_readable
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC


class Hindrance(Enum):
    """Why a stretch cannot be counted. Each value continues the word "because"."""

    UNKNOWN_START = "no kept run shows where the group stood in {topics} before"
    WENT_BACK = "the group's offsets for {topics} went back"
    UNREAD_RECORDS = "the kept runs lack records of {topics}"
    LOOSE_OUTPUT = "the application also writes to {topics} in transactions without offsets"


class Subject(NamedTuple):
    """What has to be known of an account. `loops` are the inputs that it writes itself."""

    offsets_partition: int
    loops: Collection[str]
    has_loose_output: bool


class Stretch(NamedTuple):
    """One entry of a declaration's balance, which stands for any number of transactions.

    Attributes:
        is_new: It belongs to this night.
        input_records: With a hindrance, this is only an upper limit.
        deviation: The output above the maximum, or as a negative number that below the minimum.
        hindrances: Those that keep it from being counted, each with its topics.
        fits: All its output was read, and that is right for the most input that there can have been.
        counts_deleted_input: Deleted offsets were taken for records.
    """

    sums: StretchSums
    is_new: bool
    input_records: int
    outputs: list[StretchOutput]
    deviation: int
    hindrances: Mapping[Hindrance, Collection[str]]
    fits: bool
    counts_deleted_input: bool

    @property
    def output_records(self) -> int:
        return _sum_records(self.outputs)

    @property
    def follows_earlier_night(self) -> bool:
        return self.sums.night > 0


def count_stretches(
    facts: Facts, subjects: Mapping[Account, Subject], counted_groups: Sequence[GroupKey]
) -> dict[Account, list[Stretch]]:
    """Returns the stretches of each account, the oldest first. Only an incremental audit has any."""
    is_compacted = any(
        log.history_start_offset
        for log in facts.replayed_logs.values()
        if log.topic in (OFFSETS_TOPIC, TXN_TOPIC)
    )
    if facts.night is None or not subjects or not is_compacted:
        return {}
    declarations = facts.config.counted_applications
    nights = _Nights(facts)
    homes = {
        GroupKey(account.copy, account.group_id): subject.offsets_partition
        for account, subject in subjects.items()
    }
    rows = facts.select(
        STRETCH_SUMS,
        nights=[(*key, *end) for key, home in homes.items() for end in nights.list_ends(home)],
        topics=[
            (*account, topic)
            for account, subject in subjects.items()
            for topic in (*declarations[account.number].outputs, *subject.loops)
        ],
        clock_skew_ms=facts.config.clock_skew_ms,
        **make_account_inputs(declarations, list(subjects), counted_groups),
    )
    all_sums = sorted(rows, key=lambda sums: sums.night)
    counter = _InputCounter(facts, nights, all_sums)
    stretches = (
        _count(nights, sums, declarations[sums.number], subjects[sums.account], counter)
        for sums in all_sums
    )
    return group_rows(stretches, lambda stretch: stretch.sums.account)


class _Nights:
    """What each night of the kept ledger has read. They are numbered from the oldest."""

    def __init__(self, facts: Facts) -> None:
        history = facts.get_history()
        run_ids = history.list_version_nights()[::-1]
        self._progress = [history.progress_by_run[run_id] for run_id in run_ids]
        self._settled_ms = [*map(history.get_settled_ms, run_ids[:-1]), facts.settled_ms]
        self._partitions = group_rows(set().union(*self._progress), lambda key: key[0])
        self.newest = len(run_ids) - 1

    def list_ends(self, offsets_partition: int) -> Iterator[tuple[int, int, int]]:
        """Yields the last columns of the input `nights`."""
        for night, progress in enumerate(self._progress):
            if log := progress.get((OFFSETS_TOPIC, offsets_partition)):
                yield night, log.end_offset, min(self._settled_ms[night], log.end_ms or 0)

    def has_same_log(self, log: ReplicaFacts, night: int) -> bool:
        """Whether a topic has kept its id since the night before a night."""
        key = log.topic, log.partition
        since = self._progress[max(night - 1, 0) :]
        return all(progress[key].topic_id == log.topic_id for progress in since if key in progress)

    def has_read(self, topic: str, night: int) -> bool:
        """Whether the nights hold every batch that a topic got between a night and the one before it."""
        for key in self._partitions[topic]:
            before = [progress[key] for progress in self._progress[:night] if key in progress]
            after = [progress[key] for progress in self._progress[night:] if key in progress]
            if not after or (before and before[-1].topic_id != after[0].topic_id):
                return False
            read_until = before[-1].end_offset if before else 0
            if max(after[0].start_offset, after[0].unbroken_offset) > read_until:
                return False
        return bool(self._partitions[topic])


_TRANSACTIONAL_TOPICS = Query(
    TopicKey,
    "SELECT DISTINCT copy, topic FROM {transaction_output} LEFT SEMI JOIN {topics} USING (copy, topic)",
    needs=("topics",),
    inputs={"topics": "copy int, topic string"},
    span=Span.LEDGER,
)


class _Input(NamedTuple):
    """The records of a move. With a hindrance, it is the most that there can have been."""

    records: int
    hindrance: Hindrance | None = None
    is_deleted: bool = False


class _InputCounter:
    """Counts the records of the moves that the ledger has not counted, all at once."""

    def __init__(self, facts: Facts, nights: _Nights, all_sums: Sequence[StretchSums]) -> None:
        self._facts = facts
        self._nights = nights
        stored = []
        cut_topics = set()
        for sums in all_sums:
            for move in sums.moves:
                log = self._find_log(sums, move)
                if log is None or move.records is not None:
                    continue
                if self._is_stored(log, move):
                    stored.append(_locate(log, move))
                else:
                    cut_topics.add(TopicKey(log.copy, log.topic))
        self._readable = count_readable(facts, stored)
        with_markers = facts.select(_TRANSACTIONAL_TOPICS, topics=sorted(cut_topics))
        self._plain_topics = cut_topics.difference(with_markers)

    def count(self, sums: StretchSums, move: Move) -> _Input:
        if move.records is not None:
            return _Input(max(move.records, 0))
        distance = move.committed_offset - move.start_offset
        if distance <= 0:
            return _Input(0, Hindrance.WENT_BACK if distance else None)
        log = self._find_log(sums, move)
        hindrance = None if move.first_offset == move.start_offset else Hindrance.UNKNOWN_START
        if log and self._is_stored(log, move):
            return _Input(self._readable[_locate(log, move)].record_count, hindrance)
        if log and hindrance is None and TopicKey(log.copy, log.topic) in self._plain_topics:
            return _Input(distance, is_deleted=True)
        return _Input(distance, Hindrance.UNREAD_RECORDS)

    def _find_log(self, sums: StretchSums, move: Move) -> ReplicaFacts | None:
        """Returns the log of a move, unless something else than retention has changed that part of it."""
        log = self._facts.replayed_logs.get((sums.copy, move.topic, move.partition))
        if log is None or not self._nights.has_same_log(log, sums.night):
            return None
        copied = self._facts.copied_logs[log.replica_id]
        # The cleaner may have removed a record after a night had read it, and before the group did.
        has_holes = bool(log.cleaner_offset) or copied.complete_from > copied.copied_from
        if has_holes and move.start_offset < copied.complete_from:
            return None
        return log if move.committed_offset <= log.log_end_offset else None

    def _is_stored(self, log: ReplicaFacts, move: Move) -> bool:
        kept_offset = self._facts.get_night_log(log.replica_id).kept_offset
        return move.start_offset >= max(log.unbroken_offset, kept_offset)


def _locate(log: ReplicaFacts, move: Move) -> Offsets:
    return Offsets(log.replica_id, move.start_offset, move.committed_offset)


def _count(
    nights: _Nights,
    sums: StretchSums,
    declaration: CountedApplication,
    subject: Subject,
    counter: _InputCounter,
) -> Stretch:
    hindrances: dict[Hindrance, set[str]] = {}
    inputs = [counter.count(sums, move) for move in sums.moves]
    consumed = sum(part.records for part in inputs)
    for move, part in zip(sums.moves, inputs, strict=True):
        if part.hindrance:
            hindrances.setdefault(part.hindrance, set()).add(move.topic)

    written = sorted(sums.written or ())
    looped = _sum_records(part for part in written if part.is_own and part.topic in subject.loops)
    possible = [part for part in written if part.topic in declaration.outputs]
    own = [part for part in possible if part.is_own]

    def measure(outputs: Sequence[StretchOutput]) -> int:
        return measure_deviation(declaration, consumed, _sum_records(outputs), looped)

    # An instance may have begun and ended between two nights, so that none of its commits is left.
    outputs = min(own, possible, key=lambda parts: abs(measure(parts)))
    deviation = measure(outputs)
    limits = declaration.outputs_per_input
    if not deviation and limits.min == limits.max:
        # With a fixed ratio, the output confirms that the input has reached its upper limit.
        hindrances.clear()
    topics = (*declaration.outputs, *subject.loops)
    if unread := {topic for topic in topics if not nights.has_read(topic, sums.night)}:
        hindrances.setdefault(Hindrance.UNREAD_RECORDS, set()).update(unread)
    if deviation > 0 and subject.has_loose_output:
        hindrances[Hindrance.LOOSE_OUTPUT] = set(declaration.outputs)
    elif deviation > 0 and not sums.night:
        # The producers may have written before the group's oldest known commit.
        hindrances[Hindrance.UNKNOWN_START] = {move.topic for move in sums.moves}
    return Stretch(
        sums=sums,
        is_new=sums.night == nights.newest,
        input_records=consumed - looped,
        outputs=outputs,
        deviation=0 if hindrances else deviation,
        hindrances=hindrances,
        fits=not deviation and not unread,
        counts_deleted_input=any(part.is_deleted for part in inputs),
    )


def measure_deviation(
    declaration: CountedApplication, consumed: int, written: int, looped: int
) -> int:
    """Compares totals with a declaration. A record that comes back to the group need not give output twice."""
    limits = declaration.outputs_per_input
    if limits.max is not None and written > consumed * limits.max:
        return written - consumed * limits.max
    return min(written - (consumed - looped) * limits.min, 0)


def _sum_records(outputs: Iterable[StretchOutput]) -> int:
    return sum(part.records for part in outputs)
