"""Finds the leader elections that belong on a finding's timeline."""

from collections import defaultdict
from collections.abc import Sequence

from pipeline.replay.cluster_history import CLEAN, ELIGIBLE, LAST_LEADER, UNCLEAN
from pipeline.report.timeline.events import Event
from pipeline.report.timeline.subjects import Subject
from pipeline.report.words import Row, name_partition
from pipeline.storage.tables.run_tables import RunTables
from schemas import cluster
from schemas.codes import TXN_TOPIC

NEAR_MS = 300_000
"""An election is shown if it is at most this long before the first event, or after the last."""
MAX_ELECTIONS = 4
_ORIGINS = {
    CLEAN: "from the ISR",
    ELIGIBLE: "from the eligible leader replicas",
    LAST_LEADER: "as the last known leader",
    UNCLEAN: "while outside the ISR",
}


class Elections:
    """The elections in the partitions of some findings, of their transactions and of their coordinators."""

    def __init__(self, tables: RunTables, subjects: Sequence[Subject]) -> None:
        # Several copies hold the same elections, so these are sets.
        self._events: dict[tuple[str, int], set[tuple[bool, Event]]] = defaultdict(set)
        if partitions := {key for subject in subjects for key in _list_partitions(subject)}:
            topics, numbers = map(set, zip(*partitions))
            only = {"topic": topics, "partition": numbers, "election": set(_ORIGINS)}
            for row in tables.read(cluster.PARTITION, only=only).to_pylist():
                self._events[row["topic"], row["partition"]].add(
                    (row["election"] == UNCLEAN, _describe(row))
                )

    def list_near(self, subject: Subject, events: Sequence[Event], time_ms: int) -> list[Event]:
        """Returns the elections in the period of a timeline: unclean ones first, then those nearest to a time."""
        times = {time_ms, *subject.list_times(), *(event.time_ms for event in events)}
        first_ms = min(times) - NEAR_MS
        last_ms = max(times) + NEAR_MS
        ranked = sorted(
            (not is_unclean, abs(event.time_ms - time_ms), event)
            for key in _list_partitions(subject)
            for is_unclean, event in self._events[key]
            if first_ms <= event.time_ms <= last_ms
        )
        return [event for _, _, event in ranked[:MAX_ELECTIONS]]


def _list_partitions(subject: Subject) -> set[tuple[str, int]]:
    rows = filter(subject.includes, subject.nearby_txns)
    partitions = {(row["topic"], row["partition"]) for row in rows}
    partitions.add((subject.focus.topic, subject.focus.partition))
    partitions |= {
        (TXN_TOPIC, row["coordinator_partition"]) for row in subject.nearby_txns + subject.steps
    }
    return {key for key in partitions if None not in key}


def _describe(row: Row) -> Event:
    text = (
        f"broker {row['leader']} elected leader of {name_partition(row)} {_ORIGINS[row['election']]}, "
        f"leader epoch {row['leader_epoch']}"
    )
    return Event(
        "election", row["timestamp_ms"], "elections", text, row["offset"], broker_id=row["leader"]
    )
