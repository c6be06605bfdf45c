"""Counts what a declared application did between the commits that compaction has left.

`stretch_sums.py` says what belongs to a stretch. `stretch_inputs.py` counts its input, and `stretch_counts.py` compares
both sides. This module decides whether the sums are whole.

Each run counts the stretches of all kept nights again, because it may have new evidence. But it may also have less, as
when the input or an earlier run has expired. So a run stores its full counts in its summary, and these stay in force.

A stretch that cannot be counted makes its night unknown. It is only listed as not checked if it lies before the first
night, if its last transactions ran during the copy, if `accept_gaps` or the application's repartition topics explain
the missing records, or if a timer can explain its surplus. Deleted input counts by its offsets, unless its topic is
compacted or has transactions. Then only an upper limit is known, and the night passes if the output fits that limit.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from pipeline.applications.by_count.counting.accounts import Account, make_account_inputs
from pipeline.applications.by_count.counting.kept_ledger import recall_ledger
from pipeline.applications.by_count.declared.stretch_counts import (
    DirectCount,
    Passage,
    RepartitionedCount,
    StretchCount,
    sum_records,
)
from pipeline.applications.by_count.declared.stretch_inputs import InputCounter
from pipeline.applications.by_count.declared.stretch_nights import KeptNights
from pipeline.applications.by_count.declared.stretch_obstacles import StretchObstacle, TopicObstacle
from pipeline.applications.by_count.declared.stretch_sums import (
    STRETCH_SUMS,
    StretchOutput,
    StretchSums,
)
from pipeline.applications.by_count.declared.waiting_records import (
    BACKLOGS,
    PartitionBacklog,
    Waiting,
)
from pipeline.detect.common.declarations import format_terms
from pipeline.model.grouping import group_rows
from pipeline.model.keys import GroupKey
from pipeline.model.query import Argument
from pipeline.model.summary import CountedStretch
from pipeline.settings.applications import CountedApplication
from pipeline.silver.facts import Facts
from pipeline.silver.ledger_logs import describe_logs
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC

_RECENT_COMMIT_MS = 30_000
_BEGINNING = -1
"""The number of the cut before the first night."""


class Subject(NamedTuple):
    """What has to be known of an account.

    Attributes:
        loops: The inputs that it writes itself.
        is_repartitioned: It purges them, so only its source and its sink can be counted.
        has_other_sinks: It writes to further topics than its outputs, loops and changelogs.
    """

    offsets_partition: int
    loops: Sequence[str]
    has_loose_output: bool
    is_repartitioned: bool
    has_other_sinks: bool


class Stretch(NamedTuple):
    """One entry of a declaration's balance, which stands for any number of transactions.

    Attributes:
        is_new: It belongs to this night.
        input_records: With an obstacle, this is only an upper limit.
        difference: The output above the maximum, or as a negative number that below the minimum.
        ranges: The input of a short stretch, or the output of a long one: topic, partition, first and last offset.
        obstacles: Those that keep it from being counted, each with its topics.
        fits: All its output was read, and that is right for the most input that there can have been.
        counts_deleted_input: Deleted offsets were taken for records.
        unowned_records: The part of its output whose producers have no known commit.
        new_result: Its full count, unless an earlier run has stored the same.
    """

    sums: StretchSums
    is_new: bool
    input_records: int
    output_records: int
    difference: int
    ranges: list[tuple[str, int, int, int]]
    obstacles: Mapping[StretchObstacle, Collection[str]]
    fits: bool
    counts_deleted_input: bool
    unowned_records: int
    new_result: CountedStretch | None = None

    @property
    def deviation(self) -> int:
        """The difference, if both sides were counted."""
        return 0 if self.obstacles else self.difference


def count_stretches(
    facts: Facts, subjects: Mapping[Account, Subject], counted_groups: Sequence[GroupKey]
) -> tuple[dict[Account, list[Stretch]], dict[Account, Passage]]:
    """Returns the stretches of each account, the oldest first, and the passages of the repartitioned accounts.

    Other accounts have stretches only in an incremental audit.
    """
    is_compacted = any(
        log.history_start_offset
        for log in facts.replayed_logs.values()
        if log.topic in (OFFSETS_TOPIC, TXN_TOPIC)
    )
    nights = {copy: KeptNights(facts, copy) for copy in {account.copy for account in subjects}}
    subjects = {
        account: subject
        for account, subject in subjects.items()
        if subject.is_repartitioned or (is_compacted and nights[account.copy].is_series)
    }
    if not subjects:
        return {}, {}
    all_sums, passages = _read_sums(facts, nights, subjects, counted_groups)
    counter = _StretchCounter(facts, nights, all_sums)
    stretches = {
        account: counter.count(account_sums, subjects[account], passages.get(account))
        for account, account_sums in group_rows(all_sums, lambda sums: sums.account).items()
    }
    return stretches, passages


def _read_sums(
    facts: Facts,
    nights: Mapping[int, KeptNights],
    subjects: Mapping[Account, Subject],
    counted_groups: Sequence[GroupKey],
) -> tuple[list[StretchSums], dict[Account, Passage]]:
    declarations = facts.config.counted_applications
    repartitions = sorted(
        (*account, topic)
        for account, subject in subjects.items()
        for topic in subject.loops
        if subject.is_repartitioned
    )
    select = recall_ledger(facts, needs_purged=bool(repartitions)).select
    ends = {
        (account.copy, account.group_id, end.night): end
        for account, subject in subjects.items()
        for end in nights[account.copy].list_ends(subject.offsets_partition)
    }
    arguments: dict[str, Argument] = {
        **make_account_inputs(declarations, list(subjects), counted_groups),
        "repartitions": repartitions,
        "topics": [
            (*account, topic)
            for account, subject in subjects.items()
            for topic in (*declarations[account.number].outputs, *subject.loops)
        ],
        "clock_skew_ms": facts.config.clock_skew_ms,
    }

    def list_ends() -> list[tuple[object, ...]]:
        return [(copy, group, *end) for (copy, group, _), end in ends.items()]

    read_offsets = {
        (copy, group, topic, *offsets)
        for copy, group, _, topic in repartitions
        for offsets in nights[copy].list_read_offsets(topic)
    }
    backlogs = list(
        select(BACKLOGS, nights=list_ends(), read_offsets=sorted(read_offsets), **arguments)
    )
    for row in backlogs:
        key = row.copy, row.group_id, row.night
        ends[key] = ends[key]._replace(settled_ms=row.cut_ms)
    by_group = group_rows(backlogs, lambda row: (row.copy, row.group_id))
    passages = {
        account: Passage(
            declarations[account.number],
            subject.loops,
            subject.has_other_sinks,
            _sum_backlogs(by_group[account.copy, account.group_id], nights[account.copy]),
        )
        for account, subject in subjects.items()
        if subject.is_repartitioned
    }

    all_sums = []
    for sums in select(STRETCH_SUMS, nights=list_ends(), **arguments):
        if passage := passages.get(sums.account):
            if nights[sums.copy].lacks_beginning and not sums.night:
                continue  # Its cut is only where the next stretch begins.
            sums = sums._replace(
                moves=[move for move in sums.moves if move.topic not in passage.topics]
            )
        all_sums.append(sums)
    return sorted(all_sums, key=lambda sums: sums.night), passages


def _sum_backlogs(rows: Sequence[PartitionBacklog], nights: KeptNights) -> dict[int, Waiting]:
    by_night = group_rows(rows, lambda row: row.night)
    waiting = {night: Waiting.from_partitions(night_rows) for night, night_rows in by_night.items()}
    if not nights.lacks_beginning:
        waiting[_BEGINNING] = Waiting(least=0, most=0)
    return waiting


class _StretchCounter:
    """Turns sums into stretches."""

    def __init__(
        self, facts: Facts, nights: Mapping[int, KeptNights], all_sums: Sequence[StretchSums]
    ) -> None:
        self._facts = facts
        self._declarations = facts.config.counted_applications
        self._settled_ms = facts.settled_ms
        self._nights = nights
        self._inputs = InputCounter(facts, nights, all_sums)
        self._logs = group_rows(facts.replayed_logs.values(), lambda log: (log.copy, log.topic))
        self._stale_topics = {
            (copy, topic)
            for (copy, topic, _), log in describe_logs(facts).items()
            if not log.has_true_end
        }

    def count(
        self, all_sums: Sequence[StretchSums], subject: Subject, passage: Passage | None
    ) -> list[Stretch]:
        """Takes the sums of one account, the oldest first."""
        stretches = [self._count_anew(sums, subject, passage) for sums in all_sums]
        nights = self._nights[all_sums[0].copy]
        for index in find_stale_positions(stretches, nights.get_settled_ms):
            obstacles = {**stretches[index].obstacles, StretchObstacle.IN_FLIGHT: [OFFSETS_TOPIC]}
            stretches[index] = stretches[index]._replace(obstacles=obstacles)
        return [self._choose_count(stretch, passage) for stretch in stretches]

    def _choose_count(self, stretch: Stretch, passage: Passage | None) -> Stretch:
        """Returns this run's count, or that of an earlier run which knew more."""
        sums = stretch.sums
        nights = self._nights[sums.copy]
        declaration = self._declarations[sums.number]
        stored = nights.get_result(sums.night, declaration)
        # New evidence can move a cut. The stored sums then belong to other transactions.
        if (
            stored
            and passage
            and (stored["since_ms"], stored["last_ms"]) != (sums.since_ms, sums.last_ms)
        ):
            stored = None
        stored_stretch = _restore(stretch, stored) if stored else None
        if stored_stretch and (stored_stretch == stretch or _knows_less(stretch, stored_stretch)):
            return stored_stretch
        if stretch.obstacles:
            return stretch
        return stretch._replace(
            new_result=_store(stretch, nights.get_run_id(sums.night), declaration)
        )

    def _count_anew(self, sums: StretchSums, subject: Subject, passage: Passage | None) -> Stretch:
        nights = self._nights[sums.copy]
        declaration = self._declarations[sums.number]
        inputs = [self._inputs.count(sums, move) for move in sums.moves]
        count = (
            RepartitionedCount(sums, inputs, passage)
            if passage
            else DirectCount(sums, inputs, declaration, subject.loops)
        )
        outputs = count.choose_outputs()
        deviation = count.measure(outputs)
        reasons = [*count.check_input(deviation), *self._check_deviation(count, subject, deviation)]
        unread = [*count.check_cuts(), *self._check_written_topics(count)]
        obstacles: dict[StretchObstacle, set[str]] = {}
        for obstacle, topic in reasons + unread:
            obstacles.setdefault(obstacle, set()).add(topic)
        return Stretch(
            sums=sums,
            is_new=sums.night == nights.newest,
            input_records=count.consumed - count.looped,
            output_records=sum_records(outputs),
            difference=deviation,
            ranges=_list_ranges(sums, outputs, deviation),
            obstacles=obstacles,
            fits=not deviation and not unread,
            counts_deleted_input=bool(count.deleted_topics),
            unowned_records=sum_records(outputs) - sum_records(count.own_outputs),
        )

    def _check_written_topics(self, count: StretchCount) -> Iterator[TopicObstacle]:
        nights = self._nights[count.sums.copy]
        for topic in (*count.declaration.outputs, *count.loops):
            if not nights.has_read(topic, count.sums.night):
                yield StretchObstacle.UNREAD_RECORDS, topic

    def _check_deviation(
        self, count: StretchCount, subject: Subject, deviation: int
    ) -> Iterable[TopicObstacle]:
        """Returns what else than a fault can explain a deviation."""
        sums = count.sums
        if count.measure(count.own_outputs) < 0 < count.measure(count.possible_outputs):
            return [
                (StretchObstacle.OTHER_WRITERS, part.topic)
                for part in count.possible_outputs
                if not part.is_own
            ]
        if not deviation:
            return []
        if deviation > 0 and subject.has_loose_output:
            return [(StretchObstacle.LOOSE_OUTPUT, topic) for topic in count.declaration.outputs]
        if not sums.night and (deviation > 0 or self._nights[sums.copy].lacks_beginning):
            # The producers may have written before the group's oldest known commit.
            return [(StretchObstacle.UNKNOWN_START, move.topic) for move in sums.moves]
        return self._check_output_end(sums) if deviation < 0 else []

    def _check_output_end(self, sums: StretchSums) -> Iterator[TopicObstacle]:
        """Yields the reasons for which the output that a stretch lacks may just not have been read."""
        nights = self._nights[sums.copy]
        for topic in self._declarations[sums.number].outputs:
            logs = self._logs[sums.copy, topic]
            read_ms = min((log.read_until_ms or 0 for log in logs), default=0)
            complete_ms = max(self._settled_ms, read_ms - self._facts.config.clock_skew_ms)
            lacks_settled = sums.lacking_ms is not None and sums.lacking_ms <= self._settled_ms
            if lacks_settled or (sums.copy, topic) in self._stale_topics:
                yield StretchObstacle.UNFINISHED_OUTPUT, topic
            elif sums.lacking_ms or (sums.unfinished_ms or 0) > complete_ms:
                yield StretchObstacle.IN_FLIGHT, topic
            elif sums.night < nights.newest and not nights.has_read(topic, sums.night + 1):
                yield StretchObstacle.UNREAD_RECORDS, topic


def find_stale_positions(
    stretches: Sequence[Stretch], get_settled_ms: Callable[[int], int]
) -> list[int]:
    """Returns the indexes of the stretches that may end or begin at an outdated commit.

    While a log is copied, the cleaner can remove a commit whose successor lies beyond the end of the copy. That night
    then seems to have too much output, and the next one lacks as much. Such a partition has no move in that night, and
    the last commit that is left of the others can be a little older than the copy.
    """
    moved = [{(move.topic, move.partition) for move in row.sums.moves} for row in stretches]
    partitions = {key for keys in moved for key in keys}
    indexes = []
    for index, stretch in enumerate(stretches):
        sums = stretch.sums
        margin_ms = 0 if moved[index] == partitions else _RECENT_COMMIT_MS
        if stretch.difference <= 0 or (sums.compacted_ms or 0) + margin_ms <= get_settled_ms(
            sums.night
        ):
            continue
        shortfall = -stretches[index + 1].difference if index + 1 < len(stretches) else 0
        if stretch.is_new or shortfall > 0:
            indexes.append(index)
        if 0 < shortfall <= stretch.difference:
            indexes.append(index + 1)
    return indexes


def _list_ranges(
    sums: StretchSums, outputs: Sequence[StretchOutput], deviation: int
) -> list[tuple[str, int, int, int]]:
    if deviation < 0:
        return sorted(
            (move.topic, move.partition, move.start_offset, move.committed_offset - 1)
            for move in sums.moves
        )
    if deviation > 0:
        return [
            (part.topic, part.partition, part.first_offset, part.last_offset) for part in outputs
        ]
    return []


def _knows_less(stretch: Stretch, stored_stretch: Stretch) -> bool:
    """Whether a new count lacks evidence that a full one had. No evidence takes away output that was read."""
    if stretch.obstacles or (
        stretch.counts_deleted_input and not stored_stretch.counts_deleted_input
    ):
        return True
    return stretch.input_records == stored_stretch.input_records and stretch.deviation < min(
        stored_stretch.deviation, 0
    )


def _store(stretch: Stretch, run_id: str, declaration: CountedApplication) -> CountedStretch:
    return CountedStretch(
        run_id=run_id,
        group_id=declaration.group,
        declaration=format_terms(declaration),
        since_ms=stretch.sums.since_ms,
        last_ms=stretch.sums.last_ms,
        input_records=stretch.input_records,
        output_records=stretch.output_records,
        deviation=stretch.deviation,
        ranges=stretch.ranges,
        counts_deleted_input=stretch.counts_deleted_input,
    )


def _restore(stretch: Stretch, stored: CountedStretch) -> Stretch:
    return stretch._replace(
        sums=stretch.sums._replace(since_ms=stored["since_ms"], last_ms=stored["last_ms"]),
        input_records=stored["input_records"],
        output_records=stored["output_records"],
        difference=stored["deviation"],
        ranges=[
            (topic, partition, first, last) for topic, partition, first, last in stored["ranges"]
        ],
        obstacles={},
        fits=not stored["deviation"],
        counts_deleted_input=stored["counts_deleted_input"],
    )
