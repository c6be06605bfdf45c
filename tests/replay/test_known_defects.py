"""Advice names the defects that may be behind a finding, and none that its brokers are proven to have fixed."""

from __future__ import annotations

import re
from dataclasses import replace

import pytest

from pipeline import detect
from pipeline.gold.findings import complete_advice
from pipeline.model.advice import Advice, Step
from pipeline.model.finding import Finding
from pipeline.replay.known_defects import DEFECTS, add_known_causes
from pipeline.replay.log_coverage import ALWAYS
from pipeline.replay.version_bounds import (
    ALL_NEW,
    VersionEvidence,
    name_value_format,
    parse_version,
)
from pipeline.replay.version_times import ClusterVersions, Proof
from pipeline.silver.broker_versions import Proven, bound_at
from schemas.codes import TXN_TOPIC
from tests.support.texts import extract_commands

NOW = 1_795_000_000_000
STUCK = Finding(code="hanging_transaction", label="prepare_stuck", title="", explanation="")
UNKNOWN = bound_at(None, {})


def _since(ms: int, copy: int = 0) -> Proven:
    """All brokers of a copy are 4.0 from a time on."""
    proof = Proof(
        ALL_NEW, ms, ALWAYS, VersionEvidence(copy, TXN_TOPIC, 0, 0, name_value_format(1), 0, ms)
    )
    return bound_at(None, {copy: ClusterVersions((proof,))})


def _advice(proven: Proven, advice: str = "Restart.", **fields) -> str:
    return str(complete_advice(replace(STUCK, advice=Advice(advice), **fields), proven))


@pytest.mark.parametrize("issue", DEFECTS)
def test_each_cause_is_named_until_a_version_has_its_fix(issue):
    major, minor, *_ = since = DEFECTS[issue].since
    for version in (None, (major, minor - 1) if minor else (major - 1, 9)):
        assert f"KAFKA-{issue}" in str(add_known_causes(Advice(), [issue], version))
    assert not any(add_known_causes(Advice(), [issue], fixed) for fixed in (since, (4, 1)))


def test_the_page_of_a_class_names_the_same_defects():
    for code, detector in detect.BY_CODE.items():
        for label, issues in detector.kafka_issues.items():
            fixed_in = getattr(detect, code).FIXED_IN[label]
            assert all(
                f"KAFKA-{issue} in {DEFECTS[issue].fixed_in}" in fixed_in for issue in issues
            )


def test_a_transaction_that_is_stuck_under_old_brokers_may_have_met_any_of_them() -> None:
    advice = _advice(UNKNOWN)
    issues = [6052, 9749, 9777, 16352, 17877]
    assert list(map(int, re.findall(r"KAFKA-(\d+)", advice))) == issues
    assert all(
        DEFECTS[issue].fixed_in in advice and DEFECTS[issue].only_with in advice for issue in issues
    )


def test_the_same_under_brokers_that_have_the_fixes_names_none() -> None:
    assert _advice(bound_at(parse_version("4.0.0"), {})) == "Restart."
    assert _advice(_since(NOW), last_timestamp_ms=NOW) == "Restart."
    assert "9777" not in _advice(bound_at(parse_version("3.9.1"), {}))
    assert "17877" in _advice(bound_at(parse_version("3.9.1"), {}))


def test_a_command_at_the_end_is_copied_without_them() -> None:
    command = "kafka-transactions.sh --bootstrap-server <host:port> describe --transactional-id a-1"
    stuck = replace(
        STUCK, advice=Advice(Step("Restart. ", command)), topic="t", transactional_id="a-1"
    )
    finding = replace(stuck, advice=complete_advice(stuck, UNKNOWN))
    assert "KAFKA-6052" in str(finding.advice).partition(f"{command}. ")[2]
    assert extract_commands(finding) == [command]


@pytest.mark.parametrize(("ms", "is_named"), [(NOW - 1, True), (NOW, False), (None, True)])
def test_an_upgrade_excludes_causes_only_for_later_findings(ms: int | None, is_named: bool) -> None:
    upgraded = _since(NOW)
    times = {} if ms is None else {"last_timestamp_ms": ms, "first_timestamp_ms": NOW - 9}
    assert ("KAFKA" in _advice(upgraded, **times)) == is_named
    assert "KAFKA" in _advice(_since(NOW, copy=1), **times)
