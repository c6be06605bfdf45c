"""`id_hygiene`: transactional ids that are used in a way that weakens their protection.

Promise: An id is stable over restarts, so that a new instance fences the old one (KIP-98, KIP-447; Kafka:
`TransactionStateManager`).

Rule: One application has at least `health.unbounded_ids` ids, and nine of ten had a single transaction
(`unbounded_ids`). An id expired and was used again (`idle_expired`). The brokers allowed a timeout above
`transaction_max_timeout_ms` of the settings (`timeout_above_max`, info). Two producer ids of one id wrote to one
partition in turn (`interleaved_producers`).

Normal: Many ids in a short copy that happens to hold one transaction of each.

Refuted by: The application's configuration of transactional.id and transaction.timeout.ms.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator
from itertools import pairwise
from operator import itemgetter

import pyarrow as pa
import pyarrow.compute as pc
from pyarrow.compute import field

from pipeline.detect.common.detector import Detector, Need
from pipeline.detect.common.finding import Finding, cite, cite_coordinator, pick
from pipeline.model.text import format_count, format_span
from pipeline.replay.application import Application, identify_application
from pipeline.settings.sections import Health
from pipeline.silver.facts import Facts, Row, group_rows
from pipeline.silver.joins import Query
from pipeline.silver.transaction_times import HAS_DEADLINE, keep_if
from pipeline.storage.grouping import Grouping, split_rows
from schemas import silver
from schemas.codes import TXN_TOPIC

CODE = "id_hygiene"
CLASSES = {
    ("minor", "proven"): {
        "unbounded_ids": "many new ids, most of them used once",
        "idle_expired": "ids that expired and came back",
        "interleaved_producers": "two producer ids of one id wrote in turn",
    },
    ("info", "proven"): {
        "timeout_above_max": "timeouts above transaction_max_timeout_ms of the settings, which the brokers allow"
    },
}
FIXED_IN = "no defect: how applications choose their ids"
_ADVICE = {
    "unbounded_ids": "Derive transactional.id from something stable (partition, task, instance number), never from a "
    "fresh value. Flink makes new ids for each checkpoint unless its transaction naming strategy is POOLING.",
    "idle_expired": "Raise transactional.id.expiration.ms of the brokers above the longest pause, or create a new "
    "producer after such a pause.",
    "timeout_above_max": "Nothing to do if the application needs that long. Flink does: what it wrote before a "
    "failure is lost if the job is restored after the timeout.",
    "interleaved_producers": "Stop the older instance: it works under a producer id that nobody fences any more. An id "
    "gets another producer id when it expires, so set transactional.id.expiration.ms above the longest pause.",
}
SINGLE_USE_SHARE = 0.9
"""If this share of ids had a single transaction, a new id is probably made for each transaction."""
_NAMED_IDS = 3
_ID = ("copy", "transactional_id")


def find(facts: Facts) -> Iterator[Finding]:
    """Yields one finding for each application, id or copy, depending on the class."""
    is_above_max = HAS_DEADLINE & (
        field("txn_timeout_ms") > facts.config.transaction_max_timeout_ms
    )
    columns = (*_ID, "txn_timeout_ms", "coordinator_partition", "first_step_offset")
    longest_first = ("-txn_timeout_ms", "coordinator_partition", "first_step_offset")
    ids, ids_above_max = facts.group(
        Query(silver.TRANSACTION, columns),
        Grouping(_ID),
        Grouping(_ID, is_above_max, order=longest_first),
    )
    yield from _find_unbounded(ids, facts.config.health)
    for (copy,), ids_of_copy in split_rows(ids_above_max, "copy"):
        yield _describe_above_max(facts, copy, ids_of_copy)
    yield from _find_expired(facts)
    yield from _find_interleaved(facts)


def _find_unbounded(ids: pa.Table, limits: Health) -> Iterator[Finding]:
    """Reports applications that keep making new ids, so that no instance ever fences another."""
    id_counts: Counter[tuple[int, Application]] = Counter()
    single_use: Counter[tuple[int, Application]] = Counter()
    examples = defaultdict(list)
    for batch in ids.to_batches(max_chunksize=10_000):
        for row in batch.to_pylist():
            key = (
                row["copy"],
                identify_application(row["transactional_id"], limits.application_pattern),
            )
            id_counts[key] += 1
            single_use[key] += row["count"] == 1
            if id_counts[key] <= _NAMED_IDS:
                examples[key].append(row["transactional_id"])
    for (copy, application), count in id_counts.items():
        once, names = single_use[copy, application], examples[copy, application]
        if count >= limits.unbounded_ids and once / count >= SINGLE_USE_SHARE:
            yield Finding(
                copy=copy,
                label="unbounded_ids",
                title=f"{application.name} used {count} transactional ids, {once} of them once",
                explanation=f"Application {application}: {count} transactional ids, {once} with a single transaction, "
                f"for instance {', '.join(names)}. An instance that comes back under another id fences nobody, and the "
                "coordinator keeps every id for transactional.id.expiration.ms.",
                topic=TXN_TOPIC,
                transactional_id=names[0],
            )


def _choose_example(facts: Facts, copy: int, ids: pa.Table) -> Row:
    """Returns the id with the longest timeout. Among equals, the lowest replica id and then the name decide.

    The example is part of the finding's id, so another order would turn stored findings into new ones.
    """
    replica_ids = {
        replica.partition: replica.replica_id
        for replica in facts.replicas
        if replica.is_replayed and (replica.copy, replica.topic) == (copy, TXN_TOPIC)
    }
    longest = ids.filter(field("txn_timeout_ms") == pc.max(ids["txn_timeout_ms"]))
    partitions = longest["coordinator_partition"].unique().to_pylist()
    partition = min(partitions, key=lambda number: replica_ids.get(number, number))
    return dict(longest.filter(field("coordinator_partition") == partition)[:1].to_pylist()[0])


def _describe_above_max(facts: Facts, copy: int, ids: pa.Table) -> Finding:
    row, config = _choose_example(facts, copy, ids), facts.config
    name, longest = row["transactional_id"], format_span(row["txn_timeout_ms"])
    return Finding(
        label="timeout_above_max",
        title=f"transactions may stay open for up to {longest}",
        explanation=f"{format_count(pc.sum(ids['count']).as_py(), 'transaction')} of {format_count(len(ids), 'id')}, "
        f"for instance {name}, application {identify_application(name, config.health.application_pattern)}, had a "
        f"timeout above {format_span(config.transaction_max_timeout_ms)}, the longest {longest}. So "
        "transaction.max.timeout.ms of the brokers was at least that. If such a producer dies, consumers "
        "of committed data wait that long.",
        topic=TXN_TOPIC,
        places=[cite_coordinator(row, "first_step_offset", "its first record")],
        **pick(row, *_ID, partition="coordinator_partition"),
    )


def _find_expired(facts: Facts) -> Iterator[Finding]:
    """Reports ids that were used again after their expiry. They get another producer id then."""
    key = ("copy", "coordinator_partition", "transactional_id")
    offsets = {
        cause: keep_if(field("cause") == cause, field("offset")) for cause in ("expiry", "init")
    }
    steps = Query(silver.COORDINATOR_STEP, (*key, "cause", "offset"), only={"cause": list(offsets)})
    (ids,) = facts.group(steps, Grouping(key, computed=offsets, min=["expiry"], max=["init"]))
    for _, returned in split_rows(ids.filter(field("init_max") > field("expiry_min")), "copy"):
        (row,) = returned[:1].to_pylist()
        only = {name: [row[name]] for name in key}
        is_later = field("offset") > row["expiry_min"]
        inits = facts.read_rows(
            silver.COORDINATOR_STEP, ["offset"], is_later, cause=["init"], **only
        )
        row["offset"] = min(step["offset"] for step in inits)
        names = returned["transactional_id"].sort()[:_NAMED_IDS].to_pylist()
        yield Finding(
            label="idle_expired",
            title=f"{len(returned)} transactional ids expired and came back",
            explanation=f"{', '.join(names)}{' and others' if len(returned) > len(names) else ''}: idle for "
            "longer than transactional.id.expiration.ms, then in use again under another producer id. A producer "
            "that only waited gets InvalidPidMapping: Java clients from 2.5 to 3.9 can abort and go on, others "
            "have to be created again.",
            topic=TXN_TOPIC,
            transactional_id=names[0],
            places=[cite_coordinator(row, "offset", "first record after the expiry")],
            **pick(row, "copy", partition="coordinator_partition"),
        )


def _find_interleaved(facts: Facts) -> Iterator[Finding]:
    """Reports each id whose older producer id still wrote to a partition after the newer one had begun."""
    (ids,) = facts.group(Query(silver.OWNER, _ID), Grouping(_ID))
    names = ids.filter(field("count") > 1)["transactional_id"].to_pylist()
    get_owner = itemgetter(*_ID, "producer_id")
    ranks = {
        get_owner(row): (row["is_current"], row["append_ms"] or 0)
        for row in facts.read_rows(silver.OWNER, transactional_id=names)
    }
    place = (*_ID, "topic", "partition")
    key, offsets = (*place, "producer_id"), ("first_offset", "last_offset")
    has_data = field("first_offset").is_valid()
    writes = Query(silver.PARTITION_TXN, key + offsets, has_data, {"transactional_id": names})
    extents = facts.summarise(writes, key, min=["first_offset"], max=["last_offset"])
    overlaps = {}
    owned = (row for row in extents if get_owner(row) in ranks)
    for (copy, name, *_), writers in group_rows(owned, *place).items():
        for older, newer in pairwise(sorted(writers, key=lambda row: ranks[get_owner(row)])):
            if older["last_offset_max"] > newer["first_offset_min"]:
                overlaps[copy, name] = older, newer
    for (_, name), (older, newer) in overlaps.items():
        yield Finding(
            label="interleaved_producers",
            title=f"two producer ids of {name} wrote to {older['topic']}-{older['partition']} in turn",
            explanation=f"{name}, application {identify_application(name, facts.config.health.application_pattern)}: "
            f"producer id {older['producer_id']} wrote up to {older['last_offset_max']}, its successor "
            f"{newer['producer_id']} from {newer['first_offset_min']} on. An epoch fences within one producer id only.",
            first_offset=newer["first_offset_min"],
            places=[cite(newer, "first_offset_min", "first batch of the newer producer id")],
            **pick(older, *place, "producer_id", last_offset="last_offset_max"),
        )


DETECTOR = Detector(
    CODE,
    (Need.TRANSACTION_STATE,),
    find,
    classes=CLASSES,
    advice=_ADVICE,
    refuted_by="the application's configuration of transactional.id and transaction.timeout.ms",
    is_about_health=True,
)
