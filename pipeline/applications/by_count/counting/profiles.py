"""Sums up the ledger for each group. A rule asks for rows only of those groups whose sums leave room for its fault."""

from typing import NamedTuple, Unpack

from pipeline.applications.by_count.counting.kept_ledger import recall_ledger
from pipeline.model.finding import Finding, Place, Statement
from pipeline.model.group_tool import GroupTool
from pipeline.model.keys import GroupKey
from pipeline.model.query import Query, Span
from pipeline.replay.application import COMMITTER_AGGREGATES, ApplicationIndex, Committer
from pipeline.silver.facts import Facts, once_per_input
from schemas.codes import OFFSETS_TOPIC
from schemas.summaries import count_rows

GROUPS = {"groups": "copy int, group_id string"}
"""The input of a query that is about some groups only."""
_MIN_TRANSACTIONS = 5
_ONE_TO_ONE_SHARE = 0.6
_WHOLE_RATIO_SHARE = 0.25


class Profile(NamedTuple):
    """The commits of one group that took effect, and its committed transactions.

    Attributes:
        topic: The first of its input topics in the alphabet.
        first_counted_offset: Its first commit that the rules look at. An incremental audit may have had earlier ones.
        plain_move_count: Plain commits that moved over readable records.
        has_lost_plain_commits: The commit before one of its plain commits was compacted or not read.
        has_members: It had members at one of its commits.
        has_shared_member: Several producers committed the partitions of one member.
        committer: One of its transactional ids, and what its members show.
        unknown_owner_count: Transactional commits whose owner is not known.
        is_overtaken: Its latest commit for some partition is below the log start.
        located_count: Commits that moved, and that point into a part of the log that was read.
        batch_end_count: Those that point at the last record of a batch.
        long_batch_end_count: Those whose batch holds more than one record.
        min_lag: The lowest number of readable records after the latest commit of a partition.
        has_aborted_input: One of its commits moved over records of aborted transactions.
        uncounted_count: Transactions whose input or output is not known, other than by a first commit or a rewind.
        consuming_count: Counted transactions that consumed records.
        balanced_count: Those that wrote as many records as they consumed.
        surplus_count: Counted transactions that wrote more records than they consumed.
        idle_count: Counted transactions that wrote records and consumed none.
        largest_shortfall: The most by which the output of a counted transaction fell short of its input.
        has_output_without_offsets: One of its producers also committed a transaction without any offsets.
        jump_ratio: The least output for each remaining record among the transactions that moved over deleted input.
        steady_ratio: The output for each input record, if it is the same in all counted transactions.
        former_ratio: The output for each offset, if it is the same in enough transactions whose input is all deleted.
        mean_ratio: The output for each input record or deleted offset, apart from takeovers of deleted input.
        has_takeover_of_deleted_input: A new owner's first transaction moved over offsets that are deleted by now.
        whole_ratio_count: Transactions whose output is a multiple of their input.
        has_varied: Its transactions differ in their ratio of output to input, or one of them went back.
    """

    copy: int
    group_id: str
    topic: str

    # Its commits.
    offsets_partition: int
    last_record_offset: int
    first_counted_offset: int | None
    first_ms: int | None
    last_ms: int | None
    transactional_count: int
    plain_move_count: int
    has_lost_plain_commits: bool

    # Who made them.
    has_members: bool
    has_shared_member: bool
    committer: Committer
    last_protocol: str | None
    unknown_owner_count: int

    # Where they point in the input.
    is_overtaken: bool
    located_count: int
    batch_end_count: int
    long_batch_end_count: int
    have_batch_sizes_varied: bool
    min_lag: int | None
    max_lag: int | None
    has_aborted_input: bool

    # The input and output of its transactions.
    uncounted_count: int
    consuming_count: int
    balanced_count: int
    surplus_count: int
    idle_count: int
    largest_shortfall: int
    has_output_without_offsets: bool

    # Their ratios of output to input.
    jump_ratio: float | None
    steady_ratio: float | None
    former_ratio: float | None
    mean_ratio: float | None
    has_takeover_of_deleted_input: bool
    whole_ratio_count: int
    has_varied: bool

    @property
    def key(self) -> GroupKey:
        return GroupKey(self.copy, self.group_id)

    @property
    def tool(self) -> GroupTool:
        return GroupTool(self.group_id, self.last_protocol)

    @property
    def is_streams(self) -> bool:
        """Whether it is a Kafka Streams application, or may be one. That can hold records back in its stores."""
        application = ApplicationIndex([self.committer]).find(self.committer.transactional_id or "")
        return self.committer.is_streams or application.framework.is_streams

    @property
    def is_one_to_one(self) -> bool:
        """Whether the service usually writes one record for each that it consumes."""
        needed = max(_MIN_TRANSACTIONS, _ONE_TO_ONE_SHARE * self.consuming_count)
        return not self.is_streams and self.balanced_count >= needed

    @property
    def usual_ratio(self) -> int:
        """The output for each input record, as far as the totals show it; otherwise 0."""
        if self.is_one_to_one:
            return 1
        if self.whole_ratio_count >= _MIN_TRANSACTIONS:
            return int(self.steady_ratio or 0)
        # What deletes unread input also deletes that of all earlier transactions.
        is_unchanged = not self.consuming_count or self.steady_ratio == self.former_ratio
        return int(self.former_ratio or 0) if is_unchanged and not self.is_streams else 0

    @property
    def may_have_jumped(self) -> bool:
        """Whether a transaction moved over deleted input, and wrote no more than the remaining records give."""
        if self.is_streams:  # Its caches write less for a large batch, so only an exact fit counts.
            return self.jump_ratio == self.usual_ratio
        return self.jump_ratio is not None and self.jump_ratio <= self.usual_ratio

    @property
    def may_deviate(self) -> bool:
        """Whether it may have a usual ratio of output to input, and transactions that do not keep it."""
        has_ratio = self.whole_ratio_count > _WHOLE_RATIO_SHARE * self.consuming_count
        may_relay_aborted = self.has_aborted_input and self.surplus_count > 0
        is_uneven = self.has_varied or self.idle_count > 0 or self.plain_move_count > 0
        # If a plain commit precedes each transaction, the ledger gives these no input, and so shows no ratio.
        may_commit_ahead = self.plain_move_count > 0 and self.idle_count + self.uncounted_count > 0
        return (
            may_relay_aborted or may_commit_ahead or (has_ratio and is_uneven)
        ) and not self.is_streams

    @property
    def may_write_late(self) -> bool:
        """Whether some transactions wrote too little, and others wrote without consuming anything."""
        return self.idle_count > 0 and self.largest_shortfall > 0 and not self.is_streams

    @property
    def may_have_stale_owner(self) -> bool:
        return self.has_shared_member and not self.is_streams

    @property
    def may_omit_offsets(self) -> bool:
        """Whether it may have a steady ratio, and output that was committed without the offsets of its input."""
        return self.has_output_without_offsets and self.whole_ratio_count >= _MIN_TRANSACTIONS

    def cite(self, record_offset: int | None, what: str) -> Place:
        return Place(OFFSETS_TOPIC, self.offsets_partition, record_offset, what)

    def describe(
        self,
        record_count: int | None,
        *,
        is_lower_bound: bool | None = None,
        **statement: Unpack[Statement],
    ) -> Finding:
        """Makes a finding about the group as a whole. Its id names no offset, so retention does not change it."""
        return Finding(
            copy=self.copy,
            group_id=self.group_id,
            topic=self.topic,
            first_timestamp_ms=self.first_ms,
            last_timestamp_ms=self.last_ms,
            record_count=record_count,
            is_lower_bound=is_lower_bound,
            **statement,
        )


_SELECT_COMMITS = """
    SELECT *, if(committed_offset <=> first_offset OR is_carried, NULL, ending_batch_size) AS batch_size
    FROM {input_summary} WHERE outcome IN ('committed', 'superseded')"""
"""Only a commit that moved has a `batch_size`. It is above 0 if the commit points at the last record of a batch."""

_HAS_UNKNOWN_OWNER = """is_transactional AND NOT ownership <=> 'owned' AND NOT ownership <=> 'unowned'
    AND is_carried IS NOT TRUE"""

_SUM_ALIKE_COMMITS = f"""
    SELECT copy, group_id, owner_member_id, topic, transactional_id, ownership, owner_process_id, group_protocol,
        producer_id, max(offsets_partition) AS offsets_partition,
        max(record_offset) AS last_record_offset, min(append_ms) AS first_ms, max(append_ms) AS last_ms,
        min(if(is_carried, NULL, record_offset)) AS first_counted_offset,
        {count_rows("is_transactional")} AS transactional_count,
        {count_rows("NOT is_transactional AND record_count > 0")} AS plain_move_count,
        bool_or(NOT is_transactional AND count_reason IN ('commits_compacted', 'commits_missing')
            AND is_carried IS NOT TRUE) AS has_lost,
        max(group_member_count) > 0 AS has_members,
        {count_rows(_HAS_UNKNOWN_OWNER)} AS unknown_owner_count,
        bool_or(is_latest AND committed_offset BETWEEN 0 AND log_start_offset - 1) AS is_overtaken,
        {count_rows("batch_size IS NOT NULL")} AS located_count, {count_rows("batch_size > 0")} AS batch_end_count,
        {count_rows("batch_size > 1")} AS long_batch_end_count,
        min(if(batch_size > 1, batch_size, NULL)) AS min_batch_size, max(batch_size) AS max_batch_size,
        min(lag_count) AS min_lag, max(lag_count) AS max_lag, max(aborted_count) AS max_aborted
    FROM {{commits}} GROUP BY ALL"""
"""Reduces the commits to few rows. All texts are keys, because with a text among the aggregates, Spark would sort."""

_MARK_PRODUCERS = """
    SELECT *, owner_member_id IS NOT NULL
        AND producer_id <> min(producer_id) OVER (PARTITION BY copy, group_id, owner_member_id) AS is_shared
    FROM {alike} LEFT JOIN (
        SELECT DISTINCT copy, producer_id, true AS omits_offsets FROM {transaction_ledger}
        WHERE outcome = 'committed' AND group_id IS NULL AND input_reason IS NULL
    ) USING (copy, producer_id)"""
"""Marks the further producers of a member, and the producers that also commit transactions without offsets."""

_SUM_COMMITS = f"""
    SELECT copy, group_id, min(topic) AS topic, max(offsets_partition) AS offsets_partition,
        max(last_record_offset) AS last_record_offset, min(first_ms) AS first_ms, max(last_ms) AS last_ms,
        min(first_counted_offset) AS first_counted_offset,
        sum(transactional_count) AS transactional_count, sum(plain_move_count) AS plain_move_count,
        count_if(has_lost) > 0 AS has_lost_plain_commits,
        count_if(has_members) > 0 AS has_members, count_if(is_shared) > 0 AS has_shared_member,
        struct(group_id, {COMMITTER_AGGREGATES}) AS committer,
        max_by(group_protocol, last_record_offset) AS last_protocol,
        sum(unknown_owner_count) AS unknown_owner_count,
        count_if(is_overtaken) > 0 AS is_overtaken, sum(located_count) AS located_count,
        sum(batch_end_count) AS batch_end_count, sum(long_batch_end_count) AS long_batch_end_count,
        coalesce(min(min_batch_size) < max(max_batch_size), false) AS have_batch_sizes_varied,
        min(min_lag) AS min_lag, max(max_lag) AS max_lag, count_if(max_aborted > 0) > 0 AS has_aborted_input,
        count(omits_offsets) > 0 AS has_output_without_offsets
    FROM {{marked}} GROUP BY copy, group_id"""

_MEASURE_TRANSACTIONS = """
    SELECT *, if(group_count = 1, output_records - input_records, NULL) AS surplus,
        try_divide(output_records, if(input_reason = 'first_commit', retained_input_records, input_records)) AS ratio,
        if(input_reason = 'below_log_start' AND retained_input_records = 0 AND first_commit_count = 0,
            try_divide(output_records, deleted_offset_count), NULL) AS deleted_ratio,
        new_owner_count > 0 AND deleted_offset_count > 0 AS is_takeover,
        NOT is_takeover AND first_commit_count = 0 AND output_records IS NOT NULL
            AND retained_input_records IS NOT NULL AS is_typical
    FROM {transaction_ledger} WHERE outcome = 'committed' AND group_id IS NOT NULL"""
"""Compares the output of each transaction with its input. It has a `deleted_ratio` if all that input is deleted."""

_SUM_TRANSACTIONS = f"""
    SELECT copy, group_id,
        count_if(output_records IS NULL OR input_reason NOT IN ('first_commit', 'rewind')) AS uncounted,
        count_if(surplus IS NOT NULL AND input_records > 0) AS consuming,
        count_if(surplus = 0 AND input_records > 0) AS balanced, count_if(surplus > 0) AS in_surplus,
        count_if(surplus > 0 AND input_records = 0) AS idle, min(surplus) AS min_surplus,
        min(if(deleted_offset_count > 0, try_divide(output_records, retained_input_records), NULL)) AS jump_ratio,
        if(min(try_divide(output_records, input_records)) = max(try_divide(output_records, input_records)),
            min(try_divide(output_records, input_records)), NULL) AS steady_ratio,
        if(count(deleted_ratio) >= {_MIN_TRANSACTIONS} AND min(deleted_ratio) = max(deleted_ratio),
            min(deleted_ratio), NULL) AS former_ratio,
        try_divide(sum(output_records) FILTER (WHERE is_typical),
            sum(retained_input_records + deleted_offset_count) FILTER (WHERE is_typical)) AS mean_ratio,
        bool_or(is_takeover) AS has_takeover,
        count_if(ratio >= 1 AND ratio = floor(ratio)) AS whole_ratios,
        min(ratio) < max(ratio) OR bool_or(input_reason = 'rewind') AS has_varied
    FROM {{transactions}} GROUP BY copy, group_id"""

_JOIN_SUMS = """
    SELECT commits.*, coalesce(uncounted, 0) AS uncounted_count, coalesce(consuming, 0) AS consuming_count,
        coalesce(balanced, 0) AS balanced_count, coalesce(in_surplus, 0) AS surplus_count,
        coalesce(idle, 0) AS idle_count, greatest(-min_surplus, 0) AS largest_shortfall,
        jump_ratio, steady_ratio, coalesce(whole_ratios, 0) AS whole_ratio_count,
        former_ratio, mean_ratio, has_takeover IS TRUE AS has_takeover_of_deleted_input,
        has_varied IS TRUE AS has_varied
    FROM {commit_sums} AS commits LEFT JOIN {transaction_sums} USING (copy, group_id)"""
"""A group without transactions gets counts of 0, and no ratios."""

PROFILES = Query(
    Profile,
    _JOIN_SUMS,
    views={
        "commits": _SELECT_COMMITS,
        "alike": _SUM_ALIKE_COMMITS,
        "marked": _MARK_PRODUCERS,
        "commit_sums": _SUM_COMMITS,
        "transactions": _MEASURE_TRANSACTIONS,
        "transaction_sums": _SUM_TRANSACTIONS,
    },
    needs=("transaction_input",),
    span=Span.LEDGER,
)
Profiles = dict[GroupKey, Profile]


@once_per_input
def read_profiles(facts: Facts) -> Profiles:
    """Returns the profile of each copy and group that has committed an offset."""
    profiles = recall_ledger(facts).select(PROFILES)
    return dict(sorted((profile.key, profile) for profile in profiles))
