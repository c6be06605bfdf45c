"""The findings and ranges of real applications, against what these logged and wrote. See designs/README.md."""

import json
from pathlib import Path
from shutil import unpack_archive

import pytest

from pipeline import audit
from pipeline.model.affected_range import AffectedRange
from pipeline.settings.config import Config
from tests.applications.designs.record import CORRECT, DECLARED, DESIGNS, FAULTY

pytestmark = [pytest.mark.slow, pytest.mark.spark, pytest.mark.full]

FOLDER = Path(__file__).parents[1] / "designs"
TRUTH = json.loads((FOLDER / "truth.json").read_text())
MISSED = {
    "alerts": "The commits of a plain reader do not prove the skip.",
    "docking": "It commits the first offset of each batch, so it keeps no ratio.",
    "stamping": "Only equal counts link its plain commits to its output, which gives info.",
}
"""The faults whose damage no finding above info names in full."""
DECLARATIONS = [
    {"group": group, "outputs": f"{group}-out", "outputs_per_input": ratio}
    for group, ratio in DECLARED.items()
]


@pytest.fixture(scope="module")
def findings(spark, tmp_path_factory):
    root = tmp_path_factory.mktemp("designs")
    unpack_archive(FOLDER / "logs.tar.xz", root)
    config = Config(
        inputs=(str(root / "logs"),), output=str(root / "out"), applications=DECLARATIONS
    )
    return audit.run(spark, config).findings


def list_alarms(findings, group):
    """Timeouts and fences are true of correct applications too, because instances were killed."""
    return [
        finding
        for finding in findings
        if finding.severity != "info"
        and finding.code not in ("slow_transaction", "fencing_storm", "id_hygiene")
        and group == (finding.group_id or (finding.topic or "").partition("-")[0])
    ]


def list_range_errors(alarms, truth):
    """Yields the exact ranges that differ from the damage, and the damage that lies in no range.

    Without payloads, a copy in the transaction of its original is only known to be unexpected.
    """
    ranges = [span for finding in alarms for span in finding.ranges]
    for effect in ("lost", "repeated", "aborted"):
        of_effect = [
            span for span in ranges if span.effect.replace("unexpected", "repeated") == effect
        ]
        for is_input in {span.topic.endswith("-in") for span in of_effect} or {True}:
            damage = set(map(tuple, truth[effect if is_input else "copies"]))
            uncovered = set(damage)
            for span in (span for span in of_effect if span.topic.endswith("-in") == is_input):
                places = {(*span[:2], at) for at in range(span.first_offset, span.last_offset + 1)}
                uncovered -= places
                committed = truth["committed"][f"{span.topic}-{span.partition}"]
                records = {place for place in places if place in damage or place[2] in committed}
                is_right = records <= damage and span.record_count in (None, len(records))
                if span.is_exact and not is_right:
                    yield span
            if uncovered:
                yield effect, sorted(uncovered)


@pytest.mark.parametrize("group", CORRECT)
def test_a_correct_application_is_not_named(findings, group):
    assert not list_alarms(findings, group), DESIGNS[group]


@pytest.mark.parametrize("group", FAULTY)
def test_an_exact_range_holds_nothing_but_damage(findings, group):
    errors = list_range_errors([row for row in findings if row.group_id == group], TRUTH[group])
    assert not [error for error in errors if isinstance(error, AffectedRange)]


@pytest.mark.parametrize(
    "group",
    [
        pytest.param(
            group,
            marks=pytest.mark.xfail(group in MISSED, reason=MISSED.get(group, ""), strict=True),
        )
        for group in FAULTY
    ],
)
def test_the_ranges_hold_the_damage(findings, group):
    alarms = list_alarms(findings, group)
    assert alarms, DESIGNS[group]
    assert not list(list_range_errors(alarms, TRUTH[group]))
