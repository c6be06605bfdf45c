"""Builds silver: replays producers, coordinators and committed offsets from the bronze of one run."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from pyspark.sql import SparkSession

from pipeline.coverage import read_ranges
from pipeline.coverage.absent_coordinators import mark_absent_coordinators
from pipeline.coverage.clean_stops import verify_clean_stops
from pipeline.coverage.coordinator_times import read_coordinator_times
from pipeline.coverage.earlier_copies import read_stored_ends
from pipeline.coverage.replica_facts import collect_replica_facts, set_current, set_frontiers
from pipeline.ingest import bronze
from pipeline.ingest.bronze import Ingested
from pipeline.inputs.manifest import find_copy_started_ms
from pipeline.inputs.plan import Plan
from pipeline.model.query import Select
from pipeline.model.text import sanitise
from pipeline.settings.config import Config
from pipeline.silver import (
    coordinator_rows,
    offset_rows,
    partitions,
    replica_comparison,
)
from pipeline.silver.broker_versions import set_abort_scan
from pipeline.silver.cluster_tables import write_cluster_tables
from pipeline.silver.content_repeats import write_repeats
from pipeline.silver.run import Run
from pipeline.silver.sequence_events import write_events
from pipeline.silver.sorted_replay import write_replay
from pipeline.silver.views import DERIVED
from pipeline.storage import stored, tables
from pipeline.storage.arrow_batches import limit_batch_bytes
from pipeline.wire.altered import ALTERED
from pipeline.wire.batch import NOT_JUDGED, is_damage, is_read_failure
from schemas import silver
from schemas.codes import TXN_TOPIC
from schemas.table import Table


def prepare_run(
    spark: SparkSession,
    plan: Plan,
    ingested: Ingested,
    config: Config,
    run_id: str,
    select: Select,
    earlier: Sequence[dict[str, Any]] = (),
) -> Run:
    """Computes replica facts and coverage from the segments and the times of the coordinators' records.

    `earlier` holds the rows of `gold.run` of completed runs that name topics as this one does, oldest first.
    """
    output = config.output
    if config.copy_started_ms is None:
        started_ms = find_copy_started_ms(log_dir.manifest for log_dir in plan.log_dirs)
        config = config.model_copy(update={"copy_started_ms": started_ms})
    plan = verify_clean_stops(plan, ingested.segments)
    damaged = {
        row.replica_id
        for row in ingested.unreadable
        if not row.is_tail
        and not row.reason.startswith("sidecar")
        and (is_damage(row.reason) or is_read_failure(row.reason))
    }
    # What the audit itself lost of a log must not look like something that the broker lacks.
    unusable = {row.replica_id for row in ingested.unreadable if row.reason in (ALTERED, "io")}
    whole = [segment for segment in ingested.segments if segment.replica_id not in unusable]
    unread = {
        row.replica_id for row in ingested.unreadable if row.reason in (*NOT_JUDGED, "bad_record")
    }
    facts = [
        replica._replace(has_unread_records=replica.replica_id in unread)
        for replica in collect_replica_facts(plan, whole, damaged)
    ]
    counts = {
        copy: read_ranges.count_partitions(
            plan, copy, TXN_TOPIC, config.transaction_state_partitions
        )
        for copy in {replica.copy for replica in facts}
    }
    starts = {
        replica.replica_id: replica.history_start_offset
        for replica in facts
        if replica.is_replayed and replica.topic == TXN_TOPIC
    }
    newest, first, longest_ms = read_coordinator_times(select, starts)
    facts = set_frontiers(facts, first)
    before = read_stored_ends(output, earlier, facts)
    coverage = read_ranges.compute_coverage(plan, facts, newest, counts, config, longest_ms, before)
    logged = {copy for copy, log in plan.histories.items() if log.count_partitions(TXN_TOPIC)}
    unproven = {
        replica.replica_id: replica.copy
        for replica in facts
        if read_ranges.is_unproven(counts.get(replica.copy), config)
        and replica.copy not in logged
        and coverage.everything[replica.copy].is_read
    }
    coverage = mark_absent_coordinators(coverage, select, unproven)
    facts = set_current(facts, coverage)
    run = Run(
        spark,
        plan,
        ingested,
        output,
        run_id,
        config,
        facts,
        coverage,
        newest,
        counts,
        select,
    )
    return run._replace(coverage=set_abort_scan(run.to_facts()))


def build(run: Run, begin_stage: Callable[[str], None]) -> None:
    """Writes all silver tables of the run, and its segments. Independent writes overlap."""
    stored.replace_rows(list_replica_rows(run), silver.REPLICA, run.output, run.run_id)
    with ThreadPoolExecutor(3) as pool:
        background = [
            pool.submit(_write, run, silver.COMMITTED_OFFSET),
            pool.submit(bronze.write_segments, run.ingested, run.output, run.run_id),
            pool.submit(write_cluster_tables, run),
            pool.submit(replica_comparison.write_comparison, run),
        ]
        with limit_batch_bytes(run.spark):  # A record may list thousands of partitions.
            _write(run, silver.COORDINATOR)
        begin_stage("replaying producers and aligning markers")
        _write(run, silver.PARTITION_HISTORY)
        background += [pool.submit(_write_derived, run, table) for table in DERIVED]
        write_events(run)
        write_repeats(run)
        for future in background:
            future.result()


def _write(run: Run, table: Table) -> None:
    write_replay(run, table, PLANNERS[table](run))


def _write_derived(run: Run, table: Table) -> None:
    tables.replace(DERIVED[table](run.read(silver.PARTITION_TXN)), table, run.output, run.run_id)


def list_replica_rows(run: Run) -> list[tuple[object, ...]]:
    """Returns `silver.replica`. Folder names are sanitised only here, because the facts use them as keys."""
    count = len(silver.REPLICA.columns)
    return [replica._replace(log_dir=sanitise(replica.log_dir))[:count] for replica in run.facts]


PLANNERS = {
    silver.COORDINATOR: coordinator_rows.plan_replay,
    silver.PARTITION_HISTORY: partitions.plan_replay,
    silver.COMMITTED_OFFSET: offset_rows.plan_replay,
}
"""The tables that a stateful function makes from sorted rows."""
