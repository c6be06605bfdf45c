"""Reads the sources of all producers, and keeps their rows as parcels of `SEND`."""

from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager
from functools import partial
from typing import NamedTuple

from pyspark.sql import DataFrame, SparkSession
from pyspark.sql import functions as F

from pipeline.applications.by_id.read.parcels import (
    READERS_PARCELS,
    Batches,
    add_reader,
    pack_batches,
    pack_events,
    unpack_by_reader,
)
from pipeline.applications.by_id.read.sends.file_parcels import FileParcel, SendsFile, send_parcels
from pipeline.applications.by_id.read.sends.hashing import SendHasher
from pipeline.applications.by_id.read.sends.sources import SourceFacts, describe_file, open_sends
from pipeline.applications.by_id.read.tables.tables import explain_failure
from pipeline.settings.applications import DeclaredApplication
from pipeline.storage.nodes import watch_task
from pipeline.storage.tables.kept_rows import keep_rows

NoteObstacle = Callable[[DeclaredApplication], AbstractContextManager[None]]
"""Its block ends at the first reason why a declaration cannot be compared, and the caller goes on."""


class PackedSends(NamedTuple):
    """`parcels` has the columns of `READERS_PARCELS`. Only the producers in `sources` were read to their end."""

    parcels: DataFrame
    sources: dict[int, SourceFacts]


def pack_files(
    spark: SparkSession,
    entries: Mapping[int, DeclaredApplication],
    note_obstacle: NoteObstacle,
    *,
    hash_key: bytes,
    task_count: int,
) -> PackedSends:
    """Takes the producers that have a file, by their numbers."""
    files = {}

    def read_files() -> Iterator[FileParcel]:
        for number, entry in entries.items():
            with note_obstacle(entry):
                file = SendsFile(entry)
                yield from file.read_parcels(number)
                files[number] = file

    hashers = {number: SendHasher.for_producer(own, hash_key) for number, own in entries.items()}
    pack = watch_task(partial(_pack_files, hashers, task_count))
    sent = send_parcels(spark, read_files(), lambda rows: rows.mapInArrow(pack, READERS_PARCELS))
    sources = {
        number: describe_file(file, is_pinned=number not in sent.unpinned)
        for number, file in files.items()
    }
    return PackedSends(sent.rows, sources)


def _pack_files(hashers: Mapping[int, SendHasher], task_count: int, batches: Batches) -> Batches:
    for reader, rows in unpack_by_reader(batches):
        for parcels in pack_batches(hashers[reader].read_rows(rows), task_count):
            yield add_reader(parcels, reader)


def pack_table(
    spark: SparkSession,
    number: int,
    entry: DeclaredApplication,
    *,
    hash_key: bytes,
    task_count: int,
) -> PackedSends:
    """Each table or query has a job of its own, because it can fail by itself. Raises `WrongTable`."""
    assert entry.sent
    source = open_sends(spark, entry)
    hasher = SendHasher.for_producer(entry, hash_key)
    with explain_failure(entry.sent.location):
        parcels = pack_events(source.rows.drop("row"), hasher.read_rows, task_count)
        parcels = parcels.select("*", F.lit(number).alias("reader"))
        parcels = keep_rows(parcels, is_repeatable=source.facts.is_pinned)
    return PackedSends(parcels, {number: source.facts})
