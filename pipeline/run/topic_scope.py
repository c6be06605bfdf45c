"""Fits a run to `--scope topics`, and remembers the open transactions whose owner is hidden."""

from collections.abc import Sequence
from dataclasses import replace
from typing import Any

from pipeline.bronze.coverage.fetches.fetched_copies import list_notes
from pipeline.bronze.coverage.fetches.visits import find_visits
from pipeline.bronze.inputs.inventory import LogDir, Plan
from pipeline.model.advice import Advice
from pipeline.model.errors import UsageError
from pipeline.model.finding import Finding
from pipeline.model.summary import parse_summary
from pipeline.replay.markers.outcome import RecordOutcome
from pipeline.settings.config import Config
from pipeline.wire.sidecars.visit_file import OpenTransaction
from schemas.gold import CURRENT

ASK_ADMINISTRATOR = (
    "Before you commit or abort, ask an administrator to audit the cluster. That may prove whether the records were "
    "committed."
)


def adopt_scope(config: Config, plan: Plan) -> Config:
    """A copy that was fetched in the scope `topics` must never pass for one of the cluster.

    Redpanda has no other scope, even if an earlier release has fetched its `__consumer_offsets`.
    """
    if plan.is_redpanda:
        return config.model_copy(update={"audit_scope": "topics"})
    if config.is_topic_scope or not any(notes.is_topic_scope for notes in list_notes(plan)):
        return config
    if config.audit_scope is not None:
        raise UsageError(
            "this copy was fetched with --scope topics, so it lacks the internal topics. Audit it with --scope "
            "topics, or fetch it again with --scope cluster."
        )
    return config.model_copy(update={"audit_scope": "topics"})


def refer_to_administrator(finding: Finding) -> Finding:
    """A team should not have to guess the outcome of hanging records, while the coordinator's log may hold it."""
    if finding.record_outcome != RecordOutcome.UNKNOWN or finding.status not in CURRENT:
        return finding
    return replace(finding, advice=Advice(ASK_ADMINISTRATOR, finding.advice))


def list_hidden_owners(plan: Plan) -> dict[str, int]:
    """Returns `hidden_owners` of the summary."""
    return {
        _identify(txn): txn.hidden_since_ms
        for visit in find_visits(plan).values()
        for txn in visit.open_transactions
        if txn.hidden_since_ms is not None
    }


def recall_hidden_owners(plan: Plan, runs: Sequence[dict[str, Any]]) -> Plan:
    """Dates each such transaction by the first run that saw it. In a quiet partition, nothing else shows its age."""
    since_ms = list_hidden_owners(plan)
    if not since_ms:
        return plan
    for run in runs:
        earlier = parse_summary(run["summary"]).get("hidden_owners", {})
        for key in since_ms.keys() & earlier.keys():
            since_ms[key] = min(since_ms[key], earlier[key])

    def date_visit(log_dir: LogDir) -> LogDir:
        if log_dir.visit is None:
            return log_dir
        txns = tuple(
            txn.with_open_time(since_ms.get(_identify(txn)))
            for txn in log_dir.visit.open_transactions
        )
        return replace(log_dir, visit=replace(log_dir.visit, open_transactions=txns))

    return replace(plan, log_dirs=tuple(map(date_visit, plan.log_dirs)))


def _identify(txn: OpenTransaction) -> str:
    return f"{txn.topic}-{txn.partition}@{txn.first_offset}/{txn.producer_id}"
