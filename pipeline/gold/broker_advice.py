"""Fits the advice of a finding to the brokers that were audited. Detectors write it for Kafka."""

from collections.abc import Sequence
from dataclasses import replace

from pipeline.detect import content_duplicate, hanging_transaction, lso_pinned
from pipeline.gold.registry.detectors import get_detector
from pipeline.model.advice import Advice, Step
from pipeline.model.finding import INFO, Finding
from pipeline.model.manual import cite_page
from pipeline.silver.facts import Facts

ON_REDPANDA = Advice(
    "The cluster is Redpanda. The audit knows causes and repairs only for Kafka's brokers, so it names none.",
    Step(
        "Read these offsets with a read_committed consumer, and compare them with what the application committed."
    ),
    Step(
        f"If records are lost or repeated, repair them as {cite_page('guides/repair.md')} describes."
    ),
    Step("Give this finding to the operator of the cluster."),
)
_FOR_ANY_BROKER = (content_duplicate.CODE, hanging_transaction.CODE, lso_pinned.CODE)
"""Their advice is about clients. No hang is proven on Redpanda, so it never includes an abort or a restart."""


def fit_to_brokers(facts: Facts, findings: Sequence[Finding]) -> list[Finding]:
    """Returns the same findings, with advice that holds for the kind of broker."""
    return [_drop_steps_for_kafka(row) if facts.plan.is_redpanda else row for row in findings]


def _drop_steps_for_kafka(finding: Finding) -> Finding:
    is_about_clients = (
        finding.code in _FOR_ANY_BROKER or get_detector(finding.code).is_about_applications
    )
    if is_about_clients or finding.end_reason or finding.severity == INFO:
        return finding
    return replace(finding, advice=Advice(finding.advice.select_saving(), ON_REDPANDA))
