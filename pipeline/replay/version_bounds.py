"""The lowest Kafka version that can have written a record format.

A record is written by the broker that leads its partition, and a leader epoch has one leader. So a format proves a
version for everything in that leader epoch. It proves nothing about other epochs, because brokers are upgraded and
downgraded one at a time. Only a feature that needs the whole cluster bounds every broker, and only while it is enabled
(`pipeline.replay.version_times`). An old format proves nothing.

Source: `TransactionLogValue` (KIP-890, KIP-1022; its PreviousProducerId: KAFKA-20310), `OffsetCommitValue` (KIP-320;
its TopicId: KAFKA-19141), `GroupCoordinatorRecordHelpers.offsetCommitValueVersion`; `CoordinatorRecordType`, whose
types from 3 on (KIP-848, KIP-932, KIP-1071) only the newer group coordinator writes, previews of it included.

Tests: `tests/replay/test_version_bounds.py`.
"""

from collections.abc import Iterable, Mapping
from typing import NamedTuple

from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC

Version = tuple[int, ...]
Leader = tuple[int, str, int, int]
"""Copy, topic, partition, leader epoch."""
ALL_NEW: Version = (4, 0)
"""What a value of version 1 in `__transaction_state` proves of every broker."""
NAMES_PREVIOUS_ID = "value_with_previous_id"
"""The code of the format of a value that has a PreviousProducerId."""
NEWER_GROUP_TYPES = range(3, 24)
"""Types of group records that only the newer group coordinator writes."""


def name_value_format(version: int) -> str:
    """Returns the code of the format of a record whose value has this version."""
    return f"value_{version}"


def name_record_format(record_type: int) -> str:
    """Returns the code of the format of a group record of this type."""
    return f"record_{record_type}"


class Format(NamedTuple):
    """What a format proves.

    Attributes:
        words: What findings call a record of this format.
        leader: The first version that writes it.
        every: The version that all brokers must have before any writes it, or None if each decides for itself.
        is_newer_coordinator: Only the group coordinator of KIP-848 writes it.
    """

    words: str
    leader: Version
    every: Version | None = None
    is_newer_coordinator: bool = False


def _find_first_release(record_type: int) -> Version:
    """Types came in four steps: consumer groups, the first share groups, all share groups, and streams groups."""
    firsts = ((17, (4, 1)), (12, (4, 0)), (9, (3, 9)), (3, (3, 6)))
    return next(version for first, version in firsts if record_type >= first)


FORMATS: Mapping[tuple[str, str], Format] = {
    (TXN_TOPIC, name_value_format(1)): Format("a value of version 1", ALL_NEW, ALL_NEW),
    (TXN_TOPIC, NAMES_PREVIOUS_ID): Format("a value with PreviousProducerId", (4, 3), ALL_NEW),
    (OFFSETS_TOPIC, name_value_format(2)): Format("a value of version 2", (2, 1)),
    (OFFSETS_TOPIC, name_value_format(3)): Format("a value of version 3", (2, 1)),
    (OFFSETS_TOPIC, name_value_format(4)): Format(
        "a value of version 4", (4, 1), is_newer_coordinator=True
    ),
    **{
        (OFFSETS_TOPIC, name_record_format(record_type)): Format(
            f"a record of type {record_type}",
            _find_first_release(record_type),
            is_newer_coordinator=True,
        )
        for record_type in NEWER_GROUP_TYPES
    },
}
"""Topic and format -> what it proves."""
SHORT_SCAN_SINCE: Version = (2, 5)
"""From this release on coordinators look for transactions past their timeout every `SHORT_SCAN_MS`, not `LONG_SCAN_MS`.

Both are defaults (`TransactionStateManager.DefaultAbortTimedOutTransactionsIntervalMs`, changed with KAFKA-9417).
"""
SHORT_SCAN_MS = 10_000


class VersionEvidence(NamedTuple):
    """The first record of a format that one leader of one partition wrote, or a feature level."""

    copy: int
    topic: str
    partition: int
    leader_epoch: int
    format: str
    offset: int
    timestamp_ms: int | None

    @property
    def proves(self) -> Format:
        """What the format proves. For an old format, the version is empty."""
        return FORMATS.get((self.topic, self.format), Format(self.format, ()))

    @property
    def leader(self) -> Leader:
        """The leader that wrote the record."""
        return self.copy, self.topic, self.partition, self.leader_epoch


class Bound(NamedTuple):
    """A version that brokers have at least, and what proves it."""

    version: Version
    evidence: VersionEvidence


def parse_version(version: str | None) -> Version | None:
    """Parses a version such as 3.9.1."""
    return None if version is None else tuple(int(part) for part in version.split("."))


def find_leader_bounds(formats: Iterable[VersionEvidence]) -> dict[Leader, Bound]:
    """Returns the greatest lower bound of each leader for which a version is proven."""
    bounds = [Bound(record.proves.leader, record) for record in formats if record.proves.leader]
    return {bound.evidence.leader: bound for bound in sorted(bounds, key=_rank_bound)}


def find_greatest(leaders: Mapping[Leader, Bound]) -> dict[int, Bound]:
    """Returns the greatest bound of any leader in each copy."""
    return {bound.evidence.copy: bound for bound in sorted(leaders.values(), key=_rank_bound)}


def _rank_bound(bound: Bound) -> tuple[Version, int]:
    """A higher version ranks higher. Of equal versions, the one that was proven first does."""
    return bound.version, -(bound.evidence.timestamp_ms or 2**62)


def format_version(version: Version) -> str:
    """Formats a version as 3.9.1."""
    return ".".join(str(part) for part in version)
