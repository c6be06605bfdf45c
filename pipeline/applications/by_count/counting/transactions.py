"""The committed transactions of some groups, each with its new input. Spark computes them once for all rules.

The ledger counts the records between two commits. After a commit that went back, it counts some of them again. Here
each record counts once, so output for a record that was read again shows as a surplus.

In this example, a group reads one partition, and writes one record for each that it reads:

    committed offset   by            lap   position   highest before   new records   output   surplus
    10                 transaction   1     0          0                unknown       10       unknown
    15                 transaction   1     5          0                5             5        0
    12                 transaction   1     2          5                0             2        2
    18                 transaction   1     8          5                3             6        3
    4                  a tool        2     0
    6                  transaction   2     2          0                2             2        0

The first commit does not show where the group began. The third goes back, so only the offsets 15 to 17 are new in the
fourth. The tool's reset is intended, so counting begins again, and the offsets 4 and 5 are new once more.

A name that ends in `record_offset` is a place in `__consumer_offsets`, and gives the order of a group's commits.
Other offsets are those of the input.
"""

from typing import NamedTuple

from pipeline.applications.by_count.counting.profiles import GROUPS
from pipeline.model.query import Query, Span

COUNTED_GROUPS = {"counted_groups": GROUPS["groups"]}
"""The input of `TRANSACTIONS`. All rules pass the same groups, and then select their own."""
IS_COUNTED_COMMIT = "outcome IN ('committed', 'superseded') AND is_carried IS NOT TRUE"
"""A carried commit only repeats one of an earlier night."""
IS_RESET = "NOT (is_transactional OR committed_offset <=> first_offset OR coalesce(group_member_count, 0) > 0)"
"""A reset is a plain commit that moves the offset of a group without known members.

A member's plain commit is no reset. The records that it passes are input of the next transaction of that partition.
"""


class PartitionInput(NamedTuple):
    """What a transaction consumed in one partition.

    Attributes:
        start_offset: Where the input begins that no earlier transaction had committed.
        records: The readable records from there to the committed offset.
        plain_offset: The previous commit, which is higher if a commit outside a transaction came between.
        plain_records: The records up to that offset.
        earlier_offset: Where the input of the partition's previous commit begins.
        earlier_records: Its new records, if the same member has owned the partition all the time.
        earlier_record_offset: The commit before that one.
    """

    topic: str
    partition: int
    start_offset: int
    committed_offset: int
    records: int
    aborted_records: int
    plain_offset: int | None
    plain_records: int
    earlier_offset: int | None
    earlier_records: int | None
    earlier_record_offset: int | None


class _OwnedCommit(NamedTuple):
    """A commit for a partition whose owner is known. `next_record_offset` is the partition's next commit."""

    owner_member_id: str
    topic: str
    partition: int
    committed_offset: int
    record_offset: int
    next_record_offset: int | None
    append_ms: int | None


class _MemberTxn(NamedTuple):
    member_id: str
    record_offset: int
    append_ms: int | None


class _GroupTxn(NamedTuple):
    """The columns of `TRANSACTIONS`. Those without a description are as in `silver.transaction_ledger`.

    Attributes:
        member_id: The owner of its partitions, if that is known.
        input_records: Its new records. If they are unknown, `input_reason` says why.
        assumed_records: The same, but a first commit counts from the start of its log.
        aborted_records: The records of aborted transactions that it moved over.
        early_records: The part of its input that a member had already committed outside a transaction.
        own_records: Its output, if that is known and belongs to this group alone.
        ledger_reason: The ledger's `output_reason`.
        surplus: `own_records` minus `input_records`.
        since_ms: The time of the oldest of the previous commits of its partitions.
        since_record_offset: The oldest of the previous commits of its partitions and of its producer.
        reset_count: The resets of the group before it.
        lacks_start: The ledger begins after the group did.
        is_first_move: It is the first transaction of a lap that moves in one of its partitions.
        follows_reset: It is the first transaction of one of its partitions after a reset.
        follows_skip: A reset that did not go back has begun the lap, and no transaction has moved since.
        is_passed: Later transactions moved on in all its partitions.
        is_rewind: One of its commits goes back.
        is_replay: It goes back, or commits input that a transaction had committed before.
        has_plain_commit: A member's plain commit came before one of its commits, or has superseded one.
        is_restart: The producer's epoch does not follow from its previous transaction, as after InitProducerId.
        restart_record_offset: The producer's last such transaction, which may be this one.
        has_new_owner: One of its partitions had another owner at its previous transaction.
        started_count: The partitions that it is the first to commit after a restart or a change of owner.
        is_handed_over: The next commit comes from another owner, or after a restart.
        previous: The producer's last transaction whose member is known.
    """

    copy: int
    group_id: str
    producer_id: int
    transaction_key: int | None
    transactional_id: str | None
    record_offset: int
    append_ms: int | None
    marker_ms: int | None
    link: str | None
    group_count: int | None
    member_id: str | None
    inputs: list[PartitionInput]
    owned_commits: list[_OwnedCommit]
    input_records: int | None
    input_reason: str | None
    assumed_records: int | None
    retained_input_records: int | None
    aborted_records: int
    early_records: int
    own_records: int | None
    found_output_records: int | None
    ledger_reason: str | None
    surplus: int | None
    since_ms: int
    since_record_offset: int | None
    reset_count: int
    lacks_start: bool
    is_first_move: bool | None
    follows_reset: bool
    follows_skip: bool | None
    is_passed: bool | None
    is_rewind: bool
    is_replay: bool
    has_plain_commit: bool
    is_restart: bool
    restart_record_offset: int | None
    has_new_owner: bool
    started_count: int
    is_handed_over: bool
    previous: _MemberTxn | None


_SELECT_COMMITS = f"""
    SELECT /*+ BROADCAST(chosen) */ *,
        outcome = 'superseded' AND committed_offset <=> lag(
            CASE WHEN outcome = 'committed' THEN if(is_transactional, -1, committed_offset) END
        ) IGNORE NULLS OVER (PARTITION BY copy, group_id, topic, partition ORDER BY record_offset) AS repeats_plain
    FROM {{transaction_input}} LEFT SEMI JOIN {{counted_groups}} AS chosen USING (copy, group_id)
    WHERE {IS_COUNTED_COMMIT}"""
"""An automatic commit can supersede a transactional one that waits for its marker."""

_RESTORE_SUPERSEDED = """
    SELECT copy, group_id, topic, partition, record_offset, append_ms, is_transactional, producer_id, transactional_id,
        transaction_key, marker_offset, committed_offset, rewound_count, retained_count, aborted_count,
        log_start_offset, previous_append_ms, ownership, owner_member_id, is_new_owner, group_member_count,
        if(repeats_plain, 'committed', outcome) AS outcome,
        if(repeats_plain, committed_offset, first_offset) AS first_offset,
        if(repeats_plain, 0, record_count) AS record_count,
        if(repeats_plain, NULL, count_reason) AS count_reason
    FROM {selected}"""
"""A superseded commit still shows how far its transaction came, if it repeats the plain commit before it."""

_CLASSIFY_COMMITS = f"""
    SELECT *,
        {IS_RESET} AS is_reset,
        outcome = 'committed' AND coalesce(record_count, rewound_count) IS NULL AS is_uncounted,
        outcome = 'committed' AND is_transactional AS is_processed
    FROM {{restored}}"""
"""Input is processed when a transaction commits it."""

_NUMBER_LAPS = """
    SELECT *,
        count_if(is_reset OR is_uncounted) OVER of_partition AS lap,
        count_if(is_reset) OVER (PARTITION BY copy, group_id ORDER BY record_offset) AS reset_count,
        lag(if(is_processed OR is_reset, append_ms, NULL)) IGNORE NULLS OVER of_partition AS processed_ms,
        lag(if(is_processed, record_offset, NULL)) IGNORE NULLS OVER of_partition AS processed_record_offset,
        lag(if(is_processed, owner_member_id, NULL)) IGNORE NULLS OVER of_partition AS processed_by,
        lag(if(is_reset, record_offset, NULL)) IGNORE NULLS OVER of_partition AS reset_record_offset,
        lag(if(is_processed OR is_reset OR committed_offset <=> first_offset, NULL, record_offset))
            IGNORE NULLS OVER of_partition AS plain_record_offset,
        lead(is_new_owner) OVER of_partition AS is_last_of_owner,
        lead(record_offset) OVER of_partition AS next_record_offset
    FROM {classified}
    WINDOW of_partition AS (PARTITION BY copy, group_id, topic, partition ORDER BY record_offset)"""
"""A lap is a series of commits that can be counted without a break. A reset or an uncounted commit opens a new one.

Each commit also learns of the last transaction, reset and plain commit of its partition, and of the next commit.
"""

_FIND_POSITIONS = """
    SELECT *,
        sum(if(is_reset, 0, coalesce(record_count, -rewound_count, 0))) OVER in_lap AS position,
        first(struct(is_reset, is_transactional, count_reason, committed_offset, first_offset)) OVER in_lap AS opening
    FROM {numbered}
    WINDOW in_lap AS (PARTITION BY copy, group_id, topic, partition, lap ORDER BY record_offset)"""
"""A position is the number of readable records from the commit that opened the lap. Unlike offsets, it has no gaps."""

_FIND_HIGHEST_POSITIONS = """
    SELECT *,
        greatest(
            max(if(is_processed, position, NULL)) OVER so_far,
            if(opening.is_reset OR opening.is_transactional, 0, NULL)
        ) AS highest_position,
        if(is_uncounted, log_start_offset, greatest(
            max(if(is_processed, committed_offset, NULL)) OVER so_far,
            if(lap = 0, opening.first_offset, opening.committed_offset)
        )) AS start_offset,
        max(if(is_processed, struct(record_offset, position), NULL))
            OVER (PARTITION BY copy, group_id, topic, partition, lap) AS last_processed
    FROM {positioned}
    WINDOW so_far AS (
        PARTITION BY copy, group_id, topic, partition, lap ORDER BY record_offset
        ROWS BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING
    )"""
"""How far earlier transactions had come. That is unknown at first if a member's plain commit has opened the lap."""

_COUNT_NEW_RECORDS = """
    SELECT *,
        CASE
            WHEN is_uncounted OR highest_position IS NULL THEN NULL
            -- The input of a superseded commit counts for the next transaction, if there is one.
            WHEN outcome = 'superseded' THEN if(record_offset < last_processed.record_offset, 0, NULL)
            ELSE greatest(position - highest_position, 0)
        END AS new_records,
        (plain_record_offset > processed_record_offset) IS TRUE OR NOT is_processed AS has_plain_commit,
        greatest(position - record_count - highest_position, 0) AS plain_records,
        lag(struct(first_offset, record_count, processed_record_offset, processed_by))
            OVER (PARTITION BY copy, group_id, topic, partition ORDER BY record_offset) AS earlier
    FROM {with_highest}
    WHERE is_transactional"""
"""Keeps the transactional commits, each with the records beyond the highest position before it."""

_SUM_BY_TRANSACTION = f"""
    SELECT copy, group_id, producer_id, transaction_key,
        max(transactional_id) AS transactional_id,
        min(record_offset) AS record_offset,
        min(append_ms) AS append_ms,
        max(owner_member_id) AS member_id,

        if(count(new_records) = count(*), sum(new_records), NULL) AS input_records,
        max(CASE
            WHEN is_uncounted OR (new_records IS NULL AND NOT is_processed) THEN coalesce(count_reason, 'rewind')
            WHEN new_records IS NULL THEN coalesce(opening.count_reason, 'first_commit')
        END) AS input_reason,
        if(count(records) = count(*), sum(records), NULL) AS assumed_records,
        coalesce(sum(aborted_count), 0) AS aborted_records,
        sum(if(has_plain_commit, plain_records, 0)) AS early_records,

        min(coalesce(processed_ms, previous_append_ms, 0)) AS since_ms,
        min(processed_record_offset) AS processed_record_offset,
        min(earlier.processed_record_offset) AS earlier_record_offset,
        max(reset_count) AS reset_count,
        bool_or(lap = 0) AS lacks_start,
        bool_or(highest_position = 0 AND new_records > 0) AS is_first_move,
        bool_or(reset_record_offset > coalesce(processed_record_offset, -1)) IS TRUE AS follows_reset,
        bool_or(highest_position = 0 AND opening.is_reset AND NOT opening.count_reason <=> 'rewind') AS follows_skip,
        bool_and(last_processed.position > position) AS is_passed,
        bool_or(count_reason = 'rewind') IS TRUE AS is_rewind,
        bool_or(count_reason = 'rewind' OR record_count > new_records) IS TRUE AS is_replay,
        bool_or(has_plain_commit) AS has_plain_commit,
        bool_or(owner_member_id <> processed_by) IS TRUE AS has_new_owner,
        bool_or(is_last_of_owner) IS TRUE AS is_last_of_owner,

        collect_list(struct(
            topic, partition, coalesce(start_offset, 0) AS start_offset, committed_offset, records,
            coalesce(aborted_count, 0) AS aborted_records, first_offset AS plain_offset, plain_records,
            earlier.first_offset AS earlier_offset, earlier.processed_record_offset AS earlier_record_offset,
            if(owner_member_id = processed_by AND processed_by = earlier.processed_by, earlier.record_count, NULL)
                AS earlier_records,
            -- Only `started_count` needs these two.
            processed_record_offset, owner_member_id <> processed_by AS is_new_owner
        )) AS inputs,
        collect_list(if(ownership = 'owned', struct({", ".join(_OwnedCommit._fields)}), NULL)) AS owned_commits
    FROM (SELECT *, if(count_reason = 'first_commit', retained_count, new_records) AS records FROM {{txn_commit}})
    GROUP BY copy, group_id, producer_id, transaction_key, if(transaction_key IS NULL, marker_offset, NULL)"""
"""One row for each transaction and group. Commits without a key belong together if one marker ended them."""

_ADD_OUTPUT = """
    SELECT consumed.*, link, group_count, marker_ms, retained_input_records, found_output_records,
        output_reason AS ledger_reason,
        CASE
            -- The commits that were not read may be those of another group.
            WHEN ledger.input_reason IN ('commits_missing', 'commits_compacted') THEN NULL
            WHEN group_count = 1 THEN output_records
        END AS own_records,
        coalesce(producer_epoch <> lag(marker_epoch) OVER of_producer, member_id IS NULL) AS is_restart
    FROM {consumed} AS consumed
        LEFT JOIN {transaction_ledger} AS ledger USING (copy, group_id, producer_id, transaction_key)
    WINDOW of_producer AS (PARTITION BY copy, group_id, producer_id ORDER BY consumed.record_offset)"""
"""A producer's first transaction counts as a restart only if no member can show a change of owner."""

_FOLLOW_PRODUCERS = """
    SELECT *,
        max(if(is_restart, record_offset, NULL)) OVER of_producer AS restart_record_offset,
        least(processed_record_offset, coalesce(lag(record_offset) OVER of_producer, earlier_record_offset))
            AS since_record_offset,
        is_last_of_owner OR lead(is_restart, 1, false) OVER of_producer AS is_handed_over,
        lag(if(member_id IS NULL, NULL, struct(member_id, record_offset, append_ms)))
            IGNORE NULLS OVER of_producer AS previous
    FROM {with_output}
    WINDOW of_producer AS (PARTITION BY copy, group_id, producer_id ORDER BY record_offset)"""
"""Adds what the same producer did before and after."""

TRANSACTIONS = Query(
    _GroupTxn,
    """
    SELECT *, own_records - input_records AS surplus,
        size(filter(inputs, part -> part.is_new_owner OR part.processed_record_offset < restart_record_offset))
            AS started_count
    FROM {with_neighbours}""",
    views={
        "selected": _SELECT_COMMITS,
        "restored": _RESTORE_SUPERSEDED,
        "classified": _CLASSIFY_COMMITS,
        "numbered": _NUMBER_LAPS,
        "positioned": _FIND_POSITIONS,
        "with_highest": _FIND_HIGHEST_POSITIONS,
        "txn_commit": _COUNT_NEW_RECORDS,
        "consumed": _SUM_BY_TRANSACTION,
        "with_output": _ADD_OUTPUT,
        "with_neighbours": _FOLLOW_PRODUCERS,
    },
    needs=("counted_groups", "transaction_ledger"),
    inputs=COUNTED_GROUPS,
    span=Span.LEDGER,
)
"""Its rows grow with the history, so use it only in `Query.sources`."""
