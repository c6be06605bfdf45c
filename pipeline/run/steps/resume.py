"""Makes an `ActiveRun` of what an earlier step stored, and the stored state of a `ActiveRun`."""

from dataclasses import replace

from pipeline.model.memo import Memo
from pipeline.run.start import check_same_cluster, withdraw_result
from pipeline.run.steps import handover
from pipeline.run.steps.handover import StepRecord
from pipeline.run.steps.run_state import RunState
from pipeline.run.steps.second_read import find_lost_logs, hide_payloads
from pipeline.run.steps.step import AuditStep
from pipeline.run.verdict.selection import check_topics
from pipeline.settings.sections import Selection
from pipeline.silver.run import ActiveRun
from pipeline.storage.tables.run_tables import RunTables


def extract_state(run: ActiveRun) -> RunState:
    """Returns what a later step cannot get from the tables."""
    return RunState(
        plan=run.plan,
        ingested=run.ingested,
        replicas=run.replicas,
        coverage=run.coverage,
        newest=run.newest,
        counts=run.counts,
        copy_started_ms=run.config.copy_started_ms,
        night=run.night,
    )


def resume_run(step: AuditStep, earlier: StepRecord) -> tuple[ActiveRun, StepRecord]:
    """Returns the run of an earlier step, and its record with the logs that this step cannot read again.

    Raises:
        UsageError: A rule of the gate names no topic of the run, or another cluster has taken the output meanwhile.
    """
    config = step.config
    origin = earlier.origin
    step.begin_stage(f"continuing run {origin.run_id}")
    state = handover.read_state(config.output, origin.run_id)
    if state.plan.replicas:
        check_same_cluster(step.history, state.plan.cluster_id)
    if not config.redact:  # A rule may name a topic that has a pseudonym in the plan.
        check_topics(Selection(), config.gate, {replica.topic for replica in state.plan.replicas})
    tables = RunTables(config.output, origin.run_id, is_being_written=True)
    run = ActiveRun(
        spark=step.spark,
        plan=state.plan,
        ingested=state.ingested,
        tables=tables,
        config=config.model_copy(update={"copy_started_ms": state.copy_started_ms}),
        replicas=state.replicas,
        coverage=state.coverage,
        newest=state.newest,
        counts=state.counts,
        select=step.open_queries(tables),
        earlier_runs=step.list_earlier_runs(origin),
        replaced_run=step.find_replaced_run(origin),
        night=state.night,
        cuts=step.cuts,
        memo=Memo(),
    )
    if config.stage == "replay":
        handover.forget_replay(config.output, origin.run_id)
        origin = replace(origin, lost_for_deep=find_lost_logs(run, ["*"] if config.deep else []))
    else:
        origin = replace(origin, lost_for_rules=find_lost_logs(run, config.gate.records.topics))
    withdraw_result(step, origin)
    return hide_payloads(run, origin.lost_for_deep), replace(earlier, origin=origin)
