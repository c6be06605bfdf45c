"""Compares findings with what an input is known to hold, which is in `expect.json` beside a recording.

Each entry of `must` has to match a finding, and no finding may match an entry of `never`. An alarm that matches neither
`must` nor `may` is a false alarm. `max_certainty_by_class` gives the highest certainty by code, and by class or `*`.
"""

from collections.abc import Sequence
from typing import Any

from pipeline.report.words import Row
from schemas.gold import CERTAINTIES, CURRENT

_NAMED = ("code", "class", "topic", "partition", "first_offset", "transactional_id", "group_id")


def find_mismatches(findings: Sequence[Row], expect: Row) -> list[str]:
    """Returns a line for each finding that is missing, false, or more certain than it may be."""
    must = expect.get("must", [])
    mismatches = [
        f"missing {_format_fields(entry[0] if isinstance(entry, list) else entry)}"
        for entry in must
        if not any(matches(finding, entry) for finding in findings)
    ]
    for finding in findings:
        if matches(finding, expect.get("never", [])):
            mismatches.append(f"must not be reported: {_format_fields(finding)}")
        elif is_alarm(finding) and not matches(finding, [*must, *expect.get("may", [])]):
            mismatches.append(f"false alarm: {_format_fields(finding)}")
        limits = expect.get("max_certainty_by_class", {}).get(finding["code"], {})
        limit = limits.get(finding["class"], limits.get("*"))
        if limit and CERTAINTIES.index(finding["certainty"]) < CERTAINTIES.index(limit):
            mismatches.append(f"more certain than {limit}: {_format_fields(finding)}")
    return mismatches


def is_alarm(finding: Row) -> bool:
    """Whether a finding reports a present fault. Information and minor remarks about health do not."""
    # The command line imports this module, and must start without loading the detectors and Arrow.
    from pipeline.gold.registry.detectors import get_detector

    is_current = (finding.get("status") or "new") in CURRENT
    is_remark = get_detector(finding["code"]).is_about_health and finding["severity"] == "minor"
    return finding["severity"] != "info" and is_current and not is_remark


def matches(finding: Row, entry: Row | list[Any]) -> bool:
    """Whether a finding has all values of an entry. A list of entries, or of values, means any of them."""
    if isinstance(entry, list):
        return any(matches(finding, alternative) for alternative in entry)
    return all(
        finding.get(name) in value if isinstance(value, list) else finding.get(name) == value
        for name, value in entry.items()
    )


def _format_fields(fields: Row) -> str:
    return " ".join(str(fields[name]) for name in _NAMED if fields.get(name) is not None)
