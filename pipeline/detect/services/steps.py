"""The SQL that several rules begin with: the transactions of some groups, each with its new input.

The ledger counts the records between two commits. After a commit that went back, it counts some of them again. Here
each record counts once, so output for a record that was read again shows as a surplus.
"""

GROUP_CHANGES = """(
    SELECT copy, group_id, base_offset FROM {group_metadata} JOIN {replica} USING (replica_id) WHERE is_replayed
)"""
"""The offsets of the records that a coordinator writes when the members or assignments of a group change."""

STEPS = """
    marked AS (
        SELECT /*+ BROADCAST(chosen) */ *,
            NOT (is_transactional OR committed_offset <=> first_offset OR coalesce(group_member_count, 0) > 0)
                AS is_reset,
            outcome = 'committed' AND coalesce(record_count, rewound_count) IS NULL AS is_uncounted,
            outcome = 'committed' AND is_transactional AS is_processed
        FROM {transaction_input} LEFT SEMI JOIN {groups} AS chosen USING (copy, group_id)
        WHERE outcome IN ('committed', 'superseded') AND is_carried IS NOT TRUE
    ), numbered AS (
        SELECT *, count_if(is_reset OR is_uncounted) OVER of_partition AS lap,
            count_if(is_reset) OVER (PARTITION BY copy, group_id ORDER BY record_offset) AS reset_count,
            lag(if(is_transactional, record_offset, NULL)) OVER of_partition AS previous_record_offset,
            lag(if(is_processed OR is_reset, append_ms, NULL)) IGNORE NULLS OVER of_partition AS processed_ms,
            lead(record_offset) OVER of_partition AS next_record_offset
        FROM marked
        WINDOW of_partition AS (PARTITION BY copy, group_id, topic, partition ORDER BY record_offset)
    ), placed AS (
        SELECT *,
            sum(if(is_reset, 0, coalesce(record_count, -rewound_count, 0))) OVER in_lap AS position,
            first(struct(is_reset, is_transactional, count_reason)) OVER in_lap AS opening
        FROM numbered
        WINDOW in_lap AS (PARTITION BY copy, group_id, topic, partition, lap ORDER BY record_offset)
    ), offset_commit AS (
        SELECT *,
            CASE
                WHEN is_uncounted OR highest_position IS NULL THEN NULL
                WHEN outcome = 'superseded' THEN if(record_offset < last_processed.record_offset, 0, NULL)
                ELSE greatest(position - highest_position, 0)
            END AS new_records
        FROM (
            SELECT *,
                greatest(
                    max(if(is_processed, position, NULL)) OVER (
                        PARTITION BY copy, group_id, topic, partition, lap ORDER BY record_offset
                        ROWS BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING
                    ),
                    if(opening.is_reset OR opening.is_transactional, 0, NULL)
                ) AS highest_position,
                max(if(is_processed, struct(record_offset, position), NULL))
                    OVER (PARTITION BY copy, group_id, topic, partition, lap) AS last_processed
            FROM placed
        )
        WHERE is_transactional
    ), consumed AS (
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
            collect_list(struct(previous_record_offset, is_new_owner)) AS commits
        FROM offset_commit
        GROUP BY copy, group_id, producer_id, transaction_key, if(transaction_key IS NULL, marker_offset, NULL)
    ), step AS (
        SELECT *, output_records - input_records AS surplus,
            max(if(is_restart, record_offset, NULL)) OVER of_producer AS restart_offset,
            lag(if(member_id IS NULL, NULL, struct(member_id, record_offset))) IGNORE NULLS OVER of_producer AS previous
        FROM (
            SELECT consumed.*, link, group_count, output_reason, marker_ms, retained_input_records,
                found_output_records,
                if(group_count = 1
                    AND NOT coalesce(txn.input_reason IN ('commits_missing', 'commits_compacted'), false),
                    output_records, NULL) AS output_records,
                coalesce(
                    producer_epoch <> lag(marker_epoch) OVER (
                        PARTITION BY copy, group_id, producer_id ORDER BY consumed.record_offset
                    ),
                    member_id IS NULL
                ) AS is_restart
            FROM consumed LEFT JOIN {transaction_ledger} AS txn USING (copy, group_id, producer_id, transaction_key)
        )
        WINDOW of_producer AS (PARTITION BY copy, group_id, producer_id ORDER BY record_offset)
    )"""
"""Common table expressions. The query needs the input `groups`.

`offset_commit` has the transactional commits, and `step` has the committed transactions.
* A reset is a plain commit that moves the offset of a group without known members. Counting begins again there, and
  after a range that was not counted. `position` is the number of records from that beginning to a commit.
* A member's plain commit is no reset. The records that it passes are input of the transaction that passes them next.
* `since_ms` is the time of the commits before the step. `lacks_start`: the ledger begins after the group did.
* `is_first_move`: it is the first counted step that moves in one of its partitions. `follows_skip`: the counting
  there has just begun with a reset that did not go back. `is_passed`: later steps moved on in all its partitions.
* `surplus` is output minus input. It is null unless both are known, and the output belongs to this group alone.
* `is_restart`: the producer's epoch does not follow from its previous step, as after InitProducerId.
  `restart_offset` is the `record_offset` of the last such step.
* `previous` is the producer's last step whose member is known.
"""
