"""Checks whether a caller's `batches` have the markers that decide the transactional offset commits.

Without its marker, a commit would seem to be pending, or get the outcome of its producer's next transaction. A hole in
the offsets does not show that a marker is missing, because a caller may leave out the records of other groups. So:

* The job fails if the rows show that `batches` was filtered. That is so if it lacks the batch of a commit, unless no
  offset is missing from the commit to its marker. It is also so if a marker may be missing, and the log has none.
* A marker may be missing if a hole lies between two commits of a producer, and no marker. The replay then gets an empty
  marker in that hole, which leaves the commits before it undecided.
"""

from collections.abc import Sequence

import pyarrow as pa
import pyarrow.compute as pc
from pyspark.sql import DataFrame

from pipeline.replay.next_marker import format_next_marker
from schemas.codes import OFFSETS_TOPIC

_LOG = "copy, offsets_partition"
_LACKS_BATCHES = (
    f"batches lacks rows of {OFFSETS_TOPIC}-%s in copy %s, so the outcome of the commit at offset %s is not known. "
    f"Pass all batches and markers of {OFFSETS_TOPIC}, with the same value of copy as offset_commits."
)


def compare_with_batches(rows: DataFrame) -> DataFrame:
    """Takes the records, markers and data batches of `__consumer_offsets`, and returns the records and markers.

    They get `has_batch`, and `last_hole`, which is the last offset before them that no row holds. Offsets may repeat.
    """
    in_order = f"PARTITION BY {_LOG} ORDER BY base_offset"
    before = f"{in_order} ROWS BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING"
    reached = f"max(coalesce(last_offset, base_offset)) OVER ({before})"
    return (
        rows.selectExpr(
            "*",
            f"max(last_offset) OVER ({in_order}) >= base_offset AS has_batch",
            f"max(history_start_offset) OVER ({in_order}) AS cleaned_below",
            f"max(if(base_offset > {reached} + 1, base_offset - 1, NULL)) OVER ({in_order}) AS last_hole",
        )
        .where("is_control IS NOT FALSE")
        .drop("last_offset")
    )


def add_assumed_markers(records: DataFrame) -> DataFrame:
    """Takes each row of `compare_with_batches` once, and adds the markers that may be missing, with `is_assumed`."""
    # This is the order of `format_next_marker`, so the next row in it is the previous one in the log.
    backwards = f"PARTITION BY {_LOG}, producer_id ORDER BY base_offset DESC"
    previous_commit = f"lead(if(is_transactional, base_offset, NULL)) OVER ({backwards})"
    next_marker = format_next_marker(
        _LOG, "if(is_control, struct(base_offset, coalesce(last_hole, -1) AS last_hole), NULL)"
    )
    flagged = records.selectExpr(
        "*",
        f"""is_transactional AND has_batch IS NOT TRUE
            AND (({next_marker}).last_hole < base_offset) IS NOT TRUE AS lacks_batch""",
        f"is_transactional AND last_hole > {previous_commit} AS follows_hole",
    )
    refuse = f"raise_error(format_string('{_LACKS_BATCHES}', offsets_partition, copy, base_offset))"
    checked = flagged.selectExpr(
        "*",
        f"lacks_batch OR follows_hole AND count_if(is_control) OVER (PARTITION BY {_LOG}) = 0 AS is_filtered",
    ).where(f"if(is_filtered, {refuse}, true)")
    # The cleaner leaves holes too, but it keeps the marker of each commit that it keeps.
    twice = checked.selectExpr(
        "*",
        "explode(if(follows_hole AND last_hole >= cleaned_below, array(true, false), array(false))) AS is_assumed",
    )
    shared = ("copy", "offsets_partition", "producer_id")
    of_marker = {"base_offset": "last_hole", "is_control": "true"}
    others = (
        f"if(is_assumed, {of_marker.get(name, 'NULL')}, `{name}`) AS `{name}`"
        for name in records.columns
        if name not in shared
    )
    return twice.selectExpr(*shared, *others, "is_assumed")


def hide_assumed_markers(commits: pa.RecordBatch, assumed: Sequence[int]) -> pa.RecordBatch:
    """Takes replayed commits and the offsets of the assumed markers, and takes these out of `marker_offset`."""
    offsets = commits["marker_offset"]
    is_assumed = pc.is_in(offsets, pa.array(assumed, offsets.type))
    position = commits.schema.get_field_index("marker_offset")
    return commits.set_column(position, "marker_offset", pc.if_else(is_assumed, None, offsets))
