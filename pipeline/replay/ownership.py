"""Follows which member of a group owns which partition, along one partition of `__consumer_offsets`.

An offset commit names no member. Its owner follows from the group records before it, so a missing record can make an
owner wrong. Every offset of the log holds a record or a marker, which means that each missing record shows as a gap.

* After a gap that the cleaner did not make, everything that was known is forgotten.
* The cleaner removes a record only in favour of a later one with the same key. That one may come after the commit, so
  after its gap only the newer records count at first. When two commits with the same key follow, the cleaner has not
  reached the second one. From there on, the last record of each key is certainly there, and all records count again.

Source: `GroupMetadataManager.replay`, `CurrentAssignmentBuilder`, `Cleaner.shouldRetainRecord`.

Tests: `tests/replay/test_ownership.py`, `tests/replay/test_steady_groups.py`.
"""

from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping
from typing import NamedTuple

from pipeline.wire.internal_topics.group_members import Assignment, Member, Subtopology
from schemas.codes import GroupProtocol, GroupRecordType, Ownership

Key = tuple[str, str, int]
"""A group, a topic and a partition."""

_BEFORE_LOG, _NEVER = -1, -2
"""In place of the offset of a record: no group has members before the log begins, and what is `_NEVER` known."""
_PROTOCOLS: dict[int, GroupProtocol] = {
    GroupRecordType.CLASSIC_GROUP: GroupProtocol.CLASSIC,
    GroupRecordType.CONSUMER_GROUP: GroupProtocol.CONSUMER,
    GroupRecordType.CONSUMER_ASSIGNMENT: GroupProtocol.CONSUMER,
    GroupRecordType.STREAMS_GROUP: GroupProtocol.STREAMS,
    GroupRecordType.STREAMS_MEMBER: GroupProtocol.STREAMS,
    GroupRecordType.STREAMS_ASSIGNMENT: GroupProtocol.STREAMS,
    GroupRecordType.STREAMS_TOPOLOGY: GroupProtocol.STREAMS,
}
_ASSIGNMENTS = (GroupRecordType.CONSUMER_ASSIGNMENT, GroupRecordType.STREAMS_ASSIGNMENT)


class PartitionOwner(NamedTuple):
    """The owner columns of `silver.committed_offset`."""

    ownership: str = Ownership.UNKNOWN.value
    owner_member_id: str | None = None
    owner_process_id: str | None = None
    group_protocol: str | None = None
    group_member_count: int | None = None


UNKNOWN_OWNER = PartitionOwner()


class GroupChange(NamedTuple):
    """The columns of `bronze.group_metadata` that decide who owns what."""

    base_offset: int
    record_type: int
    group_id: str | None
    member_id: str | None = None
    value_version: int | None = None
    member_count: int | None = None
    members: tuple[Member, ...] | None = None
    subtopologies: tuple[Subtopology, ...] | None = None


class OffsetsLog(NamedTuple):
    """What the replay has to know about the log and its cluster.

    Attributes:
        cleaned_offset: Gaps up to this offset were made by the cleaner. It is 0 if records may be missing otherwise.
        has_group_records: False for an export, from which they may have been left out without a gap.
        topic_ids: The ids that each topic has had.
        bounds: The offsets that each copied partition holds.
        whole_offset: No record is missing from this offset on.
        until_ms: The copy has all commits up to this time. It is 0 if the copy may lack the end of the log.
    """

    cleaned_offset: int = 0
    has_group_records: bool = True
    topic_ids: Mapping[str, Collection[str]] = {}
    bounds: Mapping[tuple[str, int], range] = {}
    whole_offset: int = 0
    until_ms: int = 0


class _SavedGroup(NamedTuple):
    group_id: str
    protocol: GroupProtocol | None
    listed_offset: int
    unnamed_count: int
    assignments: dict[str, tuple[int, Assignment | None]]
    process_ids: dict[str, str | None]
    topology: tuple[int, tuple[Subtopology, ...]]


class _Position(NamedTuple):
    next_offset: int
    trusted_offset: int
    unseen_offset: int


class SavedOwners(NamedTuple):
    """One item of the state of an `OwnerReplay`. Exactly one field is set."""

    position: _Position | None = None
    group: _SavedGroup | None = None
    key_since_gap: Key | None = None


class _Group:
    """One group. Each fact has the offset of the record that states it.

    Attributes:
        listed_offset: All members were known at this offset.
        unnamed_count: The members of a classic group whose record does not show who they are.
        holders: The members by partition number and by the topic, topic id or subtopology that their assignment names.
        name_counts: How often the assignments hold each of these names. None counts the unknown assignments.
    """

    def __init__(self, protocol: GroupProtocol | None, listed_offset: int) -> None:
        self.protocol = protocol
        self.listed_offset = listed_offset
        self.unnamed_count = 0
        self.assignments: dict[str, tuple[int, Assignment | None]] = {}
        self.process_ids: dict[str, str | None] = {}
        self.topology: tuple[int, tuple[Subtopology, ...]] = (_NEVER, ())
        self.holders: dict[tuple[str | None, int], set[str]] = defaultdict(set)
        self.name_counts: Counter[str | None] = Counter()

    @property
    def member_count(self) -> int:
        return len(self.assignments) + self.unnamed_count

    def assign(self, member_id: str, offset: int, assignment: Assignment | None) -> None:
        self.remove(member_id)
        self.assignments[member_id] = offset, assignment
        for place in _list_places(assignment):
            self.holders[place].add(member_id)
            self.name_counts[place[0]] += 1

    def remove(self, member_id: str) -> None:
        for place in _list_places(self.assignments.pop(member_id, (_NEVER, ()))[1]):
            self.holders[place].discard(member_id)
            self.name_counts[place[0]] -= 1


def _list_places(assignment: Assignment | None) -> list[tuple[str | None, int]]:
    if assignment is None:
        return [(None, -1)]
    return [
        (assigned.topic or assigned.topic_id or assigned.subtopology_id, partition)
        for assigned in assignment
        for partition in assigned.partitions
    ]


class OwnerReplay:
    """Takes the group records and the gaps of one log in offset order, and answers for the commits between them.

    Attributes:
        next_offset: The caller keeps it behind the last record or marker, and calls `skip_to` if another one follows.
        loss_count: How often it has had to forget everything.
    """

    def __init__(self, log: OffsetsLog) -> None:
        self._log = log
        self.next_offset = 0
        self.loss_count = 0
        self._topics = {id_: topic for topic, ids in log.topic_ids.items() for id_ in ids}
        self._groups: dict[str, _Group] = {}
        self._trusted_offset = _BEFORE_LOG  # Earlier records do not count.
        # The `listed_offset` of a group that has had no record.
        self._unseen_offset = _BEFORE_LOG if log.has_group_records else _NEVER
        self._keys_since_gap: set[Key] = set()
        self._answers: dict[str, dict[tuple[str, int], PartitionOwner]] = defaultdict(dict)

    def save(self) -> Iterator[SavedOwners]:
        """Yields the state, from which `restore` continues."""
        yield SavedOwners(_Position(self.next_offset, self._trusted_offset, self._unseen_offset))
        yield from (SavedOwners(key_since_gap=key) for key in self._keys_since_gap)
        for group_id, group in self._groups.items():
            facts = (getattr(group, name) for name in _SavedGroup._fields if name != "group_id")
            yield SavedOwners(group=_SavedGroup(group_id, *facts))

    def restore(self, state: Iterable[SavedOwners]) -> None:
        """Takes what `save` has yielded, in any order."""
        for position, saved, key_since_gap in state:
            if position:
                self.next_offset, self._trusted_offset, self._unseen_offset = position
            elif key_since_gap:
                self._keys_since_gap.add(key_since_gap)
            elif saved:
                group = self._groups[saved.group_id] = _Group(saved.protocol, saved.listed_offset)
                group.unnamed_count = saved.unnamed_count
                group.topology = saved.topology
                group.process_ids.update(saved.process_ids)
                for member_id, (offset, assignment) in saved.assignments.items():
                    group.assign(member_id, offset, assignment)

    def skip_to(self, offset: int) -> None:
        """Takes a gap that ends before this offset."""
        if offset > self._log.cleaned_offset:
            self._forget()
        else:
            self._trusted_offset = offset
            self._keys_since_gap.clear()
            self._answers.clear()

    @property
    def has_last_records(self) -> bool:
        """Whether the last record of each key was read, so that a key without one has no value."""
        return self._unseen_offset != _NEVER

    def are_groups_independent(self, changes: Iterable[GroupChange]) -> bool:
        """Whether only a group's own records can change its owners, during these changes and until the next gap."""
        return self._trusted_offset == _BEFORE_LOG and all(
            change.group_id is not None for change in changes
        )

    def list_assignments(
        self, change: GroupChange, earlier_members: Collection[str]
    ) -> dict[str, list[tuple[str, int]] | None]:
        """Returns the partitions of the members that an applied change can affect, and None for those that left."""
        group = self._groups.get(change.group_id or "") or _Group(None, _NEVER)
        if change.record_type in _ASSIGNMENTS:
            members = [change.member_id or ""]
        elif change.record_type in (
            GroupRecordType.CLASSIC_GROUP,
            GroupRecordType.STREAMS_TOPOLOGY,
        ):
            members = sorted({*earlier_members, *group.assignments})
        else:
            return {}
        return {
            member_id: [
                (topic, partition)
                for name, partition in _list_places(group.assignments[member_id][1])
                if name
                for topic in self._list_topics(group, name)
            ]
            if member_id in group.assignments
            else None
            for member_id in members
        }

    def _list_topics(self, group: _Group, name: str) -> Collection[str]:
        """The reverse of `_list_names`."""
        if group.protocol is GroupProtocol.CONSUMER:
            return [self._topics[name]] if name in self._topics else ()
        if group.protocol is GroupProtocol.STREAMS:
            return next((sources for id_, sources in group.topology[1] if id_ == name), ())
        return (name,)

    def _forget(self) -> None:
        self.loss_count += 1
        self._groups.clear()
        self._answers.clear()
        self._keys_since_gap.clear()
        self._trusted_offset = _BEFORE_LOG
        self._unseen_offset = _NEVER

    def apply_change(self, change: GroupChange) -> None:
        """Takes a record that is not a commit."""
        protocol = _PROTOCOLS.get(change.record_type)
        if protocol is None:
            return
        if change.group_id is None:  # Its version is too new to tell which group has changed.
            self._forget()
            return
        self._answers.pop(change.group_id, None)
        group = self._groups.get(change.group_id) or _Group(None, self._unseen_offset)
        if change.value_version is None:
            if group.protocol in (None, protocol):
                self._apply_tombstone(change.group_id, group, change)
            return
        if protocol is GroupProtocol.CLASSIC:
            group = _Group(protocol, change.base_offset)
            if change.members is None and change.member_count is None:
                group.listed_offset = _NEVER
            group.unnamed_count = 0 if change.members else change.member_count or 0
        elif group.protocol is not protocol:
            group = _Group(protocol, _NEVER if group.member_count else group.listed_offset)
        self._groups[change.group_id] = group
        _apply_value(group, change)

    def _apply_tombstone(self, group_id: str, group: _Group, change: GroupChange) -> None:
        if change.record_type == GroupRecordType.STREAMS_TOPOLOGY:
            group.topology = (_NEVER, ())
        elif change.record_type == GroupRecordType.STREAMS_MEMBER:
            group.process_ids.pop(change.member_id or "", None)
        elif change.record_type in _ASSIGNMENTS:
            group.remove(change.member_id or "")
        elif self._unseen_offset >= self._trusted_offset:
            self._groups.pop(group_id, None)
        else:
            self._groups[group_id] = _Group(None, change.base_offset)

    def find_owner(self, offset: int, group_id: str, topic: str, partition: int) -> PartitionOwner:
        """Takes a commit, and returns who owns its partition."""
        if self._trusted_offset != _BEFORE_LOG and offset >= self._log.cleaned_offset:
            self._note_key((group_id, topic, partition))
        answers = self._answers[group_id]
        owner = answers.get((topic, partition))
        if owner is None:
            group = self._groups.get(group_id) or _Group(None, self._unseen_offset)
            owner = answers[topic, partition] = self._decide_owner(group, topic, partition)
        return owner

    def _note_key(self, key: Key) -> None:
        if key in self._keys_since_gap:
            self._trusted_offset = _BEFORE_LOG
            self._keys_since_gap.clear()
            self._answers.clear()
        else:
            self._keys_since_gap.add(key)

    def _decide_owner(self, group: _Group, topic: str, partition: int) -> PartitionOwner:
        is_listed = group.listed_offset >= self._trusted_offset
        protocol = group.protocol.value if group.protocol else None
        count = group.member_count if is_listed else None
        names = self._list_names(group, topic)
        holders = {member for name in names for member in group.holders.get((name, partition), ())}
        if len(holders) == 1:
            (member_id,) = holders
            if group.assignments[member_id][0] >= self._trusted_offset:
                process_id = group.process_ids.get(member_id)
                return PartitionOwner(Ownership.OWNED.value, member_id, process_id, protocol, count)
        is_unowned = count == 0 or (
            is_listed and bool(names) and not holders and self._is_understood(group)
        )
        ownership = Ownership.UNOWNED if is_unowned else Ownership.UNKNOWN
        return PartitionOwner(ownership.value, None, None, protocol if is_listed else None, count)

    def _list_names(self, group: _Group, topic: str) -> Collection[str]:
        """Returns the names under which the assignments of a group hold the partitions of a topic."""
        if group.protocol is GroupProtocol.CONSUMER:
            return self._log.topic_ids.get(topic, ())
        if group.protocol is GroupProtocol.STREAMS:
            offset, subtopologies = group.topology
            readers = [name for name, sources in subtopologies if topic in sources]
            return readers if offset >= self._trusted_offset else ()
        return (topic,)

    def _is_understood(self, group: _Group) -> bool:
        """Whether all assignments are known. An unknown topic id could be an earlier one of any topic."""
        names = (+group.name_counts).keys()
        if group.protocol is GroupProtocol.CONSUMER:
            return names <= self._topics.keys()
        return not group.unnamed_count and None not in names


def _apply_value(group: _Group, change: GroupChange) -> None:
    if change.record_type == GroupRecordType.STREAMS_TOPOLOGY:
        group.topology = change.base_offset, change.subtopologies or ()
    elif change.record_type in _ASSIGNMENTS:
        assignment = change.members[0].assignment if change.members else None
        group.assign(change.member_id or "", change.base_offset, assignment)
    else:
        for member in change.members or ():
            group.process_ids[member.member_id] = member.process_id
            if change.record_type == GroupRecordType.CLASSIC_GROUP:
                group.assign(member.member_id, change.base_offset, member.assignment)
