"""Asks the detectors how much of an input they can judge, and what they could not check."""

from collections.abc import Iterable, Mapping
from dataclasses import replace

from pipeline.bronze.coverage import report
from pipeline.bronze.coverage.doubts import Doubt
from pipeline.bronze.inputs.inventory import EXPORT
from pipeline.detect import hanging_transaction
from pipeline.detect.common.detector import Need
from pipeline.gold.registry.detectors import BY_CODE, DETECTORS
from pipeline.model.detector_state import DetectorState, Extent
from pipeline.model.finding import Finding
from pipeline.silver.facts import Facts
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC
from schemas.gold import CURRENT


def find_unmet_needs(facts: Facts) -> dict[str, str | None]:
    """Returns for each detector code why it cannot run, or None if it can."""
    topics = {replica.topic for replica in facts.replicas}
    exported = {replica.replica_id for replica in facts.plan.replicas if replica.source == EXPORT}
    headers = {replica.topic for replica in facts.replicas if replica.replica_id not in exported}
    data_logs = "a data partition's .log files"
    is_stripped = any(file.is_stripped for file in facts.plan.files)
    needs = {
        Need.BATCHES: (bool(headers - {TXN_TOPIC}), data_logs),
        Need.RECORDS: (
            any(replica.has_payloads for replica in facts.plan.replicas),
            f"{data_logs} with their payloads" if is_stripped else data_logs,
        ),
        Need.SEGMENTS: (bool(headers), "any .log file"),
        Need.TRANSACTION_STATE: (TXN_TOPIC in topics, f"a partition of {TXN_TOPIC}"),
        Need.CONSUMER_OFFSETS: (OFFSETS_TOPIC in topics, f"a partition of {OFFSETS_TOPIC}"),
        Need.DEEP: (facts.config.deep, "deep: true"),
    }
    unmet = {need: words for need, (is_met, words) in needs.items() if not is_met}
    result = {}
    for detector in DETECTORS:
        missing = [unmet[need] for need in detector.needs if need in unmet]
        if (
            facts.config.applications
            and detector.is_about_applications
            and detector.coverage.explain_skip(facts)
        ):
            missing = []  # Naming an input would suggest that a declaration was left unchecked.
        result[detector.code] = (
            f"needs {' and '.join(missing)}" if missing else detector.coverage.explain_skip(facts)
        )
    return result


def list_doubts(facts: Facts, findings: Iterable[Finding] = ()) -> list[Doubt]:
    """Returns the reasons why the verdict cannot be `passed`, even if nothing is found.

    `findings` are those of the run, with their statuses. A hang that an earlier run or another copy has proven settles
    the doubt whether it may hang.
    """
    statuses = (*CURRENT, "suppressed")
    hangs = [
        row for row in findings if row.code == hanging_transaction.CODE and row.status in statuses
    ]
    facts = replace(facts, earlier_findings=hangs)
    in_order = (BY_CODE[code] for code in sorted(BY_CODE))
    return report.list_doubts(
        facts, [doubt for detector in in_order for doubt in detector.coverage.list_doubts(facts)]
    )


def describe_detectors(
    facts: Facts, attempts: Mapping[str, str | None]
) -> dict[str, DetectorState]:
    """Returns for each detector code how much it judged."""
    return {code: _describe_detector(facts, code, reason) for code, reason in attempts.items()}


def _describe_detector(facts: Facts, code: str, unmet_need: str | None) -> DetectorState:
    if unmet_need:
        return DetectorState(Extent.NOT_ATTEMPTED, f"not attempted: {unmet_need}")
    if unjudged := BY_CODE[code].coverage.explain_unjudged(facts):
        return DetectorState(Extent.PART, unjudged)
    if exceptions := "; and except ".join(BY_CODE[code].coverage.list_exceptions(facts)):
        return DetectorState(Extent.WITH_EXCEPTIONS, f"checked everything except {exceptions}")
    return DetectorState(Extent.WHOLE, "judged")
