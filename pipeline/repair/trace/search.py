"""Looks for an id in each topic and table that the declarations of a stored run name."""

from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property, reduce
from operator import or_
from typing import NamedTuple

from pyspark.sql import SparkSession
from pyspark.sql import functions as F

from pipeline.answers.copy_tables import CopyTables
from pipeline.applications.by_id.read.payloads.formats import load_decoder
from pipeline.applications.by_id.read.tables import tables as lake
from pipeline.model.errors import UsageError
from pipeline.model.summary import Summary
from pipeline.repair.sources import AuditedLog, open_readers
from pipeline.repair.trace.exclusions import Exclusions, find_exclusions
from pipeline.repair.trace.id_hashes import has_id
from pipeline.repair.trace.logs import (
    MAX_COPIES,
    EventKey,
    FoundRecord,
    IdLog,
    SearchedLog,
    search_logs,
)
from pipeline.repair.trace.sent_rows import SourceRows, search_files, search_table
from pipeline.settings.applications import DeclaredApplication, EventId, read_stored_application
from pipeline.settings.config import Config
from pipeline.silver.record_reader import make_hash_key
from pipeline.storage.tables.job_names import JobThreads
from pipeline.storage.tables.run_tables import RunTables

DEFAULT_IDENTITY = "key"
_SOURCES_AT_ONCE = 4
"""The driver reads the producers' files and plans their queries, while the executors search the logs."""


@dataclass(frozen=True)
class Sources:
    """Where the ids of a stored run can be read again.

    Attributes:
        config: It has the copy or the cluster, the formats of records, and the SQL that the run has not stored.
        by: Where the id is in a topic for which no declaration says so.
    """

    tables: RunTables
    copy: CopyTables
    config: Config
    summary: Summary
    by: str = DEFAULT_IDENTITY

    @cached_property
    def declarations(self) -> list[DeclaredApplication]:
        """Those of the run. Others of the settings have no findings, so their silence would look clean."""
        given = {entry.key: entry for entry in self.config.applications}
        stored = map(read_stored_application, self.copy.declarations)
        return [given.get(entry.key, entry) for entry in stored if entry.is_compared]

    @property
    def has_tables(self) -> bool:
        """Whether a session needs Delta to read all sources."""
        return any(
            entry.tables or (entry.sent and not entry.sent.file) for entry in self.declarations
        )

    def list_inputs(self, entry: DeclaredApplication) -> list[str]:
        rows = (row for row in self.copy.deliveries if (row.group_id, row.output) == entry.key)
        return sorted({*entry.inputs, *(row.topic for row in rows if row.topic)})

    @cached_property
    def identities(self) -> dict[str, list[str]]:
        """How the declarations identify the records of each of their topics."""
        declared: dict[str, list[str | None]] = defaultdict(list)
        for entry in self.declarations:
            for topic in (*self.list_inputs(entry), *entry.dead_letters):
                declared[topic].append(entry.by and entry.by.input)
            for topic in entry.output_topics:
                declared[topic].append(entry.by and entry.by.output)
        return {
            topic: list(dict.fromkeys(filter(None, identities))) or [self.by]
            for topic, identities in declared.items()
        }

    def open_logs(
        self, keys: Collection[tuple[str, int]], identities: Mapping[str, Sequence[str]]
    ) -> list[IdLog]:
        """Takes partitions of the run, and the identities of their topics."""
        replicas = [self.copy.partitions.get(key) for key in keys]
        logs = [
            AuditedLog._make(map(row.get, AuditedLog._fields)) if row else AuditedLog(*key)
            for key, row in zip(keys, replicas, strict=True)
        ]
        readers = open_readers(self.config, self.summary["cluster_id"], logs)
        decoders = list(map(load_decoder, self.config.gate.records.formats))
        filtered = {
            topic for entry in self.declarations if entry.where for topic in self.list_inputs(entry)
        }
        return [
            IdLog(
                log.topic,
                log.partition,
                reader,
                identities[log.topic],
                decoders,
                log.topic in filtered,
            )
            for log, reader in zip(logs, readers, strict=True)
        ]


class TableRows(NamedTuple):
    """How many rows the tables of a pipeline have now for an id. `problem` says why that is not known."""

    row_count: int | None
    problem: str = ""


class Sightings(NamedTuple):
    """All that was found of an id. `tables`, `sent` and `exclusions` are by the `key` of a declaration."""

    wanted: EventKey
    logs: Sequence[SearchedLog]
    tables: Mapping[tuple[str, str], TableRows]
    sent: Mapping[tuple[str, str], SourceRows]
    exclusions: Mapping[tuple[str, str], Exclusions]

    def list_records(
        self, topics: Collection[str], identity: str | None = None
    ) -> list[FoundRecord]:
        """Without an identity, a record counts if it has the id in any way."""
        return [
            record
            for log in self.logs
            for record in log.records
            if log.topic in topics and (identity is None or record.ids.get(identity) == self.wanted)
        ]


def search(
    spark: SparkSession, sources: Sources, wanted: EventKey, fields: Sequence[str] = ()
) -> Sightings:
    """Reads all declared topics and tables in full. Raises `UsageError` if the value is not the id of one event."""
    replicas = {
        key: row for key, row in sources.copy.partitions.items() if key[0] in sources.identities
    }
    offset_counts = [
        (row["log_end_offset"] or 0) - sources.copy.find_start(row) for row in replicas.values()
    ]
    opened = [
        log._replace(fields=fields) for log in sources.open_logs(replicas, sources.identities)
    ]
    with_file = [entry for entry in sources.declarations if entry.sent and entry.sent.file]
    with_table = [entry for entry in sources.declarations if entry.sent and not entry.sent.file]
    with JobThreads(_SOURCES_AT_ONCE) as pool:
        sends = [
            pool.submit(search_files, spark, with_file, wanted),
            *(pool.submit(search_table, spark, entry, wanted) for entry in with_table),
        ]
        logs = search_logs(spark, opened, offset_counts, wanted)
    for log in logs:
        if len(log.records) > MAX_COPIES:
            raise UsageError(
                f"more than {MAX_COPIES:,} records of {log.topic}-{log.partition} have this id, so it does not "
                f"identify one event. {'Look in another field' if fields else 'Set by to a unique id'}."
            )
    sent = {key: rows for part in sends for key, rows in part.result().items()}
    found = Sightings(wanted, logs, {}, sent, {})
    exclusions = {
        entry.key: find_exclusions(spark, entry, found.list_records(sources.list_inputs(entry)))
        for entry in sources.declarations
        if not entry.producer
    }
    return found._replace(tables=dict(_search_tables(spark, sources, found)), exclusions=exclusions)


def _search_tables(
    spark: SparkSession, sources: Sources, found: Sightings
) -> Iterator[tuple[tuple[str, str], TableRows]]:
    for entry in sources.declarations:
        records = found.list_records(sources.list_inputs(entry))
        try:
            if entry.tables and entry.by:
                yield entry.key, TableRows(_count_by_id(spark, entry, entry.by, found.wanted))
            elif entry.has_offset_columns and records:
                yield entry.key, TableRows(_count_by_offset(spark, entry, records))
        except lake.WrongTable as error:
            yield entry.key, TableRows(None, str(error))


def _count_by_id(
    spark: SparkSession, entry: DeclaredApplication, by: EventId, wanted: EventKey
) -> int:
    hash_key = make_hash_key()
    opened = [lake.open_table(spark, table, by) for table in entry.tables]
    ids = [
        table._replace(rows=table.rows.select(table.rows.columns[: by.input.count(",") + 1]))
        for table in opened
    ]
    is_wanted = has_id(wanted, hash_key) & F.col("remark").isNull()
    with lake.explain_failure(lake.name_together(opened)):
        return lake.hash_rows(ids, hash_key).where(is_wanted).count()


def _count_by_offset(
    spark: SparkSession, entry: DeclaredApplication, records: Sequence[FoundRecord]
) -> int:
    count = 0
    for table in entry.tables:
        places = (
            (F.col("partition") == record.partition)
            & (F.col("offset") == record.offset)
            & (F.col("topic") == record.topic if table.topic else F.lit(True))
            for record in records
        )
        rows = lake.open_table(spark, table).rows
        with lake.explain_failure(table.location):
            count += rows.where(reduce(or_, places)).count()
    return count
