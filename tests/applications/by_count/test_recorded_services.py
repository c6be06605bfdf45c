"""The findings about 59 real services agree with what was measured in their output."""

import json
from pathlib import Path
from shutil import unpack_archive

import pytest

from pipeline.applications.by_count.declared_application import (
    BEFORE_FIRST_COMMIT,
    RESTARTED_AT_RESET,
)
from schemas.applications import INPUT_REASONS
from tests.applications.service_findings import DETECTORS, judge
from tests.applications.true_records import check_ranges
from tests.support import harness
from tests.support.shared_spark import map_together
from tests.support.texts import find_numbers

pytestmark = [pytest.mark.slow, pytest.mark.spark]

FOLDERS = sorted(Path(__file__).parents[1].glob("services/80*"))
REWINDS = Path(__file__).parents[2] / "faults" / "stale-member-commits"
SERVICES = [
    {"recording": folder.name, **service}
    for folder in FOLDERS
    for service in json.loads((folder / "truth.json").read_text())["applications"]
]
EXPECTED = {
    "stale_owner": ("stale_owner", "consistent_with"),
    "outside": ("outside_transaction", "suspicion"),
    "ahead_of_output": ("ahead_of_output", "suspicion"),
    "without_plus_one": ("without_plus_one", "consistent_with"),
    "overtaken_still_stopped": ("overtaken", "consistent_with"),
    "overtaken_resumed": ("skipped_deleted_input", "consistent_with"),
}
"""The class and certainty for the kinds that begin with these words."""
OUTPUTS_PER_INPUT = {
    "fan_out": {"min": 1, "max": 3},
    "filter": {"max": 1},
    "filter_rare": {"max": 1},
    "punctuator_with_offsets": {"min": 1},
}


def for_each(is_wanted):
    chosen = list(filter(is_wanted, SERVICES))
    names = [f"{service['recording'][:3]}-{service['group']}" for service in chosen]
    return pytest.mark.parametrize("service", chosen, ids=names)


def count_harm(service):
    return service["measured"]["doubled"] + service["measured"]["lost"]


def has_ledger(service):
    return not service["kind"].startswith(("outside", "producer_only"))


def declare(service):
    count = OUTPUTS_PER_INPUT.get(service["kind"], 1)
    return {"group": service["group"], "outputs": service["output"], "outputs_per_input": count}


@pytest.fixture(scope="module")
def roots(tmp_path_factory):
    return tmp_path_factory.mktemp("services")


@pytest.fixture(scope="module")
def audits(roots):
    def read(folder):
        root = roots / folder.name
        unpack_archive(next(folder.glob("logs.tar.*")), root)
        return folder.name, harness.read(root / "logs")

    return dict(map_together(read, [*FOLDERS, REWINDS]))


@pytest.fixture(scope="module")
def undeclared(audits):
    return dict(zip(audits, map_together(judge, audits.values())))


@pytest.fixture(scope="module")
def declared(audits):
    def judge_declared(name):
        own = [declare(service) for service in SERVICES if service["recording"] == name]
        return name, judge(audits[name], own)

    return dict(map_together(judge_declared, [folder.name for folder in FOLDERS]))


def test_no_legal_service_is_named(undeclared):
    for folder in FOLDERS:
        own = [service for service in SERVICES if service["recording"] == folder.name]
        named = {finding.group_id for finding in undeclared[folder.name].list_alarms()}
        noted = {finding.group_id for finding in undeclared[folder.name].findings} - named
        assert noted == {service["group"] for service in own if service["kind"] == "filter_rare"}
        assert named == {service["group"] for service in own if service["verdict"] != "legal"}


@for_each(lambda service: service["verdict"] != "legal")
def test_a_fault_has_its_class_certainty_and_count(undeclared, service):
    judged, group = undeclared[service["recording"]], service["group"]
    (expected,) = (found for kind, found in EXPECTED.items() if service["kind"].startswith(kind))
    assert judged.summarise_alarms(group) == [(*expected, count_harm(service))]
    (finding,) = judged.list_alarms(group)
    is_harmless = service["verdict"] == "risk" or finding.label == "overtaken"
    assert finding.severity == ("minor" if is_harmless else "major")
    assert (finding.topic, judged.decide_exit_code(group)) == (service["input"], 0)


@for_each(lambda service: has_ledger(service) and service["verdict"] == "fault")
def test_a_declared_fault_is_proven(declared, service):
    judged, group = declared[service["recording"]], service["group"]
    if service["kind"].startswith("overtaken"):
        label = EXPECTED[service["kind"]][0]
    else:
        label = "extra_output" if service["measured"]["doubled"] else "missing_output"
    proven = [alarm for alarm in judged.summarise_alarms(group) if alarm[1] == "proven"]
    assert proven == [(label, "proven", count_harm(service))]
    assert judged.decide_exit_code(group) == 1


@for_each(lambda service: has_ledger(service) and service["verdict"] != "fault")
def test_a_right_count_passes_and_says_what_it_does_not_exclude(declared, service):
    judged, group = declared[service["recording"]], service["group"]
    (note,) = (row for row in judged.findings if (row.group_id, row.label) == (group, "counted"))
    assert "same_keys" in str(note.advice)
    assert any(reason in note.explanation for reason in INPUT_REASONS.values())
    assert BEFORE_FIRST_COMMIT in note.title
    assert (RESTARTED_AT_RESET in note.explanation) == (
        service["kind"] == "correct_reset_by_operator"
    )
    assert judged.decide_exit_code(group) == 0


@for_each(lambda service: not has_ledger(service))
def test_a_declared_service_with_plain_commits_is_not_checked(declared, service):
    assert declared[service["recording"]].decide_exit_code(service["group"]) == 3


@for_each(lambda service: service["verdict"] != "legal")
def test_the_ranges_hold_the_damaged_records(roots, declared, service):
    for finding in declared[service["recording"]].list_alarms(service["group"]):
        if service["kind"].startswith("overtaken") or service["verdict"] == "risk":
            assert sum(part.record_count for part in finding.ranges) == count_harm(service)
        else:
            check_ranges(roots / service["recording"] / "logs", finding)


def test_a_leftover_member_that_rewinds_is_one_finding(undeclared):
    (finding,) = undeclared[REWINDS.name].list_alarms("connect-lake-sink-coord")
    assert (finding.label, finding.severity, finding.certainty) == (
        "repeated_rewind",
        "minor",
        "consistent_with",
    )
    assert find_numbers(finding.title) == ["5", "20"], (
        "the rewinds, and the offset below the log start"
    )


def test_the_recordings_show_each_class(undeclared, declared):
    results = [*undeclared.values(), *declared.values()]
    shown = {(row.code, row.label) for judged in results for row in judged.findings}
    # `test_frameworks.py`, `test_faulty_services.py` and `test_output_without_offsets.py` have these.
    others = (
        "output_without_offsets",
        "former_input",
        "cancelled_out",
        "skipped_after_abort",
        "beside_transaction",
        "read_aborted_input",
        "repeated_output",
    )
    # `nights/test_compacted_counts.py` has these.
    shown |= {("declared_application", f"{kind}_between_commits") for kind in ("missing", "extra")}
    assert shown | {("application_offsets", label) for label in others} == {
        (detector.code, entry.name) for detector in DETECTORS for entry in detector.classes
    }
