"""What the input of a run proves about its logs: how new they are, and which topics are gone."""

from functools import cache, cached_property

from pipeline.bronze.coverage.certainty_limits import find_unreliable_copies
from pipeline.bronze.coverage.copied_log import CopiedLog, find_copy_times
from pipeline.bronze.coverage.fetches.fetched_copies import find_partition_counts, list_notes
from pipeline.bronze.coverage.fetches.visits import find_visits
from pipeline.bronze.coverage.replicas.replica_facts import ReplicaFacts
from pipeline.bronze.inputs.inventory import LOG
from pipeline.gold.proofs.proof import InputKind
from pipeline.gold.registry.detectors import get_detector
from pipeline.model.finding import Finding
from pipeline.settings.patterns import fits
from pipeline.silver.facts import Facts
from schemas.codes import INTERNAL_TOPICS, METADATA_TOPIC


class PresentLogs:
    """Of several copies of a partition, the newest counts.

    Attributes:
        replayed: The replayed replica of each topic and partition.
        by_topic: The same, by topic and then by partition.
        as_of_ms: The newest time that a broker wrote, or at which a fetch began.
    """

    def __init__(self, facts: Facts) -> None:
        self.facts = facts
        self._copied_ms = find_copy_times(facts.plan, facts.replicas)
        self.as_of_ms = max(self._copied_ms.values(), default=0)
        by_age = sorted(facts.replayed_logs.values(), key=lambda log: self._copied_ms[log.copy])
        self.replayed = {(log.topic, log.partition): log for log in by_age}
        self.by_topic: dict[str, dict[int, ReplicaFacts]] = {}
        for log in self.replayed.values():
            self.by_topic.setdefault(log.topic, {})[log.partition] = log
        self._folders = {folder.replica_id: folder for folder in facts.plan.replicas}
        self._unreliable_copies = find_unreliable_copies(facts.plan)
        # Thousands of findings may ask the same.
        self.is_deleted = cache(self._is_deleted)
        self.list_doubted = cache(self._list_doubted)

    def get_input_kind(self, log: ReplicaFacts) -> InputKind:
        folder = self._folders[log.replica_id]
        if folder.source != LOG:
            return InputKind.TEXT if log.copy in self._unreliable_copies else InputKind.DUMP
        if self.facts.plan.log_dir_by_path[log.log_dir].fetch:
            return InputKind.FETCHED
        return InputKind.FILES if folder.has_payloads else InputKind.COLLECTED

    @cached_property
    def whole_topics(self) -> set[str]:
        """The topics that were read, unless they lack a partition that an earlier night had."""
        nights = self.facts.get_history().progress_by_run if self.facts.night else {}
        absent = {key for progress in nights.values() for key in progress} - self.replayed.keys()
        return self.by_topic.keys() - {topic for topic, _ in absent}

    def is_unselected(self, finding: Finding) -> bool:
        """Whether a finding of a group is about a topic that `--topics` has kept this run from reading."""
        patterns = self.facts.config.selection.topics
        if patterns is None or finding.group_id is None or finding.topic is None:
            return False
        return finding.topic not in self.by_topic and not fits(finding.topic, patterns)

    def get_copied(self, log: ReplicaFacts) -> CopiedLog:
        return self.facts.copied_logs[log.replica_id]

    def is_newer(self, log: ReplicaFacts, time_ms: int) -> bool:
        """Whether a replica shows its partition as it was after a time."""
        is_copied_later = bool(log.is_current) and self._copied_ms[log.copy] > time_ms
        return is_copied_later or (log.read_until_ms or 0) > time_ms

    def find_leader_epoch(self, log: ReplicaFacts) -> int:
        """Returns the newest leader epoch that a replica knows, even if nothing was written in it."""
        epochs = [epoch for epoch, _ in self._folders[log.replica_id].leader_epochs]
        if fetched := self.facts.get_fetched_log(log):
            epochs.append(fetched.leader_epoch)
        return max([log.max_leader_epoch or 0, *epochs])

    def find_absent_brokers(self, log: ReplicaFacts, brokers: set[int]) -> set[int]:
        """Returns those of the brokers whose replica is not in the copy, unless the partition has left them."""
        history = self.facts.plan.histories.get(log.copy)
        if history and (states := history.list_states(log.topic, log.partition, log.topic_id)):
            brokers = brokers & set(states[-1].replicas)
        if (notes := self.facts.get_fetched_log(log)) and notes.replicas:
            brokers = brokers & set(notes.replicas)
        return brokers - {row.broker_id for row in self.facts.replicas_by_partition[log.key]}

    def _list_doubted(self, code: str) -> set[tuple[str, int]]:
        """Returns the partitions that a detector could not check completely."""
        return {
            key
            for doubt in get_detector(code).coverage.list_doubts(self.facts)
            for key in doubt.partitions
        }

    def _is_deleted(self, topic: str, existed_ms: int) -> bool:
        """Whether the metadata log, or a fetch from which nothing was hidden, shows that a topic is gone."""
        if topic in INTERNAL_TOPICS or topic == METADATA_TOPIC or self.as_of_ms <= existed_ms:
            return False
        plan = self.facts.plan
        copy = max(self._copied_ms, key=self._copied_ms.__getitem__)
        if list_notes(plan, copy):
            return self._is_absent_from_fetch(topic, copy)
        history = plan.histories.get(copy)
        return (
            history is not None
            and history.read_until_ms > existed_ms
            and topic not in history.live_topics
            and any(row.topic == topic or row.is_snapshot for row in history.topics)
        )

    def _is_absent_from_fetch(self, topic: str, copy: int) -> bool:
        """Whether a fetch would have seen the topic, and did not."""
        notes = list_notes(self.facts.plan, copy)
        visit = find_visits(self.facts.plan).get(copy)
        if notes[0].is_topic_scope:
            return topic in notes[0].absent_topics
        patterns = notes[0].topics
        if patterns and self.facts.config.redact:
            return False  # Redaction has removed the patterns.
        if visit is None or not fits(topic, patterns or "*"):
            return False
        # A doubt that names no partition may be about hidden topics.
        located_count = sum(bool(doubt.partitions) for doubt in visit.typed_doubts)
        if visit.may_miss_denied_topics or located_count != len(visit.doubts):
            return False
        failed = {failure.topic for note in notes for failure in note.failures}
        return topic not in {*find_partition_counts(notes), *visit.examined, *failed}
