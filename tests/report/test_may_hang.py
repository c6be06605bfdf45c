"""An open transaction that a copy cannot decide leads every report, and looks clean in none."""

import json
import shutil
from xml.etree import ElementTree

import pytest

from jobs import cli
from pipeline.report.junit import render_junit
from pipeline.report.markdown import render_markdown
from tests import harness, stored_output
from tests.doubts import list_doubts
from tests.recordings import recording
from tests.report.rendered import change_summary, render_page, render_screen

pytestmark = pytest.mark.spark

LINES = """\
May hang  h-topic-1@6 (the copied coordinator logs do not show 1 open
          transaction). To find out, copy every partition of
          __transaction_state, from all brokers, and audit again
"""
TEXT = " ".join(LINES.split()[2:])


@pytest.fixture
def run(tmp_path, monkeypatch):
    """The summary for a hanging partition that was copied without its coordinator."""
    monkeypatch.setenv("COLUMNS", "80")
    shutil.copytree(recording("06") / "logs/broker-1/h-topic-1", tmp_path / "copy/h-topic-1")
    doubts = list_doubts(harness.read(tmp_path / "copy"))
    return change_summary(verdict="unknown", could_not_judge=["orders-0 is absent", *doubts])


@pytest.fixture
def output(tmp_path, run):
    folder = tmp_path / "out/runs" / run["run_id"]
    folder.mkdir(parents=True)
    (folder / "summary.json").write_text(json.dumps(run))
    (folder / "findings.jsonl").touch()
    return stored_output.write(tmp_path / "out", stored_output.tables(), run)


def test_the_screen_names_it_once_below_the_verdict(run):
    verdict, _, rest = render_screen(run).partition("\n")
    assert verdict.startswith("UNKNOWN")
    assert rest.startswith(LINES)
    assert rest.count("h-topic-1@6") == 1
    assert rest.endswith(" blocked --bootstrap-server <host:port>\n")


def test_the_page_does_not_say_that_nothing_is_blocked(run, output):
    verdict = render_page(run, [], output).partition("</section>")[0]
    assert f"<strong>May hang:</strong> {TEXT}" in verdict
    assert "blocked now" not in verdict


def test_ci_sees_no_passed_detector(run, output):
    assert f"May hang: `{TEXT}`" in render_markdown(run, [], 10, output).partition("###")[0]
    cases = ElementTree.fromstring(render_junit(run, [], 10)).iterfind(".//testcase[error]")
    errors = {case.get("name"): case.find("error").get("message") for case in cases}
    assert errors == {"hanging_transaction": f"May hang: {TEXT}"}


def test_show_begins_with_it(output, capsys):
    assert cli.run(["show", "--output", output]) == 0
    assert capsys.readouterr().out.startswith(LINES)
