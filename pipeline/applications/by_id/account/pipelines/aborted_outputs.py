"""Looks for the ids of lost records in the aborted transactions of a pipeline's output topics.

The comparison skips aborted output, because a healthy pipeline writes it again. So this reads it afterwards, and only
if records are lost.

Tests: `tests/applications/by_id/pipelines/test_loss_causes.py`.
"""

from collections.abc import Iterable, Iterator, Sequence
from functools import partial

import pyarrow as pa
import pyarrow.compute as pc
from pyspark.sql import DataFrame, Row, Window
from pyspark.sql import functions as F
from pyspark.sql.pandas.types import from_arrow_schema

from pipeline.applications.by_id.account.pipelines.judgement import PipelineJudgement
from pipeline.applications.by_id.fates import RecordFault
from pipeline.applications.by_id.read.payloads.formats import Decoder, load_decoder
from pipeline.applications.by_id.read.topics.events import EVENT, DeliveryRule, Reading, read_events
from pipeline.applications.by_id.read.topics.log_shares import read_transactions, share_logs
from pipeline.applications.by_id.request import LogWindow
from pipeline.model.delivery import AbortedOutput, Delivery
from pipeline.model.grouping import group_rows, group_values
from pipeline.model.keys import Partition
from pipeline.model.query import Span
from pipeline.replay.markers.abort_causes import list_marker_causes
from pipeline.silver.run import ActiveRun
from pipeline.storage.nodes import watch_task
from pipeline.storage.tables.spark_reader import make_local_frame
from pipeline.wire.batch import CONTROL_ABORT
from schemas import silver
from schemas.delivery import DELIVERY_RANGE, MissingCause

MAX_TRANSACTIONS = 100
"""So many are stored for each input partition."""
_BLOCK = 1024
_ID = ["hash_high", "hash_low", "is_tombstone"]
_INPUT = ["topic", "partition"]
_MARKER = ["replica_id", "marker_offset"]


def add_aborted_outputs(
    run: ActiveRun, judgement: PipelineJudgement, rows: Iterable[Delivery], hash_key: bytes
) -> Iterator[Delivery]:
    """Yields the rows of a pipeline with `aborted_outputs`. It needs this run's `silver.delivery_range`."""
    by_input = _search(run, judgement, hash_key)
    for row in rows:
        key = Partition(row.topic or "", row.partition or 0)
        # A night that compares only the new records keeps the earlier losses, and so it keeps their causes.
        earlier = judgement.windows.earlier.inputs.get(key)
        outputs = by_input.get(key) or (earlier.aborted_outputs if earlier else None)
        yield row._replace(aborted_outputs=outputs if row.lost_count else None)


def _search(
    run: ActiveRun, judgement: PipelineJudgement, hash_key: bytes
) -> dict[Partition, list[AbortedOutput]]:
    inputs = _cover_losses(judgement)
    # If ids repeat, an aborted output may be that of another record.
    if not (inputs and judgement.request.outputs) or judgement.has_shared_ids:
        return {}
    transactions = read_transactions(
        run, list_readings(judgement, [*inputs, *judgement.request.outputs]), Span.HISTORY
    )
    aborted = transactions.where(F.col("marker_type") == CONTROL_ABORT)
    if not (outputs := _cover_aborts(judgement.request.outputs, aborted)):
        return {}
    readings = list_readings(judgement, [*inputs, *outputs])
    decoders = list(map(load_decoder, run.config.gate.records.formats))
    events = share_logs(run, readings, transactions).mapInArrow(
        watch_task(partial(_read_candidates, decoders, hash_key, len(inputs))),
        from_arrow_schema(EVENT),
    )
    logs = [(own.number, own.window.replica_id, *own.window.key) for own in readings]
    ddl = "reading int, replica_id bigint, topic string, partition int"
    events = events.join(F.broadcast(make_local_frame(run.spark, logs, ddl)), "reading")
    name, output = judgement.windows.entry.key
    lost = run.read(DELIVERY_RANGE).where(
        (F.col("group_id") == name)
        & (F.col("output") == output)
        & F.expr(f"effect = 'lost' AND cause = '{MissingCause.NEVER_ARRIVED}' AND is_exact")
    )
    matches = describe_aborts(run, _match(events, lost, aborted), aborted)
    matches.sort(key=lambda match: match[0].rank)
    return group_values((Partition(row.topic, row.partition), abort) for row, abort in matches)


def _cover_losses(judgement: PipelineJudgement) -> list[LogWindow]:
    """Returns the inputs with a loss, each from its first lost record to its last."""
    losses = group_rows(
        (part.total for part in judgement.proven if part.total.fate == RecordFault.LOST),
        lambda total: total.key,
    )
    windows = []
    for window in judgement.request.inputs:
        if totals := losses.get(window.key):
            first = min(total.first_offset for total in totals)
            offsets = range(first, max(total.last_offset for total in totals) + 1)
            windows.append(window._replace(read=offsets, due=offsets))
    return windows


def _cover_aborts(outputs: Sequence[LogWindow], aborted: DataFrame) -> list[LogWindow]:
    """Returns the outputs with an abort, each from its first aborted record to its last."""
    extents = aborted.groupBy("replica_id").agg(F.min("first_offset"), F.max("last_offset"))
    bounds = {replica_id: (first, last + 1) for replica_id, first, last in extents.collect()}
    windows = []
    for window in outputs:
        start, stop = bounds.get(window.replica_id, (0, 0))
        if offsets := range(max(start, window.read.start), min(stop, window.read.stop)):
            windows.append(window._replace(read=offsets, due=offsets))
    return windows


def list_readings(judgement: PipelineJudgement, windows: Sequence[LogWindow]) -> list[Reading]:
    """All logs are read as inputs are, because only those give events for aborted records."""
    request = judgement.request
    rule = DeliveryRule(
        bounds=request.bounds,
        identities={window.by for window in (*request.inputs, *request.outputs)},
        tombstones="ignore" if request.ignores_tombstones else "compare",
        has_table=False,
    )
    return [
        Reading(number, window, rule, rule_number=0, is_target=False)
        for number, window in enumerate(windows)
    ]


def _read_candidates(
    decoders: Sequence[Decoder],
    hash_key: bytes,
    input_count: int,
    shares: Iterator[pa.RecordBatch],
) -> Iterator[pa.RecordBatch]:
    """Yields the committed inputs and the uncommitted outputs that have an id. The inputs are the first readings."""
    is_output = pc.field("reading") >= input_count
    for events in read_events(decoders, hash_key, shares):
        yield events.filter(pc.field("remark").is_null() & (pc.field("is_aborted") == is_output))


def _match(events: DataFrame, lost: DataFrame, aborted: DataFrame) -> DataFrame:
    """Returns a row for each input partition and each aborted transaction that has outputs of its lost records."""
    # One shuffle serves both sides, so the logs are read only once.
    pairs = (
        events.groupBy(_ID)
        .agg(
            F.expr("count_if(NOT is_aborted) AS input_count"),
            F.expr("min(if(is_aborted, NULL, struct(topic, partition, offset))) AS input"),
            F.expr(
                "collect_list(if(is_aborted, struct(replica_id, producer_id, offset AS output_offset), NULL))"
                " AS outputs"
            ),
        )
        .where("input_count = 1")
        .selectExpr("input.*", "inline(outputs)")
    )
    lost = lost.select(*_INPUT, "first_offset", "last_offset")
    spans = aborted.select(*_MARKER, "producer_id", "marker_ms", "first_offset", "last_offset")
    pairs = join_ranges(pairs, "offset", lost, _INPUT)
    pairs = join_ranges(pairs, "output_offset", spans, ["replica_id", "producer_id"])
    newest_first = Window.partitionBy(*_INPUT, "offset").orderBy(
        F.desc("marker_ms"), "replica_id", F.desc("output_offset")
    )
    largest_first = Window.partitionBy(*_INPUT).orderBy(F.desc("record_count"), *_MARKER)
    return (
        pairs.withColumn("is_last_attempt", F.row_number().over(newest_first) == 1)
        .groupBy(*_INPUT, *_MARKER)
        .agg(
            F.min("offset").alias("first_input_offset"),
            F.max("offset").alias("last_input_offset"),
            F.count_if("is_last_attempt").alias("record_count"),
            F.min("output_offset").alias("first_output_offset"),
            F.max("output_offset").alias("last_output_offset"),
        )
        .withColumn("rank", F.row_number().over(largest_first))
        .where(F.col("rank") <= MAX_TRANSACTIONS)
    )


def join_ranges(rows: DataFrame, offset: str, ranges: DataFrame, key: list[str]) -> DataFrame:
    """Returns the rows whose offset is in a range, with its other columns. Only the ranges of one block meet a row."""
    blocks = f"explode(sequence(first_offset DIV {_BLOCK}, last_offset DIV {_BLOCK})) AS block"
    return (
        rows.selectExpr("*", f"{offset} DIV {_BLOCK} AS block")
        .join(ranges.selectExpr("*", blocks), [*key, "block"])
        .where(f"{offset} BETWEEN first_offset AND last_offset")
        .drop("block", "first_offset", "last_offset")
    )


def describe_aborts(
    run: ActiveRun, matches: DataFrame, aborted: DataFrame
) -> list[tuple[Row, AbortedOutput]]:
    """Collects the matches, each with what `silver.partition_txn` and `silver.transaction` say about its marker."""
    decisions = run.read(silver.TRANSACTION, span=Span.HISTORY)
    link = ["copy", "coordinator_partition", "transaction_offset"]
    markers = aborted.select(*_MARKER, *link, F.struct("*").alias("partition_txn"))
    decisions = decisions.select(
        *link[:2],
        F.col("first_step_offset").alias("transaction_offset"),
        F.struct(*decisions.drop("partitions").columns).alias("transaction"),
    )
    rows = matches.join(markers, _MARKER).join(decisions, link, "left").collect()
    return [(row, _to_aborted_output(row)) for row in rows]


def _to_aborted_output(row: Row) -> AbortedOutput:
    partition_txn = row.partition_txn.asDict()
    transaction = row.transaction.asDict() if row.transaction else None
    return AbortedOutput(
        first_input_offset=row.first_input_offset,
        last_input_offset=row.last_input_offset,
        record_count=row.record_count,
        topic=partition_txn["topic"],
        partition=partition_txn["partition"],
        first_offset=row.first_output_offset,
        last_offset=row.last_output_offset,
        marker_offset=row.marker_offset,
        producer_id=partition_txn["producer_id"],
        transactional_id=partition_txn["transactional_id"],
        causes=sorted(map(str, list_marker_causes(partition_txn, transaction))),
        txn_timeout_ms=transaction["txn_timeout_ms"] if transaction else None,
    )
