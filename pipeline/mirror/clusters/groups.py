"""Reads the offsets and members of the groups of one side, from `__consumer_offsets` or from the brokers' answers."""

from collections import defaultdict
from dataclasses import dataclass, field

from pipeline.bronze.coverage.fetches.fetched_copies import list_notes
from pipeline.bronze.inputs.served_offsets import NO_OFFSET
from pipeline.mirror.clusters.asked_groups import AskedGroups
from pipeline.mirror.clusters.sides import MirrorSide
from pipeline.mirror.records.logs import MirrorLog, Outcome, UnreadableLog
from pipeline.mirror.records.reader import MirrorLogReader
from pipeline.mirror.tasks import run_balanced
from pipeline.settings.patterns import fits
from pipeline.wire.errors import WireError
from pipeline.wire.internal_topics.group_offsets import GroupRecord, OffsetCommit, decode
from schemas.codes import OFFSETS_TOPIC

_SHARE_RECORD_TYPES = range(10, 16)
"""Kafka: `CoordinatorRecordType`."""
_SHARE_PROTOCOL_TYPE = "share"
_STATES_WITHOUT_MEMBERS = ("empty", "dead", "")


@dataclass
class MirrorGroup:
    """A group on one side. An offset is None if the group has one that could not be read."""

    offsets: dict[tuple[str, int], int | None] = field(default_factory=dict)
    has_members: bool = False
    has_had_members: bool = False
    is_share_group: bool = False

    @property
    def topics(self) -> set[str]:
        return {topic for topic, _ in self.offsets}


@dataclass
class SideGroups:
    """The groups of one side.

    Attributes:
        failures: Why groups, offsets or members may be missing.
        has_log: They come from `__consumer_offsets`, in which no ACL hides a group.
        answered: Without that, the groups about which the brokers have told everything.
    """

    by_id: dict[str, MirrorGroup]
    failures: list[str]
    has_log: bool = True
    answered: set[str] = field(default_factory=set)

    @property
    def is_complete(self) -> bool:
        return self.has_log and not self.failures

    def get(self, group_id: str) -> MirrorGroup:
        return self.by_id.get(group_id) or MirrorGroup()

    def select(self, patterns: str | None) -> list[str]:
        return sorted(name for name in self.by_id if fits(name, patterns or "*"))

    def has_run(self, group_id: str) -> bool | None:
        """Whether a group has ever had members here. None if that is not known."""
        group = self.get(group_id)
        if group.has_members or group.has_had_members:
            return True
        return False if self.is_complete or group_id in self.answered else None


def read_side_groups(side: MirrorSide, core_count: int) -> SideGroups:
    if side.asked_groups:
        return _convert_answers(side.asked_groups, side)
    groups = SideGroups({}, [], has_log=OFFSETS_TOPIC in side.partition_counts)
    logs = []
    for partition in range(side.partition_counts.get(OFFSETS_TOPIC, 0)):
        if (log := side.find_log(OFFSETS_TOPIC, partition)) is None:
            cause = side.explain_absence(OFFSETS_TOPIC, partition)
            groups.failures.append(f"{OFFSETS_TOPIC} could not be read: {cause}")
        elif any(task.size for task in log.tasks):
            logs.append(log._replace(is_compacted=True))
    sizes = [log.estimate_bytes() for log in logs]
    for log_groups in run_balanced(_try_groups, logs, sizes, core_count, side.max_tasks):
        groups.by_id.update(log_groups.by_id)
        groups.failures.extend(log_groups.failures)
    _add_served_offsets(side, groups.by_id)
    return groups


def _try_groups(log: MirrorLog) -> SideGroups:
    try:
        return SideGroups(_read_groups(log), [])
    except UnreadableLog as error:
        return SideGroups({}, [str(error)])


def _add_served_offsets(side: MirrorSide, groups: dict[str, MirrorGroup]) -> None:
    """During a fetch, the cleaner can remove a commit for one beyond the end. The coordinator had served it before."""
    served = (
        (group_id, (topic, partition), answers.first if answers.second is None else answers.second)
        for notes in list_notes(side.plan)
        for coordinator in notes.served_offsets.values()
        for group_id, topics in coordinator.groups.items()
        for topic, partitions in topics.items()
        for partition, answers in partitions.items()
    )
    for group_id, key, offset in served:
        if offset != NO_OFFSET:
            groups.setdefault(group_id, MirrorGroup()).offsets.setdefault(key, offset)


def _convert_answers(asked: AskedGroups, side: MirrorSide) -> SideGroups:
    groups = SideGroups({}, [], has_log=False)
    for broker in asked.unlisted_brokers:
        groups.failures.append(f"broker {broker} of the {side.role} has not listed its groups")
    # A cluster has no coordinator until its first group makes it create the topic.
    has_coordinators = bool(asked.listed) or OFFSETS_TOPIC in side.partition_counts
    for group_id, position in asked.positions.items():
        group = MirrorGroup()
        if listed := asked.listed.get(group_id):
            group.has_members = listed.state.lower() not in _STATES_WITHOUT_MEMBERS
            group.has_had_members = bool(listed.protocol_type)  # The first member sets it.
            group.is_share_group = listed.protocol_type == _SHARE_PROTOCOL_TYPE
        for topic, offsets in position.offsets.items():
            group.offsets |= {(topic, number): offset for number, offset in offsets.items()}
        for topic, numbers in position.unstable.items():
            group.offsets |= {(topic, number): None for number in numbers}
        if listed or group.offsets:
            groups.by_id[group_id] = group
        if position.failure:
            if has_coordinators or side.role == "source":
                groups.failures.append(
                    f"the {side.role} gave no offsets of {group_id}: {position.failure}"
                )
        elif listed or not (asked.unlisted_brokers or group.offsets):
            groups.answered.add(group_id)
    return groups


def _read_groups(log: MirrorLog) -> dict[str, MirrorGroup]:
    """The last committed record of each key counts, so only that one is decoded. Raises `UnreadableLog`."""
    last_values: dict[bytes | None, bytes | None] = {}
    for records, _, outcomes, _ in MirrorLogReader(log).read_records():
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
            group.is_share_group |= entry.record_type in _SHARE_RECORD_TYPES
    return dict(groups)
