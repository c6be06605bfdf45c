"""Says what `silver.input_summary` keeps of the commits, for `silver.group_topic` and the profiles of the groups.

The first and the latest commit of a partition keep all their values, such as `retained_count` and `lag_count`.
"""

import pyarrow as pa
import pyarrow.compute as pc

from pipeline.silver.summaries import Summary, Values
from pipeline.storage.arrow_arrays import has_value
from schemas.applications import INPUT_SUMMARY, InputReason


def _derive_keys(commits: pa.Table) -> list[Values]:
    is_first = has_value(commits["count_reason"], InputReason.FIRST_COMMIT)
    stands_alone = pc.or_kleene(commits["is_latest"], is_first)
    return [
        pc.if_else(stands_alone, commits["record_offset"], None),
        pc.equal(commits["committed_offset"], commits["first_offset"]),
        pc.greater(commits["record_count"], 0),
        pc.greater(commits["aborted_count"], 0),
        pc.greater(commits["group_member_count"], 0),
        pc.greater(commits["ending_batch_size"], 0),
        pc.greater(commits["ending_batch_size"], 1),
    ]


INPUTS = Summary(
    INPUT_SUMMARY,
    keys=(
        "copy",
        "offsets_partition",
        "group_id",
        "topic",
        "partition",
        "producer_id",
        "transactional_id",
        "ownership",
        "owner_member_id",
        "owner_process_id",
        "group_protocol",
        "is_transactional",
        "outcome",
        "count_reason",
        "is_carried",
    ),
    derive_keys=_derive_keys,
    extremes=("record_offset", "append_ms", "ending_batch_size"),
    sums=("record_count",),
)
