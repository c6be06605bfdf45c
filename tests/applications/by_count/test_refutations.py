"""A declaration takes no finding away from a recorded application, unless it proves the damage itself."""

from pathlib import Path
from shutil import unpack_archive

import pytest

from pipeline.applications.by_count.assessment import assess_applications
from pipeline.applications.by_count.declared_application import EXTRA_OUTPUT, MISSING_OUTPUT
from schemas.gold import SEVERITIES, Effect
from tests.applications.service_findings import judge
from tests.support import harness
from tests.support.shared_fixtures import shared_fixture

pytestmark = [pytest.mark.slow, pytest.mark.spark, pytest.mark.full]
TESTS = Path(__file__).parents[2]


def find(*patterns):
    return sorted(
        str(path.relative_to(TESTS)) for pattern in patterns for path in TESTS.glob(pattern)
    )


APPLICATIONS = find("applications/**/logs.tar.*")
OTHERS = find(
    "applications/company/nights.tar.xz",
    "applications/frameworks/parallel-consumer.tar.xz",
    "defects/recordings/*/affected.tar.gz",
    "faults/stale-member-commits/logs.tar.gz",
    "nights/**/*.tar.xz",
    "recordings/*-streams-*/logs",
    "applications/streams/*.tar.xz",
)
DECLARATIONS = {
    "count": lambda ratio: {"outputs_per_input": ratio},
    "maximum": lambda ratio: {"outputs_per_input": {"max": ratio}},
    "misspelt": lambda ratio: {"outputs_per_input": ratio, "outputs": "misspelt"},
    "never compared": lambda ratio: {"outputs_per_input": ratio, "by": "key"},
}
"""Each names all outputs with their usual ratio, or checks less. So none can refute a finding."""


def list_copies(root, recording):
    path = TESTS / recording
    if path.is_dir():
        return [path]
    unpack_archive(path, root)
    return sorted({log.parents[1] for log in root.glob("**/__consumer_offsets-*")})


def declare_all(audit, groups, choose_terms):
    for assessment in assess_applications(audit):
        group = assessment.profile.group_id
        if group in groups:
            ratios = [balance.ratio for balance in assessment.balances]
            outputs = sorted(audit.get_topic_graph(0).get_outputs(group)) or f"{group}-out"
            yield {"group": group, "outputs": outputs} | choose_terms(max([1, *ratios]))


def stands_for(finding, alarm):
    if finding.finding_id == alarm.finding_id:
        return SEVERITIES.index(finding.severity) <= SEVERITIES.index(alarm.severity)
    is_loss = any(span.effect is Effect.LOST for span in alarm.ranges)
    return bool(alarm.ranges) and finding.is_of(MISSING_OUTPUT if is_loss else EXTRA_OUTPUT)


@shared_fixture
def outcomes(root, recording):
    """For each alarm and kind of declaration, whether it is still reported. Of several copies, the last is read."""
    results = {}
    for copy in list_copies(root, recording)[-1:]:
        audit = harness.read(copy)
        alarms = judge(audit).list_alarms()
        groups = {alarm.group_id for alarm in alarms}
        for kind, choose_terms in DECLARATIONS.items():
            declared = judge(audit, list(declare_all(audit, groups, choose_terms)))
            for alarm in alarms:
                own = declared.list_alarms(alarm.group_id)
                results[kind, alarm.title] = any(stands_for(row, alarm) for row in own)
    return results


@pytest.mark.parametrize("recording", APPLICATIONS + OTHERS)
def test_no_alarm_disappears(outcomes, recording):
    assert [key for key, is_reported in outcomes.items() if not is_reported] == []
    assert outcomes or "legal" in recording or recording in OTHERS
