"""Finds the checkpoint and the logs that a declaration names, and says why if the copy lacks them."""

from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress

from pipeline.applications.by_id.obstacles import NotComparable
from pipeline.applications.by_id.read.earlier import EarlierRun
from pipeline.applications.by_id.read.positions.asked_positions import read_history
from pipeline.applications.by_id.read.topics.extent import SEVERAL_COPIES
from pipeline.applications.by_id.read.topics.logs import Log, PipelineLogs
from pipeline.bronze.coverage.fetches.fetched_copies import list_notes
from pipeline.bronze.coverage.fetches.topic_scope import explain_unknown_position, find_positions
from pipeline.bronze.inputs.spark_checkpoint import (
    SparkCheckpoint,
    UnreadableCheckpoint,
    read_checkpoint,
)
from pipeline.model.keys import Partition
from pipeline.model.text import suggest_nearest
from pipeline.replay.application import has_repartition_name
from pipeline.settings.applications import DeclaredApplication
from pipeline.settings.locations import Location
from pipeline.settings.patterns import fits
from pipeline.silver.run import ActiveRun
from pipeline.silver.topic_graph import TopicGraph
from schemas.codes import OFFSETS_TOPIC
from schemas.delivery import DeliveryObstacle
from schemas.spark_jobs import SPARK_JOB, JobStatus


def _open_checkpoint(run: ActiveRun, location: Location) -> SparkCheckpoint:
    """The detector `spark_checkpoint` says why a checkpoint cannot be read, or does not fit the logs."""
    misfits = [JobStatus.BEYOND_END.value, JobStatus.RECREATED.value, JobStatus.WENT_BACK.value]
    only = {"group_id": [location.name], "status": misfits}
    if location.target and not len(run.tables.read(SPARK_JOB, only=only)):
        with suppress(UnreadableCheckpoint):
            return read_checkpoint(location.target)
    text = "its output cannot be compared without a usable checkpoint"
    raise NotComparable(DeliveryObstacle.NO_PROGRESS, text)


class DeclaredLogs:
    """The logs of one pipeline.

    Attributes:
        absent: The input partitions that the copy lacks.
        letter_logs: The partitions of its dead-letter topics.
        asked_positions: With `--scope topics`, what its group was asked. Otherwise None.

    Raises:
        NotComparable
    """

    def __init__(
        self, run: ActiveRun, logs: PipelineLogs, entry: DeclaredApplication, earlier: EarlierRun
    ) -> None:
        self._earlier = earlier
        self.logs = logs
        self.entry = entry
        self._run = run
        self._config = run.config
        self.checkpoint = _open_checkpoint(run, entry.checkpoint) if entry.checkpoint else None
        self._positions = find_positions(run.plan)
        self.asked_positions = None
        if entry.group and run.config.is_topic_scope:
            if reason := explain_unknown_position(self._positions, entry.group):
                answers = self._positions.get(entry.group)
                if answers and not (answers[-1].failure or answers[-1].topics):
                    reason += self._mention_expiry(())
                raise NotComparable(DeliveryObstacle.NO_PROGRESS, reason)
            self.asked_positions = read_history(run, logs, entry.group)
        keys = self._list_inputs()
        self.inputs = [log for key in keys if (log := logs.get(key))]
        self.absent = [key for key in keys if not logs.get(key)]
        self.outputs = list_outputs(logs, entry.output_topics)
        self.letter_logs = list_outputs(logs, entry.dead_letters)
        if not self.inputs:
            raise _describe_absence(logs, self.absent[0])
        if entry.reads_input:
            require_payloads([*self.inputs, *self.outputs])
        require_payloads(self.letter_logs)

    def read_graph(self) -> TopicGraph:
        """`_list_inputs` refuses several copies."""
        copy = min((log.copy for log in self._run.replicas), default=0)
        return self.logs.facts.get_topic_graph(copy)

    def read_planned_offsets(self, checkpoint: Location) -> Mapping[tuple[str, int], int]:
        """Returns how far the job can have come by now. It may have gone on while its table was read."""
        now = _open_checkpoint(self._run, checkpoint)
        return now.unfinished.end_offsets if now.unfinished else now.position

    def _list_inputs(self) -> list[Partition]:
        """Returns the partitions of the declared inputs, or else of all that the pipeline does not write itself."""
        require_one_copy(self.logs)
        keys = self._list_consumed()
        consumed = {key.topic for key in keys}
        wanted = set(self.entry.inputs) or {
            topic for topic in consumed if not self._is_own_topic(topic)
        }
        unread = wanted - consumed
        if unread or not wanted:
            source = "its checkpoint" if self.checkpoint else f"the copy of {OFFSETS_TOPIC}"
            if self.asked_positions is not None:
                source = "the answer of its coordinator"
            text = f"{source} holds no offset of it for {min(unread, default='any input')}"
            text += self._mention_expiry(unread)
            raise NotComparable(DeliveryObstacle.NO_PROGRESS, text)
        return [key for key in keys if key.topic in wanted]

    def _mention_expiry(self, topics: Collection[str]) -> str:
        """Returns further sentences if the earlier run saw offsets for one of the topics, by default for any."""
        had_offsets = any(
            row.position is not None and (not topics or row.topic in topics)
            for row in self._earlier.all_inputs.values()
        )
        if self.checkpoint or not had_offsets:
            return ""
        return (
            f". It had offsets in run {self._earlier.run_id}, so they may have expired (offsets.retention.minutes) "
            "or been deleted. If so, restore them before the group starts, or it may skip or repeat records. "
            "That run has them in silver.delivery, but the group may have read further since. "
            "If the application is retired, remove its declaration"
        )

    def _list_topics_of(self, group: str) -> set[str]:
        if group in self._positions:
            return self._positions[group][-1].topics
        return self.read_graph().get_inputs(group)

    def _list_consumed(self) -> list[Partition]:
        if self.checkpoint is None:
            topics = sorted(self._list_topics_of(self.entry.name))
            return [key for topic in topics for key in self.logs.partitions.list_partitions(topic)]
        keys = [Partition(topic, number) for topic, number in sorted(self.checkpoint.position)]
        if self._config.redact and {key.topic for key in keys}.difference(self.logs.topics):
            text = "it reads a topic that the copy lacks, or whose name is redacted"
            raise NotComparable(DeliveryObstacle.NOT_COPIED, text)
        return sorted([*keys, *self._list_unassigned(keys)])

    def _list_unassigned(self, listed: list[Partition]) -> list[Partition]:
        """Returns the partitions with records that neither this job nor another writer of its output reads."""
        unlisted = {
            key
            for topic in {key.topic for key in listed}
            for key in self.logs.partitions.list_partitions(topic)
            if (log := self.logs.get(key)) and log.end
        }.difference(listed)
        if not unlisted:
            return []
        for other in self._config.pipelines:
            if set(other.output_names).isdisjoint(self.entry.output_names):
                continue
            if other.group:
                topics = self._list_topics_of(other.group)
                unlisted = {key for key in unlisted if key.topic not in topics}
            else:
                rows = self._run.tables.read(SPARK_JOB, only={"group_id": [other.name]}).to_pylist()
                unlisted -= {Partition(row["topic"], row["partition"]) for row in rows}
        return list(unlisted)

    def _is_own_topic(self, topic: str) -> bool:
        is_repartition = has_repartition_name(self.entry.name, topic)
        return is_repartition or topic in (*self.entry.output_topics, *self.entry.dead_letters)


def require_one_copy(logs: PipelineLogs) -> None:
    if len({log.copy for log in logs.facts.replicas}) > 1:
        raise NotComparable(DeliveryObstacle.NOT_COPIED, SEVERAL_COPIES)


def list_outputs(logs: PipelineLogs, topics: Sequence[str]) -> list[Log]:
    """A record can go to any partition, so the copy must have them all. Raises `NotComparable`."""
    outputs = []
    for topic in dict.fromkeys(topics):
        for key in logs.partitions.list_partitions(topic):
            log = logs.get(key)
            if log is None:
                raise _describe_absence(logs, key)
            outputs.append(log)
    return outputs


def _describe_absence(logs: PipelineLogs, key: Partition) -> NotComparable:
    patterns = logs.facts.config.selection.topics
    if patterns is not None and not fits(key.topic, patterns):
        return NotComparable(DeliveryObstacle.NOT_COPIED, f"--topics left out {key.topic}")
    failures = (row for notes in list_notes(logs.facts.plan) for row in notes.failures)
    if any((row.topic, row.partition) == (key.topic, None) for row in failures):
        name = f"{key.topic}, which could not be fetched"
    elif key.topic in logs.topics:
        name = f"{key.topic}-{key.partition}"
    else:
        name = f"the topic {key.topic}" + suggest_nearest(key.topic, logs.topics)
    return NotComparable(DeliveryObstacle.NOT_COPIED, f"the copy has no log of {name}")


def require_payloads(logs: Sequence[Log]) -> None:
    for log in logs:
        if log.end > log.start and not log.has_payloads:
            raise NotComparable(
                DeliveryObstacle.NOT_COPIED,
                f"its declaration needs the payloads of {log.topic}. Audit its .log files, a copy made by "
                "fetch --payloads, or the cluster itself",
            )
