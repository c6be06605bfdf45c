"""Reads from an audit without declarations what each group reads and writes, and what it is suspected of."""

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from operator import attrgetter, itemgetter
from typing import NamedTuple

from pipeline.answers.copy_tables import CopyTables
from pipeline.applications.by_count.classes import FORMER_INPUT
from pipeline.bronze.inputs.group_positions import GroupPosition
from pipeline.bronze.inputs.store_folder import CHANGELOG_SUFFIX
from pipeline.model.finding import INFO, Finding
from pipeline.model.grouping import group_rows
from pipeline.model.keys import Partition
from pipeline.model.text import sanitise
from pipeline.replay.application import has_repartition_name
from schemas.applications import GROUP_TOPIC, TRANSACTION_INPUT, InputReason
from schemas.gold import Effect

_QUIX_CHANGELOG_PREFIX = "changelog__"
Offsets = dict[Partition, int]


class Group(NamedTuple):
    """A consumer group, without the topics that hold its state or that it reads back itself.

    Attributes:
        outputs: What it writes in the transactions that commit its offsets.
        last_commit_ms: None if its commits were not read.
        suspicions: Its findings above info, with their ranges.
    """

    name: str
    inputs: Sequence[str]
    outputs: Sequence[str]
    positions: Offsets
    first_commits: Offsets
    last_commit_ms: int | None
    suspicions: Sequence[Finding]

    @property
    def suspected_loss_count(self) -> int:
        return sum(finding.record_count or 0 for finding in self.list_suspicions(Effect.LOST))

    def list_suspicions(self, *effects: Effect) -> list[Finding]:
        return [
            finding
            for finding in self.suspicions
            if any(span.effect in effects for span in finding.ranges)
        ]


def is_changelog(topic: str) -> bool:
    return topic.endswith(CHANGELOG_SUFFIX) or topic.startswith(_QUIX_CHANGELOG_PREFIX)


def list_offsets(answer: GroupPosition) -> Offsets:
    return {
        Partition(topic, number): offset
        for topic, of_topic in answer.offsets.items()
        for number, offset in of_topic.items()
    }


def list_groups(
    copy: CopyTables, findings: Sequence[Finding], asked: Mapping[str, Sequence[GroupPosition]]
) -> Iterator[Group]:
    """Yields those that read a topic of the run. `asked` has the positions of `--scope topics`."""
    positions = _read_offsets(copy, is_latest=[True])
    for name, answers in asked.items():
        positions[name] |= list_offsets(answers[-1])
    first_commits = _read_offsets(copy, count_reason=[InputReason.FIRST_COMMIT.value])
    topic_rows = group_rows(copy.read(GROUP_TOPIC), itemgetter("group_id"))
    by_group = group_rows(findings, attrgetter("group_id"))
    read_topics = {topic for topic, _ in copy.partitions if not topic.startswith("__")}
    for name, offsets in sorted(positions.items()):
        own_findings = by_group[sanitise(name)]
        read = {key.topic for key in offsets} & read_topics
        written = {row["topic"] for row in topic_rows[name] if row["role"] == "output"}
        former = {finding.topic for finding in own_findings if finding.is_of(FORMER_INPUT)}
        inputs = [
            topic
            for topic in sorted(read - written)
            if topic not in former and not has_repartition_name(name, topic)
        ]
        if inputs:
            yield Group(
                name=name,
                inputs=inputs,
                outputs=[
                    topic
                    for topic in sorted((written & read_topics) - read)
                    if not is_changelog(topic)
                ],
                positions=offsets,
                first_commits=first_commits[name],
                last_commit_ms=max((row["last_ms"] or 0 for row in topic_rows[name]), default=None),
                suspicions=[finding for finding in own_findings if finding.severity != INFO],
            )


def _read_offsets(copy: CopyTables, **only: Sequence[object]) -> dict[str, Offsets]:
    offsets: dict[str, Offsets] = defaultdict(dict)
    for row in copy.read(TRANSACTION_INPUT, None, **only):
        if row["count_reason"] != InputReason.TOPIC_RECREATED:
            key = Partition(row["topic"], row["partition"])
            offsets[row["group_id"]].setdefault(key, row["committed_offset"])
    return offsets
