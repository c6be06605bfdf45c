"""Makes a running cluster the input of an audit. Payloads are fetched when a task needs them, and never stored."""

import os
import tempfile
from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager
from dataclasses import replace
from functools import partial

from pipeline.bronze.cluster.client import Client
from pipeline.bronze.cluster.fetch.again import FaultyLog, mark_outdated
from pipeline.bronze.cluster.fetch.batches import BatchReader, LogStartMoved, NotFetched
from pipeline.bronze.cluster.fetch.cluster import (
    FetchProgress,
    FetchResult,
    Source,
    connect,
    fetch_cluster,
)
from pipeline.bronze.cluster.fetch.folder import CopyFolder
from pipeline.bronze.cluster.fetch.plan import Planner
from pipeline.bronze.cluster.messages import PartitionInfo
from pipeline.bronze.cluster.topic_scope import require_selection
from pipeline.bronze.inputs.inventory import UNKNOWN_CLUSTER, Plan
from pipeline.bronze.inputs.plan import build_plan
from pipeline.model.errors import AuditError, UsageError
from pipeline.settings.config import Config
from pipeline.storage import nodes, store
from schemas.codes import INTERNAL_TOPICS

FOLDER = "fetched"
"""The copy below the output root, from which the next audit continues."""


def check_cluster(config: Config) -> str:
    """Returns the cluster id for the audit. Raises an error if the settings, the addresses or the login are wrong."""
    for option, value in (("--input", config.inputs), ("--copy-started", config.copy_started_ms)):
        if value:
            raise UsageError(
                f"{option} and --bootstrap-server cannot be used together. Use {option} to audit "
                "a copy, or --bootstrap-server to audit a running cluster."
            )
    if config.cluster.copy_folder:
        store.check_address(config.cluster.copy_folder, "--copy")
        if store.join(config.cluster.copy_folder) == store.join(config.output):
            raise UsageError("--copy and --output name the same folder. Give each its own folder.")
        CopyFolder(config.cluster.copy_folder)
    require_selection(config)
    with connect(config) as client:
        cluster_id = Planner(client, config, ()).metadata.cluster_id
    return config.cluster_id or cluster_id or UNKNOWN_CLUSTER


@contextmanager
def fetch_input(
    config: Config,
    begin_stage: Callable[[str, int], None],
    faulty_logs: Collection[FaultyLog] = (),
) -> Iterator[Plan]:
    """Fetches the cluster and yields the plan of its copy. The faulty logs are fetched from their start."""
    with _choose_folder(config) as root:
        mark_outdated(config, root, faulty_logs)
        fetched = fetch_cluster(config, root, FetchProgress(begin_stage))
        begin_stage("finding files", 0)
        plan = build_plan([root], cluster_id=config.cluster_id)
        plan = replace(
            plan, roots=(fetched.source.connection.bootstrap_server,), working_folder=None
        )
        yield offer_payloads(plan, fetched, fetched.source)


@contextmanager
def _choose_folder(config: Config) -> Iterator[str]:
    if config.redact and config.cluster.copy_folder is None:  # A copy holds names as they are.
        with (
            tempfile.TemporaryDirectory(prefix="audit-fetched-") as folder,
            nodes.watch_folder("the temporary default of --copy,", folder),
        ):
            yield folder
    else:
        root = store.normalise(config.cluster.copy_folder or store.join(config.output, FOLDER))
        yield root if store.is_remote(root) else os.path.abspath(root)


def offer_payloads(plan: Plan, fetched: FetchResult, source: Source) -> Plan:
    """Lets tasks fetch the whole batches of the files that have only their headers."""
    segments = {
        (log.task.broker, *log.task.partition.key, segment.base_offset): partial(
            fetch_payloads,
            source,
            log.task.partition,
            range(max(segment.base_offset, log.task.readable_offset), segment.end_offset),
        )
        for log in fetched.logs
        for segment in log.state.segments
    }
    places = {
        replica.replica_id: (replica.broker_id, replica.topic, replica.partition)
        for replica in plan.replicas
        if replica.topic not in INTERNAL_TOPICS and replica.broker_id is not None
    }
    return replace(
        plan,
        replicas=tuple(
            replace(replica, has_payloads=replica.replica_id in places) for replica in plan.replicas
        ),
        payload_readers={
            file.path: segments[(*places[file.replica_id], file.base_offset)]
            for file in plan.files
            if file.is_stripped and file.replica_id in places
        },
    )


def fetch_payloads(
    source: Source,
    partition: PartitionInfo,
    offsets: range,
    first_offset: int = 0,
    reader_count: int = 1,
) -> Iterator[bytes]:
    """Yields whole batches. What was deleted meanwhile is left out; a caller that needs every record counts them.

    `reader_count` tasks share the rate of the source.
    """
    offsets = range(max(offsets.start, first_offset), offsets.stop)
    with Client(source.connection, source.brokers) as client:
        reader = BatchReader(client, source.divide_rate(reader_count).bytes_per_second)
        while offsets:
            try:
                for piece in reader.read(partition, offsets.start, offsets.stop):
                    yield bytes(piece.data)
                return
            except LogStartMoved as moved:
                offsets = range(moved.log_start_offset, offsets.stop)
            except NotFetched as error:
                # Spark logs this text, so it names nothing that `redact` hides.
                raise AuditError(
                    f"the records of a partition cannot be fetched: {error.cause}"
                ) from None
