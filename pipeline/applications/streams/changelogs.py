"""Makes the rows of `silver.changelog`: whether each changelog can still rebuild its store."""

from functools import cached_property
from operator import attrgetter
from typing import NamedTuple

from pipeline.applications.streams.changelog_owners import (
    ChangelogOwner,
    OwnerEvidence,
    find_changelog_owners,
)
from pipeline.applications.streams.changelog_settings import (
    CLEANUP_POLICY,
    KEY_VALUE_KINDS,
    TopicHistory,
    decide_kind,
    list_inherited,
)
from pipeline.bronze.coverage.fetches.fetched_state import build_fetched_states
from pipeline.bronze.coverage.files.clean_stops import group_into_logs
from pipeline.bronze.coverage.replicas.replica_facts import ReplicaFacts, has_gap
from pipeline.bronze.inputs.inventory import LOG
from pipeline.bronze.inputs.store_folder import CHANGELOG_SUFFIX, StoreFolder
from pipeline.model.grouping import group_rows
from pipeline.model.query import Query, Span
from pipeline.replay.cluster_history import ClusterHistory
from pipeline.silver.facts import Facts
from schemas.codes import ControlType
from schemas.streams import ChangelogStatus, StoreKind


class ChangelogRow(NamedTuple):
    """A row of `silver.changelog`."""

    copy: int
    group_id: str | None
    store: str | None
    topic: str
    partition: int
    store_kind: str
    log_start_offset: int
    log_end_offset: int
    restore_bytes: int | None
    cleanup_policy: str | None
    unsafe_settings: list[str]
    status: str
    recreated_ms: int | None
    has_unread_aborts: bool
    abort_offset: int | None = None
    abort_ms: int | None = None
    rewritten_key_count: int | None = None
    changed_key_count: int | None = None
    is_end_repeated: bool | None = None
    is_confirmed: bool | None = None
    deletion: str | None = None


class Changelog(NamedTuple):
    """A row, and what the check of a store needs to know of the replayed replica.

    Attributes:
        is_read_whole: The copy has every batch from the log start to the end.
        is_transactional: Its last batch belongs to a transaction.
        first_abort_offset: The first offset of the first aborted transaction that a committed one follows.
    """

    row: ChangelogRow
    replica: ReplicaFacts
    is_read_whole: bool
    has_payloads: bool
    is_transactional: bool
    first_abort_offset: int | None


class _Writers(NamedTuple):
    replica_id: int
    last_offset: int
    first_abort_offset: int | None
    last_commit_offset: int | None


_WRITERS = Query(
    _Writers,
    f"""SELECT replica_id,
        max(coalesce(marker_offset, last_offset)) AS last_offset,
        min(first_offset) FILTER (WHERE marker_type = {ControlType.ABORT:d}) AS first_abort_offset,
        max(first_offset) FILTER (WHERE marker_type = {ControlType.COMMIT:d}) AS last_commit_offset
    FROM {{partition_txn}} LEFT SEMI JOIN {{logs}} USING (replica_id)
    WHERE :logs AND is_transactional AND record_count > 0 GROUP BY replica_id""",
    needs=("logs", "partition_txn"),
    inputs={"logs": "replica_id bigint"},
    span=Span.NIGHTS,
)


class _Continued(NamedTuple):
    copy: int
    changelog: str


_CONTINUED = Query(
    _Continued,
    """SELECT copy, changelog
    FROM (
        SELECT copy, group_id, append_ms,
            committed_offset IS NULL OR committed_offset < previous_committed_offset
                OR (NOT is_transactional AND coalesce(group_member_count, 0) = 0) AS is_reset
        FROM {committed_offset} WHERE outcome NOT IN ('aborted', 'pending', 'undecided')
    ) JOIN {deletions} USING (copy, group_id)
    GROUP BY copy, changelog
    HAVING max(append_ms) FILTER (WHERE is_reset IS NOT TRUE AND append_ms < deleted_ms)
        > coalesce(max(append_ms) FILTER (WHERE is_reset), 0)""",
    needs=("deletions", "committed_offset"),
    inputs={"deletions": "copy int, group_id string, changelog string, deleted_ms bigint"},
    span=Span.NIGHTS,
)
"""The changelogs whose group had consumed input before the deletion, and has not been reset since."""


class _Bytes(NamedTuple):
    replica_id: int
    start_offset: int
    size_bytes: int


_BYTES = Query(
    _Bytes,
    """SELECT /*+ BROADCAST(starts) */ replica_id, start_offset, sum(size_bytes) AS size_bytes
    FROM {batch} JOIN {starts} AS starts USING (replica_id)
    WHERE :starts AND last_offset >= start_offset GROUP BY replica_id, start_offset""",
    needs=("starts",),
    inputs={"starts": "replica_id bigint, start_offset bigint"},
    span=Span.NIGHTS,
)


class Changelogs:
    """The changelogs of a run. Without any, no query is asked."""

    def __init__(self, facts: Facts) -> None:
        self._facts = facts
        self._replicas = [
            replica
            for replica in facts.replicas
            if replica.is_replayed and replica.topic.endswith(CHANGELOG_SUFFIX)
        ]
        self.owners = find_changelog_owners(facts, self._replicas)
        self._stores = group_rows(self.owners.stores, attrgetter("topic"))
        logs = [(replica.replica_id,) for replica in self._replicas]
        self._writers = {row.replica_id: row for row in facts.select(_WRITERS, logs=logs)}
        self._sizes = self._measure_sizes()

    def describe(self) -> list[Changelog]:
        """Returns all of them."""
        if not self._replicas:
            return []
        facts = self._facts
        ids = {replica.replica_id for replica in self._replicas}
        folders = {row.replica_id: row for row in facts.plan.replicas if row.replica_id in ids}
        flawed = {
            (piece.log_dir_path, piece.topic, piece.partition) for piece in facts.missing_pieces
        }
        continued = set(facts.select(_CONTINUED, deletions=self._list_deletions()))
        logs = group_into_logs(row for row in facts.segments if row.replica_id in ids)
        changelogs = []
        for replica in self._replicas:
            folder = folders[replica.replica_id]
            writers = self._writers.get(replica.replica_id)
            is_read_whole = (
                folder.source == LOG
                and (replica.log_dir, replica.topic, replica.partition) not in flawed
                and not (replica.is_damaged or replica.may_end_early)
                and not facts.copied_logs[replica.replica_id].lacks_start
                and not has_gap(
                    logs[replica.replica_id],
                    max(self._get_start(replica), replica.cleaner_offset or 0),
                )
            )
            row = self._build_row(
                replica, is_read_whole, (replica.copy, replica.topic) in continued
            )
            first_abort = _find_first_abort(writers) if row.group_id else None
            changelogs.append(
                Changelog(
                    row=row._replace(has_unread_aborts=first_abort is not None),
                    replica=replica,
                    is_read_whole=is_read_whole,
                    has_payloads=folder.has_payloads,
                    is_transactional=writers is not None
                    and writers.last_offset + 1 >= replica.log_end_offset,
                    first_abort_offset=first_abort,
                )
            )
        return changelogs

    def count_bytes(self, replica_id: int, start_offset: int) -> int:
        """Returns the bytes that a restore reads from the log start, or from the offset after that of a store."""
        return self._sizes.get((replica_id, start_offset), 0)

    def _measure_sizes(self) -> dict[tuple[int, int], int]:
        starts = {(replica.replica_id, self._get_start(replica)) for replica in self._replicas}
        starts |= {
            (replica.replica_id, store.offset + 1)
            for replica in self._replicas
            for store in self._stores.get(replica.topic, ())
            if store.offset is not None
            and store.partition == replica.partition
            and store.offset < replica.log_end_offset
        }
        rows = self._facts.select(_BYTES, starts=sorted(starts))
        return {(row.replica_id, row.start_offset): row.size_bytes for row in rows}

    def _build_row(
        self, replica: ReplicaFacts, is_read_whole: bool, has_continued: bool
    ) -> ChangelogRow:
        key = (replica.copy, replica.topic)
        start = self._get_start(replica)
        history = self._topics[key]
        owner = self.owners.by_topic[key]
        is_confirmed = owner is not None and _is_confirmed(owner, history)
        group = owner.group_id if owner else None
        stores = [
            row for row in self._stores[replica.topic] if self.owners.clues.get_group(row) == group
        ]
        is_plausible = is_confirmed or stores or history.infer_kind() is StoreKind.KEY_VALUE
        if replica.topic in self.owners.clues.consumed_topics and not is_plausible:
            group = None  # A restore commits no offsets, so this looks like an ordinary topic.
        store = _name_store(replica.topic, group, stores)
        kind = decide_kind(history, store, stores)
        if group is None:
            status = ChangelogStatus.UNKNOWN_APPLICATION
        elif start:
            status = _classify_moved_start(kind)
        elif has_continued:
            status = ChangelogStatus.RECREATED
        else:
            status = ChangelogStatus.WHOLE if is_read_whole else ChangelogStatus.INCOMPLETE
        return ChangelogRow(
            copy=replica.copy,
            group_id=group,
            store=store,
            topic=replica.topic,
            partition=replica.partition,
            store_kind=kind,
            log_start_offset=start,
            log_end_offset=replica.log_end_offset,
            restore_bytes=self.count_bytes(replica.replica_id, start) if is_read_whole else None,
            cleanup_policy=history.settings.get(CLEANUP_POLICY),
            unsafe_settings=history.list_unsafe_settings(kind) if group else [],
            status=status,
            recreated_ms=self._deleted_ms.get(key),
            has_unread_aborts=False,
            is_confirmed=is_confirmed,
            deletion=history.classify_deletion(start),
        )

    def _get_start(self, replica: ReplicaFacts) -> int:
        return self._facts.copied_logs[replica.replica_id].deleted_below

    @cached_property
    def _histories(self) -> dict[int, ClusterHistory]:
        return build_fetched_states(self._facts.plan) | self._facts.plan.histories

    @cached_property
    def _topics(self) -> dict[tuple[int, str], TopicHistory]:
        settings = {
            copy: group_rows(history.settings, attrgetter("topic"))
            for copy, history in self._histories.items()
        }
        plan = self._facts.plan
        fetches = {
            copy: [folder.fetch for folder in plan.log_dirs if folder.fetch and folder.copy == copy]
            for copy in self._histories.keys() - plan.histories.keys()
        }
        return {
            (copy, topic): TopicHistory(
                self._histories.get(copy, ClusterHistory()),
                topic,
                settings[copy][topic] if copy in settings else [],
                list_inherited(topic, fetches[copy]) if copy in fetches else (),
            )
            for copy, topic in {(replica.copy, replica.topic) for replica in self._replicas}
        }

    @cached_property
    def _deleted_ms(self) -> dict[tuple[int, str], int]:
        """When the last earlier topic of each name was deleted."""
        return {
            (copy, topic.topic): topic.deleted_ms
            for copy, history in self._histories.items()
            for topic in history.topics
            if topic.deleted_ms is not None and topic.topic in history.live_topics
        }

    def _list_deletions(self) -> list[tuple[int, str, str, int]]:
        return [
            (copy, owner.group_id, topic, self._deleted_ms[copy, topic])
            for (copy, topic), owner in self.owners.by_topic.items()
            if owner and (copy, topic) in self._deleted_ms
        ]


def _name_store(topic: str, group: str | None, folders: list[StoreFolder]) -> str | None:
    """Takes the name from a state directory, or else from `APPLICATION-STORE-changelog`."""
    store = folders[0].store if folders else None
    if not store and group and topic.startswith(f"{group}-"):
        return topic[len(group) + 1 : -len(CHANGELOG_SUFFIX)]
    return store


def _classify_moved_start(kind: StoreKind | None) -> ChangelogStatus:
    """Says what it means for a kind of store that its changelog no longer starts at offset 0."""
    if kind in KEY_VALUE_KINDS:
        return ChangelogStatus.TRIMMED
    return ChangelogStatus.EXPIRING if kind is StoreKind.SEGMENTED else ChangelogStatus.START_MOVED


def _is_confirmed(owner: ChangelogOwner, history: TopicHistory) -> bool:
    if owner.evidence is OwnerEvidence.ONLY_CANDIDATE:
        return history.has_streams_settings
    return owner.evidence is OwnerEvidence.LISTED


def _find_first_abort(writers: _Writers | None) -> int | None:
    if writers is None or writers.first_abort_offset is None:
        return None
    is_followed = (writers.last_commit_offset or 0) > writers.first_abort_offset
    return writers.first_abort_offset if is_followed else None
