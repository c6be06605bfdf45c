"""Less evidence proves nothing false, and lets no impossible log pass. AUDIT_EVIDENCE sets the number of seeds."""

import re
from itertools import pairwise
from pathlib import Path

import pytest

from pipeline.gold.registry.extents import find_unmet_needs
from pipeline.model.assumptions import Assumption
from pipeline.replay.markers.reasons import Reason
from pipeline.settings.config import Config
from tests.property.scripted_cluster import HEALTHY, ScriptedCluster
from tests.support import harness
from tests.support.counts import choose_count
from tests.support.doubts import list_unpassed_topics
from tests.support.following import PRODUCER_RULES, follow
from tests.support.shared_fixtures import shared_fixture

pytestmark = [pytest.mark.slow, pytest.mark.spark]
SEEDS = choose_count(usual=2, large=30, variable="AUDIT_EVIDENCE")
COORDINATORS = ("whole", "compacted", "absent")
MANUAL = Path(__file__).parents[2] / "docs/concepts/limits.md"
_LOST_MARKER = {"missing", "torn", "shared_marker"}
TRUE_CLASSES = {
    "duplicate": {"exact"},
    "zombie": {"after_fence", "shared_marker"},
    "lost-commit": _LOST_MARKER,
    "lost-abort": _LOST_MARKER,
    "hang": {"missing", "epoch_mismatch", "snapshot_only"},
    "operator": {"torn", "wrong_outcome"},
}


def is_impossible(story, cluster):
    """Whether no healthy history has the rows that are left."""
    rows = story.data[story.start :]
    batches = [(row.epoch, row.sequence) for row in rows if row.kind == "data"]
    has_repeat = len(set(batches)) < len(batches)
    has_two_epochs = any(
        old.kind == new.kind == "data" and old.epoch != new.epoch for old, new in pairwise(rows)
    )
    # A transaction that began clearly after the oldest marker needs a marker of its own, in the same order.
    markers = [row for row in rows if row.kind == "marker"]
    since_ms = markers[0].time_ms + 1_000 if markers else float("inf")
    states = set(cluster.states.values())
    due = [
        marker
        for ongoing, marker in story.completed
        if ongoing in states and ongoing.time_ms > since_ms
    ]
    # Without the time of the copy, the newest markers may still be on their way.
    until_ms = cluster.started_ms or max((row.time_ms for row in markers), default=0) - 1_000
    left = iter((row.epoch, row.outcome) for row in markers)
    lacks_marker = not all(
        (row.epoch, row.outcome) in left for row in due if row.time_ms < until_ms
    )
    # With all decisions and all markers of a producer, each ABORT that ends records needs a decision.
    is_whole = states.issuperset(story.states) and not story.start
    has_surplus_abort = story.kind == "operator" and is_whole
    return has_repeat or has_two_epochs or lacks_marker or has_surplus_abort


def is_true(finding, story):
    exact = (
        range(span.first_offset, span.last_offset + 1) for span in finding.ranges if span.is_exact
    )
    has_right_records = all(story.damaged.issuperset(offsets) for offsets in exact)
    has_right_outcome = finding.record_outcome != "not_committed"
    return (
        finding.label in TRUE_CLASSES.get(story.kind, ())
        and has_right_records
        and has_right_outcome
    )


def read_promise(story, coordinators):
    """Returns the cell of the manual's table."""
    lost = f"Lost marker, {'if the epoch changes' if story.version == 2 else 'within one epoch'}"
    names = {
        "duplicate": "Duplicate",
        "zombie": "Zombie",
        "hang": "Hanging",
        "race": "Offset race",
        "operator": "Operator",
    }
    (row,) = re.findall(
        rf"^\| {names.get(story.kind, lost)}[^|]*\|(.*)", MANUAL.read_text(), re.MULTILINE
    )
    return row.split("|")[COORDINATORS.index(coordinators)].strip().lower().split(" or ")


def name_result(alarms, is_passed):
    if any(finding.certainty == "proven" for finding in alarms):
        return "proven"
    if not is_passed:
        return "doubt"
    return "unproven" if alarms else "missed"


@shared_fixture
def audited(root, seed, version, coordinators):
    cluster = ScriptedCluster(seed, version, coordinators, is_poor=seed > 0)
    audit = harness.read(cluster.write(root), Config(copy_started_ms=cluster.started_ms))
    unmet = find_unmet_needs(audit)
    (result,) = follow(
        audit, codes=[code for code in (*PRODUCER_RULES, "offset_race") if not unmet[code]]
    )
    undated = {row["topic"] for row in audit.runs if row["reason_code"] == Reason.TIME_OF_COPY}
    return cluster, result.findings, list_unpassed_topics(audit, result.findings), undated


@pytest.mark.parametrize("coordinators", COORDINATORS)
@pytest.mark.parametrize("version", [0, 2])
@pytest.mark.parametrize("seed", range(SEEDS))
def test_taking_evidence_away(audited, seed, version, coordinators):
    """Seed 0 changes only the coordinator's log, and so gives the table of the manual."""
    cluster, findings, unpassed, undated = audited
    violations = []
    for story in cluster.stories:
        alarms = [
            row
            for row in findings
            if row.producer_id == story.producer_id and row.severity != "info"
        ]
        is_passed = story.topic not in unpassed
        for finding in alarms:
            if finding.certainty == "proven" and not is_true(finding, story):
                violations.append(f"{story.topic}: false proof of {finding.label}")
        if is_passed and is_impossible(story, cluster):
            violations.append(f"{story.topic}: an impossible log passes")
        result = name_result(alarms, is_passed)
        if story.kind in HEALTHY:
            promised = ["missed"]
        elif seed > 0 or (story.kind, version) == (
            "race",
            2,
        ):  # Brokers with version 2 have the fix.
            continue
        else:
            promised = read_promise(story, coordinators)
        if result not in promised:
            violations.append(f"{story.topic}: {result} {[row.label for row in alarms]}")
        if (story.kind, result) == ("hang", "doubt") and coordinators != "absent":
            assumptions = {assumption for row in alarms for assumption in row.assumes}
            if assumptions != {Assumption.COPY_FOLLOWED_MARKER} and story.topic not in undated:
                violations.append(f"{story.topic}: the hang assumes {assumptions}")
    assert not violations, "\n".join(violations)
