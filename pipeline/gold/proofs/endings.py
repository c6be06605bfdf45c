"""Finds the states that have ended, such as a hang or a missing marker, and says whether they ended well."""

from collections.abc import Iterator, Sequence
from functools import cache
from operator import attrgetter
from typing import NamedTuple

from pipeline.detect import hanging_transaction, marker_audit
from pipeline.detect.common.detector import Ending
from pipeline.detect.common.rows import PartitionTxnRow
from pipeline.detect.hangs.open_transactions import ENDS_WITH_MARKER
from pipeline.detect.markers.classes import TORN, WRONG_OUTCOME
from pipeline.detect.mixed_epochs import SHARED_MARKER
from pipeline.detect.replicas.classes import MISSED_MARKER
from pipeline.gold.proofs.logs import PresentLogs
from pipeline.gold.proofs.proof import Proof
from pipeline.gold.registry.detectors import get_class, get_detector
from pipeline.model.assumptions import Assumption
from pipeline.model.finding import PROVEN, Finding
from pipeline.model.grouping import group_rows
from pipeline.model.query import Query, Span
from pipeline.replay.markers.outcome import Basis, RecordOutcome
from pipeline.silver.producers.open_at_snapshot import read_producer_states
from schemas.codes import OFFSETS_TOPIC, ControlType
from schemas.gold import EndReason

_FINDINGS = (
    "finding_id string, topic string, partition int, producer_id bigint, transactional_id string, group_id string, "
    "first_offset bigint"
)
_get_columns = attrgetter(*(column.split()[0] for column in _FINDINGS.split(",")))
_get_producer = attrgetter("topic", "partition", "producer_id")
_get_place = attrgetter("topic", "partition", "producer_id", "first_offset")


class _Ended(NamedTuple):
    finding_id: str


_NEXT_MARKERS = Query(
    PartitionTxnRow,
    """SELECT * FROM (
        SELECT *, row_number() OVER (
            PARTITION BY copy, topic, partition, producer_id, open_offset ORDER BY marker_offset
        ) AS number
        FROM {partition_txn} JOIN {hangs} USING (copy, topic, partition, producer_id) WHERE marker_offset > open_offset
    ) WHERE number = 1""",
    needs=("hangs", "partition_txn"),
    inputs={
        "hangs": "copy int, topic string, partition int, producer_id bigint, open_offset bigint"
    },
    span=Span.NIGHTS,
)


class Endings(NamedTuple):
    """Why each state has ended, by its id, and a new finding for each marker that contradicts a proof."""

    reasons: dict[str, EndReason]
    torn: list[Finding]


def find_endings(logs: PresentLogs, absent: Sequence[Proof], others: Sequence[Finding]) -> Endings:
    """Checks the proofs that this run has not found again. `others` are all present and earlier findings."""
    states = [proof for proof in absent if isinstance(proof.lifetime, Ending)]
    ended_ids = {*_find_ending_rows(logs, states), *_find_ended_and_deleted(logs, states)}
    endings = Endings(dict.fromkeys(ended_ids, EndReason.REPAIRED), [])
    ended = [proof for proof in states if proof.finding_id in ended_ids]
    hangs = [proof for proof in ended if proof.needs_its_end and proof.lifetime == ENDS_WITH_MARKER]
    copies = {log.copy for log in logs.facts.replicas}
    places = sorted({(copy, *_get_place(proof.finding)) for proof in hangs for copy in copies})
    markers = group_rows(logs.facts.select(_NEXT_MARKERS, hangs=places), _get_producer)
    by_producer = group_rows(others, _get_producer)
    for proof in hangs:
        producer = _get_producer(proof.finding)
        marker = _find_own_marker(logs, proof, markers[producer])
        reason = endings.reasons[proof.finding_id] = _compare(proof, marker, by_producer[producer])
        if marker and reason is EndReason.WRONG_MARKER:
            endings.torn.extend(_describe_damage(proof, marker, by_producer[producer]))
    for consequence, cause in pair_with_hangs(states, ended):
        endings.reasons[consequence.finding_id] = endings.reasons[cause.finding_id]
    return endings


def pair_with_hangs(
    proofs: Sequence[Proof], hangs: Sequence[Proof]
) -> Iterator[tuple[Proof, Proof]]:
    """Yields the states that last as long as a hang, such as a pending offset commit, each with that hang."""
    by_producer = group_rows(hangs, attrgetter("finding.code", "finding.producer_id"))
    for proof in proofs:
        finding = proof.finding
        rule = get_detector(proof.finding.code).report.caused_by
        if rule and isinstance(proof.lifetime, Ending):
            for hang in by_producer[rule.code, finding.producer_id]:
                if rule.explains(hang.finding, finding):
                    yield proof, hang


def find_settled_markers(
    current: Sequence[Proof], earlier: Sequence[Proof]
) -> Iterator[tuple[Proof, EndReason]]:
    """Yields the missing markers whose records a later marker has ended, with the reason of their hang's end."""
    missing = [proof for proof in current if proof.finding.code == marker_audit.DETECTOR.code]
    still_hanging = {proof.finding_id for proof, _ in pair_with_hangs(missing, current)}
    for proof, hang in pair_with_hangs(missing, earlier):
        reason = hang.finding.end_reason
        completed_ms = proof.finding.last_timestamp_ms
        if (
            reason in (EndReason.REPAIRED, EndReason.WRONG_MARKER)
            and hang.outcome
            and completed_ms is not None
            and completed_ms <= hang.as_of_ms
            and proof.finding_id not in still_hanging
        ):
            yield proof, EndReason(reason)


def find_settled_epochs(
    current: Sequence[Proof], earlier: Sequence[Proof]
) -> Iterator[tuple[Proof, EndReason]]:
    """Yields the findings of `mixed_epochs` about a hang whose outcome was known when a later marker ended it.

    That marker was the repair, or it has a proven finding of its own.
    """
    ended = (proof for proof in earlier if proof.finding.end_reason)
    hangs = group_rows(ended, lambda proof: _get_producer(proof.finding))
    for proof in current:
        finding = proof.finding
        for hang in hangs[_get_producer(finding)] if finding.is_of(SHARED_MARKER) else ():
            if (outcome := hang.outcome) is None:
                continue
            offsets = range(hang.finding.first_offset or 0, (outcome.last_offset or 0) + 1)
            if (finding.first_offset or 0) not in offsets or (
                finding.last_offset or 0
            ) not in offsets:
                continue
            is_proven = (
                outcome.basis.outcome is not RecordOutcome.UNKNOWN and not outcome.basis.is_assumed
            )
            if hang.finding.end_reason == EndReason.REPAIRED:
                yield proof, EndReason.REPAIRED
            elif hang.finding.end_reason == EndReason.WRONG_MARKER and is_proven:
                yield proof, EndReason.REPLACED


def find_hangs_of_a_replica(found: Sequence[Finding], earlier: Sequence[Proof]) -> set[str]:
    """Returns the ids of the earlier hangs that this run sees on only some replicas, and of the states that they cause.

    A copy of one broker takes the hang of its replica for that of the partition. If the detector of hangs has found
    it again, even without proof, it is that of the leader. A hang of committed records also stays, because only its
    proof shows the damage of a later abort.
    """
    places = {
        _get_place(row) for row in found if row.is_of(MISSED_MARKER) and row.certainty == PROVEN
    }
    places -= {_get_place(row) for row in found if row.code == hanging_transaction.CODE}
    places -= {_get_place(proof.finding) for proof in earlier if proof.points_to_commit}
    hangs = [
        proof
        for proof in earlier
        if proof.lifetime == ENDS_WITH_MARKER and _get_place(proof.finding) in places
    ]
    caused = (state for state, _ in pair_with_hangs(earlier, hangs))
    return {proof.finding_id for proof in (*hangs, *caused)}


def _find_own_marker(
    logs: PresentLogs, proof: Proof, markers: Sequence[PartitionTxnRow]
) -> PartitionTxnRow | None:
    """Returns the producer's next marker, unless an earlier one may have been deleted or not copied."""
    first = proof.finding.first_offset or 0
    last = max(first, proof.finding.last_offset or 0)
    later = (txn for txn in markers if (txn.marker_offset or 0) > first)
    if (txn := min(later, key=attrgetter("marker_offset", "copy"), default=None)) is None:
        return None
    log = logs.facts.replayed_logs[txn.copy, txn.topic, txn.partition]
    # The cleaner keeps a marker for as long as it keeps one of its records.
    has_records = (
        txn.first_offset is not None
        and logs.get_copied(log).first_base_offset <= txn.first_offset <= last
        and logs.get_copied(log).is_intact
    )
    open_until = max(last + 1, (proof.outcome and proof.outcome.log_end_offset) or 0)
    has_all_rows = logs.facts.get_night_log(log.replica_id).kept_offset <= open_until
    is_unbroken = log.unbroken_offset <= open_until and (has_all_rows or txn.first_offset == first)
    return txn if txn.marker_type is not None and (has_records or is_unbroken) else None


def _compare(proof: Proof, marker: PartitionTxnRow | None, related: Sequence[Finding]) -> EndReason:
    if marker and _is_reported(marker, related):
        return EndReason.WRONG_MARKER
    if proof.outcome is None:
        return EndReason.REPAIRED
    basis = proof.outcome.basis
    if marker is None or basis is Basis.CONTRADICTED:
        return EndReason.OUTCOME_UNKNOWN
    if (marker.marker_type == ControlType.COMMIT) == basis.points_to_commit:
        return EndReason.REPAIRED
    return (
        EndReason.OUTCOME_UNKNOWN if basis is Basis.SIGNS_OF_LOST_COMMIT else EndReason.WRONG_MARKER
    )


def _is_reported(marker: PartitionTxnRow, related: Sequence[Finding]) -> bool:
    return any(
        finding.is_of(TORN, WRONG_OUTCOME)
        and finding.first_offset == marker.marker_offset
        and not finding.assumes
        for finding in related
    )


def _describe_damage(
    proof: Proof, marker: PartitionTxnRow, related: Sequence[Finding]
) -> Iterator[Finding]:
    """Records that no transaction wrote tear none, and already have a finding that lasts as long as they do."""
    hang = proof.finding
    if proof.outcome is None or _is_reported(marker, related):
        return
    basis = proof.outcome.basis
    if basis is Basis.NO_TRANSACTION and any(
        get_class(finding).identity.get_fault_key(finding) == _get_place(hang)
        for finding in related
    ):
        return
    is_partial = basis.outcome is RecordOutcome.UNKNOWN
    # A commit has records in each partition that it lists, but it need not have offsets.
    has_lost_marker = hang.topic != OFFSETS_TOPIC and (
        hang.is_of(hanging_transaction.PREPARE_STUCK)
        or any(marker_audit.lacks_marker(hang, finding) for finding in related)
    )
    assumes = Assumption.COMMIT_INCLUDED_RECORDS.unless(has_lost_marker or not is_partial)
    if basis.is_assumed:
        assumes = (Assumption.PARTITION_WAS_ADDED,)
    yield marker_audit.describe_wrong_end(
        marker._replace(
            first_offset=hang.first_offset,
            last_offset=proof.outcome.last_offset,
            transactional_id=hang.transactional_id or marker.transactional_id,
        ),
        is_partial=is_partial,
        assumes=assumes,
    )


def _find_ending_rows(logs: PresentLogs, states: Sequence[Proof]) -> Iterator[str]:
    for ending, proofs in group_rows(states, attrgetter("lifetime")).items():
        # An earlier night may have read the end, before an audit of an older copy found the fault again.
        span = Span.NIGHTS if any(proof.needs_its_end for proof in proofs) else Span.RUN
        findings = [_get_columns(proof.finding) for proof in proofs]
        for row in logs.facts.select(_build_query(ending, span), findings=findings):
            yield row.finding_id


def _find_ended_and_deleted(logs: PresentLogs, states: Sequence[Proof]) -> Iterator[str]:
    """Yields the transactions that began before their partition's history, and that its brokers do not hold open."""
    findings = [proof.finding for proof in states if proof.lifetime == ENDS_WITH_MARKER]
    snapshots = read_producer_states(logs.facts) if findings else {}
    for finding in findings:
        if replica := logs.replayed.get((finding.topic or "", finding.partition or 0)):
            offset = finding.first_offset or 0
            log = logs.facts.coverage.partitions[replica.key]
            if (
                (state := snapshots.get(replica.key, log.state))
                and offset < min(log.history_start_offset, state.offset)
                and not state.holds_open(offset)
                and (log.is_current or log.visit)
            ):
                yield finding.finding_id


@cache
def _build_query(ending: Ending, span: Span) -> Query[_Ended]:
    return Query(
        _Ended,
        f"""SELECT /*+ BROADCAST(finding) */ DISTINCT finding_id
        FROM (SELECT * FROM {{{ending.table.name}}} WHERE {ending.is_ended}) AS ended
            JOIN {{findings}} AS finding USING ({", ".join(ending.key)})
        WHERE ended.{ending.offset} {">" if ending.is_later else "="} finding.first_offset""",
        needs=("findings", ending.table.name),
        inputs={"findings": _FINDINGS},
        span=span,
    )
