"""Adds to each `CopiedLog` what a pipeline needs: where consumers stop, and until when the log was copied."""

from collections.abc import Iterable, Mapping, Sequence
from operator import attrgetter
from typing import NamedTuple

from pipeline.applications.by_id.read.shared_queries import SharedQueries
from pipeline.applications.by_id.read.topics.topic_partitions import TopicPartitions
from pipeline.bronze.coverage.copied_log import find_copy_times
from pipeline.bronze.coverage.replicas.replica_facts import ReplicaFacts
from pipeline.model.grouping import group_rows
from pipeline.model.keys import Partition
from pipeline.model.query import Query, Span
from pipeline.replay.log_coverage import ALWAYS, NEVER
from pipeline.replay.markers.labels import TxnJudgement
from pipeline.silver.facts import Facts
from pipeline.silver.ledger_logs import describe_logs
from pipeline.silver.readable_records import Offsets, Readable, select_readable
from schemas.codes import INTERNAL_TOPICS

_LONGEST_COPY_MS = 86_400_000
"""A timestamp that is further beyond the start of the copy says nothing about its batch."""


class Log(NamedTuple):
    """The replayed replica of a partition.

    Attributes:
        start: The files hold every record from here on, and the kept nights its transaction.
        stored_start: From here on, each batch in `bronze.batch` of the kept nights was there for the pipeline.
        readable_start: The files hold the records that compaction has left from here on.
        stable_end: Where a read_committed consumer stops.
        reached_ms: The copy has everything that was written before this time.
        skips_offsets: Its service uses offsets that no consumer gets, so a hole does not show a removal.
        created_ms: When its topic was created, if the metadata log shows that it may have had a predecessor.
        deleted_below, is_final, is_intact, has_payloads: See `CopiedLog`.
    """

    replica_id: int
    topic: str
    partition: int
    topic_id: str | None
    start: int
    stored_start: int
    readable_start: int
    stable_end: int
    end: int
    reached_ms: int
    deleted_below: int
    is_final: bool
    is_intact: bool
    has_payloads: bool
    may_be_compacted: bool = False
    skips_offsets: bool = False
    created_ms: int = NEVER

    @property
    def key(self) -> Partition:
        return Partition(self.topic, self.partition)

    @property
    def name(self) -> str:
        return f"{self.topic}-{self.partition}"

    @property
    def first_readable(self) -> int:
        """Where a comparison of the whole log begins. If it is not intact, its holes need not be the cleaner's."""
        return self.readable_start if self.is_intact else self.start

    def continues(self, topic_id: str | None, offset: int) -> bool:
        """Whether it can be the log that an earlier run has read up to an offset."""
        is_other = topic_id and self.topic_id and topic_id != self.topic_id
        return not is_other and offset <= self.end


class _Mark(NamedTuple):
    replica_id: int
    offset: int
    time_ms: int


class OpenTransaction(NamedTuple):
    """It begins at `offset`, and has been open since `time_ms` at the earliest."""

    replica_id: int
    producer_id: int
    offset: int
    time_ms: int
    record_count: int


_OPEN_TXN = f"""
    SELECT copy, replica_id, topic, partition, producer_id, min_epoch, judgement, first_offset, record_count, start_ms
    FROM {{partition_txn}} LEFT JOIN (
        SELECT copy, coordinator_partition, first_step_offset AS transaction_offset, start_ms FROM {{transaction}}
    ) USING (copy, coordinator_partition, transaction_offset)
    WHERE is_open AND is_transactional AND first_offset IS NOT NULL
        AND judgement IS DISTINCT FROM '{TxnJudgement.CONTEXT}'"""
"""The open transactions. Those that are matched with the coordinator's log have a `start_ms`."""

_BOUNDED = f"""
    SELECT open.copy, open.replica_id, open.producer_id, open.min_epoch, open.judgement, open.first_offset,
        open.topic, open.partition, open.record_count,
        coalesce(min(start_ms), max(marker_ms), {NEVER}) AS earliest_ms,
        min(start_ms) IS NULL AS is_unmatched,
        max(if(ended.producer_id = open.producer_id, transaction_offset, NULL)) AS matched_offset
    FROM {{open_txn}} AS open LEFT JOIN {{partition_txn}} AS ended
        ON open.replica_id = ended.replica_id AND start_ms IS NULL AND marker_offset < open.first_offset
    GROUP BY ALL"""
"""Without a match, the marker before a transaction shows how early it can have begun."""

_DATED = f"""
    SELECT replica_id, bounded.producer_id, first_offset, record_count,
        greatest(min(earliest_ms), min(if(has_start, start_ms, {NEVER}))) AS time_ms
    FROM {{bounded}} AS bounded LEFT JOIN {{transaction}} AS later
        ON is_unmatched AND first_step_offset > coalesce(matched_offset, -1)
        AND bounded.copy = later.copy AND bounded.producer_id = later.producer_id AND producer_epoch = min_epoch
        AND (judgement = '{TxnJudgement.IN_FLIGHT}' OR judgement = '{TxnJudgement.OPEN}'
            AND exists(partitions, own -> own.topic = bounded.topic AND own.partition = bounded.partition))
    GROUP BY ALL"""
"""One that is running, or ended during the copy, is not matched. It follows the last matched one of its producer."""

_OPEN = Query(
    OpenTransaction,
    "SELECT replica_id, producer_id, first_offset AS offset, time_ms, record_count FROM {dated}",
    views={"open_txn": _OPEN_TXN, "bounded": _BOUNDED, "dated": _DATED},
    needs=("partition_txn",),
)
_FIRST_AFTER = Query(
    _Mark,
    """SELECT /*+ BROADCAST(mark) */ replica_id, time_ms, min(base_offset) AS offset
    FROM (SELECT * FROM {batch} WHERE :marks) JOIN {marks} AS mark USING (replica_id)
    WHERE max_timestamp_ms > time_ms GROUP BY ALL""",
    needs=("marks",),
    inputs={"marks": "replica_id bigint, time_ms bigint"},
    span=Span.NIGHTS,
)
_END_AT = Query(
    _Mark,
    """SELECT /*+ BROADCAST(mark) */ replica_id, time_ms, max(last_offset) + 1 AS offset
    FROM (SELECT * FROM {batch} WHERE :marks) JOIN {marks} AS mark USING (replica_id)
    WHERE max_timestamp_ms <= time_ms OR max_timestamp_ms > :latest_ms GROUP BY ALL""",
    needs=("marks",),
    inputs={"marks": "replica_id bigint, time_ms bigint"},
    span=Span.NIGHTS,
)


class FirstWrite(NamedTuple):
    """When the first batch from `start` on was written, at the latest.

    Attributes:
        disorder_ms: Among the first batches, one is so much older than an earlier one.
    """

    replica_id: int
    start: int
    time_ms: int
    is_broker_time: bool
    disorder_ms: int

    def is_reliable(self, delay_ms: int) -> bool:
        """Timestamps that go far back do not follow the clock of their client."""
        return self.is_broker_time or self.disorder_ms <= delay_ms


_SAMPLED_OFFSETS = 10_000
_KEPT = """
    SELECT /*+ BROADCAST(mark) */ replica_id, start, base_offset, is_control, max_timestamp_ms
    FROM (SELECT * FROM {batch} WHERE :marks) JOIN {marks} AS mark USING (replica_id)
    WHERE last_offset >= start AND max_timestamp_ms > 0"""
_DISORDER = f"""
    SELECT replica_id, start,
        max(max_timestamp_ms) OVER (PARTITION BY replica_id, start ORDER BY base_offset) - max_timestamp_ms
            AS disorder_ms
    FROM {{kept}} WHERE base_offset < start + {_SAMPLED_OFFSETS}"""
_FIRST_WRITES = Query(
    FirstWrite,
    """SELECT replica_id, start, coalesce(marker_ms, client_ms) AS time_ms, marker_ms IS NOT NULL AS is_broker_time,
        coalesce(disorder_ms, 0) AS disorder_ms
    FROM (
        SELECT replica_id, start, min_by(max_timestamp_ms, base_offset) AS client_ms,
            min(if(is_control, max_timestamp_ms, NULL)) AS marker_ms
        FROM {kept} GROUP BY ALL
    ) LEFT JOIN (
        SELECT replica_id, start, max(disorder_ms) AS disorder_ms FROM {disorder} GROUP BY ALL
    ) USING (replica_id, start)""",
    views={"kept": _KEPT, "disorder": _DISORDER},
    needs=("marks",),
    inputs={"marks": "replica_id bigint, start bigint"},
    span=Span.NIGHTS,
)


class PipelineLogs:
    """The logs of a run that has one copy of the cluster.

    Attributes:
        copied_ms: When the copy began, or else the newest time in it.
        queries: For the small questions that many declarations have.
        partitions: Those that each topic is known to have, even if the copy lacks them.
    """

    def __init__(self, facts: Facts) -> None:
        self.facts = facts
        self.queries = SharedQueries(facts.select)
        broker_ms = max(find_copy_times(facts.plan, facts.replicas).values(), default=0)
        newest_ms = broker_ms or max(
            (log.last_timestamp_ms or 0 for log in facts.replicas), default=0
        )
        config = facts.config
        self.copied_ms = min(config.copy_started_ms or newest_ms, config.as_of_ms or ALWAYS)
        self._open = group_rows(facts.select(_OPEN), attrgetter("replica_id"))
        self._ledger_logs = describe_logs(facts)
        logs = map(self._describe, facts.replayed_logs.values())
        self._logs = {log.key: log for log in logs}
        self._replicas = {log.replica_id: log for log in facts.replayed_logs.values()}
        self.partitions = TopicPartitions(facts)

    @property
    def topics(self) -> list[str]:
        return sorted({topic for topic, _ in self._logs})

    def get(self, key: Partition) -> Log | None:
        return self._logs.get(key)

    def may_lack_partitions(self, topic: str) -> bool:
        """Whether a broker that is not in the copy may hold partitions that `partitions` does not know."""
        if self.partitions.count_partitions(topic) is not None:
            return False
        has_checkpoints = all(log_dir.has_checkpoints for log_dir in self.facts.plan.log_dirs)
        gaps = set(self.partitions.list_topics_with_gaps()).difference(INTERNAL_TOPICS)
        return bool(gaps) or not has_checkpoints

    def is_whole(self, log: Log) -> bool:
        """Whether it is intact, and from the leader or a replica in sync."""
        replica = self._replicas[log.replica_id]
        return log.is_intact and self.facts.coverage.partitions[replica.key].is_current

    def get_last_timestamp_ms(self, log: Log) -> int:
        return self._replicas[log.replica_id].last_timestamp_ms or NEVER

    def find_replicated_end(self, log: Log) -> int:
        """Returns the offset from which a running broker may still replace its records with those of a new leader."""
        high_watermark = self._replicas[log.replica_id].high_watermark
        return log.end if log.is_final or high_watermark is None else min(high_watermark, log.end)

    def raise_start(self, key: Partition, start: int) -> None:
        """Notes that the broker has removed records below an offset, although the copy has their headers."""
        log = self._logs[key]
        self._logs[key] = log._replace(
            start=max(start, log.start),
            stable_end=max(start, log.stable_end),
            may_be_compacted=True,
        )

    def find_offsets_after(self, logs: Iterable[Log], time_ms: int) -> dict[Partition, int]:
        """Returns where the first batch with a later timestamp begins, for the logs that have one."""
        keys = {log.replica_id: log.key for log in logs}
        rows = self.queries.select(_FIRST_AFTER, marks=[(replica, time_ms) for replica in keys])
        return {keys[row.replica_id]: row.offset for row in rows}

    def find_ends_at(self, logs: Sequence[Log], time_ms: int) -> dict[Partition, int]:
        """Returns the offsets from which every batch has a timestamp between some time and that of the copy."""
        marks = [(log.replica_id, time_ms) for log in logs]
        rows = self.queries.select(
            _END_AT, marks=marks, latest_ms=self.copied_ms + _LONGEST_COPY_MS
        )
        ends = {row.replica_id: row.offset for row in rows}
        return {log.key: max(ends.get(log.replica_id, 0), log.readable_start) for log in logs}

    def find_first_writes(self, logs: Iterable[Log]) -> dict[int, FirstWrite]:
        rows = self.queries.select(
            _FIRST_WRITES, marks=[(log.replica_id, log.start) for log in logs]
        )
        return {row.replica_id: row for row in rows}

    def find_waits(self, positions: Iterable[tuple[Log, int]]) -> dict[int, Readable]:
        """Returns by replica id the readable records at or after a position, for the logs that have some."""
        wanted = [Offsets(log.replica_id, offset, log.stable_end) for log, offset in positions]
        counts = self.count_readable(wanted)
        return {offsets.replica_id: readable for offsets, readable in counts.items()}

    def count_readable(self, wanted: Iterable[Offsets]) -> Mapping[Offsets, Readable]:
        return select_readable(self.queries.select, wanted)

    def list_open(self, log: Log) -> list[OpenTransaction]:
        replica = self._replicas[log.replica_id]
        return [
            own._replace(time_ms=self._date_open(replica, own))
            for own in self._open[log.replica_id]
        ]

    def _date_open(self, log: ReplicaFacts, opened: OpenTransaction) -> int:
        """A fetch with `--scope topics` lacks the coordinators' logs, but may show a later start than the markers."""
        fetched = self.facts.get_fetched_log(log)
        if fetched is None or fetched.started_offset is None:
            return opened.time_ms
        if fetched.started_offset <= opened.offset:
            return max(opened.time_ms, self.copied_ms)
        visit = self.facts.coverage.partitions[log.key].visit
        for txn in visit.open_transactions if visit else ():
            owner = txn.owner if txn.first_offset == opened.offset else None
            if owner and owner.lists_partition and owner.producer_epoch == txn.producer_epoch:
                return max(opened.time_ms, owner.start_ms)
        return opened.time_ms

    def _describe(self, log: ReplicaFacts) -> Log:
        copied = self.facts.copied_logs[log.replica_id]
        coverage = self.facts.coverage.partitions[log.key]
        night = self.facts.get_night_log(log.replica_id)
        first_open = min((own.offset for own in self._open[log.replica_id]), default=None)
        start = max(copied.complete_from, night.kept_offset)
        end = max(start, copied.end_offset)
        reached_ms = max(
            # A fetch counts as one instant if no transaction was active, but other producers may have been.
            (log.read_until_ms or NEVER) if copied.is_fetched else coverage.read_until_ms,
            coverage.copied_ms,
            min(log.last_timestamp_ms or NEVER, self.copied_ms),
        )
        is_only_deleted = night.reason is None and start == copied.deleted_below
        is_intact = copied.is_intact and not coverage.gaps
        # The cleaner may have removed a batch of an earlier night before the pipeline reached it.
        read_from = max(copied.copied_from, night.start_offset) if is_intact else start
        return Log(
            replica_id=log.replica_id,
            topic=log.topic,
            partition=log.partition,
            topic_id=log.topic_id,
            start=start,
            stored_start=max(night.kept_offset, 0 if is_only_deleted else min(start, read_from)),
            readable_start=max(copied.copied_from, night.kept_offset),
            stable_end=end if first_open is None else max(start, first_open),
            end=end,
            reached_ms=ALWAYS if copied.is_final else reached_ms,
            deleted_below=copied.deleted_below,
            is_final=copied.is_final,
            is_intact=is_intact,
            has_payloads=copied.has_payloads,
            may_be_compacted=bool(log.cleaner_offset)
            or copied.complete_from > copied.deleted_below,
            skips_offsets=bool(log.skipped_count),
            created_ms=self._ledger_logs[log.key].lifetime.other_before_ms,
        )
