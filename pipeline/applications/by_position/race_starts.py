"""Finds the members that began at an offset which the race KAFKA-17507 can leave in a coordinator's memory.

The race gives a producer's commit the marker of an earlier transaction. In these examples, the offset was 75 before:

    last transactions       the log has   the coordinator can have   a new member then
    commit 80, abort 85     80            85                         skips 80 to 84
    abort 80, commit 80     80            75                         repeats 75 to 79
    commit 80, commit 85    85            75 or 80                   repeats 75 or 80 to 84

Almost every start follows such transactions, and no log says where a member began. So a start counts only if exactly
these records are missing or repeated, or, for a group without counts, if its first commit went back into them.
A count is no evidence in an application whose other transactions deviate too, because one of them will fit by chance.
The time between the transactions does not matter, because a busy coordinator can be late by any time.

The usual loop also asks for the committed offsets after each abort, so that is a start too. But an application that
does not go back skips the same records. So such a start counts only in a group that usually goes back correctly.
"""

from collections.abc import Collection, Iterator, Sequence
from operator import attrgetter
from typing import NamedTuple

from pipeline.applications.by_count.assessment import Assessment, assess_applications
from pipeline.applications.by_count.counting.balance import Balance, DeviatingTxn, PartitionOutput
from pipeline.applications.by_count.counting.imbalances import Occasion
from pipeline.applications.by_count.counting.kept_ledger import recall_ledger
from pipeline.applications.by_count.counting.profiles import GROUPS
from pipeline.applications.by_count.inferred.refutations import is_checked_for_loss
from pipeline.detect.common.fixed_coordinators import FIX_PROOFS, WITHOUT_FIX, list_fix_proofs
from pipeline.model.grouping import group_rows
from pipeline.model.keys import GroupKey
from pipeline.model.query import Query, Span
from pipeline.replay.known_defects import is_fixed
from pipeline.replay.version_bounds import parse_version
from pipeline.silver.facts import Facts

RACE = 17507
"""The number of the defect in Kafka's tracker."""
_MAX_STARTS = 2_000
"""So many starts of one group reach the driver, and as many after aborts. They are the newest."""
_MIN_REDONE = 3
"""A group usually goes back if it did so after this many aborts, and more often than not."""
_MAX_EARLIER = 20
"""So many commits before a start are looked at."""
_MAX_DROPPED_BY_COMMIT = 2
"""A late COMMIT marker can drop its own offsets and the next ones. A late ABORT marker drops all that came since."""
_MAX_UNEVEN_SHARE = 0.05
"""If more of the calm transactions deviate, a first transaction may well have the count of the race by chance."""


class Commit(NamedTuple):
    """A row of `silver.transaction_input`.

    Attributes:
        is_exposed: It follows a marker of its producer under the same leader, which is not known to have the fix.
    """

    record_offset: int
    marker_offset: int | None
    outcome: str
    first_offset: int | None
    committed_offset: int
    record_count: int | None
    rewound_count: int | None
    producer_id: int | None
    producer_epoch: int | None
    owner_member_id: str | None
    leader_epoch: int | None
    is_exposed: bool


class _Rebalance(NamedTuple):
    record_offset: int
    leader_epoch: int | None


class Start(NamedTuple):
    """The first commit of a partition that took effect after a restart, a rebalance or an abort.

    Attributes:
        logged_offset: The committed offset before it, at which the member should have begun.
        txn_record_offset: The first commit of its transaction.
        rebalance: The group's last one before it.
        earlier: The partition's commits before it, the newest first.
    """

    copy: int
    group_id: str
    topic: str
    partition: int
    logged_offset: int
    txn_record_offset: int
    commit: Commit
    rebalance: _Rebalance | None
    earlier: list[Commit]

    def may_have_fetched(self, raced: Commit) -> bool:
        """Whether the member asked for its offset after a commit, and before another leader read the log."""
        own = self.commit
        if self.rebalance and self.rebalance.record_offset > raced.record_offset:
            return self.rebalance.leader_epoch == raced.leader_epoch
        if own.owner_member_id and raced.owner_member_id:
            is_new = own.owner_member_id != raced.owner_member_id
        else:
            is_new = (own.producer_id, own.producer_epoch) != (
                raced.producer_id,
                raced.producer_epoch,
            )
        return is_new and own.leader_epoch == raced.leader_epoch

    def may_have_gone_back(self, raced: Commit) -> bool:
        """Whether its own producer had just aborted, under the leader that took a commit."""
        last = self.earlier[0]
        is_own_abort = last.outcome == "aborted" and last.producer_id == self.commit.producer_id
        return is_own_abort and self.commit.leader_epoch == raced.leader_epoch


class WrongStart(NamedTuple):
    """A start at another offset than the log had.

    Attributes:
        raced: The aborted commit that took effect, or the oldest commit that was dropped.
        min_records: Like `max_records`, a bound of the readable records between the two offsets.
        outputs: What the member's first transaction wrote, if the counts have shown the start.
        is_lowest: Nothing shows where exactly the member began, and this is the lowest offset that fits.
    """

    start: Start
    served_offset: int
    raced: Commit
    min_records: int
    max_records: int
    outputs: Sequence[PartitionOutput] = ()
    is_lowest: bool = False

    @property
    def is_after_abort(self) -> bool:
        """Whether only an abort can have made the member ask for its offset."""
        return not self.start.may_have_fetched(self.raced)

    @property
    def is_loss(self) -> bool:
        return self.served_offset > self.start.logged_offset

    @property
    def first_offset(self) -> int:
        return min(self.served_offset, self.start.logged_offset)

    @property
    def last_offset(self) -> int:
        return max(self.served_offset, self.start.logged_offset) - 1


_EXPOSED_GROUPS = Query(
    GroupKey,
    f"""SELECT DISTINCT copy, group_id
    FROM (SELECT * FROM {{committed_offset}} LEFT SEMI JOIN {{groups}} USING (copy, group_id)) AS record {WITHOUT_FIX}
    WHERE is_transactional""",
    needs=("groups", "committed_offset"),
    inputs={**GROUPS, **FIX_PROOFS},
    span=Span.LEDGER,
)
_STARTS = Query(
    Start,
    f"""
    SELECT copy, group_id, topic, partition, start.commit.first_offset AS logged_offset, start.txn_record_offset,
        start.commit, start.rebalance, sort_array(collect_list(earlier.commit), false) AS earlier
    FROM (
        SELECT *, explode(sequence(number - {_MAX_EARLIER}, number - 1)) AS earlier_number
        FROM {{starts}} WHERE age <= {_MAX_STARTS}
    ) AS start JOIN {{numbered}} AS earlier USING (copy, group_id, topic, partition)
    WHERE earlier.number = earlier_number GROUP BY ALL""",
    views={
        "logged": """
            -- Several nights can have a row of one record.
            SELECT copy, offsets_partition, record_offset, producer_id, leader_epoch, append_ms,
                max(marker_offset) AS marker_offset, max(race_ms) AS race_ms
            FROM {committed_offset} LEFT SEMI JOIN {groups} USING (copy, group_id)
            WHERE is_transactional GROUP BY ALL""",
        "unfixed": f"""
            SELECT copy, offsets_partition, record_offset, race_ms IS NOT NULL OR record_offset > min(marker_offset)
                OVER (PARTITION BY copy, offsets_partition, producer_id, leader_epoch) AS follows_marker
            FROM {{logged}} AS record {WITHOUT_FIX}""",
        "events": f"""
            SELECT copy, group_id, record_offset, topic, partition, struct({", ".join(Commit._fields)}) AS commit,
                NULL AS change
            FROM (
                SELECT *, follows_marker IS TRUE AS is_exposed
                FROM {{transaction_input}} LEFT SEMI JOIN {{groups}} USING (copy, group_id)
                    LEFT JOIN (SELECT copy, offsets_partition, record_offset, leader_epoch FROM {{logged}})
                        USING (copy, offsets_partition, record_offset)
                    LEFT JOIN {{unfixed}} USING (copy, offsets_partition, record_offset)
                WHERE outcome IN ('committed', 'aborted') AND is_carried IS NOT TRUE
            )
            UNION ALL
            SELECT copy, group_id, base_offset, NULL, NULL, NULL,
                struct(base_offset AS record_offset, partition_leader_epoch AS leader_epoch)
            FROM {{group_metadata}} JOIN {{replica}} USING (replica_id) LEFT SEMI JOIN {{groups}} USING (copy, group_id)
            WHERE is_replayed AND member_count > 0""",
        "numbered": """
            SELECT *, row_number() OVER of_partition AS number,
                lag(if(commit.outcome = 'committed', commit, NULL)) IGNORE NULLS OVER of_partition AS previous,
                lag(commit.outcome) OVER of_partition = 'aborted' AS follows_abort,
                min(record_offset) OVER (PARTITION BY copy, group_id, commit.marker_offset) AS txn_record_offset
            FROM (
                SELECT *, max(change) OVER (PARTITION BY copy, group_id ORDER BY record_offset) AS rebalance
                FROM {events}
            )
            WHERE commit IS NOT NULL
            WINDOW of_partition AS (PARTITION BY copy, group_id, topic, partition ORDER BY record_offset)""",
        "starts": """
            SELECT *, row_number() OVER (PARTITION BY copy, group_id, is_restart ORDER BY record_offset DESC) AS age
            FROM (
                SELECT *, (rebalance.record_offset > previous.record_offset OR coalesce(
                    commit.owner_member_id <> previous.owner_member_id,
                    commit.producer_id <> previous.producer_id OR commit.producer_epoch <> previous.producer_epoch
                )) IS TRUE AS is_restart
                FROM {numbered}
            )
            WHERE commit.outcome = 'committed' AND commit.marker_offset IS NOT NULL AND commit.first_offset IS NOT NULL
                AND (is_restart OR follows_abort)""",
    },
    needs=("groups", "transaction_input"),
    inputs={**GROUPS, **FIX_PROOFS},
    span=Span.LEDGER,
)


class _Compared(NamedTuple):
    """The lost or repeated input records of one pipeline, in the ranges that overlap a candidate."""

    number: int
    output: str
    first_offset: int
    last_offset: int
    record_count: int


_COMPARED = Query(
    _Compared,
    """SELECT number, output, min(first_offset) AS first_offset, max(last_offset) AS last_offset,
        sum(record_count) AS record_count
    FROM {delivery_range} JOIN {spans} USING (group_id, topic, partition)
    WHERE effect = if(is_loss, 'lost', 'repeated') AND is_exact AND first_offset <= high AND last_offset >= low
    GROUP BY ALL""",
    needs=("spans", "delivery_range"),
    inputs={
        "spans": "number int, group_id string, topic string, partition int, low bigint, high bigint, is_loss boolean"
    },
)


def find_wrong_starts(facts: Facts, groups: Collection[GroupKey]) -> list[WrongStart]:
    """Returns the starts of some groups that have the shape of the race, the oldest first."""
    if not groups or is_fixed(RACE, parse_version(facts.config.kafka_version)):
        return []
    select = recall_ledger(facts).select
    proofs = list_fix_proofs(facts, RACE, with_unknown=False)
    exposed = sorted(select(_EXPOSED_GROUPS, groups=sorted(groups), **proofs))
    candidates = [
        candidate
        for start in select(_STARTS, groups=exposed, **proofs)
        for candidate in (*_list_skips(start), *_list_repeats(start))
    ]
    if not candidates:
        return []
    get_place = attrgetter("start.copy", "start.group_id", "start.commit.record_offset")
    candidates.sort(key=get_place)
    by_group = group_rows(candidates, lambda row: GroupKey(row.start.copy, row.start.group_id))
    counted: list[WrongStart] = []
    lowered: list[WrongStart] = []
    possible: list[WrongStart] = []
    for assessment in assess_applications(facts):
        of_group = by_group[assessment.profile.key]
        if not _usually_goes_back(facts, assessment, of_group):
            of_group = [wrong for wrong in of_group if not wrong.is_after_abort]
        possible += of_group
        if assessment.balances:
            counted += _match_counts(assessment, of_group)
        else:
            lowered += _match_lower_commits(of_group)
    by_start = group_rows([*counted, *_match_records(facts, possible), *lowered], get_place)
    return [by_start[place][0] for place in sorted(by_start)]


def _usually_goes_back(
    facts: Facts, assessment: Assessment, candidates: Sequence[WrongStart]
) -> bool:
    """Whether the counts, or else a comparison, show that the group processes aborted input once more."""
    if not any(wrong.is_after_abort for wrong in candidates):
        return False
    if balances := [balance for balance in assessment.balances if balance.ratio]:
        return any(
            _is_usual(
                balance.redone_count,
                len({txn.abort.at_ms for txn in balance.transactions if txn.abort}),
            )
            for balance in balances
            if not balance.is_cut
        )
    skips = [
        wrong for wrong in candidates if wrong.is_after_abort and _is_checked_skip(facts, wrong)
    ]
    aborts = {wrong.raced.marker_offset for wrong in skips}
    harmful = {skips[row.number].raced.marker_offset for row in _compare(facts, skips)}
    return _is_usual(len(aborts - harmful), len(harmful))


def _is_usual(redone_count: int, harmful_count: int) -> bool:
    return redone_count >= _MIN_REDONE and redone_count > harmful_count


def _is_checked_skip(facts: Facts, wrong: WrongStart) -> bool:
    start = wrong.start
    span = (start.topic, start.partition, start.logged_offset, wrong.served_offset)
    return wrong.is_loss and is_checked_for_loss(facts, start.group_id, span)


def _list_skips(start: Start) -> Iterator[WrongStart]:
    """Yields a start at each offset that was aborted since the last commit.

    A member that asks after each abort waits for the late marker. So the race can hit only its first abort.
    """
    own = start.commit
    unreadable_count = own.committed_offset - start.logged_offset - (own.record_count or 0)
    for commit, before in zip(start.earlier, [*start.earlier[1:], None]):
        if commit.outcome == "committed":
            return
        is_passed = start.logged_offset < commit.committed_offset <= own.committed_offset
        follows_commit = before is not None and before.outcome == "committed"
        may_have_asked = start.may_have_fetched(commit) or (
            follows_commit and start.may_have_gone_back(commit)
        )
        if is_passed and commit.is_exposed and may_have_asked:
            distance = commit.committed_offset - start.logged_offset
            yield WrongStart(
                start,
                commit.committed_offset,
                commit,
                max(distance - unreadable_count, 0),
                distance,
            )


def _list_repeats(start: Start) -> Iterator[WrongStart]:
    """Yields a start before each of the last commits that the coordinator can have dropped."""
    dropped: list[Commit] = []
    for commit, before in zip(start.earlier, [*start.earlier[1:], None]):
        if commit.outcome == "aborted":
            continue
        if (
            not commit.is_exposed
            or not (start.may_have_fetched(commit) or start.may_have_gone_back(commit))
            or commit.first_offset is None
        ):
            return
        dropped.append(commit)
        if commit.producer_id != dropped[0].producer_id:
            return
        follows_abort = before is not None and before.outcome == "aborted"
        distance = start.logged_offset - commit.first_offset
        if distance > 0 and (follows_abort or len(dropped) <= _MAX_DROPPED_BY_COMMIT):
            count = sum(row.record_count or 0 for row in dropped)
            is_counted = all(row.record_count is not None for row in dropped)
            yield WrongStart(
                start, commit.first_offset, commit, count, count if is_counted else distance
            )


def _match_counts(assessment: Assessment, candidates: Sequence[WrongStart]) -> Iterator[WrongStart]:
    """Yields those that explain the whole deviation of the member's first transaction."""
    if any(imbalance.occasion is Occasion.EVERY_START for imbalance in assessment.imbalances):
        return
    by_txn = group_rows(candidates, lambda row: (row.start.txn_record_offset, row.is_loss))
    for balance in assessment.balances:
        matches: list[WrongStart] = []
        for txn in balance.transactions:
            of_txn = by_txn[txn.record_offset, txn.is_short]
            races = (_list_same_race(candidate, of_txn) for candidate in of_txn)
            race = next((race for race in races if _explains(race, txn, balance.ratio)), [])
            matches += (wrong._replace(outputs=txn.outputs) for wrong in race)
        for is_loss, of_direction in group_rows(matches, attrgetter("is_loss")).items():
            if not _may_fit_by_chance(balance, of_direction, is_loss=is_loss):
                yield from of_direction


def _may_fit_by_chance(balance: Balance, matches: Sequence[WrongStart], *, is_loss: bool) -> bool:
    """Whether the application deviates by itself: in calm times, or at more starts than the race would explain."""
    explained = {wrong.start.txn_record_offset for wrong in matches}
    unexplained = [
        txn
        for txn in balance.transactions
        if txn.is_short == is_loss and txn.record_offset not in explained
        if txn.follows_restart and not (txn.is_first or txn.is_replay)
    ]
    return balance.uneven_share > _MAX_UNEVEN_SHARE or len(unexplained) > len(explained)


def _list_same_race(one: WrongStart, candidates: Sequence[WrongStart]) -> list[WrongStart]:
    """A race hits all partitions of a transaction. Returns its result for each of them."""
    hit = (
        other
        for other in candidates
        if other.raced.producer_id == one.raced.producer_id
        and (other.raced.marker_offset or 0) >= (one.raced.marker_offset or 0)
    )
    by_partition = group_rows(hit, attrgetter("start.topic", "start.partition"))
    return [min(rows, key=attrgetter("raced.record_offset")) for rows in by_partition.values()]


def _explains(race: Sequence[WrongStart], txn: DeviatingTxn, ratio: int) -> bool:
    """If its commit went back, the transaction has left some of the repeats to later ones."""
    left_count = sum(wrong.start.commit.rewound_count or 0 for wrong in race)
    least = (sum(wrong.min_records for wrong in race) - left_count) * ratio
    most = (sum(wrong.max_records for wrong in race) - left_count) * ratio
    if txn.is_short and least < most and txn.abort and len(txn.abort.commits) == len(race):
        # The input has gaps, but the aborted transaction has read at least what it wrote output for.
        least = max(least, txn.abort.records)
    return least <= abs(txn.deviation) <= most


def _match_lower_commits(candidates: Sequence[WrongStart]) -> Iterator[WrongStart]:
    """Yields those whose member committed less than the log had, the lowest first."""
    for wrong in sorted(candidates, key=attrgetter("served_offset")):
        if wrong.served_offset < wrong.start.commit.committed_offset < wrong.start.logged_offset:
            yield wrong._replace(is_lowest=True)


def _compare(facts: Facts, candidates: Sequence[WrongStart]) -> list[_Compared]:
    if not facts.config.pipelines:
        return []
    get_span = attrgetter(
        "start.group_id", "start.topic", "start.partition", "first_offset", "last_offset", "is_loss"
    )
    spans = [(number, *get_span(row)) for number, row in enumerate(candidates)]
    return sorted(facts.select(_COMPARED, spans=spans))


def _match_records(facts: Facts, candidates: Sequence[WrongStart]) -> Iterator[WrongStart]:
    """Yields those whose records a comparison has found to be lost or repeated."""
    pipelines = {entry.key: entry for entry in facts.config.pipelines}
    for comparison in _compare(facts, candidates):
        wrong = candidates[comparison.number]
        entry = pipelines[wrong.start.group_id, comparison.output]
        may_drop = entry.where or entry.deduplicates or not entry.outputs_per_input.min
        is_inside = (
            wrong.first_offset <= comparison.first_offset
            and comparison.last_offset <= wrong.last_offset
        )
        if is_inside and (may_drop or comparison.record_count >= wrong.min_records):
            yield wrong
