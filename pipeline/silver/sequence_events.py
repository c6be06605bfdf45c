"""Makes `silver.sequence_event`: runs the query of `history` on the producers that have irregular steps.

The query never looks ahead, so it gets a producer's batches only up to its last irregular one. That matters after
retention, where the first batch of nearly every producer is irregular. Spark needs seconds to plan and compile the
query, however few the batches are, so SQLite runs it for a small selection.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Iterable
from contextlib import closing
from operator import attrgetter, itemgetter

import pyarrow as pa
from pyarrow.compute import field
from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from pipeline.silver import history
from pipeline.silver.arrow_shuffle import drop_overlaps
from pipeline.silver.facts import Facts, Row
from pipeline.silver.joins import Query
from pipeline.silver.run import Run
from pipeline.storage import stored, tables
from pipeline.storage.arrow import parse_ddl
from pipeline.storage.grouping import Grouping
from schemas import bronze, silver
from schemas.codes import OFFSETS_TOPIC

MAX_SQLITE_BATCHES = 10_000 if sqlite3.sqlite_version_info >= (3, 28) else 0
"""Older versions of SQLite lack some or all of its window functions."""
_MAX_BROADCAST_ROWS = 500_000
_PRODUCER = ["replica_id", "producer_id"]
_LAST = "last_irregular_offset"
_INPUT = (*history.REPLICA_COLUMNS, *history.BATCH_COLUMNS)
_REPLICA_DDL = (
    "replica_id bigint, copy int, topic string, partition int, history_start_offset bigint"
)
_IRREGULAR = Query(silver.PARTITION_TXN, ("copy", *_PRODUCER, _LAST), field(_LAST).is_valid())


def write_events(run: Run) -> None:
    """Writes the table. Batches are read only if a partition transaction has an irregular step."""
    facts, table = run.to_facts(), silver.SEQUENCE_EVENT
    txn_count = sum(row["count"] for row in facts.summarise(_IRREGULAR, ["copy"]))
    if not txn_count:
        stored.replace_rows([], table, run.output, run.run_id)
    elif txn_count <= MAX_SQLITE_BATCHES and (batches := read_batches(facts, MAX_SQLITE_BATCHES)):
        rows = list(map(itemgetter(*table.names), find_in_driver(facts, batches)))
        stored.replace_rows(rows, table, run.output, run.run_id)
    else:
        events = _find_in_spark(run, txn_count)
        tables.replace(events, table, run.output, run.run_id)


def read_batches(facts: Facts, limit: int) -> list[Row] | None:
    """Returns the batches that the query needs, or None if there are more than `limit`."""
    (producers,) = facts.group(_IRREGULAR, Grouping(_PRODUCER, max=[_LAST]))
    keep_from = facts.keep_from

    def select(piece: pa.Table) -> pa.Table:
        rows = drop_overlaps(piece, keep_from).join(producers, _PRODUCER, join_type="inner")
        return rows.filter(field("base_offset") <= field(f"{_LAST}_max"))

    columns = ("segment_id", "replica_id", *history.BATCH_COLUMNS)
    only = {name: producers[name].unique().to_pylist() for name in _PRODUCER}
    batches = facts.read_table(Query(bronze.BATCH, columns, only=only, prepare=select), limit)
    return None if len(batches) > limit else list(batches.to_pylist())


def find_in_driver(facts: Facts, batches: list[Row]) -> list[Row]:
    """Returns the rows of the table for the result of `read_batches`."""

    def add_replica(row: Row) -> Row:
        replica = facts.replica_by_id[row["replica_id"]]
        return replica._asdict() | {"is_offsets": replica.topic == OFFSETS_TOPIC} | row

    return list(map(add_replica, query_sqlite(map(add_replica, batches)))) if batches else []


def query_sqlite(batches: Iterable[Row]) -> list[Row]:
    """Does what `query_spark` does. The steps are sorted by replica and offset."""
    # SQLite before 3.39 knows this comparison only by its short name.
    query = history.SEQUENCE_EVENTS.format(batches="batch").replace("IS NOT DISTINCT FROM", "IS")
    order = ", ".join(("replica_id", "`offset`", *history.REPEATED.values()))
    events: dict[tuple[int, int], Row] = {}
    with closing(sqlite3.connect(":memory:")) as database:
        database.row_factory = sqlite3.Row
        database.execute("PRAGMA temp_store = MEMORY")
        database.execute(f"CREATE TABLE batch ({', '.join(_INPUT)})")
        database.executemany(f"INSERT INTO batch VALUES (:{', :'.join(_INPUT)})", batches)
        for row in map(dict, database.execute(f"{query} ORDER BY {order}")):
            repeat = {name: row.pop(column) for name, column in history.REPEATED.items()}
            row |= {"is_transactional": bool(row["is_transactional"]), "repeated": []}
            event = events.setdefault((row["replica_id"], row["offset"]), row)
            if row["other_offset"] is not None:
                event["repeated"].append(repeat)
    return list(events.values())


def _find_in_spark(run: Run, txn_count: int) -> DataFrame:
    txns = run.silver(silver.PARTITION_TXN).filter(F.col(_LAST).isNotNull())
    producers = txns.groupBy(_PRODUCER).agg(F.max(_LAST).alias(_LAST))
    if txn_count <= _MAX_BROADCAST_ROWS:
        producers = F.broadcast(producers)
    batches = run.bronze(bronze.BATCH).join(producers, _PRODUCER).filter(f"base_offset <= {_LAST}")
    if run.ingested.keep_from:
        starts = tables.make_local_frame(
            run.spark, list(run.ingested.keep_from.items()), "segment_id bigint, keep_from bigint"
        )
        batches = batches.join(F.broadcast(starts), "segment_id", how="left")
        batches = batches.filter("keep_from IS NULL OR base_offset >= keep_from")
    get_row = attrgetter(*parse_ddl(_REPLICA_DDL).names)
    rows = [get_row(replica) for replica in run.facts if replica.is_replayed]
    replicas = tables.make_local_frame(run.spark, rows, _REPLICA_DDL)
    replicas = F.broadcast(replicas.withColumn("is_offsets", F.col("topic") == OFFSETS_TOPIC))
    return query_spark(batches.join(replicas, "replica_id")).join(replicas, "replica_id")


def query_spark(batches: DataFrame) -> DataFrame:
    """Runs `history.SEQUENCE_EVENTS` and collects what each step repeats into one list."""
    rows = batches.sparkSession.sql(history.SEQUENCE_EVENTS, batches=batches.select(*_INPUT))
    repeat = F.struct(*(F.col(column).alias(name) for name, column in history.REPEATED.items()))
    repeats = F.collect_list(F.when(F.col("other_offset").isNotNull(), repeat))
    step_columns = [name for name in rows.columns if name not in history.REPEATED.values()]
    return rows.groupBy(*step_columns).agg(F.sort_array(repeats).alias("repeated"))
