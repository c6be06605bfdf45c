"""Finds segments that are missing between two copied segments."""

from collections.abc import Iterable, Mapping
from itertools import pairwise
from typing import NamedTuple

from pipeline.bronze.coverage.files.clean_stops import group_into_logs
from pipeline.bronze.coverage.files.segments import Segment, Unreadable
from pipeline.bronze.coverage.replicas.replica_facts import ReplicaFacts
from pipeline.bronze.inputs.inventory import Plan
from schemas.codes import INTERNAL_TOPICS


class SegmentGap(NamedTuple):
    """The offsets between `last_offset` and the beginning of `segment`, which no segment of the replica holds.

    If `is_running_copy`, retention may have removed the segment while the broker was copied.
    """

    replica: ReplicaFacts
    segment: Segment
    last_offset: int
    is_running_copy: bool


def find_segment_gaps(
    plan: Plan,
    facts: Iterable[ReplicaFacts],
    segments: Iterable[Segment],
    unreadable: Iterable[Unreadable],
) -> list[SegmentGap]:
    """Returns the gaps that only a lost segment explains.

    A broker names a new segment after the end offset of the previous one (Kafka: `UnifiedLog.roll`). Only the cleaner,
    retention and damage break that rule. So it is not applied to internal or cleaned topics, below the log start,
    beside unreadable places, or to message formats before version 2. If the index of the missing segment exists, the
    log was merely not copied, which `missing_pieces` reports.
    """
    filled = [row for row in segments if row.first_offset is not None and not row.is_superseded]
    logs = group_into_logs(filled)
    unusable = {row.segment_id for row in unreadable}
    unusable |= {row.segment_id for row in filled if row.max_leader_epoch is None}
    replicas = [replica for replica in facts if replica.topic not in INTERNAL_TOPICS]
    topics = {replica.replica_id: (replica.copy, replica.topic) for replica in replicas}
    cleaned = find_cleaned_topics(plan, topics, filled)
    lost = {replica.replica_id: replica.lost_segments for replica in plan.replicas}
    gaps = []
    for replica in sorted(replicas, key=lambda replica: replica.replica_id):
        if topics[replica.replica_id] in cleaned:
            continue
        for before, after in pairwise(logs[replica.replica_id]):
            last = before.last_offset
            base = after.base_offset
            if last is None or base <= max(last + 1, replica.listed_start_offset or 0):
                continue
            are_usable = unusable.isdisjoint((before.segment_id, after.segment_id))
            has_index = any(last < offset < base for offset in lost.get(replica.replica_id, ()))
            if are_usable and not has_index:
                is_running = not plan.log_dir_by_path[replica.log_dir].is_clean_shutdown
                gaps.append(SegmentGap(replica, after, last, is_running))
    return gaps


def find_cleaned_topics(
    plan: Plan, places: Mapping[int, tuple[int, str]], segments: Iterable[Segment]
) -> set[tuple[int, str]]:
    """Returns the copies and topics in which a checkpoint, a hole in a segment or a shortened batch shows cleaning.

    `places` has the copy and the topic of each replica whose segments count.
    """
    cleaned = {(disk.copy, topic) for disk in plan.log_dirs for topic, _ in disk.cleaner_offsets}
    for row in segments:
        is_cleaned = row.hole_end_offset is not None or row.shortened_end_offset is not None
        if is_cleaned and row.replica_id in places:
            cleaned.add(places[row.replica_id])
    return cleaned
