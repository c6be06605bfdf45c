"""Looks for an id in the sources of the declared producers. All files share their queries, as in an audit."""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from operator import attrgetter
from typing import NamedTuple

from pyspark.sql import DataFrame, SparkSession
from pyspark.sql import functions as F

from pipeline.applications.by_id.obstacles import NotComparable
from pipeline.applications.by_id.read.parcels import unpack_candidates
from pipeline.applications.by_id.read.sends.hashing import SEND
from pipeline.applications.by_id.read.sends.packed_sends import pack_files
from pipeline.applications.by_id.read.sends.sources import hash_sends, open_sends
from pipeline.applications.by_id.read.tables.tables import WrongTable, explain_failure
from pipeline.model.grouping import group_rows
from pipeline.repair.trace.id_hashes import has_id, hash_id
from pipeline.repair.trace.logs import MAX_COPIES, EventKey
from pipeline.settings.applications import DeclaredApplication
from pipeline.silver.record_reader import make_hash_key
from pipeline.storage.tables.spark_reader import make_local_frame


class Send(NamedTuple):
    """A row of a producer's source. `OpenedSends` describes the fields."""

    sent_ms: int | None
    topic: str | None
    partition: int | None
    offset: int | None
    outcome: str | None
    line: int | None


class SourceRows(NamedTuple):
    """The rows that a producer's source has now for an id. `problem` says why they are not known."""

    sends: Sequence[Send]
    has_time_zone: bool = True
    version: int | None = None
    problem: str = ""


RowsByProducer = dict[tuple[str, str], SourceRows]
"""By the `key` of a declaration."""


def search_files(
    spark: SparkSession, entries: Sequence[DeclaredApplication], wanted: EventKey
) -> RowsByProducer:
    """Takes the producers that have a file."""
    if not entries:
        return {}
    results: RowsByProducer = {}

    @contextmanager
    def note_obstacle(entry: DeclaredApplication) -> Iterator[None]:
        try:
            yield
        except NotComparable as error:
            results[entry.key] = SourceRows((), problem=str(error))

    hash_key = make_hash_key()
    numbered = dict(enumerate(entries))
    packed = pack_files(spark, numbered, note_obstacle, hash_key=hash_key, task_count=1)
    high, _ = hash_id(wanted, hash_key)
    hashes = [(reader, high) for reader in numbered]
    alike = unpack_candidates(
        packed.parcels, SEND, make_local_frame(spark, hashes, "reader int, hash_high bigint")
    )
    sends = _collect_sends(alike, wanted, hash_key)
    for reader, facts in packed.sources.items():
        results[entries[reader].key] = SourceRows(sends.get(reader, ()), facts.has_time_zone)
    return results


def search_table(
    spark: SparkSession, entry: DeclaredApplication, wanted: EventKey
) -> RowsByProducer:
    """Takes a producer that has a table or a query."""
    assert entry.sent
    hash_key = make_hash_key()
    try:
        source = open_sends(spark, entry)
        with explain_failure(entry.sent.location):
            hashed = hash_sends(source.rows.drop("row"), entry, hash_key)
            sends = _collect_sends(hashed.withColumn("reader", F.lit(0)), wanted, hash_key)
    except (WrongTable, NotComparable) as error:
        return {entry.key: SourceRows((), problem=str(error))}
    facts = source.facts
    return {entry.key: SourceRows(sends.get(0, ()), facts.has_time_zone, facts.version)}


def _collect_sends(rows: DataFrame, wanted: EventKey, hash_key: bytes) -> Mapping[int, list[Send]]:
    """Takes rows of `SEND` with their `reader`, and returns the first ones of each reader that have the id."""
    first = (
        rows.where(F.col("is_of_output") & has_id(wanted, hash_key))
        .selectExpr(
            "reader",
            *Send._fields,
            "row_number() OVER (PARTITION BY reader ORDER BY sent_ms, line) AS position",
        )
        .where(F.col("position") <= MAX_COPIES)
        .collect()
    )
    by_reader = group_rows(sorted(first, key=attrgetter("position")), attrgetter("reader"))
    return {
        reader: [Send._make(row[name] for name in Send._fields) for row in own]
        for reader, own in by_reader.items()
    }
