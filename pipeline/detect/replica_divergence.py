"""`replica_divergence`: two replicas of one partition hold different records, or a leader has lost some.

Promise: The records below the high watermark are the same on every replica, and they are never lost (Kafka replication
protocol, KIP-101, KIP-279). Every replica gives a read_committed consumer the same outcome for each transaction.

Rule: The audit compares the batches of the replicas. Where a log has been compacted, it compares only what the cleaner
may not change. See [Replicas of compacted logs](../reference/hangs.md#replicas-of-compacted-logs).
* `same_offset_other_bytes`: The same offset has another checksum or another leader epoch on two replicas. In
  the compacted part, the producer and the type of a marker count in place of the checksum.
* `missed_marker`: A replica has batches of a transaction, but not its marker. There, the transaction stays open, or
  takes the outcome of the producer's next marker. This happens if a follower is behind for longer than
  `delete.retention.ms`. This is major and not proven if the logs do not show the right outcome.
* `records_on_one_replica`: One replica serves records that another does not, and the times at which their cleaners ran
  do not explain it. An example is a record whose tombstone a follower has missed.
* `lost_tail`: The replica with the newer leader epoch lacks the last records of the other replica.
* `truncated_log`: An earlier run into the same output read records below the high watermark, and a later leader lacks
  them or has others at their offsets. This needs only one replica. See [Truncated logs](../reference/truncation.md).
* `unclean_election`: `__cluster_metadata` shows that a leader was elected while it was outside the ISR. This is a
  finding of its own if the old leader has already truncated its log, or was not copied. Otherwise the finding about the
  difference names the election.
* `uncommitted_tail`: The replicas differ, but nothing shows that those records were acknowledged.
* `other_incarnation`: The replicas share no batch, and their leader epochs do not follow each other. Brokers before
  2.8 have no topic ids, so a directory may be left over from a deleted topic of the same name.

Different batches are critical if the records had been acknowledged. That is the case if they are below the high
watermark of the older replica, or if a COMMIT marker shows it.

Normal: A follower may lag behind, and each broker compacts its replica at its own time. After a clean election, a
replica may truncate records above the high watermark.

Refuted by: A copy of the older replica that was taken before it truncated its log, or a file that the copy lacks.
"""

# Tests: `tests/detect/test_replica_divergence.py`, `tests/replicas/test_outcomes.py`, `tests/detect/test_plants.py`.

from collections import defaultdict
from collections.abc import Iterator, Sequence
from operator import attrgetter
from typing import NamedTuple

from pipeline.bronze.coverage.doubts import Doubt
from pipeline.bronze.coverage.fetches.fetched_copies import is_fetched
from pipeline.detect.common.detector import Detector, DetectorCoverage, DetectorReport
from pipeline.detect.replicas.classes import (
    CLASSES,
    CODE,
    LOST_TAIL,
    MISSED_MARKER,
    RECORDS_ON_ONE_REPLICA,
    SAME_OFFSET_OTHER_BYTES,
    UNCLEAN_ELECTION,
    UNCOMMITTED_TAIL,
)
from pipeline.detect.replicas.elections import UncleanElection, find_unclean_elections
from pipeline.detect.replicas.findings import find_other_outcomes, list_uncompared, list_unproven
from pipeline.detect.replicas.pairs import ComparedLog, LogPair, pair_logs, select_overlaps
from pipeline.detect.replicas.truncated_logs import (
    find_truncated_logs,
    list_losses,
    list_unconfirmed,
)
from pipeline.model.advice import Advice, Case, Step
from pipeline.model.affected_range import AffectedRange
from pipeline.model.assumptions import Assumption
from pipeline.model.finding import Finding, Place
from pipeline.model.grouping import group_rows
from pipeline.model.query import Query
from pipeline.model.text import format_offsets, format_value, plural
from pipeline.replay.cluster_history import UNCLEAN
from pipeline.replay.markers.labels import MarkerAlignment
from pipeline.silver.facts import Facts
from pipeline.wire.batch import CONTROL_COMMIT
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC
from schemas.gold import Effect

WRITERS_NAMED = 3
"""A finding names at most this many writers of lost records."""
_NEEDS_PAIR = "needs the same partition from two brokers"
_ADVICE: dict[str, str | Advice] = {
    "other_incarnation": Advice(
        "Nothing shows that these two directories ever held the same topic.",
        Step("Find out whether the topic was deleted and created again."),
        Case("If it was, leave the old directory out of the copy."),
        Case("If it was not, keep the older replica's files, because they hold lost records."),
    ),
    "uncommitted_tail": "There is nothing to do. With acks=all, records that were not replicated were not "
    "acknowledged to the producer.",
}
"""The advice of the classes that show no loss."""


class _Difference(NamedTuple):
    """The batches of a replica that the replayed one lacks or has with other bytes."""

    replica_id: int
    replayed_id: int
    first_offset: int
    last_offset: int | None
    has_other_bytes: bool
    shares_batches: bool


_DIFFERENCES = Query(
    _Difference,
    """SELECT replica_id, replayed_id, min(if(result = 'same', NULL, base_offset)) AS first_offset,
        max(if(result = 'same', NULL, last_offset)) AS last_offset, bool_or(result = 'different') AS has_other_bytes,
        bool_or(result = 'same') AS shares_batches
    FROM {replica_comparison} GROUP BY replica_id, replayed_id HAVING first_offset IS NOT NULL""",
    needs=("replica_comparison",),
)
_IS_DIFFERING_DATA = "result <> 'same' AND is_control IS NOT TRUE"


class _Replica(NamedTuple):
    replica_id: int


_ACKNOWLEDGED = Query(
    _Replica,
    f"""
    WITH writer AS (
        SELECT DISTINCT replica_id, replayed_id, start_offset, producer_id, producer_epoch
        FROM {{replica_comparison}} JOIN {{starts}} USING (replica_id) WHERE {_IS_DIFFERING_DATA} AND is_transactional
    )
    SELECT /*+ BROADCAST(writer) */ writer.replica_id FROM writer JOIN {{partition_txn}} AS txn
        ON txn.replica_id = replayed_id AND txn.producer_id = writer.producer_id AND transaction_epoch = producer_epoch
    WHERE marker_offset >= start_offset AND alignment <> '{MarkerAlignment.RESENT}'
    GROUP BY writer.replica_id, writer.producer_id, producer_epoch
    HAVING min_by(
        marker_type = {CONTROL_COMMIT:d} AND first_offset IS NULL AND alignment = '{MarkerAlignment.ALIGNED}',
        marker_offset
    )""",
    needs=("starts", "partition_txn"),
    inputs={"starts": "replica_id bigint, start_offset bigint"},
)
"""The replicas with data of a producer whose next marker in the replayed replica is a COMMIT without data.

Any other empty COMMIT proves nothing. It may be resent, or end another transaction of the same epoch.
"""


class _Loss(NamedTuple):
    """The records of one producer that the replayed replica has at no offset, and the producer's latest owner."""

    replica_id: int
    producer_id: int
    transactional_id: str | None
    record_count: int
    first_offset: int
    last_offset: int


_LOSSES = Query(
    _Loss,
    f"""
    WITH differing AS (
        -- A batch is known by its sequence, or by its checksum if it has no producer id.
        SELECT *, if(producer_id >= 0, base_sequence, crc) AS identity
        FROM {{replica_comparison}} JOIN {{logs}} USING (replica_id) WHERE {_IS_DIFFERING_DATA}
    ), replayed AS (
        SELECT replica_id AS replayed_id, producer_id, producer_epoch,
            if(producer_id >= 0, base_sequence, crc) AS identity
        FROM {{batch}} LEFT SEMI JOIN {{replayed_logs}} USING (replica_id) WHERE :replayed_logs AND NOT is_control
    ), lost AS (
        SELECT /*+ MERGE(replayed) */ copy, replica_id, coalesce(producer_id, -1) AS producer_id,
            min(base_offset) AS first_offset, max(coalesce(last_offset, base_offset)) AS last_offset,
            sum(coalesce(try_subtract(last_offset, base_offset), 0) + 1) AS record_count
        FROM differing LEFT ANTI JOIN replayed USING (replayed_id, producer_id, producer_epoch, identity) GROUP BY ALL
    )
    SELECT replica_id, producer_id, first_offset, last_offset, record_count,
        max_by(transactional_id, struct(is_current, append_ms, transactional_id)) AS transactional_id
    FROM lost LEFT JOIN {{owner}} USING (copy, producer_id) GROUP BY ALL""",
    needs=("logs",),
    inputs={"logs": "copy int, replica_id bigint", "replayed_logs": "replica_id bigint"},
)


class Lineage(NamedTuple):
    """The lowest offset, leader epoch and timestamp of a log, and its highest leader epoch (-1 before Kafka 0.11)."""

    first_offset: int
    first_epoch: int
    last_epoch: int
    first_ms: int | None


class _Log(NamedTuple):
    replica_id: int
    lineage: Lineage


_TIMES = "replica_id, base_offset, partition_leader_epoch, max_timestamp_ms"
_LINEAGES = Query(
    _Log,
    f"""SELECT replica_id, struct(
        min(base_offset) AS first_offset, min(partition_leader_epoch) AS first_epoch,
        max(partition_leader_epoch) AS last_epoch, min(max_timestamp_ms) AS first_ms
    ) AS lineage
    FROM (
        SELECT {_TIMES} FROM {{batch}} UNION ALL SELECT {_TIMES} FROM {{txn_state}}
        UNION ALL SELECT {_TIMES} FROM {{offset_commit}}
    ) LEFT SEMI JOIN {{logs}} USING (replica_id)
    WHERE :logs GROUP BY replica_id HAVING count(partition_leader_epoch) > 0""",
    needs=("logs",),
    inputs={"logs": "replica_id bigint"},
)


def find(facts: Facts) -> Iterator[Finding]:
    """Yields a finding for each replica that differs, each truncation, and each further unclean election."""
    elections = find_unclean_elections(facts)
    explained = set()
    pairs = pair_logs(facts)
    labels = _classify(facts, _select_differences(facts, pairs))
    losses = _select_losses(
        facts, [difference for difference, label in labels.items() if label not in _ADVICE]
    )
    for difference, label in labels.items():
        replayed = facts.replica_by_id[difference.replayed_id]
        other = facts.replica_by_id[difference.replica_id]
        epochs = range((other.max_leader_epoch or 0) + 1, (replayed.max_leader_epoch or 0) + 1)
        of_partition = elections.get(replayed.key, [])
        cause = next(
            (election for election in of_partition if election.state.leader_epoch in epochs), None
        )
        if label not in _ADVICE:
            explained.add(cause)
        yield _describe_difference(facts, difference, label, cause, losses[difference.replica_id])
    for (copy, _, _), of_partition in elections.items():
        yield from (
            _describe_election(copy, election)
            for election in of_partition
            if election not in explained
        )
    yield from find_truncated_logs(facts, elections)
    yield from find_other_outcomes(facts, _select_comparable(facts, pairs))


def _select_differences(facts: Facts, pairs: Sequence[LogPair]) -> list[_Difference]:
    """A difference in the compacted part counts unless the replica also differs in its complete history."""
    differences = {row.replica_id: row for row in facts.select(_DIFFERENCES)}
    for overlap in select_overlaps(facts, pairs):
        later = differences.get(overlap.replica_id)
        high_watermark = facts.replica_by_id[overlap.replica_id].high_watermark or 0
        is_reported = later is not None and later.first_offset < high_watermark
        if overlap.first_offset is not None and not is_reported:
            differences[overlap.replica_id] = _Difference(
                replica_id=overlap.replica_id,
                replayed_id=overlap.other_id,
                first_offset=overlap.first_offset,
                last_offset=overlap.last_offset,
                has_other_bytes=True,
                shares_batches=overlap.shares_batches,
            )
    return list(differences.values())


def _select_comparable(facts: Facts, pairs: Sequence[LogPair]) -> list[LogPair]:
    """Returns the pairs in which an offset means the same batch, so that their outcomes can be compared."""
    if not pairs:
        return []
    diverged = {row.replica_id: row.first_offset for row in _select_differences(facts, pairs)}
    related = {row.replica_id for row in select_overlaps(facts, pairs) if row.shares_batches}
    related |= {
        pair.own.replica.replica_id
        for pair in pairs
        if pair.other.replica.is_replayed
        and (not pair.has_other_batches or pair.compacted_offset < pair.end_offset)
    }

    def is_same_log(log: ComparedLog) -> bool:
        replica = log.replica
        is_same_topic = (
            replica.is_replayed or bool(replica.topic_id) or replica.replica_id in related
        )
        return is_same_topic and diverged.get(replica.replica_id, log.end_offset) >= log.end_offset

    return [pair for pair in pairs if not pair.obstacle and all(map(is_same_log, pair))]


def _list_doubts(facts: Facts) -> Iterator[Doubt]:
    yield from list_unconfirmed(facts)
    yield from list_unproven(facts, _select_comparable(facts, pair_logs(facts)))


def _list_exceptions(facts: Facts) -> Iterator[str]:
    pairs = pair_logs(facts)
    return list_uncompared(facts, pairs, _select_comparable(facts, pairs))


def is_about_outcomes(finding: Finding) -> bool:
    """Whether a finding says that the replicas of a compacted log give consumers different records."""
    return finding.is_of(MISSED_MARKER, RECORDS_ON_ONE_REPLICA)


def _classify(facts: Facts, differences: list[_Difference]) -> dict[_Difference, str]:
    of_other_topic = _find_other_topics(facts, differences)
    starts = ((difference.replica_id, difference.first_offset) for difference in differences)
    committed = {row.replica_id for row in facts.select(_ACKNOWLEDGED, starts=starts)}
    labels = {}
    for difference in differences:
        other = facts.replica_by_id[difference.replica_id]
        if other.replica_id in of_other_topic:
            labels[difference] = "other_incarnation"
        elif difference.first_offset < (other.high_watermark or 0) or other.replica_id in committed:
            labels[difference] = (
                "same_offset_other_bytes" if difference.has_other_bytes else "lost_tail"
            )
        else:
            labels[difference] = "uncommitted_tail"
    return labels


def _select_losses(facts: Facts, differences: list[_Difference]) -> defaultdict[int, list[_Loss]]:
    """Returns the lost records of user topics by replica id. Resent records are not lost."""
    logs = {
        (log.copy, log.replica_id): difference.replayed_id
        for difference in differences
        if (log := facts.replica_by_id[difference.replica_id]).topic
        not in (TXN_TOPIC, OFFSETS_TOPIC)
    }
    losses = facts.select(_LOSSES, logs=logs, replayed_logs=zip(logs.values()))
    return group_rows(losses, attrgetter("replica_id"))


def _advise_after_election(name: str) -> Advice:
    return Advice(
        Step(
            f"If a broker that was in sync has not run since the election, save its folder {name} before it starts. "
            "Then audit that folder together with this copy.",
            saves_records=True,
        ),
        Step(
            "If there is no such broker, compare what the producers sent before the election with what the "
            "partition holds."
        ),
        Step("Unless an operator forced the election, set unclean.leader.election.enable=false."),
    )


def _describe_difference(
    facts: Facts,
    difference: _Difference,
    label: str,
    cause: UncleanElection | None,
    losses: list[_Loss],
) -> Finding:
    replayed = facts.replica_by_id[difference.replayed_id]
    other = facts.replica_by_id[difference.replica_id]
    name = f"{replayed.topic}-{replayed.partition}"
    offset = difference.first_offset
    broker = replayed.broker_name
    other_broker = other.broker_name
    advice = Advice(
        _ADVICE.get(label)
        or Advice(
            f"The files of broker {other_broker} hold acknowledged records that broker {broker} lacks or has with "
            "other bytes.",
            Step(
                f"Save the folder {name} of broker {other_broker} before that broker runs again. As a follower, it "
                "truncates the records that differ.",
                saves_records=True,
            ),
            Step(
                "From the saved files, write the committed records again, unless their producer has already sent "
                "them again."
            ),
            Step(
                "If unclean leader elections are allowed, set unclean.leader.election.enable=false."
            ),
        )
    )
    may_be_loss = label == UNCOMMITTED_TAIL.name and other.high_watermark is None
    if may_be_loss:
        advice = Advice(
            "This is normal after a change of the leader, unless the election was unclean.",
            Step(Assumption.TAIL_WAS_NOT_REPLICATED.value.how_to_settle),
        )
    if cause and label == UNCOMMITTED_TAIL.name:
        # The checkpoint of the high watermark may be some seconds old.
        advice = _advise_after_election(name)
    high_watermark = "not known" if other.high_watermark is None else other.high_watermark
    title = f"The replicas of {name} on brokers {broker} and {other_broker} differ from offset {offset} on"
    explanation = (
        f"Broker {broker} (leader epoch {format_value(replayed.max_leader_epoch)}) and broker "
        f"{other_broker} (leader epoch {format_value(other.max_leader_epoch)}) hold different batches from offset "
        f"{offset} on. The high watermark of the older replica is {high_watermark}."
    )
    if losses:
        count = sum(loss.record_count for loss in losses)
        writers = sorted(set(map(_name_writer, losses)))
        offsets = (
            min(loss.first_offset for loss in losses),
            max(loss.last_offset for loss in losses),
        )
        explanation += (
            f" Broker {broker} lacks {count} {plural(count, 'record')} that broker {other_broker} has at "
            f"{format_offsets([offsets])}, written by {', '.join(writers[:WRITERS_NAMED])}"
            f"{' and others' if writers[WRITERS_NAMED:] else ''}."
        )
    places = [Place(replayed.topic, replayed.partition, offset, "first offset that differs")]
    if cause:
        title += f", and {cause.describe()}"
        explanation += (
            f" Between these two leader epochs, {cause.describe()}. Such an unclean election can cause "
            "this difference."
        )
        places.append(cause.place)
    is_loss = label in (LOST_TAIL.name, SAME_OFFSET_OTHER_BYTES.name)
    has_new_leader = cause is not None or replayed.max_leader_epoch != other.max_leader_epoch
    return Finding(
        copy=replayed.copy,
        label=label,
        title=title,
        explanation=explanation,
        advice=advice,
        assumes=Assumption.TAIL_WAS_NOT_REPLICATED.unless(not may_be_loss),
        refuted_by="a copy in which the older replica had been truncated before",
        places=places,
        # These offsets are those of the other replica, and nothing shows which of its records were committed.
        ranges=[
            AffectedRange(
                other.topic,
                other.partition,
                loss.first_offset,
                loss.last_offset,
                Effect.LOST,
                record_count=loss.record_count,
                is_exact=False,
                is_readable=False,
            )
            for loss in losses
        ],
        topic=replayed.topic,
        partition=replayed.partition,
        first_offset=offset,
        last_offset=difference.last_offset,
        leader_change_offset=offset if is_loss and has_new_leader else None,
    )


def _name_writer(loss: _Loss) -> str:
    if loss.producer_id < 0:
        return "a producer without id"
    if loss.transactional_id is None:
        return f"producer {loss.producer_id}"
    return f"transactional id {loss.transactional_id}"


def _describe_election(copy: int, election: UncleanElection) -> Finding:
    state = election.state
    offset = election.start_offset
    name = f"{state.topic}-{state.partition}"
    where = "its own log end offset" if offset is None else f"offset {offset}"
    old_leader = (
        "the old leader" if state.previous_leader is None else f"broker {state.previous_leader}"
    )
    return Finding(
        copy=copy,
        label=UNCLEAN_ELECTION.name,
        title=f"Partition {name} had an unclean leader election: {election.describe()}",
        explanation=f"In {name}, {election.describe()}. It continued the log at {where}, in leader epoch "
        f"{state.leader_epoch}. Any records and markers that {old_leader} had acknowledged from there on are lost. The "
        "election alone does not show whether there were any.",
        advice=_advise_after_election(name),
        refuted_by="a copy of the old leader, taken before it ran again, that ends where the new leader continued",
        places=[
            election.place,
            Place(state.topic, state.partition, offset, "where the new leader continued"),
        ],
        topic=state.topic,
        partition=state.partition,
        first_offset=offset,
        leader_change_offset=offset,
        first_timestamp_ms=state.timestamp_ms,
        last_timestamp_ms=state.timestamp_ms,
    )


def _find_other_topics(facts: Facts, differences: list[_Difference]) -> set[int]:
    """Finds the replicas without a topic id that share no batch with the replayed one and may be of a deleted topic.

    A broker that was down while a topic was deleted and created again keeps the old directory (KIP-516).
    """
    replayed_ids = {
        difference.replica_id: difference.replayed_id
        for difference in differences
        if facts.replica_by_id[difference.replayed_id].topic_id is None
        and not difference.shares_batches
    }
    logs = facts.select(_LINEAGES, logs=zip({*replayed_ids, *replayed_ids.values()}))
    lineages = {log.replica_id: log.lineage for log in logs}
    return {
        other
        for other, replayed in replayed_ids.items()
        if {other, replayed} <= lineages.keys()
        and not is_continuation(lineages[replayed], lineages[other])
    }


def is_continuation(replica: Lineage, other: Lineage) -> bool:
    """Whether one log begins at offset 0 with later leader epochs and times than the other.

    An emptied replica that leads after an unclean election writes such a log. A new topic begins at leader epoch 0.
    """
    older, newer = sorted((replica, other), key=lambda lineage: lineage.last_epoch)
    is_later = newer.first_ms is None or older.first_ms is None or newer.first_ms >= older.first_ms
    return newer.first_offset == 0 and newer.first_epoch > older.last_epoch and is_later


def _has_pair(facts: Facts) -> bool:
    return any(len(peers) > 1 for peers in facts.replicas_by_partition.values())


def _explain_skip(facts: Facts) -> str | None:
    if list_losses(facts) or _has_pair(facts):
        return None
    if is_fetched(facts.plan):
        return f"{_NEEDS_PAIR}: --all-replicas"
    states = (state for history in facts.plan.histories.values() for state in history.partitions)
    return None if any(state.election == UNCLEAN for state in states) else _NEEDS_PAIR


DETECTOR = Detector(
    CODE,
    (),
    find,
    classes=CLASSES,
    coverage=DetectorCoverage(
        explain_skip=_explain_skip,
        explain_unjudged=lambda facts: (
            None
            if _has_pair(facts)
            else f"only elections and truncations were checked: the comparison {_NEEDS_PAIR}"
        ),
        list_exceptions=_list_exceptions,
        list_doubts=_list_doubts,
    ),
    report=DetectorReport(
        affects_reads=True,
        cause_rank=-1,
        get_cause_key=lambda finding: (
            finding.partition_name if is_about_outcomes(finding) else None
        ),
    ),
)
