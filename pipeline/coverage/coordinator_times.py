"""Finds out when the coordinators wrote."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping
from typing import NamedTuple

import numpy as np

from pipeline.coverage.coordinator_activity import (
    PULSE_MS,
    PULSES,
    CoordinatorActivity,
    measure_activity,
)
from pipeline.model.query import Query, Select

_STARTS = {"starts": "replica_id bigint, start_offset bigint"}


class _Log(NamedTuple):
    replica_id: int
    first_ms: int | None
    longest_timeout_ms: int


_LOGS = Query(
    _Log,
    """
    SELECT /*+ BROADCAST(starts) */ replica_id, coalesce(max(txn_timeout_ms), 0) AS longest_timeout_ms,
        min_by(max_timestamp_ms, if(base_offset >= start_offset, base_offset, NULL)) AS first_ms
    FROM {txn_state} LEFT JOIN {starts} AS starts USING (replica_id) GROUP BY replica_id""",
    needs=("txn_state",),
    inputs=_STARTS,
)


class _LeaderEpoch(NamedTuple):
    replica_id: int
    leader_epoch: int
    highest_ms: int
    lasting_ms: list[int]


_LEADER_EPOCHS = Query(
    _LeaderEpoch,
    f"""
    WITH record AS (
        SELECT /*+ BROADCAST(starts) */ replica_id, partition_leader_epoch AS leader_epoch, max_timestamp_ms,
            min(max_timestamp_ms) OVER (
                PARTITION BY replica_id, partition_leader_epoch ORDER BY base_offset DESC ROWS UNBOUNDED PRECEDING
            ) AS lasting_ms
        FROM {{txn_state}} LEFT SEMI JOIN {{starts}} AS starts USING (replica_id)
        WHERE partition_leader_epoch IS NOT NULL AND max_timestamp_ms IS NOT NULL
    ), pulse AS (
        SELECT replica_id, leader_epoch, max(max_timestamp_ms) AS highest_ms, max(lasting_ms) AS lasting_ms
        FROM record GROUP BY replica_id, leader_epoch, floor(lasting_ms / {PULSE_MS})
    )
    SELECT replica_id, leader_epoch, max(highest_ms) AS highest_ms,
        slice(sort_array(collect_list(lasting_ms), false), 1, {PULSES}) AS lasting_ms
    FROM pulse GROUP BY replica_id, leader_epoch""",
    needs=("starts", "txn_state"),
    inputs=_STARTS,
)
"""The times that `measure_activity` needs: the highest, and the last ones that no earlier time follows, descending."""


def read_coordinator_times(
    select: Select, starts: Mapping[int, int]
) -> tuple[dict[int, dict[int, CoordinatorActivity]], dict[int, int | None], int]:
    """Reads the append times of `__transaction_state`.

    Args:
        starts: The offset at which the complete history begins, for each replica that is replayed.

    Returns:
        The activity by replica and leader epoch; the time of the first record at or above the start, by replica; and
        the longest transaction timeout, or 0. All times are in ms.
    """
    activities: dict[int, dict[int, CoordinatorActivity]] = defaultdict(dict)
    for epoch in sorted(select(_LEADER_EPOCHS, starts=starts.items())):
        times = np.array([epoch.highest_ms, *reversed(epoch.lasting_ms)])
        activities[epoch.replica_id][epoch.leader_epoch] = measure_activity(times)
    logs = list(select(_LOGS, starts=starts.items()))
    longest_ms = max([0, *(log.longest_timeout_ms for log in logs)])
    return dict(activities), {log.replica_id: log.first_ms for log in logs}, longest_ms
