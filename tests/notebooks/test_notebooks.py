"""Every notebook runs on one audited output."""

import re
from pathlib import Path
from typing import Any

import pytest
from pyspark.sql import SparkSession

from pipeline.model.errors import UsageError
from pipeline.model.installation import ROOT
from tests.notebooks.conftest import BEFORE, NOW
from tests.support.recordings import recording

pytestmark = [pytest.mark.spark, pytest.mark.slow]


def run(name: str, **parameters: Any) -> dict[str, Any]:
    """Runs a notebook with other parameters; returns its names."""
    text = (ROOT / "notebooks" / f"{name}.py").read_text(encoding="utf-8")
    for key, value in parameters.items():
        text, count = re.subn(rf"^{key} = .*$", f"{key} = {value!r}", text, flags=re.MULTILINE)
        assert count == 1, key
    names: dict[str, Any] = {}
    exec(compile(text, name, "exec"), names)
    return names


def test_start_here(output: Path, spark: SparkSession) -> None:
    names = run("start_here", PATH=str(output))
    first = names["run"].problems.iloc[0]
    assert first.code == "hanging_transaction"
    assert any("hanging transaction" in note.text for note in names["figure"].layout.annotations)


def test_hanging_transaction(output: Path, spark: SparkSession) -> None:
    names = run("hanging_transaction", OUTPUT=str(output), TOPIC="h-topic", PARTITION=1)
    assert [row["last_stable_offset"] for row in names["pins"].to_dict("records")] == [6]
    codes = {row["code"] for row in names["findings"].to_dict("records")}
    assert {"hanging_transaction", "lso_pinned"} <= codes


def test_coordinator_log(output: Path, spark: SparkSession, tmp_path: Path) -> None:
    picture = tmp_path / "picture.html"
    names = run(
        "coordinator_log", OUTPUT=str(output), TRANSACTIONAL_ID="h-ok", PICTURE=str(picture)
    )
    assert "client_commit" in {row["cause"] for row in names["causes"].collect()}
    applications = names["applications"].to_dict("records")
    assert applications
    assert all(row["ids"] >= 1 for row in applications)
    assert picture.read_text(encoding="utf-8").startswith("<svg")


def test_offset_history(output: Path, spark: SparkSession, tmp_path: Path) -> None:
    picture = tmp_path / "picture.html"
    group = {"OUTPUT": str(output), "GROUP_ID": "g-simple", "PICTURE": str(picture)}
    names = run("offset_history", **group)
    offsets = {
        (row["topic"], row["partition"]): row["committed_offset"]
        for row in names["at_moment"].to_dict("records")
    }
    assert offsets[("o-in", 3)] == 2
    assert picture.read_text(encoding="utf-8").startswith("<svg")


def test_application(output: Path, spark: SparkSession) -> None:
    names = run("application", OUTPUT=str(output), GROUP_ID="g-simple")
    view = names["application"].view
    assert "o-in" in {flow.topic for flow in view.inputs}
    assert "g-simple" in set(names["run"].applications.group_id)
    assert names["uneven"].input_reason.notna().any(), "a first commit has no exact count"


@pytest.mark.parametrize(
    "who",
    [
        {"TRANSACTIONAL_ID": "h-late"},
        pytest.param({"TRANSACTIONAL_ID": None, "PRODUCER_ID": 424242}, marks=pytest.mark.full),
    ],
)
def test_producer_timeline(output: Path, spark: SparkSession, who: dict[str, Any]) -> None:
    names = run("producer_timeline", OUTPUT=str(output), **who)
    what = {row["what"] for row in names["timeline"].to_dict("records")}
    assert list(names["producers"].application) == [who["TRANSACTIONAL_ID"] or "unknown"]
    assert str(who["TRANSACTIONAL_ID"] or who["PRODUCER_ID"]) in str(names["answer"])
    assert any("open:" in text for text in what)
    assert ("COMMIT marker" in what or "ABORT marker" in what) is ("PRODUCER_ID" not in who)


@pytest.mark.parametrize("nights", [{"BEFORE": BEFORE, "NOW": NOW}, {}], ids=["named", "newest"])
def test_compare_nights(output: Path, spark: SparkSession, nights: dict[str, str]) -> None:
    names = run("compare_nights", OUTPUT=str(output), **nights)
    changes = {
        (row["code"], row["class"], row["status_before"], row["status_now"])
        for row in names["differences"].to_dict("records")
    }
    assert changes == {
        ("hanging_transaction", "orphan_producer", None, "new"),
        ("lso_pinned", "pinned", None, "new"),
    }


def test_a_run_that_is_not_there_is_no_run_without_findings(
    output: Path, spark: SparkSession
) -> None:
    for parameters in ({"BEFORE": "mistyped"}, {"NOW": "mistyped"}):
        with pytest.raises(UsageError, match="mistyped"):
            run("compare_nights", OUTPUT=str(output), **parameters)
    with pytest.raises(UsageError, match=NOW):
        run("coordinator_log", OUTPUT=str(output), RUN_ID="mistyped")


@pytest.mark.full
@pytest.mark.parametrize("source", ["01", "19", "64a", "dump"])
def test_all_notebooks_need_only_the_path(source: str, spark: SparkSession) -> None:
    """The dump is of one data partition, so it has neither a coordinator nor a group."""
    dump = ROOT / "tests/dumps/03-open-transaction.txt"
    path = dump if source == "dump" else recording(source) / "logs"
    output = run("start_here", PATH=str(path))["run"].output
    for file in (ROOT / "notebooks").glob("*.py"):
        if file.stem != "start_here":
            run(file.stem, OUTPUT=output)


def test_every_notebook_is_in_percent_format_and_is_run_here() -> None:
    here = Path(__file__).read_text(encoding="utf-8")
    for file in (ROOT / "notebooks").glob("*.py"):
        text = file.read_text(encoding="utf-8")
        assert text.startswith("# %% [markdown]\n# # "), file.name
        assert "\n# %% Parameters\n" in text, file.name
        before_first_result = text.partition("kta.display(")[0]
        assert re.findall(r"# ## (.*)", before_first_result) == ["The answer"], file.name
        assert f'run("{file.stem}"' in here, file.name
