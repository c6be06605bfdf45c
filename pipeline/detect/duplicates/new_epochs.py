"""Makes the findings about records that a producer has sent again in a new epoch, from `silver.epoch_overlap`.

`pipeline/silver/producers/epoch_overlaps.py` finds the sign, and `pipeline/replay/producer/resends.py` the proof.

Tests: `tests/detect/test_new_epochs.py`.
"""

from collections.abc import Iterator
from typing import NamedTuple, Unpack

from pipeline.bronze.coverage.replicas.replica_facts import ReplicaFacts
from pipeline.detect.common.detector import (
    ClassGate,
    ClassIdentity,
    ClassLifecycle,
    DoubtRule,
    FindingClass,
    Lifetime,
)
from pipeline.model.advice import Advice, Step
from pipeline.model.affected_range import AffectedRange
from pipeline.model.assumptions import Assumption
from pipeline.model.finding import (
    CONSISTENT_WITH,
    CRITICAL,
    MAJOR,
    PROVEN,
    Finding,
    Place,
    Statement,
)
from pipeline.model.premises import Premise
from pipeline.model.query import Query
from pipeline.model.row_limit import RowLimit
from pipeline.model.text import format_count, format_offsets, format_span, plural
from pipeline.silver.facts import Facts, once_per_input
from schemas.gold import Effect
from schemas.silver import OverlapResult

CODE = "duplicate_batch"
NEW_EPOCH = FindingClass(
    CODE,
    "new_epoch",
    (CRITICAL,),
    PROVEN,
    "A producer began a new epoch with the records that ended an earlier one.",
    rests_on=(Premise.BATCH_HEADERS,),
    gate=ClassGate(prevents_pass=DoubtRule.UNHEALTHY_LOG),
)
EPOCH_OVERLAP = FindingClass(
    CODE,
    "epoch_overlap",
    (MAJOR,),
    CONSISTENT_WITH,
    "The timestamps go back where a new epoch begins, and the records could not be compared.",
    rests_on=(Premise.BATCH_HEADERS,),
    identity=ClassIdentity(replaced_by=(NEW_EPOCH,)),
    lifecycle=ClassLifecycle(lifetime=Lifetime.RUN),
    gate=ClassGate(
        prevents_pass=DoubtRule.UNHEALTHY_LOG,
        severity_if_proven=CRITICAL,
        name_if_proven=NEW_EPOCH.name,
    ),
)
_PREVENTION = Advice(
    Step(
        "Look in the producer's log for sends that timed out, and for a new epoch. librdkafka then sends records "
        "again that the broker may already have."
    ),
    Step(
        "Set delivery.timeout.ms above the longest time for which a partition may not accept writes. If a record "
        "must never be written twice, use transactions."
    ),
)
_WHY_UNPROVEN = {
    OverlapResult.ALIKE: "The records have the same timestamps and sizes as earlier ones, but the dump does not "
    "show all their bytes.",
    OverlapResult.NOT_COMPARED: "This run had no access to the records, so it could not compare them.",
    OverlapResult.UNREADABLE: "The records could not be compared, because the input lacks them or reading them "
    "failed.",
}


class _Offsets(NamedTuple):
    first_offset: int
    last_offset: int


class _Overlap(NamedTuple):
    """A row of `silver.epoch_overlap` that was chosen for a comparison."""

    replica_id: int
    producer_id: int
    producer_epoch: int
    offset: int
    last_offset: int
    first_ms: int
    previous_epoch: int
    previous_offset: int
    previous_ms: int
    result: str
    original_offset: int | None
    repeated: list[_Offsets]


_OVERLAPS = Query(
    _Overlap,
    f"""SELECT * FROM {{epoch_overlap}}
    WHERE result <> '{OverlapResult.NOT_REPEATED}' AND (is_sign OR size(repeated) > 0)""",
    needs=("epoch_overlap",),
    limit=RowLimit("new epochs that may repeat records", kinds="result", order="`offset`"),
)


class _Count(NamedTuple):
    overlap_count: int


_UNCOMPARED = Query(
    _Count,
    f"""SELECT count(*) AS overlap_count FROM {{epoch_overlap}}
    WHERE NOT is_sign AND result IN ('{OverlapResult.NOT_COMPARED}', '{OverlapResult.UNREADABLE}')""",
    needs=("epoch_overlap",),
)


class _Start(NamedTuple):
    replica_id: int
    producer_id: int
    offset: int


_HARMLESS = Query(
    _Start,
    f"SELECT * FROM {{epoch_overlap}} WHERE is_sign AND result = '{OverlapResult.NOT_REPEATED}'",
    needs=("epoch_overlap",),
)


def is_harmless(facts: Facts, finding: Finding) -> bool:
    """Whether the records behind a finding of `EPOCH_OVERLAP` were compared, and are no duplicates."""
    place = (finding.topic, finding.partition), finding.producer_id, finding.first_offset
    return place in _locate_harmless(facts)


@once_per_input
def _locate_harmless(facts: Facts) -> set[tuple[tuple[str, int], int, int]]:
    return {
        (facts.replica_by_id[row.replica_id].key[1:], row.producer_id, row.offset)
        for row in facts.select(_HARMLESS)
    }


def count_uncompared(facts: Facts) -> int:
    """Counts the new epochs that go back in time, but have no finding because their producer often does."""
    return sum(row.overlap_count for row in facts.select(_UNCOMPARED))


def find(facts: Facts) -> Iterator[Finding]:
    """Yields one finding for each new epoch."""
    for row in facts.select(_OVERLAPS):
        log = facts.replica_by_id[row.replica_id]
        is_proven = row.result == OverlapResult.REPEATED
        yield _describe_proof(log, row) if is_proven else _describe_sign(log, row)


def find_proven_offsets(facts: Facts) -> set[tuple[int, int]]:
    """Returns the replica id and the offset of each record that a finding of `NEW_EPOCH` names."""
    return {
        (row.replica_id, offset)
        for row in facts.select(_OVERLAPS)
        if row.result == OverlapResult.REPEATED
        for first, last in row.repeated
        for offset in range(first, last + 1)
    }


def _describe_proof(log: ReplicaFacts, row: _Overlap) -> Finding:
    count = sum(last - first + 1 for first, last in row.repeated)
    offsets = format_offsets(row.repeated)
    return _describe(
        log,
        row,
        row.repeated[-1].last_offset,
        label=NEW_EPOCH.name,
        title=f"{format_count(count, 'record')} of {log.topic}-{log.partition} {plural(count, 'was', 'were')} "
        f"written again in a new epoch, from offset {row.offset}",
        explanation=f"Producer {row.producer_id} began epoch {row.producer_epoch} with {offsets}. Their timestamps, "
        f"keys, values and headers equal those of the records that it had written from offset {row.original_offset} "
        "in an earlier epoch. Sequence numbers restart in each epoch, so the broker could not recognise them.",
        ranges=[
            AffectedRange.from_offsets(log.topic, log.partition, first, last, Effect.REPEATED)
            for first, last in row.repeated
        ],
        advice=Advice(
            "Consumers read these records twice.",
            Step(f"When you process the partition again, skip {offsets}."),
            _PREVENTION,
        ),
        places=_cite_batches(log, row),
    )


def _describe_sign(log: ReplicaFacts, row: _Overlap) -> Finding:
    back_ms = row.previous_ms - row.first_ms
    relation = f"is {format_span(back_ms)} before" if back_ms else "equals"
    last_offset = row.repeated[-1].last_offset if row.repeated else row.last_offset
    candidates = AffectedRange.from_bounds(log, row.offset, last_offset, Effect.REPEATED)
    return _describe(
        log,
        row,
        last_offset,
        label=EPOCH_OVERLAP.name,
        assumes=[Assumption.NEW_EPOCH_REPEATS_RECORDS],
        title=f"Records of {log.topic}-{log.partition} may have been written again in a new epoch, "
        f"from offset {row.offset}",
        explanation=f"Producer {row.producer_id} went from epoch {row.previous_epoch} to epoch {row.producer_epoch}. "
        f"The first timestamp of the new epoch {relation} the last one that it had written, although its timestamps "
        f"otherwise rise. Records that are sent again look like this. {_WHY_UNPROVEN[OverlapResult(row.result)]}",
        ranges=[candidates],
        advice=Advice(
            "Do not skip these records yet, because some or all of them may be new.",
            Step(Assumption.NEW_EPOCH_REPEATS_RECORDS.value.how_to_settle),
        ),
        places=_cite_batches(log, row),
    )


def _cite_batches(log: ReplicaFacts, row: _Overlap) -> list[Place]:
    return [
        Place(log.topic, log.partition, row.previous_offset, "last batch of the earlier epoch"),
        Place(log.topic, log.partition, row.offset, "first batch of the new epoch"),
    ]


def _describe(
    log: ReplicaFacts, row: _Overlap, last_offset: int, **statement: Unpack[Statement]
) -> Finding:
    return Finding(
        copy=log.copy,
        topic=log.topic,
        partition=log.partition,
        producer_id=row.producer_id,
        producer_epoch=row.producer_epoch,
        first_offset=row.offset,
        last_offset=last_offset,
        first_timestamp_ms=row.first_ms,
        last_timestamp_ms=row.previous_ms,
        **statement,
    )
