"""Replays one partition of `__consumer_offsets` to find the committed offsets that count.

A plain commit counts at once. A transactional one waits for its producer's marker, and then counts only if no more
recent record has been materialised for the same key. A tombstone deletes both the materialised and the pending commits
of its key, as both coordinators do while they run; the old one keeps the pending ones when it loads the log again.
The broker's memory may differ in other ways (KAFKA-17507) until it reloads the log.

A coordinator answers with offsets of groups that exist. A group exists from its own record or its first commit on, and
until its tombstone. One that is deleted while a transactional commit of it waits (KAFKA-19163) has no offset when the
marker has come, until it exists again.

Source: `OffsetMetadataManager.replay`, `replayEndTransactionMarker`, `validateOffsetFetch` and `cleanupExpiredOffsets`,
`GroupMetadataManager.doLoadGroupsAndOffsets`, `GroupMetadata.removeOffsets`.

Tests: `tests/replay/test_offsets.py`, `tests/replay/test_race_boundaries.py`.
"""

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from pipeline.replay.group_history import GroupHistory
from pipeline.replay.ownership import UNKNOWN_OWNER, Key, PartitionOwner, SavedOwners
from pipeline.wire.batch import CONTROL_ABORT as ABORT
from pipeline.wire.batch import CONTROL_COMMIT as COMMIT


class CommitRecord(NamedTuple):
    """One offset commit record; `committed_offset` is None in a tombstone."""

    record_offset: int
    group_id: str
    topic: str
    partition: int
    committed_offset: int | None
    commit_timestamp_ms: int | None
    append_ms: int | None
    leader_epoch: int | None
    is_transactional: bool
    producer_id: int
    producer_epoch: int
    owner: PartitionOwner = UNKNOWN_OWNER


class MarkerRecord(NamedTuple):
    """One transaction marker of the partition; type 0 ABORT, 1 COMMIT, None unreadable."""

    offset: int
    producer_id: int
    type: int | None
    ms: int | None
    leader_epoch: int | None


class CommitOutcome(NamedTuple):
    """What became of a commit record.

    Attributes:
        outcome: `materialised`; `deleted` (a tombstone, or pending when a tombstone of its key came); `superseded` (a
            later commit of the same transaction, or a more recent materialised record, took its place); `aborted`;
            `undecided` (the marker is unreadable); `pending` (no marker); `no_group` (committed, but the group was
            deleted before the marker came and did not come back).
        race_ms: For a producer's first transactional batch after its marker, if one leader stamped both: the time of
            the batch minus that of the last marker. It is negative if that clock went back.
        is_before_marker: Such a batch was requested before the *first* marker that followed the producer's previous
            one (a coordinator that takes over sends markers again), and the clock did not go back.
        marker_offset: The offset of the marker that decided it.
        previous: What was materialised for its key when it was decided, or when the log ended.
    """

    outcome: str
    record: CommitRecord
    race_ms: int | None = None
    is_before_marker: bool = False
    marker_offset: int | None = None
    previous: CommitRecord | None = None


class _MarkersSinceCommit(NamedTuple):
    """The markers since a producer's last transactional commit, and the time of the first batch after them."""

    first: MarkerRecord
    last: MarkerRecord
    batch_ms: int | None = None


class Saved(NamedTuple):
    """One item of the state of an `OffsetsReplay`, of the owners or of the history. Exactly one field is set."""

    materialised: CommitRecord | None = None
    pending: tuple[CommitRecord, int | None, bool] | None = None
    markers: _MarkersSinceCommit | None = None
    deleted_group: tuple[str, list[CommitOutcome]] | None = None
    owners: SavedOwners | None = None
    history: GroupHistory | None = None


def _get_key(record: CommitRecord) -> Key:
    return record.group_id, record.topic, record.partition


class OffsetsReplay:
    """Takes the records of one partition in offset order. Each method returns the commits that it decides.

    Attributes:
        materialised: The commit that counts for each key.
        pending: The waiting commits, with their race, by producer id. The epoch is ignored, as in Kafka.
    """

    def __init__(self) -> None:
        self.materialised: dict[Key, CommitRecord] = {}
        self.pending: dict[int, dict[Key, tuple[CommitRecord, int | None, bool]]] = {}
        self._markers: dict[int, _MarkersSinceCommit] = {}
        self._deleted_groups: dict[str, list[CommitOutcome]] = {}

    def save(self) -> Iterator[Saved]:
        """Yields the state, from which `restore` continues."""
        yield from (Saved(materialised=record) for record in self.materialised.values())
        yield from (Saved(pending=item) for own in self.pending.values() for item in own.values())
        yield from (Saved(markers=markers) for markers in self._markers.values())
        yield from (Saved(deleted_group=group) for group in self._deleted_groups.items())

    def restore(self, state: Iterable[Saved]) -> None:
        """Takes what `save` has yielded, in any order."""
        for materialised, pending, markers, deleted_group, *_ in state:
            if materialised:
                self.materialised[_get_key(materialised)] = materialised
            elif pending:
                self.pending.setdefault(pending[0].producer_id, {})[_get_key(pending[0])] = pending
            elif markers:
                self._markers[markers.first.producer_id] = markers
            elif deleted_group:
                self._deleted_groups[deleted_group[0]] = deleted_group[1]

    def list_unsettled_groups(self) -> set[str]:
        """Returns the groups that are deleted, or have a commit that waits for a marker."""
        waiting = {group_id for own in self.pending.values() for group_id, _, _ in own}
        return waiting | self._deleted_groups.keys()

    def apply_group(self, group_id: str, *, is_tombstone: bool) -> list[CommitOutcome]:
        """Takes a group's own record. What was committed while the group was deleted counts when it exists again."""
        if is_tombstone:
            self._deleted_groups.setdefault(group_id, [])
            return []
        return self._deleted_groups.pop(group_id, [])

    def apply_commit(self, record: CommitRecord) -> list[CommitOutcome]:
        """Takes a commit or its tombstone."""
        key = _get_key(record)
        if record.committed_offset is None:
            dropped = (pending.pop(key) for pending in self.pending.values() if key in pending)
            tombstone = CommitOutcome("deleted", record, previous=self.materialised.pop(key, None))
            return [tombstone, *(CommitOutcome("deleted", *commit) for commit in dropped)]
        decided = self._deleted_groups.pop(record.group_id, [])
        if record.is_transactional:
            pending = self.pending.setdefault(record.producer_id, {})
            if key in pending:
                decided.append(CommitOutcome("superseded", *pending[key]))
            pending[key] = (record, *self._measure_race(record))
        else:
            decided.append(
                CommitOutcome("materialised", record, previous=self.materialised.get(key))
            )
            self.materialised[key] = record
        return decided

    def _measure_race(self, record: CommitRecord) -> tuple[int | None, bool]:
        """Returns `race_ms` and `is_before_marker` of a transactional commit."""
        append_ms = record.append_ms
        commit_ms = record.commit_timestamp_ms
        if record.producer_id not in self._markers or append_ms is None:
            return None, False
        first, last, batch_ms = self._markers[record.producer_id]
        if batch_ms is None:
            self._markers[record.producer_id] = _MarkersSinceCommit(first, last, append_ms)
        is_first_batch = batch_ms in (None, append_ms)
        if not is_first_batch or last.ms is None or last.leader_epoch != record.leader_epoch:
            return None, False
        if abs(append_ms - last.ms) >> 63:
            # One of them is no time, and no column could hold the difference.
            return None, False
        if first.leader_epoch != record.leader_epoch or first.ms is None or commit_ms is None:
            return append_ms - last.ms, False
        return append_ms - last.ms, commit_ms < first.ms <= append_ms

    def apply_marker(self, marker: MarkerRecord) -> list[CommitOutcome]:
        """Takes a marker. An unreadable one leaves the outcome of its commits open."""
        earlier = self._markers.get(marker.producer_id)
        first = earlier.first if earlier and earlier.batch_ms is None else marker
        self._markers[marker.producer_id] = _MarkersSinceCommit(first, marker)
        pending = self.pending.pop(marker.producer_id, {})
        if marker.type != COMMIT:
            outcome = "aborted" if marker.type == ABORT else "undecided"
            return [CommitOutcome(outcome, *commit, marker.offset) for commit in pending.values()]
        decided: list[CommitOutcome] = []
        for key, commit in pending.items():
            record = commit[0]
            previous = self.materialised.get(key)
            outcome = "superseded"
            if previous is None or previous.record_offset <= record.record_offset:
                self.materialised[key] = record
                outcome = "materialised"
            outcomes = self._deleted_groups.get(record.group_id, decided)
            outcomes.append(CommitOutcome(outcome, *commit, marker.offset, previous))
        return decided

    def list_unsettled(self) -> list[CommitOutcome]:
        """Returns what was committed for groups that do not exist at the end of the log, and what is still pending."""
        return [
            commit._replace(outcome="no_group") if self._is_materialised(commit.record) else commit
            for commits in self._deleted_groups.values()
            for commit in commits
        ] + [
            CommitOutcome("pending", *commit, previous=self.materialised.get(key))
            for pending in self.pending.values()
            for key, commit in pending.items()
        ]

    def _is_materialised(self, record: CommitRecord) -> bool:
        return self.materialised.get(_get_key(record)) == record
