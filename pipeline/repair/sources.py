"""Opens the logs of a stored run again, in a running cluster or in a copy with payloads."""

from collections.abc import Callable, Iterator, Sequence
from functools import partial
from operator import attrgetter
from typing import NamedTuple

from pipeline.bronze.cluster.client import Client
from pipeline.bronze.cluster.fetch.audit_input import fetch_payloads
from pipeline.bronze.cluster.fetch.batches import BatchReader, NotFetched
from pipeline.bronze.cluster.fetch.cluster import Source, connect
from pipeline.bronze.cluster.messages import PartitionInfo
from pipeline.bronze.coverage.files.lost_parts import find_cleaned_below
from pipeline.bronze.ingest.tasks import Task, list_tasks
from pipeline.bronze.inputs.inventory import UNKNOWN_CLUSTER
from pipeline.bronze.inputs.plan import build_plan
from pipeline.model.errors import AuditError, UsageError
from pipeline.model.grouping import group_rows
from pipeline.model.text import sanitise
from pipeline.replay.columns import HIGH
from pipeline.settings.config import Config
from pipeline.silver.record_reader import scan_again
from pipeline.wire.arrays import Chunk
from pipeline.wire.batch import Damage
from pipeline.wire.examine import read_from
from pipeline.wire.scan import scan
from schemas.codes import INTERNAL_TOPICS

ReadLog = Callable[[int], Iterator[tuple[int, Chunk | Damage]]]
"""Yields what follows an offset, each piece after the name of its segment. The first batches may lie before it."""


class AuditedLog(NamedTuple):
    """A partition, with the replica that the run has replayed, if it has read the partition."""

    topic: str
    partition: int
    topic_id: str | None = None
    broker_id: int | None = None
    copy: int = 0
    is_damaged: bool = False
    log_end_offset: int = 0
    high_watermark: int | None = None

    def __str__(self) -> str:
        return f"{self.topic}-{self.partition}"

    @property
    def known_end(self) -> int:
        """A damaged log may go on after the last batch that the run could read."""
        return max(self.log_end_offset + self.is_damaged, self.high_watermark or 0)

    def is_same(self, topic: str, partition: int, topic_id: str | None) -> bool:
        """The id tells a new topic of the same name, and finds a topic whose name was redacted."""
        has_ids = self.topic_id and topic_id
        is_same_topic = self.topic_id == topic_id if has_ids else self.topic == topic
        return is_same_topic and self.partition == partition


class OpenedLog(NamedTuple):
    """A log that `reader.py` can read.

    Attributes:
        cleaned_below: See `find_cleaned_below`.
        known_end: The log is known to reach this offset. If it ends earlier, a marker may be cut off.
        last_segment_offset: Reading from here on finds its end quickly.
    """

    read: ReadLog
    cleaned_below: int
    known_end: int
    last_segment_offset: int = 0


def open_readers(config: Config, cluster_id: str, logs: Sequence[AuditedLog]) -> list[OpenedLog]:
    """Opens the logs in the cluster of the settings, or else in their inputs."""
    if config.cluster.bootstrap_server:
        return _open_cluster(config, cluster_id, logs)
    return open_copy(config.inputs, cluster_id, logs)


def open_copy(
    inputs: Sequence[str], cluster_id: str, logs: Sequence[AuditedLog]
) -> list[OpenedLog]:
    """Takes the replica that the run has replayed, or else the one with the newest leader epoch."""
    plan = build_plan(inputs)
    _check_cluster(cluster_id, plan.cluster_id)
    tasks = group_rows(list_tasks(plan, ("log",)), attrgetter("replica_id"))

    def open_log(log: AuditedLog) -> OpenedLog:
        replicas = [
            row
            for row in plan.replicas
            if not row.suffix and log.is_same(row.topic, row.partition, row.topic_id)
        ]
        if not replicas:
            raise UsageError(f"the copy lacks {log}, or has another topic of that name.")
        replica = max(
            replicas,
            key=lambda row: (
                row.has_payloads,
                row.broker_id == log.broker_id,
                row.copy == log.copy,
                row.leader_epochs[-1:],
            ),
        )
        if not replica.has_payloads and log.topic not in INTERNAL_TOPICS:
            raise UsageError(
                f"the copy of {log} has no payloads. Use the running cluster, or a copy with payloads."
            )
        parts = sorted(tasks[replica.replica_id], key=attrgetter("base_offset", "start"))
        cleaned_below = find_cleaned_below(plan.log_dir_by_path[replica.log_dir_path], replica)
        last_offset = max((part.base_offset for part in parts), default=0)
        return OpenedLog(partial(_read_files, parts), cleaned_below, log.known_end, last_offset)

    return list(map(open_log, logs))


def _open_cluster(config: Config, cluster_id: str, logs: Sequence[AuditedLog]) -> list[OpenedLog]:
    """The rate limit of the settings applies to all logs together."""
    with connect(config) as client:
        metadata = client.read_metadata()
        _check_cluster(cluster_id, config.cluster_id or metadata.cluster_id or UNKNOWN_CLUSTER)
        source = Source(client.connection, metadata.brokers, config.cluster.max_bytes_per_second)

        def open_log(log: AuditedLog) -> OpenedLog:
            for partition in metadata.partitions.values():
                if log.is_same(*partition.key, partition.format_topic_id()):
                    end = _find_end(client, partition, log)
                    read = partial(_fetch, source.divide_rate(len(logs)), partition, end)
                    return OpenedLog(read, HIGH, log.known_end, end)
            raise UsageError(
                f"the cluster does not list the audited {log}. Either its topic was deleted and perhaps created "
                "again, or this user lacks the permission Describe on it."
            )

        return list(map(open_log, logs))


def _check_cluster(audited_id: str, cluster_id: str) -> None:
    if len({audited_id, cluster_id} - {UNKNOWN_CLUSTER}) > 1:
        problem = f"the run is about cluster {audited_id}, but these are the logs of {cluster_id}."
        raise UsageError(sanitise(problem))


def _find_end(client: Client, partition: PartitionInfo, log: AuditedLog) -> int:
    try:
        return BatchReader(client).find_end(partition)
    except NotFetched as error:
        raise AuditError(f"{log} cannot be read: {error}.") from None


def _read_files(tasks: Sequence[Task], offset: int) -> Iterator[tuple[int, Chunk | Damage]]:
    first = max((task.base_offset for task in tasks if task.base_offset <= offset), default=0)
    for task in tasks:
        if task.base_offset >= first:
            yield from ((task.base_offset, piece) for piece in scan_again(task))


def _fetch(
    source: Source, partition: PartitionInfo, end: int, offset: int
) -> Iterator[tuple[int, Chunk | Damage]]:
    for data in fetch_payloads(source, partition, range(offset, end)):
        yield from ((0, piece) for piece in scan(read_from(data), len(data)))
