"""The tables of one audit of `tests.support.harness`. The product's stages write them when a test first asks."""

from contextvars import ContextVar

import pyarrow as pa
import pyarrow.compute as pc

from pipeline.applications.by_count.ledger.input_summary import INPUTS
from pipeline.gold.registry.detectors import DETECTORS
from pipeline.model.query import Span
from pipeline.run.stages.applications import write_ledger
from pipeline.run.stages.cluster import write_cluster_tables
from pipeline.run.stages.coordinators import replay_coordinators
from pipeline.run.stages.coverage import write_replicas
from pipeline.run.stages.delivery import check_deliveries
from pipeline.run.stages.offsets import replay_offsets
from pipeline.run.stages.producers import replay_producers
from pipeline.run.stages.replicas import compare_replicas
from pipeline.run.stages.spark_jobs import write_spark_jobs
from pipeline.run.stages.streams import check_streams_state
from pipeline.run.stages.truncations import find_truncations
from pipeline.silver.offsets.offset_summary import OFFSETS
from pipeline.silver.producers.partition_summary import PARTITION_TXNS
from pipeline.silver.summaries import summarise
from pipeline.storage.arrow import build_arrow_schema
from pipeline.storage.tables import queries
from pipeline.storage.tables.run_tables import RunTables
from tests.support.counts import IS_LARGE
from tests.support.scratch_output import ScratchOutput
from tests.support.shared_frames import share_jobs
from tests.support.shared_spark import Asker, get_spark

STAGES = (
    write_replicas,
    find_truncations,
    write_cluster_tables,
    replay_offsets,
    replay_coordinators,
    replay_producers,
    compare_replicas,
    lambda run: write_ledger(run, lambda _: None),
    check_streams_state,
    write_spark_jobs,
    check_deliveries,
)
"""The stages that write the silver tables."""
SUMMARIES = {summary.table.summarises: summary for summary in (PARTITION_TXNS, OFFSETS, INPUTS)}
_is_in_stage = ContextVar("is_in_stage", default=False)


class Tables(Asker):
    """The rows of one audit's tables, by name."""

    def __init__(self, output=None):
        super().__init__()
        self.output = output or ScratchOutput()
        self.stored = RunTables(self.output.path, f"run-{self.serial}", is_being_written=True)
        self.run, self.rows, self._answers, self._finished_stages = None, {}, {}, set()
        self.turn = self._detector_number = 0
        self._stage_number = len(STAGES)

    @property
    def progress(self):
        return self.turn, self._detector_number, self._stage_number if self.run else -1

    def map_detectors(self, function, detectors):
        """Does what `map` does, so that all audits finish a detector before any begins the next."""
        for detector in detectors:
            self._detector_number = DETECTORS.index(detector)
            yield function(detector)

    def __getitem__(self, name):
        if name not in self.rows:
            table = queries.TABLES[name]
            self._run_stages_until(table)
            self.rows[name] = self.stored.read(table)
        return self.rows[name]

    def _run_stages_until(self, table):
        stages = (stage for stage in STAGES if stage not in self._finished_stages)
        while not self.output.has_table(table, self.stored.run_id):
            assert not _is_in_stage.get(), f"a stage reads {table.name} before it is written"
            stage = next(stages, None)
            assert stage, f"no stage in STAGES writes {table.name}"
            self._run_stage(stage)

    def _run_stage(self, stage):
        self.number_ids(replica.replica_id for replica in self.run.replicas)
        token, self._stage_number = _is_in_stage.set(True), STAGES.index(stage)
        try:
            # The rows of these stages name no copy.
            if stage in (find_truncations, *STAGES[STAGES.index(check_streams_state) :]):
                stage(self.run)
            else:
                with share_jobs(self) as session:
                    stage(self.run._replace(spark=session))
        finally:
            _is_in_stage.reset(token)
            self._stage_number = len(STAGES)
        self._finished_stages.add(stage)

    def read_span(self, name, span):
        """Returns the rows of a table, which may include those of earlier nights."""
        rows = self[name]
        if span is Span.RUN or not (self.run and self.run.night):
            return rows
        return self.stored.scan(queries.TABLES[name], span).read()

    def select(self, query, /, **arguments):
        """Does what `RunQueries.select` does."""
        arguments = queries.freeze_arguments(query, arguments)
        if queries.lacks_rows(
            query, arguments, lambda table: len(self.read_span(table.name, query.span)) > 0
        ):
            return iter(())
        return queries.iterate_rows(query, self._fetch(query, arguments))

    def _fetch(self, query, arguments):
        key = query, *sorted(arguments.items())
        if key not in self._answers:
            values = {name: value for name, value in arguments.items() if name not in query.inputs}
            tables = {name: self.read_span(name, query.span) for name in sorted(query.table_names)}
            # A query gets only these rows from an object store. Views that differ by query are slower.
            if IS_LARGE and query.is_by_replica:
                ids = pa.array(list(queries._list_replica_ids(query, arguments)), pa.int64())
                for name, rows in tables.items():
                    if "replica_id" in rows.column_names:
                        tables[name] = rows.filter(pc.is_in(rows["replica_id"], ids))
            for name, source in query.sources.items():
                tables[name] = self._fetch(source, {key: arguments[key] for key in source.inputs})
            self._answers[key] = self.ask(
                (query, *sorted(values.items())),
                tables,
                {name: (arguments[name], ddl) for name, ddl in query.inputs.items()},
                lambda views, inputs: queries.fetch_rows(
                    get_spark(), query, views, values | inputs
                ),
                is_shared=not {"copy", "replica_id"}.isdisjoint(query.columns),
            )
        return self._answers[key]

    def put_rows(self, table, rows):
        """Sets the rows that queries see. No stage reads them."""
        self.rows[table.name] = pa.Table.from_pylist(list(rows), build_arrow_schema(table))
        if summary := SUMMARIES.get(table):
            self.rows[summary.table.name] = pa.table(summarise(self.rows[table.name], summary))

    def read(self, table, columns, only=None):
        rows = self[table.name]
        for name, values in (only or {}).items():
            rows = rows.filter(pc.is_in(rows[name], pa.array(list(values), rows[name].type)))
        return rows.select(list(columns))
