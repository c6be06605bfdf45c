"""What the rules about deleted input share, such as `overtaken_input` and `skipped_input`.

The deleted offsets cannot be looked at any more. They were records only if the topic has neither markers, aborted
records nor gaps from compaction. So the rest of the topic decides how certain a finding is.
"""

from collections.abc import Sequence
from operator import attrgetter
from typing import NamedTuple

from pipeline.applications.by_count.counting.profiles import Profile
from pipeline.bronze.coverage.replicas.replica_facts import ReplicaFacts
from pipeline.model.advice import Advice, Role, Step
from pipeline.model.affected_range import AffectedRange
from pipeline.model.grouping import group_rows
from pipeline.model.keys import Partition
from pipeline.model.manual import cite_page
from pipeline.model.query import Query, Span
from pipeline.replay.application import has_repartition_name
from pipeline.replay.known_defects import get_defect
from pipeline.silver.facts import Facts
from schemas.gold import Effect

_RESEND = Advice(
    Step(
        "Check whether the application's output lacks the deleted records. Only if it does, have their producer "
        "send them again. Other groups will then read them a second time."
    ),
    Step(
        "To prevent this, set retention.ms and retention.bytes high enough for the longest outage, and alert on "
        "the group's lag."
    ),
    Step(
        "To make the application stop instead of skipping records, set auto.offset.reset=none (in librdkafka: error). "
        "It then also stops at each partition without a committed offset, including new ones."
    ),
)
_REPAIR_PURGE = Advice(
    Step.for_release(
        lambda version: (
            "The name suggests a repartition topic, from which Kafka Streams deletes records itself. One possible "
            f"cause is {get_defect(17635).cite(at_least=version)}."
        ),
        Role.NOTE,
    ),
    Step(
        "Find out which input records lack their output. To let the audit do that, declare the application with "
        f"`by` (see {cite_page('guides/declared-applications.md')})."
    ),
    Step(
        "Check the release of Kafka Streams, and that the topic still has retention.ms=-1 and retention.bytes=-1."
    ),
)


class _Transactions(NamedTuple):
    """What shows that a topic is written in transactions."""

    copy: int
    topic: str
    producer_count: int
    largest_abort: int


_TRANSACTIONS = Query(
    _Transactions,
    """
    SELECT copy, topic, count(DISTINCT producer_id) AS producer_count, max(aborted) AS largest_abort
    FROM (
        SELECT copy, topic, producer_id, if(marker_type = 0, record_count, 0) AS aborted
        FROM {partition_txn} WHERE is_transactional OR marker_offset IS NOT NULL
        UNION ALL SELECT copy, topic, producer_id, 0 FROM {transaction_partition}
    ) LEFT SEMI JOIN {topics} USING (copy, topic)
    GROUP BY copy, topic""",
    needs=("topics",),
    inputs={"topics": "copy int, topic string"},
    span=Span.NIGHTS,
)


class TopicOffsets(NamedTuple):
    """What the offsets of a topic stand for.

    Attributes:
        are_records: Every offset that is left is a readable record.
        unreadable_run: So many offsets in a row may well be markers and aborted records.
    """

    are_records: bool
    unreadable_run: int


def classify_topics(
    facts: Facts, keys: Sequence[tuple[int, str]]
) -> dict[tuple[int, str], TopicOffsets]:
    """Says for each copy and topic what its deleted offsets may have been."""
    topics = sorted(set(keys))
    written = {(row.copy, row.topic): row for row in facts.select(_TRANSACTIONS, topics=topics)}
    logs = group_rows(facts.replicas if topics else (), attrgetter("copy", "topic"))
    kinds = {}
    for key in topics:
        if txns := written.get(key):
            # Each producer may have ended a transaction there, and a failing one aborts several times in a row.
            kinds[key] = TopicOffsets(False, txns.producer_count + 3 * (txns.largest_abort + 1))
        else:
            has_batches = any(log.last_timestamp_ms is not None for log in logs[key])
            is_plain = has_batches and not any(_may_be_compacted(facts, log) for log in logs[key])
            kinds[key] = TopicOffsets(is_plain, 0 if is_plain else 1)
    return kinds


def _may_be_compacted(facts: Facts, log: ReplicaFacts) -> bool:
    """A fetched copy has no checkpoint of the cleaner, but it has the holes."""
    copied = facts.copied_logs[log.replica_id]
    has_holes = copied.is_start_listed and log.history_start_offset > copied.deleted_below
    return bool(log.cleaner_offset) or (log.is_replayed and has_holes)


def is_purged(profile: Profile, topic: str) -> bool:
    """Whether Kafka Streams itself deletes what the group has read of a topic."""
    return profile.is_streams and has_repartition_name(profile.group_id, topic)


def advise_repair(profile: Profile, topic: str) -> Advice:
    return _REPAIR_PURGE if is_purged(profile, topic) else _RESEND


def cover_lost(
    log: Partition, first: int, end: int, offsets: TopicOffsets, *, is_exact: bool
) -> AffectedRange:
    count = end - first if is_exact and offsets.are_records else None
    return AffectedRange(log.topic, log.partition, first, end - 1, Effect.LOST, count, is_exact)
