"""Finds the batches that are not their producer's plain next step, by window functions over sequences and epochs.

The rule is one query, which `sequence_events` runs. A moving frame has to end at the current row: one that
looks ahead is quadratic, and a producer's batches after its last irregular one are not passed in.

Kinds of an irregular step:

* `epoch_regressed`: data with an epoch below one that the producer's data or markers had before.
* `first`: the producer's first data, not at sequence 0.
* `gap`: in the highest epoch, beyond the next sequence. `bump_not_zero`: a higher epoch, not at sequence 0.
* `exact`, `overlap`, `reset`: in the highest epoch, at or below the highest sequence. An earlier batch has the same
  sequences, some of them, or none.

A *life* of an epoch begins with a step back to sequence 0 that has other bytes than the last batch at 0. Up to 2.3 a
broker forgets a producer whose batches were deleted, and the client begins at 0 again in the same epoch (KAFKA-5793,
KAFKA-7190). The deleted batches may still stand in the file, so only batches of one life can repeat each other.

Source: `ProducerStateManager`, `ProducerAppendInfo`, `DefaultRecordBatch.incrementSequence`; KIP-98, KIP-360.

The detectors read the result as `silver.sequence_event`. For a duplicate, the next step is
`pipeline/detect/duplicate_batch.py`.
"""

from schemas.codes import MAX_SEQUENCE

_WRAP = MAX_SEQUENCE + 1
_PRODUCER = "PARTITION BY replica_id, producer_id"
_ORDER = "ORDER BY base_offset"
_BEFORE = f"{_ORDER} ROWS BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING"
_SO_FAR = f"{_ORDER} ROWS BETWEEN UNBOUNDED PRECEDING AND CURRENT ROW"
_WHOLE = f"{_ORDER} ROWS BETWEEN UNBOUNDED PRECEDING AND UNBOUNDED FOLLOWING"
_EPOCH = f"{_PRODUCER}, producer_epoch"
_REPEAT_SIZE = """IF(step IN ('back', 'epoch_regressed') AND last_sequence IS NOT NULL,
    SHIFTLEFT(1L, 4 * LENGTH(HEX(GREATEST(last_sequence - first_sequence, 0)))), NULL)"""
"""For a batch that may repeat others: the number of its records, rounded up to 16, 256, 4096 and so on."""

END_SEQUENCE = (
    f"CASE WHEN base_sequence >= 0 THEN (last_offset - base_offset + base_sequence) % {_WRAP} END"
)
"""The sequence number of the last record of a batch (Kafka: `DefaultRecordBatch.lastSequence`)."""
BATCH_COLUMNS = (
    "producer_id",
    "producer_epoch",
    "base_offset",
    "last_offset",
    "base_sequence",
    "is_control",
    "is_transactional",
    "partition_leader_epoch",
    "max_timestamp_ms",
    "crc",
)
REPLICA_COLUMNS = ("replica_id", "history_start_offset", "is_offsets")
CARRIED = "/* carried */"
"""Marks where a step and the batches that it overlaps can keep further columns."""

SEQUENCE_VIEWS = {
    "with_previous": f"""
        SELECT *, {END_SEQUENCE} AS end_sequence,
            MAX(producer_epoch) OVER ({_PRODUCER} {_BEFORE}) AS previous_epoch,
            LAST(CASE WHEN NOT is_control THEN
                STRUCT(last_offset, partition_leader_epoch, producer_epoch, {END_SEQUENCE} AS end_sequence)
            END) IGNORE NULLS OVER ({_PRODUCER} {_BEFORE}) AS previous
        FROM {{batches}}""",
    "data_batch": """
        SELECT *, previous.last_offset AS previous_offset, previous.partition_leader_epoch AS previous_leader_epoch,
            IF(producer_epoch = previous.producer_epoch, previous.end_sequence, NULL) AS previous_end
        FROM {with_previous} WHERE NOT is_control""",
    "with_wrap": f"""
        -- Between two batches the nearer way counts. Only 2147483647 wraps to 0, where a producer also starts anew.
        SELECT *,
            CASE WHEN end_sequence < base_sequence THEN 1 ELSE 0 END AS wrap_inside,
            CASE WHEN base_sequence = 0 AND previous_end = {MAX_SEQUENCE} THEN 1
                WHEN base_sequence > 0 AND previous_end - base_sequence > {_WRAP // 2} THEN 1
                WHEN base_sequence - previous_end > {_WRAP // 2} THEN -1
                ELSE 0 END AS wrap_between
        FROM {{data_batch}}""",
    "with_counted_wrap": f"""
        -- Only a producer that has wrapped can step back over the wrap.
        SELECT *,
            CASE WHEN wrap_between > 0 OR MAX(wrap_inside > 0 OR wrap_between > 0) OVER ({_PRODUCER} {_BEFORE})
                THEN wrap_between ELSE 0 END + wrap_inside AS wraps
        FROM {{with_wrap}}""",
    "unwrapped": f"""
        SELECT *,
            base_sequence + (SUM(wraps) OVER ({_PRODUCER} {_SO_FAR}) - wrap_inside) * {_WRAP} AS first_sequence,
            end_sequence + SUM(wraps) OVER ({_PRODUCER} {_SO_FAR}) * {_WRAP} AS last_sequence
        FROM {{with_counted_wrap}}""",
    "with_reached": f"""
        -- Of the earlier batches in the highest epoch: the highest sequence, and the last batch at sequence 0.
        SELECT *,
            MAX(IF(producer_epoch IS NULL, NULL, STRUCT(producer_epoch AS epoch, last_sequence AS sequence)))
                OVER ({_PRODUCER} {_BEFORE}) AS reached,
            MAX(IF(base_sequence = 0, STRUCT(producer_epoch, base_offset, first_sequence, last_sequence, crc), NULL))
                OVER ({_PRODUCER} {_BEFORE}) AS last_start
        FROM {{unwrapped}}""",
    "with_step": """
        SELECT *,
            CASE WHEN base_offset < history_start_offset THEN NULL
                WHEN producer_epoch < previous_epoch THEN 'epoch_regressed'
                WHEN is_offsets OR base_sequence < 0 THEN NULL
                WHEN reached.epoch IS NULL AND base_sequence > 0 THEN 'first'
                WHEN producer_epoch = reached.epoch AND first_sequence <= reached.sequence THEN 'back'
                -- A hole between the two batches (damage, cleaning) may hold what seems to be missing.
                WHEN COALESCE(previous_offset, -1) < history_start_offset THEN NULL
                WHEN producer_epoch = reached.epoch AND first_sequence > reached.sequence + 1 THEN 'gap'
                WHEN producer_epoch > reached.epoch AND base_sequence > 0 THEN 'bump_not_zero'
            END AS step,
            producer_epoch = last_start.producer_epoch AND first_sequence = last_start.first_sequence
                AND last_sequence <=> last_start.last_sequence AND crc <=> last_start.crc AS has_same_bytes
        FROM {with_reached}""",
    "with_life": f"""
        SELECT *,
            COUNT(CASE WHEN step = 'back' AND base_sequence = 0 AND has_same_bytes IS NOT TRUE THEN 1 END)
                OVER ({_EPOCH} {_SO_FAR}) AS life,
            MAX(first_sequence = 0 AND base_offset >= history_start_offset)
                OVER ({_EPOCH} {_BEFORE}) AS has_first_batch,
            CEIL(AVG(last_sequence - first_sequence + 1) OVER ({_EPOCH} {_WHOLE})) AS mean_size,
            COLLECT_SET({_REPEAT_SIZE}) OVER ({_EPOCH} {_WHOLE}) AS repeat_sizes
        FROM {{with_step}}""",
    "with_original": f"""
        -- A batch that came again many times is compared with its first copy only.
        SELECT *,
            base_offset = MIN(IF(base_offset >= history_start_offset AND NOT is_offsets, base_offset, NULL))
                OVER ({_EPOCH}, life, first_sequence, last_sequence) AS is_original
        FROM {{with_life}}""",
    "with_places": f"""
        -- Without blocks of sequences, the comparison would be quadratic. A step is placed in the block in which it
        -- begins, and an original in each block in which an overlapping step can begin. Small steps get small blocks,
        -- which hold few originals. No block is smaller than the mean batch, so most originals are in few blocks.
        SELECT *, IF({_REPEAT_SIZE} IS NULL, NULL, GREATEST({_REPEAT_SIZE}, mean_size)) AS own_size,
            FLATTEN(TRANSFORM(
                ARRAY_DISTINCT(TRANSFORM(repeat_sizes, size -> GREATEST(size, mean_size))),
                size -> TRANSFORM(
                    SEQUENCE((first_sequence - size + 1) DIV size, last_sequence DIV size),
                    block -> STRUCT(size AS size, block AS block, 0 AS is_step)
                )
            )) AS places
        FROM {{with_original}}""",
    "in_block": """
        SELECT * FROM {with_places} LATERAL VIEW INLINE(CONCAT(
            IF(is_original AND last_sequence IS NOT NULL, places, ARRAY()),
            IF(step IS NULL, ARRAY(),
                ARRAY(STRUCT(own_size AS size, first_sequence DIV own_size AS block, 1 AS is_step)))
        )) AS block_size, block, is_step""",
    "with_block": f"""
        -- The frame of a step has the originals of its block, and that of an original is empty.
        -- A join would do the same, but Spark would plan and compute all the windows above for each of its sides.
        SELECT *,
            COLLECT_LIST(STRUCT(base_offset, first_sequence, last_sequence {CARRIED})) OVER (
                {_EPOCH}, life, block_size, block
                ORDER BY is_step RANGE BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING
            ) AS originals
        FROM {{in_block}}""",
    "compared": """
        SELECT *,
            FILTER(originals, earlier -> earlier.base_offset < base_offset
                AND earlier.first_sequence <= last_sequence AND earlier.last_sequence >= first_sequence) AS overlapped
        FROM {with_block} WHERE is_step = 1""",
    "with_repeat": """
        SELECT *,
            ARRAY_MIN(overlapped.base_offset) AS overlap_offset,
            ARRAY_MIN(FILTER(
                overlapped, earlier -> earlier.first_sequence = first_sequence AND earlier.last_sequence = last_sequence
            ).base_offset) AS exact_offset,
            SORT_ARRAY(TRANSFORM(overlapped, earlier -> STRUCT(
                base_offset + GREATEST(earlier.first_sequence - first_sequence, 0) AS first_offset,
                last_offset - GREATEST(last_sequence - earlier.last_sequence, 0) AS last_offset,
                earlier.base_offset AS other_offset
            ))) AS parts
        FROM {compared}""",
    "event": f"""
        SELECT replica_id, producer_id, producer_epoch, base_offset AS `offset`, last_offset,
            CASE WHEN step <> 'back' THEN step
                WHEN exact_offset IS NOT NULL THEN 'exact'
                WHEN overlap_offset IS NOT NULL THEN 'overlap'
                ELSE 'reset' END AS kind,
            COALESCE(first_sequence, -1) AS first_sequence, COALESCE(last_sequence, -1) AS last_sequence,
            previous_epoch, reached.sequence AS previous_sequence, previous_offset, previous_leader_epoch,
            COALESCE(exact_offset, overlap_offset) AS other_offset, overlapped,
            -- If several originals hold the same part, the first one counts.
            FILTER(parts, (part, number) -> NOT (part.first_offset <=> GET(parts, number - 1).first_offset
                AND part.last_offset <=> GET(parts, number - 1).last_offset)) AS repeated,
            CASE WHEN history_start_offset <> 0 AND has_first_batch IS NOT TRUE THEN history_start_offset END
                AS unknown_below,
            partition_leader_epoch AS leader_epoch, is_transactional, max_timestamp_ms AS timestamp_ms {CARRIED}
        FROM {{with_repeat}}
        -- The next step of a later life is plain, although it lies below what an earlier life reached.
        -- So is one after a wrap that the cleaner has removed.
        WHERE (
            step = 'back' AND overlap_offset IS NULL AND base_sequence = (previous_end + 1) % {_WRAP}
                AND (life > 0 OR (history_start_offset <> 0 AND has_first_batch IS NOT TRUE))
        ) IS NOT TRUE""",
}
"""From `{batches}` of producers to their irregular steps. `overlapped` has the originals that a step repeats."""
