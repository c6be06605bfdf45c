"""`version_inferred`: what the logs prove about the Kafka versions that wrote them.

Promise: No promise is broken. The audit uses these facts so that it never blames a defect on brokers that are proven to
have its fix (Kafka: `TransactionLogValue`, `OffsetCommitValue`, `FeatureLevelRecord`; KIP-584, KIP-848, KIP-890,
KIP-1022).

Rule: Newer releases of Kafka write records that older releases cannot write.
* `transaction_version`: The coordinator's records show which transaction.version each transaction used. A transaction
  uses version 2 only if both the cluster and the client do. The running cluster or `__cluster_metadata` tells whether
  the cluster has it.
* `broker_version`: A record such as metadata.version in `__cluster_metadata` proves a minimum version of all brokers.
  Other records prove a higher version, but only of the broker that led a partition in one leader epoch. A feature level
  proves the first release that knows the level, even if only for tests. For example, the level of 4.3 proves only 4.2.
* `group_coordinator`: Some records are written only by the new group coordinator.

Normal: These findings are always normal. If a log has no such records, that does not mean that its brokers are old.

Refuted by: Only a copy that comes from another cluster.
"""

# Tests: `tests/replay/test_version_bounds.py`, `tests/detect/test_version_inferred.py`, `tests/detect/test_plants.py`.

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from operator import attrgetter

from pipeline.detect.common.detector import (
    Detector,
    DetectorLifecycle,
    FindingClass,
    Lifetime,
    Need,
)
from pipeline.model.advice import Advice, Role, Step, make_command
from pipeline.model.finding import INFO, PROVEN, Finding, Place
from pipeline.model.grouping import group_rows
from pipeline.model.premises import Premise
from pipeline.replay import version_bounds, version_times
from pipeline.replay.known_defects import warn_of_version_2
from pipeline.replay.version_bounds import VersionEvidence, format_version
from pipeline.replay.version_times import ClusterVersions
from pipeline.silver import broker_versions
from pipeline.silver.facts import Facts
from pipeline.silver.totals import TRANSACTION_TOTALS, TransactionTotals

CODE = "version_inferred"
TRANSACTION_VERSION = FindingClass(
    CODE,
    "transaction_version",
    (INFO,),
    PROVEN,
    "This says which transaction.version the transactions use.",
    rests_on=(Premise.PARTITION_NAME,),
    advice=Advice(
        "If all transactions use version 2, there is nothing to do.",
        Step.for_release(warn_of_version_2, Role.NOTE),
        Step(
            "If some do not, the cluster does not have version 2 yet, and all brokers and clients are 4.0 or later, "
            "enable version 2:"
        ),
        make_command("kafka-features.sh", "upgrade --feature transaction.version=2"),
    ),
)
CLIENT_IS_CAUSE = (
    "The cluster already has transaction.version 2. So a transaction below version 2 comes from a client that does not "
    "use it, unless the transaction is older than that setting."
)
_ADVICE_FOR_CLIENTS = Advice(
    "There is nothing to enable on the brokers.",
    Step.for_release(warn_of_version_2, Role.NOTE),
    Step(
        "To use version 2, change to a client that supports it, such as the Java client of Kafka 4.0 or later."
    ),
)
BROKER_VERSION = FindingClass(
    CODE,
    "broker_version",
    (INFO,),
    PROVEN,
    "This gives the minimum version of all brokers, or of one broker that led a partition.",
    rests_on=(Premise.PARTITION_NAME,),
    advice=Advice("If the brokers are newer than this, pass their version with --kafka-version."),
)
GROUP_COORDINATOR = FindingClass(
    CODE,
    "group_coordinator",
    (INFO,),
    PROVEN,
    "The new group coordinator (KIP-848) led a partition.",
    rests_on=(Premise.PARTITION_NAME,),
    advice=Advice("There is nothing to do."),
)
CLASSES = (TRANSACTION_VERSION, BROKER_VERSION, GROUP_COORDINATOR)


def find(facts: Facts) -> Iterator[Finding]:
    """Yields one finding for each class and copy."""
    counts = sorted(facts.select(TRANSACTION_TOTALS), key=attrgetter("copy", "transaction_version"))
    of_clusters = broker_versions.find_transaction_versions(facts)
    for copy, of_copy in group_rows(counts, attrgetter("copy")).items():
        yield _describe_transactions(of_copy, of_clusters.get(copy))
    yield from describe_versions(
        broker_versions.find_formats(facts), broker_versions.find_known(facts)
    )


def describe_versions(
    formats: Sequence[VersionEvidence], clusters: Mapping[int, ClusterVersions]
) -> Iterator[Finding]:
    """Yields what the formats and feature levels of each copy prove."""
    newest_leaders = version_bounds.find_greatest(version_bounds.find_leader_bounds(formats))
    for copy, cluster in clusters.items():
        proof = version_times.find_strongest(cluster)
        leader = newest_leaders.get(copy)
        if proof is not None:
            version = format_version(proof.version)
            yield _describe_record(
                proof.evidence,
                "broker_version",
                f"All brokers run Kafka {version} or later",
                f"which requires all brokers of the cluster to run Kafka {version} or later",
            )
        if leader is not None and (proof is None or leader.version > proof.version):
            version = format_version(leader.version)
            yield _describe_record(
                leader.evidence,
                "broker_version",
                f"At least one broker runs Kafka {version} or later",
                f"which only Kafka {version} and later write. It was written in leader epoch "
                f"{leader.evidence.leader_epoch}, so it proves the version of the broker that was the leader then. "
                "An upgrade may not have reached the other brokers",
            )
        if records := [
            record
            for record in formats
            if record.copy == copy and record.proves.is_newer_coordinator
        ]:
            first = min(
                records,
                key=lambda record: (record.timestamp_ms or 0, record.partition, record.offset),
            )
            yield _describe_record(
                first._replace(timestamp_ms=None),
                "group_coordinator",
                "The new group coordinator was in use",
                f"in leader epoch {first.leader_epoch}. Only the new group coordinator (KIP-848) writes such a "
                "record, and that coordinator does not have the race KAFKA-17507",
            )


def _describe_record(record: VersionEvidence, label: str, title: str, reason: str) -> Finding:
    topic = record.topic
    partition = record.partition
    offset = record.offset
    return Finding(
        copy=record.copy,
        label=label,
        title=title,
        explanation=f"{topic}-{partition} holds {record.proves.words} at offset {offset}, {reason}.",
        topic=topic,
        partition=partition,
        first_offset=offset,
        first_timestamp_ms=record.timestamp_ms,
        places=[Place(topic, partition, offset, f"first record with {record.proves.words}")],
    )


def _describe_transactions(counts: list[TransactionTotals], cluster_version: int | None) -> Finding:
    """Versions 0 and 1 differ only in the format of the value. Version 2 shows in its tag or in the raised epoch."""
    listed = ", ".join(
        f"{row.transaction_count} of version {row.transaction_version}" for row in counts
    )
    finding = Finding(
        copy=counts[0].copy,
        label=TRANSACTION_VERSION.name,
        title=f"Transactions use transaction.version {counts[-1].transaction_version}"
        + ("" if len(counts) == 1 else " and below"),
        explanation=f"The logs hold these transactions: {listed}. Below version 2, a late write can become part of "
        "the producer's next transaction (KIP-890). Clients older than 4.0 and librdkafka keep the older "
        "behaviour, even on newer brokers.",
    )
    if (cluster_version or 0) < 2 or counts[0].transaction_version >= 2:
        return finding
    explanation = f"{finding.explanation} {CLIENT_IS_CAUSE}"
    return replace(finding, explanation=explanation, advice=_ADVICE_FOR_CLIENTS)


DETECTOR = Detector(
    CODE,
    (Need.SEGMENTS,),
    find,
    classes=CLASSES,
    refuted_by="only a copy that comes from another cluster",
    lifecycle=DetectorLifecycle(lifetime=Lifetime.RUN),
)
