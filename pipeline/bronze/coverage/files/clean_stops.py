"""Verifies `.kafka_cleanshutdown`, and finds segments that lie after the end of a stopped log.

A stopping broker writes the end of each log into `recovery-point-offset-checkpoint`, and then creates that file (Kafka:
`LogManager.shutdown`). A copy that is made over an older one without removing anything can keep the file of an earlier
stop, or the segments of a topic that was deleted since.
"""

from collections import defaultdict
from collections.abc import Iterable
from dataclasses import replace

from pipeline.bronze.coverage.files.segments import Segment
from pipeline.bronze.inputs.inventory import LOG, LogDir, Plan, Replica
from pipeline.model.grouping import group_rows
from schemas.codes import METADATA_TOPIC

Broker = tuple[int, int | str]
"""A copy and a broker id. The path of the log directory stands for an unknown id."""


def get_end_offset(segment: Segment) -> int:
    """Returns the offset after the last batch of a segment, or the base offset of an empty one."""
    last = segment.last_offset
    base = segment.base_offset
    return base if last is None else max(base, last + 1)


def group_into_logs(segments: Iterable[Segment]) -> defaultdict[int, list[Segment]]:
    """Returns the segments that are not superseded, by replica id and in the order of their offsets."""
    current = (segment for segment in segments if not segment.is_superseded)
    in_order = sorted(current, key=lambda row: (row.base_offset, get_end_offset(row)))
    return group_rows(in_order, lambda segment: segment.replica_id)


def find_leftovers(plan: Plan, segments: Iterable[Segment]) -> set[int]:
    """Returns the ids of segments after the end of a cleanly stopped log. An earlier copy left them there."""
    logs = group_into_logs(segments)
    leftovers: set[int] = set()
    for replica_id, stop_offset in find_stop_offsets(plan).items():
        later = [segment for segment in logs[replica_id] if get_end_offset(segment) > stop_offset]
        # If the log continued after the stop, no segment ends there, or the next one follows without a gap.
        ends_there = any(get_end_offset(segment) == stop_offset for segment in logs[replica_id])
        if ends_there and all(segment.base_offset != stop_offset for segment in later):
            leftovers.update(segment.segment_id for segment in later)
    return leftovers


def verify_clean_stops(plan: Plan, segments: Iterable[Segment]) -> Plan:
    """Clears `is_clean_shutdown` for brokers that ran again after the stop. Leftovers must be marked as superseded.

    Either a log of such a broker continues after its recovery point, or its log directories are from different stops.
    """
    stop_offsets = find_stop_offsets(plan)
    logs = group_into_logs(segments)
    restarted = {
        identify_broker(plan.log_dir_by_path[replica.log_dir_path])
        for replica in plan.replicas
        if (stop_offset := stop_offsets.get(replica.replica_id)) is not None
        and any(get_end_offset(segment) > stop_offset for segment in logs[replica.replica_id])
    }
    stop_epochs = defaultdict(set)
    for log_dir in plan.log_dirs:
        stop_epochs[identify_broker(log_dir)].add(log_dir.stop_epoch)
    restarted |= {broker for broker, epochs in stop_epochs.items() if len(epochs - {None}) > 1}
    log_dirs = tuple(
        replace(disk, is_clean_shutdown=False) if identify_broker(disk) in restarted else disk
        for disk in plan.log_dirs
    )
    return replace(plan, log_dirs=log_dirs) if restarted else plan


def identify_broker(log_dir: LogDir) -> Broker:
    """Returns the key of a broker. All log directories of one broker stop together."""
    return log_dir.copy, log_dir.path if log_dir.broker_id is None else log_dir.broker_id


def find_stop_offsets(plan: Plan) -> dict[int, int]:
    """Returns where each replica's log ended when its broker stopped, according to the checkpoints."""
    offsets = {}
    for replica in filter(is_checkpointed, plan.replicas):
        log_dir = plan.log_dir_by_path[replica.log_dir_path]
        key = (replica.topic, replica.partition)
        is_listed = key in log_dir.recovery_points or key in log_dir.high_watermarks
        if log_dir.is_clean_shutdown and log_dir.recovery_points and is_listed:
            # A replica with a high watermark but no recovery point was created after the stop.
            offsets[replica.replica_id] = log_dir.recovery_points.get(key, 0)
    return offsets


def is_checkpointed(replica: Replica) -> bool:
    """Returns whether the checkpoints of its log directory apply to a replica."""
    return replica.source == LOG and not replica.suffix and replica.topic != METADATA_TOPIC
