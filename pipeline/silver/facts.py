"""The facts of one run: what the driver knows, and the way to have Spark select rows of its tables."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property, wraps
from typing import TYPE_CHECKING, Any, NamedTuple

from pipeline.bronze.coverage.copied_log import CopiedLog, describe_copied_logs
from pipeline.bronze.coverage.files.missing_pieces import MissingPiece, find_missing_pieces
from pipeline.bronze.coverage.files.segments import Segment, Unreadable
from pipeline.bronze.coverage.nights.night import FullRead, Night, NightLog
from pipeline.bronze.coverage.replicas.replica_facts import ReplicaFacts
from pipeline.bronze.inputs.fetch_notes import FetchedLog
from pipeline.bronze.inputs.inventory import Plan
from pipeline.model.finding import Finding
from pipeline.model.grouping import group_rows
from pipeline.model.memo import Memo
from pipeline.model.query import Query, Select
from pipeline.model.row_limit import RowCount
from pipeline.replay.coordinator_activity import CoordinatorActivity
from pipeline.replay.log_coverage import Coverage
from pipeline.replay.markers.outcome import Basis
from pipeline.settings.config import Config
from pipeline.silver.topic_graph import TopicGraph

if TYPE_CHECKING:  # `blocked` imports this module, and runs without the packages for Delta.
    from pipeline.storage.tables.history import History


class EarlierEnd(NamedTuple):
    """Where a log ended in the previous run, and by when that run had read it."""

    offset: int
    seen_by_ms: int


EarlierEnds = Mapping[tuple[str, str | None, int], EarlierEnd]
"""By topic, topic id and partition."""


def _lack_history() -> History:
    raise AssertionError("only the facts of an audit have earlier nights")


def once_per_input[Value](describe: Callable[[Facts], Value]) -> Callable[[Facts], Value]:
    """Decorates a function that goes through all replicas or groups, so that a run calls it only once.

    The function must not read what earlier runs have found, which differs between the `Facts` of one run. Nobody
    may change its result.
    """

    @wraps(describe)
    def recall(facts: Facts) -> Value:
        read = (
            facts.plan, facts.config, facts.replicas, facts.segments,
            facts.unreadable, facts.keep_from, facts.coverage, facts.night,
        )  # fmt: skip
        # The memo keeps these objects, so no others can get their ids.
        key = describe, facts.select, *map(id, read)
        return facts.memo.compute_once(key, lambda: (read, describe(facts)))[1]

    return recall


@dataclass(frozen=True)
class Facts:
    """Everything that a detector may look at.

    Attributes:
        plan: The files of the input.
        config: The settings.
        replicas: Rows of `silver.replica`.
        segments: Rows of `bronze.segment`.
        unreadable: Rows of `bronze.unreadable` that belong to replicas.
        keep_from: Segment id -> first offset that counts, where it overlaps the segment before it.
        coverage: How far each log was read.
        newest: Replica of `__transaction_state` -> leader epoch -> how long that coordinator lived.
        select: Runs a query. Its rows reach the driver, so they must not grow with a healthy history.
        night: None unless the audit is incremental.
        get_history: Returns the earlier nights, once the run has written `silver.progress`.
        cuts: The counts of the queries that `select` has cut so far.
        recalled_outcomes: By copy, topic, partition and producer id, the outcome of open records after the proofs of
            earlier runs were applied.
        earlier_findings: What earlier runs of the output have found in the same logs, unless it has ended.
        read_earlier_ends: Reads from the output how long the logs were in the previous run.
        memo: The results of the functions with `once_per_input`.
    """

    plan: Plan
    config: Config
    replicas: list[ReplicaFacts]
    segments: list[Segment]
    unreadable: list[Unreadable]
    keep_from: dict[int, int]
    coverage: Coverage
    newest: dict[int, dict[int, CoordinatorActivity]]
    select: Select
    night: Night | None = field(default=None, kw_only=True)
    get_history: Callable[[], History] = field(default=_lack_history, kw_only=True)
    cuts: Mapping[Query[Any], list[RowCount]] = field(default_factory=dict, kw_only=True)
    recalled_outcomes: Mapping[tuple[int, str, int, int], Basis] = field(
        default_factory=dict, kw_only=True
    )
    earlier_findings: Sequence[Finding] = field(default=(), kw_only=True)
    read_earlier_ends: Callable[[], EarlierEnds] = field(default=dict, kw_only=True)
    memo: Memo = field(default_factory=Memo, kw_only=True, compare=False, repr=False)

    def count_omitted(self, query: Query[Any], kind: str) -> Counter[tuple[int, str, int]]:
        """Returns how many rows of a kind the limit of a query leaves out, by copy, topic and partition.

        A rule has to ask this before it concludes anything from the absence of a row.
        """
        self.select(query)
        omitted: Counter[tuple[int, str, int]] = Counter()
        for count in self.cuts.get(query, ()):
            if count.omitted and kind in count.kinds:
                omitted[count.copy, count.topic, count.partition] += count.omitted
        return omitted

    def get_night_log(self, replica_id: int) -> NightLog:
        """Returns where the audit began in the partition of a replica. Without `night`, all offsets are 0."""
        replayed = self.replayed_logs[self.replica_by_id[replica_id].key]
        return self.night.logs[replayed.replica_id] if self.night else NightLog(FullRead.NO_STATE)

    def get_fetched_log(self, log: ReplicaFacts) -> FetchedLog | None:
        """Returns what the fetch has noted about a replica, or None unless it was fetched."""
        notes = self.plan.log_dir_by_path[log.log_dir].fetch
        return notes.get_log(log.topic, log.partition) if notes else None

    def get_topic_graph(self, copy: int) -> TopicGraph:
        """Returns where records can flow in one copy. The first call reads the ledger."""
        if copy not in self._topic_graphs:
            self._topic_graphs[copy] = TopicGraph(self.select, copy)
        return self._topic_graphs[copy]

    @cached_property
    def _topic_graphs(self) -> dict[int, TopicGraph]:
        return {}

    @property
    def is_continued(self) -> bool:
        """Whether the tables lack rows that earlier runs hold."""
        return self.night is not None and self.night.previous_run_id is not None

    @property
    def settled_ms(self) -> int:
        """Until this time, the copies of all logs can be taken to be complete."""
        logs = self.replayed_logs.values()
        newest_ms = max((log.read_until_ms or 0 for log in logs), default=0)
        if all(log.is_one_instant for log in logs):
            return newest_ms
        if self.config.copy_started_ms is not None:
            return self.config.copy_started_ms - self.config.clock_skew_ms
        return newest_ms - self.coverage.tolerances.patience_ms

    @cached_property
    @once_per_input
    def missing_pieces(self) -> list[MissingPiece]:
        """What the copy lacks of any replica."""
        return find_missing_pieces(self.plan, self.segments)

    @cached_property
    @once_per_input
    def copied_logs(self) -> dict[int, CopiedLog]:
        """What the copy holds of each replica, by its id."""
        return describe_copied_logs(
            self.plan,
            self.replicas,
            segments=self.segments,
            missing_pieces=self.missing_pieces,
            coverage=self.coverage,
            night=self.night,
        )

    @cached_property
    @once_per_input
    def replica_by_id(self) -> dict[int, ReplicaFacts]:
        """All replicas by their id."""
        return {replica.replica_id: replica for replica in self.replicas}

    @cached_property
    @once_per_input
    def replicas_by_partition(self) -> dict[tuple[int, str, int], list[ReplicaFacts]]:
        """(copy, topic, partition) -> all its replicas."""
        return group_rows(self.replicas, lambda replica: replica.key)

    @cached_property
    @once_per_input
    def replayed_logs(self) -> dict[tuple[int, str, int], ReplicaFacts]:
        """(copy, topic, partition) -> the replica that stands for it."""
        return {log.key: log for log in self.replicas if log.is_replayed}

    @cached_property
    def coordinator_lives(self) -> dict[tuple[int, int, int | None], CoordinatorActivity]:
        """(copy, coordinator partition, leader epoch) -> how long that coordinator lived."""
        return {
            (replica.copy, replica.partition, leader_epoch): life
            for replica in self.replicas
            for leader_epoch, life in self.newest.get(replica.replica_id, {}).items()
        }
