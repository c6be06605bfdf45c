"""Reads the offsets and members of consumer groups from one partition of `__consumer_offsets`."""

from __future__ import annotations

from collections import defaultdict
from dataclasses import dataclass, field

from pipeline.mirror.logs import LogReader, MirrorLog, Outcome, UnreadableLog
from pipeline.wire.errors import WireError
from pipeline.wire.internal_topics.group_offsets import GroupRecord, OffsetCommit, decode


@dataclass
class MirrorGroup:
    """A group on one side. An offset is None if the group has one that could not be read."""

    offsets: dict[tuple[str, int], int | None] = field(default_factory=dict)
    has_members: bool = False
    has_had_members: bool = False


def read_groups(log: MirrorLog) -> dict[str, MirrorGroup]:
    """The last committed record of each key counts, so only that one is decoded. Raises `UnreadableLog`."""
    last_values: dict[bytes | None, bytes | None] = {}
    for records, _, outcomes in LogReader(log).read_records():
        committed = records.select(outcomes == Outcome.COMMITTED)
        last_values.update(zip(committed.list_keys(), committed.list_values()))
    groups: dict[str, MirrorGroup] = defaultdict(MirrorGroup)
    for key, value in last_values.items():
        try:
            entry = None if value is None else decode(key, value)
        except WireError as error:
            raise UnreadableLog(f"a record of {log} cannot be decoded: {error}") from None
        if isinstance(entry, OffsetCommit) and entry.offset >= 0:
            groups[entry.group_id].offsets[entry.topic, entry.partition] = entry.offset
        elif isinstance(entry, GroupRecord):
            group = groups[entry.group_id]
            group.has_members |= bool(entry.member_count) or entry.member_id is not None
            group.has_had_members |= (entry.generation_or_epoch or 0) > 0
    return dict(groups)
