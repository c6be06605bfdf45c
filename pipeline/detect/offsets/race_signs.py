"""Decides which offset commits show a sign of KAFKA-17507. `offset_race` and `pipeline.transforms` both ask here."""

from typing import NamedTuple

from pipeline.detect.common.fixed_coordinators import FIX_PROOFS, WITHOUT_FIX
from pipeline.detect.common.rows import CommittedOffset
from pipeline.model.query import Query, format_list
from schemas.codes import GROUP_RECORDS

RACE = 17507
EARLY_ANSWER = 17877
"""The numbers of the two defects in Kafka's tracker."""

EXPOSED = f"(SELECT * FROM {{committed_offset}} AS record {WITHOUT_FIX} WHERE is_transactional)"
"""The commits that the race can affect."""
IS_IN_WINDOW = "race_ms >= 0 AND race_ms < :window_ms"


class Rewind(NamedTuple):
    """The commit at `record_offset` went back in a new generation. The one before it followed a marker."""

    copy: int
    offsets_partition: int
    record_offset: int
    window_ms: int
    window_leader_epoch: int | None
    generation_offset: int


REWINDS = Query(
    Rewind,
    f"""
    WITH after_window AS (
        SELECT /*+ BROADCAST(lower) */ lower.*, race_ms AS window_ms, leader_epoch AS window_leader_epoch
        FROM {{rewinds}} AS lower JOIN {EXPOSED} AS higher USING (copy, offsets_partition)
        WHERE higher.record_offset = lower.previous_record_offset AND race_ms >= 0
    ), generation AS (
        SELECT copy, offsets_partition, group_id, base_offset FROM {{group_records}}
        WHERE record_type IN {format_list(sorted(GROUP_RECORDS))} AND generation_or_epoch IS NOT NULL
    )
    SELECT copy, offsets_partition, record_offset, window_ms, window_leader_epoch, max(base_offset) AS generation_offset
    FROM after_window JOIN generation USING (copy, offsets_partition, group_id)
    WHERE base_offset BETWEEN previous_record_offset AND record_offset GROUP BY ALL""",
    needs=("rewinds", "group_metadata"),
    inputs=FIX_PROOFS
    | {
        "rewinds": "copy int, offsets_partition int, record_offset bigint, group_id string, previous_record_offset "
        "bigint"
    },
    views={
        "group_records": """
            SELECT /*+ BROADCAST(log) */ copy, partition AS offsets_partition, group_id, base_offset, record_type,
                generation_or_epoch
            FROM {group_metadata} JOIN {replica} AS log USING (replica_id) WHERE is_replayed"""
    },
)
"""Takes the commits of `is_transactional_rewind`. Only a consumer of a new generation fetches its offset."""


def is_transactional_rewind(commit: CommittedOffset) -> bool:
    """Whether a row of `UNUSUAL_COMMITS` went back from one transaction to another. Reset tools use none."""
    is_in_transactions = commit.is_transactional and bool(commit.previous_is_transactional)
    return commit.outcome == "materialised" and is_in_transactions


def choose_rewind_sign(commit: CommittedOffset, window_leader_epoch: int | None) -> str:
    """Returns the class of a commit of `REWINDS`. A later leader has read the log again."""
    now, before = commit.leader_epoch, window_leader_epoch
    return "healed" if now is not None and before is not None and now > before else "regression"
