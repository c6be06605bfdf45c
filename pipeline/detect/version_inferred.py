"""`version_inferred`: what formats and feature levels prove about the versions that wrote the log.

Promise: None is broken; a defect is never reported for brokers that are proven to have its fix (Kafka:
`TransactionLogValue`, `OffsetCommitValue`, `FeatureLevelRecord`; KIP-584, KIP-848, KIP-890, KIP-1022).

Rule: The transactions show their transaction.version (`transaction_version`). Records such as metadata.version in
`__cluster_metadata` prove a lowest version of all brokers, or a higher one of the broker that led one leader epoch
(`broker_version`). Some records are written only by the newer group coordinator (`group_coordinator`). A feature level
proves the first release that knows it, even if only for tests: the level of 4.3 proves 4.2.

Normal: Always. A log without such records proves nothing, which does not mean that its brokers are old.

Refuted by: Only a copy that is not of this cluster.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from operator import attrgetter

from pipeline.detect.common.detector import Detector, Need
from pipeline.model.advice import Advice, make_command
from pipeline.model.finding import (
    INFO,
    PROVEN,
    Finding,
    FindingClass,
    Place,
)
from pipeline.replay import version_bounds, version_times
from pipeline.replay.version_bounds import Evidence, format_version
from pipeline.replay.version_times import ClusterVersions
from pipeline.silver import broker_versions
from pipeline.silver.facts import Facts, group_rows
from pipeline.silver.totals import TRANSACTION_TOTALS, TransactionTotals

CODE = "version_inferred"
CLASSES = (
    FindingClass(
        "transaction_version", (INFO,), PROVEN, "which transaction.version the transactions have"
    ),
    FindingClass(
        "broker_version",
        (INFO,),
        PROVEN,
        "a lower bound of all brokers' version, or of one that led a partition",
    ),
    FindingClass(
        "group_coordinator", (INFO,), PROVEN, "the group coordinator of KIP-848 led a partition"
    ),
)
FIXED_IN = "no defect"

_ADVICE: dict[str, str | Advice] = {
    "transaction_version": Advice(
        "Nothing to do if all use version 2. If some do not, and all brokers and clients are 4.0 or later: ",
        make_command("kafka-features.sh", "upgrade --feature transaction.version=2"),
        ".",
    ),
    "broker_version": "Give --kafka-version if the brokers are newer than this proves.",
    "group_coordinator": "Nothing to do.",
}


def find(facts: Facts) -> Iterator[Finding]:
    """Yields one finding for each class and copy."""
    counts = sorted(facts.select(TRANSACTION_TOTALS), key=attrgetter("copy", "transaction_version"))
    yield from map(_describe_transactions, group_rows(counts, attrgetter("copy")).values())
    yield from describe_versions(
        broker_versions.find_formats(facts), broker_versions.find_known(facts)
    )


def describe_versions(
    formats: Sequence[Evidence], clusters: Mapping[int, ClusterVersions]
) -> Iterator[Finding]:
    """Yields what the formats and feature levels of each copy prove."""
    newest_leaders = version_bounds.find_greatest(version_bounds.find_leader_bounds(formats))
    for copy, cluster in clusters.items():
        proof, leader = version_times.find_strongest(cluster), newest_leaders.get(copy)
        if proof is not None:
            version = format_version(proof.version)
            yield _describe_record(
                proof.evidence,
                "broker_version",
                f"brokers are of Kafka {version} or later",
                f"which needs all brokers of the cluster to be of Kafka {version} or later",
            )
        if leader is not None and (proof is None or leader.version > proof.version):
            version = format_version(leader.version)
            yield _describe_record(
                leader.evidence,
                "broker_version",
                f"a broker is of Kafka {version} or later",
                f"which Kafka {version} and later write. It was written in leader epoch "
                f"{leader.evidence.leader_epoch}: this is proven of the broker that led then, not of the others, which "
                "an upgrade may not have reached",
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
                "the new group coordinator was in use",
                f"in leader epoch {first.leader_epoch}. Only the group coordinator of KIP-848 writes it, which is free "
                "of the race KAFKA-17507",
            )


def _describe_record(record: Evidence, label: str, title: str, reason: str) -> Finding:
    topic, partition, offset = record.topic, record.partition, record.offset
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


def _describe_transactions(counts: list[TransactionTotals]) -> Finding:
    """Versions 0 and 1 differ only in the format of the value. Version 2 shows in its tag or in the raised epoch."""
    listed = ", ".join(
        f"{row.transaction_count} of version {row.transaction_version}" for row in counts
    )
    return Finding(
        copy=counts[0].copy,
        label="transaction_version",
        title=f"transactions run under transaction.version {counts[-1].transaction_version}"
        + ("" if len(counts) == 1 else " and below"),
        explanation=f"Transactions: {listed}. Below version 2 a late write can join the producer's next transaction "
        "(KIP-890); clients older than 4.0 and librdkafka keep the older behaviour on newer brokers.",
    )


DETECTOR = Detector(
    CODE,
    (Need.SEGMENTS,),
    find,
    page=__doc__,
    fixed_in=FIXED_IN,
    classes=CLASSES,
    advice=_ADVICE,
    refuted_by="only a copy that is not of this cluster",
)
