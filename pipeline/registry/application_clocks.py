"""Opens an assumption for a proof about an application that compares two brokers whose clocks no log links.

Such a proof compares the time of a group's commit with the times in another log. For example, output is lost if its
log goes on long after the commit. But if the group's coordinator is ten minutes behind, a commit from the last second
looks that old too. A user who has set `clock_skew_ms` has stated the bound that the logs lack.

Tests: `tests/registry/test_application_clocks.py`.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from operator import attrgetter
from typing import NamedTuple

from pipeline.applications.classes import OVERTAKEN
from pipeline.applications.consumers.classes import SKIPPED
from pipeline.applications.detectors import declared_application, delivery
from pipeline.coverage.replicas.replica_facts import ReplicaFacts
from pipeline.detect.markers.clock_links import ClockLinks
from pipeline.model.advice import Advice
from pipeline.model.assumptions import Assumption
from pipeline.model.finding import Finding
from pipeline.model.grouping import group_rows
from pipeline.model.keys import PartitionKey
from pipeline.model.query import Query
from pipeline.registry.clock_assumptions import is_new_proof
from pipeline.replay.log_coverage import Tolerances
from pipeline.silver.facts import Facts
from schemas.codes import OFFSETS_TOPIC

_DEFAULT_SKEW_MS = Tolerances().clock_skew_ms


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
_get_group = attrgetter("copy", "group_id")


def assume_unlinked_clocks(facts: Facts, findings: Sequence[Finding]) -> list[Finding]:
    """Takes the findings of all detectors, and returns them with the assumption added to those that rest on it."""
    if facts.config.clock_skew_ms != _DEFAULT_SKEW_MS:
        return list(findings)
    compared = [(finding, _list_compared_logs(facts, finding)) for finding in findings]
    groups = {_get_group(finding) for finding, logs in compared if logs}
    if not groups:
        return list(findings)
    links = ClockLinks(facts)
    group_logs = group_rows(facts.select(_GROUP_LOGS, groups=sorted(groups)), _get_group)

    def check(finding: Finding, logs: Sequence[ReplicaFacts]) -> Finding:
        for row in group_logs[_get_group(finding)]:
            commits = facts.replayed_logs[
                PartitionKey(row.copy, OFFSETS_TOPIC, row.offsets_partition)
            ]
            for log in logs:
                if not links.do_agree(commits, log):
                    return _assume(finding, log)
        return finding

    return [check(finding, logs) for finding, logs in compared]


def _list_compared_logs(facts: Facts, finding: Finding) -> list[ReplicaFacts]:
    """Returns the logs whose leaders' times a proof may have compared with a commit of its group."""
    if finding.group_id is None or not is_new_proof(finding):
        return []
    if finding.is_of(SKIPPED):
        # Only a skip after a reset has both times. It asks whether a record had arrived by then, in any kind of copy.
        is_after_reset = None not in (finding.first_timestamp_ms, finding.last_timestamp_ms)
        return (
            _list_stamped(facts, finding.copy, finding.topic, finding.partition)
            if is_after_reset
            else []
        )
    logs = []
    if finding.is_of(OVERTAKEN, delivery.STALLED):
        logs = _list_stamped(facts, finding.copy, finding.topic, finding.partition)
    elif finding.is_of(*declared_application.CLASSES, delivery.LOST, delivery.UNEXPECTED):
        entries = (entry for entry in facts.config.applications if entry.name == finding.group_id)
        topics = (topic for entry in entries for topic in entry.output_topics)
        logs = [log for topic in topics for log in _list_stamped(facts, finding.copy, topic)]
    # These ask whether a log was copied after a commit. A clean stop and a fetch show that without its leader's clock.
    return [
        log
        for log in logs
        if not log.is_one_instant and facts.plan.log_dir_by_path[log.log_dir].fetch is None
    ]


def _list_stamped(
    facts: Facts, copy: int, topic: str | None, partition: int | None = None
) -> list[ReplicaFacts]:
    """Returns the logs of a topic or partition that hold a broker's time, unless the cluster has only one broker."""
    return [
        log
        for log in facts.replayed_logs.values()
        if (log.copy, log.topic) == (copy, topic)
        and partition in (None, log.partition)
        and log.read_until_ms is not None
        and not facts.coverage.partitions[log.key].has_one_clock
    ]


def _assume(finding: Finding, log: ReplicaFacts) -> Finding:
    note = (
        "Do not act on this yet, because no marker shows that the clocks of the group's coordinator and of the leader "
        f"of {log.topic}-{log.partition} agree. Compare the brokers' clocks. Then set clock_skew_ms above their "
        f"difference, or to {2 * _DEFAULT_SKEW_MS} if they agree, and run the audit again."
    )
    weakened = finding.add_assumptions(Assumption.CLOCKS_AGREE)
    return replace(weakened, advice=Advice(note, finding.advice))
