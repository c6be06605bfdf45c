"""The output that the manual quotes is what its commands print now."""

from pathlib import Path

import pytest
from pyspark.sql import SparkSession

from jobs import sql
from pipeline.model.errors import UsageError
from tools.answers import BLOCK, PAGES, _select_lines, refresh_page


def test_only_the_lines_asked_for() -> None:
    lines = [f"line {number}" for number in range(1, 7)]
    assert _select_lines(lines, None) == lines
    assert _select_lines(lines, "1-2, 5") == ["line 1", "line 2", "...", "line 5", "..."]
    assert _select_lines(lines, "2-6") == ["...", *lines[1:]]


@pytest.mark.parametrize("page", PAGES, ids=lambda page: page.name)
def test_every_block_of_the_page_is_a_command_with_an_answer(page: Path) -> None:
    text = page.read_text(encoding="utf-8")
    blocks = [match["said"] for match in BLOCK.finditer(text)]
    assert len(blocks) == text.count("```console") > 0
    assert all(output.strip(".\n") for output in blocks)


@pytest.mark.spark
@pytest.mark.slow
@pytest.mark.parametrize(
    "page",
    [
        pytest.param(page, id=page.name, marks=() if page.stem == "tutorial" else pytest.mark.full)
        for page in PAGES
    ],
)
def test_the_answers_are_current(spark: SparkSession, tmp_path: Path, page: Path) -> None:
    text = page.read_text(encoding="utf-8")
    assert refresh_page(text, tmp_path) == text, "run: python -m tools.answers"


@pytest.mark.spark
@pytest.mark.slow
def test_an_unknown_question_and_an_empty_output_are_refused(
    spark: SparkSession, tmp_path: Path
) -> None:
    with pytest.raises(UsageError, match=str(max(sql.read_queries()))):
        sql.run("99", str(tmp_path))
    with pytest.raises(UsageError, match=tmp_path.name):
        sql.run("1", str(tmp_path))
