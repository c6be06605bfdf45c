"""Finds where partitions ended in earlier copies of the cluster: in other copies of the input, and in earlier runs.

Whatever an earlier copy holds was written before that copy was finished. This dates an open transaction that no later
record follows. And the later copy began after that, which stands in for `--copy-started`.
"""

from collections.abc import Callable, Iterable, Sequence
from operator import attrgetter
from typing import Any, NamedTuple

from pipeline.bronze.coverage.replicas.replica_facts import ReplicaFacts
from pipeline.model.grouping import group_rows
from pipeline.replay.log_coverage import EarlierEnd

_get_partition = attrgetter("topic", "topic_id", "partition")
_RUN_COUNT = 3
"""So many earlier runs are considered, because the last one may have read a part of the same files."""


class CopyEnds(NamedTuple):
    """The newest broker time in one copy, and its replicas by topic, topic id and partition."""

    copied_ms: int
    replicas: dict[tuple[str, str | None, int], list[ReplicaFacts]]

    def find_end(self, later: ReplicaFacts) -> EarlierEnd | None:
        """Returns where the partition of a later replica ended in this copy.

        Under the same leader a log only grows. Another leader may have truncated it to the high watermark.
        """
        ends = [
            replica.log_end_offset
            if replica.max_leader_epoch == later.max_leader_epoch or replica.high_watermark is None
            else min(replica.log_end_offset, replica.high_watermark)
            for replica in self.replicas.get(_get_partition(later), ())
        ]
        return EarlierEnd(max(ends), self.copied_ms) if ends else None

    def find_unrenewed(self, later: Sequence[ReplicaFacts], beyond_ms: int) -> set[int | None]:
        """Returns the brokers of a later copy that may not have been copied anew.

        A broker was, if none of its logs shrank and one reaches a time. An idle broker stamps no time; it was, if it
        shares partitions with such brokers, and none of its logs stood still behind theirs.
        """
        renewed = {log.broker_id for log in later if (log.read_until_ms or 0) >= beyond_ms}
        new_ends = {
            _get_partition(log): log.log_end_offset for log in later if log.broker_id in renewed
        }
        sharing = {log.broker_id for log in later if _get_partition(log) in new_ends}
        unrenewed = {log.broker_id for log in later} - sharing
        for log in later:
            key = _get_partition(log)
            end = log.log_end_offset
            is_behind = log.broker_id not in renewed and end < new_ends.get(key, 0)
            if any(
                before.broker_id == log.broker_id
                and (before.max_leader_epoch or 0) >= (log.max_leader_epoch or 0)
                and (end < before.log_end_offset or (is_behind and end == before.log_end_offset))
                for before in self.replicas.get(key, ())
            ):
                unrenewed.add(log.broker_id)
        return unrenewed

    def is_before(self, other: CopyEnds) -> bool:
        """Returns whether this copy is certainly older. Unless some log grew, it may be a part of the same files."""
        if self.copied_ms >= other.copied_ms:
            return False
        later_ends = other._list_log_ends()
        return any(later_ends.get(log, 0) > end for log, end in self._list_log_ends().items())

    def _list_log_ends(self) -> dict[object, int]:
        return {
            (partition, replica.broker_id): replica.log_end_offset
            for partition, replicas in self.replicas.items()
            for replica in replicas
        }


def read_stored_ends(
    read_replicas: Callable[[str], list[dict[str, Any]]],
    runs: Sequence[dict[str, Any]],
    facts: Iterable[ReplicaFacts],
) -> list[CopyEnds]:
    """Reads the copies of earlier runs, newest first. `runs` are rows of `gold.run`, oldest first.

    `read_replicas` returns the rows of `silver.replica` for the id of a run.
    A run whose logs end as late as `facts` do is left out, because it read the same copy or a later one.
    """
    newest_ms = max((replica.read_until_ms or 0 for replica in facts), default=0)
    older = [run for run in runs if run["as_of_ms"] is not None and run["as_of_ms"] < newest_ms]
    copies: list[CopyEnds] = []
    for run in reversed(older[-_RUN_COUNT:]):
        rows = read_replicas(run["run_id"])
        copies += _group_by_copy(ReplicaFacts.from_row(row) for row in rows).values()
    return copies


def find_earlier_copies(
    facts: Iterable[ReplicaFacts], stored_copies: Sequence[CopyEnds], patience_ms: int
) -> dict[int, CopyEnds | None]:
    """Returns an older copy for each copy of the input. The newest that is clearly older is preferred."""
    copies = _group_by_copy(facts)
    candidates = [*copies.values(), *stored_copies]
    return {
        number: max(
            (other for other in candidates if other.is_before(copy)),
            key=lambda other: (other.copied_ms + patience_ms <= copy.copied_ms, other.copied_ms),
            default=None,
        )
        for number, copy in copies.items()
    }


def find_outdated_copies(facts: Iterable[ReplicaFacts], started_ms: int | None) -> set[int]:
    """Returns the copies that end before `--copy-started` and before another copy, whose start that time is."""
    copies = _group_by_copy(facts)
    return {
        number
        for number, copy in copies.items()
        if copy.copied_ms < (started_ms or 0) and any(map(copy.is_before, copies.values()))
    }


def _group_by_copy(facts: Iterable[ReplicaFacts]) -> dict[int, CopyEnds]:
    copies = {}
    for copy, replicas in group_rows(facts, attrgetter("copy")).items():
        if times := [log.read_until_ms for log in replicas if log.read_until_ms is not None]:
            copies[copy] = CopyEnds(max(times), group_rows(replicas, _get_partition))
    return copies
