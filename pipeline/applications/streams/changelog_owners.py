"""Decides which changelogs and stores belong to which Kafka Streams application.

Kafka Streams names a changelog `APPLICATION-STORE-changelog`, but any topic may have such a name, and both parts may
contain dashes. `shop-paid-orders-changelog` can belong to `shop`, to `shop-paid`, or to neither. So the name decides
only what the logs and the state directories leave open.

`find_changelog_owners` takes three steps:

1. `read_clues` (`changelog_clues.py`) collects what the logs and the state directories say.
2. `_find_owner` chooses the owner of each topic.
3. `_correct_store` takes from each store a topic that is not its changelog.

For example, the applications `shop` and `shop-paid` exist, and the topic above holds records:

| The input also shows that                                       | Owner       | Evidence         |
|-----------------------------------------------------------------|-------------|------------------|
| (nothing)                                                       | `shop-paid` | `LONGEST_NAME`   |
| a producer of `shop` writes the topic                           | `shop`      | `ONLY_CANDIDATE` |
| `shop-paid` uses transactions, but the records are in none      | `shop`      | `ONLY_CANDIDATE` |
| the topology of `shop` lists the topic                          | `shop`      | `LISTED`         |
| only a producer of an ordinary consumer group writes the topic  | none        |                  |

Tests: `tests/applications/streams/test_changelog_rules.py`.
"""

from collections.abc import Collection, Mapping
from enum import Enum, auto
from operator import attrgetter
from typing import NamedTuple

from pipeline.applications.streams.changelog_clues import (
    ChangelogClues,
    WritingGroup,
    has_own_prefix,
    read_clues,
)
from pipeline.bronze.coverage.replicas.replica_facts import ReplicaFacts
from pipeline.bronze.inputs.store_folder import CHANGELOG_SUFFIX, StoreFolder
from pipeline.model.grouping import group_rows
from pipeline.replay.application import identify_application
from pipeline.silver.facts import Facts
from schemas.streams import NOT_CHECKED, StoreStatus


class OwnerEvidence(Enum):
    """Why a topic counts as a changelog of an application."""

    LISTED = auto()
    """The group's topology lists it, or one of the application's stores has its name."""
    ONLY_CANDIDATE = auto()
    """It can belong to no other application, but it may be an ordinary topic."""
    LONGEST_NAME = auto()
    """Several applications fit."""


class ChangelogOwner(NamedTuple):
    group_id: str
    evidence: OwnerEvidence


class ChangelogOwners(NamedTuple):
    """The owners of some topics, and of the stores of the plan.

    Attributes:
        clues: What they were derived from.
        by_topic: By copy and topic. None means that no known application has the topic as a changelog.
        stores: The stores of the plan. None of them has the changelog of another application as its topic.
    """

    clues: ChangelogClues
    by_topic: Mapping[tuple[int, str], ChangelogOwner | None]
    stores: list[StoreFolder]


def find_changelog_owners(facts: Facts, replicas: Collection[ReplicaFacts]) -> ChangelogOwners:
    """Takes the replicas that are named like changelogs, and returns the owners of their topics and of all stores."""
    clues = read_clues(facts, replicas)

    filled_ids = {row.replica_id for row in facts.segments if row.record_count > row.marker_count}
    by_topic = {}
    for (copy, topic), of_topic in group_rows(replicas, attrgetter("copy", "topic")).items():
        has_records = any(replica.replica_id in filled_ids for replica in of_topic)
        by_topic[copy, topic] = _find_owner(clues, copy, topic, has_records=has_records)

    owned = {(owner.group_id, topic) for (_, topic), owner in by_topic.items() if owner}
    copied_topics = {replica.topic for replica in replicas}
    stores = [_correct_store(clues, store, owned, copied_topics) for store in facts.plan.stores]
    return ChangelogOwners(clues, by_topic, [store for store in stores if store is not None])


def _find_owner(
    clues: ChangelogClues, copy: int, topic: str, *, has_records: bool
) -> ChangelogOwner | None:
    """Takes a topic, and returns the application whose changelog it is, or None."""
    # The candidates are the applications that write the topic. Only if there is none does the name count.
    writers = [row for row in clues.writers[copy, topic] if row.group_id or row.transactional_id]
    writing = _list_writing_applications(clues, topic, writers)
    candidates = writing or _list_fitting_applications(clues, topic)

    if listing := _select_listing(clues, copy, topic, candidates):
        return ChangelogOwner(min(listing), OwnerEvidence.LISTED)

    # The name alone is not enough if someone else writes the topic, or if the name is a pseudonym.
    # A store without an offset may have no changelog, so it cannot choose among applications.
    with_store = {clues.get_group(store) for store in clues.folders[topic]}
    needs_store = not writing and (bool(writers) or clues.is_redacted)
    if needs_store:
        candidates = candidates & with_store
    candidates = _drop_unlikely(clues, copy, topic, candidates, has_records=has_records)
    if not candidates:
        return None

    group = max(sorted(candidates), key=len)
    if len(candidates) > 1:
        return ChangelogOwner(group, OwnerEvidence.LONGEST_NAME)
    if group in with_store and group in writing:
        return ChangelogOwner(group, OwnerEvidence.LISTED)
    return ChangelogOwner(group, OwnerEvidence.ONLY_CANDIDATE)


def _list_writing_applications(
    clues: ChangelogClues, topic: str, writers: list[WritingGroup]
) -> set[str]:
    """Returns the applications of some writers after which the topic may be named."""
    groups = (_identify_writer(clues, writer) for writer in writers)
    return {group for group in groups if group and _fits(clues, topic, group)}


def _identify_writer(clues: ChangelogClues, writer: WritingGroup) -> str | None:
    """Returns its Kafka Streams application. The form of the id counts only if the logs show no member."""
    guess = identify_application(writer.transactional_id or "")
    hint = guess.name if guess.framework.is_streams else None
    group = writer.group_id or hint
    is_hinted = group == hint and not clues.memberships[writer.copy, group]
    return group if group in clues.applications or is_hinted else None


def _list_fitting_applications(clues: ChangelogClues, topic: str) -> set[str]:
    """Returns the applications after which the topic may be named, unless it is their input."""
    return {
        group
        for group in clues.applications
        if _fits(clues, topic, group) and (group, topic) not in clues.inputs
    }


def _fits(clues: ChangelogClues, topic: str, group: str) -> bool:
    """Returns whether a topic may be named after an application."""
    if clues.is_redacted:
        return True  # The pseudonym of a topic does not begin with that of its application.
    if topic.removesuffix(CHANGELOG_SUFFIX).startswith(f"{group}-"):
        return True
    return any(
        store.has_named_topology and clues.get_group(store) == group
        for store in clues.folders[topic]
    )


def _select_listing(clues: ChangelogClues, copy: int, topic: str, candidates: set[str]) -> set[str]:
    """Returns the candidates that list the topic in their topology, or in the checkpoint of a store."""
    by_checkpoint = {
        clues.get_group(store) for store in clues.folders[topic] if store.offset is not None
    }
    by_topology = {
        group for group in candidates if topic in (clues.list_topology(copy, group) or ())
    }
    return (by_checkpoint & candidates) | by_topology


def _drop_unlikely(
    clues: ChangelogClues, copy: int, topic: str, candidates: set[str], *, has_records: bool
) -> set[str]:
    """Takes candidates that do not list the topic, and returns those that can still own it.

    A known topology would list the topic, and an application with transactions would write it in them.
    """
    candidates = {group for group in candidates if clues.list_topology(copy, group) is None}
    has_only_plain_records = has_records and not clues.writers[copy, topic]
    if not has_only_plain_records:
        return candidates
    plain = {group for group in candidates if not clues.commits_in_transactions(copy, group)}
    return plain or candidates


def _correct_store(
    clues: ChangelogClues, store: StoreFolder, owned: set[tuple[str, str]], copied_topics: set[str]
) -> StoreFolder | None:
    """Takes a store as its directory shows it, and returns it as the logs show it, or None if it is no store.

    A directory alone does not show whether a topic in its checkpoint is a changelog or a source topic.

    Args:
        owned: The applications, each with a topic that is its changelog.
        copied_topics: The topics whose owner was looked for.
    """
    if store.topic is None or store.process_id not in clues.processes:
        return store
    group = clues.get_group(store)
    is_input = (group, store.topic) in clues.inputs
    if store.is_absent:
        return None if is_input else store
    if store.status in NOT_CHECKED:
        return store
    is_misnamed = not has_own_prefix(store, clues.processes)
    if (group, store.topic) in owned:
        # If it is misnamed, the topic belongs to another store of the application, whose folder the copy lacks.
        return store._replace(status=StoreStatus.HALF_COPIED) if is_misnamed else store
    if not (is_input or is_misnamed or store.topic in copied_topics):
        return store
    is_source = store.offset is not None or store.status is StoreStatus.SOURCE_TOPIC
    status = StoreStatus.SOURCE_TOPIC if is_source else StoreStatus.NO_CHANGELOG
    return store._replace(topic=None, offset=None, status=status)
