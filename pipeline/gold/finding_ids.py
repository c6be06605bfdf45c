"""Gives a fault the id by which later runs and suppressions recognise it."""

import hashlib
import json

from pipeline.gold.registry.detectors import get_class, get_detector
from pipeline.model.finding import Finding

_ID_FIELDS = (
    "code",
    "label",
    "topic",
    "partition",
    "producer_id",
    "first_offset",
    "transactional_id",
    "group_id",
)


def compute_finding_id(finding: Finding) -> str:
    """Hashes what the fault is. The id does not depend on broker, segment or certainty, or on how the fault grows."""
    detector = get_detector(finding.code)
    names = (*_ID_FIELDS, *detector.identity.also_in_id, *get_class(finding).identity.also_in_id)
    values = [getattr(finding, name) for name in names if name not in detector.identity.not_in_id]
    return hashlib.sha256(json.dumps(values, separators=(",", ":")).encode()).hexdigest()
