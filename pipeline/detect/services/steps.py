"""The SQL that several rules begin with: the transactions of some groups, each with its new input.

The ledger counts the records between two commits. After a commit that went back, it counts some of them again. Here
each record counts once, so output for a record that was read again shows as a surplus.
"""

GROUP_CHANGES = """(
    SELECT copy, group_id, base_offset FROM {group_metadata} JOIN {replica} USING (replica_id) WHERE is_replayed
)"""
"""The offsets of the records that a coordinator writes when the members or assignments of a group change."""

STEPS = {
    "marked": """
        SELECT /*+ BROADCAST(chosen) */ copy, group_id, topic, partition, record_offset, append_ms, is_transactional,
            producer_id, transactional_id, transaction_key, marker_offset, outcome, first_offset, committed_offset,
            record_count, rewound_count, retained_count, aborted_count, count_reason, log_start_offset,
            previous_append_ms, ownership, owner_member_id, is_new_owner, group_member_count,
            NOT (is_transactional OR committed_offset <=> first_offset OR coalesce(group_member_count, 0) > 0)
                AS is_reset,
            outcome = 'committed' AND coalesce(record_count, rewound_count) IS NULL AS is_uncounted,
            outcome = 'committed' AND is_transactional AS is_processed
        FROM {transaction_input} LEFT SEMI JOIN {groups} AS chosen USING (copy, group_id)
        WHERE outcome IN ('committed', 'superseded') AND is_carried IS NOT TRUE""",
    "numbered": """
        SELECT *, count_if(is_reset OR is_uncounted) OVER of_partition AS lap,
            count_if(is_reset) OVER (PARTITION BY copy, group_id ORDER BY record_offset) AS reset_count,
            lag(if(is_processed OR is_reset, append_ms, NULL)) IGNORE NULLS OVER of_partition AS processed_ms,
            lag(if(is_processed, record_offset, NULL)) IGNORE NULLS OVER of_partition AS processed_offset,
            lag(if(is_processed, owner_member_id, NULL)) IGNORE NULLS OVER of_partition AS processed_by,
            lag(if(is_reset, record_offset, NULL)) IGNORE NULLS OVER of_partition AS reset_offset,
            lag(if(is_processed OR is_reset OR committed_offset <=> first_offset, NULL, record_offset))
                IGNORE NULLS OVER of_partition AS plain_record_offset,
            lead(is_new_owner) OVER of_partition AS is_last_of_owner,
            lead(record_offset) OVER of_partition AS next_record_offset
        FROM {marked}
        WINDOW of_partition AS (PARTITION BY copy, group_id, topic, partition ORDER BY record_offset)""",
    "placed": """
        SELECT *,
            sum(if(is_reset, 0, coalesce(record_count, -rewound_count, 0))) OVER in_lap AS position,
            first(struct(is_reset, is_transactional, count_reason, committed_offset, first_offset)) OVER in_lap
                AS opening
        FROM {numbered}
        WINDOW in_lap AS (PARTITION BY copy, group_id, topic, partition, lap ORDER BY record_offset)""",
    "txn_commit": """
        SELECT *,
            CASE
                WHEN is_uncounted OR highest_position IS NULL THEN NULL
                WHEN outcome = 'superseded' THEN if(record_offset < last_processed.record_offset, 0, NULL)
                ELSE greatest(position - highest_position, 0)
            END AS new_records,
            coalesce(plain_record_offset > processed_offset, false) OR NOT is_processed AS has_plain_commit,
            greatest(position - record_count - highest_position, 0) AS plain_records,
            lag(struct(first_offset, record_count, processed_offset, processed_by))
                OVER (PARTITION BY copy, group_id, topic, partition ORDER BY record_offset) AS earlier
        FROM (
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
            FROM {placed}
            WINDOW so_far AS (
                PARTITION BY copy, group_id, topic, partition, lap ORDER BY record_offset
                ROWS BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING
            )
        )
        WHERE is_transactional""",
    "consumed": """
        SELECT copy, group_id, producer_id, transaction_key, min(record_offset) AS record_offset,
            min(append_ms) AS append_ms, max(reset_count) AS reset_count, max(owner_member_id) AS member_id,
            if(count(new_records) = count(*), sum(new_records), NULL) AS input_records,
            max(CASE
                WHEN is_uncounted OR (new_records IS NULL AND NOT is_processed) THEN coalesce(count_reason, 'rewind')
                WHEN new_records IS NULL THEN coalesce(opening.count_reason, 'first_commit')
            END) AS input_reason,
            min(coalesce(processed_ms, previous_append_ms, 0)) AS since_ms, bool_or(lap = 0) AS lacks_start,
            bool_or(highest_position = 0 AND new_records > 0) AS is_first_move,
            bool_or(highest_position = 0 AND opening.is_reset AND NOT opening.count_reason <=> 'rewind')
                AS follows_skip,
            bool_and(last_processed.position > position) AS is_passed,
            count_if(count_reason = 'rewind') > 0 AS is_rewind,
            if(count(records) = count(*), sum(records), NULL) AS assumed_records,
            coalesce(sum(aborted_count), 0) AS aborted_records, min(processed_offset) AS processed_offset,
            min(earlier.processed_offset) AS earlier_offset,
            sum(if(has_plain_commit, plain_records, 0)) AS early_records, bool_or(has_plain_commit) AS has_plain_commit,
            count_if(reset_offset > coalesce(processed_offset, -1)) > 0 AS follows_reset,
            count_if(count_reason = 'rewind' OR record_count > new_records) > 0 AS is_replay,
            count_if(owner_member_id <> processed_by) > 0 AS has_new_owner,
            count_if(is_last_of_owner) > 0 AS is_last_of_owner,
            collect_list(struct(
                topic, partition, coalesce(start_offset, 0) AS start_offset, committed_offset, records,
                coalesce(aborted_count, 0) AS aborted_records, first_offset AS plain_offset, plain_records,
                earlier.first_offset AS earlier_offset, earlier.processed_offset AS earlier_record_offset,
                if(owner_member_id = processed_by AND processed_by = earlier.processed_by, earlier.record_count, NULL)
                    AS earlier_records,
                processed_offset, owner_member_id <> processed_by AS is_new_owner
            )) AS commits
        FROM (SELECT *, if(count_reason = 'first_commit', retained_count, new_records) AS records FROM {txn_commit})
        GROUP BY copy, group_id, producer_id, transaction_key, if(transaction_key IS NULL, marker_offset, NULL)""",
    "linked": """
        SELECT *, own_records - input_records AS surplus,
            max(if(is_restart, record_offset, NULL)) OVER of_producer AS restart_offset,
            least(processed_offset, coalesce(lag(record_offset) OVER of_producer, earlier_offset)) AS since_offset,
            is_last_of_owner OR lead(is_restart, 1, false) OVER of_producer AS is_handed_over,
            lag(if(member_id IS NULL, NULL, struct(member_id, record_offset, append_ms)))
                IGNORE NULLS OVER of_producer AS previous
        FROM (
            SELECT consumed.*, link, group_count, output_reason AS ledger_reason, marker_ms, retained_input_records,
                found_output_records,
                if(group_count = 1
                    AND NOT coalesce(txn.input_reason IN ('commits_missing', 'commits_compacted'), false),
                    output_records, NULL) AS own_records,
                coalesce(
                    producer_epoch <> lag(marker_epoch) OVER (
                        PARTITION BY copy, group_id, producer_id ORDER BY consumed.record_offset
                    ),
                    member_id IS NULL
                ) AS is_restart
            FROM {consumed} AS consumed
                LEFT JOIN {transaction_ledger} AS txn USING (copy, group_id, producer_id, transaction_key)
        )
        WINDOW of_producer AS (PARTITION BY copy, group_id, producer_id ORDER BY record_offset)""",
    "step": """
        SELECT *, size(filter(commits, part -> part.is_new_owner OR part.processed_offset < restart_offset))
            AS started_count
        FROM {linked}""",
}
"""Views for a query that has the input `groups`.

`txn_commit` has the transactional commits, and `step` has the committed transactions.
* A reset is a plain commit that moves the offset of a group without known members. Counting begins again there, and
  after a range that was not counted. `position` is the number of records from that beginning to a commit.
* A member's plain commit is no reset. The records that it passes are input of the transaction that passes them next.
* `since_ms` is the time of the commits before the step. `lacks_start`: the ledger begins after the group did.
* `is_first_move`: it is the first counted step that moves in one of its partitions. `follows_skip`: the counting
  there has just begun with a reset that did not go back. `is_passed`: later steps moved on in all its partitions.
* `surplus` is output minus input. It is null unless both are known, and the output belongs to this group alone.
* `is_restart`: the producer's epoch does not follow from its previous step, as after InitProducerId.
  `restart_offset` is the `record_offset` of the last such step.
* `assumed_records` is the input if the group began at the start of each log. `balance.py` explains the other columns.
* `since_offset` is the oldest of the previous commits of its partitions and of its producer.
* `previous` is the producer's last step whose member is known.
"""
