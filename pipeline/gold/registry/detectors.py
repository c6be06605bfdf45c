"""The list of all detectors, and the way from a stored finding back to its detector and its class.

To add a detector, import its module here and put it into `_OF_AUDITS`. `pipeline/gold/findings.py` runs the list.
"""

import sys

from pipeline.applications.by_count import application_offsets, declared_application
from pipeline.applications.by_id import delivery
from pipeline.applications.by_position import consumer_history, spark_checkpoint
from pipeline.applications.streams import streams_state
from pipeline.detect import (
    committed_offset,
    content_duplicate,
    coordinator_state,
    damaged_log,
    duplicate_batch,
    fencing_storm,
    hanging_transaction,
    id_hygiene,
    lso_pinned,
    manual_abort,
    marker_audit,
    mixed_epochs,
    offset_race,
    producer_id_block,
    replica_divergence,
    sequence_gap,
    served_offset,
    slow_transaction,
    version_inferred,
    visibility,
    write_outside_transaction,
    zombie_write,
)
from pipeline.detect.common.detector import Detector, DetectorReport, FindingClass
from pipeline.gold.registry import mirror
from pipeline.model.finding import Finding
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC

_OF_AUDITS = (
    hanging_transaction,
    duplicate_batch,
    zombie_write,
    write_outside_transaction,
    marker_audit,
    mixed_epochs,
    coordinator_state,
    committed_offset,
    served_offset,
    offset_race,
    application_offsets,
    declared_application,
    delivery,
    consumer_history,
    spark_checkpoint,
    streams_state,
    sequence_gap,
    visibility,
    lso_pinned,
    slow_transaction,
    fencing_storm,
    content_duplicate,
    replica_divergence,
    producer_id_block,
    damaged_log,
    id_hygiene,
    manual_abort,
    version_inferred,
)
"""The report lists the detectors in this order."""
_OF_OTHER_COMMANDS = (mirror,)
"""These have a page and classes, but no audit runs them."""
MODULES = {module.DETECTOR.code: module for module in (*_OF_AUDITS, *_OF_OTHER_COMMANDS)}
DECLARED: dict[str, Detector] = {code: module.DETECTOR for code, module in MODULES.items()}
DETECTORS: list[Detector] = [module.DETECTOR for module in _OF_AUDITS]
BY_CODE = {detector.code: detector for detector in DETECTORS}


def get_detector(code: str) -> Detector:
    """Returns the detector of a stored finding, or a stand-in if this version has no such detector."""
    return DECLARED.get(code) or Detector(
        code,
        (),
        lambda facts: (),
        report=DetectorReport(cause_rank=sys.maxsize),
    )


def get_class(finding: Finding) -> FindingClass:
    """Returns the class of a finding that has left its detector."""
    return get_detector(finding.code).get_class(finding.label)


def get_fault_times(finding: Finding) -> tuple[int | None, int | None]:
    """Returns the first and the last time of the fault itself, as far as they are known."""
    first_ms, last_ms = finding.first_timestamp_ms, finding.last_timestamp_ms
    if get_class(finding).has_record_times:
        return None, None
    return first_ms or last_ms, last_ms or first_ms


def get_offset_topic(finding: Finding) -> str | None:
    """Returns the topic to which a finding's offsets refer.

    For an offset commit they are those of its record, and for a missing marker that of the coordinator's decision.
    A finding about an application has offsets of its own topic.
    """
    detector = get_detector(finding.code)
    if finding.group_id is not None and not detector.is_about_applications:
        return OFFSETS_TOPIC
    return TXN_TOPIC if get_class(finding).has_coordinator_offset else finding.topic
