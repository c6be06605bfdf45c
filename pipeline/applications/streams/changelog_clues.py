"""Collects what the logs and the state directories say about the owners of changelogs.

`changelog_owners.py` decides from that.
"""

from collections.abc import Collection, Mapping
from operator import attrgetter
from typing import NamedTuple

from pipeline.bronze.coverage.replicas.replica_facts import ReplicaFacts
from pipeline.bronze.inputs.store_folder import CHANGELOG_SUFFIX, StoreFolder
from pipeline.model.grouping import group_rows
from pipeline.model.query import Query, Span
from pipeline.silver.facts import Facts

PROCESS_ID = "regexp_extract(transactional_id, '-([0-9a-f-]{{36}})-[0-9]+$', 1)"
"""SQL for the process id in `APPLICATION-PROCESS-THREAD` (Kafka: `ActiveTaskCreator`)."""


class _Membership(NamedTuple):
    copy: int
    group_id: str
    is_streams: bool
    changelog_topics: list[str] | None


_MEMBERSHIPS = Query(
    _Membership,
    """SELECT DISTINCT copy, group_id, changelog_topics,
        changelog_topics IS NOT NULL OR exists(members, member -> member.process_id IS NOT NULL) AS is_streams
    FROM {group_metadata} JOIN {replica} USING (replica_id)
    WHERE size(members) > 0 OR changelog_topics IS NOT NULL""",
    needs=("group_metadata",),
    span=Span.NIGHTS,
)
"""Only the members of Kafka Streams have a process id, and only a streams group has a topology (KIP-1071)."""


class _Consumption(NamedTuple):
    copy: int
    group_id: str
    is_transactional: bool | None
    topics: list[str]


_CONSUMPTION = Query(
    _Consumption,
    f"""SELECT copy, group_id,
        max_by(is_transactional, record_offset) FILTER (WHERE is_transactional OR group_member_count > 0)
            AS is_transactional,
        collect_set(topic) FILTER (WHERE endswith(topic, '{CHANGELOG_SUFFIX}')) AS topics
    FROM {{committed_offset}} WHERE committed_offset IS NOT NULL GROUP BY copy, group_id""",
    needs=("committed_offset",),
    span=Span.NIGHTS,
)
"""How the members of each group last committed, and which of its inputs are named like changelogs."""


class WritingGroup(NamedTuple):
    copy: int
    topic: str
    group_id: str | None
    transactional_id: str | None


_WRITING_GROUPS = Query(
    WritingGroup,
    """SELECT copy, topic, group_id,
        max_by(transactional_id, if(transactional_id IS NULL, NULL, first_offset)) AS transactional_id
    FROM {partition_txn} LEFT SEMI JOIN {logs} USING (replica_id)
        LEFT JOIN (SELECT DISTINCT copy, producer_id, group_id FROM {committed_offset} WHERE is_transactional)
            USING (copy, producer_id)
    WHERE :logs AND is_transactional AND record_count > 0 GROUP BY copy, topic, group_id""",
    needs=("logs", "partition_txn"),
    inputs={"logs": "replica_id bigint"},
    span=Span.NIGHTS,
)
"""The groups whose offsets the writers of a topic commit. Writers without such commits share a row."""


class _Process(NamedTuple):
    process_id: str
    group_id: str
    is_transactional: bool


_PROCESSES = Query(
    _Process,
    f"""SELECT process_id, max(group_id) AS group_id, max(is_transactional) AS is_transactional
    FROM (
        SELECT {PROCESS_ID} AS process_id, true AS is_transactional,
            substring_index(transactional_id, concat('-', {PROCESS_ID}), 1) AS group_id
        FROM {{owner}}
        UNION ALL
        SELECT explode(members.process_id), false, group_id FROM {{group_metadata}}
    ) LEFT SEMI JOIN {{processes}} USING (process_id) GROUP BY process_id""",
    needs=("processes",),
    inputs={"processes": "process_id string"},
    span=Span.NIGHTS,
)


class ChangelogClues(NamedTuple):
    """The evidence about owners. `folders`, `writers` and `memberships` give an empty list for an unknown key.

    Attributes:
        is_redacted: The names are pseudonyms.
        processes: The instances of the state directories that the logs know, by process id.
        folders: By topic, the stores that may have it as their changelog.
        writers: By copy and topic, who writes it in transactions.
        memberships: By copy and group, its members and topologies.
        applications: The groups that a store or a membership shows to be Kafka Streams applications.
        inputs: Each group with each of its input topics that is named like a changelog.
        consumed_topics: The topics of `inputs`.
        is_transactional: By copy and group, see `commits_in_transactions`.
    """

    is_redacted: bool
    processes: Mapping[str, _Process]
    folders: Mapping[str, list[StoreFolder]]
    writers: Mapping[tuple[int, str], list[WritingGroup]]
    memberships: Mapping[tuple[int, str | None], list[_Membership]]
    applications: set[str]
    inputs: set[tuple[str, str]]
    consumed_topics: set[str]
    is_transactional: Mapping[tuple[int, str], bool | None]

    def get_group(self, store: StoreFolder) -> str:
        """Returns the `application.id` of a store."""
        return _get_group(store, self.processes)

    def commits_in_transactions(self, copy: int, group_id: str) -> bool | None:
        """Whether the last commit of the group's members was in a transaction, if the logs show one."""
        return self.is_transactional.get((copy, group_id))

    def list_topology(self, copy: int, group_id: str) -> set[str] | None:
        """Returns the changelogs in the topologies of a group, or None if the logs show no topology."""
        rows = self.memberships[copy, group_id]
        topologies = [row.changelog_topics for row in rows if row.changelog_topics is not None]
        return set().union(*topologies) if topologies else None


def read_clues(facts: Facts, replicas: Collection[ReplicaFacts]) -> ChangelogClues:
    """Returns the clues about some replicas and about the stores of the plan. Without either, no query is asked."""
    stores = facts.plan.stores
    logs = [(replica.replica_id,) for replica in replicas]
    process_ids = sorted({(store.process_id,) for store in stores if store.process_id})

    processes = {row.process_id: row for row in facts.select(_PROCESSES, processes=process_ids)}
    writers = list(facts.select(_WRITING_GROUPS, logs=logs))
    memberships = list(facts.select(_MEMBERSHIPS)) if logs else []
    consumption = list(facts.select(_CONSUMPTION)) if logs or stores else []

    well_named = [store for store in stores if has_own_prefix(store, processes)]
    with_stores = {_get_group(store, processes) for store in stores}
    with_members = {row.group_id for row in memberships if row.is_streams}
    inputs = {(row.group_id, topic) for row in consumption for topic in row.topics}
    return ChangelogClues(
        is_redacted=facts.config.redact,
        processes=processes,
        folders=group_rows(well_named, attrgetter("topic")),
        writers=group_rows(writers, attrgetter("copy", "topic")),
        memberships=group_rows(memberships, attrgetter("copy", "group_id")),
        applications=with_stores | with_members,
        inputs=inputs,
        consumed_topics={topic for _, topic in inputs},
        is_transactional={(row.copy, row.group_id): row.is_transactional for row in consumption},
    )


def has_own_prefix(store: StoreFolder, processes: Mapping[str, _Process]) -> bool:
    """Returns false if the topic that was guessed for a store begins with the name of another application."""
    return store.topic_prefix in (None, _get_group(store, processes))


def _get_group(store: StoreFolder, processes: Mapping[str, _Process]) -> str:
    """Returns the `application.id` of a store. The logs come first, because its folder may have been renamed."""
    process = processes.get(store.process_id or "")
    return process.group_id if process else store.application
