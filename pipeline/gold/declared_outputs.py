"""A pipeline's loss is placed in its input topic, but it is the readers of its outputs who lack the records."""

from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from pipeline.applications.by_id import delivery
from pipeline.model.finding import Finding
from pipeline.model.text import sanitise
from pipeline.settings.applications import read_stored_application
from pipeline.settings.patterns import fits


def select_by_output(
    findings: Iterable[Finding], declarations: Sequence[Mapping[str, Any]], patterns: str
) -> list[Finding]:
    """Returns the losses of the pipelines into some topics. `declarations` are as a summary stores them."""
    groups = {
        sanitise(entry.name)
        for entry in map(read_stored_application, declarations)
        if any(fits(topic, patterns) for topic in entry.output_topics)
    }
    return [
        finding
        for finding in findings
        if finding.is_of(delivery.LOST) and finding.group_id in groups
    ]
