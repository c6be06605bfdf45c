"""Computes up to which broker time each log was read, and whether every coordinator partition is there.

A missing record is evidence only inside that range. `replica_facts` decides where the range begins.

The result is a `Coverage` (`pipeline/replay/log_coverage.py`), which the rules about markers and hangs ask.
"""

from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import NamedTuple

import numpy as np

from pipeline.bronze.coverage.fetches.fetched_copies import find_partition_counts, list_notes
from pipeline.bronze.coverage.fetches.visits import add_fetch_order, add_visits
from pipeline.bronze.coverage.files.lost_ends import find_lost_ends, read_open_at_stop, was_quiet
from pipeline.bronze.coverage.files.segments import Unreadable
from pipeline.bronze.coverage.nights.earlier_copies import (
    CopyEnds,
    find_earlier_copies,
    find_outdated_copies,
)
from pipeline.bronze.coverage.replicas.current_replicas import CurrentReplicas
from pipeline.bronze.coverage.replicas.placement import MANY_PARTITIONS
from pipeline.bronze.coverage.replicas.replica_facts import ReplicaFacts, is_unlisted
from pipeline.bronze.inputs.inventory import TEXT, LogDir, Plan
from pipeline.replay.coordinator_activity import CoordinatorActivity, measure_activity
from pipeline.replay.log_coverage import (
    ALWAYS,
    NEVER,
    CoordinatorCoverage,
    CoordinatorLog,
    Coverage,
    PartitionCoverage,
    Tolerances,
    compute_certain_until,
)
from pipeline.settings.config import Config
from schemas.codes import INTERNAL_TOPICS, LONG_SCAN_MS, TXN_TOPIC


def count_partitions(plan: Plan, copy: int, topic: str, configured: int | None) -> int | None:
    """Returns the number of partitions of an internal topic, from settings, metadata log or stopped brokers.

    The checkpoint of a running broker proves no number, because it may be older than some of the partitions.
    """
    if configured is not None:
        return configured
    if count := find_partition_counts(list_notes(plan, copy)).get(topic):
        return count
    if copy in plan.histories and (count := plan.histories[copy].count_partitions(topic)):
        return count
    if not any(log_dir.is_clean_shutdown for log_dir in plan.log_dirs if log_dir.copy == copy):
        return None
    return _count_listed_partitions(plan, copy, topic)


def _count_listed_partitions(plan: Plan, copy: int, topic: str) -> int | None:
    """Returns the number of partitions that the folders and checkpoints of a copy list without a gap.

    A gap in any other topic shows that brokers are missing. Then few partitions may be just the first ones.
    """
    listed = defaultdict(set)
    for replica in plan.replicas:
        if replica.copy == copy:
            listed[replica.topic].add(replica.partition)
    for log_dir in plan.log_dirs:
        if log_dir.copy == copy:
            for name, partition in log_dir.high_watermarks:
                listed[name].add(partition)
    with_gaps = {name for name, numbers in listed.items() if numbers != set(range(len(numbers)))}
    count = len(listed[topic])
    if not count or topic in with_gaps or (with_gaps and count < MANY_PARTITIONS):
        return None
    return count


def is_unproven(count: int | None, config: Config) -> bool:
    """Returns whether there may be more coordinator partitions than a copy shows."""
    return config.transaction_state_partitions is None and (count or 0) < MANY_PARTITIONS


def list_coordinator_logs(
    facts: list[ReplicaFacts], counts: dict[int, int | None]
) -> dict[int, CoordinatorLog]:
    """Describes the replayed replicas of `__transaction_state` for the coordinator replay, by replica id."""
    return {
        replica.replica_id: CoordinatorLog(
            replica.copy,
            replica.partition,
            counts.get(replica.copy),
            replica.history_start_offset,
            replica.is_complete,
        )
        for replica in _select_coordinators(facts)
    }


def _select_coordinators(replicas: list[ReplicaFacts]) -> list[ReplicaFacts]:
    return [replica for replica in replicas if replica.is_replayed and replica.topic == TXN_TOPIC]


def compute_coverage(
    plan: Plan,
    facts: list[ReplicaFacts],
    activities: dict[int, dict[int, CoordinatorActivity]],
    counts: dict[int, int | None],
    config: Config,
    longest_timeout_ms: int = 0,
    earlier: Sequence[CopyEnds] = (),
    *,
    unreadable: Sequence[Unreadable] = (),
) -> Coverage:
    """Computes the coverage that rules need before they treat a missing record as evidence.

    Args:
        facts: All replicas, with their frontiers.
        activities: When the coordinators wrote, by replica id and coordinator epoch.
        counts: The number of partitions of `__transaction_state` in each copy.
        longest_timeout_ms: The longest transaction timeout that was granted. The brokers' maximum is at least that
            long, whatever the settings say.
        earlier: Where the logs ended in the copies of earlier runs, newest first.
        unreadable: The bytes that the ingest could not use.
    """
    tolerances = Tolerances(
        marker_grace_ms=config.marker_grace_ms,
        clock_skew_ms=config.clock_skew_ms,
        transaction_max_timeout_ms=max(config.transaction_max_timeout_ms, longest_timeout_ms),
        late_buffer_ms=config.late_buffer_ms,
        abort_scan_ms=LONG_SCAN_MS if config.abort_scan_ms is None else config.abort_scan_ms,
        copy_started_ms=config.copy_started_ms,
        as_of_ms=config.as_of_ms,
    )
    coverage = Coverage({}, {}, {}, tolerances)
    earlier_copies = find_earlier_copies(facts, earlier, tolerances.patience_ms)
    outdated = find_outdated_copies(facts, config.copy_started_ms)
    lost_ends = find_lost_ends(plan, facts, unreadable, config)
    open_at_stop = _read_open_at_lost_ends(plan, facts, lost_ends)
    texts = {replica.replica_id for replica in plan.replicas if replica.source == TEXT}
    undated = config.model_copy(update={"copy_started_ms": None})
    for copy in sorted({log_dir.copy for log_dir in plan.log_dirs}):
        log_dirs = {log_dir.path: log_dir for log_dir in plan.log_dirs if log_dir.copy == copy}
        replicas = [replica for replica in facts if replica.copy == copy]
        settings = undated if copy in outdated else config
        current = CurrentReplicas(plan, copy, replicas, tolerances.patience_ms)
        # A text that is cut after its heading looks like an empty log.
        shown_empty = {} if texts else _find_empty_until(log_dirs, replicas)
        empty_until = {
            partition: min(
                max(until_ms, settings.copy_started_ms or NEVER),
                current.find_listed_until_ms(TXN_TOPIC, partition),
            )
            for partition, until_ms in shown_empty.items()
        }
        coordinators = {}
        for replica, whole_log in _cover_logs(
            log_dirs, replicas, current, None if texts else earlier_copies.get(copy), settings
        ):
            log = _mark_text(replica, whole_log) if replica.replica_id in texts else whole_log
            if replica.replica_id in lost_ends:
                log = _mark_lost_end(
                    replica, log, open_at_stop.get(replica.replica_id, frozenset())
                )
            coverage.partitions[copy, replica.topic, replica.partition] = log
            if replica.topic == TXN_TOPIC:
                epochs = activities.get(replica.replica_id, {})
                coordinator = _cover_coordinator(
                    replica,
                    log,
                    epochs,
                    tolerances,
                    empty_until=empty_until,
                    shown_empty=shown_empty,
                )
                coordinators[replica.partition] = coordinator
                coverage.coordinators[copy, replica.partition] = coordinator
        count = counts.get(copy)
        if count is None:
            count = _count_listed_coordinators(plan, copy)
        coverage.everything[copy] = _merge_coordinators(
            count, coordinators, empty_until, shown_empty
        )
    add_visits(plan, coverage)
    add_fetch_order(plan, facts, coverage)
    return coverage


def _read_open_at_lost_ends(
    plan: Plan, facts: list[ReplicaFacts], lost_ends: Collection[int]
) -> Mapping[int, frozenset[int]]:
    """Reads what was open in the logs that lost their end, if their broker stopped with the whole cluster."""
    stopped_last = {log.log_dir for log in facts if log.is_one_instant}
    return read_open_at_stop(
        plan, [log for log in facts if log.replica_id in lost_ends and log.log_dir in stopped_last]
    )


def _count_listed_coordinators(plan: Plan, copy: int) -> int | None:
    """Even a running broker lists them all, because they are created together before the first transaction."""
    if any(log_dir.has_checkpoints for log_dir in plan.log_dirs if log_dir.copy == copy):
        return _count_listed_partitions(plan, copy, TXN_TOPIC)
    return None


def _collect_stamps(replicas: list[ReplicaFacts]) -> dict[int | None, tuple[int, ...]]:
    """Returns, for each broker, the newest times of its logs in ascending order.

    Each partition is judged by these times. So only those are kept that `compute_certain_until` would use, however
    many logs the broker has.
    """
    newest_times = defaultdict(set)
    for replica in replicas:
        if replica.read_until_ms is not None:
            newest_times[replica.broker_id].add(replica.read_until_ms)
    # All partitions of a broker share one tuple. A tuple for each would take quadratic memory.
    return {
        broker: measure_activity(np.array(sorted(times), np.int64)).pulse
        for broker, times in newest_times.items()
    }


class _LogEnd(NamedTuple):
    """How far in time the files of a replica reach.

    Attributes:
        is_final: Its broker closed the log in a clean stop, and the replica was current at some time.
        is_one_instant: The log shows the same moment as the other logs.
    """

    read_until_ms: int
    is_final: bool
    is_one_instant: bool


def _date_end(
    replica: ReplicaFacts, log_dir: LogDir, current_ms: int, broker_until_ms: int
) -> _LogEnd:
    was_closed = log_dir.is_clean_shutdown and not is_unlisted(
        log_dir, replica.topic, replica.partition
    )
    is_final = was_closed and current_ms > NEVER
    was_current_at_stop = is_final and current_ms >= broker_until_ms
    is_one_instant = replica.is_one_instant and (log_dir.fetch is not None or was_current_at_stop)
    until_ms = NEVER if replica.read_until_ms is None else replica.read_until_ms
    if is_one_instant:
        until_ms = ALWAYS
    elif is_final and replica.log_end_offset >= (replica.high_watermark or 0):
        # After a clean stop, all files of a broker end together.
        until_ms = max(until_ms, min(broker_until_ms, current_ms))
    return _LogEnd(until_ms, is_final, is_one_instant)


def _cover_logs(
    log_dirs: dict[str, LogDir],
    replicas: list[ReplicaFacts],
    current: CurrentReplicas,
    earlier: CopyEnds | None,
    config: Config,
) -> Iterator[tuple[ReplicaFacts, PartitionCoverage]]:
    """Yields each replayed replica of one copy with its coverage."""
    stamps_by_broker = _collect_stamps(replicas)
    has_stopped_broker = any(log_dir.is_clean_shutdown for log_dir in log_dirs.values())
    quiet_since = _find_quiet_since(log_dirs, replicas)
    patience_ms = config.marker_grace_ms + config.clock_skew_ms
    newest_ms = max((stamps[-1] for stamps in stamps_by_broker.values()), default=NEVER)
    taken_ms = config.copy_started_ms or newest_ms
    # What was copied anew after an earlier copy was read beyond all events of that one.
    beyond_ms = earlier.copied_ms + patience_ms if earlier else NEVER
    unrenewed = earlier.find_unrenewed(replicas, beyond_ms) if earlier else ()
    for replica in replicas:
        if not replica.is_replayed:
            continue
        log_dir = log_dirs[replica.log_dir]
        stamps = stamps_by_broker.get(replica.broker_id, ())
        broker_until_ms = stamps[-1] if stamps else NEVER
        current_ms = current.find_until_ms(replica)
        end = _date_end(replica, log_dir, current_ms, broker_until_ms)
        copied_ms = max(
            min(config.copy_started_ms or NEVER, current_ms),
            min(beyond_ms, current.find_until_ms(replica, unrenewed)),
        )
        may_end_early = _may_end_early(replica, config)
        # Where other replicas exist, one that ends below its own high watermark is not shown to be current.
        may_be_old = replica.may_end_early and (len(stamps_by_broker) > 1 or current_ms != ALWAYS)
        log = PartitionCoverage(
            history_start_offset=replica.history_start_offset,
            read_until_ms=end.read_until_ms,
            is_one_instant=end.is_one_instant,
            is_crash_image=has_stopped_broker and not log_dir.is_clean_shutdown,
            stamps=stamps if end.is_final else (),
            may_end_early=may_end_early,
            broker_until_ms=broker_until_ms,
            earlier=None if earlier is None else earlier.find_end(replica),
            quiet_since_ms=quiet_since.get(replica.replica_id),
            copied_ms=NEVER if may_end_early or may_be_old else copied_ms,
            is_current=current_ms > NEVER and current_ms + patience_ms >= taken_ms,
            seen_ms=_estimate_seen_ms(replica, config, newest_ms),
            unbroken_offset=replica.unbroken_offset,
            has_one_clock=current.is_single_broker,
            gaps=replica.gaps,
        )
        yield replica, log


def _mark_text(replica: ReplicaFacts, log: PartitionCoverage) -> PartitionCoverage:
    """A text may be cut, so the time of the copy does not show that a coordinator wrote nothing more.

    In a data partition, that time only leads to findings with an open assumption.
    """
    copied_ms = NEVER if replica.topic in INTERNAL_TOPICS else log.copied_ms
    return log._replace(is_text=True, copied_ms=copied_ms)


def _mark_lost_end(
    replica: ReplicaFacts, log: PartitionCoverage, open_at_stop: frozenset[int]
) -> PartitionCoverage:
    """Such a log was read only up to its last batch, whenever it was copied and however its broker stopped."""
    return log._replace(
        read_until_ms=NEVER if replica.read_until_ms is None else replica.read_until_ms,
        is_one_instant=False,
        is_crash_image=False,
        copied_ms=NEVER,
        is_end_lost=True,
        open_at_stop=open_at_stop if log.is_current else frozenset(),
    )


def _estimate_seen_ms(replica: ReplicaFacts, config: Config, newest_ms: int) -> int:
    """A busy log was copied just after its last batch. A quiet one probably stayed as it is until the copy ended."""
    if config.copy_started_ms is not None:
        return min(config.copy_started_ms, newest_ms)
    if replica.high_watermark == replica.log_end_offset:
        return newest_ms
    return min(max(replica.read_until_ms or NEVER, replica.last_timestamp_ms or NEVER), newest_ms)


def _may_end_early(replica: ReplicaFacts, config: Config) -> bool:
    """Returns whether the copy probably lacks records that the log had when copying began.

    A checkpoint that is copied later than a log is normally ahead of it. But if the log had been quiet for longer than
    a transaction can last, a lost piece or a file from an earlier copy is more likely.
    """
    return replica.is_end_missing or (replica.may_end_early and was_quiet(replica, config))


def _cover_coordinator(
    replica: ReplicaFacts,
    log: PartitionCoverage,
    epochs: dict[int, CoordinatorActivity],
    tolerances: Tolerances,
    *,
    empty_until: dict[int, int],
    shown_empty: dict[int, int],
) -> CoordinatorCoverage:
    times = np.array([ms for epoch in sorted(epochs) for ms in epochs[epoch].pulse], np.int64)
    read_ms = compute_certain_until(log.read_until_ms, times, log.stamps, tolerances.clock_skew_ms)
    settled_ms = compute_certain_until(log.read_until_ms, times, log.stamps, tolerances.patience_ms)
    frontier_ms = ALWAYS if replica.frontier_ms is None else replica.frontier_ms
    return CoordinatorCoverage(
        read_until_ms=max(read_ms, log.copied_ms - tolerances.marker_grace_ms),
        frontier_ms=NEVER if replica.is_complete else frontier_ms,
        alive=epochs,
        is_read=not log.may_end_early,
        settled_until_ms=max(settled_ms, log.copied_ms, empty_until.get(replica.partition, NEVER)),
        shown_until_ms=max(settled_ms, shown_empty.get(replica.partition, NEVER)),
        lacks_segment=replica.lacks_segment,
        copied_ms=log.copied_ms,
        is_current=log.is_current,
        has_unread_records=replica.has_unread_records,
        begins_ms=replica.first_broker_ms or ALWAYS,
        earlier_offset=log.earlier.offset if log.earlier else 0,
        frontier_epoch=min(
            (epoch for epoch in epochs if epochs[epoch].newest_ms >= frontier_ms), default=None
        ),
    )


def _merge_coordinators(
    count: int | None,
    by_partition: dict[int, CoordinatorCoverage],
    empty_until: dict[int, int],
    shown_empty: dict[int, int],
) -> CoordinatorCoverage:
    """Returns the coverage that holds for all coordinator partitions of a copy together."""
    is_read = count is not None and all(
        by_partition[number].is_read if number in by_partition else number in empty_until
        for number in range(count)
    )
    logs = by_partition.values()
    newest: dict[int, CoordinatorActivity] = {}
    for log in logs:
        for epoch, activity in log.alive.items():
            newest[epoch] = max(newest.get(epoch, activity), activity)
    shown = shown_empty | {number: log.shown_until_ms for number, log in by_partition.items()}
    settled = empty_until | {number: log.settled_until_ms for number, log in by_partition.items()}
    return CoordinatorCoverage(
        read_until_ms=min((log.read_until_ms for log in logs), default=ALWAYS),
        frontier_ms=max((log.frontier_ms for log in logs), default=NEVER),
        alive=newest,
        is_read=is_read,
        settled_until_ms=min(settled.values(), default=ALWAYS),
        shown_until_ms=min(shown.values(), default=ALWAYS),
        lacks_segment=any(log.lacks_segment for log in logs),
        copied_ms=min((log.copied_ms for log in logs), default=NEVER),
        is_current=all(log.is_current for log in logs),
        has_unread_records=any(log.has_unread_records for log in logs),
        begins_ms=min((log.begins_ms for log in logs), default=ALWAYS),
    )


def _find_quiet_since(log_dirs: dict[str, LogDir], replicas: list[ReplicaFacts]) -> dict[int, int]:
    """Returns `PartitionCoverage.quiet_since_ms` by replica id.

    A broker writes all its high watermarks at once. If a log ends at its high watermark, and every coordinator was
    copied at least up to its own, the copy holds each transaction that began before that log's last batch.
    """
    ends = {
        (TXN_TOPIC, log.partition): log.log_end_offset for log in _select_coordinators(replicas)
    }
    older_checkpoints = {
        path
        for path, log_dir in log_dirs.items()
        if all(log_dir.high_watermarks.get(key, ALWAYS) <= end for key, end in ends.items())
    }
    return {
        replica.replica_id: max(replica.last_timestamp_ms, replica.read_until_ms or NEVER)
        for replica in replicas
        if replica.log_dir in older_checkpoints
        and replica.high_watermark == replica.log_end_offset
        and replica.last_timestamp_ms is not None
        and replica.last_timestamp_ms > 0
    }


def _find_empty_until(log_dirs: dict[str, LogDir], replicas: list[ReplicaFacts]) -> dict[int, int]:
    """Returns the partitions of `__transaction_state` that never had a record, and until when that is certain.

    A broker writes all its high watermarks at once (Kafka: `ReplicaManager.checkpointHighWatermarks`). So a partition
    listed as empty was still empty after the last record of each log that the same checkpoint covers completely.
    """
    written_ms = {path: ALWAYS if log_dirs[path].is_clean_shutdown else NEVER for path in log_dirs}
    for log in replicas:
        if log.read_until_ms is not None and (log.high_watermark or 0) >= log.log_end_offset:
            written_ms[log.log_dir] = max(written_ms[log.log_dir], log.read_until_ms)
    ends: dict[int, int] = defaultdict(int)
    until_ms: dict[int, int] = defaultdict(lambda: NEVER)
    for path, log_dir in log_dirs.items():
        for (topic, partition), offset in log_dir.high_watermarks.items():
            if topic == TXN_TOPIC:
                ends[partition] = max(ends[partition], offset)
                until_ms[partition] = max(
                    until_ms[partition], NEVER if offset else written_ms[path]
                )
    ends |= {log.partition: log.log_end_offset for log in _select_coordinators(replicas)}
    return {partition: until_ms[partition] for partition, end in ends.items() if not end}
