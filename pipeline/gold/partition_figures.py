"""The figures of partitions: how far read_committed consumers were behind, and who wrote what where."""

from collections import Counter
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from pipeline.gold import figures
from pipeline.gold.figures import Amount, Lag, LagLine, Point, Producer, RecordsByProducer, Writes
from pipeline.model.grouping import group_rows
from pipeline.model.query import Query, Select
from pipeline.silver.totals import HAS_DATA, LENGTH, PartitionTotals
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC

_MAP_SIZE = 24
_MAX_TRANSACTIONS = 10_000
"""A line is computed from at most this many transactions."""
_NO_OFFSET = 2**63


class ReplayedLog(NamedTuple):
    """A replica that was replayed."""

    replica_id: int
    copy: int
    topic: str
    partition: int
    log_end_offset: int


class LagSpan(NamedTuple):
    """A transaction in the partition of one line."""

    line: int
    first_offset: int
    marker_offset: int | None
    marker_ms: int | None


_SPANS = Query(
    LagSpan,
    f"""
    -- The oldest open transaction, and the longest one in each stretch of offsets. The fraction breaks ties.
    SELECT line, max_by(first_offset, weight) AS first_offset, max_by(marker_offset, weight) AS marker_offset,
        max_by(marker_ms, weight) AS marker_ms
    FROM (
        SELECT /*+ BROADCAST(shown) */ *, marker_offset div width AS stretch,
            coalesce(coalesce({LENGTH}, -1) - marker_offset % width / width, -first_offset) AS weight
        FROM {{partition_txn}} JOIN {{shown}} AS shown USING (replica_id) WHERE :shown AND {HAS_DATA}
    ) GROUP BY line, stretch
    """,
    needs=("shown",),
    inputs={"shown": "line int, replica_id bigint, width bigint"},
)


class _Behind(NamedTuple):
    name: str
    final_lag: int | None
    peak: int
    totals: PartitionTotals


def measure_lag(
    select: Select, partitions: Iterable[PartitionTotals], logs: Iterable[ReplayedLog]
) -> Lag:
    """Measures the log end minus the last stable offset, before and after each marker and at the end of the copy."""
    log_ends = {(log.copy, log.topic, log.partition): log.log_end_offset for log in logs}
    behind = []
    for row in partitions:
        log_end = log_ends.get((row.copy, row.topic, row.partition))
        final_lag = None if log_end is None or row.lso is None else log_end - row.lso
        if peak := max(row.longest or 0, final_lag or 0):
            name = row.name + (f" (copy {row.copy})" if row.copy else "")
            behind.append(_Behind(name, final_lag, peak, row))
    if not behind:
        return Lag()
    # Partitions that are behind at the end matter most, then those that were furthest behind.
    behind.sort(key=lambda row: (-(row.final_lag or 0), -row.peak, row.name))
    shown = dict(enumerate(behind[: figures.MAX_LINES]))
    widths = [
        (line, totals.replica_id, _choose_width(totals)) for line, (*_, totals) in shown.items()
    ]
    spans = group_rows(select(_SPANS, shown=widths), lambda span: span.line)
    highest = max(behind, key=lambda row: (row.peak, row.name))
    return Lag(
        lines=[
            LagLine(row.name, row.final_lag, figures.thin_points(trace_lag(spans[line])))
            for line, row in shown.items()
        ],
        highest=Amount(highest.name, highest.peak),
        partitions_behind=sum(row.final_lag is not None for row in behind),
    )


def _choose_width(row: PartitionTotals) -> int:
    """Returns the number of offsets of which one transaction is drawn."""
    if row.transactions <= _MAX_TRANSACTIONS:
        return 1
    return 1 + ((row.last_marker_offset or 0) - (row.first_marker_offset or 0)) // _MAX_TRANSACTIONS


def trace_lag(spans: Sequence[LagSpan]) -> list[Point]:
    """Returns the time of each marker of a partition twice, with the lag before and after it."""
    points = []
    lso = _NO_OFFSET
    for span in sorted(spans, key=lambda span: span.marker_offset or _NO_OFFSET, reverse=True):
        lso_after = lso
        lso = min(lso, span.first_offset)
        if span.marker_offset is not None and span.marker_ms is not None and span.marker_ms >= 0:
            points.append(Point(span.marker_ms, max(span.marker_offset + 1 - lso_after, 0)))
            points.append(Point(span.marker_ms, max(span.marker_offset - lso, 0)))
    return points[::-1]


class _Producer(NamedTuple):
    name: str
    total: int
    records: list[Amount]
    producers: int


def _build_producers_query(rows: str, key: str, name: str) -> Query[_Producer]:
    """Takes the SQL for some partition transactions, and for the key and the name of their producers.

    The query chooses the busiest producers first, because a list for each of a million producers is slow.
    """
    sql = f"""
        WITH written AS (
            SELECT {key} AS key, replica_id, record_count FROM {rows} AND record_count > 0
        ), producer AS (
            SELECT key, sum(record_count) AS total FROM written GROUP BY key
        ), busiest AS (
            SELECT * FROM producer ORDER BY total DESC, string(key) LIMIT {_MAP_SIZE}
        ), cell AS (
            SELECT /*+ BROADCAST(busiest, shown) */ key, total, place, sum(record_count) AS value
            FROM written JOIN busiest USING (key) LEFT JOIN {{shown}} AS shown USING (replica_id)
            GROUP BY key, total, place
        )
        -- Counting the totals lets Spark use the shuffle of `producer` twice.
        SELECT *, {name} AS name, (SELECT count(total) FROM producer) AS producers FROM (
            SELECT key, total, collect_list(if(place IS NULL, NULL, struct(place AS name, value))) AS records
            FROM cell GROUP BY key, total
        )"""
    return Query(
        _Producer, sql, needs=("shown",), inputs={"shown": "place string, replica_id bigint"}
    )


_PRODUCERS_WITH_ID = _build_producers_query(
    "{partition_summary} WHERE transactional_id IS NOT NULL", "transactional_id", "key"
)
_PRODUCERS_WITHOUT_ID = _build_producers_query(
    "{partition_txn} WHERE transactional_id IS NULL", "producer_id", "concat('producer ', key)"
)
"""Short-lived producers can be millions. Spark adds them up much faster by their number than by a name."""


def measure_writes(select: Select, partitions: Sequence[PartitionTotals]) -> Writes:
    """Adds up all copies."""
    records: Counter[str] = Counter()
    for row in partitions:
        if row.records:
            records[row.name] += row.records
    shown = sorted(sorted(records, key=lambda place: (-records[place], place))[:_MAP_SIZE])
    logs = [(row.name, row.replica_id) for row in partitions if row.name in shown]
    with_id: list[_Producer] = []
    without_id: list[_Producer] = []
    if any(row.has_records_with_id for row in partitions):
        with_id += select(_PRODUCERS_WITH_ID, shown=logs)
    if any(row.has_records_without_id for row in partitions):
        without_id += select(_PRODUCERS_WITHOUT_ID, shown=logs)
    producers = sorted(with_id + without_id, key=lambda row: (-row.total, row.name))[:_MAP_SIZE]
    # Only the coordinators read the internal topics.
    aborted = [
        row
        for row in partitions
        if row.aborted_records is not None and row.topic not in (TXN_TOPIC, OFFSETS_TOPIC)
    ]
    return Writes(
        producers=sum(rows[0].producers for rows in (with_id, without_id) if rows),
        partitions=len(records),
        busiest_producers=[Producer(row.name, sorted(row.records)) for row in producers],
        busiest_partitions=shown,
        transactional_topics=sorted({row.topic for row in partitions if row.is_transactional}),
        aborted_records=sum(row.aborted_records or 0 for row in aborted),
        aborted_partitions=len({row.name for row in aborted}),
    )


_RECORDS = Query(
    Amount,
    """
    SELECT coalesce(sum(records), 0) AS value,
        CASE WHEN has_producer THEN if(is_transactional, 'transactional', 'idempotent') ELSE 'plain' END AS name
    FROM (
        SELECT /*+ BROADCAST(logs) */ producer_id >= 0 AS has_producer, is_transactional, sum(records_count) AS records
        FROM {batch_summary} LEFT SEMI JOIN {logs} AS logs USING (replica_id)
        WHERE :logs AND is_control IS NOT TRUE GROUP BY 1, 2
    ) GROUP BY name
    """,
    needs=("batch", "logs"),
    inputs={"logs": "replica_id bigint"},
)
"""Only batches tell this: silver has no plain records, and a segment's count includes markers, which may be empty."""


def count_records(select: Select, logs: Iterable[ReplayedLog]) -> RecordsByProducer:
    """Counts the records of user topics."""
    user_logs = [(log.replica_id,) for log in logs if not log.topic.startswith("__")]
    return RecordsByProducer(**{row.name: row.value for row in select(_RECORDS, logs=user_logs)})
