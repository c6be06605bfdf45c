"""Decodes the files of the input into `bronze.entry`, and describes each segment in `bronze.segment`.

The job maps a small table of shares, each a list of files, to the rows in these files. A task writes its rows as
Parquet itself, so they never pass through the JVM. One Delta commit then adds the files of all tasks.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from functools import partial
from operator import attrgetter

import pyarrow as pa
from pyspark.sql import DataFrame, SparkSession

from pipeline.ingest.bronze import Ingested, read_details, read_segments
from pipeline.ingest.entry import Row
from pipeline.ingest.equal_parts import EqualParts
from pipeline.ingest.plan_rows import build_plan_batches, list_plan_items
from pipeline.ingest.read_file import read_task
from pipeline.ingest.redaction import redact_batches
from pipeline.ingest.resume import Resume, make_resumer
from pipeline.ingest.segment_cache import SegmentCache
from pipeline.ingest.shares import divide_tasks, pack_shares, unpack_shares
from pipeline.ingest.tasks import Task, list_tasks
from pipeline.inputs.inventory import Plan
from pipeline.replay.pseudonyms import Pseudonyms
from pipeline.storage import commits, parquet, stored
from schemas import bronze

Batches = Iterator[pa.RecordBatch]


def ingest_logs(
    spark: SparkSession,
    plan: Plan,
    output: str,
    run_id: str,
    *,
    names: Pseudonyms | None = None,
    cache: SegmentCache | None = None,
    resumes: Mapping[int, Resume] | None = None,
) -> Ingested:
    """Replaces the run's rows of both tables. `bronze.segment` comes last, and shows that the ingest is complete.

    Of the replicas in `resumes`, only what earlier runs have not read is read and stored.
    """
    decode_and_write = parquet.make_writer(
        bronze.ENTRY,
        stored.locate(bronze.ENTRY, output),
        f"{parquet.RUN}={run_id}",
        lambda shares: redact_batches(_decode_shares(shares, cache), names),
    )

    def write_entries(whole: Collection[int]) -> tuple[list[Row], list[Row]]:
        commits.call_hook("before", bronze.ENTRY)
        tasks = list_tasks(plan, whole=whole, adjust=make_resumer(plan, resumes or {}))
        shares = _divide_input(spark, plan, tasks)
        written = shares.mapInArrow(decode_and_write, parquet.WRITTEN).collect()
        files = [parquet.File(**row.asDict()) for row in written]
        stored.commit_files(files, bronze.ENTRY, output, run_id)
        return read_details(output, run_id, "scan"), read_details(output, run_id, "unreadable")

    ingested = read_segments(plan, write_entries)
    segments = list(map(attrgetter(*bronze.SEGMENT.names), ingested.segments))
    stored.replace_rows(segments, bronze.SEGMENT, output, run_id)
    return ingested


def _divide_input(spark: SparkSession, plan: Plan, tasks: list[Task]) -> DataFrame:
    """Returns one row for each task, with shares of equal cost."""
    shares = divide_tasks(spark, tasks)
    items = list_plan_items(plan)
    work = [(items[number :: len(shares)], share) for number, share in enumerate(shares)]
    return pack_shares(spark, work)


def _decode_shares(shares: Batches, cache: SegmentCache | None) -> Batches:
    """Runs in a task, and yields the rows of `bronze.entry`."""
    for plan_items, tasks in unpack_shares(shares):
        yield from build_plan_batches(plan_items)
        read = partial(read_task, equal=EqualParts(tasks))
        for task in tasks:
            yield from read(task) if cache is None else cache.read(task, read)
