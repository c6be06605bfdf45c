"""Says whether the members of a group still read a topic. A group keeps its offsets for a topic that it has left."""

from collections.abc import Mapping
from typing import NamedTuple

from pipeline.model.query import Query, Span
from pipeline.silver.facts import Facts
from schemas.codes import GroupRecordType as Type


class GroupInput(NamedTuple):
    copy: int
    group_id: str
    topic: str


class _Assignments(NamedTuple):
    """The offsets of a group's records that show whether it reads a topic.

    Attributes:
        is_held: A record that names the topic is still in force.
        released_offset: Where the last of the records that name it was replaced.
        other_offset: The last record that names only other topics.
    """

    copy: int
    group_id: str
    topic: str
    is_held: bool | None
    released_offset: int | None
    other_offset: int | None


_ASSIGNMENTS = Query(
    _Assignments,
    f"""
    WITH record AS (
        SELECT copy, group_id, member_id, record_type, base_offset,
            lead(base_offset) OVER (PARTITION BY copy, group_id, record_type, member_id ORDER BY base_offset) AS until,
            coalesce(
                flatten(subtopologies.source_topics),
                transform(flatten(members.assignment), assigned -> coalesce(assigned.topic, assigned.topic_id))
            ) AS names
        FROM {{group_metadata}} JOIN {{replica}} USING (replica_id) LEFT SEMI JOIN {{topics}} USING (copy, group_id)
        WHERE is_replayed
            AND record_type IN ({Type.CLASSIC_GROUP:d}, {Type.CONSUMER_ASSIGNMENT:d}, {Type.STREAMS_TOPOLOGY:d})
    )
    SELECT copy, group_id, topic, bool_or(is_named AND until IS NULL) AS is_held,
        max(if(is_named, until, NULL)) AS released_offset, max(if(NOT is_named, base_offset, NULL)) AS other_offset
    FROM (
        SELECT *, array_contains(names, if(record_type = {Type.CONSUMER_ASSIGNMENT:d}, topic_id, topic)) AS is_named
        FROM record JOIN {{topics}} USING (copy, group_id) WHERE size(names) > 0
    )
    GROUP BY copy, group_id, topic
    -- A topology does not list the topics that match a pattern.
    HAVING bool_or(is_named) OR max(record_type) <> {Type.STREAMS_TOPOLOGY:d}""",
    needs=("topics", "group_metadata"),
    inputs={"topics": "copy int, group_id string, topic string, topic_id string"},
    span=Span.NIGHTS,
)


def check_assigned(facts: Facts, last_commits: Mapping[GroupInput, int]) -> dict[GroupInput, bool]:
    """Returns whether the group's last members read each topic. The result lacks the topics for which that is unknown.

    Args:
        last_commits: The offset in `__consumer_offsets` of the group's last commit for each topic.
    """
    ids = {(log.copy, log.topic): log.topic_id for log in facts.replayed_logs.values()}
    topics = [(*key, ids.get((key.copy, key.topic))) for key in sorted(last_commits)]
    is_assigned = {}
    for row in facts.select(_ASSIGNMENTS, topics=topics):
        key = GroupInput(row.copy, row.group_id, row.topic)
        left_offset = max(row.released_offset or 0, last_commits[key])
        has_other_topics_since = row.other_offset is not None and row.other_offset >= left_offset
        if has_other_topics_since and not row.is_held:
            is_assigned[key] = False
        elif row.is_held or row.released_offset is not None:
            is_assigned[key] = True
    return is_assigned
