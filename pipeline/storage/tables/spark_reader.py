"""Executes a `Scan` with Spark."""

import os
import re
from collections.abc import Callable, Collection, Iterator, Sequence
from functools import reduce
from itertools import groupby
from typing import Any

import pyarrow as pa
from pyspark.sql import DataFrame, SparkSession, Window
from pyspark.sql import functions as F

from pipeline.model.query import format_list
from pipeline.model.replica_ids import is_further
from pipeline.storage import parquet, store
from pipeline.storage.arrow import parse_ddl, to_arrow
from pipeline.storage.commits import DataFile
from pipeline.storage.nodes import watch_task
from pipeline.storage.parquet import KIND, RUN, Function
from pipeline.storage.tables import run_ranges, stored
from pipeline.storage.tables.packed import PackedList
from pipeline.storage.tables.scan import Part, Scan, Source, read_sources
from pipeline.storage.tables.search import Search
from schemas import get_physical_table
from schemas.table import IS_PROVISIONAL

Batches = Iterator[pa.RecordBatch]
MapPieces = Callable[[Iterator[pa.Table]], Batches]
_LOGS = "run_id string, topic string, partition int, replica_id bigint, new_id bigint"
_MAX_LISTED = 500
"""With more replicas than this, hardly a row group can be skipped."""
_ROWS_PER_TASK = 500_000
_FEW_ROWS = 20_000
"""A smaller table is read as one partition, which Spark aggregates and sorts without a shuffle."""
_MAX_SENT_ROWS = 2_000
_MAX_SENT_BYTES = 512 << 10
"""The driver reads files within both limits once, and sends their rows to Spark with the query.

Each scan of a file would cost Spark a copy of Hadoop's settings, which takes longer than reading so few rows.
"""


def plan_file_tasks(
    spark: SparkSession,
    files: Sequence[DataFile],
    function: Callable[[Iterator[tuple[int, DataFile]]], Batches],
) -> tuple[DataFrame, Function]:
    """Returns the input and the function for `mapInArrow`. The given function gets a task's files and their numbers."""
    packed = PackedList(files)

    def run_task(batches: Batches) -> Batches:
        numbers = (number for batch in batches for number in batch.column(0).to_pylist())
        yield from function((number, packed[number]) for number in numbers)

    return spark.range(0, len(files), 1, _count_tasks(files)), watch_task(run_task)


def _count_tasks(files: Sequence[DataFile]) -> int:
    return max(min(len(files), sum(file.row_count for file in files) // _ROWS_PER_TASK + 1), 1)


def plan_scan_tasks(
    spark: SparkSession, function: MapPieces, *scans: Scan
) -> tuple[DataFrame, Function]:
    """Like `plan_file_tasks`, but the function gets the pieces of a task's files."""
    sources = [source for scan in scans for source in scan.list_sources()]
    readers = [source.read for source in sources]
    return plan_file_tasks(
        spark,
        [source.file for source in sources],
        lambda files: function(
            read_sources(Source(file, readers[number]) for number, file in files)
        ),
    )


def map_scans(spark: SparkSession, function: MapPieces, *scans: Scan, ddl: str) -> DataFrame:
    """Does what `mapInArrow` does, but the tasks read the files themselves, so the input stays out of the JVM."""
    numbers, run_task = plan_scan_tasks(spark, function, *scans)
    return numbers.mapInArrow(run_task, ddl)


def to_frame(
    spark: SparkSession, scan: Scan, replica_ids: Collection[int] | None = None
) -> DataFrame:
    """Returns the rows of `scan.pieces`. It is faster to filter the result than to give the scan a condition.

    The driver reads a small table. Of a larger one, Spark's own Parquet reader takes local files. Python tasks read
    the rest, so the session needs neither Delta's nor an object store's JARs. Spark cannot tell these tasks what a
    query needs. So give the scan only the needed columns, and name the needed replicas.
    The result may still have rows of other replicas.
    """
    columns = scan.search.columns
    repeats = scan.repeats
    if scan.search.is_filtered:
        return _read_in_tasks(spark, scan)
    if repeats is None:
        return _read_parts(spark, scan, scan.parts or [Part("", ())], columns, replica_ids)
    key = list(repeats.key)
    names = [*columns, *repeats.identity, *repeats.updated]
    marked = [part for part in scan.parts if part.repeat_mark]
    originals = _read_parts(
        spark, scan, [part for part in scan.parts if not part.repeat_mark], names
    )
    repeated = _read_parts(spark, scan, marked, names)
    alone = repeated.join(originals.select(key), key, "left_anti")
    if repeats.key != repeats.table.key:
        rank = F.row_number().over(Window.partitionBy(*key).orderBy(*repeats.identity))
        alone = alone.withColumn("rank", rank).where("rank = 1")
    if repeats.updated:
        latest = repeated.selectExpr(*key, *(f"{name} AS new_{name}" for name in repeats.updated))
        originals = originals.join(latest, key, "left").withColumns(
            {name: F.coalesce(f"new_{name}", name) for name in repeats.updated}
        )
    return _select(originals, columns).union(_select(alone, columns))


def _read_parts(
    spark: SparkSession,
    scan: Scan,
    parts: Sequence[Part],
    columns: Sequence[str],
    replica_ids: Collection[int] | None = None,
) -> DataFrame:
    """Reads the nights that have the same rules together, so that the query does not grow with their number."""
    frames = []
    columns = list(dict.fromkeys(columns))
    for rules, group in groupby(parts, _extract_rules):
        nights = list(group)
        keys = [RUN, *rules.log_columns] if rules.log_columns else []
        mark = dict([rules.repeat_mark] if rules.repeat_mark else [])
        placing = [RUN, *rules.windows.list_columns(scan.search.table)] if rules.windows else []
        names = list(dict.fromkeys([*columns, *keys, *rules.excluding_flags, *mark, *placing]))
        only = (
            None if replica_ids is None else {"replica_id": _list_stored_ids(nights, replica_ids)}
        )
        search = Search(scan.search.table, names, only)
        files = [file for part in nights for file in part.files if search.may_match(file)]
        rows = _read_files(spark, Scan(scan.output, search, [Part("", files)]))
        if rules.windows:
            rows = _keep_windows(rows, nights, rules.windows).select(*names)
        for flag in rules.excluding_flags:
            rows = rows.where(f"{flag} IS NOT TRUE")
        for name, value in mark.items():
            rows = rows.where(F.col(name) == value)
        for name in rules.constants.keys() & columns:
            rows = rows.withColumn(
                name, F.lit(rules.constants[name]).cast(rows.schema[name].dataType)
            )
        if keys:
            rows = _keep_logs(rows, nights, keys)
        frames.append(_select(rows, columns) if keys or names != columns else rows)
    return reduce(lambda older, newer: older.union(newer), frames)


def _list_stored_ids(nights: Sequence[Part], replica_ids: Collection[int]) -> set[int]:
    """Returns the ids that some replicas had in nights with the same rules."""
    if "replica_id" not in nights[0].log_columns:
        return set(replica_ids)
    return {
        part.logs[new_id].replica_id for part in nights for new_id in part.logs.keys() & replica_ids
    }


def _extract_rules(part: Part) -> Part:
    shared = part.windows and part.windows._replace(by_log={}, default=run_ranges.Window())
    return part._replace(run_id="", files=(), logs={}, windows=shared)


def _keep_windows(rows: DataFrame, nights: Sequence[Part], rules: run_ranges.Windows) -> DataFrame:
    """Does what the function of this name in `scan` does."""
    by_run = {part.run_id: part.windows for part in nights if part.windows}
    fields = run_ranges.Window._fields
    position = rules.position
    types = [f"{name} {'string' if name == 'topic' else 'bigint'}" for name in rules.columns]
    bounds = make_local_frame(
        rows.sparkSession,
        [
            (run_id, *key, *map(int, window))
            for run_id, own in by_run.items()
            for key, window in own.by_log.items()
        ],
        ", ".join([f"{RUN} string", *types, *(f"window_{name} bigint" for name in fields)]),
    )
    rows = rows.join(bounds.hint("broadcast"), [RUN, *rules.columns], "left")

    def get_bound(name: str) -> str:
        defaults = (
            f"'{run_id}', {getattr(own.default, name):d}L" for run_id, own in by_run.items()
        )
        return f"coalesce(window_{name}, map({', '.join(defaults)})[{RUN}])"

    def is_inside(place: str, unit: str) -> str:
        start, end, expired = (get_bound(f"{name}_{unit}") for name in ("start", "end", "expired"))
        return f"({start} <= {place} AND {place} < {end}) OR {place} < {expired}"

    offset = f"`{position.offset}`"
    time_ms = position.time or "bigint(NULL)"
    if position.plain_offset:
        offset = f"if(is_transactional, {offset}, {position.plain_offset})"
    if position.timed_status:
        time_ms = f"if(status = '{position.timed_status}', {time_ms}, NULL)"
    if rules.is_earlier and IS_PROVISIONAL.name in rows.columns:
        is_placed = f"coalesce({offset}, {time_ms}) >= 0"
        rows = rows.where(
            f"is_provisional IS NOT TRUE OR ({get_bound('is_last')} = 1 AND {is_placed})"
        )
    return rows.where(
        f"""CASE WHEN {offset} >= 0 THEN {is_inside(offset, "offset")}
            WHEN {time_ms} >= 0 THEN {is_inside(time_ms, "ms")}
            ELSE {get_bound("end_offset")} = {run_ranges.HIGHEST}L END"""
    )


def _keep_logs(rows: DataFrame, nights: Sequence[Part], keys: list[str]) -> DataFrame:
    logs = [
        (part.run_id, log.topic, log.partition, log.replica_id, new_id)
        for part in nights
        for new_id, log in part.logs.items()
    ]
    valid = make_local_frame(rows.sparkSession, logs, _LOGS)
    if "replica_id" not in keys:
        valid = valid.withColumnRenamed("partition", keys[-1]).select(*keys)
        return rows.join(valid.hint("broadcast"), keys, "left_semi")
    return (
        rows.where(format_replica_filter({log[3] for log in logs}))
        .join(valid.select(*keys, "new_id").hint("broadcast"), keys)
        .withColumn("replica_id", F.col("new_id"))
    )


def _select(rows: DataFrame, columns: Sequence[str]) -> DataFrame:
    return rows.selectExpr(*(f"`{name}`" for name in columns))


def format_replica_filter(replica_ids: Collection[int]) -> str:
    """Returns a condition by which Spark skips the row groups of other replicas. It may keep their rows."""
    if 0 < len(replica_ids) <= _MAX_LISTED:
        return f"replica_id IN {format_list(sorted(replica_ids))}"
    further = list(filter(is_further, replica_ids))
    if len(further) > _MAX_LISTED:
        return "true"
    return (
        f"(replica_id >= 0 OR {format_replica_filter(further)})" if further else "replica_id >= 0"
    )


def _read_files(spark: SparkSession, scan: Scan) -> DataFrame:
    search = scan.search
    files = scan.files
    if not files:
        return spark.createDataFrame(search.schema.empty_table(), _format_ddl(search))
    is_small = (
        sum(file.row_count or _FEW_ROWS for file in files) <= _MAX_SENT_ROWS
        and sum(file.size_bytes for file in files) <= _MAX_SENT_BYTES
    )
    if is_small:
        return spark.createDataFrame(scan.read().combine_chunks(), _format_ddl(search)).coalesce(1)
    folders = stored.list_folders(search.table, scan.output)
    if search.table.summarises:
        folders += stored.list_folders(search.table.summarises, scan.output)
    for folder in folders:
        if not store.is_remote(folder) and all(_is_plain(file, folder) for file in files):
            # Without the scheme, a Hadoop cluster would look in its default file system.
            source = spark.read.schema(_format_ddl(search)).option(
                "basePath", to_hadoop_address(folder)
            )
            rows = source.parquet(*(escape_glob(to_hadoop_address(file.address)) for file in files))
            if sum(file.row_count or _FEW_ROWS for file in files) < _FEW_ROWS:
                rows = rows.coalesce(1)
            # Spark appends the columns of the partitions. Naming all the others would take one call for each.
            if {RUN, KIND}.isdisjoint(search.columns):
                return rows.drop(RUN, KIND)
            return _select(rows, search.columns)
    return _read_in_tasks(spark, scan)


def _read_in_tasks(spark: SparkSession, scan: Scan) -> DataFrame:
    def split(pieces: Iterator[pa.Table]) -> Batches:
        return (batch for piece in pieces for batch in piece.to_batches())

    # Spark estimates the size of the result from that of the input, and broadcasts what it takes for small. So the
    # input is a range as long as the table, of which a filter leaves one number for each file.
    files = [source.file for source in scan.list_sources()]
    step = sum(file.row_count for file in files) // max(len(files), 1) + 1
    rows = spark.range(0, len(files) * step, 1, _count_tasks(files))
    numbers = rows.where(f"id % {step:d} = {step - 1:d}").selectExpr(f"id DIV {step:d} AS id")
    _, run_task = plan_scan_tasks(spark, split, scan)
    return numbers.mapInArrow(run_task, _format_ddl(scan.search))


def _format_ddl(search: Search) -> str:
    physical = parquet.with_run(get_physical_table(search.table))
    by_name = {column.name: column for column in physical.columns}
    return physical._replace(columns=tuple(by_name[name] for name in search.columns)).ddl()


def _is_plain(file: DataFile, folder: str) -> bool:
    """Whether all rows of a file count, and the names of its folders tell its partition."""
    names = [f"{name}={file.partition[name]}" for name in (RUN, KIND) if name in file.partition]
    return file.live_rows is None and store.parent(file.address) == store.join(folder, *names)


def to_hadoop_address(path: str) -> str:
    """Returns the address under which Spark finds a folder or file."""
    if store.is_remote(path):
        return re.sub("^s3:", "s3a:", path)
    return f"file://{os.path.abspath(path)}"


def escape_glob(path: str) -> str:
    """Returns a path in which Spark sees no pattern (Hadoop: `GlobPattern`)."""
    return re.sub(r"([{}\[\]*?\\])", r"\\\1", path)


def make_local_frame(spark: SparkSession, rows: Sequence[Sequence[Any]], ddl: str) -> DataFrame:
    """Makes a local relation, on which Spark evaluates simple steps while it plans, without a job."""
    return spark.createDataFrame(to_arrow(rows, parse_ddl(ddl)), ddl)
