"""Opens both sides: it connects to each cluster or lists its copy, pairs the topics, and fetches them."""

import os
import re
import time
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from typing import NamedTuple

from pydantic import ValidationError

from pipeline.bronze.cluster.fetch import cluster as fetching
from pipeline.bronze.cluster.fetch.audit_input import FOLDER, offer_payloads
from pipeline.bronze.cluster.fetch.folder import CopyFolder
from pipeline.bronze.cluster.fetch.plan import Planner
from pipeline.bronze.cluster.login.tokens import TokenUnavailable
from pipeline.bronze.cluster.messages import Unreachable
from pipeline.bronze.inputs.fetch_rate import count_payload_tasks, count_readers
from pipeline.bronze.inputs.inventory import UNKNOWN_CLUSTER
from pipeline.bronze.inputs.plan import build_plan
from pipeline.mirror.clusters.asked_groups import (
    AskedGroups,
    ask_groups,
    list_groups,
    shows_offsets_topic,
)
from pipeline.mirror.clusters.sides import MirrorSide
from pipeline.mirror.clusters.topics import TopicPairs, pair_topics
from pipeline.mirror.records.live_logs import LiveLog
from pipeline.model.errors import AuditError, ForeignData, UsageError
from pipeline.settings.config import Config
from pipeline.settings.sections import Cluster, Selection
from pipeline.storage import store
from pipeline.storage.places import ArchivePlace, LocalPlace, decode_place

SCRATCH = "fetching"
"""Without `--payloads`, this folder of the output holds the batch headers while the run lasts."""
_GROUPS_SUFFIX = "-groups.json"
"""Beside a kept copy without `__consumer_offsets`, this file holds the `AskedGroups`."""
_OPTION_OF_SOURCE = re.compile(r"--(?=bootstrap-server|command-config|map-address|input)")
BeginStage = Callable[[str, int], None]


@contextmanager
def _name_side(role: str) -> Iterator[None]:
    """The errors of connections and inputs do not know that there are two of them."""
    try:
        yield
    except (Unreachable, TokenUnavailable, UsageError) as error:
        text = _OPTION_OF_SOURCE.sub("--target-", str(error)) if role == "target" else error
        raise type(error)(f"the {role} cannot be read: {text}") from None


class LiveSide:
    """A running cluster that has answered, and is not fetched yet."""

    def __init__(self, role: str, cluster: Cluster, output: str) -> None:
        self._role = role
        self._config = Config(cluster=cluster)
        self._root = _locate_copy(output, FOLDER if cluster.payloads else SCRATCH, role)
        self._topics: set[str] = set()
        self._asked_groups: AskedGroups | None = None
        self.list_topics(())

    def list_topics(self, hidden: Iterable[str]) -> set[str]:
        with _name_side(self._role), fetching.connect(self._config) as client:
            planner = Planner(client, self._config, list(hidden))
            self.hides_offsets = not shows_offsets_topic(client, planner.metadata)
        self.cluster_id = planner.metadata.cluster_id or UNKNOWN_CLUSTER
        self._topics |= {*planner.partition_counts, *(row.topic for row in planner.failures)}
        return set(self._topics)

    def list_groups(self, patterns: str | None) -> Collection[str]:
        with _name_side(self._role), fetching.connect(self._config) as client:
            return list_groups(client, patterns).listed

    def ask_groups(self, patterns: str | None, further_names: Collection[str] = ()) -> None:
        with _name_side(self._role), fetching.connect(self._config) as client:
            self._asked_groups = ask_groups(client, patterns, further_names)

    def fetch(
        self,
        topics: Collection[str],
        since_ms: int | None,
        core_count: int,
        begin_stage: BeginStage,
        after_planning: Callable[[], None] = lambda: None,
    ) -> MirrorSide:
        # An empty selection would mean all topics.
        names = sorted(self._topics & set(topics)) or sorted(self._topics)[:1]
        selection = Selection(topics=",".join(names) or None).model_copy(
            update={"since_ms": since_ms}
        )
        config = self._config.model_copy(update={"selection": selection})
        progress = fetching.FetchProgress(
            lambda stage, size: begin_stage(f"{self._role}: {stage}", size)
        )
        started_ms = time.time_ns() // 1_000_000
        with _name_side(self._role):
            fetched = fetching.fetch_cluster(config, self._root, progress, after_planning)
        plan = build_plan([self._root])
        cluster = fetched.source
        max_tasks = None
        if cluster.bytes_per_second:
            max_tasks = count_payload_tasks(cluster.bytes_per_second, core_count)
            cluster = cluster.divide_rate(count_readers(max_tasks))
        if config.cluster.payloads:
            self._keep_groups()
        else:
            plan = offer_payloads(plan, fetched, cluster)
        tasks = (log.task for log in fetched.logs)
        return MirrorSide(
            role=self._role,
            name=cluster.connection.bootstrap_server,
            plan=plan,
            as_of_ms=started_ms,
            is_live=True,
            max_tasks=max_tasks,
            asked_groups=self._asked_groups,
            live_logs={
                task.partition.key: LiveLog(
                    cluster, task.partition, task.readable_offset, task.may_be_compacted
                )
                for task in tasks
            },
        )

    def _keep_groups(self) -> None:
        file = self._root + _GROUPS_SUFFIX
        if store.exists(file) and not store.read_bytes(file).startswith(b'{"listed":'):
            raise ForeignData(file)
        if self._asked_groups:
            store.write_bytes(file, self._asked_groups.model_dump_json().encode())
        elif store.exists(file):
            store.remove(file)


class OpenedSides(NamedTuple):
    """`since_ms` is that of `--since`, unless the run reads or keeps a copy."""

    source: LiveSide | MirrorSide
    target: LiveSide | MirrorSide
    topics: TopicPairs
    since_ms: int | None


def open_sides(config: Config) -> OpenedSides:
    """Finds wrong addresses, logins, copies and names. It needs no Spark, and writes nothing."""
    settings = config.mirror
    target_cluster = config.cluster.model_copy(
        update={
            "bootstrap_server": settings.target_bootstrap_server,
            "command_config": settings.target_command_config,
            "map_address": settings.target_map_address,
        }
    )
    target = _open_side("target", settings.target_inputs, target_cluster, config.output)
    try:
        source = _open_side("source", config.inputs, config.cluster, config.output)
    except Unreachable as error:
        source = _open_last_copy(config.output, error)
    if _are_same(source, target):
        raise UsageError(
            f"the source and the target are the same cluster, {source.cluster_id}. Name the mirror's cluster with "
            "--target-bootstrap-server or --target-input."
        )
    topics = pair_topics(config, source.list_topics, target.list_topics)
    for side, names in ((source, topics.targets.keys()), (target, topics.targets.values())):
        if isinstance(side, MirrorSide) and (topic := side.find_without_payloads(set(names))):
            raise UsageError(
                f"the copy of the {side.role} has no payloads of {topic}, so its records cannot be compared. Take "
                "the copy with fetch --payloads."
            )
    may_cut = (
        isinstance(source, LiveSide)
        and isinstance(target, LiveSide)
        and not config.cluster.payloads
    )
    return OpenedSides(source, target, topics, config.selection.since_ms if may_cut else None)


def _are_same(source: LiveSide | MirrorSide, target: LiveSide | MirrorSide) -> bool:
    """Copies without a cluster id are the same if they share a file."""
    if source.cluster_id == target.cluster_id != UNKNOWN_CLUSTER:
        return True
    if not (isinstance(source, MirrorSide) and isinstance(target, MirrorSide)):
        return False
    source_files = {_resolve_links(file.path) for file in source.plan.files}
    return any(_resolve_links(file.path) in source_files for file in target.plan.files)


def _resolve_links(path: str) -> str:
    """Takes the text of a place, and returns it without the symbolic links that lead to its file or archive."""
    place = decode_place(path)
    if isinstance(place, LocalPlace):
        return os.path.realpath(place.path)
    if isinstance(place, ArchivePlace):
        return place._replace(archive=os.path.realpath(place.archive)).encode()
    return path


def _open_side(
    role: str, inputs: Sequence[str], cluster: Cluster, output: str
) -> LiveSide | MirrorSide:
    if cluster.bootstrap_server:
        return LiveSide(role, cluster.model_copy(update={"all_replicas": False}), output)
    with _name_side(role):
        side = _open_copy(role, inputs)
        if any(log_dir.copy for log_dir in side.plan.log_dirs):
            raise UsageError(f"{side.name} holds several copies of a broker. Name only one.")
        if not side.plan.replicas:
            flaws = (f"{file.name}: {file.detail}" for file in side.plan.unread)
            raise UsageError(next(flaws, f"{side.name} holds no logs of Kafka."))
    return side


def _open_copy(role: str, inputs: Sequence[str]) -> MirrorSide:
    plan = build_plan(inputs)
    times_ms = (log_dir.manifest.started_ms for log_dir in plan.log_dirs if log_dir.manifest)
    return MirrorSide(role, ", ".join(plan.roots), plan, min(times_ms, default=None))


def _open_last_copy(output: str, outage: Unreachable) -> MirrorSide:
    root = _locate_copy(output, FOLDER, "source")
    if not (folders := CopyFolder(root).list_partition_folders()):
        raise outage
    side = _open_copy("source", [root])
    if side.plan.unread or any(key in side.failures for key in folders.values()):
        # The source went down during a fetch. Each folder still has a whole log, but they end at different times.
        plan = build_plan(sorted(folders), cluster_id=side.cluster_id)
        side = replace(side, plan=plan, as_of_ms=None)
    return replace(side, outage=str(outage), asked_groups=_read_kept_groups(root + _GROUPS_SUFFIX))


def _read_kept_groups(file: str) -> AskedGroups | None:
    if not store.exists(file):
        return None
    try:
        return AskedGroups.model_validate_json(store.read_bytes(file))
    except ValidationError:
        raise AuditError(
            f"{file} is damaged. Remove it to compare the records without the groups."
        ) from None


def remove_scratch(output: str) -> None:
    """Removes the copies that a run needs only while it lasts."""
    for role in ("source", "target"):
        root = _locate_copy(output, SCRATCH, role)
        CopyFolder(root).remove()
    scratch = store.join(output, SCRATCH)
    if not store.list_tree(scratch) and not store.is_link(scratch):
        store.remove_folder(scratch)


def _locate_copy(output: str, folder: str, role: str) -> str:
    root = store.join(output, folder, role)
    return root if store.is_remote(root) else os.path.abspath(root)


def fetch_sides(
    opened: OpenedSides, groups: str | None, core_count: int, begin_stage: BeginStage
) -> tuple[MirrorSide, MirrorSide]:
    """Fixes the target's ends, and right after that the source's.

    So the source has the original of each target record, and the time that the reading takes does not count as lag.
    Groups are asked in the same order, and earlier, so that their offsets lie within the logs.
    """
    source, target, topics, since_ms = opened
    if isinstance(target, LiveSide) and target.hides_offsets:
        target.ask_groups(
            groups, source.list_groups(groups) if isinstance(source, LiveSide) else ()
        )
    if isinstance(source, LiveSide) and source.hides_offsets:
        source.ask_groups(groups)

    def fetch_source() -> None:
        nonlocal source
        if isinstance(source, LiveSide):
            try:
                source = source.fetch(topics.targets.keys(), since_ms, core_count, begin_stage)
            except (Unreachable, TokenUnavailable, UsageError) as error:
                raise AuditError(str(error)) from None  # It must not count as one of the target.

    if isinstance(target, LiveSide):
        target = target.fetch(
            topics.targets.values(), since_ms, core_count, begin_stage, fetch_source
        )
    else:
        fetch_source()
    assert isinstance(source, MirrorSide)
    return source, target
