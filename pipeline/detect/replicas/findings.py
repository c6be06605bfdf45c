"""Makes the findings about compacted replicas, and says what could not be compared."""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from operator import attrgetter
from typing import NamedTuple

from pipeline.bronze.coverage.doubts import Doubt, DoubtKind, make_doubt
from pipeline.bronze.coverage.replicas.replica_facts import ReplicaFacts
from pipeline.detect.replicas.advice import advise
from pipeline.detect.replicas.classes import MISSED_MARKER, RECORDS_ON_ONE_REPLICA
from pipeline.detect.replicas.lone_records import (
    LoneBatch,
    Witness,
    are_cleaners_known,
    find_uncertain_replicas,
    select_lone_batches,
    select_tombstone_pairs,
)
from pipeline.detect.replicas.missed_markers import Miss, Support, find_misses
from pipeline.detect.replicas.pairs import ComparisonObstacle, LogPair, name_brokers
from pipeline.model.affected_range import AffectedRange, join_ranges
from pipeline.model.assumptions import Assumption
from pipeline.model.finding import CRITICAL, MAJOR, Finding, Place
from pipeline.model.grouping import group_rows
from pipeline.model.keys import PartitionKey
from pipeline.model.query import Query
from pipeline.model.text import format_count, format_offsets
from pipeline.replay.markers.outcome import RecordOutcome
from pipeline.silver.facts import Facts
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC, ControlType
from schemas.gold import Effect

_OUTCOMES: dict[int | None, RecordOutcome] = {
    ControlType.COMMIT: RecordOutcome.COMMITTED,
    ControlType.ABORT: RecordOutcome.NOT_COMMITTED,
    None: RecordOutcome.UNKNOWN,
}
_VERBS: dict[int | None, str] = {ControlType.COMMIT: "committed", ControlType.ABORT: "aborted"}
_WITNESSES = {
    Witness.CHECKPOINTS: "The cleaner that kept the records has come at least as far as the one that removed them.",
    Witness.KEYS: "Each is the last value of its key, and the other replica has no later record of that key.",
    Witness.TXN_INDEXES: "Only the .txnindex of the other replica lists them as aborted.",
}
_REFUTED_BY = "a new copy of the same replicas that has a file which this copy lacks"


class _ProducerName(NamedTuple):
    copy: int
    producer_id: int
    transactional_id: str


_PRODUCER_NAMES = Query(
    _ProducerName,
    """SELECT copy, producer_id, max_by(transactional_id, struct(is_current, append_ms, transactional_id))
        AS transactional_id
    FROM {owner} LEFT SEMI JOIN {producers} USING (copy, producer_id) GROUP BY ALL""",
    needs=("producers", "owner"),
    inputs={"producers": "copy int, producer_id bigint"},
)


class _Remains(NamedTuple):
    replica_id: int
    finding_id: str
    record_count: int


_REMAINS = Query(
    _Remains,
    """SELECT /*+ BROADCAST(span) */ replica_id, finding_id, sum(records_count) AS record_count FROM (
        SELECT replica_id, base_offset, producer_id, records_count FROM {batch} WHERE NOT is_control
        UNION ALL SELECT replica_id, base_offset, producer_id, 1 FROM {txn_state}
        UNION ALL SELECT replica_id, base_offset, producer_id, 1 FROM {offset_commit}
    ) JOIN {spans} AS span USING (replica_id)
    WHERE :spans AND base_offset BETWEEN low AND high AND (writer_id IS NULL OR writer_id = producer_id)
    GROUP BY ALL""",
    needs=("spans",),
    inputs={
        "spans": "replica_id bigint, finding_id string, writer_id bigint, low bigint, high bigint"
    },
)


def find_other_outcomes(facts: Facts, pairs: Sequence[LogPair]) -> list[Finding]:
    """Returns a finding for each transaction with a missed marker, and one for the other lone records of a replica."""
    lone_batches = select_lone_batches(facts, pairs)
    misses = find_misses(facts, pairs, lone_batches)
    by_partition = group_rows(misses, attrgetter("replica.key"))
    producers = sorted({(miss.replica.copy, miss.producer_id) for miss in misses})
    names = {
        (row.copy, row.producer_id): row.transactional_id
        for row in facts.select(_PRODUCER_NAMES, producers=producers)
    }
    findings = []
    for of_partition in by_partition.values():
        shown = (miss for miss in of_partition if miss.support is not Support.FILE_GAP)
        for same in group_rows(shown, attrgetter("producer_id", "marker", "support")).values():
            name = names.get((same[0].replica.copy, same[0].producer_id))
            findings.append(_describe_misses(same, of_partition, name))
    uncertain_ids = find_uncertain_replicas(pairs, lone_batches)
    findings += _describe_lone_batches(facts, lone_batches, by_partition, uncertain_ids)
    return findings + list(_repeat_unrepaired(facts, findings))


def _name_partition(replica: ReplicaFacts) -> str:
    return f"{replica.topic}-{replica.partition}"


def _make_range(replica: ReplicaFacts, rows: Miss | LoneBatch, effect: Effect) -> AffectedRange:
    return AffectedRange(
        replica.topic,
        replica.partition,
        rows.first_offset,
        rows.last_offset,
        effect,
        record_count=rows.record_count,
        is_exact=rows.record_count == rows.last_offset - rows.first_offset + 1,
    )


def _describe_misses(
    misses: Sequence[Miss], of_partition: Sequence[Miss], transactional_id: str | None
) -> Finding:
    first = min(misses, key=attrgetter("first_offset", "replica.log_dir"))
    replica = first.replica
    is_proven = first.support is Support.PROVEN
    last_offset = max(miss.last_offset for miss in misses)
    offsets = format_offsets([(first.first_offset, last_offset)])
    brokers = name_brokers(miss.replica for miss in misses)
    others = name_brokers(other for miss in misses for other in miss.others)
    outcome = first.outcome if all(miss.outcome == first.outcome for miss in misses) else None
    name = _name_partition(replica)
    readers = "groups" if replica.topic == OFFSETS_TOPIC else "read_committed consumers"
    if first.marker is None:
        effect = Effect.BLOCKED
        title = f"A transaction blocks {name} at offset {first.first_offset} on {brokers}, but not on {others}"
        ending = f"On {brokers}, no marker has ended it, so {readers} wait for it there. On {others}, it is not open."
    else:
        if first.marker.type == ControlType.COMMIT:
            effect = Effect.ABORTED if is_proven else Effect.UNEXPECTED
            harm = "get aborted"
        else:
            effect = Effect.LOST
            harm = "miss committed"
        title = f"In {name} on {brokers}, {readers} {'' if is_proven else 'may '}{harm} records at {offsets}"
        ending = (
            f"On {brokers}, the records count as {_VERBS[first.marker.type]} because of the marker at offset "
            f"{first.marker.offset}, which {'belongs' if is_proven else 'seems to belong'} to a later transaction. "
            f"On {others}, that marker does not end them."
        )
    return Finding(
        copy=replica.copy,
        label=MISSED_MARKER.name,
        severity=CRITICAL if is_proven else MAJOR,
        assumes=Assumption.REPLICA_MISSED_MARKER.unless(is_proven),
        title=title,
        explanation=f"Producer {first.producer_id} (epoch {first.producer_epoch}) wrote a transaction at {offsets}. "
        f"{ending} {_explain_outcome(first, outcome)}",
        advice=advise(replica.topic, misses if is_proven else (), of_partition),
        refuted_by=_REFUTED_BY if is_proven else "",
        places=list(_cite(first)),
        ranges=[_make_range(replica, miss, effect) for miss in misses],
        topic=replica.topic,
        partition=replica.partition,
        producer_id=first.producer_id,
        producer_epoch=first.producer_epoch,
        transactional_id=transactional_id,
        first_offset=first.first_offset,
        last_offset=last_offset,
        record_outcome=_OUTCOMES[outcome].value,
    )


def _explain_outcome(miss: Miss, outcome: int | None) -> str:
    if outcome is not None:
        source = "The coordinator's log" if miss.decision else "The marker on another replica"
        return f"{source} shows that the transaction was {_VERBS[outcome]}."
    if miss.decision and miss.marker:
        return (
            f"The timestamps of the records lie within a transaction that was {_VERBS[miss.decision.outcome]}. That "
            "is no proof, because they may not be the times at which the records were sent."
        )
    return "The logs do not prove whether the records were committed."


def _cite(miss: Miss) -> Iterator[Place]:
    log = miss.replica
    yield Place(log.topic, log.partition, miss.first_offset, "first batch without its marker")
    if miss.missed:
        what = "header of the removed marker" if miss.missed.type is None else "missed marker"
        yield Place(log.topic, log.partition, miss.missed.offset, what)
    if miss.marker:
        yield Place(log.topic, log.partition, miss.marker.offset, "next marker of the producer")
    if decision := miss.decision:
        what = "decision of the coordinator"
        yield Place(TXN_TOPIC, decision.coordinator_partition, decision.prepare_offset, what)


def _describe_lone_batches(
    facts: Facts,
    witnesses: Mapping[LoneBatch, Witness],
    misses: Mapping[PartitionKey, Sequence[Miss]],
    uncertain_ids: Collection[int],
) -> Iterator[Finding]:
    """Leaves out the batches that a proven miss names."""
    for replica_id, of_replica in group_rows(witnesses, attrgetter("replica_id")).items():
        replica = facts.replica_by_id[replica_id]
        of_partition = misses.get(replica.key, ())
        proven = [miss for miss in of_partition if miss.support is Support.PROVEN]
        batches = sorted(
            batch
            for batch in of_replica
            if not any(
                miss.first_offset <= batch.first_offset and batch.last_offset <= miss.last_offset
                for miss in proven
            )
        )
        if not batches:
            continue
        others = {facts.replica_by_id[batch.other_id] for batch in batches}
        is_lost = others <= {miss.replica for miss in proven}
        effect = Effect.LOST if is_lost else Effect.UNEXPECTED
        ranges = join_ranges(_make_range(replica, batch, effect) for batch in batches)
        offsets = format_offsets([(ranges[0].first_offset, ranges[-1].last_offset)])
        causes = [miss for miss in proven if miss.replica in {replica, *others}]
        is_proven = bool(causes) or replica_id not in uncertain_ids
        rests_on_checkpoints = not causes and all(
            witnesses[batch] is Witness.CHECKPOINTS for batch in batches
        )
        caveat = (
            ""
            if is_proven
            else f" But the copy of {name_brokers(others)} may only lack a part of its files."
        )
        yield Finding(
            copy=replica.copy,
            label=RECORDS_ON_ONE_REPLICA.name,
            title=f"In {_name_partition(replica)}, records at {offsets} can be read from "
            f"{name_brokers([replica])}, but not from {name_brokers(others)}",
            explanation=f"The times at which the cleaners ran do not explain this. {_WITNESSES[witnesses[batches[0]]]} "
            f"Such a difference remains if either replica has missed a tombstone or a marker.{caveat}",
            advice=advise(replica.topic, causes, of_partition),
            assumes=[
                *Assumption.COPY_HAS_WHOLE_REPLICA.unless(is_proven),
                *Assumption.NO_OTHER_CLEANER.unless(
                    not rests_on_checkpoints or are_cleaners_known(facts, replica)
                ),
            ],
            refuted_by=_REFUTED_BY,
            places=[Place(replica.topic, replica.partition, ranges[0].first_offset, "first batch")],
            ranges=ranges,
            topic=replica.topic,
            partition=replica.partition,
            first_offset=ranges[0].first_offset,
            last_offset=ranges[-1].last_offset,
        )


def _repeat_unrepaired(facts: Facts, findings: Iterable[Finding]) -> Iterator[Finding]:
    """Yields the earlier findings whose evidence is gone, for as long as the replicas still differ in their records."""
    get_place = attrgetter("label", "topic", "partition", "first_offset")
    places = set(map(get_place, findings))
    earlier = [
        finding
        for finding in facts.earlier_findings
        if finding.is_of(MISSED_MARKER, RECORDS_ON_ONE_REPLICA) and get_place(finding) not in places
    ]
    logs = group_rows(facts.replicas, _name_partition)
    spans = [
        (
            log.replica_id,
            finding.finding_id,
            finding.producer_id,
            span.first_offset,
            span.last_offset,
        )
        for finding in earlier
        for span in finding.ranges
        for log in logs[finding.partition_name]
    ]
    remains = {
        (row.finding_id, row.replica_id): row.record_count
        for row in facts.select(_REMAINS, spans=spans)
    }
    for finding in earlier:
        peers = [
            log
            for log in logs[finding.partition_name]
            if log.log_end_offset > (finding.last_offset or 0)
        ]
        counts = [remains.get((finding.finding_id, log.replica_id), 0) for log in peers]
        are_equal = len(counts) > 1 and len(set(counts)) == 1
        if any(counts) and not are_equal:
            place = Place(peers[0].topic, peers[0].partition, finding.first_offset, "first batch")
            yield replace(
                finding, copy=peers[0].copy, advice=advise(place.topic, (), ()), places=[place]
            )


def list_unproven(facts: Facts, pairs: Sequence[LogPair]) -> Iterator[Doubt]:
    """Yields a doubt for each replica with a sign of a missed marker or tombstone that is not proven."""
    lone_batches = select_lone_batches(facts, pairs)
    for replica_id in sorted(find_uncertain_replicas(pairs, lone_batches)):
        holder = facts.replica_by_id[replica_id]
        message = (
            f"{name_brokers([holder])} has records of {_name_partition(holder)} that another replica lacks between two "
            "of its files. Compare the sizes of that replica's copied files with those on its broker"
        )
        yield make_doubt(DoubtKind.REPLICAS_MAY_DIFFER, message, holder.topic, holder.partition)
    misses = find_misses(facts, pairs, lone_batches)
    misses.sort(key=attrgetter("replica.replica_id", "first_offset"))
    for (replica, support), same in group_rows(misses, attrgetter("replica", "support")).items():
        if support is Support.PROVEN:
            continue
        reason = (
            "The marker may be in a file that the copy lacks, so copy that broker again"
            if support is Support.FILE_GAP
            else "The logs do not prove whether its records were committed"
        )
        message = (
            f"{name_brokers([replica])} may have missed the marker of the transaction at "
            f"{_name_partition(replica)}@{same[0].first_offset}. {reason}"
        )
        yield make_doubt(DoubtKind.REPLICAS_MAY_DIFFER, message, replica.topic, replica.partition)


def list_uncompared(
    facts: Facts, all_pairs: Sequence[LogPair], compared: Sequence[LogPair]
) -> Iterator[str]:
    """Says what could not be compared, although nothing points to a fault."""
    unequal = group_rows(
        (pair for pair in all_pairs if pair.has_other_batches), attrgetter("obstacle")
    )
    checked_ids = {pair.ids for pair in select_tombstone_pairs(facts, compared)}
    limits = {
        "the compacted part of {}, which this run did not read again (use --read-all)": unequal[
            ComparisonObstacle.CONTINUED
        ],
        "the compacted part of {}, where a replica is damaged, incomplete or an export": unequal[
            ComparisonObstacle.FLAWED_COPY
        ],
        "the markers and tombstones that were removed from {} beyond the end of a replica": [
            pair for pair in unequal[None] if pair.is_behind
        ],
        "missed tombstones, and missed markers that left no sign, in {} whose replicas are compacted differently": [
            pair for pair in unequal[None] if pair.ids not in checked_ids
        ],
    }
    for text, pairs in limits.items():
        if names := {_name_partition(pair.own.replica) for pair in pairs}:
            example = min(names) if len(names) == 1 else f"such as {min(names)}"
            yield text.format(f"{format_count(len(names), 'partition')} ({example})")
