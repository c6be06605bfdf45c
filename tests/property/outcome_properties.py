"""What must hold for the findings about an `AgedCluster`. Each check compares them with what the simulation did."""

import os
from collections.abc import Iterable, Iterator, Mapping
from enum import Enum
from typing import NamedTuple

import pytest

from schemas.codes import TXN_TOPIC
from tests.property.aged_cluster import AgedCluster
from tests.property.lossy_cluster import Range, Write
from tests.support.builders import COMPLETE_COMMIT
from tests.support.score import Finding, format_finding, is_alarm

COMMITTED, NOT_COMMITTED, UNKNOWN = "committed", "not_committed", "unknown"
QUICK_AUDITS, QUICK_VISITS = 10, 80
"""How many clusters `make test-long` gives to the audit and to `blocked`."""
RARE_SEEDS = {
    19: "it has a case of `test_lossy_cluster.py` that the first seeds lack",
    30: "a late write has the epoch of a commit whose decision survives, and does not list its partition",
    134: "only the CompleteCommit of a lost commit survives compaction",
    171: "a commit that wrote nothing loses its marker between a lost commit and a late write",
    348: "a repeated marker comes before a lost commit",
    473: "a DENY rule hides a topic that the compacted coordinator logs no longer name",
    518: "commits with and without a marker alternate with aborts",
    573: "without the decision, a write to a partition that was never added looks like a lost commit of its epoch",
}
"""Histories that the first seeds lack. A change to the generator gives these seeds other histories."""
_ABORT, _SAVE = " abort --topic", "kafka-console-consumer.sh"
_BLAMING_RECORDS = ("zombie_write", "write_outside_transaction")
_BLAMING_PARTITIONS = (
    *_BLAMING_RECORDS,
    "hanging_transaction",
    "marker_audit",
    "mixed_epochs",
    "lso_pinned",
)
_LOSING_HISTORY = {"compacted coordinators", "compacted data", "retention", "stale replicas"}


def list_seeds(quick_count: int, count: int, known_faults: Mapping[int, str] | None = None) -> list:
    """Returns `count` seeds and the special ones. `make test-long` takes the first ones and the rare ones."""
    first = int(os.environ.get("AUDIT_OUTCOME_SEED", "0"))
    seeds = []
    for seed in sorted({*range(first, first + count), *RARE_SEEDS, *(known_faults or ())}):
        marks = [] if seed < first + quick_count or seed in RARE_SEEDS else [pytest.mark.full]
        if known_faults and seed in known_faults:
            marks.append(pytest.mark.xfail(reason=known_faults[seed], strict=True))
        seeds.append(pytest.param(seed, marks=marks))
    return seeds


class Way(Enum):
    """A way to look at a cluster."""

    DIRECTORIES = "the audit of the log directories"
    FETCHED = "the audit of a fetched copy"
    BLOCKED = "blocked"
    MARKERS = "blocked --read-markers"


class Proof(Enum):
    """A kind of history that leaves no doubt about the records of a hang."""

    NEVER_LISTED = "no commit ever listed the partition"
    ALL_MARKED = "every commit that listed the partition got its marker"
    ONE_EPOCH = "one commit of version 2 wrote all batches"
    ONE_BATCH = "a commit before version 2 wrote the only batch"

    @property
    def outcome(self) -> str:
        return COMMITTED if self in (Proof.ONE_EPOCH, Proof.ONE_BATCH) else NOT_COMMITTED


class Violation(NamedTuple):
    way: Way
    rule: str
    detail: str
    owner: str | None = None


def report(cluster: AgedCluster, violations: Iterable[Violation]) -> None:
    """Fails with the violations and with the history of the transactional ids that they concern."""
    if violations := list(violations):
        lines = [f"{row.way.value}: {row.rule}: {row.detail}" for row in violations]
        lines.append(cluster.describe())
        for owner in sorted({row.owner for row in violations} - {None}):
            lines += [f"{owner}:", *cluster.life.story[owner]]
        pytest.fail("\n".join(lines), pytrace=False)


def find_proof(cluster: AgedCluster, hang: Range, way: Way) -> Proof | None:
    """Returns why this way has to reach a proven outcome, or None if it may answer `unknown`."""
    life, writes, owner = cluster.life, hang.writes, hang.session.owner
    if cluster.hardships & _LOSING_HISTORY:
        return None
    if way is Way.DIRECTORIES:
        if _may_be_in_flight(cluster):
            return None
    elif "lasting empty answers" in cluster.hardships or cluster.hidden_topic in (
        hang.name[0],
        TXN_TOPIC,
    ):
        return None
    commits = life.list_commits(owner, hang.name)
    if not commits:
        return Proof.NEVER_LISTED
    versions = {attempt.session.version for attempt in life.list_attempts(owner)}
    versions |= {write.session.version for write in writes}
    if way is Way.BLOCKED or not (versions == {2} or life.has_clear_gaps(owner)):
        return None
    if not any(hang.name in commit.lost for commit in commits):
        return Proof.ALL_MARKED
    if not all(write.is_committed for write in writes):
        return None
    if hang.session.version == 2 and len({write.session for write in writes}) == 1:
        return Proof.ONE_EPOCH
    return Proof.ONE_BATCH if len(writes) == 1 else None


def _may_be_in_flight(cluster: AgedCluster) -> bool:
    """Log directories show that a marker is missing only if they are known to be copied a while after it was due."""
    return cluster.life.is_fresh or cluster.copy_started_ms is None


class Look:
    """The answer that one way gave about a cluster."""

    def __init__(
        self, cluster: AgedCluster, way: Way, findings: list[Finding], *, has_passed: bool
    ) -> None:
        self._cluster, self._life, self._way = cluster, cluster.life, way
        self._findings, self._has_passed = findings, has_passed
        self._hangs = [row for row in findings if row["code"] == "hanging_transaction"]
        self._is_stale = way is Way.DIRECTORIES and "stale replicas" in cluster.hardships

    def check(self) -> Iterator[Violation]:
        for finding in self._findings:
            yield from self._check_accusation(finding)
        for finding in self._hangs:
            if row := self._find_range(finding):
                for rule in self._check_hang(finding, row):
                    detail = f"{row} is {finding['record_outcome']}"
                    yield Violation(self._way, rule, detail, row.session.owner)
            else:
                yield Violation(self._way, "a hang has no records", format_finding(finding))
        yield from self._check_strength()
        yield from self._check_verdict()

    def _find_range(self, finding: Finding) -> Range | None:
        """If retention removed its first batches, a finding may begin in the middle of a range or behind it."""
        ranges = [
            row
            for row in self._life.ranges
            if (*row.name, row.session.producer_id) == _locate(finding)
            and row.writes[0].offset <= finding["first_offset"]
        ]
        return ranges[-1] if ranges else None

    def _list_logs(self, name: tuple[str, int]) -> list:
        cluster = self._cluster
        if self._way is not Way.DIRECTORIES:
            return [cluster.get_leader(name)]
        places = ((broker, name) for broker in cluster.copied_brokers)
        return [cluster.replicas[place] for place in places if place in cluster.replicas]

    def _list_seen(self, row: Range) -> list[Write]:
        """A stale replica cannot know the batches that came after its end."""
        end = max((log.end for log in self._list_logs(row.name)), default=0)
        return [write for write in row.writes if write.offset < end]

    def _can_show(self, hang: Range) -> bool:
        """A stale copy may end before the first batch, or while the coordinator still ran the transaction."""
        coordinator = TXN_TOPIC, self._life.home(hang.session.owner)
        logs, end = self._list_logs(coordinator), self._life.find_end(coordinator)
        return bool(self._list_seen(hang)) and (not logs or any(log.end == end for log in logs))

    def _check_hang(self, finding: Finding, row: Range) -> Iterator[str]:
        outcome, writes = finding["record_outcome"], self._list_seen(row)
        if outcome == NOT_COMMITTED and any(write.is_committed for write in writes):
            yield "committed records are called not committed"
        assumes_added = "outcome_as_elsewhere" in (finding["open_assumptions"] or ())
        claimed = [write for write in writes if write.attempt or not assumes_added]
        if outcome == COMMITTED and not all(write.is_committed for write in claimed):
            yield "uncommitted records are called committed"
        commands = [step["command"] or "" for step in finding["advice_steps"]]
        aborts = [number for number, command in enumerate(commands) if _ABORT in command]
        if not aborts:
            if outcome == NOT_COMMITTED:
                yield "no abort is advised for records that are proven not committed"
            return
        if outcome is None or (self._life.will_end(row) and row.is_open and not self._is_stale):
            yield "an abort is advised although a coordinator may end the transaction"
        owner = self._life.find_owner(row.session)
        if outcome == COMMITTED and owner is not None:
            yield "an abort is advised although a commit can follow"
        has_records = writes[-1].offset >= max(log.start for log in self._list_logs(row.name))
        is_saved = any(_SAVE in command for command in commands[: aborts[0]])
        if outcome != NOT_COMMITTED and has_records and not is_saved:
            yield "the records are not saved before the abort"
        if (
            outcome == UNKNOWN
            and not self._is_stale
            and owner is not None
            and (owner.version, owner.state) == (2, COMPLETE_COMMIT)
            and owner.epoch == row.session.epoch + 1
        ):
            yield "an abort is advised despite the signs of a lost commit"

    def _check_accusation(self, finding: Finding) -> Iterator[Violation]:
        life, (topic, partition, producer_id) = self._life, _locate(finding)
        if not is_alarm(finding):
            return
        owners = {row.session.producer_id: row.session.owner for row in life.ranges}
        owner, text = owners.get(producer_id), format_finding(finding)
        if finding["code"] in _BLAMING_PARTITIONS:
            is_guilty = (producer_id, (topic, partition)) in life.list_faults()
        else:
            is_guilty = any(producer_id in (None, culprit) for culprit, _ in life.list_faults())
        if not is_guilty:
            yield Violation(self._way, "a false accusation", text, owner)
        if finding["code"] in _BLAMING_RECORDS:
            writes = (write for row in life.ranges for write in row.writes)
            if any(write.is_committed and _is_named(write, finding) for write in writes):
                yield Violation(self._way, "a committed record is called illegal", text, owner)

    def _check_strength(self) -> Iterator[Violation]:
        for hang in self._life.list_hangs():
            if proof := find_proof(self._cluster, hang, self._way):
                found = [
                    row["record_outcome"] for row in self._hangs if self._find_range(row) is hang
                ]
                if found != [proof.outcome]:
                    detail = f"{hang} is {found}, although {proof.value}"
                    yield Violation(self._way, "a proof is missed", detail, hang.session.owner)

    def _check_verdict(self) -> Iterator[Violation]:
        life, hardships = self._life, self._cluster.hardships
        is_too_early = self._way is Way.DIRECTORIES and _may_be_in_flight(self._cluster)
        for hang in life.list_hangs():
            if self._has_passed and self._can_show(hang) and not is_too_early:
                yield Violation(self._way, "a hang passes", str(hang), hang.session.owner)
        is_plain = hardships <= {"passing empty answers"}
        if is_plain and not life.list_faults() and not self._has_passed:
            yield Violation(self._way, "a healthy cluster does not pass", "")


def _locate(finding: Finding) -> tuple:
    return finding["topic"], finding["partition"], finding["producer_id"]


def _is_named(write: Write, finding: Finding) -> bool:
    """A zombie's finding names an epoch too, because records of the newer instance can lie among its offsets."""
    first, last = finding["first_offset"], finding["last_offset"]
    return (
        (*write.name, write.session.producer_id) == _locate(finding)
        and first <= write.last_offset
        and write.offset <= (first if last is None else last)
        and (finding["code"] != "zombie_write" or write.session.epoch == finding["producer_epoch"])
    )
