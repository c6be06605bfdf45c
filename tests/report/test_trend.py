"""The page's trend over the kept runs."""

import html
import json
import re
from pathlib import Path
from types import SimpleNamespace

import pytest

from jobs import cli
from pipeline.model.text import sanitise
from pipeline.model.verdict import Verdict
from pipeline.report.figures.trend_chart import MAX_BARS
from pipeline.report.page import MAX_OPEN_RUNS, render_page_files
from pipeline.report.trend import INCOMPLETE, MAY_BE_WRONG, UNKNOWN_SELECTION
from pipeline.run.finish import finish_run
from pipeline.run.verdict.conclusion import AuditResult, build_run_row
from pipeline.settings.config import Config
from pipeline.storage.tables import stored
from pipeline.storage.tables.run_tables import RunTables
from schemas import gold
from tests.report.hostile import corpus
from tests.report.rendered import change_summary
from tests.storage.released import RELEASES, refuse_spark, unpack
from tests.support import stored_output
from tests.support.stored_output import Row
from tests.support.texts import find_numbers, has_facts

pytestmark = pytest.mark.slow

GREEN_DOT = 'fill="#2f7d4f"'


def make_night(run_id: str, **changes: object) -> Row:
    return change_summary(run_id=run_id, **{"selection": {}} | changes)


def cut_trend(page: str) -> str:
    section = re.search('<section class="trend".*?</section>', page, re.DOTALL)
    return section[0] if section else ""


def read_trend(output: Path | str, run_id: str) -> str:
    return cut_trend(Path(output, "runs", run_id, "report.html").read_text())


def render_trend(output: Path, *nights: Row) -> str:
    rows = [{"summary": json.dumps(night)} for night in nights[:-1]]
    files = render_page_files(
        RunTables(str(output), nights[-1]["run_id"]), nights[-1], [], Config(), rows
    )
    return cut_trend(files["report.html"])


def list_run_ids(section: str) -> list[str]:
    return list(map(html.unescape, re.findall("<code>(.*?)</code>", section)))


def list_rows(section: str) -> list[str]:
    rows = re.findall("<tr class.*?</tr>", section, re.DOTALL)
    return [" ".join(re.sub("<.*?>", " ", row).split()) for row in rows]


def make_result(output: Path, night: Row) -> AuditResult:
    folder = str(output / "runs" / night["run_id"])
    return AuditResult(night["run_id"], Verdict.PASSED, 0, night, [], folder)


def store_nights(output: Path, count: int) -> None:
    """Only the newest run gets tables, because the trend reads nothing else of the others."""
    for number in range(1, count):
        row = build_run_row(make_result(output, make_night(f"n{number}")), number)
        stored.replace_rows([row], gold.RUN, str(output), f"n{number}")
    stored_output.write(output, stored_output.tables(), make_night(f"n{count}"), count, f"n{count}")


@pytest.mark.parametrize("release", RELEASES)
def test_the_trend_of_a_released_output_ends_at_the_chosen_run(tmp_path, monkeypatch, release):
    refuse_spark(monkeypatch)
    output = unpack(tmp_path, release)
    for run_id in ("monday", "wednesday"):
        assert cli.run(["report", "--output", output, "--run-id", run_id]) == 0
    assert cli.run(["gate", "--output", output, "--run-id", "tuesday"]) == 1
    assert not read_trend(output, "monday")
    assert list_run_ids(read_trend(output, "tuesday")) == ["tuesday", "monday"]
    section = read_trend(output, "wednesday")
    wednesday, tuesday, monday = list_rows(section)
    assert has_facts(wednesday, "2026-11-27 23:54:36Z", "wednesday", "failed")
    assert section.count("</time> <strong>") == 1
    assert wednesday.endswith(" 1 0 0 7 3 6 0 1")
    assert tuesday.endswith(" 8 0 0 4 0 0 0 0")
    assert monday.endswith(" 8 0 0 4 12 0 0 0")
    assert ": 3 failed." in section
    assert (UNKNOWN_SELECTION in monday) == (release == RELEASES[0])


@pytest.mark.parametrize(
    ("run_id", "keep_runs", "expected"),
    [("n4", 3, ["n4", "n3", "n2"]), ("n1", 3, ["n1", "n3", "n2"]), ("n4", 1, [])],
)
def test_an_audit_shows_the_runs_that_stay(tmp_path, run_id, keep_runs, expected):
    store_nights(tmp_path, 3)
    output, night = str(tmp_path), make_night(run_id)
    config = Config(output=output, keep_runs=keep_runs, read_all=True)
    run = SimpleNamespace(
        tables=RunTables(output, run_id),
        run_id=run_id,
        output=output,
        config=config,
        ingested=SimpleNamespace(segments=[]),
    )
    step = SimpleNamespace(
        history=stored.read_completed_runs(output),
        begin_stage=lambda name: None,
        summarise_timing=lambda: night["timing"],
    )
    finish_run(run, make_result(tmp_path, night), step)
    assert list_run_ids(read_trend(output, run_id)) == expected


def test_gate_shows_its_own_judgement_and_report_leaves_it(tmp_path):
    store_nights(tmp_path, 2)
    options = ["--output", str(tmp_path)]
    assert cli.run(["report", *options, "--topics", "orders"]) == 0
    assert ": 2 passed." in read_trend(tmp_path, "n2")
    assert cli.run(["gate", *options, "--topics", "orders"]) == 0
    assert ": 1 passed, 1 " in read_trend(tmp_path, "n2")
    assert (tmp_path / "runs/n2/report.html").read_text().count('<tr class="passed limited">') == 1


def test_an_unknown_night_without_findings_does_not_look_clean(tmp_path):
    unknown = make_night("a", verdict="unknown", exit_code=3, coverage={"last_broker_ms": None})
    broken = make_night("b", verdict="unknown", exit_code=4)
    failed = make_night("c", verdict="failed", exit_code=1, could_not_judge=["a broker is missing"])
    section = render_trend(tmp_path, unknown, broken, failed)
    newest, middle, oldest = list_rows(section)
    assert re.match(rf"\D+ a unknown {re.escape(INCOMPLETE)}", oldest)
    assert MAY_BE_WRONG in middle
    assert f"failed {INCOMPLETE}" in newest
    assert section.count('class="shade"') == 2
    assert GREEN_DOT not in section
    assert "answer good" not in section


@pytest.mark.parametrize(
    ("night", "options"),
    [
        (make_night("a", selection={"group": "secret", "since_ms": 0}), "--group, --since"),
        (make_night("a", selection={"producer_id": 0}), "--producer-id"),
        (make_night("a", input={"only_some_topics": True, "topics": "secret"}), "--topics"),
        (change_summary(run_id="a", input={"only_some_topics": True}), "--topics"),
        (change_summary(run_id="a", command_line=["x", "--group=secret"]), "--group"),
        (change_summary(run_id="a", judged_by={"command_line": ["--until", "1"]}), "--until"),
    ],
)
def test_a_limited_run_is_not_comparable(tmp_path, night, options):
    section = render_trend(tmp_path, night, make_night("b"))
    whole, limited = list_rows(section)
    assert re.search(f"passed [^-]*{options}\\.", limited)
    assert re.search(r" b passed[ \d]+$", whole)
    assert section.count(GREEN_DOT) == section.count("answer good") == 1
    assert section.count('class="shade"') == 1
    assert "secret" not in section


def test_nights_with_the_same_topics_are_comparable_with_each_other(tmp_path):
    def limit(run_id: str, topics: str, **others: str) -> Row:
        read = {"only_some_topics": True, "topics": topics}
        return make_night(run_id, input=read, selection={"topics": topics, **others})

    nights = [make_night("a"), limit("b", "other"), limit("c", "secret,x", group="g")]
    section = render_trend(tmp_path, *nights, limit("d", "secret,x"), limit("e", "x, secret"))
    classes = re.findall('<tr class="(.*?)"', section)
    assert classes == ["passed"] * 2 + ["passed limited"] * 3
    assert section.count(GREEN_DOT) == 2
    assert "secret" not in section


def test_a_redacted_page_shows_only_runs_of_its_key(tmp_path):
    def redact(run_id: str, key_name: str) -> Row:
        return make_night(run_id, redaction={"key_name": key_name, "text": "pseudonyms"})

    others = [make_night("secret-plain"), redact("secret-other", "k2")]
    section = render_trend(tmp_path, *others, redact("a", "k1"), redact("b", "k1"))
    assert list_run_ids(section) == ["b", "a"]
    assert find_numbers(re.search("<p>(.*?)</p>", section, re.DOTALL)[1]) == ["2", "2", "2"]
    assert "secret" not in section
    assert not render_trend(tmp_path, *others, redact("b", "k1"))


def test_hundreds_of_runs_with_any_id_stay_readable_text(tmp_path):
    run_ids = [*corpus()[:199], "last"]
    section = render_trend(tmp_path, *map(make_night, reversed(run_ids)))
    assert list_run_ids(section) == list(map(sanitise, run_ids))
    assert len(list_rows(section.partition("<details>")[0])) == MAX_OPEN_RUNS
    assert section.count(GREEN_DOT) == MAX_BARS
    plain = render_trend(tmp_path, *(make_night(f"n{number}") for number in range(200)))
    assert re.findall(r"<[^\s>]*", section) == re.findall(r"<[^\s>]*", plain)


def test_one_critical_finding_shows_beside_thousands_of_minor_ones(tmp_path):
    night = make_night("a", counts={"by_severity": {"critical": 1, "minor": 9000}})
    section = render_trend(tmp_path, night, make_night("b"))
    (height,) = re.findall(r'height="([\d.]+)"[^>]*class="critical"', section)
    assert float(height) >= 2
