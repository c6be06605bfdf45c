"""Works out how far each replica was read, and which replica of each partition is replayed.

It reads the segments of the ingest, the times in `bronze.txn_state`, and `silver.replica` of earlier runs. It writes
`silver.replica`. The result has only one row for each replica, so the driver keeps it.

`pipeline/bronze/coverage/replicas/replica_facts.py` chooses the replicas, and `pipeline/bronze/coverage/read_ranges.py`
says how far each was read. The next stages are `coordinators.py` and `offsets.py`.
"""

from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial
from typing import Any

from pyspark.sql import SparkSession

from pipeline.bronze.coverage import read_ranges
from pipeline.bronze.coverage.coordinator_times import read_coordinator_times
from pipeline.bronze.coverage.copy_clock import date_copy
from pipeline.bronze.coverage.fetches.visits import find_visits
from pipeline.bronze.coverage.files.clean_stops import verify_clean_stops
from pipeline.bronze.coverage.files.segments import sum_digests
from pipeline.bronze.coverage.nights.continuation import (
    Past,
    encode_coordinator,
    extend_activities,
    extend_history,
)
from pipeline.bronze.coverage.nights.earlier_copies import CopyEnds, read_stored_ends
from pipeline.bronze.coverage.replicas.absent_coordinators import mark_absent_coordinators
from pipeline.bronze.coverage.replicas.replica_facts import (
    ReplicaFacts,
    describe_replicas,
    set_current,
    set_frontiers,
)
from pipeline.bronze.ingest.bronze import Ingested
from pipeline.bronze.inputs.plan import Plan
from pipeline.model.memo import Memo
from pipeline.model.query import Select
from pipeline.model.text import sanitise
from pipeline.run.nights.night import NightReader
from pipeline.run.nights.previous_night import can_continue
from pipeline.run.start import StartedRun
from pipeline.run.steps.run_state import RunState
from pipeline.run.steps.step import AuditStep
from pipeline.settings.config import Config
from pipeline.silver.broker_versions import set_abort_scan
from pipeline.silver.run import ActiveRun
from pipeline.spark.tuning import BYTES_PER_LOG, tune_session
from pipeline.storage.tables.history import Progress
from pipeline.storage.tables.run_tables import RunTables
from schemas import silver
from schemas.codes import TXN_TOPIC
from schemas.nights import PROGRESS

_NO_PAST = Past()


def find_coverage(
    step: AuditStep, started: StartedRun, ingested: Ingested, reader: NightReader | None
) -> ActiveRun:
    """Measures the coverage of a new run, together with what its earlier nights know."""
    step.begin_stage("finding how far each log was read")
    # The size of a night or a fetch is known only now.
    if reader or step.config.cluster.bootstrap_server:
        log_count = len({(log.topic, log.partition) for log in started.plan.replicas})
        input_bytes = ingested.count_read_bytes() + log_count * BYTES_PER_LOG
        step.cleanup.enter_context(tune_session(step.spark, input_bytes))
    tables = RunTables(started.config.output, started.origin.run_id, is_being_written=True)
    run = measure_coverage(
        step.spark,
        started.plan,
        ingested,
        started.config,
        tables=tables,
        select=step.open_queries(tables),
        earlier_runs=step.list_earlier_runs(started.origin),
        past=reader.describe_past() if reader else _NO_PAST,
        described=reader.replicas if reader else None,
    )._replace(cuts=step.cuts, replaced_run=step.find_replaced_run(started.origin))
    return run._replace(night=reader.describe_night(run.config.copy_started_ms)) if reader else run


def measure_coverage(
    spark: SparkSession,
    plan: Plan,
    ingested: Ingested,
    config: Config,
    *,
    tables: RunTables,
    select: Select,
    earlier_runs: Sequence[dict[str, Any]] = (),
    past: Past = _NO_PAST,
    described: list[ReplicaFacts] | None = None,
) -> ActiveRun:
    """Returns the run as all later stages need it. `past` is what earlier incremental audits know of the logs."""
    read_earlier_ends = partial(
        read_stored_ends,
        lambda run_id: tables.open_other(run_id).read(silver.REPLICA).to_pylist(),
        # In a few quiet topics, the newest time of a broker can be much older than the copy.
        () if config.is_topic_scope else earlier_runs,
    )
    state = measure_logs(
        plan,
        ingested,
        config,
        select=select,
        read_earlier_ends=read_earlier_ends,
        past=past,
        described=described,
    )
    return ActiveRun(
        spark=spark,
        plan=state.plan,
        ingested=ingested,
        tables=tables,
        config=config.model_copy(update={"copy_started_ms": state.copy_started_ms}),
        replicas=state.replicas,
        coverage=state.coverage,
        newest=state.newest,
        counts=state.counts,
        select=select,
        earlier_runs=earlier_runs,
        memo=Memo(),
    )


def measure_logs(
    plan: Plan,
    ingested: Ingested,
    config: Config,
    *,
    select: Select,
    read_earlier_ends: Callable[[list[ReplicaFacts]], Sequence[CopyEnds]] = lambda _: (),
    past: Past = _NO_PAST,
    described: list[ReplicaFacts] | None = None,
) -> RunState:
    """Returns the replicas, and how far each was read. This needs no output, so `read_logs` uses it too.

    `described` is the result of `describe_replicas` for this plan and this ingest, if the caller has it.
    """
    given_plan = plan
    if ingested.text_flaws:
        plan = replace(plan, unread=plan.unread + ingested.text_flaws)
    plan = verify_clean_stops(plan, ingested.segments)
    if described is None or plan is not given_plan:
        described = describe_replicas(plan, ingested.segments, ingested.unreadable)
    replicas = [extend_history(replica, past) for replica in described]
    if config.copy_started_ms is None:
        started_ms = date_copy(plan, replicas)
        config = config.model_copy(update={"copy_started_ms": started_ms})
    counts = {
        copy: read_ranges.count_partitions(
            plan, copy, TXN_TOPIC, config.transaction_state_partitions
        )
        for copy in {replica.copy for replica in replicas}
    }
    starts = _list_history_starts([log for log in replicas if log.topic == TXN_TOPIC], ingested)
    newest, first, longest_ms = read_coordinator_times(select, starts)
    newest = extend_activities(newest, replicas, past)
    longest_ms = max(longest_ms, past.longest_timeout_ms)
    if config.is_topic_scope:
        longest_ms = max(
            [longest_ms, *(row.longest_timeout_ms for row in find_visits(plan).values())]
        )
    replicas = set_frontiers(replicas, first)
    before = read_earlier_ends(replicas)
    coverage = read_ranges.compute_coverage(
        plan, replicas, newest, counts, config, longest_ms, before, unreadable=ingested.unreadable
    )
    logged = {copy for copy, log in plan.histories.items() if log.count_partitions(TXN_TOPIC)}
    unproven = {
        replica.replica_id: replica.copy
        for replica in replicas
        if read_ranges.is_unproven(counts.get(replica.copy), config)
        and replica.copy not in logged
        and coverage.everything[replica.copy].is_read
    }
    coverage = mark_absent_coordinators(coverage, select, unproven, past)
    state = RunState(
        plan=plan,
        ingested=ingested,
        replicas=set_current(replicas, coverage),
        coverage=coverage,
        newest=newest,
        counts=counts,
        copy_started_ms=config.copy_started_ms,
    )
    return state._replace(coverage=set_abort_scan(state.to_facts(config, select)))


def _list_history_starts(logs: list[ReplicaFacts], ingested: Ingested) -> dict[int, int | None]:
    """Returns the `starts` of `read_coordinator_times`. A follower with the batches of its leader adds nothing."""
    digests = sum_digests(ingested.segments)
    replayed = {digests[log.replica_id] for log in logs if log.is_replayed}
    return {
        log.replica_id: log.history_start_offset if log.is_replayed else None
        for log in logs
        if log.is_replayed or digests[log.replica_id] not in replayed
    }


def write_replicas(run: ActiveRun) -> None:
    """Writes `silver.replica` and `silver.progress`, which the replays read."""
    run.write_rows(list_replica_rows(run), silver.REPLICA)
    for table in run.list_state_tables(PROGRESS):
        run.write_rows(_list_progress(run), table)


def _list_progress(run: ActiveRun) -> list[Progress]:
    """An input with several copies, or without the brokers' own files, leaves nothing to continue from."""
    if (night := run.night) is None or not can_continue(run.plan):
        return []
    return [
        Progress(
            topic=replica.topic,
            partition=replica.partition,
            topic_id=replica.topic_id,
            replica_id=replica.replica_id,
            previous_run_id=None if log.reason else log.earlier_run_id,
            full_read_reason=log.reason and log.reason.value,
            start_offset=log.start_offset,
            end_offset=replica.log_end_offset,
            leader_epoch=replica.max_leader_epoch,
            unbroken_offset=replica.unbroken_offset,
            flushed_offset=log.flushed_offset,
            coordinator=encode_coordinator(replica, run.newest.get(replica.replica_id, {}))
            if replica.topic == TXN_TOPIC
            else None,
            end_ms=replica.read_until_ms or night.as_of_ms,
            earlier_run_id=log.earlier_run_id if log.reason else None,
            earlier_offset=log.earlier_offset,
        )
        for replica in run.replicas
        if (log := night.logs.get(replica.replica_id))
    ]


def list_replica_rows(run: ActiveRun) -> list[tuple[object, ...]]:
    """Returns `silver.replica`. Folder names are sanitised only here, because the facts use them as keys."""
    logs = run.to_facts().copied_logs
    rows = []
    for replica in run.replicas:
        log = logs[replica.replica_id]
        row = replica.to_row()
        row["log_dir"] = sanitise(replica.log_dir)
        row["deleted_below_offset"] = log.deleted_below
        row["copied_from_offset"] = log.copied_from
        rows.append(tuple(row[column.name] for column in silver.REPLICA.columns))
    return rows
