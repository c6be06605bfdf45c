"""The tables of one audit of `tests.support.harness`, which are made in memory when a test first asks for them."""

import json
from collections import defaultdict

import pyarrow as pa
import pyarrow.compute as pc

from pipeline.coverage.read_ranges import list_coordinator_logs
from pipeline.ingest.plan_rows import WHOLE_LOG_DIR
from pipeline.replay.producer.arrays import LOW
from pipeline.silver import cluster_tables, replica_comparison
from pipeline.silver.coordinators import coordinator_rows
from pipeline.silver.ledger import commits as ledger_commits
from pipeline.silver.ledger import inputs as ledger_inputs
from pipeline.silver.ledger import logs as ledger_logs
from pipeline.silver.ledger import outputs as ledger_outputs
from pipeline.silver.ledger import topics as ledger_topics
from pipeline.silver.ledger import transactions as ledger_transactions
from pipeline.silver.offsets import offset_rows
from pipeline.silver.producers import content_repeats, expected_markers, partitions, sequence_events
from pipeline.spark_compat import create_frame
from pipeline.stages import streams as streams_stage
from pipeline.stages.coverage import list_replica_rows
from pipeline.storage.arrow import build_arrow_schema, parse_ddl, to_arrow
from pipeline.storage.derived_columns import derive_columns
from pipeline.tables import log_reader, queries
from pipeline.tables.spark_reader import make_local_frame
from schemas import applications, cluster, silver, streams
from tests.support.shared_spark import Asker, get_spark


class Tables(Asker):
    """The rows of one audit's tables, by name."""

    def __init__(self):
        super().__init__()
        self.run, self.rows, self._answers = None, {}, {}

    def __getitem__(self, name):
        if name not in self.rows:
            self._build(queries.TABLES[name])
        return self.rows[name]

    def _build(self, table):
        run = self.run
        if table is silver.SEQUENCE_EVENT:
            is_regular = pc.all(
                self["partition_txn"]["last_irregular_offset"].is_null(), min_count=0
            ).as_py()
            names = ("batch", "partition_txn", "replica")
            self._derive(
                table,
                not is_regular,
                sequence_events.derive_sequence_event,
                names,
                overlaps=(list(run.ingested.keep_from.items()), sequence_events.OVERLAPS),
            )
        elif table is silver.REPLICA_COMPARISON:
            pairs = replica_comparison.find_unequal(
                run.replicas, run.ingested.segments, self.select
            )
            derive, names = (
                replica_comparison.derive_replica_comparison,
                ("batch", "txn_state", "offset_commit"),
            )
            self._derive(table, pairs, derive, names, pairs=(pairs, replica_comparison.PAIRS))
        elif table is silver.REPLICA or table in cluster.TABLES:
            is_replica = table is silver.REPLICA
            rows = (
                list_replica_rows(run) if is_replica else cluster_tables.list_rows(run.plan, table)
            )
            self.rows[table.name] = to_arrow(rows, build_arrow_schema(table))
        elif table is silver.CONTENT_REPEAT:
            self.put(table, _compare_contents(run, self))
        elif table in streams.TABLES:
            for member, rows in streams_stage.list_rows(run, self._read_partition_txns).items():
                self.rows[member.name] = to_arrow(rows, build_arrow_schema(member))
        elif table in applications.TABLES and not len(self["committed_offset"]):
            self.put(table, ())
        elif table is applications.TRANSACTION_OUTPUT:
            self.put(table, _list_outputs(self))
        elif table is applications.TRANSACTION_LEDGER:
            has_rows = pc.any(self["committed_offset"]["is_transactional"]).as_py()
            names = ("transaction_input", "transaction_output")
            self._derive(table, has_rows, ledger_transactions.derive_transaction_ledger, names)
        elif table is applications.GROUP_TOPIC:
            names = ("transaction_input", "transaction_output", "replica")
            self._derive(table, True, ledger_topics.derive_group_topic, names)
        else:
            written, sources, start = next(stage for stage in REPLAYS if table in stage[0])
            rows = [
                made
                for replica_id, replay in start(self).items()
                for made in run_replay(replay, self.read_log(sources, replica_id))
            ]
            for member in written:
                self.put(member, (batch for other, batch in rows if other is member))

    def _read_partition_txns(self):
        return create_frame(get_spark(), self["partition_txn"], silver.PARTITION_TXN.ddl())

    def _derive(self, table, has_rows, derive, names, **inputs):
        rows = self._run(derive, names, inputs, table.names).to_pylist() if has_rows else ()
        self.put_rows(table, rows)

    def _run(self, derive, names, inputs, columns=("*",), *, is_sorted=False, **arguments):
        """Returns the rows that a function makes of DataFrames."""

        def run(views, rows):
            frames = {name: get_spark().table(view) for name, view in views.items()}
            frames |= {
                name: make_local_frame(get_spark(), rows[name], ddl)
                for name, (_, ddl) in inputs.items()
            }
            return derive(**frames, **arguments).select(*columns).toArrow()

        return self.ask((derive,), names, inputs, run, is_sorted=is_sorted)

    def read_log(self, sources, replica_id):
        """Returns the rows of a replica as a task reads them, in steps that end anywhere."""
        pieces = []
        for search in sources:
            rows = self[search.table.name]
            if rows := search.apply(rows.filter(pc.equal(rows["replica_id"], replica_id))):
                pieces.append((LOW, log_reader.drop_overlaps(rows, self.run.ingested.keep_from)))
        for rows in log_reader.merge_by_offset(pieces):
            size = max(len(rows) // 3, 50)
            yield from (rows.slice(start, size) for start in range(0, len(rows), size))

    def select(self, query, /, **arguments):
        """Does what `RunQueries.select` does."""
        arguments = queries.freeze_arguments(query, arguments)
        if queries.lacks_rows(query, arguments, lambda table: len(self[table.name]) > 0):
            return iter(())
        key = query, *sorted(arguments.items())
        if key not in self._answers:
            values = {name: value for name, value in arguments.items() if name not in query.inputs}
            self._answers[key] = self.ask(
                (query, *sorted(values.items())),
                sorted(query.table_names),
                {name: (arguments[name], ddl) for name, ddl in query.inputs.items()},
                lambda views, inputs: queries.fetch_rows(
                    get_spark(), query, views, values | inputs
                ),
                is_shared=not {"copy", "replica_id"}.isdisjoint(query.columns),
            )
        return queries.iterate_rows(query, self._answers[key])

    def put(self, table, batches):
        rows = pa.Table.from_batches(batches, build_arrow_schema(table)).combine_chunks()
        self.rows[table.name] = rows
        for kind, columns in table.parts:
            part = rows.select(columns).filter(pc.equal(rows["kind"], kind))
            self.rows[kind] = derive_columns(part, kind, part.schema) if len(part) else part

    def put_rows(self, table, rows):
        self.rows[table.name] = pa.Table.from_pylist(list(rows), build_arrow_schema(table))

    def read(self, table, columns, only=None):
        rows = self[table.name]
        for name, values in (only or {}).items():
            rows = rows.filter(pc.is_in(rows[name], pa.array(list(values), rows[name].type)))
        return rows.select(list(columns))

    def parse(self, kind):
        rows = self[kind].select(["segment_id", "replica_id", "detail"]).to_pylist()
        return [
            json.loads(row.pop("detail")) | row
            for row in rows
            if row["replica_id"] != WHOLE_LOG_DIR
        ]


def run_replay(replay, steps):
    for rows in steps:
        yield from replay.apply(rows)
    yield from replay.finish()


def _start_coordinators(tables):
    logs = list_coordinator_logs(tables.run.replicas, tables.run.counts)
    return {key: coordinator_rows.CoordinatorReplay(log) for key, log in logs.items()}


def _start_offsets(tables):
    logs = offset_rows.describe_offsets_logs(tables.run.plan, tables.run.replicas)
    return {
        replica.replica_id: offset_rows.CommittedOffsetReplay(replica, logs[replica.replica_id])
        for replica in tables.run.replicas
        if replica.replica_id in logs
    }


def _start_partitions(tables):
    replayed = partitions.Partitions(tables.run.to_facts())
    inputs = {
        "replicas": (replayed.list_replicas(), partitions.REPLICAS),
        "restored": (replayed.list_restored_producers(), partitions.PRODUCERS),
    }
    owners = tables._run(partitions.find_owners, ("batch", "owner"), inputs)
    combined = pa.Table.from_batches(
        expected_markers.combine_by_partition([tables["transaction"]]),
        parse_ddl(expected_markers.COMBINED),
    )
    ids = defaultdict(
        lambda: len(ids), {key: replica_id for replica_id, key in replayed.keys.items()}
    )
    keys = zip(*combined.select(expected_markers.PARTITION_KEY).to_pydict().values())
    combined = combined.append_column("replica_id", pa.array(map(ids.__getitem__, keys), "int64"))
    attached = pa.concat_tables([combined, owners], promote_options="default")
    return {
        replica_id: partitions.PartitionReplay(
            replayed, replica_id, attached.filter(pc.equal(attached["replica_id"], replica_id))
        )
        for replica_id in ids.values()
    }


def _cut(rows):
    """Returns the rows of a table as a task reads them, in pieces that end anywhere."""
    size = max(len(rows) // 3, 20)
    return [rows.slice(start, size) for start in range(0, len(rows), size)]


def _list_outputs(tables):
    builder = ledger_outputs.OutputBuilder(ledger_logs.describe_logs(tables.run.to_facts()))
    yield from builder.convert(_cut(ledger_outputs.WRITTEN.apply(tables["partition_txn"])))
    yield from builder.convert(_cut(ledger_outputs.UNSEEN.apply(tables["transaction_partition"])))


def _start_inputs(tables):
    logs = ledger_logs.describe_logs(tables.run.to_facts())
    txns = ledger_commits.link_offsets_txns(
        _cut(ledger_commits.TXNS.apply(tables["partition_txn"]))
    )
    tables.rows["offsets_txn"] = pa.Table.from_batches(txns, parse_ddl(ledger_commits.OFFSETS_TXNS))
    tasks = [
        address.to_task(logs) for address in tables.select(ledger_commits.COMMITTED_PARTITIONS)
    ]
    inputs = {
        "offsets_logs": (list(ledger_commits.list_offsets_logs(logs)), ledger_commits.OFFSETS_LOGS),
        "tasks": (tasks, ledger_commits.TASKS),
    }
    attached = tables._run(
        ledger_commits.describe_commits, ("committed_offset", "offsets_txn"), inputs
    )
    return {
        replica_id: ledger_inputs.InputReplay(
            logs, replica_id, attached.filter(pc.equal(attached["replica_id"], replica_id))
        )
        for replica_id in attached["replica_id"].unique().to_pylist()
    }


REPLAYS = (
    (
        (silver.COORDINATOR_STEP, silver.TRANSACTION, silver.OWNER),
        coordinator_rows.SOURCES,
        _start_coordinators,
    ),
    ((silver.COMMITTED_OFFSET,), offset_rows.SOURCES, _start_offsets),
    (
        (silver.PARTITION_TXN, silver.TRANSACTION_PARTITION, silver.LSO, silver.PRODUCER_EPOCH),
        partitions.SOURCES,
        _start_partitions,
    ),
    ((applications.TRANSACTION_INPUT,), ledger_inputs.SOURCES, _start_inputs),
)
"""The tables of each replay, its sources, and a function that starts it for each replica."""


def _compare_contents(run, tables):
    if not run.config.deep or not (files := content_repeats.divide_files(run)):
        return
    inputs = {"files": (files, content_repeats.FILES)}
    commits = tables._run(
        content_repeats.sort_commits, ("partition_txn",), inputs, is_sorted=True, task_count=1
    )
    if hashes := list(content_repeats.hash_files(b"key", iter(commits.to_batches(50)))):
        order = [(name, "ascending") for name in content_repeats.ORDER]
        rows = pa.Table.from_batches(hashes).sort_by(order)
        yield from content_repeats.compare_hashes(rows.to_batches())
