"""An audit from beginning to end: Kafka's logs go in, and Delta tables and a verdict come out.

    logs -> `_ingest` -> bronze -> `_replay` -> silver -> `_detect` -> gold -> the verdict

Each stage is a module of `pipeline.run.stages`. The three steps hand their rows on as Delta tables, so a scheduler can
run them as separate jobs. The comment above each call names the tables that the stage reads and writes. An incremental
audit also reads a stage's own tables of the previous run.

Besides tables, a stage gets the `ActiveRun`: the Spark session, the settings, and how far each log was read.
`schemas/` declares the tables. `tests/run/stages/test_data_flow.py` holds the comments against a real audit.
"""

from pyspark.sql import SparkSession

from pipeline.applications.by_id.match.due.selection import check_conditions
from pipeline.bronze.ingest.shares import count_cores
from pipeline.model.version import VERSION
from pipeline.run.finish import finish_run, stop_early
from pipeline.run.stages.applications import write_ledger
from pipeline.run.stages.cluster import write_cluster_tables
from pipeline.run.stages.coordinators import replay_coordinators
from pipeline.run.stages.coverage import find_coverage, write_replicas
from pipeline.run.stages.delivery import check_deliveries
from pipeline.run.stages.findings import detect_findings, prepare_findings
from pipeline.run.stages.ingest import ingest_input
from pipeline.run.stages.offsets import replay_offsets
from pipeline.run.stages.producers import replay_producers
from pipeline.run.stages.replicas import compare_replicas
from pipeline.run.stages.spark_jobs import write_spark_jobs
from pipeline.run.stages.streams import check_streams_state
from pipeline.run.stages.truncations import find_truncations
from pipeline.run.stages.verdict import reach_verdict
from pipeline.run.start import start_run
from pipeline.run.steps.handover import StepRecord, write_ingest, write_record
from pipeline.run.steps.resume import extract_state, resume_run
from pipeline.run.steps.step import AuditStep, ReportProgress, ignore_progress, open_step
from pipeline.run.verdict.conclusion import AuditResult
from pipeline.settings.config import Config
from pipeline.silver.run import ActiveRun, HiddenNames
from pipeline.spark.databases import attach_databases
from pipeline.spark.tuning import tune_for_size
from pipeline.storage.tables.job_names import JobThreads

__all__ = ["VERSION", "AuditResult", "run"]

_STAGES_AT_ONCE = 4


def run(
    spark: SparkSession,
    config: Config,
    progress: ReportProgress = ignore_progress,
    earlier: StepRecord | None = None,
) -> AuditResult:
    """Audits the input up to `config.stage`. With the record of an `earlier` step, it continues that step's run.

    Raises:
        UsageError: The input cannot be used, or the output belongs to another cluster.
    """
    check_conditions(spark, config)
    if config.stage in ("detect", "audit"):
        attach_databases(spark, config.databases)
    with open_step(spark, config, progress) as step:
        current, record = _ingest(step) if earlier is None else resume_run(step, earlier)
        if config.stage == "ingest":
            return stop_early(current, record, step)
        _fit_session(current, step)
        if earlier is None or config.stage == "replay":
            _replay(current, step)
            record = write_record("replay", record, config.output)
        if config.stage == "replay":
            return stop_early(current, record, step)
        return _detect(current, record, step)


def _ingest(step: AuditStep) -> tuple[ActiveRun, StepRecord]:
    """Decodes the input into the bronze tables. Returns the run, and the record from which a later step continues."""
    started = start_run(step)

    # reads: the files of the input
    # writes: segment, entry
    # The column `kind` divides `entry` into batch, batch_summary, txn_state, offset_commit, group_metadata, sidecar
    # and unreadable.
    ingested, night_reader = ingest_input(step, started)

    # reads: txn_state, batch_summary, replica
    # writes: no table
    # It finds out how far each log was read. Without that, a missing marker or record would prove nothing.
    # The rows of `replica` are those of earlier runs.
    run = find_coverage(step, started, ingested, night_reader)

    if names := started.names:
        groups = {
            names.name(entry.group): entry.group for entry in step.config.pipelines if entry.group
        }
        run = run._replace(hidden_names=HiddenNames(names, groups))
    return run, write_ingest(started.origin, started.config, extract_state(run))


def _fit_session(run: ActiveRun, step: AuditStep) -> None:
    """Fits Spark's settings to the number of batches, which is known only after the ingest."""
    batch_count = sum(
        segment.batch_count - segment.earlier_batch_count for segment in run.ingested.segments
    )
    step.cleanup.enter_context(
        tune_for_size(run.spark, cores=count_cores(run.spark), batch_count=batch_count)
    )


def _replay(run: ActiveRun, step: AuditStep) -> None:
    """Replays the bronze tables into the silver tables.

    A stage that is given to the pool runs beside the following ones, so that Spark plans one while it runs another.
    """
    step.begin_stage("replaying coordinators and offsets")

    # reads: no table
    # writes: replica, progress
    write_replicas(run)

    with JobThreads(_STAGES_AT_ONCE) as pool:
        # reads: offset_commit, group_metadata, batch
        # writes: committed_offset, offset_summary, group_period, group_incident, group_state
        offsets = pool.submit(replay_offsets, run)

        # reads: batch, txn_state, offset_commit
        # writes: replica_comparison
        replicas = pool.submit(compare_replicas, run)

        # reads: batch, txn_state, offset_commit, group_metadata
        # writes: log_outline, truncation
        # It reads tables only if a log has lost what an earlier run had read.
        truncations = pool.submit(find_truncations, run)

        # reads: no table
        # writes: cluster_*, producer_id_block
        cluster = pool.submit(write_cluster_tables, run)

        # reads: txn_state
        # writes: coordinator_step, transaction, owner, coordinator_state
        replay_coordinators(run)

        # reads: transaction, coordinator_step, replica
        # writes: no table
        figures = pool.submit(prepare_findings, run)

        step.begin_stage("replaying producers and aligning markers")

        # reads: batch, batch_summary, sidecar, transaction, owner, replica
        # writes: partition_txn, transaction_partition, sequence_event, lso, producer_epoch, content_repeat,
        #     epoch_overlap, partition_summary, producer_state
        # Here a hang is decided (`partition_txn.judgement`), and a duplicate is found (`sequence_event.kind`).
        replay_producers(run)

        for stage in (offsets, replicas, truncations, cluster):
            stage.result()

        # The remaining silver tables are about applications.

        # reads: partition_txn, batch, owner, group_metadata, committed_offset
        # writes: changelog, state_store
        streams = pool.submit(check_streams_state, run)

        # reads: committed_offset, offset_summary, partition_txn, transaction_partition, batch, replica
        # writes: transaction_input, input_summary, transaction_output, transaction_ledger, group_topic
        write_ledger(run, step.begin_stage)

        streams.result()
        figures.result()


def _detect(run: ActiveRun, record: StepRecord, step: AuditStep) -> AuditResult:
    """Turns the silver tables into findings, and returns the verdict.

    The first two stages have work only if the settings declare a Spark job or a pipeline.
    """
    # reads: batch, and the checkpoints of the declared Spark jobs
    # writes: spark_job
    write_spark_jobs(run)

    # reads: any table, and the input and output of each declared pipeline
    # writes: delivery, delivery_range, delivery_output, dead_letter, group_position, missing_send
    check_deliveries(run, step.begin_stage)

    # reads: any table
    # writes: finding, affected_range, proof, metric, figure
    # This stage calls the detectors, which `pipeline/gold/registry/detectors.py` lists.
    detected = detect_findings(run, record.origin, step.begin_stage)

    step.begin_stage("judging")

    # reads: any table
    # writes: no table
    result = reach_verdict(run, record.origin, detected)

    # reads: any table
    # writes: history_part, run
    # It also writes the report, and the SQL of the history views.
    return finish_run(run, result, step)
