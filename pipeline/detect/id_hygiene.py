"""`id_hygiene`: transactional ids are used in a way that weakens their protection.

Promise: An application keeps its transactional id when it restarts, so that the new instance fences the old one
(KIP-98, KIP-447; Kafka: `TransactionStateManager`).

Rule: The audit looks at how each application uses its ids.
* `unbounded_ids`: One application has at least `health.unbounded_ids` ids, and at least 90% of them had only one
  transaction. For example, the application puts a new UUID into each id.
* `idle_expired`: An id expired, and was then used again.
* `timeout_above_max`: The brokers allowed a transaction timeout above the audit's setting `transaction_max_timeout_ms`.
  This is info.
* `interleaved_producers`: An id got a new producer id, but the old producer id still wrote to a partition after the new
  one had begun to write there.

Normal: A copy that covers only a short time may happen to hold one transaction for each of many ids.

Refuted by: The application's configuration of transactional.id and transaction.timeout.ms.
"""

# Tests: `tests/detect/test_health_rules.py`, `tests/detect/test_plants.py`.

from collections.abc import Iterator
from functools import cache
from typing import NamedTuple

from pipeline.detect.common.applications import select_applications
from pipeline.detect.common.declarations import format_limits
from pipeline.detect.common.detector import (
    ClassLifecycle,
    Detector,
    DetectorLifecycle,
    FindingClass,
    Lifetime,
    Need,
)
from pipeline.model.advice import Advice, Step
from pipeline.model.finding import INFO, MINOR, PROVEN, Finding, Place
from pipeline.model.premises import Premise
from pipeline.model.query import Labelled, Query, Span
from pipeline.model.text import format_count, format_span
from pipeline.replay.application import IdentifiedApplication, identify_application
from pipeline.replay.known_defects import get_defect
from pipeline.silver.facts import Facts
from pipeline.silver.totals import ID_TOTALS, STEP_TOTALS, TRANSACTION_TOTALS
from schemas.codes import TWO_PHASE_TIMEOUT_MS, TXN_TOPIC

CODE = "id_hygiene"
UNBOUNDED_IDS = FindingClass(
    CODE,
    "unbounded_ids",
    (MINOR,),
    PROVEN,
    "An application has many ids, and used most of them only once.",
    rests_on=(Premise.PARTITION_NAME,),
    advice=Advice(
        Step(
            "Build the transactional.id from something stable, such as a partition, a task or an instance number. "
            "Never use a new value each time."
        ),
        "Flink makes new ids for each checkpoint, unless its transaction naming strategy is POOLING.",
    ),
    lifecycle=ClassLifecycle(lifetime=Lifetime.RUN),
)
IDLE_EXPIRED = FindingClass(
    CODE,
    "idle_expired",
    (MINOR,),
    PROVEN,
    "Ids expired and were then used again.",
    rests_on=(Premise.PARTITION_NAME,),
    advice=Advice(
        Step(
            "Set the brokers' transactional.id.expiration.ms above the application's longest pause, or create a "
            "new producer after such a pause."
        ),
        Step.for_release(
            lambda version: (
                "After InvalidPidMappingException, do not abort and send the same records again. Restart the "
                "instance, so that it continues from the committed offsets. Older Java producers allow such a retry, "
                "even if another instance has fenced them and done their work: "
                f"{get_defect(18019).cite(at_least=version)}."
            )
        ),
    ),
)
INTERLEAVED_PRODUCERS = FindingClass(
    CODE,
    "interleaved_producers",
    (MINOR,),
    PROVEN,
    "The old and the new producer id of one transactional id wrote at the same time.",
    rests_on=(Premise.PARTITION_NAME,),
    advice=Advice(
        "Nothing fences the instance that uses the old producer id.",
        Step("If that instance is still running, stop it."),
        Step(
            "An id gets a new producer id when it expires or runs out of epochs. To prevent the expiry, set "
            "transactional.id.expiration.ms above the application's longest pause."
        ),
    ),
)
TIMEOUT_ABOVE_MAX = FindingClass(
    CODE,
    "timeout_above_max",
    (INFO,),
    PROVEN,
    "The brokers allowed timeouts above the setting `transaction_max_timeout_ms`.",
    rests_on=(Premise.PARTITION_NAME,),
    advice=Advice(
        "If the application needs such a long timeout, there is nothing to do. Flink needs it: if "
        "a job is restored after the timeout, the records of its open transactions are lost."
    ),
)
CLASSES = (UNBOUNDED_IDS, IDLE_EXPIRED, INTERLEAVED_PRODUCERS, TIMEOUT_ABOVE_MAX)
SINGLE_USE_SHARE = 0.9
"""If this share of ids had a single transaction, a new id is probably made for each transaction."""
_NAMED_IDS = 3


class _LongTimeouts(NamedTuple):
    """The transactions of one copy whose timeout is above the maximum, and the example with the longest."""

    copy: int
    transaction_count: int
    id_count: int
    txn_timeout_ms: int
    transactional_id: str
    coordinator_partition: int
    first_step_offset: int


_LONG_TIMEOUTS = Query(
    _LongTimeouts,
    f"""SELECT copy, transaction_count, id_count, example.* FROM (
        SELECT copy, count(*) AS transaction_count, count(DISTINCT transactional_id) AS id_count,
            min_by(
                struct(txn_timeout_ms, transactional_id, coordinator_partition, first_step_offset),
                struct(-txn_timeout_ms, coordinator_partition, transactional_id, first_step_offset)
            ) AS example
        FROM {{transaction}}
        WHERE txn_timeout_ms > greatest(:limit_ms, 0) AND txn_timeout_ms <> {TWO_PHASE_TIMEOUT_MS} GROUP BY copy
    )""",
    needs=("transaction",),
)
"""The example is part of the finding's id, so its choice must not depend on the replicas that were read."""


class _ReturnedIds(NamedTuple):
    """The ids of one copy that were used again after their expiry, and the place of one such record."""

    copy: int
    id_count: int
    names: list[str]
    coordinator_partition: int
    offset: int


_RETURNED_IDS = Query(
    _ReturnedIds,
    f"""WITH returned AS (
        SELECT copy, coordinator_partition, transactional_id, min(`offset`) AS `offset` FROM (
            SELECT *, min(if(cause = 'expiry', `offset`, NULL))
                OVER (PARTITION BY copy, coordinator_partition, transactional_id) AS expiry_offset
            FROM {{coordinator_step}} WHERE cause IN ('expiry', 'init')
        ) WHERE cause = 'init' AND `offset` > expiry_offset GROUP BY ALL
    )
    SELECT copy, count(*) AS id_count, min(coordinator_partition) AS coordinator_partition,
        min_by(`offset`, struct(coordinator_partition, transactional_id)) AS `offset`,
        sort_array(collect_list(if(rank <= {_NAMED_IDS}, transactional_id, NULL))) AS names
    FROM (SELECT *, row_number() OVER (PARTITION BY copy ORDER BY transactional_id) AS rank FROM returned)
    GROUP BY copy""",
    needs=("coordinator_step",),
)
_REPLACED = """(
    SELECT * FROM (
        SELECT copy, transactional_id, producer_id, count(*) OVER (PARTITION BY transactional_id, copy) AS last_rank,
            row_number() OVER (PARTITION BY transactional_id, copy ORDER BY is_current, append_ms, producer_id) AS rank
        FROM {owner}
    ) WHERE last_rank > 1
)"""
"""The producer ids of the transactional ids that have had several. The oldest has the rank 1."""


class _Overlap(NamedTuple):
    """The older producer id of an id still wrote to a partition after the newer one had begun."""

    copy: int
    transactional_id: str
    topic: str
    partition: int
    newer_rank: int
    producer_id: int
    last_offset: int
    newer_producer_id: int
    newer_first_offset: int


_OVERLAPS = Query(
    _Overlap,
    f"""SELECT * FROM (
        SELECT *, lead(rank) OVER turns AS newer_rank, lead(producer_id) OVER turns AS newer_producer_id,
            lead(first_offset) OVER turns AS newer_first_offset
        FROM (
            SELECT copy, transactional_id, topic, partition, producer_id, rank,
                min(first_offset) AS first_offset, max(last_offset) AS last_offset
            FROM {{partition_txn}} JOIN {_REPLACED} USING (copy, transactional_id, producer_id)
            WHERE first_offset IS NOT NULL GROUP BY ALL
        ) WINDOW turns AS (PARTITION BY copy, transactional_id, topic, partition ORDER BY rank)
    ) WHERE last_offset > newer_first_offset""",
    needs=("owner", "partition_txn"),
    span=Span.NIGHTS,
)


class _Writer(NamedTuple):
    transactional_id: str


_REPLACED_WRITERS = Query(
    _Writer,
    f"""SELECT DISTINCT transactional_id FROM {_REPLACED}
    LEFT SEMI JOIN (SELECT * FROM {{partition_txn}} WHERE first_offset IS NOT NULL) USING (copy, producer_id)
    WHERE rank < last_rank""",
    needs=("owner", "partition_txn"),
)


class _ManyIds(NamedTuple):
    """The ids whose form points to one application. `transactional_id` is the first of the examples."""

    copy: int
    transactional_id: str
    id_count: int
    single_use_count: int
    examples: list[str]


_USES = """SELECT copy, transactional_id, sum(uses) AS uses FROM (
        SELECT copy, transactional_id, 1 AS uses FROM {transaction}
        UNION ALL
        SELECT copy, transactional_id, max(earlier_transaction_count) FROM {owner} GROUP BY copy, transactional_id
    ) GROUP BY copy, transactional_id HAVING sum(uses) > 0"""


@cache
def _query_many_ids(pattern: str | None) -> Query[_ManyIds]:
    return Query(
        _ManyIds,
        f"""SELECT copy, min(transactional_id) AS transactional_id, count(*) AS id_count,
            count_if(uses = 1) AS single_use_count,
            sort_array(collect_list(if(rank <= {_NAMED_IDS}, transactional_id, NULL))) AS examples
        FROM (
            SELECT *, row_number() OVER (PARTITION BY copy, label ORDER BY transactional_id) AS rank FROM {{labelled}}
        )
        GROUP BY copy, label HAVING id_count >= :at_least AND single_use_count / id_count >= {SINGLE_USE_SHARE}D""",
        needs=("owner",),
        labelled=Labelled(
            _USES, "transactional_id", lambda name: str(identify_application(name, pattern))
        ),
    )


def _select_overlaps(facts: Facts) -> list[_Overlap]:
    """An incremental audit needs only the ids of which an older producer id has written tonight."""
    if all(ids.id_count == ids.pair_count for ids in facts.select(ID_TOTALS)):
        return []
    if not facts.is_continued:
        return sorted(facts.select(_OVERLAPS))
    names = {name for (name,) in facts.select(_REPLACED_WRITERS)}
    overlaps = facts.select(_OVERLAPS) if names else ()
    return sorted(overlap for overlap in overlaps if overlap.transactional_id in names)


def find(facts: Facts) -> Iterator[Finding]:
    """Yields one finding for each application, id or copy, depending on the class."""
    limit_ms = facts.config.transaction_max_timeout_ms
    yield from _find_unbounded(facts)
    if any((row.longest_timeout_ms or 0) > limit_ms for row in facts.select(TRANSACTION_TOTALS)):
        for timeouts in facts.select(_LONG_TIMEOUTS, limit_ms=limit_ms):
            yield _describe_above_max(facts, timeouts)
    if any(steps.cause == "expiry" for steps in facts.select(STEP_TOTALS)):
        yield from map(_describe_returned, sorted(facts.select(_RETURNED_IDS)))
    overlaps = _select_overlaps(facts)
    applications = select_applications(facts, overlaps)
    last_by_id = {(overlap.copy, overlap.transactional_id): overlap for overlap in overlaps}
    for key, overlap in last_by_id.items():
        yield _describe_interleaved(overlap, applications[key])


def _find_unbounded(facts: Facts) -> Iterator[Finding]:
    """Reports applications that keep making new ids, so that no instance ever fences another."""
    limits = facts.config.health
    if all(totals.id_count < limits.unbounded_ids for totals in facts.select(ID_TOTALS)):
        return
    rows = list(
        facts.select(_query_many_ids(limits.application_pattern), at_least=limits.unbounded_ids)
    )
    applications = select_applications(facts, rows)
    for copy, first_id, count, once, examples in rows:
        application = applications[copy, first_id]
        yield Finding(
            copy=copy,
            label=UNBOUNDED_IDS.name,
            title=f"Application {application.name} used {count} transactional ids, {once} of them only once",
            explanation=f"Application {application} used {count} transactional ids, for example "
            f"{', '.join(examples)}. Of these, {once} had only one transaction. An instance that restarts with "
            "another id does not fence the old instance. The coordinator also keeps every id for "
            "transactional.id.expiration.ms.",
            topic=TXN_TOPIC,
            transactional_id=first_id,
        )


def _describe_above_max(facts: Facts, timeouts: _LongTimeouts) -> Finding:
    (application,) = select_applications(facts, [timeouts]).values()
    name = timeouts.transactional_id
    longest = format_span(timeouts.txn_timeout_ms)
    config = facts.config
    return Finding(
        copy=timeouts.copy,
        label=TIMEOUT_ABOVE_MAX.name,
        title=f"The brokers allow transactions to stay open for up to {longest}",
        explanation=f"{format_count(timeouts.transaction_count, 'transaction')} of "
        f"{format_count(timeouts.id_count, 'id')} had a timeout above "
        f"{format_span(config.transaction_max_timeout_ms)}, which is the audit's setting "
        f"transaction_max_timeout_ms. The longest timeout is {longest}, used by {name} in "
        f"application {application}. So the brokers' "
        "transaction.max.timeout.ms was at least that long. If such a producer dies, read_committed consumers may "
        "have to wait that long.",
        places=[
            Place(
                TXN_TOPIC,
                timeouts.coordinator_partition,
                timeouts.first_step_offset,
                "its first record",
            )
        ],
        topic=TXN_TOPIC,
        partition=timeouts.coordinator_partition,
        transactional_id=name,
    )


def _describe_returned(ids: _ReturnedIds) -> Finding:
    names = ids.names
    return Finding(
        copy=ids.copy,
        label=IDLE_EXPIRED.name,
        title=f"{format_count(ids.id_count, 'transactional id')} expired and came back into use",
        explanation=f"The coordinator removed {', '.join(names)}{' and others' if ids.id_count > len(names) else ''} "
        "after a pause longer than transactional.id.expiration.ms. Each id was then used again with a new "
        "producer id. A producer that was only idle gets InvalidPidMappingException. The coordinator no longer "
        "knows which of the id's producers were fenced.",
        places=[
            Place(
                TXN_TOPIC,
                ids.coordinator_partition,
                ids.offset,
                "first record after the expiry",
            )
        ],
        topic=TXN_TOPIC,
        partition=ids.coordinator_partition,
        transactional_id=names[0],
    )


def _describe_interleaved(overlap: _Overlap, application: IdentifiedApplication) -> Finding:
    name = overlap.transactional_id
    offset = overlap.newer_first_offset
    return Finding(
        copy=overlap.copy,
        label=INTERLEAVED_PRODUCERS.name,
        title=f"Two producer ids of {name} wrote to {overlap.topic}-{overlap.partition} at the same time",
        explanation=f"Transactional id {name} in application {application} had two producer ids. The older one, "
        f"{overlap.producer_id}, wrote up to offset {overlap.last_offset}. The newer one, "
        f"{overlap.newer_producer_id}, had already begun at offset {offset}. A new epoch fences only instances "
        "with the same producer id.",
        places=[
            Place(overlap.topic, overlap.partition, offset, "first batch of the newer producer id")
        ],
        topic=overlap.topic,
        partition=overlap.partition,
        producer_id=overlap.producer_id,
        transactional_id=name,
        first_offset=offset,
        last_offset=overlap.last_offset,
    )


DETECTOR = Detector(
    CODE,
    (Need.TRANSACTION_STATE,),
    find,
    classes=CLASSES,
    refuted_by="the application's configuration of transactional.id and transaction.timeout.ms",
    is_about_health=True,
    lifecycle=DetectorLifecycle(get_declaration=format_limits),
)
