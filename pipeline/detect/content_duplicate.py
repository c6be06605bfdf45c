"""`content_duplicate`: records whose key, value and headers were written before, under other sequence numbers.

Promise: An idempotent producer writes each record once (KIP-98). The broker ensures this with sequence numbers, but
only within one producer epoch (Kafka: `ProducerStateEntry`, `ProducerAppendInfo`). It cannot recognise a record that is
sent again after a restart.

Rule: With `deep: true`, the audit compares the readable records of each partition by a keyed hash of their key, value
and headers. A session is one epoch of a producer id. For a transactional producer, all transactions of one producer id
count as one session, whatever their epochs.
* `resent`: Two equal records also have the same CreateTime, but another producer id or epoch. Records without a
  producer id must be in different batches. Their finding is minor, because Kafka promises nothing for them. There is
  one finding for each batch. Records that `duplicate_batch/new_epoch` has proven are not reported again.
* `repeated`: Three or more consecutive records occur exactly twice and in the same order, and two sessions wrote them
  at different times. For example, a producer writes A, B, C, D, restarts, and writes B, C, D, E. The finding is info if
  the repeated records are the first that the earlier session wrote to the partition. Sequence number 0 alone does not
  show that, because every transaction begins with 0 under transaction.version 2.

Normal: Prices, sensor readings, heartbeats and counters repeat their values, so a single repetition at another time
proves nothing. The same CreateTime also proves nothing if several producers write at the same times. Kafka Streams
writes results again with the time of their event. Aborted records and tombstones are not compared.

Refuted by: Confirmation from the application's team that it meant to write both records.
"""

# Tests: `tests/replay/test_repeats.py`, `tests/silver/test_contents.py`, `tests/detect/test_plants.py`.

from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import partial
from operator import attrgetter
from typing import NamedTuple

from pipeline.detect.common.detector import Detector, DetectorCoverage, FindingClass, Need
from pipeline.detect.common.producer_spans import ProducerSpan, read_spans
from pipeline.detect.duplicates.new_epochs import find_proven_offsets
from pipeline.model.advice import Advice, Step
from pipeline.model.affected_range import AffectedRange
from pipeline.model.assumptions import Assumption
from pipeline.model.finding import CONSISTENT_WITH, INFO, MAJOR, MINOR, SUSPICION, Finding, Place
from pipeline.model.grouping import group_rows
from pipeline.model.premises import Premise
from pipeline.model.query import Query
from pipeline.model.row_limit import RowLimit
from pipeline.model.text import format_count, plural
from pipeline.replay.producer.repeats import Repeat, WrittenRecord, select
from pipeline.silver.facts import Facts
from pipeline.wire.batch import NO_PRODUCER_ID
from schemas.codes import INTERNAL_TOPICS
from schemas.gold import Effect

CODE = "content_duplicate"
RESENT = FindingClass(
    CODE,
    "resent",
    (MAJOR, MINOR),
    CONSISTENT_WITH,
    "Equal records have the same CreateTime, but another producer id or epoch. This is minor if a producer has "
    "no id.",
    rests_on=(Premise.PARTITION_NAME,),
)
REPEATED = FindingClass(
    CODE,
    "repeated",
    (MAJOR, INFO),
    SUSPICION,
    "Two sessions wrote the same records in the same order at different times. This is info if the earlier "
    "session began with them.",
    rests_on=(Premise.PARTITION_NAME,),
)
CLASSES = (RESENT, REPEATED)
_NEW_SESSION = Advice(
    "Consumers read these records twice. Idempotence prevents duplicates only within one producer id and epoch.",
    Step("Look in the producer's log at that time for a new epoch, an expired batch or a restart."),
    Step(
        "Set delivery.timeout.ms above the longest failover. If a record must never be written twice, use "
        "transactions."
    ),
)
_SENT_AGAIN = Advice(
    Step("Ask the application's team whether it sent the records again after a restart."),
    Step(
        "If it must not do that, commit its input offsets and its output in one transaction, with "
        "transactional.id and sendOffsetsToTransaction. In Kafka Streams, set "
        "processing.guarantee=exactly_once_v2."
    ),
)
_WITHOUT_IDEMPOTENCE = Advice(
    "Consumers read these records twice. Their batches have no producer id, so the broker cannot recognise a retry.",
    Step(
        "Set enable.idempotence=true and acks=all in the producer. Idempotence is off by default in librdkafka, "
        "and in older Java clients."
    ),
    Step(
        "Check whether the application itself sends records again after an error or a restart. Idempotence covers "
        "only the client's own retries."
    ),
)
_TWO_PRODUCERS = Advice(
    "Consumers read these records twice. Only one of the two batches has a producer id, so this was no retry of "
    "a client.",
    Step(
        "Look for a restart with other settings, or for a second application that writes the same records."
    ),
)


class _Pair(NamedTuple):
    replica_id: int
    repeat: Repeat


_EARLIER, _LATER = (
    ", ".join(f"{which}_{name} AS `{name}`" for name in WrittenRecord._fields)
    for which in ("earlier", "later")
)
_PAIRS = Query(
    _Pair,
    f"""SELECT replica_id,
        struct(label, counts, content, struct({_EARLIER}) AS earlier, struct({_LATER}) AS later) AS repeat
    FROM {{content_repeat}}""",
    needs=("content_repeat",),
    limit=RowLimit(
        "records with repeated content", kinds="repeat.label", order="repeat.later.offset, repeat"
    ),
)


def find(facts: Facts) -> Iterator[Finding]:
    """Yields one finding for each class and batch."""
    proven = find_proven_offsets(facts)
    rows = [
        row
        for row in facts.select(_PAIRS)
        if (row.replica_id, row.repeat.later.offset) not in proven
    ]
    earlier_records = ((row.replica_id, row.repeat.earlier) for row in rows)
    spans = read_spans(
        facts,
        (
            (replica_id, record.producer_id)
            for replica_id, record in earlier_records
            if record.is_transactional and record.sequence == 0
        ),
    )
    for replica_id, pairs in group_rows(rows, attrgetter("replica_id")).items():
        log = facts.replica_by_id[replica_id]
        begins_session = partial(_begins_session, spans, replica_id, log.history_start_offset)
        yield from find_in_partition(
            log.copy, log.topic, log.partition, (pair.repeat for pair in pairs), begins_session
        )


def _begins_session(
    spans: Mapping[tuple[int, int], ProducerSpan],
    replica_id: int,
    history_start_offset: int,
    record: WrittenRecord,
) -> bool:
    if record.sequence != 0 or not record.is_transactional:
        return record.sequence == 0
    span = spans.get((replica_id, record.producer_id))
    if span is None or span.first_offset < record.batch_offset:
        return False
    # Earlier transactions may have been removed. Only without an epoch for each would the sequence number show them.
    return history_start_offset == 0 or record.producer_epoch == 0 or not span.has_epoch_per_txn


def find_in_partition(
    copy: int,
    topic: str,
    partition: int,
    pairs: Iterable[Repeat],
    begins_session: Callable[[WrittenRecord], bool],
) -> Iterator[Finding]:
    """Yields one finding for each batch with resent records, and one for each series of repeated records.

    `begins_session` says whether a record is the first that its session wrote to the partition.
    """
    batches: dict[tuple[str, int], list[Repeat]] = {}
    for series in select(pairs):
        for pair in series:
            start = series[0] if pair.label == REPEATED.name else pair
            batches.setdefault((pair.label, start.later.batch_offset), []).append(pair)
    for (_, batch_offset), repeats in sorted(batches.items()):
        repeats.sort(key=lambda pair: pair.later.offset)
        yield _describe_batch(
            copy,
            topic,
            partition,
            batch_offset,
            repeats,
            is_first=begins_session(repeats[0].earlier),
        )


def _describe_batch(
    copy: int, topic: str, partition: int, batch_offset: int, pairs: list[Repeat], *, is_first: bool
) -> Finding:
    label = pairs[0].label
    later = pairs[0].later
    earlier = pairs[0].earlier
    times = [pair.later.create_ms for pair in pairs if pair.later.create_ms is not None]
    records = format_count(len(pairs), "record")
    verb = plural(len(pairs), "was", "were")
    if label == RESENT.name:
        has_ids = NO_PRODUCER_ID not in (later.producer_id, earlier.producer_id)
        severity = MAJOR if has_ids else MINOR
        title = f"{records} of the batch at offset {batch_offset} of {topic}-{partition} {verb} written before"
        when = "with equal CreateTime"
        order = ""
        advice = _advise_on_resent(earlier, later)
    else:
        # A session that began with these records may have counted, or read its input, from the beginning.
        severity = INFO if is_first else MAJOR
        title = f"{records} from offset {later.offset} of {topic}-{partition} {verb} written before in the same order"
        when = "at another time" if times else "at times that are not known"
        order = " An application that starts again from the beginning can write the same records without any fault."
        advice = _SENT_AGAIN
    return Finding(
        copy=copy,
        label=label,
        severity=severity,
        assumes=[Assumption.NO_INTENDED_REPEAT],
        title=title,
        explanation=f"{_name_writer(later)} wrote {records} whose key, value and headers were written before, "
        f"{when}. The first is at offset {later.offset}. It repeats offset {earlier.offset}, which "
        f"{_name_writer(earlier).lower()} wrote. The broker recognises a retry only by its sequence number, and "
        "these numbers restart in each session. Consumers can read all these records, because none belongs to an "
        f"aborted transaction.{order}",
        advice=advice,
        topic=topic,
        partition=partition,
        producer_id=later.producer_id if later.producer_id >= 0 else None,
        producer_epoch=later.producer_epoch if later.producer_id >= 0 else None,
        first_offset=batch_offset,
        last_offset=pairs[-1].later.offset,
        first_timestamp_ms=min(times, default=None),
        last_timestamp_ms=max(times, default=None),
        ranges=[
            AffectedRange.from_offsets(topic, partition, offset, offset, Effect.REPEATED)
            for offset in (pair.later.offset for pair in pairs)
        ],
        places=(
            Place(topic, partition, earlier.batch_offset, "batch with the first earlier record"),
            Place(topic, partition, batch_offset, "batch that repeats them"),
        ),
    )


def _advise_on_resent(earlier: WrittenRecord, later: WrittenRecord) -> Advice:
    producer_ids = {earlier.producer_id, later.producer_id}
    if producer_ids == {NO_PRODUCER_ID}:
        return _WITHOUT_IDEMPOTENCE
    return _TWO_PRODUCERS if NO_PRODUCER_ID in producer_ids else _NEW_SESSION


def _name_writer(record: WrittenRecord) -> str:
    if record.producer_id == NO_PRODUCER_ID:
        return "A producer without id"
    return f"Producer {record.producer_id} epoch {record.producer_epoch}"


def _list_exceptions(facts: Facts) -> Iterator[str]:
    stripped = {replica.replica_id for replica in facts.plan.replicas if not replica.has_payloads}
    if count := sum(
        replica.is_replayed and replica.topic not in INTERNAL_TOPICS
        for replica in facts.replicas
        if replica.replica_id in stripped
    ):
        yield f"{format_count(count, 'partition')} copied without payloads"


DETECTOR = Detector(
    CODE,
    (Need.RECORDS, Need.DEEP),
    find,
    classes=CLASSES,
    refuted_by="confirmation from the application's team that it meant to write both records",
    coverage=DetectorCoverage(list_exceptions=_list_exceptions),
)
