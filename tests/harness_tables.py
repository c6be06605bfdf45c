"""The tables of one audit of `tests.harness`, which are made in memory when a test first asks for them."""

import json

import pyarrow as pa
import pyarrow.compute as pc

from pipeline.ingest.plan_rows import WHOLE_LOG_DIR
from pipeline.silver import (
    cluster_tables,
    content_repeats,
    coordinator_rows,
    offset_rows,
    partitions,
    replica_comparison,
    sequence_events,
)
from pipeline.silver.sorted_replay import list_overlaps
from pipeline.stages.coverage import list_replica_rows
from pipeline.storage import queries, stored
from pipeline.storage.arrow import build_arrow_schema, to_arrow
from pipeline.storage.derived_columns import derive_columns
from pipeline.storage.tables import make_local_frame
from schemas import cluster, silver
from tests.shared_spark import Asker, get_spark

PLANNERS = {
    silver.COORDINATOR: coordinator_rows.plan_replay,
    silver.PARTITION_HISTORY: partitions.plan_replay,
    silver.COMMITTED_OFFSET: offset_rows.plan_replay,
}
"""The tables that a stateful function makes from sorted rows."""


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
                overlaps=list_overlaps(run),
            )
        elif table is silver.REPLICA_COMPARISON:
            pairs = replica_comparison.find_unequal(run.replicas, self.select)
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
        else:
            table = stored.MADE_TOGETHER.get(table, table)
            self.put(table, self.replay(PLANNERS[table](run)))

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

    def replay(self, plan):
        """Has Spark sort the rows for one task, and replays them in slices that end anywhere."""
        if plan.is_empty:
            return ()
        names = [table.name for table in plan.sources]
        rows = self._run(plan.sort, names, plan.inputs, is_sorted=True, task_count=1)
        return plan.replay(iter(rows.to_batches(max(len(rows) // 3, 50))))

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


def _compare_contents(run, tables):
    if run.config.deep and (hashes := list(tables.replay(content_repeats.plan_hashing(run)))):
        order = [(name, "ascending") for name in content_repeats.ORDER]
        rows = pa.Table.from_batches(hashes).sort_by(order)
        yield from content_repeats.compare_hashes(rows.to_batches())
