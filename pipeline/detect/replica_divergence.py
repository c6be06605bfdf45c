"""`replica_divergence`: two replicas of one partition hold different histories.

Promise: What lies below the high watermark is the same on every replica and is never lost (Kafka replication protocol,
KIP-101, KIP-279).

Rule: Replicas are compared at and above their cleaner offsets. They differ if one offset has another CRC or leader
epoch (`same_offset_other_bytes`), or if the replica with the newer leader epoch lacks the other's tail (`lost_tail`).
That is critical if the offset lies below the high watermark of the older replica, or if a COMMIT shows that the tail
was acknowledged. `__cluster_metadata` names the cause if the new leader was elected outside the ISR. Such an election
is reported on its own once the old leader has truncated its log, or if it was not copied (`unclean_election`).

Normal: A follower may lag. A clean election may truncate a tail above the high watermark (`uncommitted_tail`, info).
Brokers before 2.8 have no topic ids, so a directory may be left over from a deleted topic of the same name
(`other_incarnation`, info). Then the replicas share no batch, and their leader epochs do not follow each other.

Refuted by: A copy of the older replica that was taken before it truncated its tail.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from typing import NamedTuple

import pyarrow as pa
import pyarrow.compute as pc
from pyarrow.compute import field

from pipeline.coverage.fetched_copies import is_fetched
from pipeline.detect.common.detector import Detector
from pipeline.detect.common.elections import UncleanElection, find_unclean_elections
from pipeline.detect.common.finding import Finding, cite, describe, fill, format_offsets, pick
from pipeline.replay.cluster_history import UNCLEAN
from pipeline.silver.facts import Facts, Row, to_arrays
from pipeline.silver.joins import Query
from pipeline.storage.grouping import Grouping
from pipeline.wire.batch import CONTROL_COMMIT
from schemas import bronze, silver
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC

CODE = "replica_divergence"
CLASSES = {
    ("critical", "proven"): {
        "same_offset_other_bytes": "the same offset has other bytes or another leader epoch",
        "lost_tail": "the replica of the newer leader epoch lacks an acknowledged tail",
    },
    ("major", "consistent_with"): {
        "unclean_election": "a leader was elected outside the ISR, so records may be lost"
    },
    ("info", "proven"): {"uncommitted_tail": "the difference was never acknowledged"},
    ("info", "consistent_with"): {
        "other_incarnation": "without topic ids: perhaps left over from a deleted topic of the same name"
    },
}
FIXED_IN = {
    "same_offset_other_bytes": "unclean.leader.election.enable=false; KAFKA-18723 in 3.9.1, 4.0.1, 4.1.0",
    "lost_tail": "unclean.leader.election.enable=false; KAFKA-17076 in 4.0.0",
    "*": "unclean.leader.election.enable=false",
}
WRITERS_NAMED = 3
"""A finding names at most this many writers of lost records."""
_SAVE = (
    "Save {topic}-{partition} of broker {other_broker_id} before that broker runs again: as a follower it "
    "truncates what differs. These files hold acknowledged records that the leader lost. From them, write again the "
    "committed records that no producer has resent since. Set unclean.leader.election.enable=false."
)
_AFTER_ELECTION = (
    "If a broker that was in sync has not run since, save its {topic}-{partition} before it starts, and audit it with "
    "this copy. Otherwise compare what the producers sent before the election with what the partition holds. Set "
    "unclean.leader.election.enable=false, unless an operator forced the election."
)
_NEEDS_PAIR = "needs the same partition from two brokers"
_LOSS = (
    " Broker {broker_id} lacks {count:record|records} that broker {other_broker_id} has at {offsets}, "
    "written by {writers}{more}."
)
_ADVICE = {
    "other_incarnation": "Nothing shows that these directories ever held the same topic. If it was deleted and created "
    "again, leave the old directory out of the copy; if not, the older replica's files hold lost records.",
    "uncommitted_tail": "Nothing to do: under acks=all, records that were not replicated were not acknowledged.",
}
"""The advice of the classes that show no loss."""
_PLACE = ("copy", "topic", "partition", "broker_id")
_IDENTITY = ("producer_id", "producer_epoch", "base_sequence", "crc")
_DIFFERING = Query(
    silver.REPLICA_COMPARISON, silver.REPLICA_COMPARISON.names, field("result") != "same"
)
_IS_DATA = (field("result") != "same") & (field("is_control").is_null() | ~field("is_control"))


def find(facts: Facts) -> Iterator[Finding]:
    """Yields a finding for each replica that differs from the replayed one, and for each further unclean election."""
    elections, explained = find_unclean_elections(facts), set()
    for row in _compare_replicas(facts):
        epochs = range((row["older_epoch"] or 0) + 1, (row["newer_epoch"] or 0) + 1)
        of_partition = elections.get((row["copy"], row["topic"], row["partition"]), [])
        cause = next((found for found in of_partition if found.state.leader_epoch in epochs), None)
        if row["label"] not in _ADVICE:
            explained.add(cause)
        yield _describe_difference(row, cause)
    for (copy, _, _), of_partition in elections.items():
        yield from (
            _describe_election(copy, found) for found in of_partition if found not in explained
        )


def _compare_replicas(facts: Facts) -> list[Row]:
    key = ("replayed_id", "replica_id")
    pairs = facts.summarise(_DIFFERING, key, min=["base_offset"], max=["last_offset", "result"])
    if not pairs:
        return []
    of_other_topic, committed = _find_other_topics(facts, pairs), _find_committed(facts)
    for row in pairs:
        replayed, other = (facts.replica_by_id[row[name]] for name in key)
        row |= pick(replayed._asdict(), *_PLACE, newer_epoch="max_leader_epoch")
        row |= pick(other._asdict(), other_broker_id="broker_id", older_epoch="max_leader_epoch")
        row |= {"offset": row["base_offset_min"], "high_watermark": other.high_watermark or 0}
        if other.replica_id in of_other_topic:
            row["label"] = "other_incarnation"
        elif row["offset"] < row["high_watermark"] or other.replica_id in committed:
            has_other_bytes = row["result_max"] == "different"  # It sorts after "beyond_end".
            row["label"] = "same_offset_other_bytes" if has_other_bytes else "lost_tail"
        else:
            row["label"] = "uncommitted_tail"
    losses = _explain_losses(facts, [row for row in pairs if row["label"] not in _ADVICE])
    return [row | {"loss": losses.get(row["replica_id"], "")} for row in pairs]


def _describe_difference(row: Row, cause: UncleanElection | None) -> Finding:
    advice = _ADVICE.get(row["label"], _SAVE)
    if cause and row["label"] == "uncommitted_tail":
        advice = _AFTER_ELECTION  # The checkpoint of the high watermark may be some seconds old.
    return describe(
        row
        | {
            "cause": f" The cause: {cause.describe()}." if cause else "",
            "after": f": {cause.describe()}" if cause else "",
        },
        label=row["label"],
        title="replicas {broker_id} and {other_broker_id} of {topic}-{partition} differ from offset {offset} on{after}",
        explanation="Broker {broker_id} (leader epoch {newer_epoch}) and broker {other_broker_id} (leader "
        "epoch {older_epoch}) hold different batches from offset {offset} on; the older replica's high "
        "watermark is {high_watermark}.{loss}{cause}",
        advice=advice,
        refuted_by="a copy in which the older replica had been truncated before",
        places=[
            cite(row, "offset", "first offset that differs"),
            *([cause.place] if cause else []),
        ],
        **pick(row, "topic", "partition", first_offset="offset", last_offset="last_offset_max"),
    )


def _describe_election(copy: int, election: UncleanElection) -> Finding:
    state, offset = election.state, election.start_offset
    row = state._asdict() | {
        "copy": copy,
        "election": election.describe(),
        "start_offset": offset,
        "where": "its own log end" if offset is None else f"offset {offset}",
        "old_leader": "the old leader"
        if state.previous_leader is None
        else f"broker {state.previous_leader}",
    }
    return describe(
        row,
        label="unclean_election",
        title="{topic}-{partition}: {election}",
        explanation="In {topic}-{partition}, {election}. It continued the log at {where}, in leader epoch "
        "{leader_epoch}. Any records and markers that {old_leader} had acknowledged from there on are lost. The "
        "election alone does not show whether there were any.",
        advice=_AFTER_ELECTION,
        refuted_by="a copy of the old leader, taken before it ran again, that ends where the new leader continued",
        places=[election.place, cite(row, "start_offset", "where the new leader continued")],
        first_offset=offset,
        **pick(
            row,
            "topic",
            "partition",
            first_timestamp_ms="timestamp_ms",
            last_timestamp_ms="timestamp_ms",
        ),
    )


def _find_committed(facts: Facts) -> set[int]:
    """Finds the replicas with data of a producer whose next marker in the replayed replica is a COMMIT without data.

    Any other empty COMMIT proves nothing. It may be resent, or end another transaction of the same epoch.
    """
    data = _DIFFERING._replace(where=_IS_DATA & field("is_transactional"))
    key = ("replayed_id", "replica_id", "producer_id", "producer_epoch")
    (writers,) = facts.group(data, Grouping(key))
    if not writers:
        return set()
    (starts,) = facts.group(_DIFFERING, Grouping(["replica_id"], min=["base_offset"]))
    writers = writers.drop_columns("count").join(starts.drop_columns("count"), "replica_id")
    producer = {"replayed_id": "replica_id", "producer_id": "producer_id"}

    def add_writers(piece: pa.Table) -> pa.Table:
        return writers.join(piece, list(producer), list(producer.values()), "inner")

    details = ("marker_type", "alignment", "first_offset", "transaction_epoch")
    only = {name: writers[source].unique().to_pylist() for source, name in producer.items()}
    markers = Query(
        silver.PARTITION_TXN, (*only, "marker_offset", *details), None, only, add_writers
    )
    is_later = field("marker_offset") >= field("base_offset_min")
    is_later &= field("transaction_epoch") == field("producer_epoch")
    is_later &= field("alignment") != "resent"
    (next_markers,) = facts.group(
        markers, Grouping(key, is_later, order=["marker_offset"], first=details)
    )
    is_empty_commit = (field("marker_type") == CONTROL_COMMIT) & field("first_offset").is_null()
    proofs = next_markers.filter(is_empty_commit & (field("alignment") == "aligned"))
    return set(proofs["replica_id"].to_pylist())


def _explain_losses(facts: Facts, pairs: list[Row]) -> dict[int, str]:
    """Describes, by replica id, the lost records and their writers. Resent records are not lost."""
    pair_of = {
        row["replica_id"]: row for row in pairs if row["topic"] not in (TXN_TOPIC, OFFSETS_TOPIC)
    }
    lost = _read_lost_batches(facts, pair_of)
    if not lost:
        return {}
    names = _name_producers(facts, lost["producer_id"].drop_null().unique().to_pylist())

    def name_writer(copy: int, producer_id: int) -> str:
        if producer_id < 0:
            return "a producer without id"
        return names.get((copy, producer_id), f"producer {producer_id}")

    losses = {}
    for replica_id in lost["replica_id"].unique().to_pylist():
        row = pair_of[replica_id]
        batches = lost.filter(field("replica_id") == replica_id)
        columns = to_arrays(batches.select(["producer_id", "base_offset", "last_offset"]))
        producer_ids, firsts, lasts = columns.values()
        writers = sorted(
            {name_writer(row["copy"], number) for number in set(producer_ids.tolist())}
        )
        words = {
            "count": int((lasts - firsts + 1).sum()),
            "offsets": format_offsets([(firsts.min(), lasts.max())]),
            "writers": ", ".join(writers[:WRITERS_NAMED]),
            "more": " and others" if len(writers) > WRITERS_NAMED else "",
        }
        losses[replica_id] = fill(_LOSS, row | words)
    return losses


def _read_lost_batches(facts: Facts, pair_of: dict[int, Row]) -> pa.Table:
    """Returns the differing data batches of some replicas that the replayed replica has at no offset."""
    data = _DIFFERING._replace(where=_IS_DATA, only={"replica_id": pair_of}, prepare=_add_identity)
    if not (differing := facts.read_table(data)):
        return differing
    key = ["replayed_id", "producer_id", "producer_epoch", "identity"]
    wanted = differing.select(key)

    def keep_resent(piece: pa.Table) -> pa.Table:
        return wanted.join(_add_identity(piece), key, ["replica_id", *key[1:]], "left semi")

    only = {"replica_id": {row["replayed_id"] for row in pair_of.values()}, "is_control": {False}}
    batches = Query(bronze.BATCH, ("replica_id", *_IDENTITY), only=only, prepare=keep_resent)
    resent = facts.read_table(batches)
    return differing.join(resent, key, join_type="left anti") if resent else differing


def _add_identity(batches: pa.Table) -> pa.Table:
    """A batch is known by its sequence, or by its checksum if it has no producer id."""
    has_producer = pc.greater_equal(batches["producer_id"], 0)
    return batches.append_column(
        "identity", pc.if_else(has_producer, batches["base_sequence"], batches["crc"])
    )


def _name_producers(facts: Facts, producer_ids: list[int]) -> dict[tuple[int, int], str]:
    """Names the latest owner of each copy and producer id."""
    owners = sorted(
        facts.read_rows(silver.OWNER, producer_id=producer_ids),
        key=lambda row: (row["is_current"], row["append_ms"] or 0, row["transactional_id"]),
    )
    return {
        (row["copy"], row["producer_id"]): f"transactional id {row['transactional_id']}"
        for row in owners
    }


def _find_other_topics(facts: Facts, pairs: list[Row]) -> set[int]:
    """Finds the replicas without a topic id that share no batch with the replayed one and may be of a deleted topic.

    A broker that was down while a topic was deleted and created again keeps the old directory (KIP-516).
    """
    replayed_ids = {
        row["replica_id"]: row["replayed_id"]
        for row in pairs
        if facts.replica_by_id[row["replayed_id"]].topic_id is None
    }
    only = {"replica_id": set(replayed_ids), "result": {"same"}}
    for row in facts.read_rows(silver.REPLICA_COMPARISON, ["replica_id"], **only):
        replayed_ids.pop(row["replica_id"], None)
    lineages = _read_lineages(facts, {*replayed_ids, *replayed_ids.values()})
    return {
        other
        for other, replayed in replayed_ids.items()
        if {other, replayed} <= lineages.keys()
        and not is_continuation(lineages[replayed], lineages[other])
    }


class Lineage(NamedTuple):
    """The lowest offset, leader epoch and timestamp of a log, and its highest leader epoch (-1 before Kafka 0.11)."""

    first_offset: int
    first_epoch: int
    last_epoch: int
    first_ms: int | None


def is_continuation(replica: Lineage, other: Lineage) -> bool:
    """Whether one log begins at offset 0 with later leader epochs and times than the other.

    An emptied replica that leads after an unclean election writes such a log. A new topic begins at leader epoch 0.
    """
    older, newer = sorted((replica, other), key=lambda lineage: lineage.last_epoch)
    is_later = newer.first_ms is None or older.first_ms is None or newer.first_ms >= older.first_ms
    return newer.first_offset == 0 and newer.first_epoch > older.last_epoch and is_later


def _read_lineages(facts: Facts, replica_ids: set[int]) -> dict[int, Lineage]:
    columns = ("base_offset", "partition_leader_epoch", "max_timestamp_ms")
    extremes: dict[int, list[set[int]]] = defaultdict(lambda: [set() for _ in columns])
    for table in (bronze.BATCH, bronze.TXN_STATE, bronze.OFFSET_COMMIT):
        batches = Query(table, ("replica_id", *columns), only={"replica_id": replica_ids})
        for row in facts.summarise(batches, ["replica_id"], min=columns, max=columns):
            for name, values in zip(columns, extremes[row["replica_id"]]):
                values |= {row[f"{name}_min"], row[f"{name}_max"]} - {None}
    return {
        replica_id: Lineage(min(offsets), min(epochs), max(epochs), min(times, default=None))
        for replica_id, (offsets, epochs, times) in extremes.items()
        if epochs
    }


def _has_pair(facts: Facts) -> bool:
    return len({(log.copy, log.topic, log.partition) for log in facts.replicas}) < len(
        facts.replicas
    )


def _explain_skip(facts: Facts) -> str | None:
    if is_fetched(facts.plan) and not _has_pair(facts):
        return f"{_NEEDS_PAIR}: --all-replicas"
    states = (state for history in facts.plan.histories.values() for state in history.partitions)
    return (
        None
        if _has_pair(facts) or any(state.election == UNCLEAN for state in states)
        else _NEEDS_PAIR
    )


DETECTOR = Detector(
    CODE,
    (),
    find,
    classes=CLASSES,
    explain_skip=_explain_skip,
    explain_unjudged=lambda facts: (
        None if _has_pair(facts) else f"only elections were checked: the comparison {_NEEDS_PAIR}"
    ),
    affects_reads=True,
    compares_brokers=True,
    kafka_issues={"same_offset_other_bytes": (18723,)},
)
