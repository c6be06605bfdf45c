"""Gives the history of groups what the previous night knew, after the cleaner has forced a full read.

That night's state cannot simply go on, because the cleaner may also have removed tombstones and markers. So the present
members and offsets come from the log alone, and only what had already ended comes from the state.
"""

from collections.abc import Iterable, Iterator
from dataclasses import replace

from pipeline.replay.group_history import (
    KEPT_ADVANCES,
    GroupHistory,
    Incident,
    Period,
    list_positions,
    list_removals,
    note_pause,
    note_return,
)
from schemas.groups import KEPT_INCIDENTS, KEPT_PERIODS, IncidentKind


def add_past(groups: dict[str, GroupHistory], earlier_groups: Iterable[GroupHistory]) -> None:
    """Changes the groups that still exist, and adds those that have lost their offsets."""
    for earlier in earlier_groups:
        group = groups.setdefault(earlier.group_id, GroupHistory(earlier.group_id, is_deleted=True))
        _add_periods(group, earlier)
        _add_advances(group, earlier)
        _add_to_positions(group, earlier)
        _add_removals(group, earlier)
        if group.is_deleted and not group.removals:
            del groups[group.group_id]


def _add_advances(group: GroupHistory, earlier: GroupHistory) -> None:
    """Of a group that stands still, the cleaner leaves nothing that shows how it used to move."""
    for topic in group.positions:
        advances = {*earlier.advances.get(topic, ()), *group.advances.get(topic, ())}
        in_order = sorted(advances, key=lambda advance: (advance.time_ms, advance))
        group.advances[topic] = in_order[-KEPT_ADVANCES:]


def _add_to_positions(group: GroupHistory, earlier: GroupHistory) -> None:
    """Gives each position its earlier incidents and pauses."""
    for position in list_positions(group):
        before = earlier.positions.get(position.topic, {}).get(position.partition)
        # After a lower offset, the topic may be another one of the same name.
        if before is None or (position.offset or 0) < (before.offset or 0):
            continue
        for kind, incidents in before.past.items():
            position.keep_past(kind, _join_incidents(incidents, position.past.get(kind, [])))
        if position.offset is not None and position.offset == before.offset:
            position.since_ms = min(position.since_ms, before.since_ms)
        if before.pause_count > position.pause_count:
            position.pause_count = before.pause_count
            position.pause_total_ms = before.pause_total_ms
        for pause in before.pauses:
            if pause not in position.pauses:
                note_pause(position, pause)


def _add_removals(group: GroupHistory, earlier: GroupHistory) -> None:
    """If a group has come back and its tombstone is gone, its present offset stands for its first commit."""
    for removal in [*list_removals(earlier), *_list_unseen_removals(group, earlier)]:
        removals = group.removals.setdefault(removal.topic, {}).setdefault(removal.partition, [])
        if all(read.record_offset != removal.record_offset for read in removals):
            removals.append(removal)
            removals.sort(key=lambda incident: incident.record_offset)
            del removals[:-KEPT_INCIDENTS]
    for position in list_positions(group):
        if position.offset is not None:
            is_by_client = position.is_transactional or bool(position.committer or position.turn)
            note_return(
                group, position, position.offset, position.since_ms, is_by_client=is_by_client
            )


def _list_unseen_removals(group: GroupHistory, earlier: GroupHistory) -> Iterator[Incident]:
    """Yields the offsets that the previous night knew, and of which the cleaner has left at most the tombstone."""
    for topic, positions in earlier.positions.items():
        for partition, before in positions.items():
            position = group.positions.get(topic, {}).get(partition)
            has_offset = position is not None and position.offset is not None
            is_noted = partition in group.removals.get(topic, {})
            if before.offset is not None and not has_offset and not is_noted:
                yield before.describe(IncidentKind.REMOVED)._replace(removed_ms=before.since_ms)


def _add_periods(group: GroupHistory, earlier: GroupHistory) -> None:
    if not earlier.periods:
        return
    last_number = group.periods[-1].number if group.periods else None
    periods = _join_periods(earlier.periods, group.periods)
    first_number = earlier.periods[0].number
    numbered = [
        replace(period, number=number) for number, period in enumerate(periods, first_number)
    ]
    group.periods = numbered[-KEPT_PERIODS:]
    for position in list_positions(group):
        if position.period:
            is_in_last = position.period == last_number
            position.period = numbered[-1].number - (0 if is_in_last else 1)


def _join_periods(earlier: list[Period], read: list[Period]) -> list[Period]:
    """A period that was still open goes on in the next known one. Without one, nothing shows when it ended."""
    *ended, last = earlier
    if last.end_ms is not None:
        return [*earlier, *(period for period in read if _ends_after(period, last.end_ms))]
    later = [period for period in read if _ends_after(period, last.start_ms)]
    if not later:
        return ended
    following, *rest = later
    joined = replace(
        last,
        end_ms=following.end_ms,
        join_count=max(last.join_count, following.join_count),
        advance_count=max(last.advance_count, following.advance_count),
        is_whole=False,
    )
    return [*ended, joined, *rest]


def _ends_after(period: Period, time_ms: int) -> bool:
    return period.end_ms is None or period.end_ms > time_ms


def _join_incidents(earlier: list[Incident], read: list[Incident]) -> list[Incident]:
    last_offset = max((incident.record_offset for incident in earlier), default=-1)
    return [*earlier, *(incident for incident in read if incident.record_offset > last_offset)]
