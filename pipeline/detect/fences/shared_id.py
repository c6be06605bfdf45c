"""Finds members of a group that take turns with one transactional id, although no fence aborts a transaction.

Each member's new producer fences that of the last one, which fails at its next send. New epochs alone show nothing, so
the commits of these epochs decide. A and B are members, and 0 and 1 are input partitions:

    commits after each InitProducerId
    A0 A0 A0 A0          one producer that is initialised before each transaction
    A0 B1 C0 D1          an application that restarts, and so has a new member each time
    A0 B0 A0 B0          an id that belongs to a partition, and moves with it
    A0B1 A0B1 A0B1       one producer for all members
    A0 B1 A0 B1          two members that share the id

A *return* is an epoch of a member that has had the id before, after an epoch of another member with other partitions.
"""

from typing import NamedTuple

from pipeline.detect.fences.epoch_bumps import BUMP, EpochBump
from pipeline.model.query import Query


class SharedId(NamedTuple):
    """The returns to one id."""

    copy: int
    transactional_id: str
    group_id: str
    returns: list[EpochBump]


_VIEWS = {
    "restart": """
        SELECT * FROM (
            SELECT *, count(*) OVER (PARTITION BY copy, producer_id) AS restart_count FROM {coordinator_step}
            WHERE cause = 'init_again' AND append_ms IS NOT NULL
        ) WHERE restart_count >= :return_count""",
    "epoch": """
        SELECT copy, group_id, producer_id, producer_epoch, collect_set(owner_member_id) AS members,
            collect_set(struct(topic, partition)) AS partitions
        FROM {committed_offset} LEFT SEMI JOIN {restart} USING (copy, producer_id, producer_epoch)
        WHERE ownership = 'owned' GROUP BY ALL""",
    "turn": """
        SELECT *, lag(members) OVER of_id AS previous_members, lag(partitions) OVER of_id AS previous_partitions,
            row_number() OVER of_member AS turn_number
        FROM {epoch}
        WINDOW of_id AS (PARTITION BY copy, group_id, producer_id ORDER BY producer_epoch),
            of_member AS (PARTITION BY copy, group_id, producer_id, members ORDER BY producer_epoch)""",
}

SHARED_IDS = Query(
    SharedId,
    f"""SELECT copy, transactional_id, min(group_id) AS group_id, sort_array(collect_set({BUMP})) AS returns
    FROM {{turn}} JOIN {{restart}} USING (copy, producer_id, producer_epoch)
    WHERE size(members) = 1 AND turn_number > 1
        AND NOT arrays_overlap(members, previous_members) AND NOT arrays_overlap(partitions, previous_partitions)
    GROUP BY copy, transactional_id""",
    views=_VIEWS,
    needs=("coordinator_step", "committed_offset"),
)
