"""Finds the open transactions in a pipeline's output topics that are not its own.

An open transaction keeps the input pending that was read since it began. But one that holds no id of that input
belongs to another producer, and cannot hold a missing output.
"""

from functools import partial

from pyspark.sql import functions as F
from pyspark.sql.pandas.types import from_arrow_schema

from pipeline.applications.by_id.account.pipelines.aborted_outputs import list_readings
from pipeline.applications.by_id.account.pipelines.judgement import PipelineJudgement
from pipeline.applications.by_id.fates import InputFate
from pipeline.applications.by_id.read.payloads.formats import load_decoder
from pipeline.applications.by_id.read.topics.events import EVENT, read_events
from pipeline.applications.by_id.read.topics.log_shares import read_transactions, share_logs
from pipeline.applications.by_id.read.topics.logs import OpenTransaction
from pipeline.model.query import Span
from pipeline.silver.run import ActiveRun
from pipeline.storage.nodes import watch_task
from pipeline.storage.tables.spark_reader import make_local_frame


def find_foreign_transactions(
    run: ActiveRun, judgement: PipelineJudgement, hash_key: bytes
) -> set[OpenTransaction]:
    """Reads only the pending input and the end of the outputs, and only if a passed record waits behind one."""
    windows = judgement.windows
    transactions = windows.timeline.open_transactions
    if not (transactions and _has_passed_awaited(judgement)):
        return set()
    inputs = [
        window._replace(read=range(window.due.stop, window.read.stop))
        for window in judgement.request.inputs
    ]
    outputs = [
        window._replace(read=range(log.stable_end, log.end))
        for log, window in zip(windows.outputs, judgement.request.outputs, strict=True)
    ]
    readings = list_readings(judgement, [*inputs, *outputs])
    numbers = {reading.window.replica_id: reading.number for reading in readings[len(inputs) :]}
    decoders = list(map(load_decoder, run.config.gate.records.formats))
    events = share_logs(run, readings, read_transactions(run, readings, Span.HISTORY)).mapInArrow(
        watch_task(partial(read_events, decoders, hash_key)), from_arrow_schema(EVENT)
    )
    starts = [(numbers[own.replica_id], own.producer_id, own.offset) for own in transactions]
    opened = make_local_frame(run.spark, starts, "reading int, producer_id bigint, start bigint")
    has_input = f"bool_or(reading < {len(inputs)}) OVER (PARTITION BY hash_high)"
    foreign = (
        events.where("hash_high IS NOT NULL")
        .selectExpr("*", f"{has_input} OR remark IS NOT NULL AS may_be_own")
        .join(F.broadcast(opened), ["reading", "producer_id"])
        .where("offset >= start")
        .groupBy("reading", "producer_id")
        .agg(F.bool_or("may_be_own").alias("may_be_own"))
        .where("NOT may_be_own")
    )
    found = {(row.reading, row.producer_id) for row in foreign.collect()}
    return {own for own in transactions if (numbers[own.replica_id], own.producer_id) in found}


def _has_passed_awaited(judgement: PipelineJudgement) -> bool:
    return any(
        awaited.start < progress.position
        for key, progress in judgement.windows.timeline.progress.items()
        for fate in (InputFate.AWAITED, InputFate.MAYBE_AWAITED)
        if (awaited := judgement.find_extent(fate, key))
    )
