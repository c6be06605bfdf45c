"""An audit without a JVM: the product's own tasks and detectors, with tables in memory in place of Spark and Delta.

It holds no rule. `tests/spark/test_audit_recordings.py` checks that it gives the rows and findings of a real audit.
"""

import json
import sys
from functools import cached_property
from types import SimpleNamespace
from unittest import mock

import pyarrow as pa
import pyarrow.compute as pc

from pipeline.gold import coverage_report, findings
from pipeline.ingest import bronze as ingest
from pipeline.ingest.plan_rows import WHOLE_LOG_DIR
from pipeline.ingest.read_file import read_task
from pipeline.ingest.tasks import list_tasks
from pipeline.inputs.plan import build_plan
from pipeline.settings.config import Config
from pipeline.silver import arrow_shuffle, build, cluster_tables, content_repeats, sequence_events
from pipeline.silver.facts import Facts
from pipeline.storage import stored
from pipeline.storage.arrow import build_arrow_schema
from schemas import bronze, cluster, silver


def find(root, config=None):
    """Returns the findings of a first audit of a tree of log directories."""
    return read(root, config).findings


def find_faults(root, config=None):
    """Returns the findings without the notes on versions, markers and replicas that healthy logs have too."""
    notes = ("version_inferred", "marker_audit", "replica_divergence")
    return [
        row for row in find(root, config) if row["severity"] != "info" or row["code"] not in notes
    ]


def read(root, config=None):
    """Decodes a tree of log directories. It is replayed when a silver table is first asked for."""
    planned, tables = build_plan([str(root)]), Tables()

    def decode(spark, planned, output, run_id, whole, *_):
        tasks = list_tasks(planned, whole=whole)
        tables.put(bronze.ENTRY, (batch for task in tasks for batch in read_task(task)))
        return tables.parse("scan"), tables.parse("unreadable")

    spark = SimpleNamespace(conf={"spark.default.parallelism": "1"})
    with mock.patch.object(ingest, "_decode", decode), tables.replace_storage():
        ingested = ingest.ingest(spark, planned, "", "")
        tables.run = build.prepare_run(spark, planned, ingested, config or Config(), "", None)
        return Audit(**vars(tables.run.to_facts()))


class Tables(dict):
    """Name of a logical table -> its rows."""

    run = None

    def __missing__(self, name):
        (table,) = (
            stored.MADE_TOGETHER.get(table, table) for table in silver.TABLES if table.name == name
        )
        with self.replace_storage():
            if table is silver.SEQUENCE_EVENT:
                facts = self.run.to_facts()
                batches = sequence_events.read_batches(facts, sys.maxsize)
                self.put_rows(table, sequence_events.find_in_driver(facts, batches))
            elif table in cluster.TABLES:
                rows = cluster_tables.list_rows(self.run.plan, table)
                self.put_rows(table, (dict(zip(table.names, row)) for row in rows))
            elif table is silver.CONTENT_REPEAT:
                self.put(table, _compare_contents(self.run, self))
            else:
                self.put(table, self.run_job(build.PLANNERS[table](self.run)))
        return self[name]

    def replace_storage(self):
        """Inside the block, the product reads these tables."""
        return mock.patch.object(stored, "list_share_readers", self.divide)

    def put(self, table, batches):
        rows = pa.Table.from_batches(batches, build_arrow_schema(table)).combine_chunks()
        self[table.name] = rows
        for kind, columns in table.parts:
            self[kind] = rows.select(columns).filter(pc.equal(rows["kind"], kind))

    def put_rows(self, table, rows):
        self[table.name] = pa.Table.from_pylist(list(rows), build_arrow_schema(table))

    def read(self, table, output="", run_id="", columns=(), only=None, where=None):
        only = only or {}
        rows = self[table.name].select(list(dict.fromkeys([*columns, *only])))
        for name, values in only.items():
            rows = rows.filter(pc.is_in(rows[name], pa.array(list(values), rows[name].type)))
        rows = rows if where is None else rows.filter(where)
        return [rows.select(list(columns))] if len(rows) else []

    def divide(self, *arguments, **keywords):
        """Returns two shares out of order and an empty one, so that every test also checks how results are merged."""
        return [
            ([share] if len(share) else []).__iter__
            for rows in self.read(*arguments, **keywords)
            for share in (rows[len(rows) // 2 :], rows[:0], rows[: len(rows) // 2])
        ]

    def parse(self, kind):
        rows = self[kind].select(["segment_id", "replica_id", "detail"]).to_pylist()
        return [
            json.loads(row.pop("detail")) | row
            for row in rows
            if row["replica_id"] != WHOLE_LOG_DIR
        ]

    def run_job(self, job):
        """Does in memory what `arrow_shuffle.shuffle` does in Spark."""
        packs = [[] for _ in job.shares]
        for source in job.sources if job.shares else ():
            for piece in self.read(source.table, columns=source.columns, only=source.only):
                for number, pack in arrow_shuffle.split_into_packs(source.route(piece)):
                    packs[number].append(pack)
        for share, share_packs in zip(job.shares, packs, strict=True):
            share_packs.sort(key=lambda pack: (pack.place, pack.first_offset))
            yield from job.function(share, iter(share_packs))


def _rows_of(table):
    return property(lambda audit: audit.read_in_order(table))


class Audit(Facts):
    """The facts of a run, with its findings, and with whole tables as lists of rows."""

    states = _rows_of(bronze.TXN_STATE)
    commits = _rows_of(bronze.OFFSET_COMMIT)
    steps = _rows_of(silver.COORDINATOR_STEP)
    transactions = _rows_of(silver.TRANSACTION)
    runs = _rows_of(silver.PARTITION_TXN)
    expected_markers = _rows_of(silver.TRANSACTION_PARTITION)
    offsets = _rows_of(silver.COMMITTED_OFFSET)

    @cached_property
    def findings(self):
        return findings.assign_statuses(
            findings.detect(self, coverage_report.find_unmet_needs(self)), [], None
        )

    def read_in_order(self, table, columns=()):
        """Returns all rows in the order in which they were written. `Tables.divide` reverses the shares."""
        readers = reversed(self.list_readers(table, columns=columns or table.names))
        return [row for read in readers for piece in read() for row in piece.to_pylist()]

    def read_details(self, table, column, value):
        """Returns the rows with a certain text in one column, of a table that is stored as JSON."""
        details = [json.loads(row["detail"]) for row in self.read_in_order(table, ["detail"])]
        return [row for row in details if row[column] == value]

    def list_replayed(self, topic):
        return [
            replica for replica in self.replicas if replica.is_replayed and replica.topic == topic
        ]


def _compare_contents(run, tables):
    if run.config.deep and (hashes := list(tables.run_job(content_repeats.plan_hashing(run)))):
        order = [(name, "ascending") for name in content_repeats.ORDER]
        rows = pa.Table.from_batches(hashes).sort_by(order)
        yield from content_repeats.compare_hashes(rows.to_batches())
