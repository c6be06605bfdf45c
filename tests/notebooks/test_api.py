"""`kafka_transaction_audit` and the job `sql`."""

import re

import pandas as pd
import pyarrow as pa
import pytest

import kafka_transaction_audit as kta
from jobs import cli
from kafka_transaction_audit import runs
from kafka_transaction_audit.results import convert_rows
from pipeline.model.installation import ROOT
from pipeline.report.timeline.build import Timeline
from pipeline.report.timeline.events import Event
from pipeline.report.words import format_instant
from tests.collect import collecting
from tests.notebooks.conftest import BEFORE, NOW

pytestmark = pytest.mark.slow

HOSTILE = "<img src=x>$a$\x1b[2J\u202e"


def assert_stays_text(result):
    html = result._repr_html_()
    assert "&lt;img src=x&gt;" in html
    assert "mathjax_ignore" in html
    assert not re.search("<img|\x1b|\u202e", html)
    assert not re.search("\x1b|\u202e", repr(result))


def test_users_text_stays_text():
    rows = kta.Rows({"at": [1, 2], HOSTILE: [3, None], "id": [HOSTILE, [HOSTILE]]})
    assert_stays_text(rows)
    assert_stays_text(rows.head(1).set_index("id").T)
    assert_stays_text(kta.plot(rows, "at", HOSTILE, by="id", title=HOSTILE))
    assert_stays_text(
        kta.Answer("<img src=x>", [Timeline([Event("data", 1, HOSTILE, HOSTILE, 0)])])
    )


def test_rows_that_no_cell_is_wide_enough_for_are_not_a_table():
    narrow = kta.Rows({"previous_committed_offset": [7], "reason": ["word " * 100]})
    assert "<table" in narrow._repr_html_()
    wide = kta.Rows({f"{HOSTILE}_{number}": [f"value-{number}-"] for number in range(30)})
    assert "<table" not in wide._repr_html_()
    assert all(f"value-{number}-" in wide._repr_html_() for number in range(30))
    assert_stays_text(wide)


def test_ids_beside_nulls_keep_all_digits():
    assert str(2**62 + 1) in convert_rows(pa.table({"id": [2**62 + 1, None]}))._repr_html_()


@pytest.mark.parametrize(
    ("call", "message"),
    [
        (lambda folder: kta.audit(), "bootstrap_servers"),
        (lambda folder: kta.audit(folder / "absent"), "absent"),
        (lambda folder: kta.audit(folder, output=folder / "out"), "--output .* --input"),
        (lambda folder: kta.audit(folder, settings={"gate.severty": "minor"}), "severty"),
        (lambda folder: kta.open_run(folder / "empty"), "/empty"),
    ],
)
def test_wrong_usage(call, message, tmp_path):
    with pytest.raises(kta.UsageError, match=message):
        call(tmp_path)


@pytest.mark.spark
def test_a_stored_run(output, monkeypatch):
    monkeypatch.setenv("FORCE_COLOR", "1")
    run = kta.open_run(output)
    assert (run.run_id, run.verdict, kta.list_runs(output)) == (NOW, "failed", [BEFORE, NOW])
    assert isinstance(run.findings, pd.DataFrame)
    assert str(run).startswith("FAILED")
    assert "kafka-transactions.sh" in run.findings._repr_html_()
    assert "failed" in run.findings.head(0)._repr_html_()
    assert_stays_text(run.findings.assign(title=HOSTILE, advice=HOSTILE))
    answer = run.show("h-topic-1@6")
    assert "<svg" in answer._repr_html_()
    assert format_instant(answer.timelines[0].events[0].time_ms) in str(answer)

    assert len(run.table("gold.finding")) == len(run.findings)
    rows = run.table("silver.transaction", transactional_id="h-ok")
    assert set(rows.transactional_id) == {"h-ok"}
    assert run.sql("select :id as id", id="it's {x}").id[0] == "it's {x}"
    with pytest.raises(kta.UsageError, match=r"'silver\.transaction'"):
        run.table("silver.transactions")
    monkeypatch.setattr(runs, "MAX_ROWS", 2)
    with pytest.raises(kta.UsageError, match=" 2 "):
        run.sql(1)


@pytest.mark.spark
@pytest.mark.parametrize(
    ("question", "code", "text"), [("3", 0, "h-topic"), ("select nope from gold_run", 2, "`nope`")]
)
def test_the_job_sql(question, code, text, output, capfd):
    assert cli.run(["sql", question, "--output", str(output)]) == code
    printed = capfd.readouterr()
    assert text in (printed.err if code else printed.out)
    assert len(printed.err.splitlines()) == bool(code)


@pytest.mark.full
@pytest.mark.spark
def test_the_three_lines_of_the_page_and_a_collected_copy(spark, tmp_path):
    names = {}
    exec(
        re.search(r"```python\n(.*?)```", (ROOT / "docs/reference/python.md").read_text(), re.S)[1],
        names,
    )
    copy, rules = collecting.run(kta.SAMPLES["shop"], tmp_path), {"unique": ["refunds"]}
    collected = kta.audit(copy, spark=spark, settings={"gate.records": rules})
    assert list(collected.findings.finding_id) == list(names["run"].findings.finding_id) != []
    assert re.search(r"refunds\s[^.]*payloads", str(collected))
