"""The questions that people come with, asked of recordings. Each answer must be in the first ten lines."""

from __future__ import annotations

import io
import json
import re
from contextlib import redirect_stdout
from functools import partial
from pathlib import Path

import pytest
from pyspark.sql import SparkSession

from jobs import cli
from pipeline.answers.copy_tables import CopyTables, open_copies
from pipeline.answers.questions import answer
from pipeline.answers.timeouts import describe_timeouts
from pipeline.gold.findings import is_selected
from pipeline.settings.sections import Selection
from pipeline.spark.tasks import SparkTasks
from pipeline.storage import commits, workers
from tests.recordings import recording
from tests.spark.audits import copy_side_by_side, run_audit
from tests.storage import released

pytestmark = pytest.mark.spark
SIDE_BY_SIDE = ("05a", "06", "10a", "16a", "20a")


@pytest.fixture(scope="module")
def flink(spark: SparkSession, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The output for a Flink job that was restored after its transactions had timed out."""
    output = tmp_path_factory.mktemp("flink")
    run_audit(spark, recording("64a") / "logs", output)
    return output


@pytest.fixture(scope="module")
def several(spark: SparkSession, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """One output for several recordings, each a copy of its own."""
    root = tmp_path_factory.mktemp("several")
    logs = copy_side_by_side(
        {name: recording(name) / "logs" for name in SIDE_BY_SIDE}, root / "logs"
    )
    run_audit(spark, logs, root / "output")
    return root / "output"


def _read_first_lines(output: Path, *arguments: str, count: int | None = 10) -> str:
    with redirect_stdout(io.StringIO()) as printed:
        assert cli.run([*arguments, "--output", str(output)]) == 0
    return " ".join(" ".join(printed.getvalue().splitlines()[:count]).split())


def _open_copy(output: Path, name: str) -> CopyTables:
    (summary,) = output.glob("runs/*/summary.json")
    copies = open_copies(str(output), json.loads(summary.read_text()), [])
    return next(copy for copy in copies if name in copy.log_dir.split("/"))


@pytest.mark.parametrize(
    ("question", "parts"),
    [
        ("h-topic-0@0", ["COMMITTED", "h-ok", "by the client", "can read it"]),
        ("h-topic-3@6", ["ABORTED", "h-late", "23:53:22Z (marker at offset 7) by the client"]),
        ("h-topic-1@7", ["OPEN", "h-notlisted", "It hangs and has no deadline"]),
        ("h-topic-1@8", ["COMMITTED", "cannot read it yet. They wait at offset 6"]),
        ("h-topic-0@13", ["MARKER", "COMMIT marker, not a record"]),
        ("o-out-0@2", ["ABORTED", "log was by the client", "In this partition, the"]),
        ("h-topic [0] at offset 1,200", ["UNWRITTEN h-topic-0@1200"]),
        ("h-topic-0@14", ["UNWRITTEN"]),
        ("c-compact-0@1", ["REMOVED", "compacted up to offset 679"]),
        (
            "h-topic-0",
            [
                "CLEAR",
                "open in this partition",
                "13, is a COMMIT marker",
                "a lag of 1 and has nothing left",
            ],
        ),
        (
            "h-topic-5",
            ["BLOCKED", "since 2026-11-27 23:53:23Z", "deadline is 2026-11-28 00:03:23Z"],
        ),
        ("s-topic-1", ["BLOCKED", "decided COMMIT", "No timeout applies"]),
        ("h-topic", ["BLOCKED", "h-topic-1 at offset 6", "h-topic-2@6, h-topic-3@8, h-topic-5@6"]),
        ("424242", ["OPEN", "h-topic-2 offset 6", "No coordinator in the copy knows"]),
        ("f-1", ["COMMITTED", "2 committed, 4 aborted, none open", "by a fence"]),
        ("o-in [0] offset -1: UNSTABLE_OFFSET_COMMIT", ["BLOCKED", "g-pending", "o-3"]),
        ("Was h-topic-3\u00a0offset\u00a06 committed?", ["ABORTED h-topic-3@6"]),
        ("g-pending", ["BLOCKED", "cannot fetch its offset of o-in-0", "o-3", "deadline is"]),
        (
            "g-simple",
            [
                "WARNING",
                "went back on o-in-3",
                "o-in-0: committed offset 8",
                "o-in-1: committed offset 9, log end 10, lag 1; left: 1 readable record",
                "o-in-2: committed offset 7",
            ],
        ),
    ],
)
def test_show_begins_with_the_answer(several: Path, question: str, parts: list[str]) -> None:
    text = _read_first_lines(several, "show", question)
    assert [part for part in parts if part not in text] == [], text


@pytest.mark.parametrize("name", ["05a", "06"])
def test_answers_agree_with_what_the_broker_gave_a_consumer(several: Path, name: str) -> None:
    partitions = json.loads((recording(name) / "truth.json").read_text())["serverFacts"][
        "partitions"
    ]
    with commits.remember_listings():
        copies = [_open_copy(several, name)]
        for truth in [row for row in partitions if not row["topic"].startswith("__")][:2]:
            partition = f"{truth['topic']}-{truth['partition']}"
            assert f"last stable offset is {truth['lso']}," in answer(copies, partition)[1].text
            fates = [answer(copies, f"{partition}@{offset}") for offset in range(truth["hw"])]
            readable = sum("can read it" in lines[1].text for lines in fates)
            assert readable == truth["readCommitted"]["count"]
            assert (
                sum(lines[0].label != "MARKER" for lines in fates)
                == truth["readUncommitted"]["count"]
            )


@pytest.mark.parametrize("name", ["05a", "06", "10a", "16a"])
def test_records_are_counted_as_a_consumer_got_them(several: Path, name: str) -> None:
    facts = json.loads((recording(name) / "truth.json").read_text())["serverFacts"]
    with commits.remember_listings():
        copies = [_open_copy(several, name)]
        for truth in [row for row in facts["partitions"] if not row["topic"].startswith("__")]:
            lines = dict(answer(copies, f"{truth['topic']}-{truth['partition']}"))
            assert f"holds {truth['readCommitted']['count']:,} readable" in lines["Records"]


def test_a_table_of_find_hanging_is_answered(several: Path) -> None:
    table = recording("06") / "dump/cli/kafka-transactions-find-hanging-default.txt"
    text = _read_first_lines(several, "show", "--from", str(table))
    assert "OPEN h-topic-2@6 belongs to a transaction of producer 424242" in text
    text = _read_first_lines(several, "show", "--from", str(table), count=None)
    assert f"show {text.split('(finding ')[1][:12]} --output {several}" in text


def test_every_report_names_the_timeouts(flink: Path) -> None:
    sentence = "2 transactions of orders-sink (looks like Flink, a guess) ended by timeout, 75 records aborted "
    sentence += "(within fl-out-0"
    screen = _read_first_lines(flink, "gate", count=None)
    assert sentence in screen
    assert (
        "they are lost. Waiting No read_committed consumer waits at the end of this copy." in screen
    )
    (summary,) = flink.glob("runs/*/summary.json")
    for name in ("summary.json", "summary.md", "junit.xml", "report.html"):
        assert sentence in summary.with_name(name).read_text()
    page = summary.with_name("report.html").read_text()
    assert re.search(r'class="answer look">[^<]*</span></td><td>2 transactions', page)


@pytest.mark.full
def test_spark_tasks_count_timeouts_alike(spark, flink, monkeypatch):
    (file,) = flink.glob("runs/*/summary.json")
    summary = json.loads(file.read_text())
    (copy,) = open_copies(str(flink), summary, [])
    monkeypatch.setattr(workers, "is_distributed", bool)
    with workers.use_engine(SparkTasks(spark)):
        timeouts = describe_timeouts(copy, partial(is_selected, selection=Selection()))
        assert timeouts == summary["overview"]["timeouts"]


def test_a_record_that_a_timeout_aborted(flink: Path) -> None:
    text = _read_first_lines(flink, "show", "fl-out-0@672")
    assert text.startswith("ABORTED fl-out-0@672 belongs to a transaction of orders-sink-0-6")
    assert "(marker at offset 717) by the coordinator after its timeout of 8 s" in text
    assert "they are lost" in text
    assert _read_first_lines(flink, "show", "fl-in-0@0").startswith("WRITTEN")


def test_the_timeline_of_a_record_has_the_markers_of_its_transaction(flink: Path) -> None:
    text = _read_first_lines(flink, "show", "fl-out-0@672", count=None)
    assert "ABORT marker fl-out-0 offset 717" in text
    assert "ABORT marker fl-out-1 offset 33" in text


def test_the_log_of_the_flink_job_is_answered(flink: Path) -> None:
    log = json.loads((recording("64a") / "truth.json").read_text())["B"]["log"]
    text = _read_first_lines(flink, "show", "\n".join(log), count=None)
    total = "Timeouts 2 transactions of orders-sink (looks like Flink, a guess) ended by timeout, 75 records"
    assert text.startswith(total)
    assert _read_first_lines(flink, "show", "orders-sink").startswith(total)
    assert text.count("ABORTED") == 2
    assert "Either its transaction ran into transaction.timeout.ms" in text
    assert "orders-sink-0-6" in text
    assert "38 records within fl-out-0 offsets 671 to 715" in text


def test_an_output_of_the_released_version_is_answered(spark: SparkSession, tmp_path: Path) -> None:
    output = Path(released.unpack(tmp_path))
    assert "(marker at offset 14) by an operator" in _read_first_lines(
        output, "show", "h-topic-1@6"
    )
    assert "Its deadline is 2026-11-28 00:03:23Z" in _read_first_lines(output, "report")


@pytest.mark.full
def test_two_nights_in_one_redacted_run(
    spark: SparkSession, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    logs = copy_side_by_side(
        {"b": recording("06") / "logs", "a": recording("07") / "logs"}, tmp_path / "logs"
    )
    output = tmp_path / "output"
    waiting = run_audit(spark, logs, output, redact=True).summary["overview"]["waiting"]
    assert waiting.startswith("In the newest of 2 copies")
    assert "h-topic-5 at offset 6" in waiting
    assert "h-open-legal" not in waiting
    assert cli.run(["show", "h-topic-1@6", "--output", str(output)]) == 0
    text = " ".join(capsys.readouterr().out.split())
    assert text.index("by an operator") < text.index("An older one") < text.index("OPEN")
    assert "h-notlisted" not in text
    assert cli.run(["show", "h-notlisted", "--output", str(output)]) == 2
    assert "The run is redacted" in capsys.readouterr().err
