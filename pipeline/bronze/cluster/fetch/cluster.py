"""Fetches a running cluster into a copy, or brings an earlier copy up to date. Begin to read here."""

import threading
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import NamedTuple

from pipeline.bronze.cluster.client import Client
from pipeline.bronze.cluster.connection import Address, Connection, load_connection
from pipeline.bronze.cluster.fetch.batches import BatchReader
from pipeline.bronze.cluster.fetch.folder import CopyFolder
from pipeline.bronze.cluster.fetch.leaders import FinalAnswers, confirm_leaders
from pipeline.bronze.cluster.fetch.log import (
    LogCopy,
    LogTask,
    fetch_log,
    mark_reported,
    read_log_copy,
)
from pipeline.bronze.cluster.fetch.notes import add_doubts, note_broker, note_cluster, note_logs
from pipeline.bronze.cluster.fetch.offsets import ServedOffsets
from pipeline.bronze.cluster.fetch.plan import Planner
from pipeline.bronze.cluster.fetch.settings import ClusterSettings
from pipeline.bronze.cluster.messages import LATEST, TopicPartition
from pipeline.bronze.cluster.topic_scope import TopicScope, add_scope_doubt, fit_scope
from pipeline.bronze.inputs.fetch_notes import FetchNotes
from pipeline.bronze.inputs.fetch_rate import GUESSED_RECORD_BYTES, count_connections
from pipeline.collect import MANIFEST
from pipeline.model.errors import StorageError
from pipeline.model.text import format_count, format_size, format_span
from pipeline.settings.config import Config
from pipeline.storage import store, threads, workers
from pipeline.wire.limits import MIB
from pipeline.wire.sidecars.visit_file import Visit
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC

QUIET_S = 2.0
"""Records count as lost only if their topics did not grow for at least this long."""
_THREADS = 4
_MAX_NEW_PLANS = 3
_SHARE_BYTES = 256 * MIB
_SPECULATION_NOTE = "only the driver fetches; spark.speculation=false is faster"
_LOG_COST_BYTES = MIB


class Source(NamedTuple):
    """What a task needs to read from the cluster."""

    connection: Connection
    brokers: Mapping[int, Address]
    bytes_per_second: float | None

    def divide_rate(self, count: int) -> Source:
        return self._replace(
            bytes_per_second=self.bytes_per_second and self.bytes_per_second / count
        )


class FetchResult(NamedTuple):
    """`logs` are the replicas that are up to date, and `notes` what was written for each broker."""

    source: Source
    logs: list[LogCopy]
    notes: list[FetchNotes]
    visit: Visit
    fetched_bytes: int


class FetchProgress:
    """Counts offsets for a display. Only threads of this process report them, not Spark's tasks."""

    def __init__(self, begin_stage: Callable[[str, int], None] = lambda stage, size: None) -> None:
        self.begin_stage = begin_stage
        self.done_offsets = self.total_offsets = 0
        self.is_cancelled = False
        self._lock = threading.Lock()

    def add(self, offset_count: int) -> None:
        if self.is_cancelled:
            raise KeyboardInterrupt
        with self._lock:
            self.done_offsets += offset_count


class _FetchPlan(NamedTuple):
    """What a fetch has asked and decided before it reads the logs.

    Attributes:
        config: With `scope`, it selects the topics that the scope has chosen.
        started_offsets: See `Planner.settle_outputs`.
        noted_at: The value of `time.monotonic` after the ends of `tasks` were fixed.
    """

    config: Config
    scope: TopicScope | None
    planner: Planner
    settings: ClusterSettings
    served_offsets: ServedOffsets
    started_ms: int
    started_offsets: Mapping[TopicPartition, int]
    tasks: Sequence[LogTask]
    visit: Visit
    noted_at: float


def connect(config: Config) -> Client:
    """Returns a client for the section `cluster` of the settings. It uses no network yet."""
    settings = config.cluster
    return Client(
        load_connection(
            settings.bootstrap_server or "", settings.command_config, settings.map_address
        )
    )


def fetch_cluster(
    config: Config,
    root: str,
    progress: FetchProgress | None = None,
    after_planning: Callable[[], None] | None = None,
) -> FetchResult:
    """Fetches into a folder or address, whose lock the caller holds. During an audit, Spark's tasks do the reading.

    A partition that cannot be read is a failure in the notes, not an error. `after_planning` is called when the ends
    of the logs are fixed, before any of them is read.
    """
    progress = progress or FetchProgress()
    progress.begin_stage("connecting to the brokers", 0)
    folder = CopyFolder(root)
    with connect(config) as client:
        plan = _plan_fetch(client, config, folder, progress)
        if after_planning:
            client.close()  # Brokers drop a connection that was idle for long.
            after_planning()
        _prepare_folder(folder, plan)

        planner = plan.planner
        source = Source(
            client.connection, planner.metadata.brokers, config.cluster.max_bytes_per_second
        )
        earlier_logs = _read_earlier_logs(root, plan.tasks)
        if workers.has_speculation():
            progress.begin_stage(_SPECULATION_NOTE, 0)
        costs = _announce_size(planner, earlier_logs, source, progress)
        fetch = partial(_fetch_logs, source, root, costs, progress)

        logs, plan = _fetch_offsets_topic(fetch, folder, plan)
        logs += fetch(
            [task for task in plan.tasks if task.partition.topic not in (TXN_TOPIC, OFFSETS_TOPIC)]
        )
        # The coordinators come last, so that they know every transaction of the other logs.
        client.close()  # Brokers drop a connection that was idle for long.
        logs += fetch(_extend_coordinator_tasks(planner, plan.tasks, costs))

        _await_quiet_period(plan)
        client.close()
        plan.served_offsets.ask_after_reading()
        last_ends = planner.ask_leaders(costs, LATEST)
        final = confirm_leaders(
            client, (log.task.partition for log in logs), last_ends, plan.visit.brokers
        )
        named_topics = {topic for log in logs for topic in log.state.named_topics}
        planner.ask_for_topics(filter(planner.is_wanted, named_topics))
    _share_refusals(logs)
    return _finish_copy(folder, plan, source, logs=logs, earlier_logs=earlier_logs, final=final)


def _plan_fetch(
    client: Client, requested: Config, folder: CopyFolder, progress: FetchProgress
) -> _FetchPlan:
    """Chooses the topics, and fixes the ends of their logs. It writes nothing."""
    config = fit_scope(requested, client.read_metadata(()).cluster_id)
    scope = TopicScope(client, config) if config.is_topic_scope else None
    if scope:
        config = scope.config
        scope.await_outputs(progress.begin_stage)
    progress.begin_stage("planning the fetch", 0)
    started_ms = time.time_ns() // 1_000_000
    planner = Planner(client, config, folder.topics)
    folder.check_cluster(planner.metadata.cluster_id)
    settings = planner.settings
    served_offsets = ServedOffsets(client, planner.metadata, planner.partition_counts)
    served_offsets.ask_before_reading()
    started_offsets = planner.settle_outputs() if scope else {}
    tasks, visit = planner.plan()
    noted_at = time.monotonic()
    if scope:
        scope.ask_groups()
    return _FetchPlan(
        config=config,
        scope=scope,
        planner=planner,
        settings=settings,
        served_offsets=served_offsets,
        started_ms=started_ms,
        started_offsets=started_offsets,
        tasks=tasks,
        visit=add_scope_doubt(visit, requested),
        noted_at=noted_at,
    )


def _prepare_folder(folder: CopyFolder, plan: _FetchPlan) -> None:
    planner = plan.planner
    brokers = {*planner.metadata.brokers, *(task.broker for task in plan.tasks)}
    folder.begin(brokers, planner.metadata.cluster_id, plan.started_ms)
    folder.remove_deleted(dict.fromkeys(planner.absent_topics, 0) | planner.partition_counts)
    folder.follow_leaders(plan.tasks)


def _fetch_offsets_topic(
    fetch: Callable[[Sequence[LogTask]], list[LogCopy]], folder: CopyFolder, plan: _FetchPlan
) -> tuple[list[LogCopy], _FetchPlan]:
    """Returns the logs of `__consumer_offsets`, and the plan for the other logs, which may now have later ends.

    The cleaner can replace a group's last commit with one beyond the noted end. So this topic is read first, and all
    ends are noted again if it was compacted and has grown meanwhile.
    """
    planner = plan.planner
    logs = fetch([task for task in plan.tasks if task.partition.topic == OFFSETS_TOPIC])
    for _ in range(_MAX_NEW_PLANS):
        if not _may_lack_commits(planner, logs):
            break
        # Later commits need later ends of all other logs, none of which has been read yet.
        tasks, visit = planner.plan()
        plan = plan._replace(tasks=tasks, visit=visit, noted_at=time.monotonic())
        folder.begin({task.broker for task in tasks}, planner.metadata.cluster_id, plan.started_ms)
        folder.follow_leaders(tasks)
        logs = _join_reads(logs, fetch(_continue_offsets_tasks(tasks, logs)))
    return logs, plan


def _await_quiet_period(plan: _FetchPlan) -> None:
    config = plan.config
    may_compare_records = config.cluster.payloads or config.gate.records.rules or config.pipelines
    if may_compare_records:
        time.sleep(max(plan.noted_at + QUIET_S - time.monotonic(), 0))


def _finish_copy(
    folder: CopyFolder,
    plan: _FetchPlan,
    source: Source,
    *,
    logs: Sequence[LogCopy],
    earlier_logs: Sequence[LogCopy],
    final: FinalAnswers,
) -> FetchResult:
    """Writes the notes and the manifest of each broker. Only then can the copy be audited."""
    visit = add_doubts(plan.visit, plan.planner, logs, plan.scope)
    notes = note_cluster(plan.config, plan.planner, logs, plan.scope)
    # If this machine's clock is ahead, markers that came after the noted ends would look as if they never came.
    started_ms = min([plan.started_ms, *filter(None, (log.noticed.first_new_ms for log in logs))])
    period_ms = started_ms, time.time_ns() // 1_000_000
    complete = [log for log in logs if not log.failure]
    read_anew = _list_offsets_read_anew(earlier_logs, complete)
    all_notes = []
    endings = []
    for broker in sorted(folder.brokers):
        own_logs = [log for log in complete if log.task.broker == broker]
        answers = plan.served_offsets.note(broker, read_anew)
        log_notes = note_logs(own_logs, plan.started_offsets, final)
        all_notes.append(note_broker(notes, broker, log_notes, plan.settings, answers))
        endings.append((broker, own_logs, all_notes[-1]))
    threads.map_requests(lambda own: folder.finish(*own, visit, period_ms), endings, folder.root)
    threads.map_requests(partial(mark_reported, folder.root), complete, folder.root)
    fetched_bytes = sum(log.noticed.fetched_bytes for log in logs)
    return FetchResult(source, complete, all_notes, visit, fetched_bytes)


def _may_lack_commits(planner: Planner, logs: Sequence[LogCopy]) -> bool:
    """Whether the cleaner may have removed a group's last commit before the noted end, in favour of a later one."""
    ends = {
        log.task.partition.key: log.task.noted_offset
        for log in logs
        if log.noticed.has_new_hole and not log.failure and not log.task.may_skip_offsets
    }
    answers = planner.ask_leaders(ends, LATEST) if ends else {}
    return any(not isinstance(end, int) or end > ends[key] for key, end in answers.items())


def _continue_offsets_tasks(tasks: Sequence[LogTask], read: Sequence[LogCopy]) -> list[LogTask]:
    """Returns the new tasks for `__consumer_offsets`. The responses so far still count as those of this fetch."""
    return [
        task._replace(planned_ms=read[0].task.planned_ms)
        for task in tasks
        if task.partition.topic == OFFSETS_TOPIC
    ]


def _join_reads(first: Sequence[LogCopy], second: Sequence[LogCopy]) -> list[LogCopy]:
    """Returns the second reads of some replicas, with the changes and the bytes of the first."""
    changes = {log.task.partition.key: log.noticed.change for log in first if log.noticed.change}
    by_replica = {(log.task.partition.key, log.task.broker): log.noticed for log in first}
    for log in second:
        log.noticed.change = changes.get(log.task.partition.key, log.noticed.change)
        if earlier := by_replica.get((log.task.partition.key, log.task.broker)):
            log.noticed.fetched_bytes += earlier.fetched_bytes
            log.noticed.is_throttled |= earlier.is_throttled
    return list(second)


def _read_earlier_logs(root: str, tasks: Sequence[LogTask]) -> list[LogCopy]:
    with ThreadPoolExecutor(8 * _THREADS if store.is_remote(root) else 1) as pool:
        return list(pool.map(partial(read_log_copy, root), tasks))


def _list_offsets_read_anew(earlier_logs: Sequence[LogCopy], logs: Sequence[LogCopy]) -> set[int]:
    """Returns the partitions of `__consumer_offsets` of which no replica has kept a batch of an earlier fetch."""
    stored = {log.task.partition.key for log in earlier_logs if log.state.segments}
    continued = stored & {log.task.partition.key for log in logs if log.noticed.change is None}
    anew = {log.task.partition.key for log in logs} - continued
    return {key.partition for key in anew if key.topic == OFFSETS_TOPIC}


def _announce_size(
    planner: Planner, logs: Sequence[LogCopy], source: Source, progress: FetchProgress
) -> dict[TopicPartition, int]:
    """Says how much there is to fetch, and returns the cost of each partition in bytes."""
    counts = [log.task.end_offset - log.next_offset for log in logs]
    progress.total_offsets = sum(counts)
    keys = [log.task.partition.key for log in logs]
    extent = f"{format_count(sum(counts), 'offset')} of {format_count(len(set(keys)), 'partition')}"
    if not any(counts):
        progress.begin_stage("fetching: no partition has grown", 0)
        return dict.fromkeys(keys, _LOG_COST_BYTES)
    if (sizes := planner.estimate_bytes(logs)) is None:
        progress.begin_stage(
            f"fetching {extent} (the size is unknown; reading it needs "
            "the permission Describe on the cluster)",
            0,
        )
        sizes = [count * GUESSED_RECORD_BYTES for count in counts]
    else:
        if source.bytes_per_second:
            extent += (
                f", {format_span(1000 * sum(sizes) / source.bytes_per_second)} at the given rate"
            )
        progress.begin_stage(f"fetching about {format_size(sum(sizes))}: {extent}", sum(sizes))
    return {key: size + _LOG_COST_BYTES for key, size in zip(keys, sizes, strict=True)}


def _fetch_logs(
    source: Source,
    root: str,
    costs: Mapping[TopicPartition, int],
    progress: FetchProgress,
    tasks: Sequence[LogTask],
) -> list[LogCopy]:
    task_costs = [costs[task.partition.key] for task in tasks]
    count = max(_THREADS, sum(task_costs) // _SHARE_BYTES)
    if source.bytes_per_second:
        count = count_connections(source.bytes_per_second)
    shares = workers.balance(tasks, task_costs, count)
    fetch = partial(_fetch_share, source.divide_rate(len(shares) or 1), root)
    # An empty share is added, because a single one would stay in the driver.
    if workers.is_distributed(padded := [*shares, []]) and not workers.has_speculation():
        return [log for logs in workers.collect_tasks(fetch, padded) for log in logs]
    with ThreadPoolExecutor(count if source.bytes_per_second else _THREADS) as pool:
        try:
            return [
                log for logs in pool.map(partial(fetch, progress=progress), shares) for log in logs
            ]
        except BaseException:
            progress.is_cancelled = True  # Otherwise the other threads would go on to their ends.
            raise


def _fetch_share(
    source: Source, root: str, tasks: Sequence[LogTask], progress: FetchProgress | None = None
) -> list[LogCopy]:
    if tasks and not store.exists(store.join(store.parent(tasks[0].locate(root)), MANIFEST)):
        raise StorageError(
            f"a Spark executor cannot see the folder {root}. Set --copy to a folder that "
            "all executors share, or to an address in an object store."
        )
    on_piece = (progress or FetchProgress()).add
    with Client(source.connection, source.brokers) as client:
        reader = BatchReader(client, source.bytes_per_second)
        return [fetch_log(reader, root, task, on_piece) for task in tasks]


def _share_refusals(logs: Sequence[LogCopy]) -> None:
    """Marks all partitions of a refused topic as failed. Empty ones need no Fetch request, so they saw no error."""
    failures = (log.failure for log in logs if log.failure)
    refusals = {failure.topic: failure for failure in failures if failure.is_denied}
    for log in logs:
        if refusal := refusals.get(log.task.partition.topic):
            log.failure = refusal.model_copy(update={"partition": log.task.partition.partition})


def _extend_coordinator_tasks(
    planner: Planner, tasks: Sequence[LogTask], keys: Iterable[TopicPartition]
) -> list[LogTask]:
    """Returns the tasks for `__transaction_state`, with the ends that its partitions have now."""
    ends = planner.list_offsets([key for key in keys if key.topic == TXN_TOPIC], LATEST)
    return [
        task._replace(end_offset=ends[task.partition.key])
        for task in tasks
        if task.partition.key in ends
    ]
