"""Follows the commits of each group against its members, along one partition of `__consumer_offsets`.

It notes where a group did not simply read on. Whether records were waiting there is not in this log, so
the detector `consumer_history` decides that. The state grows with groups and partitions, but not with time.

The cleaner keeps the last commit and the last assignment. So compaction can hide an incident or make it look shorter,
but a partition that looks unmoved since some time has not moved. After any other gap, everything is forgotten.

Tests: `tests/replay/test_group_removals.py`, `tests/applications/by_position/test_consumer_history.py`.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import pairwise
from typing import NamedTuple

from pipeline.replay.ownership import PartitionOwner
from schemas.groups import (
    KEPT_INCIDENTS,
    KEPT_PERIODS,
    KEPT_REMOVAL_DAYS,
    KEPT_RESETS,
    IncidentKind,
)

TopicPartition = tuple[str, int]

STANDSTILL_MS = 60_000
"""Twice the longest usual interval between commits, which is that of Kafka Streams."""
MIN_LOST_OWNERS = 3
_MIN_JUMP = 100
_JUMP_FACTOR = 5
"""A jump is so many times as fast as the group has been at its best."""
_KEPT_TURNS = 100
KEPT_ADVANCES = 8
_ADVANCE_SPACING_MS = 1_000
_DAY_MS = 86_400_000
_KEPT_PAUSES = 5
_LONG_PAUSE_MS = STANDSTILL_MS // 2
_PAUSE_MEMORY_MS = 7 * _DAY_MS
"""The default retention. After that, the log no longer shows whether records waited during a pause."""


class Turn(NamedTuple):
    """The time for which one member owned a partition. `advance_ms` is when it last moved any offset."""

    member_id: str
    start_ms: int
    end_ms: int | None = None
    advance_ms: int | None = None


class Advance(NamedTuple):
    """A commit that went on from `offset`."""

    topic: str
    partition: int
    offset: int
    time_ms: int


class Pause(NamedTuple):
    """The time for which an owner stayed at an offset before it went on."""

    offset: int
    start_ms: int
    end_ms: int


class Incident(NamedTuple):
    """The last columns of `silver.group_incident`."""

    topic: str
    partition: int
    kind: str
    record_offset: int
    since_ms: int
    offset: int | None
    next_offset: int | None = None
    next_ms: int | None = None
    reset_offset: int | None = None
    is_by_member: bool | None = None
    is_transactional: bool = False
    group_protocol: str | None = None
    usual_pause_ms: int | None = None
    turns: tuple[Turn, ...] = ()
    advances: tuple[Advance, ...] = ()
    pauses: tuple[Pause, ...] = ()
    removed_ms: int | None = None


@dataclass(slots=True)
class Period:
    """The last columns of `silver.group_period`."""

    number: int
    start_ms: int
    end_ms: int | None = None
    join_count: int = 0
    advance_count: int = 0
    is_whole: bool = True


@dataclass(slots=True)
class _Position:
    """Where a group stands in one partition.

    Attributes:
        offset: The last committed offset that was not negative. `record_offset` and `since_ms` say when it was reached.
        committer: Who owned the partition then.
        period: The number of the last period in which it had an owner.
        lost_turns: The owners that have joined and left since it reached the offset.
        unresolved: By kind, the incidents that the next offset will end.
        pauses: The longest recent ones.
    """

    topic: str
    partition: int
    record_offset: int
    since_ms: int
    offset: int | None = None
    is_transactional: bool = False
    committer: str | None = None
    turn: Turn | None = None
    period: int = 0
    pause_total_ms: int = 0
    pause_count: int = 0
    lost_turns: list[Turn] = field(default_factory=list)
    unresolved: dict[str, Incident] = field(default_factory=dict)
    past: dict[str, list[Incident]] = field(default_factory=dict)
    pauses: list[Pause] = field(default_factory=list)

    def describe(self, kind: IncidentKind) -> Incident:
        return Incident(
            topic=self.topic,
            partition=self.partition,
            kind=kind.value,
            record_offset=self.record_offset,
            since_ms=self.since_ms,
            offset=self.offset,
            is_transactional=self.is_transactional,
            usual_pause_ms=self.pause_total_ms // self.pause_count if self.pause_count else None,
        )

    def note(self, incident: Incident | None) -> None:
        if incident:
            self.unresolved[incident.kind] = incident

    def keep_past(self, kind: str, incidents: list[Incident]) -> None:
        """Takes all ended incidents of a kind, and keeps the newest."""
        limit = KEPT_RESETS if kind == IncidentKind.RESET else KEPT_INCIDENTS
        self.past[kind] = incidents[-limit:]


@dataclass(slots=True)
class _Member:
    joined_ms: int
    partitions: list[TopicPartition] = field(default_factory=list)
    advances: list[Advance] = field(default_factory=list)


@dataclass(slots=True)
class GroupHistory:
    """The state of one group. `positions`, `advances` and `removals` are by topic.

    A deleted group is kept for as long as it has `removals`, because it may come back.
    """

    group_id: str
    protocol: str | None = None
    members: dict[str, _Member] = field(default_factory=dict)
    positions: dict[str, dict[int, _Position]] = field(default_factory=dict)
    advances: dict[str, list[Advance]] = field(default_factory=dict)
    periods: list[Period] = field(default_factory=list)
    removals: dict[str, dict[int, list[Incident]]] = field(default_factory=dict)
    is_deleted: bool = False


class HistoryReplay:
    """Takes the assignments and the effective commits of one log in order.

    Args:
        bounds: The offsets that each copied partition holds.
        whole_offset: No record of this log is missing from here on.
        until_ms: The copy has all commits up to this time.
    """

    def __init__(
        self, bounds: Mapping[TopicPartition, range], whole_offset: int = 0, until_ms: int = 0
    ) -> None:
        self._until_ms = until_ms
        self._bounds = bounds
        self._whole_offset = whole_offset
        self.groups: dict[str, GroupHistory] = {}

    def restore(self, groups: Iterable[GroupHistory], next_offset: int) -> None:
        """Continues a replay that ended before this offset."""
        self.groups = {group.group_id: group for group in groups}
        for group in self.groups.values():
            if group.members and next_offset < self._whole_offset:
                group.periods[-1].is_whole = False

    def assign(
        self,
        group_id: str,
        assignments: Mapping[str, list[TopicPartition] | None],
        record_offset: int,
        time_ms: int,
    ) -> None:
        """Takes the new partitions of some members, and None for each that has left."""
        if not assignments:
            return
        group = self._get_group(group_id)
        if record_offset >= self._whole_offset:
            _note_added_partitions(group, assignments, record_offset, time_ms)
        for member_id in assignments.keys() & group.members.keys():
            _release(group, member_id, assignments[member_id], time_ms)
        for member_id, partitions in assignments.items():
            if partitions is None:
                continue
            if member_id not in group.members:
                self._join(group, member_id, record_offset, time_ms)
            group.members[member_id].partitions = partitions
            for topic, partition in partitions:
                position = _get_position(group, topic, partition, record_offset, time_ms)
                if position.turn is None or position.turn.member_id != member_id:
                    position.turn = Turn(member_id, time_ms)
                position.period = group.periods[-1].number
        if not group.members and group.periods and group.periods[-1].end_ms is None:
            group.periods[-1].end_ms = time_ms

    def _join(self, group: GroupHistory, member_id: str, record_offset: int, time_ms: int) -> None:
        periods = group.periods
        if not periods or periods[-1].end_ms is not None:
            number = periods[-1].number + 1 if periods else 1
            periods.append(Period(number, time_ms, is_whole=record_offset >= self._whole_offset))
            del periods[:-KEPT_PERIODS]
        periods[-1].join_count += 1
        group.members[member_id] = _Member(time_ms)

    def delete_offset(self, key: tuple[str, str, int], record_offset: int, time_ms: int) -> None:
        """The topic may have been deleted, so the position starts anew. Only the removal itself is remembered."""
        group_id, topic, partition = key
        if (group := self.groups.get(group_id)) is None:
            return
        position = group.positions.get(topic, {}).pop(partition, None)
        # Kafka removes the offset of an assigned partition only together with its topic.
        if position is None or position.offset is None or position.turn:
            return
        removal = position.describe(IncidentKind.REMOVED)
        removals = group.removals.setdefault(topic, {}).setdefault(partition, [])
        removals.append(removal._replace(record_offset=record_offset, removed_ms=time_ms))
        del removals[:-KEPT_INCIDENTS]

    def delete_group(self, group_id: str) -> None:
        """A group that only changes its protocol has a tombstone too, but it keeps its offsets."""
        group = self.groups.get(group_id)
        if group is None or _has_commits(group):
            return
        del self.groups[group_id]
        if group.removals:
            self.groups[group_id] = GroupHistory(
                group_id, periods=group.periods, removals=group.removals, is_deleted=True
            )

    def forget_old_removals(self) -> None:
        """Most deleted groups never come back, such as those of console consumers."""
        oldest_ms = self._until_ms - KEPT_REMOVAL_DAYS * _DAY_MS
        for group in list(self.groups.values()):
            recent = [row for row in list_removals(group) if (row.removed_ms or 0) >= oldest_ms]
            group.removals = {}
            for row in recent:
                group.removals.setdefault(row.topic, {}).setdefault(row.partition, []).append(row)
            if group.is_deleted and not recent:
                del self.groups[group.group_id]

    def commit(
        self,
        key: tuple[str, str, int],
        offset: int,
        owner: PartitionOwner,
        *,
        record_offset: int,
        time_ms: int,
        is_transactional: bool,
    ) -> None:
        """Takes a commit that has taken effect."""
        group, position = self._locate(key, record_offset, time_ms)
        self._move(group, position, offset, owner, record_offset, time_ms, is_transactional)

    def commit_plain(
        self,
        keys: Sequence[tuple[str, str, int]],
        owners: Sequence[PartitionOwner],
        commits: Iterable[tuple[int, int, int, int]],
    ) -> None:
        """Does what `commit` does for many plain commits, but looks up each key only once.

        Args:
            keys: The groups, topics and partitions.
            owners: The owner for each key.
            commits: The number of the key, the committed offset, the record's offset and its time.
        """
        located: dict[int, tuple[GroupHistory, _Position]] = {}
        for number, offset, record_offset, time_ms in commits:
            if number not in located:
                located[number] = self._locate(keys[number], record_offset, time_ms)
            group, position = located[number]
            self._move(group, position, offset, owners[number], record_offset, time_ms, False)

    def _locate(
        self, key: tuple[str, str, int], record_offset: int, time_ms: int
    ) -> tuple[GroupHistory, _Position]:
        group_id, topic, partition = key
        group = self._get_group(group_id)
        return group, _get_position(group, topic, partition, record_offset, time_ms)

    def _move(
        self,
        group: GroupHistory,
        position: _Position,
        offset: int,
        owner: PartitionOwner,
        record_offset: int,
        time_ms: int,
        is_transactional: bool,
    ) -> None:
        is_reset = position.unresolved and IncidentKind.RESET in position.unresolved
        if offset < 0:
            if position.offset is not None and not is_reset:
                reset = position.describe(IncidentKind.RESET)._replace(
                    record_offset=record_offset,
                    since_ms=time_ms,
                    reset_offset=offset,
                    is_by_member=bool(owner.group_member_count),
                )
                position.note(reset)
            return
        if offset == position.offset and not is_reset:
            return
        group.protocol = owner.group_protocol or group.protocol
        if position.offset is not None and offset > position.offset and not is_reset:
            if position.committer != owner.owner_member_id and not is_transactional:
                position.note(
                    self._check_takeover(position, offset, owner, record_offset)
                    or self._check_jump(group, position, offset, record_offset, time_ms)
                )
            _note_advance(group, position, position.offset, time_ms)
        if position.offset is None:
            is_by_client = is_transactional or bool(group.members)
            note_return(group, position, offset, time_ms, is_by_client=is_by_client)
        if position.unresolved:
            _resolve(position, offset, time_ms)
        if group.members:
            group.periods[-1].advance_count += 1
        position.offset = offset
        position.record_offset = record_offset
        position.since_ms = time_ms
        position.committer = owner.owner_member_id
        position.is_transactional = is_transactional
        position.lost_turns.clear()

    def _check_takeover(
        self, position: _Position, offset: int, owner: PartitionOwner, record_offset: int
    ) -> Incident | None:
        log = self._bounds.get((position.topic, position.partition))
        if owner.group_member_count == 0:
            kind = IncidentKind.MOVED
        elif log is not None and (position.offset or 0) < log.start <= offset:
            kind = IncidentKind.PASSED_START
        else:
            return None
        if record_offset < self._whole_offset:
            return None
        return position.describe(kind)._replace(record_offset=record_offset)

    def _check_jump(
        self,
        group: GroupHistory,
        position: _Position,
        offset: int,
        record_offset: int,
        time_ms: int,
    ) -> Incident | None:
        """Takes the first commit of a new owner. After a gap, it may not be the first."""
        turn = position.turn
        if turn is None or position.offset is None or position.record_offset < self._whole_offset:
            return None
        if position.committer is None or turn.start_ms < position.since_ms:
            return None
        advances = group.advances.get(position.topic, ())
        earlier = tuple(advance for advance in advances if advance.time_ms < turn.start_ms)
        if not is_jump(offset - position.offset, time_ms - turn.start_ms, earlier):
            return None
        return position.describe(IncidentKind.JUMP)._replace(
            record_offset=record_offset, turns=(turn,), advances=earlier
        )

    def _get_group(self, group_id: str) -> GroupHistory:
        if (group := self.groups.get(group_id)) is None:
            group = self.groups[group_id] = GroupHistory(group_id)
        group.is_deleted = False
        return group

    def list_incidents(self, group: GroupHistory, *, has_last_commits: bool) -> Iterator[Incident]:
        """Yields the incidents of a group. Without `has_last_commits`, a missing commit means nothing."""
        is_committing = has_last_commits and _has_commits(group)
        for position in list_positions(group):
            past = (incident for own in position.past.values() for incident in own)
            for incident in (*past, *_list_unresolved(group, position)):
                is_known = incident.offset is not None or is_committing
                if is_known and self._may_matter(incident):
                    yield incident._replace(group_protocol=group.protocol)
        returns = [row for row in list_removals(group) if row.next_offset is not None]
        halts = filter(self._may_matter, self._list_halts(group)) if is_committing else ()
        for incident in (*returns, *halts):
            yield incident._replace(group_protocol=group.protocol)

    def _list_halts(self, group: GroupHistory) -> Iterator[Incident]:
        """Yields the owned partitions of a group that has moved no offset for some time."""
        positions = [position for position in list_positions(group) if position.offset is not None]
        moved_ms = max(position.since_ms for position in positions)
        for position in positions:
            turn = position.turn
            if turn is None or IncidentKind.RESET in position.unresolved:
                continue
            if self._until_ms - max(moved_ms, turn.start_ms) >= STANDSTILL_MS:
                yield position.describe(IncidentKind.HALT)._replace(
                    since_ms=moved_ms,
                    turns=(_end_turn(group, turn, None),),
                    advances=tuple(group.advances.get(position.topic, ())),
                    pauses=tuple(_list_recent_pauses(position)),
                )

    def _may_matter(self, incident: Incident) -> bool:
        """Whether the log has offsets that may have waited."""
        if incident.kind == IncidentKind.ADDED:
            return bool(incident.next_offset)
        if not incident.turns:
            return True
        log = self._bounds.get((incident.topic, incident.partition))
        if not log:
            return False
        if incident.next_offset is None:
            may_leave_last = incident.kind in (IncidentKind.STANDSTILL, IncidentKind.HALT)
            return (incident.offset or 0) + may_leave_last < log.stop
        if incident.offset is None:
            return len(incident.turns) > 1 and incident.next_offset > log.start
        return incident.offset in log


def measure_pace(advances: Sequence[Advance]) -> float:
    """Returns the most offsets by which one partition moved in a millisecond, or 0 if these do not show it."""
    by_partition = sorted(advances, key=lambda advance: (advance.partition, advance.time_ms))
    paces = (
        (later.offset - earlier.offset) / (later.time_ms - earlier.time_ms)
        for earlier, later in pairwise(by_partition)
        if earlier.partition == later.partition and earlier.time_ms < later.time_ms
    )
    return max(paces, default=0)


def is_jump(count: int, span_ms: int, advances: Sequence[Advance]) -> bool:
    """Whether a group that moved like this before can hardly have read so many records in so short a time."""
    return count >= _MIN_JUMP and 0 < _JUMP_FACTOR * measure_pace(advances) * span_ms <= count


def _get_position(
    group: GroupHistory, topic: str, partition: int, record_offset: int, time_ms: int
) -> _Position:
    positions = group.positions.setdefault(topic, {})
    if (position := positions.get(partition)) is None:
        position = positions[partition] = _Position(topic, partition, record_offset, time_ms)
    return position


def _has_commits(group: GroupHistory) -> bool:
    return any(position.offset is not None for position in list_positions(group))


def list_positions(group: GroupHistory) -> Iterator[_Position]:
    for of_topic in group.positions.values():
        yield from of_topic.values()


def list_removals(group: GroupHistory) -> Iterator[Incident]:
    for of_topic in group.removals.values():
        for removals in of_topic.values():
            yield from removals


def note_return(
    group: GroupHistory, position: _Position, offset: int, time_ms: int, *, is_by_client: bool
) -> None:
    """Takes the first commit of a position, which may follow a removal."""
    removals = group.removals.get(position.topic, {}).get(position.partition)
    if not removals or removals[-1].next_offset is not None:
        return
    removals[-1] = removals[-1]._replace(
        next_offset=offset,
        next_ms=time_ms,
        is_by_member=is_by_client,
        turns=(position.turn,) if position.turn else (),
    )


def _note_added_partitions(
    group: GroupHistory,
    assignments: Mapping[str, list[TopicPartition] | None],
    record_offset: int,
    time_ms: int,
) -> None:
    """Notes the partitions that are new to a group whose members have already read their topic."""
    for partitions in assignments.values():
        for topic, partition in partitions or ():
            positions = group.positions.get(topic, {})
            if partition in positions or partition in group.removals.get(topic, {}):
                continue
            if any(other.period and other.offset is not None for other in positions.values()):
                position = _get_position(group, topic, partition, record_offset, time_ms)
                position.note(position.describe(IncidentKind.ADDED))


def note_pause(position: _Position, pause: Pause) -> None:
    pauses = [*_list_recent_pauses(position), pause]
    pauses.sort(key=lambda kept: kept.end_ms - kept.start_ms)
    position.pauses = pauses[-_KEPT_PAUSES:]


def _list_recent_pauses(position: _Position) -> list[Pause]:
    return [
        pause for pause in position.pauses if pause.end_ms >= position.since_ms - _PAUSE_MEMORY_MS
    ]


def _note_advance(group: GroupHistory, position: _Position, offset: int, time_ms: int) -> None:
    """Keeps the last advance, and some before it that lie apart in time. One partition stands for a whole request."""
    if (turn := position.turn) is None:
        return
    start_ms = max(position.since_ms, turn.start_ms)
    position.pause_total_ms += abs(time_ms - start_ms)
    position.pause_count += 1
    if time_ms - start_ms >= _LONG_PAUSE_MS:
        note_pause(position, Pause(offset, start_ms, time_ms))
    own = group.members[turn.member_id].advances
    if own and own[-1].time_ms == time_ms and own[-1].topic == position.topic:
        return
    advance = Advance(position.topic, position.partition, offset, time_ms)
    for advances in (own, group.advances.setdefault(position.topic, [])):
        if len(advances) > 1 and advances[-1].time_ms < advances[-2].time_ms + _ADVANCE_SPACING_MS:
            advances[-1] = advance
        else:
            advances.append(advance)
            del advances[:-KEPT_ADVANCES]


def _resolve(position: _Position, offset: int, time_ms: int) -> None:
    for kind, incident in position.unresolved.items():
        ended = incident._replace(next_offset=offset, next_ms=time_ms)
        position.keep_past(kind, [*position.past.get(kind, ()), ended])
    position.unresolved.clear()


def _release(
    group: GroupHistory, member_id: str, kept: list[TopicPartition] | None, time_ms: int
) -> None:
    """Ends the turns of a member in all other partitions. With None, it leaves the group."""
    member = group.members[member_id]
    for topic, partition in set(member.partitions).difference(kept or ()):
        position = group.positions[topic].get(partition)
        if not position or not position.turn or position.turn.member_id != member_id:
            continue
        turn = _end_turn(group, position.turn, time_ms)
        position.note(_check_turn(group, position, turn))
        # Members that stop one after the other hand a partition on too, but they had joined before.
        if kept is None and position.offset is not None and member.joined_ms > position.since_ms:
            position.lost_turns = [*position.lost_turns[1 - _KEPT_TURNS :], turn]
            if len(position.lost_turns) >= MIN_LOST_OWNERS:
                incident = position.describe(IncidentKind.LOST_OWNERS)._replace(
                    turns=tuple(position.lost_turns), advances=tuple(member.advances)
                )
                position.note(incident)
        position.turn = None
    if kept is None:
        del group.members[member_id]


def _end_turn(group: GroupHistory, turn: Turn, end_ms: int | None) -> Turn:
    advances = group.members[turn.member_id].advances
    return turn._replace(end_ms=end_ms, advance_ms=advances[-1].time_ms if advances else None)


def _check_turn(group: GroupHistory, position: _Position, turn: Turn) -> Incident | None:
    """Returns an incident if an owner has not committed the partition at all, or not while the topic went on."""
    start_ms = max(position.since_ms, turn.start_ms)
    own, others = (
        tuple(advance for advance in advances if advance.time_ms > start_ms)
        for advances in (
            group.members[turn.member_id].advances,
            group.advances.get(position.topic, ()),
        )
    )
    if position.offset is None:
        kind = IncidentKind.NO_COMMIT
        earlier = position.unresolved.get(kind) or position.describe(kind)
        turns = (*earlier.turns[1 - KEPT_ADVANCES :], turn)
        return earlier._replace(turns=turns, advances=own or others or earlier.advances)
    if not others or others[-1].time_ms - start_ms < STANDSTILL_MS:
        return None
    is_active = own and own[-1].time_ms - start_ms >= STANDSTILL_MS
    incident = position.describe(IncidentKind.STANDSTILL)
    return incident._replace(turns=(turn,), advances=own if is_active else others)


def _list_unresolved(group: GroupHistory, position: _Position) -> Iterable[Incident]:
    """Nobody waits for a partition that the group's last members were not assigned."""
    incidents = dict(position.unresolved)
    if position.turn:
        if incident := _check_turn(group, position, _end_turn(group, position.turn, None)):
            incidents[incident.kind] = incident
    elif group.members or (group.periods and position.period != group.periods[-1].number):
        return [incident for incident in incidents.values() if not incident.turns]
    return incidents.values()
