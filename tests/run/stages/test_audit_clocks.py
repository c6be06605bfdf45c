"""When brokers' clocks differ too much, the audit says what it could not judge and does not pass."""

from pathlib import Path

import pytest
from pyspark.sql import SparkSession

from tests.detect.small import TOPIC
from tests.detect.two_clocks import CLOCKS, write_history
from tests.spark.audits import list_findings, run_audit
from tests.support import harness
from tests.support.score import format_finding, is_alarm
from tests.support.texts import find_numbers, has_facts

pytestmark = [pytest.mark.spark, pytest.mark.slow]


def test_clocks_too_far_apart_are_no_pass(spark: SparkSession, tmp_path: Path) -> None:
    write_history(tmp_path / "in", CLOCKS["ahead-beyond-tolerance"])
    result = run_audit(spark, tmp_path / "in", tmp_path / "out")
    findings = list_findings(result)
    assert [format_finding(row) for row in findings if is_alarm(row)] == []
    counted = [row for row in findings if row["class"] == "other_clock"]
    assert [(row["topic"], find_numbers(row["title"])[0]) for row in counted] == [(TOPIC, "120")]
    assert result.exit_code == 3
    assert any(
        has_facts(text, 120, TOPIC, "clock_skew_ms") for text in result.summary["could_not_judge"]
    )


def test_an_unexpected_marker_is_found_after_a_step_of_the_clock(tmp_path: Path) -> None:
    write_history(tmp_path / "in", CLOCKS["ntp-step"], stray_at=40)
    findings = harness.find(tmp_path / "in")
    assert {row["class"] for row in findings if is_alarm(row)} == {"unexpected", "after_completion"}
