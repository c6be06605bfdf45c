"""Collects the parts of a run's summary that do not depend on the verdict."""

import sys
from collections.abc import Sequence

from pipeline.applications.by_count import declared_application
from pipeline.bronze.coverage.doubts import store_doubts
from pipeline.bronze.coverage.nights.night import Night
from pipeline.bronze.coverage.nights.night_report import list_night_doubts, summarise_full_reads
from pipeline.bronze.coverage.report import add_lost_brokers, summarise_coverage
from pipeline.gold.registry import extents
from pipeline.gold.registry.limits import count_limits
from pipeline.model.credentials import sanitise_command_line
from pipeline.model.finding import Finding
from pipeline.model.summary import NightFacts, RunFacts
from pipeline.model.version import VERSION
from pipeline.replay.known_defects import list_broker_defects
from pipeline.run.nights.accepted_gaps import list_accepted_gaps
from pipeline.run.nights.last_reads import find_last_reads, summarise_unread
from pipeline.run.steps.handover import Origin
from pipeline.run.steps.second_read import list_lost_logs
from pipeline.run.topic_scope import list_hidden_owners
from pipeline.silver.producers.sequence_events import count_irregular_txns
from pipeline.silver.run import ActiveRun
from pipeline.storage.tables.history import count_rows


def describe_run(
    run: ActiveRun,
    origin: Origin,
    unmet_needs: dict[str, str | None],
    findings: Sequence[Finding] = (),
) -> RunFacts:
    """Says what the run read and what it could check. `unmet_needs` says why each detector did not run, if so."""
    facts = run.to_facts()
    topics = run.config.selection.topics
    night = _describe_night(run, run.night) if run.night else None
    doubts = [*list_lost_logs(run, origin), *extents.list_doubts(facts, findings)]
    if run.night and night:
        irregular = count_irregular_txns(facts)
        doubts += list_night_doubts(run.night, run.replicas, irregular, night["accepted_gaps"])
    stored_doubts = store_doubts(doubts)
    states = extents.describe_detectors(facts, unmet_needs)
    described: RunFacts = {
        "run_id": run.run_id,
        "version": VERSION,
        "cluster_id": run.plan.cluster_id,
        "audit_scope": run.config.scope,
        "doubts": stored_doubts["doubts"],
        "could_not_judge": stored_doubts["could_not_judge"],
        "detectors": {code: state.text for code, state in states.items()},
        "detector_extents": {code: state.extent.value for code, state in states.items()},
        "unmet_needs": {code: reason for code, reason in unmet_needs.items() if reason},
        "coverage": add_lost_brokers(summarise_coverage(facts), run.plan, run.earlier_runs),
        "not_checked": count_limits(facts, findings),
        "configuration": origin.settings_hash,
        "application_pattern": run.config.health.application_pattern,
        "input": {
            "paths": list(run.plan.roots),
            "working_folder": run.plan.working_folder,
            "bytes": list(run.plan.input_bytes),
            "fingerprint": origin.input_fingerprint,
            "only_some_topics": topics is not None or run.config.is_topic_scope,
            "topics": topics,
        },
        "previous_run": run.earlier_runs[-1]["run_id"] if run.earlier_runs else None,
        "command_line": sanitise_command_line(sys.argv[1:], is_private=run.config.redact),
    }
    if run.config.is_topic_scope:
        described["scope_topics"] = sorted({log.topic for log in run.replicas})
        described["hidden_owners"] = list_hidden_owners(run.plan)
    if run.plan.is_redpanda:
        described["is_redpanda"] = True
    if declared := run.config.applications:
        described["declared_applications"] = [entry.model_dump(mode="json") for entry in declared]
    if release := run.config.kafka_version:
        described["kafka_version"] = release
        described["known_defects"] = list_broker_defects(release)
    if night is not None:
        if not unmet_needs.get(declared_application.CODE):
            night["counted_stretches"] = declared_application.list_new_results(facts)
        described["night"] = night
    if origin.redaction is not None:
        described["redaction"] = origin.redaction
    return described


def _describe_night(run: ActiveRun, night: Night) -> NightFacts:
    reads = find_last_reads(run.output, run.earlier_runs)
    present = {(replica.topic, replica.partition) for replica in run.replicas}
    segments = [segment for segment in run.ingested.segments if segment.replica_id in night.logs]
    return {
        "continued_from": night.previous_run_id,
        "continued_partitions": len(night.list_continued()),
        "full_reads": summarise_full_reads(night, run.replicas),
        "new_batches": sum(
            segment.batch_count - segment.earlier_batch_count for segment in segments
        ),
        "new_bytes": run.ingested.count_read_bytes(),
        "settings_hash": night.settings_hash,
        "as_of_ms": night.as_of_ms,
        "horizon_ms": night.horizon_ms,
        "longest_timeout_ms": run.coverage.tolerances.transaction_max_timeout_ms,
        "lacks_coordinator": any(
            log.is_proven_incomplete for log in run.coverage.everything.values()
        ),
        "rows": count_rows(run.output)[run.run_id],
        "unread": list(summarise_unread(reads, present, night.as_of_ms)),
        "accepted_gaps": list(list_accepted_gaps(run.to_facts(), run.tables, night)),
        "settled_ms": run.to_facts().settled_ms,
        "waiting_nights": night.waiting_nights,
    }
