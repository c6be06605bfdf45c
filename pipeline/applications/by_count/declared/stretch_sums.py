"""Adds up, for each night and declaration, the transactions that cannot be counted one by one.

The input of such a *stretch* lies between the commits that are still known. Its output is what the group's producers
wrote in that night, except for the output of the transactions outside the stretch:

    committed offset   night     input        output   counted
    100                Monday    5            5        alone
    (compacted)        Tuesday                30       in the stretch
    150                Tuesday   100 to 149   18       in the stretch
    160                Tuesday   10           10       in the stretch, because the coordinator's records are gone
    165                Tuesday   5            5        alone

So Tuesday's stretch has consumed 60 records, and written 58. All transactions of a group with `repartitions` are in
stretches, see `repartitioned.py`.
"""

from typing import NamedTuple

from pipeline.applications.by_count.counting.accounts import ACCOUNT_VIEWS, ACCOUNTS, Account
from pipeline.applications.by_count.counting.kept_ledger import LACKS_COMMITS
from pipeline.applications.by_count.counting.transactions import TRANSACTIONS
from pipeline.model.query import Query, Span, format_list
from schemas.applications import InputReason, OutputReason

_COUNTABLE_LATER = (InputReason.NOT_COPIED, InputReason.BEYOND_END, InputReason.INPUT_UNDECIDED)
"""The next night would have counted such a commit, if the cleaner had left it."""
_LACKS_OUTPUT = (OutputReason.UNDECIDED, OutputReason.NOT_COPIED, OutputReason.MARKER_NOT_FOUND)
_UNLINKED = (
    *_LACKS_OUTPUT,
    OutputReason.NOT_LINKED,
    OutputReason.HISTORY_CUT,
    OutputReason.PARTITIONS_UNKNOWN,
)
_ENTRY_INPUTS = {**ACCOUNTS, "repartitions": "copy int, group_id string, number int, topic string"}


class Move(NamedTuple):
    """Consecutive commits of one partition. `records` is None unless the ledger has counted them.

    `first_offset` is None if no earlier commit is known.
    """

    topic: str
    partition: int
    first_offset: int | None
    committed_offset: int
    records: int | None

    @property
    def start_offset(self) -> int:
        """The lowest offset at which it can have begun."""
        return max(self.first_offset or 0, 0)


class StretchOutput(NamedTuple):
    """Records in one partition. Unless `is_own`, no known commit shows for which group their producers work."""

    topic: str
    partition: int
    is_own: bool
    first_offset: int
    last_offset: int
    records: int


class LeftOut(NamedTuple):
    """The known transactions of a stretch that the tally has left out for one reason."""

    is_of_input: bool
    reason: str | None
    transaction_count: int


class StretchSums(NamedTuple):
    """One stretch. The oldest kept night has the number 0, and `record_offset` is the stretch's last commit.

    Attributes:
        compacted_ms: Its last transaction that has lost some of its history.
        unfinished_ms: Its last transaction that is not known to have been read whole.
        lacking_ms: Its first transaction of which some output or marker is known to be missing from the copy.
        has_plain_moves: An offset was moved outside a transaction.
    """

    copy: int
    group_id: str
    number: int
    night: int
    record_offset: int
    since_ms: int
    last_ms: int
    compacted_ms: int | None
    unfinished_ms: int | None
    lacking_ms: int | None
    has_plain_moves: bool
    left_out: list[LeftOut]
    moves: list[Move]
    written: list[StretchOutput] | None

    @property
    def account(self) -> Account:
        return Account(self.copy, self.group_id, self.number)


_FOLLOW_COMMITS = f"""
    SELECT *, min(record_offset) OVER (PARTITION BY copy, group_id, decided_offset) AS entry_offset
    FROM (
        SELECT copy, group_id, topic, partition, record_offset, producer_id, transaction_key, append_ms, is_carried,
            committed_offset, count_reason, outcome, is_transactional,
            if(outcome = 'superseded', 0, coalesce(record_count, -rewound_count)) AS records,
            coalesce(marker_offset, record_offset) AS decided_offset, coalesce(marker_ms, append_ms) AS at_ms,
            (count_reason IN {format_list(LACKS_COMMITS)}) IS TRUE AS follows_hole,
            coalesce(
                first_offset, lag(if(outcome = 'committed', committed_offset, NULL)) IGNORE NULLS OVER of_partition
            ) AS known_offset,
            dense_rank() OVER (PARTITION BY copy, group_id, topic, partition ORDER BY record_offset) AS commit_number
        FROM {{transaction_input}} LEFT SEMI JOIN {{groups}} USING (copy, group_id)
        WHERE outcome IN ('committed', 'superseded')
        WINDOW of_partition AS (PARTITION BY copy, group_id, topic, partition ORDER BY record_offset, is_carried)
    )
    WHERE is_carried IS NOT TRUE"""
"""Gives each commit the last known position before it, and the first commit of its transaction."""

_FIND_PERIODS = """
    SELECT *, lag(until_ms, 1, -1) OVER (PARTITION BY copy, group_id ORDER BY night) AS since_ms
    FROM (
        SELECT copy, group_id, night,
            max(greatest(settled_ms, max(if(decided_offset < end_offset, at_ms, NULL))))
                OVER (PARTITION BY copy, group_id ORDER BY night) AS until_ms
        FROM {nights} LEFT JOIN (SELECT * FROM {commit} WHERE follows_hole) USING (copy, group_id)
        GROUP BY copy, group_id, night, settled_ms
    )"""
"""What was in flight during a copy belongs to the next night. But a stretch cannot end among compacted commits."""

_LIST_ENTRIES = f"""
    SELECT copy, group_id, number, entry_offset, producer_id, transaction_key, append_ms, at_ms, output_reason,
        input_reason IS NOT NULL AS is_of_input, coalesce(input_reason, output_reason) AS reason,
        follows_hole OR (output_reason IN ('not_linked', 'partitions_unknown')) IS TRUE AS has_lost_history,
        output_reason IS NOT NULL OR is_countable_later AS is_unfinished, is_plain_move,
        (
            is_repartitioned OR follows_hole OR input_reason IN {format_list((*LACKS_COMMITS, *_COUNTABLE_LATER))}
            OR ((input_reason IS NULL OR input_reason = '{InputReason.BELOW_LOG_START}')
                AND output_reason IN {format_list(_UNLINKED)})
        ) IS TRUE AS is_in_stretch
    FROM (
        SELECT copy, group_id, entry_offset, max(producer_id) AS producer_id, max(transaction_key) AS transaction_key,
            min(append_ms) AS append_ms, max(at_ms) AS at_ms, bool_or(follows_hole) AS follows_hole,
            bool_or(count_reason IN {format_list(_COUNTABLE_LATER)}) IS TRUE AS is_countable_later,
            bool_or(NOT is_transactional AND committed_offset <> known_offset) IS TRUE AS is_plain_move
        FROM {{commit}} GROUP BY copy, group_id, entry_offset
    ) JOIN {{accounts}} USING (copy, group_id) LEFT JOIN (
        SELECT copy, number, record_offset AS entry_offset, input_reason, output_reason FROM {{account_txn}}
    ) USING (copy, number, entry_offset) LEFT JOIN (
        SELECT DISTINCT copy, number, true AS is_repartitioned FROM {{repartitions}}
    ) USING (copy, number)"""
"""An entry is a known transaction or a plain commit, once for each account."""


class _Entry(NamedTuple):
    copy: int
    group_id: str
    number: int
    entry_offset: int
    producer_id: int | None
    transaction_key: int | None
    append_ms: int
    at_ms: int
    output_reason: str | None
    is_of_input: bool
    reason: str | None
    has_lost_history: bool
    is_unfinished: bool
    is_plain_move: bool
    is_in_stretch: bool


_ENTRIES = Query(
    _Entry,
    _LIST_ENTRIES,
    sources={"group_txn": TRANSACTIONS},
    views={**ACCOUNT_VIEWS, "commit": _FOLLOW_COMMITS},
    needs=(),
    inputs=_ENTRY_INPUTS,
    span=Span.LEDGER,
)

_SELECT_MEMBERS = """
    SELECT * FROM {entry} JOIN {period} USING (copy, group_id)
    WHERE is_in_stretch AND at_ms > since_ms AND at_ms <= until_ms"""

_SUM_MOVES = f"""
    SELECT copy, number, night, collect_list(struct({", ".join(Move._fields)})) AS moves
    FROM (
        SELECT copy, number, night, topic, partition, min_by(known_offset, record_offset) AS first_offset,
            max_by(committed_offset, record_offset) AS committed_offset, sum(records) AS records
        FROM (
            SELECT *, commit_number - row_number() OVER (
                PARTITION BY copy, number, night, topic, partition, records IS NULL ORDER BY record_offset
            ) AS series
            FROM {{commit}} JOIN {{member}} USING (copy, group_id, entry_offset)
        )
        GROUP BY copy, number, night, topic, partition, if(records IS NULL, series, NULL)
    )
    GROUP BY copy, number, night"""
"""All counted commits of a partition are one move. So is each unbroken series of the others."""

_SELECT_OUTPUTS = """
    SELECT copy, group_id, number, producer_id, transaction_key, topic, partition, first_offset, last_offset,
        record_count, marker_ms, committers IS NOT NULL AS is_own
    FROM {transaction_output} JOIN {topics} USING (copy, topic)
        LEFT JOIN (
            SELECT copy, producer_id, collect_set(group_id) AS committers
            FROM {transaction_input} WHERE is_transactional GROUP BY copy, producer_id
        ) USING (copy, producer_id)
        LEFT JOIN (
            SELECT copy, producer_id, transaction_key, collect_set(group_id) AS owners
            FROM {transaction_ledger} WHERE outcome = 'committed' AND (group_id IS NOT NULL OR input_reason IS NULL)
            GROUP BY copy, producer_id, transaction_key
        ) USING (copy, producer_id, transaction_key)
    WHERE outcome = 'committed' AND record_count > 0
        AND array_contains(committers, group_id) IS NOT FALSE AND array_contains(owners, group_id) IS NOT FALSE"""
"""Leaves out the output of other groups, and of transactions that are known to hold no offsets."""

_FIND_NEIGHBOURS = """
    SELECT output.*, linked, latest FROM (
        SELECT output,
            if(transaction_key IS NULL, NULL, max(entry) OVER (PARTITION BY copy, number, producer_id, transaction_key))
                AS linked,
            last(entry, true) OVER (
                PARTITION BY copy, number, producer_id ORDER BY time_ms, output IS NULL ROWS UNBOUNDED PRECEDING
            ) AS latest
        FROM (
            SELECT copy, number, producer_id, transaction_key, marker_ms AS time_ms, struct(*) AS output, NULL AS entry
            FROM {output}
            UNION ALL
            SELECT copy, number, producer_id, transaction_key, append_ms, NULL,
                struct(entry_offset, at_ms, is_in_stretch, transaction_key, output_reason)
            FROM {entry} WHERE producer_id IS NOT NULL
        )
    )
    WHERE output IS NOT NULL"""
"""Gives each output the entry with the same key, and the last entry that its producer began before its marker."""

_ASSIGN_OUTPUTS = """
    SELECT *, CASE
        WHEN linked IS NOT NULL THEN linked
        -- Two keys of the same kind name two transactions.
        WHEN latest.output_reason IS NULL OR (latest.transaction_key < 0) = (transaction_key < 0) THEN NULL
        WHEN marker_ms <= latest.at_ms + :clock_skew_ms AND first_offset = min(first_offset) OVER (
            PARTITION BY copy, number, producer_id, latest.entry_offset, topic, partition
        ) THEN latest
    END AS entry
    FROM {with_neighbours}"""
"""A producer's markers lie between its commit and its next one. This matters only at the edges of a stretch."""

_SUM_OUTPUTS = f"""
    SELECT copy, number, night, collect_list(struct({", ".join(StretchOutput._fields)})) AS written
    FROM (
        SELECT copy, number, night, topic, partition, is_own, min(first_offset) AS first_offset,
            max(last_offset) AS last_offset, sum(record_count) AS records
        FROM {{assigned}} JOIN {{period}} USING (copy, group_id)
        WHERE entry.is_in_stretch IS NOT FALSE AND coalesce(entry.at_ms, marker_ms) BETWEEN since_ms + 1 AND until_ms
        GROUP BY copy, number, night, topic, partition, is_own
    )
    GROUP BY copy, number, night"""

_SUM_MEMBERS = f"""
    SELECT copy, group_id, number, night, since_ms, max(record_offset) AS record_offset, max(last_ms) AS last_ms,
        max(unfinished_ms) AS unfinished_ms, min(lacking_ms) AS lacking_ms, bool_or(has_plain_moves) AS has_plain_moves,
        max(compacted_ms) AS compacted_ms, collect_list(struct({", ".join(LeftOut._fields)})) AS left_out
    FROM (
        SELECT copy, group_id, number, night, since_ms, is_of_input, reason, count(*) AS transaction_count,
            max(if(is_unfinished, at_ms, NULL)) AS unfinished_ms, bool_or(is_plain_move) AS has_plain_moves,
            min(if(output_reason IN {format_list(_LACKS_OUTPUT)}, at_ms, NULL)) AS lacking_ms,
            max(entry_offset) AS record_offset, max(at_ms) AS last_ms,
            max(if(has_lost_history, at_ms, NULL)) AS compacted_ms
        FROM {{member}} GROUP BY copy, group_id, number, night, since_ms, is_of_input, reason
    )
    GROUP BY copy, group_id, number, night, since_ms"""

STRETCH_SUMS = Query(
    StretchSums,
    """SELECT * FROM {member_sums} JOIN {move_sums} USING (copy, number, night)
        LEFT JOIN {output_sums} USING (copy, number, night)""",
    sources={"entry": _ENTRIES},
    views={
        "commit": _FOLLOW_COMMITS,
        "period": _FIND_PERIODS,
        "member": _SELECT_MEMBERS,
        "move_sums": _SUM_MOVES,
        "output": _SELECT_OUTPUTS,
        "with_neighbours": _FIND_NEIGHBOURS,
        "assigned": _ASSIGN_OUTPUTS,
        "output_sums": _SUM_OUTPUTS,
        "member_sums": _SUM_MEMBERS,
    },
    needs=("nights",),
    inputs={
        **_ENTRY_INPUTS,
        "nights": "copy int, group_id string, night int, end_offset bigint, end_ms bigint, settled_ms bigint",
        "topics": "copy int, group_id string, number int, topic string",
    },
    span=Span.LEDGER,
)
"""`nights` says where each night ended in the group's partition of `__consumer_offsets`."""
