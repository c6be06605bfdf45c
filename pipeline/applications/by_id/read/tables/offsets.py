"""Counts how many rows a table has for each offset of a log. It needs no payloads.

Both sides are reduced to blocks of consecutive offsets, with one bit for each offset. So the shuffles stay small, in
whatever order the table holds its rows, and a loss never cancels a duplicate.

For example, a table should have exactly one row for each record, and the offsets 0 to 5 are due:

    offset   the log has         rows   state      meaning
    0        a record            1      readable   Correct, so it is only counted.
    1, 2     records             0      readable   Lost.
    3        a record            2      readable   Repeated.
    4        an aborted record   1      aborted    It should not have been delivered.
    5        the ABORT marker    0                 Correct, and not counted.
    6        a record            0      pending    Not due yet, so it is only counted.

All of these are in block 0, and offset 0 is the lowest bit of each mask. The steps are:

1. `reduce_to_blocks` reads the table: `delivered` is 0b0011001, of which 0b0001000 has two `copies`.
2. `_mark_batches` reads the log: `readable` is 0b1001111, `aborted` 0b0010000 and `marker` 0b0100000.
3. `_divide_by_copies` and `_divide_by_state` intersect these masks: 0b0000110 is readable and has no copy.
4. `_list_ranges` turns that mask into the range from 1 to 2.
5. `_add_up` adds the counts of all blocks, and finds out how many due offsets no batch explains.
"""

from collections.abc import Mapping

from pyspark.sql import DataFrame, SparkSession
from pyspark.sql import functions as F

from pipeline.applications.by_id.request import RecordNeed, Request
from pipeline.model.query import Span
from pipeline.silver.run import ActiveRun
from pipeline.spark.unions import unite
from pipeline.storage.tables.kept_rows import keep_rows
from pipeline.storage.tables.spark_reader import make_local_frame
from schemas import bronze, silver
from schemas.codes import ControlType

_BITS = 62
"""The offsets in a block. No arithmetic on such a mask overflows a `bigint`."""
_BLOCK = ["topic", "partition", "block"]
_REQUEST_BLOCK = ["request", *_BLOCK]
_BEGINS_RUN = "getbit(offsets & ~shiftleft(offsets, 1), bit) = 1"
_RUN_START = f"block * {_BITS} + bit"
_RUN_LENGTH = "bit_count(shiftright(offsets, bit) & ~(shiftright(offsets, bit) + 1))"
"""Adding 1 clears exactly the lowest run of set bits."""
_MAX_BROADCAST_BLOCKS = 100_000
_BUCKET_OFFSETS = 1024
"""A batch is compared only with those transactions of its producer that touch the same bucket."""
_BATCH_COLUMNS = (
    "replica_id", "base_offset", "last_offset", "records_count", "producer_id", "is_transactional", "is_control",
)  # fmt: skip
_TXN_COLUMNS = (
    "replica_id", "producer_id", "first_offset", "last_offset", "is_transactional", "marker_type",
)  # fmt: skip
_NEED_MASKS = {
    RecordNeed.OUTPUT_UNLESS_DELETED: "deletable",
    RecordNeed.SUPERSEDED: "superseded",
    RecordNeed.EXCLUDED: "excluded",
}
_LOG_MASKS = ("readable", "aborted", "marker", *_NEED_MASKS.values())
_OF_WINDOW = ("request", "least", "most", "topic", "partition")
_WINDOW = (
    "replica_id bigint, topic string, partition int, read_start bigint, read_end bigint, "
    "due_start bigint, due_end bigint, counted_below bigint, request int, least bigint, most bigint, has_needs boolean"
)


def reduce_to_blocks(rows: DataFrame, *, is_pinned: bool) -> DataFrame:
    """Reads rows of `topic`, `partition` and `offset` now, and keeps their blocks on the executors.

    `delivered` marks the offsets that have a row, and `counts` divides them by their number of rows. Only a pinned
    table may be read a second time, which is needed only for the blocks in which an offset has over two rows.
    """
    bits = _place_in_blocks(rows)
    if not is_pinned:
        return keep_rows(_count_each_offset(bits), is_repeatable=False)
    blocks = keep_rows(_compute_parities(bits))
    # An offset has at least one row if their number is odd, and else two. If that explains all rows, it is exact.
    has_more = F.expr("(row_count > 2 * bit_count(delivered) - bit_count(odd)) IS TRUE")
    counted = _count_by_parity(blocks.where(~has_more))
    repeating = blocks.where(has_more).select(_BLOCK)
    if not (block_count := repeating.count()):
        return counted
    if block_count > _MAX_BROADCAST_BLOCKS:
        return keep_rows(_count_each_offset(bits))
    recounted = _count_each_offset(bits.join(F.broadcast(repeating), _BLOCK, "left_semi"))
    return counted.unionByName(keep_rows(recounted))


def reduce_kept_rows(rows: DataFrame) -> DataFrame:
    """Does what `reduce_to_blocks` does, in one query, for rows that are computed from kept rows."""
    return keep_rows(_count_each_offset(_place_in_blocks(rows)))


def _place_in_blocks(rows: DataFrame) -> DataFrame:
    """Adds the `block` of each `offset`, and the mask of its `bit` in that block."""
    return rows.selectExpr(
        "*",
        f"offset DIV {_BITS} AS block",
        f"shiftleft(1L, int(offset % {_BITS})) AS bit",
    )


def _compute_parities(bits: DataFrame) -> DataFrame:
    """Returns a row for each block. `odd` marks the offsets with an odd number of rows."""
    return bits.groupBy(_BLOCK).agg(
        F.bit_or("bit").alias("delivered"),
        F.bit_xor("bit").alias("odd"),
        F.count("*").alias("row_count"),
    )


def _count_by_parity(blocks: DataFrame) -> DataFrame:
    """Replaces `odd` with `counts`, for blocks in which no offset has over two rows."""
    once = "struct(1L AS copies, odd AS mask)"
    twice = "struct(2L AS copies, delivered ^ odd AS mask)"
    counts = F.expr(f"if(delivered = odd, array({once}), array({once}, {twice}))")
    return blocks.withColumn("counts", counts).drop("odd")


def _count_each_offset(bits: DataFrame) -> DataFrame:
    """Returns blocks with `counts` for any number of rows, at the cost of shuffling a row for each offset."""
    by_offset = bits.groupBy(*_BLOCK, "bit").agg(F.count("*").alias("copies"))
    by_copies = by_offset.groupBy(*_BLOCK, "copies").agg(
        F.bit_or("bit").alias("mask"), F.sum("copies").alias("row_count")
    )
    return by_copies.groupBy(_BLOCK).agg(
        F.bit_or("mask").alias("delivered"),
        F.sum("row_count").alias("row_count"),
        F.collect_list(F.struct("copies", "mask")).alias("counts"),
    )


def measure_partitions(blocks: DataFrame) -> DataFrame:
    """Returns the lowest and the highest offset of each partition, and its number of rows."""
    lowest_bit = "bit_count((delivered & -delivered) - 1)"
    highest_bit = "length(bin(delivered)) - 1"
    return blocks.groupBy("topic", "partition").agg(
        F.expr(f"min(block * {_BITS} + {lowest_bit}) AS first_offset"),
        F.expr(f"max(block * {_BITS} + {highest_bit}) AS last_offset"),
        F.sum("row_count").alias("row_count"),
    )


def unite_requests(frames: Mapping[int, DataFrame | None]) -> DataFrame | None:
    """Returns the rows of all frames, with the number of each in the column `request`."""
    numbered = [
        frame.withColumn("request", F.lit(number))
        for number, frame in frames.items()
        if frame is not None
    ]
    return unite(numbered) if numbered else None


def list_held_ranges(blocks: DataFrame, least: int) -> DataFrame:
    """Returns the ranges of offsets that have a row, and at least so many."""
    is_full = f"offsets = {2**_BITS - 1}L"
    return (
        blocks.selectExpr(*_BLOCK, "inline(counts) AS (copies, offsets)")
        .where(f"copies >= {least:d} AND partition IS NOT NULL")
        .withColumn("bit", F.expr(f"explode(if({is_full}, array(0), sequence(0, {_BITS - 1})))"))
        .where(_BEGINS_RUN)
        .selectExpr(
            "topic",
            "partition",
            f"{_RUN_START} AS first_offset",
            f"{_RUN_START} + {_RUN_LENGTH} - 1 AS last_offset",
        )
    )


def count_copies(run: ActiveRun, requests: Mapping[int, Request]) -> DataFrame:
    """Does what `match_blocks` does, with the batches of this run and of the nights before it."""
    replica_ids = {window.replica_id for request in requests.values() for window in request.inputs}
    return match_blocks(requests, *read_batches(run, replica_ids))


def read_batches(run: ActiveRun, replica_ids: set[int]) -> tuple[DataFrame, DataFrame]:
    """Returns the batches and the transactions of some logs."""
    batches = run.read_replicas(bronze.BATCH, replica_ids, _BATCH_COLUMNS, Span.NIGHTS)
    transactions = run.read_replicas(silver.PARTITION_TXN, replica_ids, _TXN_COLUMNS, Span.NIGHTS)
    return batches, transactions


def match_blocks(
    requests: Mapping[int, Request], batches: DataFrame, transactions: DataFrame
) -> DataFrame:
    """Returns ranges of offsets with their `state`. The table has `copies` rows for each offset of a range.

    A due offset is `readable`, `aborted`, `absent` if it is a marker, or `unchecked` if no batch tells. A later one is
    `pending` if it is readable. `earlier` offsets have too many rows, and are unchecked or lie before the due ones.
    Offsets without a fault are only counted, in rows that span all due offsets.
    With `Request.needs`, only a record that needs an output is `readable`. One that has a row against its need is
    `excluded`, and one whose row a tombstone may have removed is `deletable`. A `dead_letter` needs no row. Pending
    offsets that have rows already are also counted as `ahead` or `aborted_ahead`, and the others as `awaited`.

    All requests share one plan, because planning takes longer than comparing a small table.
    """
    table_blocks = unite_requests({number: own.offset_blocks for number, own in requests.items()})
    assert table_blocks is not None
    needs = unite_requests({number: own.needs for number, own in requests.items()})
    windows = _make_windows(batches.sparkSession, requests)
    gapless = _select_gapless_batches(batches, windows)
    log_blocks = _mark_batches(gapless, list_uncommitted(transactions))
    blocks = _join_sides(_apply_needs(log_blocks, needs), table_blocks, windows)
    letters = unite_requests({number: own.dead_letters for number, own in requests.items()})
    by_copies = _divide_by_copies(_apply_dead_letters(blocks, letters))
    by_state = _divide_by_state(by_copies)
    return _add_up(_list_ranges(by_state), windows)


def _make_windows(spark: SparkSession, requests: Mapping[int, Request]) -> DataFrame:
    rows = [
        (
            log.replica_id,
            log.topic,
            log.partition,
            log.read.start,
            log.read.stop,
            log.due.start,
            log.due.stop,
            log.counted_below,
            number,
            *request.bounds,
            request.needs is not None,
        )
        for number, request in requests.items()
        for log in request.inputs
    ]
    return make_local_frame(spark, rows, _WINDOW)


def _select_gapless_batches(batches: DataFrame, windows: DataFrame) -> DataFrame:
    """Returns batches with their window. The header of a compacted batch does not say which offsets are left in it."""
    is_in_window = "last_offset >= due_start AND base_offset < read_end"
    is_gapless = "is_control OR records_count = last_offset - base_offset + 1"
    return batches.join(F.broadcast(windows), "replica_id").where(is_in_window).where(is_gapless)


def list_uncommitted(transactions: DataFrame) -> DataFrame:
    """Returns each aborted or open transaction, once for each `bucket` that it touches."""
    return transactions.where(
        f"is_transactional AND marker_type IS DISTINCT FROM {ControlType.COMMIT:d}"
    ).selectExpr(
        "replica_id AS txn_replica_id",
        "producer_id AS txn_producer_id",
        "first_offset AS txn_first",
        "last_offset AS txn_last",
        "marker_type",
        f"explode(sequence(first_offset DIV {_BUCKET_OFFSETS}, last_offset DIV {_BUCKET_OFFSETS})) AS bucket",
    )


def join_uncommitted(batches: DataFrame, uncommitted: DataFrame) -> DataFrame:
    """The column `bucket` is null unless a batch is in one of these transactions."""
    is_in_transaction = F.expr(
        f"""replica_id = txn_replica_id AND producer_id = txn_producer_id AND is_transactional
        AND base_offset DIV {_BUCKET_OFFSETS} = bucket AND base_offset BETWEEN txn_first AND txn_last"""
    )
    return batches.join(uncommitted, is_in_transaction, "left")


def _mark_batches(batches: DataFrame, uncommitted: DataFrame) -> DataFrame:
    """Returns the blocks of the logs, with the masks `readable`, `aborted` and `marker`. Open records are in none."""
    kinds = {
        "readable": "is_control IS NOT TRUE AND bucket IS NULL AND NOT has_needs",
        "aborted": f"is_control IS NOT TRUE AND marker_type = {ControlType.ABORT:d}",
        "marker": "is_control",
    }
    blocks = f"explode(sequence(base_offset DIV {_BITS}, last_offset DIV {_BITS}))"
    mask = _format_mask("greatest(base_offset, read_start)", "least(last_offset + 1, read_end)")
    return (
        join_uncommitted(batches, uncommitted)
        .withColumn("block", F.expr(blocks))
        .withColumn("mask", F.expr(mask))
        .groupBy(_REQUEST_BLOCK)
        .agg(*(F.expr(f"bit_or(if({test}, mask, 0L)) AS {kind}") for kind, test in kinds.items()))
    )


def _apply_needs(log_blocks: DataFrame, needs: DataFrame | None) -> DataFrame:
    """Adds the masks of `_NEED_MASKS`, and takes `readable` from the needs of the requests that have some."""
    if needs is None:
        return log_blocks.withColumns({name: F.expr("0L") for name in _NEED_MASKS.values()})
    masks = _NEED_MASKS | {RecordNeed.OUTPUT: "readable"}
    bits = _place_in_blocks(needs).selectExpr(
        *_REQUEST_BLOCK,
        *(f"if(need = '{need}', bit, 0L) AS {name}" for need, name in masks.items()),
    )
    return (
        log_blocks.unionByName(bits, allowMissingColumns=True)
        .groupBy(_REQUEST_BLOCK)
        .agg(*(F.bit_or(name).alias(name) for name in _LOG_MASKS))
    )


def _join_sides(log_blocks: DataFrame, table_blocks: DataFrame, windows: DataFrame) -> DataFrame:
    """Returns each block of either side. `due` marks its due offsets, and `settled` also those before them."""
    return (
        log_blocks.join(table_blocks, _REQUEST_BLOCK, "full")
        .join(F.broadcast(windows), ["request", "topic", "partition"])
        .fillna(0, [*_LOG_MASKS, "delivered"])
        .selectExpr(
            "*",
            f"{_format_mask('due_start', 'due_end')} AS due",
            f"{_format_mask('0', 'due_end')} AS settled",
        )
    )


def _apply_dead_letters(blocks: DataFrame, letters: DataFrame | None) -> DataFrame:
    """Moves the records that have a letter and no row from `readable` to `dead_letter`."""
    if letters is None:
        return blocks.withColumn("dead_letter", F.expr("0L"))
    masks = _place_in_blocks(letters).groupBy(_REQUEST_BLOCK).agg(F.bit_or("bit").alias("letters"))
    return (
        blocks.join(masks, _REQUEST_BLOCK, "left")
        .withColumn("dead_letter", F.expr("coalesce(letters, 0L) & readable & ~delivered"))
        .withColumn("readable", F.expr("readable & ~dead_letter"))
    )


def _divide_by_copies(blocks: DataFrame) -> DataFrame:
    """Returns a row for each block and number of `copies`, including 0. `mask` has the offsets with so many rows."""
    undelivered = "struct(0L AS copies, ~delivered AS mask)"
    return blocks.selectExpr(
        "*", f"inline(concat(coalesce(counts, array()), array({undelivered})))"
    )


def _divide_by_state(by_copies: DataFrame) -> DataFrame:
    """Returns a row for the `offsets` of a block that have the same `state` and the same number of rows.

    The state `unchecked` is inverted: it marks the offsets that were checked, which `_add_up` subtracts from all.
    """
    is_surplus = "(copies > most) IS TRUE"
    checked = f"due & ({' | '.join(_LOG_MASKS)} | dead_letter)"
    masks = {
        "readable": "mask & due & readable",
        "aborted": "if(copies > 0, mask & due & aborted, 0L)",
        "absent": "if(copies > 0, mask & due & marker, 0L)",
        "excluded": "if(copies > 0, mask & due & excluded, 0L)",
        "deletable": "mask & due & deletable",
        "earlier": f"if({is_surplus}, mask & settled & ~({checked}), 0L)",
        "pending": "if(copies = 0, readable & ~settled, 0L)",
        "unchecked": f"if(copies = 0, {checked}, 0L)",
    }
    has_rows = "counted_below IS NOT NULL AND copies >= greatest(least, 1)"
    totals = {
        "dead_letter": "mask & dead_letter & (due | ~settled)",
        "awaited": "if(counted_below IS NOT NULL AND least > 0 AND copies = 0, mask & readable & ~settled, 0L)",
        "ahead": "if(counted_below IS NOT NULL AND copies > 0, mask & readable & ~settled, 0L)",
        "aborted_ahead": "if(counted_below IS NOT NULL AND copies > 0, mask & aborted & ~settled, 0L)",
        "dropped": "if(counted_below IS NOT NULL AND least = 0 AND copies = 0, mask & due & readable, 0L)",
        "stored": f"if({has_rows}, mask & settled & ~({checked}), 0L)",
        "recounted": f"if({has_rows}, mask & {_format_bits_below('counted_below')} & ~(due & aborted), 0L)",
    }
    masks |= totals
    cases = " ".join(f"WHEN '{state}' THEN {mask}" for state, mask in masks.items())
    # In nearly all blocks, the masks of the other states are empty.
    needs_all_states = (
        "delivered != readable OR (readable & ~due) != 0 OR (deletable | dead_letter) != 0"
    )
    states = f"""CASE WHEN {needs_all_states} THEN array{tuple(masks)}
        WHEN copies = 0 THEN array('unchecked') ELSE array('readable', 'recounted') END"""
    is_fault = f"if(state IN ('readable', 'deletable'), copies < least OR {is_surplus}, copies > 0)"
    is_fault += f" AND state NOT IN {tuple(totals)}"
    return (
        by_copies.selectExpr("*", f"explode({states}) AS state")
        .selectExpr("*", f"CASE state {cases} END AS offsets", f"{is_fault} AS is_fault")
        .where("offsets != 0")
    )


def _list_ranges(masks: DataFrame) -> DataFrame:
    """Turns each run of set bits of a fault into a range, and counts the other bits."""
    each_bit = f"explode(if(is_fault, sequence(0, {_BITS - 1}), array(0)))"
    sign = "if(state = 'unchecked', -1, 1)"
    return (
        masks.withColumn("bit", F.expr(each_bit))
        .where(f"NOT is_fault OR {_BEGINS_RUN}")
        .selectExpr(
            *_OF_WINDOW,
            "state",
            "copies",
            f"if(is_fault, {_RUN_START}, due_start) AS first_offset",
            f"if(is_fault, {_RUN_START} + {_RUN_LENGTH}, due_end) - 1 AS last_offset",
            f"if(is_fault, {_RUN_LENGTH}, {sign} * bit_count(offsets)) AS record_count",
        )
    )


def _add_up(ranges: DataFrame, windows: DataFrame) -> DataFrame:
    """Adds the counts that the blocks have for the same range."""
    # Compaction can leave billions of offsets without a batch. So the checked ones are subtracted from all.
    all_due = windows.selectExpr(
        *_OF_WINDOW, "'unchecked'", "0L", "due_start", "due_end - 1", "due_end - due_start"
    )
    return (
        ranges.union(all_due)
        .groupBy(*_OF_WINDOW, "state", "copies", "first_offset", "last_offset")
        .agg(F.sum("record_count").alias("record_count"), F.lit(True).alias("is_exact"))
        .where("record_count > 0")
    )


def _format_mask(start: str, end: str) -> str:
    """Returns the SQL for the bits of `block` from one offset up to another, which is left out."""
    return f"({_format_bits_below(end)} & ~{_format_bits_below(start)})"


def _format_bits_below(offset: str) -> str:
    return f"(shiftleft(1L, int(least(greatest({offset} - block * {_BITS}, 0), {_BITS}))) - 1)"
