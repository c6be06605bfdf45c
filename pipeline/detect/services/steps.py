"""The SQL that several rules begin with: the transactions of some groups, each with its new input.

The ledger counts the records between two commits. After a commit that went back, it counts some of them again. Here
each record counts once, so output for a record that was read again shows as a surplus.
"""

STEPS = """
    marked AS (
        SELECT /*+ BROADCAST(chosen) */ *,
            NOT is_transactional AND NOT committed_offset <=> first_offset AS is_reset,
            outcome = 'committed' AND coalesce(record_count, rewound_count) IS NULL AS is_uncounted
        FROM {transaction_input} LEFT SEMI JOIN {groups} AS chosen USING (copy, group_id)
        WHERE outcome IN ('committed', 'superseded') AND is_carried IS NOT TRUE
    ), numbered AS (
        SELECT *, count_if(is_reset OR is_uncounted) OVER of_partition AS lap,
            count_if(is_reset) OVER (PARTITION BY copy, group_id ORDER BY record_offset) AS reset_count,
            lag(if(is_transactional, record_offset, NULL)) OVER of_partition AS previous_record_offset,
            lead(record_offset) OVER of_partition AS next_record_offset,
            lead(is_transactional) OVER of_partition AS is_next_transactional
        FROM marked
        WINDOW of_partition AS (PARTITION BY copy, group_id, topic, partition ORDER BY record_offset)
    ), offset_commit AS (
        SELECT *,
            CASE
                WHEN outcome = 'superseded' THEN if(is_next_transactional, 0, NULL)
                WHEN is_uncounted THEN NULL
                WHEN committed_offset <= highest_offset THEN 0
                WHEN highest_offset IS NULL OR first_offset >= highest_offset THEN record_count
                -- The range begins with records that were read before. Without gaps, the others can be counted.
                WHEN record_count = committed_offset - first_offset THEN committed_offset - highest_offset
            END AS new_records
        FROM (
            SELECT *, max(if(outcome = 'committed', committed_offset, NULL)) OVER (
                PARTITION BY copy, group_id, topic, partition, lap ORDER BY record_offset
                ROWS BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING
            ) AS highest_offset
            FROM numbered
        )
        WHERE is_transactional
    ), consumed AS (
        SELECT copy, group_id, producer_id, transaction_key, min(record_offset) AS record_offset,
            min(append_ms) AS append_ms, max(reset_count) AS reset_count, max(owner_member_id) AS member_id,
            if(count(new_records) = count(*), sum(new_records), NULL) AS input_records,
            max(if(new_records IS NULL, coalesce(count_reason, 'rewind'), NULL)) AS input_reason,
            count_if(count_reason = 'rewind') > 0 AS is_rewind,
            collect_list(struct(previous_record_offset, is_new_owner)) AS commits
        FROM offset_commit
        GROUP BY copy, group_id, producer_id, transaction_key, if(transaction_key IS NULL, marker_offset, NULL)
    ), step AS (
        SELECT *, output_records - input_records AS surplus,
            max(if(is_restart, record_offset, NULL)) OVER of_producer AS restart_offset,
            lag(if(member_id IS NULL, NULL, struct(member_id, record_offset))) IGNORE NULLS OVER of_producer AS previous
        FROM (
            SELECT consumed.*, link, group_count, output_reason, marker_ms,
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
* A reset is a plain commit that moves the offset. Counting begins again there, and after a range that was not counted.
* `surplus` is output minus input. It is null unless both are known, and the output belongs to this group alone.
* `is_restart`: the producer's epoch does not follow from its previous step, as after InitProducerId.
  `restart_offset` is the `record_offset` of the last such step.
* `previous` is the producer's last step whose member is known.
"""
