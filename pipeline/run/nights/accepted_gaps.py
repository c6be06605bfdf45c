"""Decides which gaps between two nights do not keep a run from passing. It reads few rows, and starts no Spark job.

Kafka Streams deletes the records of a repartition topic soon after it has committed them (Kafka:
`TaskManager.maybePurgeCommittedRecords`). No audit could run often enough to read them.
"""

from collections.abc import Iterator, Mapping, Sequence
from operator import itemgetter
from typing import Any, NamedTuple

from pipeline.applications.streams.changelog_settings import TopicHistory
from pipeline.bronze.coverage.fetches.fetched_copies import list_notes
from pipeline.bronze.coverage.fetches.fetched_state import build_fetched_states
from pipeline.bronze.coverage.fetches.topic_scope import find_positions
from pipeline.bronze.coverage.nights.night import Night
from pipeline.bronze.coverage.replicas.replica_facts import has_stood_still
from pipeline.bronze.inputs.group_positions import GroupPosition
from pipeline.model.grouping import group_rows
from pipeline.model.query import Span
from pipeline.model.summary import AcceptedGap
from pipeline.replay.application import has_repartition_name
from pipeline.settings.patterns import fits
from pipeline.silver.facts import Facts
from pipeline.storage.tables.run_tables import RunTables
from schemas import bronze
from schemas.applications import GROUP_TOPIC, TRANSACTION_INPUT, InputReason
from schemas.codes import OFFSETS_TOPIC

Row = Mapping[str, Any]
_REPARTITION_SETTINGS = {"retention.ms": "-1", "segment.bytes": "52428800"}
"""Kafka: `RepartitionTopicConfig`."""
_COMMIT_INTERVAL_MS = 60_000
"""Twice the default of `commit.interval.ms` without exactly-once."""


class RepartitionSigns(NamedTuple):
    """What shows that a group's input is a repartition topic. Its name shows nothing.

    Attributes:
        is_in_topology: The group has declared it as one (KIP-1071).
        is_streams_group: The group's members are Kafka Streams.
        is_written_by_group: The group's own transactions write to the topic.
        settings: Those of the topic, as far as they are known.
    """

    is_in_topology: bool
    is_streams_group: bool
    is_written_by_group: bool
    settings: Mapping[str, str | None]

    @property
    def are_enough(self) -> bool:
        """Without a topology, two signs have to agree, and retention must not be a known other explanation."""
        limits = (self.settings.get(name) for name in ("retention.ms", "retention.bytes"))
        has_retention = any(limit not in (None, "-1") for limit in limits)
        has_settings = _REPARTITION_SETTINGS.items() <= self.settings.items()
        count = self.is_streams_group + self.is_written_by_group + has_settings
        return self.is_in_topology or (count >= 2 and not has_retention)


def list_accepted_gaps(facts: Facts, tables: RunTables, night: Night) -> Iterator[AcceptedGap]:
    """Yields the gaps that Kafka Streams has purged, and those that the setting `accept_gaps` names."""
    gaps = {
        (replica.topic, replica.partition): (log.gap_offset, log.gap_end_offset)
        for replica in facts.replayed_logs.values()
        if (log := night.logs[replica.replica_id]).gap_offset is not None
    }
    groups = dict(_find_purging_groups(facts, tables, night, gaps)) if gaps else {}
    groups |= _find_purging_pipelines(facts, gaps)
    for (topic, partition), (start, end) in sorted(gaps.items()):
        group_id = groups.get((topic, partition))
        if group_id is not None or fits(topic, facts.config.accept_gaps or ""):
            yield AcceptedGap(
                topic=topic,
                partition=partition,
                first_offset=start,
                last_offset=end - 1,
                purged_by=group_id,
            )


def _find_purging_pipelines(
    facts: Facts, gaps: Mapping[tuple[str, int], tuple[int, int]]
) -> Iterator[tuple[tuple[str, int], str]]:
    """`--scope topics` has none of the signs. But a record that is lost inside a pipeline is missing in its output."""
    positions = find_positions(facts.plan)
    for entry in facts.config.pipelines:
        if entry.name not in positions:
            continue
        for (topic, partition), gap in gaps.items():
            is_inside = has_repartition_name(entry.name, topic) and topic not in entry.inputs
            if is_inside and _has_passed(facts, positions[entry.name], topic, partition, *gap):
                yield (topic, partition), entry.name


def _has_passed(
    facts: Facts, answers: Sequence[GroupPosition], topic: str, partition: int, start: int, end: int
) -> bool:
    """A fetch asks for the positions before it reads the logs, and a running application purges on in between."""
    offset = answers[-1].offsets.get(topic, {}).get(partition, 0)
    logs = (notes.get_log(topic, partition) for notes in list_notes(facts.plan))
    has_written = any(log and log.has_grown for log in logs)
    has_moved = offset > answers[0].offsets.get(topic, {}).get(partition, offset)
    return offset >= end or (offset > start and (has_written or has_moved))


def _find_purging_groups(
    facts: Facts, tables: RunTables, night: Night, gaps: Mapping[tuple[str, int], tuple[int, int]]
) -> Iterator[tuple[tuple[str, int], str]]:
    topics = {topic for topic, _ in gaps}
    latest = tables.read(TRANSACTION_INPUT, only={"topic": topics, "is_latest": [True]})
    commits = [
        commit
        for commit in latest.to_pylist()
        if (gap := gaps.get((commit["topic"], commit["partition"])))
        and _has_consumed(facts, night, commit, *gap)
    ]
    if not commits:
        return
    streams_groups, declared = _read_groups(tables, commits)
    outputs = tables.read(GROUP_TOPIC, ["group_id", "topic"], {"topic": topics, "role": ["output"]})
    written = set(zip(*outputs.to_pydict().values()))
    cluster = (build_fetched_states(facts.plan) | facts.plan.histories).get(0)
    settings = group_rows(cluster.settings if cluster else (), lambda row: row.topic)
    for (group_id, topic), own in sorted(
        group_rows(commits, itemgetter("group_id", "topic")).items()
    ):
        signs = RepartitionSigns(
            is_in_topology=(group_id, topic) in declared,
            is_streams_group=group_id in streams_groups,
            is_written_by_group=(group_id, topic) in written,
            settings=TopicHistory(cluster, topic, settings[topic]).settings if cluster else {},
        )
        if signs.are_enough:
            yield from (((topic, commit["partition"]), group_id) for commit in own)


def _has_consumed(facts: Facts, night: Night, commit: Row, start: int, end: int) -> bool:
    """Whether the brokers have deleted a gap, and the group has committed it.

    A running application goes on to commit and purge while the logs are copied, so the copy may lack its last commits.
    """
    if commit["log_start_offset"] < end or commit["count_reason"] == InputReason.TOPIC_RECREATED:
        return False
    if commit["committed_offset"] >= end:
        return True
    log = facts.replayed_logs[commit["copy"], OFFSETS_TOPIC, commit["offsets_partition"]]
    if log.is_one_instant or has_stood_still(facts.plan, log):
        return False
    copied_ms = facts.config.copy_started_ms or night.as_of_ms
    is_running = (commit["append_ms"] or 0) >= copied_ms - _COMMIT_INTERVAL_MS
    return bool(is_running and commit["committed_offset"] > start)


def _read_groups(
    tables: RunTables, commits: Sequence[Row]
) -> tuple[set[str], set[tuple[str, str]]]:
    """Returns the groups that are Kafka Streams, and each group with the repartition topics of its topology."""
    streams_groups = {
        commit["group_id"]
        for commit in commits
        if commit["owner_process_id"] or commit["group_protocol"] == "streams"
    }
    declared: set[tuple[str, str]] = set()
    columns = ("group_id", "members", "repartition_topics")
    only = {"group_id": {commit["group_id"] for commit in commits}}
    for piece in tables.scan(bronze.GROUP_METADATA, Span.HISTORY, columns, only).pieces():
        for group_id, members, topics in zip(*piece.to_pydict().values()):
            declared.update((group_id, topic) for topic in topics or ())
            if any(member["process_id"] for member in members or ()):
                streams_groups.add(group_id)
    return streams_groups, declared
