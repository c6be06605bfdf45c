"""The lowest version of all brokers of a cluster, over time.

The controller sets a feature level only if every registered broker supports it, and then registers no broker that does
not. Likewise, a coordinator writes values of version 1 only under transaction.version 1. Such a proof holds until the
level is lowered, because brokers can then be downgraded too. During a migration from ZooKeeper, a broker counts once it
is registered. `bootstrap.checkpoint` and `meta.properties` describe one directory and prove nothing of other brokers.

Source: `FeatureControlManager.reasonNotSupported`, `ClusterControlManager.processRegistrationFeature` (KIP-584,
KIP-778), `MetadataVersion`, `Feature`.

Tests: `tests/replay/test_version_times.py`.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple

from pipeline.model.grouping import merge_spans
from pipeline.replay.log_coverage import ALWAYS, NEVER
from pipeline.replay.version_bounds import ALL_NEW, Version, VersionEvidence
from schemas.codes import METADATA_TOPIC

METADATA_VERSION = "metadata.version"
TRANSACTION_VERSION = "transaction.version"
RELEASES: Mapping[str, tuple[tuple[int, Version], ...]] = {
    METADATA_VERSION: (
        (1, (3, 3)), (8, (3, 4)), (9, (3, 5)), (12, (3, 6)), (15, (3, 7)), (21, (3, 8)), (22, (3, 9)),
        (24, (4, 0)), (27, (4, 1)), (30, (4, 2)), (31, (4, 3)), (32, (4, 4)),
    ),
    TRANSACTION_VERSION: ((1, ALL_NEW),),
    "group.version": ((1, (3, 9)),),
    "eligible.leader.replicas.version": ((1, (4, 0)),),
    "share.version": ((1, (4, 1)), (2, (4, 4))),
    "streams.version": ((1, (4, 1)),),
}  # fmt: skip
"""For each feature, the first release that knows a level. A level that is not listed counts as the one below it.

A release knows some later levels for tests (`unstable.feature.versions.enable`). For example, 4.2 knows level 30 of
4.3, so that level proves only 4.2. The exception is transaction.version, which counts as the release it is meant for.
"""


class Level(NamedTuple):
    """A feature level from a record or a snapshot of the controller. Level 0 turns the feature off.

    For a snapshot, the offset is the one after it, and the time is that of its last record.
    """

    feature: str
    level: int
    offset: int
    timestamp_ms: int
    leader_epoch: int


class VersionProof(NamedTuple):
    """All brokers of a copy were of this version at least, from one time (inclusive) to another (exclusive)."""

    version: Version
    from_ms: int
    until_ms: int
    evidence: VersionEvidence


class ClusterVersions(NamedTuple):
    """What is known of all brokers of a copy.

    Attributes:
        proofs: They may overlap: the greatest version counts.
        unknown_until_ms: Before this time, the records are missing that would show whether the brokers already had
            version 4.0. It is `NEVER` if no such record is missing.
    """

    proofs: tuple[VersionProof, ...] = ()
    unknown_until_ms: int = NEVER

    def at(self, ms: int | None) -> Version | None:
        """Returns the greatest lower bound at a time, or None if nothing is proven or the time is unknown."""
        if ms is None:
            return None
        versions = (proof.version for proof in self.proofs if proof.from_ms <= ms < proof.until_ms)
        return max(versions, default=None)

    def spans(self, version: Version) -> list[tuple[int, int]]:
        """Returns the spans of time for which a version is proven. Overlapping spans are merged."""
        return merge_spans(
            (proof.from_ms, proof.until_ms) for proof in self.proofs if proof.version >= version
        )


def prove_versions(
    copy: int,
    levels: Sequence[Level],
    formats: Iterable[VersionEvidence],
    *,
    has_all_levels: bool,
    has_all_states: bool,
    skew_ms: int,
) -> ClusterVersions:
    """Combines what the feature levels of a copy, sorted by offset, and its record formats prove.

    The two flags say whether `__cluster_metadata` and all of `__transaction_state` are there from their first record.
    """
    proofs = _prove_by_levels(copy, levels, skew_ms)
    disabled_ms = [
        level.timestamp_ms
        for level in levels
        if level.feature == TRANSACTION_VERSION and level.level == 0
    ]
    for evidence in formats:
        if evidence.copy == copy and (version := evidence.proves.every):
            ms = ALWAYS if evidence.timestamp_ms is None else evidence.timestamp_ms
            until = min((end + skew_ms for end in disabled_ms if end > ms), default=ALWAYS)
            proofs.append(VersionProof(version, ms - skew_ms, until, evidence))
    first_ms = min((proof.from_ms for proof in proofs if proof.version >= ALL_NEW), default=NEVER)
    is_decided = has_all_levels or _was_old(levels, proofs) or (has_all_states and not levels)
    return ClusterVersions(tuple(proofs), NEVER if is_decided else first_ms)


def _prove_by_levels(copy: int, levels: Sequence[Level], skew_ms: int) -> list[VersionProof]:
    """Each level proves a release until its feature is set to another level."""
    proofs = []
    following: dict[str, int] = {}
    for level in reversed(_keep_changes(levels)):
        until = following.get(level.feature, ALWAYS)
        following[level.feature] = level.timestamp_ms + skew_ms
        version = find_release(level.feature, level.level)
        if version is not None:
            name = f"{level.feature} {level.level}"
            evidence = VersionEvidence(
                copy, METADATA_TOPIC, 0, level.leader_epoch, name, level.offset, level.timestamp_ms
            )
            proofs.append(VersionProof(version, level.timestamp_ms - skew_ms, until, evidence))
    return proofs[::-1]


def _keep_changes(levels: Iterable[Level]) -> list[Level]:
    """Drop levels that repeat the current value, as those of snapshots do."""
    current_levels: dict[str, int] = {}
    changes = []
    for level in levels:
        if current_levels.get(level.feature) != level.level:
            changes.append(level)
        current_levels[level.feature] = level.level
    return changes


def _was_old(levels: Sequence[Level], proofs: Iterable[VersionProof]) -> bool:
    """Whether the oldest retained metadata.version is below 4.0, so that earlier records cannot prove more."""
    first = next((level for level in levels if level.feature == METADATA_VERSION), None)
    return first is not None and not any(
        proof.version >= ALL_NEW and proof.from_ms < first.timestamp_ms for proof in proofs
    )


def find_release(feature: str, level: int) -> Version | None:
    """Returns the first release that knows a feature level, or None if the level proves nothing."""
    steps = RELEASES.get(feature, ())
    return max((version for first, version in steps if first <= level), default=None)


def find_strongest(versions: ClusterVersions) -> VersionProof | None:
    """Returns the earliest proof of the greatest lower bound that still holds at the end of the copy."""
    return max(
        (proof for proof in versions.proofs if proof.until_ms == ALWAYS),
        key=lambda proof: (proof.version, -proof.from_ms, -proof.evidence.offset),
        default=None,
    )
