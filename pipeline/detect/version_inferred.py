"""`version_inferred`: what formats and feature levels prove about the versions that wrote the log.

Promise: none is broken; a defect is never reported for brokers that are proven to have its fix (Kafka:
`TransactionLogValue`, `OffsetCommitValue`, `FeatureLevelRecord`; KIP-584, KIP-848, KIP-890, KIP-1022).

Rule: transaction.version of the transactions (`transaction_version`); the greatest lower bound of all brokers' version
with the record that proves it, such as metadata.version in `__cluster_metadata`, and a greater one that is proven of
the leader of one leader epoch (`_describe_version`); records that only the newer group coordinator writes
(`group_coordinator`). A level proves the first release that knows it, if only for tests: that of 4.3 proves 4.2.

Normal: always; a log without such records proves nothing, which does not mean that it is old.

Refuted by: only a copy that is not of this cluster.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping

from pipeline.detect.common.detector import Detector, Need
from pipeline.detect.common.finding import Finding, Place
from pipeline.replay import version_bounds, version_times
from pipeline.replay.version_bounds import FORMATS, Bound, Evidence, format_version
from pipeline.replay.version_times import ClusterVersions, Proof
from pipeline.silver import broker_versions
from pipeline.silver.facts import Facts
from pipeline.storage.grouping import Grouping, group_table
from schemas import silver

CODE = "version_inferred"
CLASSES = {
    ("info", "proven"): {
        "transaction_version": "which transaction.version the transactions have",
        "broker_version": "a lower bound of all brokers' version, or of one that led a partition",
        "group_coordinator": "the group coordinator of KIP-848 led a partition",
    }
}
FIXED_IN = "no defect"
_ADVICE = {
    "transaction_version": "Nothing where all are of version 2. Where some are below it and all brokers and clients "
    "are 4.0 or later: kafka-features.sh --bootstrap-server <host:port> upgrade --feature transaction.version=2.",
    "broker_version": "Give --kafka-version where the brokers are newer than this proves.",
    "group_coordinator": "Nothing to do.",
}


def find(facts: Facts) -> list[Finding]:
    """Gives one finding for each class and copy."""
    counts: dict[int, Counter[int]] = defaultdict(Counter)
    columns = ["copy", "transaction_version"]
    (versions,) = group_table(facts.aggregator, silver.TRANSACTION, columns, Grouping(columns))
    for row in versions.to_pylist():
        counts[row["copy"]][row["transaction_version"]] = row["count"]
    return describe_versions(
        counts, broker_versions.find_formats(facts), broker_versions.find_known(facts)
    )


def describe_versions(
    counts: Mapping[int, Mapping[int, int]],
    formats: Iterable[Evidence],
    brokers: Mapping[int, ClusterVersions],
) -> list[Finding]:
    """What formats and feature levels prove, a copy at a time.

    Args:
        counts: Copy -> transaction.version -> transactions.
        formats: First records of each format.
        brokers: Copy -> what is known of all its brokers.
    """
    records = list(formats)
    findings = [_describe_transactions(copy, counts[copy]) for copy in sorted(counts)]
    some = version_bounds.find_greatest(version_bounds.find_leader_bounds(records))
    for copy in sorted(some.keys() | brokers.keys()):
        every = version_times.find_strongest(brokers.get(copy, ClusterVersions()))
        if every is not None:
            findings.append(_describe_all_brokers(every))
        if copy in some and (every is None or some[copy].version > every.version):
            findings.append(_describe_one_broker(some[copy]))
    return findings + _find_new_coordinators(records)


def _describe_all_brokers(proof: Proof) -> Finding:
    """The lower bound of a copy's brokers as a finding."""
    version = format_version(proof.version)
    return _describe_version(
        proof.evidence,
        f"brokers are of Kafka {version} or later",
        f"which needs all brokers of the cluster to be of Kafka {version} or later",
    )


def _describe_one_broker(bound: Bound) -> Finding:
    """The lower bound of the one broker that led a partition as a finding."""
    record = bound.evidence
    version = format_version(bound.version)
    return _describe_version(
        record,
        f"a broker is of Kafka {version} or later",
        f"which Kafka {version} and later write. It was written in leader epoch {record.leader_epoch}: this "
        "is proven of the broker that led then, not of the others, which an upgrade may not have reached",
    )


def _describe_version(record: Evidence, title: str, proof: str) -> Finding:
    """A proven version.

    Args:
        record: What proves it.
        title: Whose version, and which.
        proof: Why that follows, as the end of a sentence.
    """
    return Finding(
        copy=record.copy,
        label="broker_version",
        severity="info",
        certainty="proven",
        title=title,
        explanation=f"{record.topic}-{record.partition} holds {record.format} at offset {record.offset}, {proof}.",
        topic=record.topic,
        partition=record.partition,
        first_offset=record.offset,
        first_timestamp_ms=record.timestamp_ms,
        places=(
            Place(
                record.topic, record.partition, record.offset, f"first record with {record.format}"
            ),
        ),
    )


def _find_new_coordinators(formats: Iterable[Evidence]) -> list[Finding]:
    """The group coordinator's generation of each copy, where its records show the new one."""
    first: dict[int, Evidence] = {}
    for record in sorted(
        formats, key=lambda record: (record.timestamp_ms or 0, record.partition, record.offset)
    ):
        proven = FORMATS.get((record.topic, record.format))
        if proven is not None and proven.is_newer_coordinator:
            first.setdefault(record.copy, record)
    return [_describe_coordinator(record) for _, record in sorted(first.items())]


def _describe_coordinator(record: Evidence) -> Finding:
    return Finding(
        copy=record.copy,
        label="group_coordinator",
        severity="info",
        certainty="proven",
        title="the new group coordinator was in use",
        explanation=f"{record.topic}-{record.partition} holds {record.format} at offset {record.offset}, in leader "
        f"epoch {record.leader_epoch}. Only the group coordinator of KIP-848 writes it, which has no race of "
        f"KAFKA-17507.",
        topic=record.topic,
        partition=record.partition,
        first_offset=record.offset,
        places=(
            Place(
                record.topic, record.partition, record.offset, f"first record with {record.format}"
            ),
        ),
    )


def _describe_transactions(copy: int, counts: Mapping[int, int]) -> Finding:
    """Which transaction.version the copy's transactions have, with how many of each.

    Version 0 and 1 are told apart only by the format of the value; version 2 by its tag or by the raised epoch.
    """
    listed = ", ".join(f"{counts[version]} of version {version}" for version in sorted(counts))
    newest = max(counts)
    return Finding(
        copy=copy,
        label="transaction_version",
        severity="info",
        certainty="proven",
        title=f"transactions run under transaction.version {newest}"
        + ("" if len(counts) == 1 else " and below"),
        explanation=f"Transactions: {listed}. Below version 2 a late write can join the producer's next transaction "
        f"(KIP-890); clients older than 4.0 and librdkafka keep the older behaviour on newer brokers.",
    )


DETECTOR = Detector(
    CODE,
    (Need.SEGMENTS,),
    find,
    advice=_ADVICE,
    refuted_by="only a copy that is not of this cluster",
)
