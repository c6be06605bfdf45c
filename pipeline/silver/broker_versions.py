"""Collects what the segments prove about the brokers' versions. No table is read for it."""

from collections import defaultdict
from collections.abc import Callable, Mapping

from pipeline.bronze.coverage.fetches.visits import find_visits
from pipeline.replay import version_times
from pipeline.replay.log_coverage import ALWAYS, Coverage
from pipeline.replay.version_bounds import (
    SHORT_SCAN_MS,
    SHORT_SCAN_SINCE,
    Version,
    VersionEvidence,
    parse_version,
)
from pipeline.replay.version_times import TRANSACTION_VERSION, ClusterVersions, Level
from pipeline.silver.facts import Facts
from schemas.codes import METADATA_TOPIC, TXN_TOPIC

Proven = Callable[[int, int | None], Version | None]
"""Copy and time (ms; None where unknown) -> the version that all brokers had at least then."""


def find_formats(facts: Facts) -> list[VersionEvidence]:
    """Returns the first record of each format that each leader of an internal topic wrote."""
    records = [(row.replica_id, *record) for row in facts.segments for record in row.formats]
    first: dict[tuple[int, int, str], VersionEvidence] = {}
    for replica_id, leader_epoch, name, offset, time_ms in sorted(records):
        replica = facts.replica_by_id.get(replica_id)
        if replica is not None and replica.is_replayed:
            leader = (replica.copy, replica.topic, replica.partition, leader_epoch)
            record = VersionEvidence(*leader, name, offset, None if time_ms < 0 else time_ms)
            first.setdefault((replica_id, leader_epoch, name), record)
    return list(first.values())


def find_known(facts: Facts) -> dict[int, ClusterVersions]:
    """Returns what is known of all brokers of each copy. If the user gave their version, no time is unknown."""
    formats = find_formats(facts)
    levels = _list_levels(facts)
    # A log that began with a snapshot may be empty and still count as complete, so offset 0 is needed too.
    from_zero = {segment.replica_id for segment in facts.segments if segment.first_offset == 0}
    with_all_levels = {
        log.copy
        for log in facts.replicas
        if log.is_replayed and log.topic == METADATA_TOPIC
        if log.is_complete and log.replica_id in from_zero
    }
    cut = {log.copy for log in facts.replicas if log.topic == TXN_TOPIC and not log.is_complete}
    return {
        copy: version_times.prove_versions(
            copy,
            levels.get(copy, []),
            formats,
            has_all_levels=copy in with_all_levels or facts.config.kafka_version is not None,
            has_all_states=copy not in cut and facts.coverage.everything[copy].is_read,
            skew_ms=facts.config.clock_skew_ms,
        )
        for copy in sorted({replica.copy for replica in facts.replicas})
    }


def _list_levels(facts: Facts) -> dict[int, list[Level]]:
    """Returns the feature levels in the metadata log of each copy, the oldest first."""
    levels: dict[int, list[Level]] = defaultdict(list)
    for segment in facts.segments:
        replica = facts.replica_by_id.get(segment.replica_id)
        if replica is not None and replica.is_replayed and replica.topic == METADATA_TOPIC:
            levels[replica.copy] += segment.feature_levels
    return {copy: sorted(own, key=lambda level: level.offset) for copy, own in levels.items()}


def find_transaction_versions(facts: Facts) -> dict[int, int]:
    """Returns the last transaction.version of each copy for which the cluster or its metadata log has told it."""
    logged = {
        copy: level.level
        for copy, levels in _list_levels(facts).items()
        for level in levels
        if level.feature == TRANSACTION_VERSION
    }
    asked = {copy: visit.transaction_version for copy, visit in find_visits(facts.plan).items()}
    return logged | asked


def find_copies_at_least(facts: Facts, version: Version) -> list[int]:
    """Returns the copies whose brokers are all proven or configured to have at least this version at the end."""
    configured = parse_version(facts.config.kafka_version) or ()
    strongest = {
        copy: version_times.find_strongest(brokers) for copy, brokers in find_known(facts).items()
    }
    return [
        copy
        for copy, proof in strongest.items()
        if configured >= version or (proof is not None and proof.version >= version)
    ]


def set_abort_scan(facts: Facts) -> Coverage:
    """Returns the run's coverage, with the longest time that its brokers need to notice a timeout."""
    tolerances = facts.coverage.tolerances
    copies = {replica.copy for replica in facts.replicas}
    if facts.config.abort_scan_ms is None and copies <= set(
        find_copies_at_least(facts, SHORT_SCAN_SINCE)
    ):
        tolerances = tolerances._replace(abort_scan_ms=SHORT_SCAN_MS)
    return facts.coverage._replace(tolerances=tolerances)


def find_proven(facts: Facts) -> Proven:
    """Returns a function that gives the configured or proven version of all brokers at a time."""
    return bound_at(parse_version(facts.config.kafka_version), find_known(facts))


def find_present(facts: Facts) -> Version | None:
    """Returns the greatest version that is configured, or proven for all brokers at the end of a copy."""
    get_version = find_proven(facts)
    versions = (get_version(copy, ALWAYS - 1) for copy in {log.copy for log in facts.replicas})
    return max(filter(None, versions), default=None)


def bound_at(configured: Version | None, brokers: Mapping[int, ClusterVersions]) -> Proven:
    """Combines the configured version, which holds at all times, with what is proven of each copy."""

    def bound(copy: int, ms: int | None) -> Version | None:
        return max(
            filter(None, (configured, brokers.get(copy, ClusterVersions()).at(ms))), default=None
        )

    return bound
