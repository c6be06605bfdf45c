"""Reads from an audit's input the signs that can take the proof from a finding.

A sign is only a fact about the input. `decision.py` says which findings it weakens.

Tests: `tests/gold/certainty/test_text_assumptions.py`, `test_assumed_hangs.py` and `test_wrong_clocks.py` beside it,
and `tests/gold/registry/test_application_clocks.py`.
"""

from collections.abc import Iterator, Sequence
from enum import Enum
from functools import cached_property
from operator import attrgetter
from typing import NamedTuple, assert_never

from pipeline.bronze.coverage.certainty_limits import find_edited_copies, find_exported_copies
from pipeline.bronze.coverage.replicas.replica_facts import ReplicaFacts
from pipeline.bronze.inputs.inventory import TEXT
from pipeline.detect.common.detector import FindingClass
from pipeline.detect.hangs.hang_assumptions import (
    MissingMarker,
    assumes_late_copy,
    find_running_copies,
    group_missing_markers,
)
from pipeline.detect.markers.clock_differences import ClockDifference
from pipeline.detect.markers.clock_links import ClockLinks
from pipeline.detect.markers.unjudged_markers import find_wrong_clocks
from pipeline.model.finding import Finding
from pipeline.model.grouping import group_rows
from pipeline.model.keys import PartitionKey
from pipeline.model.query import Query
from pipeline.replay.log_coverage import NOT_COPIED, PartitionCoverage, Tolerances
from pipeline.silver.facts import Facts
from schemas.codes import OFFSETS_TOPIC


class Sign(Enum):
    """The values are the words of the manual."""

    TEXT = "the input is a dump text"
    ENDS_BEFORE_COUNT = "one of these logs ends before that time"
    NO_HEADERS = "it is a deep dump of Kafka 2.1 or older"
    GUESSED_NAME = "it does not name the partition"
    EDITED_TEXT = "The input is a dump text that was edited, or in which two names may look alike."
    EXPORT = (
        "The input is an export, which has no batch headers and no markers, and may lack records."
    )

    MARKER_DUE_BY_COPY_TIME = "only the time of the copy makes the marker overdue"
    RUNNING_BROKERS = "the brokers were running"
    LEADER_NOT_ASKED = "no fetch has asked the leader what is open"
    WRONG_CLOCK = "markers anywhere in the copy show a wrong clock"
    UNLINKED_LEADER = (
        "nothing links the clock of the log's leader with that of the group's coordinator"
    )
    UNLINKED_RUNNING_LEADER = (
        "the log was copied from a running broker, and nothing links the clock of its leader with that of the group's "
        "coordinator"
    )

    # Only the DataFrame functions can have these.
    UNCHECKED_CLOCKS = "a DataFrame lacks some topics, whose markers might show a wrong clock"
    DOUBTFUL_ROWS = "A DataFrame lacks rows that the proof needs, or they come from an input that allows no proof."


CONFIRM = "The leader may have the marker that this copy lacks. Before you act, confirm the hang with `blocked`."
_DEFAULT_SKEW_MS = Tolerances().clock_skew_ms
_get_partition = attrgetter("copy", "topic", "partition")
_get_writer = attrgetter("copy", "topic", "partition", "producer_id")
_get_group = attrgetter("copy", "group_id")


class _GroupLog(NamedTuple):
    copy: int
    group_id: str
    offsets_partition: int


_GROUP_LOGS = Query(
    _GroupLog,
    """SELECT DISTINCT copy, group_id, offsets_partition
    FROM {committed_offset} LEFT SEMI JOIN {groups} USING (copy, group_id)""",
    needs=("committed_offset", "groups"),
    inputs={"groups": "copy int, group_id string"},
)


class CopySigns:
    """What the input of a run shows. Each part is read when a finding first needs it, because some cost a query."""

    def __init__(self, facts: Facts, findings: Sequence[Finding]) -> None:
        self.facts = facts
        self._findings = findings

    @cached_property
    def wrong_clocks(self) -> dict[int, ClockDifference | None]:
        return find_wrong_clocks(self.facts)

    @cached_property
    def clock_links(self) -> ClockLinks:
        return ClockLinks(self.facts)

    @cached_property
    def has_text(self) -> bool:
        return any(replica.source == TEXT for replica in self.facts.plan.replicas)

    @cached_property
    def unnamed_logs(self) -> set[tuple[int, str, int]]:
        return {_get_partition(log) for log in self.facts.plan.replicas if log.is_name_guessed}

    @cached_property
    def edited_copies(self) -> set[int]:
        return find_edited_copies(self.facts.plan)

    @cached_property
    def exported_copies(self) -> set[int]:
        return find_exported_copies(self.facts.plan)

    @cached_property
    def running_copies(self) -> set[int]:
        return find_running_copies(self.facts)

    @cached_property
    def missing_markers(self) -> dict[tuple[int, str, int, int], list[MissingMarker]]:
        return group_missing_markers(self._findings)

    @cached_property
    def group_logs(self) -> dict[tuple[int, str], list[_GroupLog]]:
        groups = {_get_group(row) for row in self._findings if row.group_id is not None}
        return group_rows(self.facts.select(_GROUP_LOGS, groups=sorted(groups)), _get_group)


class FindingSigns:
    """The signs that concern one finding. Ask with `in`."""

    def __init__(self, copy: CopySigns, finding: Finding, finding_class: FindingClass) -> None:
        self._copy = copy
        self._facts = copy.facts
        self._finding = finding
        self._class = finding_class

    def __contains__(self, sign: object) -> bool:
        return isinstance(sign, Sign) and self._shows(sign)

    def _shows(self, sign: Sign) -> bool:
        copy = self._copy
        finding = self._finding
        match sign:
            case Sign.TEXT:
                return copy.has_text
            case Sign.ENDS_BEFORE_COUNT:
                return self._ends_before_count()
            case Sign.NO_HEADERS:
                log = self._facts.replayed_logs.get(_get_partition(finding))
                return log is not None and log.max_leader_epoch is None
            case Sign.GUESSED_NAME:
                return _get_partition(finding) in copy.unnamed_logs
            case Sign.EDITED_TEXT:
                return finding.copy in copy.edited_copies
            case Sign.EXPORT:
                return finding.copy in copy.exported_copies
            case Sign.MARKER_DUE_BY_COPY_TIME:
                markers = copy.missing_markers[_get_writer(finding)]
                return assumes_late_copy(self._coverage, finding.first_timestamp_ms, markers)
            case Sign.RUNNING_BROKERS:
                return finding.copy in copy.running_copies
            case Sign.LEADER_NOT_ASKED:
                return not self._coverage.is_seen_on_leader
            case Sign.WRONG_CLOCK:
                # A partition checks only its own markers, but `clock_skew_ms` is then too small for the whole copy.
                return finding.copy in copy.wrong_clocks
            case Sign.UNLINKED_LEADER | Sign.UNLINKED_RUNNING_LEADER:
                return self._find_unlinked(sign) is not None
            case Sign.UNCHECKED_CLOCKS | Sign.DOUBTFUL_ROWS:
                return False
        assert_never(sign)

    def warn(self, signs: Sequence[Sign]) -> str:
        """Takes the signs that have weakened the finding, and returns what its reader has to know first."""
        if Sign.MARKER_DUE_BY_COPY_TIME in signs:
            return CONFIRM
        if Sign.WRONG_CLOCK in signs:
            if difference := self._copy.wrong_clocks[self._finding.copy]:
                return f"Do not act on this yet, because {difference.describe()}. {difference.advise()}."
            return "Do not act on this yet, because the brokers' clocks seem to differ."
        for sign in (Sign.UNLINKED_LEADER, Sign.UNLINKED_RUNNING_LEADER):
            if sign in signs and (log := self._find_unlinked(sign)):
                return (
                    "Do not act on this yet, because no marker shows that the clocks of the group's coordinator and of "
                    f"the leader of {log.topic}-{log.partition} agree. Compare the brokers' clocks. Then set "
                    f"clock_skew_ms above their difference, or to {2 * _DEFAULT_SKEW_MS} if they agree, and run the "
                    "audit again."
                )
        return ""

    @property
    def _coverage(self) -> PartitionCoverage:
        return self._facts.coverage.partitions.get(_get_partition(self._finding), NOT_COPIED)

    def _ends_before_count(self) -> bool:
        """Whether the log of an application's output or of its commits ends before the time of its count."""
        config = self._facts.config
        finding = self._finding
        outputs = {
            topic
            for entry in config.counted_applications
            if entry.group == finding.group_id
            for topic in entry.outputs
        }
        commits = {place[:2] for place in finding.places if place.topic == OFFSETS_TOPIC}
        ends_ms = [
            log.read_until_ms or 0
            for log in self._facts.replayed_logs.values()
            if log.topic in outputs or (log.topic, log.partition) in commits
        ]
        until_ms = finding.last_timestamp_ms
        return until_ms is None or min(ends_ms, default=0) <= until_ms + config.clock_skew_ms

    def _find_unlinked(self, sign: Sign) -> ReplicaFacts | None:
        """Returns a compared log whose leader's clock is not linked with that of the group's coordinator.

        If that coordinator is ten minutes behind, a commit of the last second looks old, and output that is on its way
        looks lost. A user who has set `clock_skew_ms` has stated the bound that the logs lack.
        """
        facts = self._facts
        if self._finding.group_id is None or facts.config.clock_skew_ms != _DEFAULT_SKEW_MS:
            return None
        logs = list(self._list_compared_logs())
        if sign is Sign.UNLINKED_RUNNING_LEADER:
            # A clean stop and a fetch show when a log was copied without its leader's clock.
            logs = [
                log
                for log in logs
                if not log.is_one_instant and facts.plan.log_dir_by_path[log.log_dir].fetch is None
            ]
        if not logs:
            return None
        for row in self._copy.group_logs[_get_group(self._finding)]:
            commits = facts.replayed_logs[
                PartitionKey(row.copy, OFFSETS_TOPIC, row.offsets_partition)
            ]
            for log in logs:
                if not self._copy.clock_links.do_agree(commits, log):
                    return log
        return None

    def _list_compared_logs(self) -> Iterator[ReplicaFacts]:
        """Yields those of the class's compared logs that hold a broker's time, unless the cluster has one broker."""
        facts = self._facts
        for topic, partition in self._class.list_compared_logs(facts.config, self._finding):
            for log in facts.replayed_logs.values():
                if (
                    (log.copy, log.topic) == (self._finding.copy, topic)
                    and partition in (None, log.partition)
                    and log.read_until_ms is not None
                    and not facts.coverage.partitions[log.key].has_one_clock
                ):
                    yield log
