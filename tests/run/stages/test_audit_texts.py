"""A ticket as it was pasted gives findings, or one sentence that says what it is."""

from pathlib import Path

import pytest
from pyspark.sql import SparkSession

from pipeline.bronze.inputs.input_check import WANTED
from pipeline.model.verdict import Verdict
from pipeline.report import terminal
from tests.spark.audits import list_findings, run_audit

pytestmark = [pytest.mark.spark, pytest.mark.slow]

DUMPS = Path(__file__).parents[2] / "dumps"


@pytest.mark.parametrize(
    ("ticket", "classes"),
    [("44-kafka-utils-isvalid-false", ["crc"]), ("45-transactional-foo-30", [])],
)
def test_a_dump_redirected_by_powershell(
    spark: SparkSession, ticket: str, classes: list[str], tmp_path: Path
) -> None:
    text = (DUMPS / f"{ticket}.txt").read_text(encoding="utf-8").replace("\n", "\r\n")
    (tmp_path / "ticket.txt").write_bytes(text.encode("utf-16"))
    result = run_audit(spark, tmp_path / "ticket.txt", tmp_path / "out")
    assert [finding["class"] for finding in list_findings(result)] == classes
    assert result.verdict is (Verdict.FAILED if classes else Verdict.PASSED)


@pytest.mark.parametrize(
    ("ticket", "reason"),
    [
        ("39-describe-producers-43.txt", "kafka-transactions.sh describe-producers"),
        (".", "empty"),
    ],
)
def test_what_holds_no_log_is_one_sentence(
    spark: SparkSession,
    ticket: str,
    reason: str,
    tmp_path: Path,
    capsys: pytest.CaptureFixture[str],
) -> None:
    (tmp_path / "empty").mkdir()
    source = tmp_path / "empty" if ticket == "." else DUMPS / ticket
    result = run_audit(spark, source, tmp_path / "out")
    assert result.exit_code == 3
    terminal.show(result, "text")
    screen = " ".join(capsys.readouterr().out.split())
    assert screen.startswith("UNKNOWN")
    assert reason in screen
    screen, _, next_command = screen.partition(" Next ")
    assert ("show --from" in next_command) is ("describe-producers" in ticket)
    assert WANTED in screen
