"""Describes the source or the target, from the plan of its copy."""

from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field
from functools import cached_property
from operator import attrgetter

from pipeline.bronze.coverage.copied_log import find_planned_start
from pipeline.bronze.coverage.fetches.fetched_copies import find_partition_counts, list_notes
from pipeline.bronze.coverage.files.lost_parts import find_cleaned_below
from pipeline.bronze.ingest.tasks import Task, list_tasks
from pipeline.bronze.inputs.inventory import Plan, Replica
from pipeline.mirror.clusters.asked_groups import AskedGroups
from pipeline.mirror.records.live_logs import LiveLog
from pipeline.mirror.records.logs import MirrorLog
from pipeline.model.grouping import group_rows

_POLICY = "cleanup.policy"


@dataclass(frozen=True)
class MirrorSide:
    """One cluster.

    Attributes:
        role: `source` or `target`.
        as_of_ms: When its ends were fixed, or shortly before. Plain copies of log directories do not say that.
        outage: Why the last copy stands in for the cluster.
        asked_groups: They stand in for `__consumer_offsets`, if the cluster does not show that.
        max_tasks: The rate limit is divided among so many tasks that fetch its payloads.
    """

    role: str
    name: str
    plan: Plan
    as_of_ms: int | None
    is_live: bool = False
    outage: str | None = None
    asked_groups: AskedGroups | None = None
    live_logs: Mapping[tuple[str, int], LiveLog] = field(default_factory=dict)
    max_tasks: int | None = None

    @property
    def cluster_id(self) -> str:
        return self.plan.cluster_id

    @cached_property
    def read_by_ms(self) -> int | None:
        """A time by which the cluster had all records of the copy."""
        manifests = (log_dir.manifest for log_dir in self.plan.log_dirs if log_dir.manifest)
        return max(filter(None, (manifest.finished_ms for manifest in manifests)), default=None)

    @cached_property
    def partition_counts(self) -> dict[str, int]:
        """The highest that anything in the copy shows. A topic that was denied counts as one partition."""
        keys = [*self._replicas, *self.failures]
        keys += (key for log_dir in self.plan.log_dirs for key in log_dir.high_watermarks)
        for history in self.plan.histories.values():
            keys += ((state.topic, state.partition) for state in history.list_last_states())
        counts = defaultdict(int, find_partition_counts(list_notes(self.plan)))
        for topic, partition in keys:
            counts[topic] = max(counts[topic], (partition or 0) + 1)
        return dict(counts)

    def list_topics(self, _hidden: Iterable[str]) -> set[str]:
        return set(self.partition_counts)

    def lacks(self, topic: str, partition: int) -> bool:
        """Whether the cluster certainly has no such partition. A copy may have left out a whole topic."""
        count = self.partition_counts.get(topic, 0)
        if partition < count or (topic, None) in self.failures:
            return False
        if self.is_live or self.plan.histories:
            return True
        visits = (log_dir.visit for log_dir in self.plan.log_dirs if log_dir.visit)
        may_hide = any(visit.may_miss_denied_topics or visit.doubts for visit in visits)
        return any(count or not (notes.topics or may_hide) for notes in list_notes(self.plan))

    def explain_absence(self, topic: str, partition: int) -> str:
        cause = self.failures.get((topic, partition)) or self.failures.get((topic, None))
        return f"on the {self.role}, {cause or 'the copy lacks the partition or some of its files'}"

    @cached_property
    def failures(self) -> dict[tuple[str, int | None], str]:
        failures = (failure for notes in list_notes(self.plan) for failure in notes.failures)
        return {(failure.topic, failure.partition): failure.cause for failure in failures}

    @cached_property
    def _tasks(self) -> dict[int, list[Task]]:
        tasks = list_tasks(self.plan, ("log",), whole={file.segment_id for file in self.plan.files})
        readers = self.plan.payload_readers
        tasks = [task._replace(fetch_payloads=readers.get(task.path)) for task in tasks]
        return group_rows(sorted(tasks, key=attrgetter("base_offset")), attrgetter("replica_id"))

    @cached_property
    def _replicas(self) -> dict[tuple[str, int], Replica]:
        """The replica of each partition that has come furthest, among those whose files are all there."""

        def rank(replica: Replica) -> tuple[object, ...]:
            log_dir = self.plan.log_dir_by_path[replica.log_dir_path]
            last = self._tasks[replica.replica_id][-1]
            high_watermark = log_dir.high_watermarks.get((replica.topic, replica.partition), 0)
            return replica.leader_epochs[-1:], high_watermark, last.base_offset, last.size

        flawed = {file.name.rpartition("/")[0] for file in self.plan.unread}
        whole = (
            replica
            for replica in self.plan.replicas
            if self._tasks.get(replica.replica_id)
            if not replica.lost_segments and replica.name not in flawed
        )
        return {(replica.topic, replica.partition): replica for replica in sorted(whole, key=rank)}

    @cached_property
    def _policies(self) -> dict[str, str]:
        policies: dict[str, str] = {}
        for history in self.plan.histories.values():
            by_id = history.resolve_setting(_POLICY)
            policies |= {row.topic: by_id.get(row.topic_id, "") for row in history.topics}
        for notes in list_notes(self.plan):
            policies |= {name: row.get(_POLICY, "") for name, row in notes.topic_settings.items()}
        return policies

    def find_without_payloads(self, topics: Collection[str]) -> str | None:
        stripped = (
            replica.topic for replica in self._replicas.values() if not replica.has_payloads
        )
        return next((topic for topic in stripped if topic in topics), None)

    def find_log(self, topic: str, partition: int) -> MirrorLog | None:
        if (replica := self._replicas.get((topic, partition))) is None:
            return None
        log_dir = self.plan.log_dir_by_path[replica.log_dir_path]
        tasks = self._tasks[replica.replica_id]
        deleted_below = find_planned_start(log_dir, replica, tasks[0].base_offset)
        policy = self._policies.get(topic, "").lower()
        log = MirrorLog(
            topic=topic,
            partition=partition,
            tasks=tasks,
            deleted_below=deleted_below,
            copied_from=max(deleted_below, tasks[0].base_offset),
            cleaned_below=find_cleaned_below(log_dir, replica),
            high_watermark=log_dir.high_watermarks.get((topic, partition), 0),
            is_compacted="compact" in policy or (topic, partition) in log_dir.cleaner_offsets,
            has_retention=not policy or "delete" in policy,
            live=self.live_logs.get((topic, partition)),
        )
        if not log_dir.fetch or (fetched := log_dir.fetch.get_log(topic, partition)) is None:
            return log._replace(is_fetched=self.outage is not None)
        return log._replace(
            is_fetched=True,
            fetched_end=fetched.end_offset,
            has_grown=fetched.has_grown,
            may_skip_offsets=fetched.may_skip_offsets,
        )
