"""Finds out when the coordinators wrote."""

from collections import defaultdict
from collections.abc import Mapping
from operator import attrgetter
from typing import NamedTuple

import numpy as np

from pipeline.model.query import Query, Select
from pipeline.replay.coordinator_activity import (
    PULSE_MS,
    PULSES,
    CoordinatorActivity,
    measure_activity,
)


class _LeaderEpoch(NamedTuple):
    replica_id: int
    leader_epoch: int | None
    longest_timeout_ms: int | None
    first_offset: int | None
    first_ms: int | None
    highest_ms: int | None
    lasting_ms: list[int]


_LEADER_EPOCHS = Query(
    _LeaderEpoch,
    f"""
    WITH pulse AS (
        SELECT /*+ BROADCAST(starts) */ replica_id, partition_leader_epoch AS leader_epoch,
            floor(if(start_offset IS NULL, NULL, max_timestamp_ms) / {PULSE_MS}) AS number,
            max(txn_timeout_ms) AS longest_timeout_ms, max(max_timestamp_ms) AS highest_ms,
            min(if(base_offset >= start_offset, base_offset, NULL)) AS first_offset,
            min_by(max_timestamp_ms, if(base_offset >= start_offset, base_offset, NULL)) AS first_ms,
            max(base_offset) AS last_offset, max_by(max_timestamp_ms, base_offset) AS last_ms
        FROM {{txn_state}} JOIN {{starts}} AS starts USING (replica_id) WHERE :starts GROUP BY 1, 2, 3
    ), marked AS (
        SELECT *, number = min(number) OVER (
            PARTITION BY replica_id, leader_epoch ORDER BY last_offset DESC ROWS UNBOUNDED PRECEDING
        ) AS is_lasting FROM pulse
    )
    SELECT replica_id, leader_epoch, max(longest_timeout_ms) AS longest_timeout_ms, max(highest_ms) AS highest_ms,
        min(first_offset) AS first_offset, min_by(first_ms, first_offset) AS first_ms,
        slice(sort_array(collect_list(if(is_lasting, last_ms, NULL)), false), 1, {PULSES}) AS lasting_ms
    FROM marked GROUP BY replica_id, leader_epoch""",
    needs=("txn_state", "starts"),
    inputs={"starts": "replica_id bigint, start_offset bigint"},
)
"""The times that `measure_activity` needs: the highest, and the last ones that no earlier time follows, descending.

The records of each `PULSE_MS` are combined before the window. If an earlier time follows the last of them, it follows
all of them. A replica that is not replayed gets no such times.
"""


def read_coordinator_times(
    select: Select, starts: Mapping[int, int | None]
) -> tuple[dict[int, dict[int, CoordinatorActivity]], dict[int, int | None], int]:
    """Reads the append times of `__transaction_state`.

    Args:
        starts: The offset at which the complete history begins, for each replica that is replayed. It is None for
            another replica, of which only the timeouts count.

    Returns:
        The activity by replica and leader epoch; the time of the first record at or above the start, by replica; and
        the longest transaction timeout, or 0. All times are in ms.
    """
    activities: dict[int, dict[int, CoordinatorActivity]] = defaultdict(dict)
    first_ms: dict[int, int | None] = {}
    epochs = list(select(_LEADER_EPOCHS, starts=starts.items()))
    for epoch in sorted(epochs, key=lambda epoch: (epoch.replica_id, epoch.leader_epoch or 0)):
        first_ms[epoch.replica_id] = None
        if epoch.leader_epoch is not None and epoch.lasting_ms:
            times = np.array([epoch.highest_ms, *reversed(epoch.lasting_ms)])
            activities[epoch.replica_id][epoch.leader_epoch] = measure_activity(times)
    in_history = (epoch for epoch in epochs if epoch.first_offset is not None)
    for epoch in sorted(in_history, key=attrgetter("first_offset"), reverse=True):
        first_ms[epoch.replica_id] = epoch.first_ms
    longest_ms = max([0, *(epoch.longest_timeout_ms or 0 for epoch in epochs)])
    return dict(activities), first_ms, longest_ms
