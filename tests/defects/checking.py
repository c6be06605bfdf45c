"""Audits a recording, and compares the findings with its truth."""

import shutil
from collections.abc import Iterator, Sequence
from dataclasses import replace
from pathlib import Path
from shutil import unpack_archive

from pipeline.bronze.inputs.state_dirs import read_state_dirs
from pipeline.model.finding import INFO, Finding
from pipeline.settings import config
from tests.defects.record import RECORDINGS, read_truth
from tests.defects.scenario import Expected, Scenario, Truth
from tests.support import harness


def audit_recording(name: str, side: str, recording: Path, root: Path) -> list[Finding]:
    """Unpacks one side into `root`, where the relative paths of its `audit.yaml` start."""
    unpack_archive(recording / f"{side}.tar.gz", root)
    declared = RECORDINGS / name / "audit.yaml"
    file = str(shutil.copy(declared, root)) if declared.exists() else None
    settings = config.load(file, read_truth(recording, side)["settings"])
    plan, ingested, tables = harness.decode(root / "logs")
    plan = replace(plan, stores=read_state_dirs(settings.state_dirs))
    return harness.prepare(plan, ingested, tables, settings).detect()


def list_mismatches(
    scenario: Scenario, side: str, truth: Truth, findings: Sequence[Finding]
) -> list[str]:
    """Returns a line for each finding that is missing, wrong about its records, or not expected."""
    is_affected = side == "affected"
    if scenario.shows_defect(truth) != is_affected:
        return [f"{truth['release']} did not behave as {side}: {truth}"]
    expectations = scenario.expect(truth) if is_affected else scenario.expect_fixed(truth)
    alarms = [
        finding
        for finding in findings
        if finding.severity != INFO or _get_kind(finding) in scenario.notes
    ]
    mismatches = []
    for expected in expectations:
        if expected.kind in scenario.side_effects:
            mismatches.append(f"{expected.kind} is also allowed on the fixed release")
        matching = [finding for finding in alarms if _matches(expected, finding)]
        if not matching:
            mismatches.append(f"missing: {expected}")
        elif expected.records:
            mismatches += _compare_records(expected, matching)
        if not all(expected.advice in str(finding.advice) for finding in matching):
            mismatches.append(f"the advice of {expected.kind} lacks {expected.advice}")
    for finding in alarms:
        kind = _get_kind(finding)
        is_expected = any(_matches(expected, finding) for expected in expectations)
        if not is_expected and kind not in scenario.side_effects:
            mismatches.append(f"not expected: {kind} {finding.title} {finding.coordinates}")
    if is_affected:
        text = " ".join(f"{finding.title} {finding.advice}" for finding in alarms)
        mismatches += [
            f"not mentioned: {name}" for name in scenario.list_mentions(truth) if name not in text
        ]
    return mismatches


def _get_kind(finding: Finding) -> str:
    return f"{finding.code}/{finding.label}"


def _matches(expected: Expected, finding: Finding) -> bool:
    return _get_kind(finding) == expected.kind and all(
        finding.get_column(name) == value for name, value in expected.columns.items()
    )


def _compare_records(expected: Expected, findings: Sequence[Finding]) -> Iterator[str]:
    harmed = set(map(tuple, expected.records))
    uncovered = set(harmed)
    ranges = [span for finding in findings for span in finding.ranges]
    for span in ranges:
        if expected.effect not in (None, span.effect):
            continue
        offsets = range(span.first_offset, span.last_offset + 1)
        covered = harmed & {(span.topic, span.partition, offset) for offset in offsets}
        uncovered -= covered
        is_miscounted = span.is_exact and span.record_count not in (None, len(covered))
        if is_miscounted or not covered:
            yield f"{expected.kind}: {len(covered)} harmed records lie in {span}"
    if uncovered:
        yield f"{expected.kind}: {sorted(uncovered)} lie in none of {ranges}"
