"""Reads every file once into one Delta commit. The segment table is the commit record."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator
from operator import attrgetter
from typing import NamedTuple

import pyarrow as pa
from pyspark.sql import SparkSession

from pipeline.coverage.clean_stops import find_leftovers
from pipeline.coverage.segments import Segment, Unreadable
from pipeline.ingest import redaction
from pipeline.ingest.entry import WHOLE_LOG_DIR, parse_details
from pipeline.ingest.plan_rows import build_plan_batches, list_plan_items
from pipeline.ingest.read_file import read_task
from pipeline.ingest.segment_cache import SegmentCache
from pipeline.ingest.segment_stats import Row, find_disjointed, merge_parts, resolve_overlaps
from pipeline.ingest.shares import divide_tasks, pack_shares, unpack_shares
from pipeline.ingest.tasks import Task, list_tasks
from pipeline.inputs.inventory import Plan
from pipeline.replay.pseudonyms import Pseudonyms
from pipeline.storage import stored, tables
from pipeline.storage.parquet import KIND, open_file
from schemas import bronze


class Ingested(NamedTuple):
    """The results of an ingest that the driver needs.

    Attributes:
        segments: The rows of `bronze.segment`.
        unreadable: The rows of `bronze.unreadable` that belong to replicas. The plan holds the others.
        keep_from: The first offset that counts, for each segment that overlaps the one before it.
        whole: The segments that are read in one piece because their index is wrong.
    """

    segments: list[Segment]
    unreadable: list[Unreadable]
    keep_from: dict[int, int]
    whole: tuple[int, ...] = ()


def ingest(
    spark: SparkSession,
    plan: Plan,
    output: str,
    run_id: str,
    names: Pseudonyms | None = None,
    cache: SegmentCache | None = None,
) -> Ingested:
    """Decodes all files of the plan into `bronze.entry`. The rows become visible with `write_segments`.

    The same commit removes the rows of an earlier attempt of this run.
    """
    read = read_task if cache is None else cache.read
    return read_segments(
        plan, lambda whole: _decode(spark, plan, output, run_id, whole, names, read)
    )


def read_segments(
    plan: Plan, decode: Callable[[Collection[int]], tuple[list[Row], list[Row]]]
) -> Ingested:
    """Sums up a pass over the files. It is repeated if an index was wrong, with these segments in one piece."""
    scans, unreadable = decode(())
    disjointed = find_disjointed(scans)
    if disjointed:
        scans, unreadable = decode(disjointed)
    whole = merge_parts(scans)
    segments, keep_from = resolve_overlaps(whole, find_leftovers(plan, whole))
    places = sorted((Unreadable(**row) for row in unreadable), key=attrgetter("file", "position"))
    return Ingested(segments, places, keep_from, tuple(disjointed))


def _decode(
    spark: SparkSession,
    plan: Plan,
    output: str,
    run_id: str,
    whole: Collection[int],
    names: Pseudonyms | None,
    read: Callable[[Task], Iterator[pa.RecordBatch]],
) -> tuple[list[Row], list[Row]]:
    """Passes once over the files and commits their rows. Returns the scan rows and the damage."""

    def read_shares(batches: Iterator[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
        for plan_items, tasks in unpack_shares(batches):
            yield from build_plan_batches(plan_items)
            # In this order a row group holds a narrow range of replica ids, so that readers can skip it.
            for task in sorted(tasks, key=attrgetter("replica_id")):
                yield from read(task)

    shares = divide_tasks(spark, list_tasks(plan, whole=whole))
    items = list_plan_items(plan)
    work = [(items[number :: len(shares)], tasks) for number, tasks in enumerate(shares)]
    tables.replace(
        pack_shares(spark, work),
        bronze.ENTRY,
        output,
        run_id,
        function=lambda batches: redaction.redact_batches(read_shares(batches), names),
    )
    return _read_details(output, run_id, "scan"), _read_details(output, run_id, "unreadable")


def write_segments(ingested: Ingested, output: str, run_id: str) -> None:
    """Writes the commit record of the ingest."""
    rows = list(map(attrgetter(*bronze.SEGMENT.names), ingested.segments))
    stored.replace_rows(rows, bronze.SEGMENT, output, run_id)


def _read_details(output: str, run_id: str, kind: str) -> list[Row]:
    """Reads the rows of a small kind that belong to replicas, from the files that were just written."""
    rows = []
    for file in stored.list_files(bronze.ENTRY, output, run_id):
        if file.partition[KIND] == kind:
            with open_file(file.address) as source:
                rows += parse_details(source.read())
    return [row for row in rows if row["replica_id"] != WHOLE_LOG_DIR]
