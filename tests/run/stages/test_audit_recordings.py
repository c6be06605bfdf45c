"""Recordings audited end to end; `tests.support.harness` has to give the same rows and findings.

Recordings of one kind lie side by side as copies of one cluster: one audit judges each by itself.
`make test-full` audits some recordings alone as well, and `make reliability` all.
"""

import re
from pathlib import Path
from typing import Any

import pytest
from pyspark.sql import SparkSession

from pipeline.gate.policy import is_failing
from pipeline.model.finding import Finding
from pipeline.settings.config import Config
from pipeline.storage.tables.run_tables import RunTables
from schemas import silver
from tests.spark.audits import copy_side_by_side, list_findings, run_audit
from tests.support import harness
from tests.support.counts import IS_LARGE
from tests.support.doubts import list_doubts
from tests.support.following import follow
from tests.support.recordings import all_recordings, recording
from tests.support.score import find_mismatches, read_expectation
from tests.support.shared_fixtures import shared_fixture

pytestmark = [pytest.mark.spark, pytest.mark.slow]
GROUPS = {
    "version 0": (
        "08a", "09a", "10a", "13a", "15a", "16a", "19", "20a", "23", "26a", "37a", "51a"
    ),
    "version 2": ("05c", "14a", "53a"),
    "wrapped": ("12a", "05c"),
}  # fmt: skip
ALONE = all_recordings() if IS_LARGE else list(map(recording, ("20a", "30", "45a", "52a", "64a")))
"""A dead broker, the oldest Kafka, a live copy with Kafka Streams, two disks, and Flink."""
_ONE_OF_MANY = re.compile(
    r"(?<![\w.-])1 (?:\w+ )?(?:batch|record|commit|marker|transaction|id|time|byte|entri)e?s\b"
)
_NOTHING = re.compile(r"\b(?:offset|epoch|byte|(?<!transactional )id|belongs to) none\b")


@pytest.mark.parametrize(
    "name", ["version 0", "version 2", pytest.param("wrapped", marks=pytest.mark.full)]
)
def test_recordings_hold_what_they_are_expected_to_hold(
    spark: SparkSession, name: str, tmp_path: Path
) -> None:
    folders = [recording(number) for number in GROUPS[name]]
    tree = copy_side_by_side({path.name: path / "logs" for path in folders}, tmp_path / "in")
    result = run_audit(spark, tree, tmp_path / "out", deep=True)
    assert result.summary["coverage"]["copies"] == len(folders)
    findings = list_findings(result)
    assert find_mismatches(findings, _merge_expectations(folders)) == []
    assert [mistake for finding in findings for mistake in _find_bad_texts(finding)] == []
    if name == "version 0" and not IS_LARGE:
        return  # One comparison with the harness is enough, and this group is the largest.
    in_memory = harness.read(tree, Config(deep=True))
    (followed,) = follow(in_memory)
    assert [row | {"run_id": None} for row in findings] == [
        row.to_row() for row in followed.findings
    ]
    for table in silver.TABLES:
        rows = RunTables(str(tmp_path / "out"), result.run_id).read(table).to_pylist()
        if "read_by" in table.names:
            assert {row["read_by"] for row in rows} <= {result.run_id}
            rows = [row | {"read_by": in_memory.tables.run.run_id} for row in rows]
        assert sorted(map(repr, rows)) == sorted(map(repr, in_memory.read_rows(table))), table.name


def _merge_expectations(folders: list[Path]) -> dict[str, Any]:
    whole: dict[str, Any] = {"must": [], "may": [], "never": [], "max_certainty_by_class": {}}
    for folder in folders:
        expectation = read_expectation(folder)
        for name in ("must", "may", "never"):
            whole[name] += expectation.get(name, [])
        whole["max_certainty_by_class"] |= expectation.get("max_certainty_by_class", {})
    return whole


def _find_bad_texts(finding: dict[str, Any]) -> list[str]:
    """Returns the texts that say `1 batches`, or that name what is not there: `offset none`."""
    texts = (finding["title"], finding["explanation"], finding["advice"])
    return [text for text in texts if _ONE_OF_MANY.search(text) or _NOTHING.search(text)]


@shared_fixture
def failures_and_doubts(folder: Path) -> tuple[list[str], list[str]]:
    audit = harness.read(folder / read_expectation(folder).get("input", "logs"))
    findings = map(Finding.from_row, audit.findings)
    failures = [row.title for row in findings if is_failing(row, audit.config.gate)]
    return failures, list_doubts(audit)


@pytest.mark.full
@pytest.mark.parametrize("folder", all_recordings(), ids=lambda folder: folder.name)
def test_failures_and_doubts_fit_the_expected_exit_code(
    failures_and_doubts: tuple[list[str], list[str]], folder: Path
) -> None:
    failures, doubts = failures_and_doubts
    exit_codes = read_expectation(folder)["exit"]
    if failures:
        assert 1 in exit_codes, failures
    else:
        assert (3 if doubts else 0) in exit_codes, doubts


@pytest.mark.full
@pytest.mark.parametrize("folder", ALONE, ids=lambda folder: folder.name)
def test_a_recording_alone(spark: SparkSession, folder: Path, tmp_path: Path) -> None:
    expect = read_expectation(folder)
    result = run_audit(spark, folder / expect.get("input", "logs"), tmp_path)
    assert find_mismatches(list_findings(result), expect, result.exit_code) == []
