"""Finds groups that commit offsets inside a transaction before it has ended, as only `read_uncommitted` allows.

The offsets alone show nothing: with a small fetch size, a `read_committed` consumer commits the same ones, but after
the marker. The commit and the marker may have the times of two brokers. No consumer can pass a marker before it is
written, so a commit that seems to do that measures how far these clocks differ.
"""

from collections.abc import Iterator, Sequence
from operator import attrgetter
from typing import NamedTuple

from pipeline.applications.by_position.consumers.classes import READS_UNCOMMITTED
from pipeline.model.advice import Advice, Step
from pipeline.model.affected_range import AffectedRange
from pipeline.model.assumptions import Assumption
from pipeline.model.finding import INFO, MAJOR, Finding, Place
from pipeline.model.grouping import group_rows
from pipeline.model.keys import TopicKey
from pipeline.model.query import Query, Span
from pipeline.model.text import format_count, format_span
from pipeline.silver.facts import Facts
from pipeline.silver.ledger_logs import COMMITTED_PARTITIONS
from pipeline.silver.totals import HAS_DATA, PARTITION_TOTALS
from schemas.codes import OFFSETS_TOPIC, ControlType
from schemas.gold import Effect

_ONE_CLOCK_MS = 100
"""A coordinator gives a batch its time when it opens it, and may add commits for a few milliseconds."""
_RANGES_NAMED = 3
_PLAIN_COMMITS = """outcome = 'materialised' AND NOT is_transactional AND committed_offset >= 0
    AND NOT group_member_count <=> 0"""
"""A tool can move a group without members anywhere."""


class _Reader(NamedTuple):
    """A group with early commits in one partition.

    Attributes:
        lead_ms: By how much its earliest commit, the one at `record_offset`, came before the marker.
        abort_lead_ms: The same among the commits inside aborted transactions.
        margin_ms: So much of a lead may be due to the clocks.
    """

    copy: int
    group_id: str
    topic: str
    partition: int
    offsets_partition: int
    record_offset: int
    committed_offset: int
    first_ms: int
    last_ms: int
    lead_ms: int
    abort_lead_ms: int | None
    margin_ms: int


_READERS = Query(
    _Reader,
    f"""
    WITH event AS (
        SELECT copy, topic, partition, committed_offset AS offset, NULL AS open_ms, NULL AS abort_ms, NULL AS passed_ms,
            struct(group_id, offsets_partition, record_offset, append_ms) AS commit
        FROM {{committed_offset}}
        WHERE {_PLAIN_COMMITS} AND previous_committed_offset BETWEEN 0 AND committed_offset - 1 AND append_ms > 0
        UNION ALL
        SELECT copy, topic, partition, if(is_end, marker_offset, first_offset), marker_ms,
            if(marker_type = {ControlType.ABORT:d}, marker_ms, NULL), if(is_end, marker_ms, NULL), NULL
        FROM {{partition_txn}} LATERAL VIEW explode(array(false, true)) AS is_end WHERE {HAS_DATA} AND marker_ms > 0
    ), timed AS (
        SELECT /*+ BROADCAST(topics) */ copy, topic, partition, offset, commit.*, skew_ms,
            (max(open_ms) OVER below) - commit.append_ms AS lead,
            (max(abort_ms) OVER below) - commit.append_ms AS abort_lead,
            (max(passed_ms) OVER below) - commit.append_ms AS clock_lead
        FROM event JOIN {{topics}} AS topics USING (copy, topic)
        WINDOW below AS (PARTITION BY copy, topic, partition ORDER BY offset, commit IS NULL ROWS UNBOUNDED PRECEDING)
    )
    SELECT copy, group_id, topic, partition, max(offsets_partition) AS offsets_partition,
        max_by(record_offset, lead) AS record_offset, max_by(offset, lead) AS committed_offset,
        min(append_ms) AS first_ms, max(append_ms) AS last_ms, max(lead) AS lead_ms, max(abort_lead) AS abort_lead_ms,
        try_add(max(skew_ms), try_multiply(2, greatest(max(clock_lead), 0))) AS margin_ms
    FROM timed WHERE lead > 0 GROUP BY copy, topic, partition, group_id HAVING lead_ms > margin_ms""",
    needs=("topics",),
    inputs={"topics": "copy int, topic string, skew_ms bigint"},
    span=Span.LEDGER,
)


class _Aborted(NamedTuple):
    """An aborted transaction whose first record a group has passed.

    Attributes:
        is_early: The group went through all of it before the marker was written.
    """

    copy: int
    group_id: str
    topic: str
    partition: int
    first_offset: int
    last_offset: int
    record_count: int
    is_early: bool

    def to_range(self) -> AffectedRange:
        is_exact = self.is_early and self.record_count == self.last_offset - self.first_offset + 1
        return AffectedRange(
            self.topic,
            self.partition,
            self.first_offset,
            self.last_offset,
            Effect.ABORTED,
            record_count=self.record_count if self.is_early else None,
            is_exact=is_exact,
        )


_ABORTED = Query(
    _Aborted,
    f"""
    WITH event AS (
        SELECT copy, group_id, topic, partition, committed_offset AS offset, append_ms, NULL AS txn
        FROM {{committed_offset}} LEFT SEMI JOIN {{readers}} USING (copy, group_id, topic) WHERE {_PLAIN_COMMITS}
        UNION ALL
        SELECT copy, group_id, topic, partition, last_offset, NULL,
            struct(first_offset, record_count, marker_ms - margin_ms AS open_ms)
        FROM {{partition_txn}} JOIN {{readers}} USING (copy, topic)
        WHERE {HAS_DATA} AND marker_type = {ControlType.ABORT:d} AND record_count > 0 AND marker_ms > 0
    ), passed AS (
        SELECT *, max(if(txn IS NULL, offset, NULL)) OVER log AS end_offset,
            min(if(txn IS NULL, offset, NULL)) OVER log AS start_offset,
            min(append_ms) OVER (
                PARTITION BY copy, group_id, topic, partition ORDER BY offset DESC, txn IS NULL ROWS UNBOUNDED PRECEDING
            ) AS passed_ms
        FROM event WINDOW log AS (PARTITION BY copy, group_id, topic, partition)
    )
    SELECT copy, group_id, topic, partition, txn.first_offset, offset AS last_offset, txn.record_count,
        (passed_ms < txn.open_ms AND start_offset <= txn.first_offset) IS TRUE AS is_early
    FROM passed WHERE txn.first_offset < end_offset""",
    needs=("readers",),
    inputs={"readers": "copy int, group_id string, topic string, margin_ms bigint"},
    span=Span.LEDGER,
)


def _has_one_clock(facts: Facts, copy: int) -> bool:
    history = facts.plan.histories.get(copy)
    return history is not None and len({broker.broker_id for broker in history.brokers}) == 1


def _list_topics(facts: Facts) -> Iterator[tuple[int, str, int]]:
    """Yields the topics that are written in transactions and read with plain commits."""
    read = {
        TopicKey(row.copy, row.topic)
        for row in facts.select(COMMITTED_PARTITIONS)
        if row.has_plain_commits
    }
    totals = facts.select(PARTITION_TOTALS) if read else ()
    written = {TopicKey(row.copy, row.topic) for row in totals if row.transactions}
    earlier = {
        finding.topic for finding in facts.earlier_findings if finding.is_of(READS_UNCOMMITTED)
    }
    for copy, topic in sorted(read):
        if (copy, topic) in written or topic in earlier:
            is_exact = _has_one_clock(facts, copy)
            yield (
                copy,
                topic,
                _ONE_CLOCK_MS if is_exact else max(facts.config.clock_skew_ms, _ONE_CLOCK_MS),
            )


def find_early_commits(facts: Facts) -> Iterator[Finding]:
    """Yields one finding for each group and topic."""
    get_key = attrgetter("copy", "group_id", "topic")
    readers = group_rows(sorted(facts.select(_READERS, topics=_list_topics(facts))), get_key)
    margins = [
        (*key, max(row.margin_ms for row in rows))
        for key, rows in readers.items()
        if _has_one_clock(facts, rows[0].copy)
        or any((row.abort_lead_ms or 0) > row.margin_ms for row in rows)
    ]
    aborted = group_rows(facts.select(_ABORTED, readers=margins), get_key)
    for key, rows in readers.items():
        yield _describe(rows, sorted(txn.to_range() for txn in aborted[key]))


def _describe(readers: Sequence[_Reader], ranges: Sequence[AffectedRange]) -> Finding:
    row = max(readers, key=attrgetter("lead_ms"))
    title = f"Group {row.group_id} seems to read {row.topic} with read_uncommitted"
    effect = "Such a consumer also receives the records of transactions that are aborted later."
    if ranges:
        title += f", and has passed {format_count(len(ranges), 'aborted transaction')}"
        named = ", ".join(
            f"{item.first_offset} to {item.last_offset} of {item.topic}-{item.partition}"
            for item in ranges[:_RANGES_NAMED]
        )
        which = "The first aborted" if ranges[_RANGES_NAMED:] else "The aborted"
        effect += f" {which} records are at offsets {named}."
    return Finding(
        copy=row.copy,
        label=READS_UNCOMMITTED.name,
        severity=MAJOR if ranges else INFO,
        title=title,
        explanation=f"The group committed offset {row.committed_offset} of {row.topic}-{row.partition}, which lies "
        f"inside a transaction, {format_span(row.lead_ms)} before that transaction ended. A read_committed consumer "
        f"cannot get there so early. {effect}",
        advice=Advice(
            effect,
            Step(
                "Check isolation.level of the group's consumers. Unless they are meant to see aborted records, set it "
                "to read_committed. The Java client's default is read_uncommitted."
            ),
            Step("Check what the application did with the aborted records.") if ranges else "",
        ),
        assumes=[Assumption.WANTS_COMMITTED_ONLY, Assumption.NO_INTENDED_RESET],
        refuted_by="brokers whose clocks differ by that much",
        places=[Place(OFFSETS_TOPIC, row.offsets_partition, row.record_offset, "early commit")],
        ranges=ranges,
        group_id=row.group_id,
        topic=row.topic,
        first_timestamp_ms=min(reader.first_ms for reader in readers),
        last_timestamp_ms=max(reader.last_ms for reader in readers),
    )
