"""Says what `silver.offset_summary` keeps: the first and the last commit of each kind, by group and partition."""

import pyarrow as pa

from pipeline.silver.summaries import Summary, Values
from schemas import silver


def _derive_keys(commits: pa.Table) -> list[Values]:
    return [commits["previous_record_offset"].is_null()]


OFFSETS = Summary(
    silver.OFFSET_SUMMARY,
    keys=(
        "copy",
        "offsets_partition",
        "group_id",
        "topic",
        "partition",
        "outcome",
        "is_transactional",
        "previous_is_transactional",
    ),
    derive_keys=_derive_keys,
    extremes=("record_offset",),
)
