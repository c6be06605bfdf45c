"""An audit without a JVM: the product's own tasks and detectors, with tables in memory in place of Spark and Delta.

It holds no rule. `tests/spark/test_audit_recordings.py` checks that it gives the rows and findings of a real audit.
"""

import json
from functools import cached_property
from unittest import mock

import pyarrow as pa
import pyarrow.compute as pc

from pipeline import coverage_report, findings
from pipeline.coverage.read_ranges import list_coordinator_logs
from pipeline.ingest import bronze as ingest
from pipeline.ingest.plan_rows import WHOLE_LOG_DIR
from pipeline.ingest.read_file import read_task
from pipeline.ingest.tasks import list_tasks
from pipeline.inputs.plan import build_plan
from pipeline.settings.config import Config
from pipeline.silver import (
    arrow_shuffle,
    build,
    content_repeats,
    coordinator_rows,
    offset_rows,
    partition_packs,
    producer_rows,
    replica_comparison,
)
from pipeline.silver.facts import Facts, group_rows
from pipeline.silver.record_reader import list_record_tasks
from pipeline.storage import stored
from pipeline.storage.arrow import build_arrow_schema
from schemas import bronze, silver
from schemas.codes import GROUP_RECORDS
from tests.producer_history import find_events


def find(root, config=None):
    """The findings of a first audit of a tree of log directories."""
    return read(root, config).findings


def find_faults(root, config=None):
    """The findings without the notes on versions, markers and replicas that healthy logs have too."""
    notes = ("version_inferred", "marker_audit", "replica_divergence")
    return [
        row for row in find(root, config) if row["severity"] != "info" or row["code"] not in notes
    ]


def read(root, config=None):
    """Decodes a tree of log directories. It is replayed when a silver table is first asked for."""
    planned, tables = build_plan([str(root)]), Tables()

    def decode(spark, planned, output, run_id, expired, whole, *_):
        tasks = list_tasks(planned, whole=whole)
        tables.put(bronze.ENTRY, (batch for task in tasks for batch in read_task(task)))
        return tables.parse("scan"), tables.parse("unreadable")

    with (
        mock.patch.object(ingest, "_decode", decode),
        mock.patch.object(stored, "read_pieces", tables.read),
        mock.patch.object(stored, "list_share_readers", tables.divide),
        mock.patch.object(stored, "aggregate", tables.aggregate),
    ):
        ingested = ingest.ingest(None, planned, "", "")
        tables.run = build.prepare_run(None, planned, ingested, config or Config(), "")
        return Audit(**vars(tables.run.to_facts()))


class Tables(dict):
    """Name of a logical table -> its rows."""

    run = None

    def __missing__(self, name):
        assert silver.TRANSACTION.name not in self, f"the harness does not make {name}"
        _replay(self.run, self)
        return self[name]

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
        """Two shares out of order and an empty one, so that every test also tests how partial results are merged."""
        return [
            ([share] if len(share) else []).__iter__
            for rows in self.read(*arguments, **keywords)
            for share in (rows[len(rows) // 2 :], rows[:0], rows[: len(rows) // 2])
        ]

    def aggregate(self, function, *arguments, **keywords):
        return (function(read()) for read in self.divide(*arguments, **keywords))

    def parse(self, kind):
        rows = self[kind].select(["segment_id", "replica_id", "detail"]).to_pylist()
        return [
            json.loads(row.pop("detail")) | row
            for row in rows
            if row["replica_id"] != WHOLE_LOG_DIR
        ]

    def shuffle(self, sources):
        """What a single task would get from `arrow_shuffle.shuffle_packed`."""
        packs = [
            arrow_shuffle._pack(source.kind, source.route(piece))
            for table, source in sources.items()
            for piece in self.read(table, columns=source.columns)
        ]
        return _sort(packs, "place", "kind", "first")


def _sort(batches, *columns):
    order = [(name, "ascending") for name in columns]
    return iter(pa.Table.from_batches(batches).sort_by(order).to_batches() if batches else ())


def _rows_of(table):
    return property(lambda audit: list(audit.read_rows(table)))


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

    def list_replayed(self, topic):
        return [
            replica for replica in self.replicas if replica.is_replayed and replica.topic == topic
        ]


def _replay(run, tables):
    """The steps of `pipeline.silver.build.build`."""
    keep_from = run.ingested.keep_from
    logs = list_coordinator_logs(run.facts, run.counts)
    packs = tables.shuffle({bronze.TXN_STATE: coordinator_rows.make_source((), logs, keep_from, 1)})
    tables.put(silver.COORDINATOR, coordinator_rows.make_packed_replayer(logs)(packs))

    places = partition_packs.assign_places(run.facts, run.ingested.segments, 1)
    owners = partition_packs.Owners(())
    owners.rows = tables[silver.OWNER.name]
    packs = tables.shuffle(
        {
            bronze.BATCH: producer_rows.make_source((), places, keep_from),
            silver.TRANSACTION: partition_packs.make_source((), places, 1),
        }
    )
    tables.put(
        silver.PARTITION_HISTORY, partition_packs.make_aligner(places, owners, run.coverage)(packs)
    )

    pairs = replica_comparison.pair_replicas(run.facts)
    packs = tables.shuffle(
        {
            table: replica_comparison.make_source(table, (), pairs, 1)
            for table in replica_comparison.INPUTS
            if pairs
        }
    )
    tables.put(silver.REPLICA_COMPARISON, replica_comparison.make_comparer(pairs)(packs))

    batches = arrow_shuffle.drop_overlaps(tables[bronze.BATCH.name], keep_from)
    tables.put_rows(silver.SEQUENCE_EVENT, _find_sequence_events(tables, batches, places))
    tables.put(silver.COMMITTED_OFFSET, _replay_offsets(tables, batches, places, keep_from))
    tables.put(silver.CONTENT_REPEAT, _compare_contents(run, tables) if run.config.deep else ())


def _find_sequence_events(tables, batches, places):
    transactions = tables[silver.PARTITION_TXN.name]
    irregular = group_rows(
        transactions.filter(pc.greater(transactions["irregular_count"], 0)).to_pylist(),
        "replica_id",
    )
    for place in places:
        if producer_ids := [row["producer_id"] for row in irregular[place.replica_id]]:
            rows = batches.filter(
                (pc.field("replica_id") == place.replica_id)
                & pc.field("producer_id").isin(producer_ids)
            )
            for event in find_events(
                rows.to_pylist(),
                is_offsets=place.is_offsets,
                history_start_offset=place.history_start_offset,
            ):
                yield place._asdict() | event


def _replay_offsets(tables, batches, places, keep_from):
    partitions = {
        place.replica_id: (place.copy, place.partition) for place in places if place.is_offsets
    }
    if not partitions:
        return ()
    group_records = [
        row | {"committed_offset": None if row["value_version"] is None else 0}
        for row in tables.parse("group_metadata")
        if row["record_type"] in GROUP_RECORDS
    ]
    parts = [
        pa.Table.from_pylist(group_records, build_arrow_schema(bronze.ENTRY)),
        tables[bronze.OFFSET_COMMIT.name],
        batches.filter(pc.field("is_control") & (pc.field("producer_id") >= 0)),
    ]
    rows = arrow_shuffle.drop_overlaps(
        pa.concat_tables(parts, promote_options="default"), keep_from
    )
    rows = rows.select(offset_rows.INPUT).filter(pc.field("replica_id").isin(list(partitions)))
    return offset_rows.make_materialiser(partitions)(
        _sort(rows.to_batches(), "replica_id", "base_offset")
    )


def _compare_contents(run, tables):
    tasks, starts = list_record_tasks(
        run.plan, run.facts, run.ingested.keep_from, run.ingested.whole
    )
    commits = tables[silver.PARTITION_TXN.name].filter(pc.field("marker_type") == 1)
    committed = content_repeats.index_committed(commits.select(content_repeats._RUN))
    records = [
        dict(zip(content_repeats.HASHED_COLUMNS, row, strict=True))
        for task in tasks
        for row in content_repeats.hash_file(starts, committed, task, b"of the tests")
    ]
    hashes = [pa.RecordBatch.from_pylist(records)] if records else []
    return content_repeats._compare(_sort(hashes, "replica_id", "digest", "offset"))
