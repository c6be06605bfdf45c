"""The questions that people come with, asked of recordings. The outcome must be in the first ten lines."""

import io
import json
import re
from contextlib import redirect_stdout
from functools import partial
from pathlib import Path

import pytest
from pyspark.sql import SparkSession

from jobs import cli, show
from pipeline.answers.copy_tables import CopyTables, open_copies
from pipeline.answers.paste.events import read_paste
from pipeline.answers.producers import endings
from pipeline.answers.producers.timeouts import describe_timeouts
from pipeline.answers.questions import answer
from pipeline.answers.texts.pasted_answers import answer_text
from pipeline.gold.finding_lists import is_selected
from pipeline.settings.sections import Selection
from pipeline.spark.tasks import SparkTasks
from pipeline.storage import commits, workers
from pipeline.storage.tables.run_tables import RunTables
from tests.report.answered import ask, list_causes, list_codes, list_numbers
from tests.spark.audits import copy_side_by_side, run_audit
from tests.storage import released
from tests.support.recordings import recording
from tests.support.texts import find_numbers, has_facts

pytestmark = [pytest.mark.spark, pytest.mark.slow]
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


def _open_copies(output: Path) -> list[CopyTables]:
    (file,) = output.glob("runs/*/summary.json")
    findings = show.StoredRun(str(output), file.parent.name).read_findings()
    return open_copies(
        RunTables(str(output), file.parent.name),
        json.loads(file.read_text()),
        findings,
    )


def _open_copy(output: Path, name: str) -> CopyTables:
    return next(copy for copy in _open_copies(output) if name in copy.log_dir.split("/"))


@pytest.mark.parametrize(
    ("question", "parts", "codes"),
    [
        ("h-topic-0@0", ["COMMITTED", "h-ok"], {"readable"}),
        (
            "h-topic-3@6",
            ["ABORTED", "h-late", "23:53:22Z", "offset 7"],
            {"open:client", "open:late_request"},
        ),
        ("h-topic-1@7", ["OPEN", "h-notlisted"], {"read_finding"}),
        ("h-topic-1@8", ["COMMITTED", "offset 6"], {"held_back", "read_finding"}),
        ("h-topic-0@13", ["MARKER", "COMMIT"], {"marker"}),
        ("o-out-0@2", ["ABORTED"], {"open:client", "open:late_request"}),
        ("h-topic [0] at offset 1,200", ["UNWRITTEN h-topic-0@1200"], {"beyond_end"}),
        ("h-topic-0@14", ["UNWRITTEN"], {"at_end"}),
        ("c-compact-0@1", ["REMOVED", "679"], {"proven:compaction"}),
        ("h-topic-0", ["CLEAR", "13", "COMMIT"], {"lag_without_records"}),
        ("h-topic-5", ["BLOCKED", "2026-11-27 23:53:23Z", "2026-11-28 00:03:23Z"], {"wait"}),
        ("s-topic-1", ["BLOCKED", "COMMIT"], {"open_transaction"}),
        ("h-topic", ["BLOCKED", "h-topic-1", "h-topic-2@6, h-topic-3@8, h-topic-5@6"], set()),
        ("424242", ["OPEN", "h-topic-2 offset 6"], {"read_finding"}),
        ("f-1", ["WARNING", "COMMITTED", " 2 ", " 4 "], set()),
        ("o-in [0] offset -1: UNSTABLE_OFFSET_COMMIT", ["BLOCKED", "g-pending", "o-3"], set()),
        ("Was h-topic-3\u00a0offset\u00a06 committed?", ["ABORTED h-topic-3@6"], set()),
        ("g-pending", ["WAITING", "o-in-0", "o-3"], {"pending_offsets", "wait"}),
        ("g-simple", ["WARNING", "o-in-3"], {"rewind"}),
    ],
)
def test_show_begins_with_the_answer(
    several: Path, question: str, parts: list[str], codes: set[str]
) -> None:
    text = _read_first_lines(several, "show", question)
    assert [part for part in parts if part not in text] == [], text
    if codes:
        with commits.remember_listings():
            assert codes <= list_codes(*answer(_open_copies(several), question))


def test_a_fenced_id_gets_its_problem_and_then_the_cause_of_its_last_abort(several: Path) -> None:
    facts = ask([_open_copy(several, "05a")], "f-1").facts
    assert [fact.label for fact in facts[:4]] == ["WARNING", "COMMITTED", "In all", "Aborted"]
    assert "initTransactions" in facts[3].text


def test_show_lists_the_applications(several: Path) -> None:
    assert "g-simple" in _read_first_lines(several, "show", "applications", count=None)


@pytest.mark.parametrize("name", ["05a", "06"])
def test_answers_agree_with_what_the_broker_gave_a_consumer(several: Path, name: str) -> None:
    facts = json.loads((recording(name) / "truth.json").read_text())["serverFacts"]
    with commits.remember_listings():
        copies = [_open_copy(several, name)]
        for truth in [row for row in facts["partitions"] if not row["topic"].startswith("__")][:2]:
            partition = f"{truth['topic']}-{truth['partition']}"
            assert list_numbers(ask(copies, partition), "Offsets")[0] == truth["lso"]
            fates = [
                list_codes(ask(copies, f"{partition}@{offset}")) for offset in range(truth["hw"])
            ]
            assert sum("readable" in fate for fate in fates) == truth["readCommitted"]["count"]
            assert sum("marker" not in fate for fate in fates) == truth["readUncommitted"]["count"]


@pytest.mark.parametrize("name", ["05a", "06", "10a", "16a"])
def test_records_are_counted_as_a_consumer_got_them(several: Path, name: str) -> None:
    facts = json.loads((recording(name) / "truth.json").read_text())["serverFacts"]
    with commits.remember_listings():
        copies = [_open_copy(several, name)]
        for truth in [row for row in facts["partitions"] if not row["topic"].startswith("__")]:
            result = ask(copies, f"{truth['topic']}-{truth['partition']}")
            assert list_numbers(result, "Records")[0] == truth["readCommitted"]["count"]


def test_a_table_of_find_hanging_is_answered(several: Path) -> None:
    table = recording("06") / "dump/cli/kafka-transactions-find-hanging-default.txt"
    text = _read_first_lines(several, "show", "--from", str(table))
    assert all(part in text for part in ("OPEN h-topic-2@6", "producer 424242"))
    text = _read_first_lines(several, "show", "--from", str(table), count=None)
    finding_id = re.search(r"\b([0-9a-f]{12})\)", text)[1]
    assert f"show {finding_id} --output {several}" in text


@pytest.mark.full
def test_every_report_names_the_timeouts(flink: Path) -> None:
    screen = _read_first_lines(flink, "gate", count=None)
    (summary,) = flink.glob("runs/*/summary.json")
    overview = json.loads(summary.read_text())["overview"]
    sentence = overview["timeouts"]
    assert all(has_facts(sentence, fact) for fact in (2, "orders-sink", 75, "fl-out-0"))
    assert sentence in screen
    assert "timeouts_brief" not in overview
    for name in ("summary.json", "summary.md", "junit.xml", "report.html"):
        assert sentence in summary.with_name(name).read_text()
    page = summary.with_name("report.html").read_text()
    assert re.search(r'class="answer look">[^<]*</span></td><td>\D*2 ', page)


@pytest.mark.full
def test_spark_tasks_count_timeouts_alike(spark, flink, monkeypatch):
    (file,) = flink.glob("runs/*/summary.json")
    summary = json.loads(file.read_text())
    (copy,) = open_copies(RunTables(str(flink), summary["run_id"]), summary, [])
    monkeypatch.setattr(workers, "is_distributed", bool)
    with workers.use_engine(SparkTasks(spark)):
        timeouts = describe_timeouts(copy, partial(is_selected, selection=Selection()))
        assert timeouts == summary["overview"]["timeouts"]


@pytest.mark.full
def test_a_record_that_a_timeout_aborted(flink: Path) -> None:
    result = ask(_open_copies(flink), "fl-out-0@672")
    assert result.facts[0].label == "ABORTED"
    assert all(part in result.facts[0].text for part in ("orders-sink-0-6", "717"))
    assert {"proven:timeout", "lost_by_flink"} <= list_codes(result)
    assert _read_first_lines(flink, "show", "fl-in-0@0").startswith("WRITTEN")


@pytest.mark.full
def test_the_timeline_of_a_record_has_the_markers_of_its_transaction(flink: Path) -> None:
    text = _read_first_lines(flink, "show", "fl-out-0@672", count=None)
    assert re.search(r"Z ABORT \D*fl-out-0\D+717\b", text)
    assert re.search(r"Z ABORT \D*fl-out-1\D+33\b", text)


@pytest.mark.full
def test_the_log_of_the_flink_job_is_answered(flink: Path) -> None:
    log = json.loads((recording("64a") / "truth.json").read_text())["B"]["log"]
    text = _read_first_lines(flink, "show", "\n".join(log), count=None)
    total = re.compile(r"Timeouts 2 \D*orders-sink")
    assert text.startswith("ABORTED")
    assert "UNKNOWN" not in text
    assert total.search(text)
    assert total.match(_read_first_lines(flink, "show", "orders-sink"))
    assert total.split(text)[1].count("ABORTED") == 2
    assert list_causes(*answer_text(_open_copies(flink), read_paste("\n".join(log)))) == {
        "proven:timeout"
    }
    assert "orders-sink-0-6" in text
    assert has_facts(text, 38, "fl-out-0", 671, 715)


def test_an_output_of_the_released_version_is_answered(spark: SparkSession, tmp_path: Path) -> None:
    output = Path(released.unpack(tmp_path))
    assert "ABORTED h-topic-1@6" in _read_first_lines(output, "show", "h-topic-1@6")
    (by_operator,) = (cause for cause in endings._ABORT_CAUSES if cause.name == "operator")
    assert by_operator.text in _read_first_lines(output, "show", "h-topic-1@6", count=None)
    assert "2026-11-28 00:03:23Z" in _read_first_lines(output, "report", "--details", count=None)


@pytest.mark.full
def test_two_nights_in_one_redacted_run(
    spark: SparkSession, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    logs = copy_side_by_side(
        {"b": recording("06") / "logs", "a": recording("07") / "logs"}, tmp_path / "logs"
    )
    output = tmp_path / "output"
    waiting = run_audit(spark, logs, output, redact=True).summary["overview"]["waiting"]
    assert find_numbers(waiting)[0] == "2"
    assert re.search(r"h-topic-5\D+6\b", waiting)
    assert "h-open-legal" not in waiting
    assert cli.run(["show", "h-topic-1@6", "--output", str(output)]) == 0
    text = " ".join(capsys.readouterr().out.split())
    assert re.search(r"Copy \D*2 ", text[text.index("ABORTED") : text.index("OPEN")])
    assert "h-notlisted" not in text
    assert cli.run(["show", "h-notlisted", "--output", str(output)]) == 2
    assert show.ASK_BY_PSEUDONYM in capsys.readouterr().err
