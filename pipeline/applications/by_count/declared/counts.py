"""Counts the input and the output of the declared applications."""

from collections import Counter
from collections.abc import Sequence
from typing import NamedTuple

from pipeline.applications.by_count.counting.accounts import (
    ACCOUNT_VIEWS,
    ACCOUNTS,
    SEVERAL_GROUPS,
    Account,
    make_account_inputs,
)
from pipeline.applications.by_count.counting.kept_ledger import LACKS_COMMITS
from pipeline.applications.by_count.counting.profiles import Profile, Profiles
from pipeline.applications.by_count.counting.transactions import (
    IS_COUNTED_COMMIT,
    IS_RESET,
    TRANSACTIONS,
)
from pipeline.applications.by_count.declared.stretch_counts import Passage, measure_deviation
from pipeline.applications.by_count.declared.stretches import Stretch, Subject, count_stretches
from pipeline.model.grouping import group_rows
from pipeline.model.keys import GroupKey
from pipeline.model.query import Query, Span
from pipeline.replay.application import has_repartition_name
from pipeline.settings.applications import CountedApplication
from pipeline.silver.facts import Facts
from pipeline.silver.topic_graph import Detour
from schemas.applications import InputReason, OutputReason

LASTING_REASONS = {InputReason.NOT_COPIED, OutputReason.MARKER_DISPUTED, SEVERAL_GROUPS}
"""These reasons come neither from the age of a transaction nor from the moment of the copy."""
_MIN_MADE_UP = 3
_AT_THE_ENDS = (
    InputReason.FIRST_COMMIT,
    InputReason.UNDECIDED,
    InputReason.BEYOND_END,
    OutputReason.MARKER_NOT_FOUND,
)
"""The reasons of a group's first transactions, and of the newest ones in a copy of a running cluster."""
_AT_THE_EDGES_OF_STRETCHES = (
    *_AT_THE_ENDS,
    OutputReason.NOT_LINKED,
    OutputReason.PARTITIONS_UNKNOWN,
)


class UncountedReason(NamedTuple):
    """Why some transactions were not counted: an `InputReason`, an `OutputReason` or `SEVERAL_GROUPS`."""

    is_of_input: bool
    code: str


class Tally(NamedTuple):
    """The committed transactions of one declaration that were counted, or that were left out for one reason.

    A transaction is short if it wrote less than the declared minimum, and long if it wrote more than the maximum.
    `transactions.py` defines a first move, a skip and a passed transaction.

    Attributes:
        missing_records: Like `extra_records`, it is summed over the periods between resets.
        loose_records: What the same producers wrote to the outputs meanwhile, in transactions without offsets.
        plain_records: The input that members committed outside transactions.
        looped_records: What the transactions wrote to the group's own inputs, unless these are declared outputs.
        side_records: What they wrote to all topics that are not declared outputs.
        short_since_ms: When the input of the first short transaction was still uncommitted.
        long_until_ms: When the last long transaction ended.
        has_spare: A transaction wrote more than the minimum.
        made_up_count: There are at least so many short transactions, and so many that wrote more than the minimum.
        diverted_shortfall: The shortfall before the first declared output, as far as other topics got records instead.
        retained_surplus: The output above the minimum for all input that the log still has.
        lag_count: The readable records after the group's latest commits, if they are known.
        topic_counts: The records that the group consumed from each of its input topics.
    """

    copy: int
    group_id: str
    number: int
    is_of_input: bool
    reason: str | None
    transaction_count: int
    input_records: int | None
    output_records: int | None
    missing_records: int | None
    extra_records: int | None
    short_record_offset: int | None
    long_record_offset: int | None
    first_ms: int | None
    last_ms: int | None
    later_count: int
    loose_records: int
    reset_count: int
    plain_records: int
    compacted_count: int
    missing_count: int
    looped_records: int
    side_records: int
    short_since_ms: int | None
    short_until_ms: int | None
    has_spare: bool | None
    lacks_start: bool
    first_move_shortfall: int
    diverted_shortfall: int
    skip_surplus: int
    passed_surplus: int
    retained_surplus: int | None
    lag_count: int | None
    topic_counts: list[int] | None
    made_up_count: int = 0
    long_until_ms: int | None = None

    @property
    def account(self) -> Account:
        return Account(self.copy, self.group_id, self.number)

    @property
    def has_short(self) -> bool:
        return self.short_since_ms is not None


_VIEWS = {
    **ACCOUNT_VIEWS,
    "looped": """
        SELECT copy, number, producer_id, transaction_key, sum(output.record_count) AS looped_records,
            max(count_reason) AS looped_reason
        FROM {transaction_output} AS output JOIN {loops} USING (copy, topic)
        GROUP BY ALL""",
    "judged": """
        SELECT copy, number, group_id, producer_id, record_offset, append_ms, marker_ms, reset_count, input_records,
            output_records, input_records * min_outputs AS least_records,
            input_records * max_outputs AS most_records, input_reason IS NOT NULL AS is_of_input,
            since_ms, lacks_start, is_first_move, follows_skip, is_passed,
            coalesce(looped_records, 0) AS looped_records,
            coalesce(found_output_records, 0) - output_records AS side_records,
            output_records - retained_input_records * min_outputs AS retained_surplus,
            coalesce(input_reason, output_reason, if(min_outputs > 0, looped_reason, NULL)) AS reason
        FROM {account_txn}
            LEFT JOIN {looped} USING (copy, number, producer_id, transaction_key)""",
    "compared": """
        SELECT *, greatest(least_records - output_records, 0) AS shortfall,
            greatest(output_records - most_records, 0) AS surplus,
            greatest(sum(least_records - output_records) OVER period, 0) AS period_shortfall,
            greatest(sum(output_records - most_records) OVER period, 0) AS period_surplus,
            record_offset = min(record_offset) OVER period AS begins_period
        FROM (
            SELECT *, max(if(reason IS NULL, record_offset, NULL)) OVER declaration AS last_counted_offset,
                min(if(output_records > 0, record_offset, NULL)) OVER declaration AS first_output_offset
            FROM {judged} WINDOW declaration AS (PARTITION BY copy, number)
        )
        WINDOW period AS (PARTITION BY copy, number, is_of_input, reason, reset_count)""",
    "tally": """
        SELECT copy, number, group_id, is_of_input, reason, count(*) AS transaction_count,
            sum(input_records) AS input_records, sum(output_records) AS output_records,
            sum(if(begins_period, period_shortfall, 0)) AS missing_records,
            sum(if(begins_period, period_surplus, 0)) AS extra_records,
            max(if(period_shortfall > 0 AND shortfall > 0, record_offset, NULL)) AS short_record_offset,
            max(if(period_surplus > 0 AND surplus > 0, record_offset, NULL)) AS long_record_offset,
            min(append_ms) AS first_ms, max(coalesce(marker_ms, append_ms)) AS last_ms,
            count_if(record_offset > last_counted_offset) AS later_count, collect_set(producer_id) AS producers,
            sum(looped_records) AS looped_records, sum(side_records) AS side_records,
            min(if(shortfall > 0, since_ms, NULL)) AS short_since_ms,
            max(if(shortfall > 0, coalesce(marker_ms, append_ms), NULL)) AS short_until_ms,
            max(if(surplus > 0, coalesce(marker_ms, append_ms), NULL)) AS long_until_ms,
            bool_or(output_records > least_records) AS has_spare, bool_or(lacks_start) AS lacks_start,
            least(count_if(shortfall > 0), count_if(output_records > least_records)) AS made_up_count,
            sum(if(is_first_move, shortfall, 0)) AS first_move_shortfall,
            sum(if(record_offset < first_output_offset, least(shortfall, side_records), 0)) AS diverted_shortfall,
            sum(if(follows_skip, surplus, 0)) AS skip_surplus, sum(if(is_passed, surplus, 0)) AS passed_surplus,
            if(count(retained_surplus) = count(*), sum(retained_surplus), NULL) AS retained_surplus
        FROM {compared} GROUP BY copy, number, group_id, is_of_input, reason""",
    "loose": """
        SELECT copy, number, sum(records) AS records
        FROM {written}
            JOIN (
                SELECT copy, number, first_ms, last_ms, explode(producers) AS producer_id
                FROM {tally} WHERE reason IS NULL
            ) USING (copy, number, producer_id)
            LEFT SEMI JOIN (
                SELECT * FROM {transaction_ledger}
                WHERE group_id IS NULL AND input_reason IS NULL AND outcome = 'committed'
            ) USING (copy, producer_id, transaction_key)
        WHERE written_ms BETWEEN first_ms AND last_ms
        GROUP BY copy, number""",
    "unclaimed": f"""
        -- These transactions wrote to a declared output, but nothing shows any more whose offsets they held.
        SELECT copy, number, count_if(input_reason = '{InputReason.COMMITS_COMPACTED}') AS compacted,
            count_if(input_reason = '{InputReason.COMMITS_MISSING}') AS missing
        FROM {{written}} JOIN {{transaction_ledger}} USING (copy, producer_id, transaction_key)
        WHERE group_id IS NULL AND outcome = 'committed' AND records > 0 GROUP BY copy, number""",
    "plain": f"""
        SELECT copy, group_id, count_if({IS_RESET}) AS resets,
            sum(if(group_member_count > 0, record_count, 0)) AS records
        FROM {{transaction_input}} LEFT SEMI JOIN {{groups}} USING (copy, group_id)
        WHERE {IS_COUNTED_COMMIT} AND NOT is_transactional AND first_offset IS NOT NULL GROUP BY copy, group_id""",
    "waiting": """
        SELECT copy, number, if(count(lag_count) = count(*), sum(lag_count), NULL) AS lag_count,
            collect_list(coalesce(record_count, 0)) AS topic_counts
        FROM {group_topic} JOIN {accounts} USING (copy, group_id) WHERE role = 'input' GROUP BY ALL""",
}
_TALLIES = Query(
    Tally,
    """
    SELECT tally.*, coalesce(loose.records, 0) AS loose_records, coalesce(resets, 0) AS reset_count,
        coalesce(plain.records, 0) AS plain_records, coalesce(compacted, 0) AS compacted_count,
        coalesce(missing, 0) AS missing_count, lag_count, topic_counts
    FROM {tally} AS tally LEFT JOIN {loose} AS loose USING (copy, number) LEFT JOIN {unclaimed} USING (copy, number)
        LEFT JOIN {plain} AS plain USING (copy, group_id) LEFT JOIN {waiting} USING (copy, number)""",
    sources={"group_txn": TRANSACTIONS},
    views=_VIEWS,
    needs=("groups", "transaction_ledger"),
    inputs={**ACCOUNTS, "loops": "copy int, number int, topic string"},
    span=Span.LEDGER,
)


class DeclaredCount(NamedTuple):
    """What is known of one declared application in one copy.

    Attributes:
        detours: Its undeclared topics through which records can still reach the declared ones.
        tally: The sums of the counted transactions; None if there are none.
        left_out: The number of other committed transactions, by reason. It includes those that wrote to the outputs and
            whose commits are gone.
        later_count: How many of those follow the last counted one.
        initial_surplus: The `retained_surplus` of the group's first commits. None if the counting begins later.
        stretches: What could only be counted as a whole. `left_out` does not repeat their transactions.
        passage: None unless its source is held against its sink. Then it has only stretches, and no tally.
    """

    account: Account
    declaration: CountedApplication
    profile: Profile
    detours: dict[str, Detour]
    tally: Tally | None
    left_out: Counter[UncountedReason]
    later_count: int
    initial_surplus: int | None
    stretches: Sequence[Stretch] = ()
    passage: Passage | None = None

    @property
    def counted_stretches(self) -> list[Stretch]:
        return [stretch for stretch in self.stretches if not stretch.obstacles]

    @property
    def is_made_up(self) -> bool:
        """Whether it has stretches, and the total of these and of the single transactions is right."""
        stretches = self.counted_stretches
        consumed = sum(stretch.input_records for stretch in stretches)
        written = sum(stretch.output_records for stretch in stretches)
        looped = 0
        if tally := self.tally:
            if tally.missing_records and tally.extra_records:
                return False  # The two sides of a reset do not make up for each other.
            consumed += tally.input_records or 0
            written += tally.output_records or 0
            looped = tally.looped_records
        return bool(stretches) and not measure_deviation(
            self.declaration, consumed, written, looped
        )

    @property
    def may_delay_output(self) -> bool:
        """Whether it is usual for this application that output comes before or after the commit of its input."""
        is_uneven = self.tally is not None and self.tally.made_up_count >= _MIN_MADE_UP
        return is_uneven or bool(self.detours) or self.profile.is_streams

    @property
    def deviating_stretches(self) -> list[Stretch]:
        if self.passage or (self.is_made_up and self.may_delay_output):
            return []
        return [stretch for stretch in self.stretches if stretch.deviation]

    @property
    def extra_records(self) -> int:
        if self.tally is None or self.is_made_up:
            return 0
        return self.tally.extra_records or 0

    @property
    def missing_records(self) -> int:
        """A record that comes back to the group through a repartition or retry topic need not give output twice."""
        tally = self.tally
        if tally is None or self.is_made_up:
            return 0
        consumed = (tally.input_records or 0) - tally.looped_records
        written = tally.output_records or 0
        deviation = measure_deviation(self.declaration, consumed, written, looped=0)
        if tally.looped_records and not deviation:
            return 0
        return tally.missing_records or 0

    @property
    def may_deviate(self) -> bool:
        """Whether its sums are wrong, or its first transactions wrote too little."""
        if self.tally is None:
            return False
        begins_short = (self.initial_surplus or 0) < 0
        return bool(self.missing_records or self.extra_records or begins_short)

    @property
    def may_hold_records(self) -> bool:
        """Whether any number of records may wait within the application, in its stores or its own inputs."""
        tally = self.tally
        if tally is None:
            return self.profile.is_streams or self.passage is not None
        # A dead letter does not come back, so it makes no later transaction long.
        is_delayed = tally.has_short and tally.has_spare
        may_have_store = (
            self.profile.is_streams or is_delayed or Detour.STORE in self.detours.values()
        )
        return bool(tally.looped_records or (tally.side_records and may_have_store))


def count_declarations(
    facts: Facts, profiles: Profiles, counted_groups: Sequence[GroupKey]
) -> list[DeclaredCount]:
    """Returns a count for each declaration and each copy that holds its group."""
    declarations = facts.config.counted_applications
    by_group = group_rows(profiles.values(), lambda profile: profile.group_id)
    accounts = {
        Account(*profile.key, number): profile
        for number, declaration in enumerate(declarations)
        for profile in by_group[declaration.group]
    }
    transactional = [
        account for account, profile in accounts.items() if profile.transactional_count
    ]
    detours = {account: _find_detours(facts, account) for account in transactional}
    loops = [
        (account.copy, account.number, topic)
        for account in transactional
        for topic, detour in detours[account].items()
        if detour is Detour.LOOP
    ]
    inputs = make_account_inputs(declarations, transactional, counted_groups)
    tallies = group_rows(facts.select(_TALLIES, loops=loops, **inputs), lambda tally: tally.account)
    counts = [
        DeclaredCount(
            account=account,
            declaration=declarations[account.number],
            profile=profile,
            detours=detours.get(account, {}),
            tally=next((tally for tally in tallies[account] if tally.reason is None), None),
            left_out=_count_left_out(tallies[account]),
            later_count=sum(tally.later_count for tally in tallies[account]),
            initial_surplus=_find_initial_surplus(tallies[account]),
        )
        for account, profile in accounts.items()
    ]
    cut_topics = {
        (log.copy, log.topic) for log in facts.replayed_logs.values() if log.history_start_offset
    }
    subjects = {}
    for count in counts:
        subject = _describe_subject(facts, count, cut_topics)
        if subject.is_repartitioned or _may_have_stretches(count):
            subjects[count.account] = subject
    stretches, passages = count_stretches(facts, subjects, counted_groups)
    return [
        _add_stretches(count, stretches.get(count.account, []), passages.get(count.account))
        for count in counts
    ]


def list_absent_outputs(facts: Facts, count: DeclaredCount) -> list[str]:
    """A misspelt topic holds no output, which must not be taken for a loss."""
    topics = {replica.topic for replica in facts.replicas if replica.copy == count.account.copy}
    return [topic for topic in count.declaration.outputs if topic not in topics]


def _may_have_stretches(count: DeclaredCount) -> bool:
    if not count.profile.transactional_count:
        return False
    has_uncounted = any(reason.code != InputReason.FIRST_COMMIT for reason in count.left_out)
    return has_uncounted or count.profile.has_lost_plain_commits


def _describe_subject(
    facts: Facts, count: DeclaredCount, cut_topics: set[tuple[int, str]]
) -> Subject:
    """Without a minimum, nothing has to arrive, so the single transactions are enough."""
    copy, group, _ = count.account
    loops = [topic for topic, detour in count.detours.items() if detour is Detour.LOOP]
    is_purged = any(
        (copy, topic) in cut_topics
        and (count.profile.is_streams or has_repartition_name(group, topic))
        for topic in loops
    )
    undeclared = facts.get_topic_graph(copy).get_outputs(group) - set(count.declaration.outputs)
    return Subject(
        offsets_partition=count.profile.offsets_partition,
        loops=loops,
        has_loose_output=bool(count.tally and count.tally.loose_records),
        is_repartitioned=is_purged and count.declaration.outputs_per_input.min > 0,
        has_other_sinks=any(
            count.detours.get(topic) not in (Detour.LOOP, Detour.STORE) for topic in undeclared
        ),
    )


def _add_stretches(
    count: DeclaredCount, candidates: Sequence[Stretch], passage: Passage | None
) -> DeclaredCount:
    if passage:
        lasting = {
            reason: total
            for reason, total in count.left_out.items()
            if reason.code in LASTING_REASONS
        }
        return count._replace(
            tally=None,
            left_out=Counter(lasting),
            later_count=0,
            stretches=candidates,
            passage=passage,
        )
    stretches = list(filter(_says_more, candidates))
    if not stretches:
        return count
    # A transaction that lacks commits always lies in a stretch, also if only its output is known.
    left_out = Counter(
        {
            reason: total
            for reason, total in count.left_out.items()
            if reason.code not in LACKS_COMMITS
        }
    )
    for stretch in stretches:
        for part in stretch.sums.left_out:
            if part.reason:
                left_out[UncountedReason(part.is_of_input, part.reason)] -= part.transaction_count
    left_out = +left_out
    unexpected_count = sum(
        total for reason, total in left_out.items() if reason.code not in _AT_THE_EDGES_OF_STRETCHES
    )
    return count._replace(
        stretches=stretches, left_out=left_out, later_count=min(count.later_count, unexpected_count)
    )


def _says_more(stretch: Stretch) -> bool:
    """Whether a stretch says more than the reasons of its single transactions."""
    if stretch.fits or not stretch.obstacles or not stretch.is_new:
        return True
    follows_earlier_night = stretch.sums.night > 0
    return follows_earlier_night and stretch.sums.compacted_ms is not None


def _find_detours(facts: Facts, account: Account) -> dict[str, Detour]:
    outputs = facts.config.counted_applications[account.number].outputs
    graph = facts.get_topic_graph(account.copy)
    detours = graph.find_detours(account.group_id, outputs)
    # After a purge and a compaction, only its name may show that the group writes a topic.
    for topic in sorted(graph.get_inputs(account.group_id)):
        if has_repartition_name(account.group_id, topic):
            detours[topic] = Detour.LOOP
    return {topic: detour for topic, detour in detours.items() if topic not in outputs}


def _count_left_out(tallies: Sequence[Tally]) -> Counter[UncountedReason]:
    left_out: Counter[UncountedReason] = Counter()
    for tally in tallies:
        if tally.reason:
            left_out[UncountedReason(tally.is_of_input, tally.reason)] = tally.transaction_count
    if tallies:
        # All tallies of an account repeat these two numbers.
        compacted = UncountedReason(is_of_input=True, code=InputReason.COMMITS_COMPACTED)
        missing = UncountedReason(is_of_input=True, code=InputReason.COMMITS_MISSING)
        left_out += Counter(
            {compacted: tallies[0].compacted_count, missing: tallies[0].missing_count}
        )
    return left_out


def _find_initial_surplus(tallies: Sequence[Tally]) -> int | None:
    has_gaps = any(reason.code not in _AT_THE_ENDS for reason in _count_left_out(tallies))
    if has_gaps or any(tally.lacks_start for tally in tallies):
        return None
    for tally in tallies:
        if tally.reason == InputReason.FIRST_COMMIT:
            return tally.retained_surplus
    return 0
