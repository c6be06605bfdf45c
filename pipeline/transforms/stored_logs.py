"""Reads the bronze tables of a stored run, so that it offers the same DataFrames as `read_logs`."""

from collections.abc import Collection, Sequence
from operator import attrgetter

from pyspark.sql import DataFrame, SparkSession

from pipeline.bronze.coverage.certainty_limits import CHANGED_TEXTS
from pipeline.bronze.coverage.doubts import Doubt, read_doubts
from pipeline.bronze.coverage.files.segments import Segment
from pipeline.bronze.coverage.replicas.replica_facts import ReplicaFacts
from pipeline.bronze.ingest.segment_stats import resolve_overlaps
from pipeline.model.keys import PartitionKey
from pipeline.model.query import Select
from pipeline.model.summary import parse_summary
from pipeline.run.steps import handover
from pipeline.silver import views
from pipeline.silver.facts import Facts
from pipeline.silver.producers.sequence_events import OVERLAPS
from pipeline.storage.tables import stored
from pipeline.storage.tables.run_tables import RunTables
from pipeline.storage.tables.spark_reader import make_local_frame
from pipeline.transforms import gaps
from pipeline.transforms.log_files import list_unstored_flaws, make_unreadable_frame
from pipeline.transforms.logs import CHOSEN, list_chosen
from schemas import bronze, gold, silver
from schemas.table import Table


class StoredRunLogs:
    """The `LogSource` of a stored run. That of an incremental audit includes its earlier nights."""

    def __init__(self, spark: SparkSession, tables: RunTables) -> None:
        self.spark = spark
        self._tables = tables
        rows = tables.read(silver.REPLICA).to_pylist()
        self._replicas = list(map(ReplicaFacts.from_row, rows))
        self._ingest = handover.find_ingest(tables.output, tables.run_id)
        state = self._ingest.state if self._ingest else None
        self._flaws = list_unstored_flaws(state.plan, state.ingested) if state else []
        reasons = tables.read(bronze.UNREADABLE, ["reason"])["reason"].to_pylist()
        reasons += [flaw["reason"] for flaw in self._flaws]
        self._is_edited = any(reason in CHANGED_TEXTS for reason in reasons)
        self._keep_from = _find_overlaps(tables)

    def list_partitions(self) -> list[PartitionKey]:
        """See `LogSource`."""
        return [replica.key for replica in self._replicas]

    def list_replicas(self) -> Sequence[ReplicaFacts]:
        """See `LogSource`."""
        return self._replicas

    def find_cut_replicas(self) -> set[int]:
        """See `LogSource`. Only the run's folder in `steps` has the checkpoints and the names of the files."""
        if self._ingest is None:
            return set()
        state = self._ingest.state
        return gaps.find_cut_replicas(state.plan, state.ingested.segments)

    def list_gaps(self) -> list[Doubt]:
        """See `LogSource`."""
        (run,) = stored.read_small_table(gold.RUN, self._tables.output, self._tables.run_id)
        doubts = read_doubts(parse_summary(run["summary"]))
        doubts = [doubt for doubt in doubts if doubt.kind in gaps.GAP_KINDS]
        copies = {replica.copy for replica in self._replicas}
        return doubts + gaps.list_absent_coordinators(
            copies,
            self._replicas,
            doubts,
            lambda: self.read_chosen(bronze.BATCH, ["is_transactional"]),
        )

    def read(self, table: Table) -> DataFrame:
        """See `LogSource`."""
        rows = views.view(self.spark, table, self._tables)
        if self._keep_from and "base_offset" in table.names:
            overlaps = make_local_frame(self.spark, list(self._keep_from.items()), OVERLAPS)
            rows = rows.join(overlaps.hint("broadcast"), "segment_id", "left")
            rows = rows.where("keep_from IS NULL OR base_offset >= keep_from")
        return rows.select(*table.names)

    def read_chosen(self, table: Table, names: Collection[str]) -> DataFrame:
        """See `LogSource`. Spark itself leaves out the columns that a query does not need."""
        chosen = list_chosen(self._replicas, is_edited=self._is_edited)
        logs = make_local_frame(self.spark, chosen, CHOSEN)
        return self.read(table).join(logs.hint("broadcast"), "replica_id")

    def read_unreadable(self) -> DataFrame:
        """See `LogSource`."""
        flaws = make_unreadable_frame(self.spark, self._flaws)
        return self.read(bronze.UNREADABLE).union(flaws)

    def measure(self, select: Select) -> Facts | None:
        """See `LogSource`. The coverage of a later night includes rows that the output may no longer hold."""
        if self._ingest is None:
            return None
        state, config = self._ingest
        is_continued = state.night is not None and state.night.previous_run_id is not None
        return None if is_continued else state.to_facts(config, select)


def _find_overlaps(tables: RunTables) -> dict[int, int]:
    """Returns the first offset that counts, for each segment that overlaps the one before it."""
    rows = tables.read(bronze.SEGMENT).to_pylist()
    segments = sorted(
        (Segment(**row) for row in rows), key=attrgetter("replica_id", "base_offset", "file")
    )
    superseded = {segment.segment_id for segment in segments if segment.is_superseded}
    return resolve_overlaps(segments, superseded)[1]
