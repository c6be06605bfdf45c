"""Starts a run: finds its input, replaces names with pseudonyms, and gives the run its name."""

import math
from dataclasses import replace
from typing import Any, NamedTuple

from pipeline.bronze.coverage.fetches.fetched_copies import list_notes
from pipeline.bronze.ingest import redaction
from pipeline.bronze.inputs.plan import UNKNOWN_CLUSTER, Plan, build_plan
from pipeline.bronze.inputs.state_dirs import read_state_dirs
from pipeline.model.errors import UnknownCluster, UsageError
from pipeline.model.summary import parse_summary
from pipeline.replay.pseudonyms import Pseudonyms
from pipeline.run import expiry
from pipeline.run.nights.replaced_reads import note_replaced_night
from pipeline.run.run_folders import check_run_name
from pipeline.run.run_name import run_name
from pipeline.run.steps import handover
from pipeline.run.steps.handover import Origin
from pipeline.run.steps.step import AuditStep
from pipeline.run.stored_proofs import list_wrongly_served
from pipeline.run.topic_scope import adopt_scope, recall_hidden_owners
from pipeline.run.verdict.selection import check_topics, select_unverified
from pipeline.settings.config import Config
from pipeline.storage import unfinished


class StartedRun(NamedTuple):
    """What the ingest needs. With `redact`, the settings and the plan already hold the pseudonyms of `names`."""

    origin: Origin
    config: Config
    plan: Plan
    names: Pseudonyms | None


def start_run(step: AuditStep) -> StartedRun:
    """Does everything that comes before the first table is written.

    Raises:
        UsageError: The input cannot be used, or the output belongs to another cluster.
    """
    config = step.config
    # The stores come first, so that they are older than the logs which a running cluster gives.
    stores = read_state_dirs(config.state_dirs)
    plan = _find_input(step)
    config = adopt_scope(config, plan)
    plan = replace(filter_plan_by_topics(plan, config), stores=stores)
    redacting = redaction.prepare_redaction(config, plan)
    settings_hash = redaction.hash_settings(config, redacting, plan)
    if redacting is not None:
        config = redaction.redact_settings(config, redacting.names, plan)
        stores = tuple(store.redact(redacting.names) for store in stores)
        plan = replace(redaction.redact_plan(plan, redacting.names), stores=stores)
    plan = recall_hidden_owners(plan, step.history)
    if plan.replicas:
        check_same_cluster(step.history, plan.cluster_id)
        if config.publish and plan.cluster_id == UNKNOWN_CLUSTER:
            raise UnknownCluster
    run_id = config.run_id or run_name(plan, config)
    check_run_name(config.output, run_id)
    redaction.claim(config.output, config.redact)
    origin = Origin(
        run_id=run_id,
        input_fingerprint=plan.fingerprint(),
        settings_hash=settings_hash,
        redaction=redacting and redacting.summarise(),
    )
    size = sum(file.size for file in plan.files)
    step.begin_stage(f"reading {len(plan.files)} files, {math.ceil(size / 2**20)} MiB", size)
    note_replaced_night(config.output, step.history, origin)
    handover.forget_ingest(config.output, origin.run_id)
    withdraw_result(step, origin)
    if config.incremental and config.stage == "audit":  # A later step may still change `keep_runs`.
        keep_runs = expiry.count_kept_runs(config)
        expiring = expiry.withdraw_expiring_runs(config.output, origin.run_id, keep_runs)
        step.history = [row for row in step.history if row["run_id"] not in expiring]
    return StartedRun(origin, config, plan, redacting and redacting.names)


def withdraw_result(step: AuditStep, origin: Origin) -> None:
    """Makes sure that nobody takes an earlier result of the run for that of the tables which are about to be written.

    The output counts as unfinished until a step reaches a verdict, so that `gate` does not pass on an older run.
    Such a step replaces the result. Any other step removes it, unless the run was completed from the same input and
    settings.
    """
    output = step.config.output
    run_id = origin.run_id
    if step.config.stage in ("detect", "audit"):
        unfinished.mark(output, run_id)
        return
    for row in step.history:
        if row["run_id"] == run_id:
            summary = parse_summary(row["summary"])
            is_same_input = summary["input"]["fingerprint"] == origin.input_fingerprint
            if is_same_input and summary["configuration"] == origin.settings_hash:
                return
    unfinished.mark(output, run_id)
    expiry.remove_results(output, run_id)


def _find_input(step: AuditStep) -> Plan:
    """Lists the files of a copy. A running cluster is fetched first."""
    config = step.config
    if config.cluster.bootstrap_server is None:
        step.begin_stage("finding files")
        return build_plan(config.inputs, cluster_id=config.cluster_id)

    from pipeline.bronze.cluster.fetch import (
        again as fetch_again,  # Kafka's protocol is slow to import.
    )
    from pipeline.bronze.cluster.fetch import audit_input as fetch_input

    check_same_cluster(step.history, fetch_input.check_cluster(config))
    redaction.claim(config.output, config.redact)
    faulty_logs = {
        fetch_again.FaultyLog(records.topic, records.topic_id, records.partition)
        for records in list_wrongly_served(config.output, step.history)
    }
    fetching = fetch_input.fetch_input(config, step.begin_stage, faulty_logs)
    return step.cleanup.enter_context(fetching)


def filter_plan_by_topics(plan: Plan, config: Config) -> Plan:
    """`--topics` leaves out user partitions, and `--scope topics` the internal ones.

    Raises:
        UsageError: See `pipeline.run.verdict.selection.check_topics`.
    """
    refused = {failure.topic for notes in list_notes(plan) for failure in notes.failures}
    topics = {replica.topic for replica in plan.replicas} | refused
    check_topics(select_unverified(config, plan), config.gate, topics)
    files = tuple(file for file in plan.files if config.reads_topic(file.topic))
    return replace(plan, files=files)


def check_same_cluster(history: list[dict[str, Any]], cluster_id: str) -> None:
    """Refuses an input of another cluster. Runs without a cluster id, such as pasted texts, bind no output.

    Raises:
        UsageError: The output is of another cluster.
    """
    cluster_ids = {row["cluster_id"] for row in history} - {UNKNOWN_CLUSTER}
    if cluster_ids and cluster_id not in cluster_ids:
        raise UsageError(
            f"the output holds runs of cluster {sorted(cluster_ids)[0]}, but the input is from cluster "
            f"{cluster_id}. Use another --output, because each cluster needs its own"
        )
