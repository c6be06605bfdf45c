"""The answers of docs/faq.md are what its commands print now."""

from __future__ import annotations

from pathlib import Path

import pytest
from pyspark.sql import SparkSession

from jobs import sql
from pipeline.model.errors import UsageError
from tests.recordings import recording
from tools.answers import BLOCK, PAGE, PREPARED, Answers, _select_lines


def test_only_the_lines_asked_for() -> None:
    lines = [f"line {number}" for number in range(1, 7)]
    assert _select_lines(lines, None) == lines
    assert _select_lines(lines, "1-2, 5") == ["line 1", "line 2", "...", "line 5", "..."]
    assert _select_lines(lines, "2-6") == ["...", *lines[1:]]


def test_every_block_of_the_page_is_a_command_with_an_answer() -> None:
    text = PAGE.read_text(encoding="utf-8")
    blocks = [match["said"] for match in BLOCK.finditer(text)]
    assert len(blocks) == text.count("```console") == text.count("\n### ")
    assert all(output.strip() for output in blocks)


@pytest.mark.spark
@pytest.mark.slow
@pytest.mark.full
def test_the_answers_are_current(spark: SparkSession, tmp_path: Path) -> None:
    text = PAGE.read_text(encoding="utf-8")
    match = PREPARED.search(text)
    assert match is not None
    answers = Answers(spark, tmp_path)
    for name in match[1].split():
        logs = recording(name) / "logs"
        answers.run(f"./spark-submit.sh --input {logs} --output audits/{name}")
    assert answers.page(text) == text, "run: python -m tools.answers"


@pytest.mark.spark
@pytest.mark.slow
def test_an_unknown_question_and_an_empty_output_are_refused(
    spark: SparkSession, tmp_path: Path
) -> None:
    with pytest.raises(UsageError, match="numbers 1 to"):
        sql.run("99", str(tmp_path))
    with pytest.raises(UsageError, match="no completed run"):
        sql.run("1", str(tmp_path))
