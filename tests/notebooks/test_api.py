"""`kafka_transaction_audit` and the job `sql`."""

import html
import re
from unittest.mock import Mock, patch

import pandas as pd
import pyarrow as pa
import pytest

import kafka_transaction_audit as kta
from jobs import cli
from jobs import sql as sql_job
from kafka_transaction_audit import runs
from kafka_transaction_audit.results import convert_rows
from kafka_transaction_audit.run_session import RunSession
from pipeline import catalog
from pipeline.bronze.inputs.plan import build_plan
from pipeline.model.installation import ROOT
from pipeline.report.timeline.build import Timeline
from pipeline.report.timeline.events import Event
from pipeline.report.words import format_instant
from pipeline.spark.session import find_delta_jars
from schemas import DOCUMENTED
from tests.collect import collecting
from tests.notebooks.conftest import BEFORE, NOW
from tests.storage.released import unpack

pytestmark = pytest.mark.slow

HOSTILE = "<img src=x>$a$\x1b[2J\u202e"


def assert_stays_text(result):
    cell = result._repr_html_()
    assert "&lt;img src=x&gt;" in cell
    assert "mathjax_ignore" in cell
    assert not re.search("<img|\x1b|\u202e", cell)
    assert not re.search("\x1b|\u202e", repr(result))


def test_users_text_stays_text():
    rows = kta.Rows({"at": [1, 2], HOSTILE: [3, None], "id": [HOSTILE, [HOSTILE]]})
    assert_stays_text(rows)
    assert_stays_text(rows.head(1).set_index("id").T)
    assert_stays_text(kta.plot(rows, "at", HOSTILE, by="id", title=HOSTILE))
    assert_stays_text(
        kta.Answer("<img src=x>", [Timeline([Event("data", 1, HOSTILE, HOSTILE, 0)])])
    )


def test_wide_rows_stay_a_table_with_times_and_cut_texts():
    wide = kta.Rows({f"{HOSTILE}_{number}": [f"value-{number}-"] for number in range(30)})
    assert all(f">value-{number}-</td>" in wide._repr_html_() for number in range(30))
    assert_stays_text(wide)
    rows = kta.Rows({"at_ms": [1798345785261], "timeout_ms": [2**31 - 1], "why": ["word " * 100]})
    cells = re.findall(r">([^<]*)</td>", rows._repr_html_())
    assert cells[1:3] == ["2026-12-27 04:29:45.261Z", "2147483647"]
    assert len(cells[3]) < 250


def list_ticks(plot):
    return re.findall(r'<text[^>]* y="200"[^>]*>([^<]*)', plot.svg)


def test_a_plot_over_offsets_has_whole_numbers_and_one_over_times_has_times():
    rows = pd.DataFrame({"base_offset": [0, 1, 3], "epoch": [0, 0, 1]})
    plot = kta.plot(rows, "base_offset", "epoch", title="")
    assert list_ticks(plot)[:3] == ["0", "1", "2"]
    assert "0.5" not in re.findall(r">([^<]*)</text>", plot.svg)
    assert plot.svg.count("<circle") == 3
    rows = rows.assign(append_ms=rows.base_offset, number=rows.base_offset + 1798345785261)
    rows["moment"] = pd.to_datetime(rows.base_offset, unit="ms")
    for name in ("append_ms", "number", "moment"):
        assert ":" in list_ticks(kta.plot(rows, name, "epoch", title=""))[0], name


def test_tab_offers_only_public_names():
    """The package leaves out its classes, whose methods would fill `help(kta)`."""
    classes = {name for name in kta.__all__ if isinstance(getattr(kta, name), type)}
    for module, left_out in ((kta, classes), (kta.pictures, set()), (kta.transforms, set())):
        offered = {name for name in dir(module) if not name.startswith("_")}
        assert offered == set(module.__all__) - left_out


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
    with pytest.raises(kta.UsageError, match=":transactional_id"):
        run.sql("select count(*) from silver_transaction", transactional_id="nobody")
    steps = run.sql(10, transactional_id="h-ok")
    assert (set(steps.transactional_id), steps.state_name[0]) == ({"h-ok"}, "Empty")
    assert run.sql(13, at="2001-01-01 00:00:00Z").empty
    monkeypatch.setattr("jobs.sql.MAX_ROWS", 2)
    with pytest.raises(kta.UsageError, match=" 2 "):
        run.sql(1)


@pytest.mark.spark
def test_a_small_table_is_the_same_without_spark(output, spark):
    run = kta.open_run(output, spark=spark)
    for name, equal_to in (
        ("silver.transaction", {"outcome_name": "ABORT"}),
        ("silver.lso", {"pinned_to_offset": None}),
        ("gold.finding", {"partition": 1}),
    ):
        with patch.object(RunSession, "start", side_effect=AssertionError("Spark was asked")):
            by_arrow = run.table(name.replace(".", "_"), **equal_to)
        with patch.object(runs, "read_small_table", return_value=None):
            by_spark = run.table(name, **equal_to)
        assert list(by_arrow.dtypes.items()) == list(by_spark.dtypes.items())
        assert sorted(map(str, by_arrow.values)) == sorted(map(str, by_spark.values)) != []


def test_a_relative_input_is_found_from_another_folder(tmp_path, monkeypatch):
    run = kta.open_run(unpack(tmp_path))
    monkeypatch.chdir(kta.SAMPLES["hanging"].parent)
    plan = build_plan([kta.SAMPLES["hanging"].name])
    run.summary["input"] |= {"paths": plan.roots, "working_folder": plan.working_folder}
    monkeypatch.chdir(tmp_path)
    assert run._find_source("") == ((str(kta.SAMPLES["hanging"]),), None)
    run.summary["input"]["paths"] = ["moved"]
    with pytest.raises(kta.UsageError, match=r"/moved.*run\.affected_records"):
        run._find_source("run.affected_records(finding_id, PATH)")


@pytest.mark.spark
def test_the_problems_lead_to_python_calls(output):
    run = kta.open_run(output)
    assert run.problems.code[0] == "hanging_transaction"
    finding_id = run.problems.finding_id[0]
    assert f'run.show("{finding_id}")' in html.unescape(run._repr_html_())
    assert f'run.affected_records("{finding_id}")' in str(run.show(finding_id))
    assert "run.show" not in str(run)


@pytest.mark.spark
def test_a_session_keeps_the_views_of_its_run_and_reads_delta(output, spark):
    count = "select count(*) from silver_transaction"
    session = kta.open_run(output).spark
    assert kta.open_run(output, BEFORE).spark.sql(count).first()[0] == 0
    assert session.sql(count).first()[0] > 0
    if find_delta_jars():
        assert session.read.format("delta").load(str(output / "gold/finding")).take(1)


@pytest.mark.spark
def test_the_views_of_a_users_session_change_with_a_warning(monkeypatch):
    monkeypatch.setattr(catalog, "register_views", Mock())
    spark = Mock()
    assert RunSession("output", "monday", spark).hand_out() is spark
    with pytest.warns(UserWarning, match="monday.*tuesday"):
        RunSession("output", "tuesday", spark).open_views()


@pytest.mark.spark
@pytest.mark.parametrize(
    ("question", "code", "text"), [("3", 0, "h-topic"), ("select nope from gold_run", 2, "`nope`")]
)
def test_the_job_sql(question, code, text, output, capfd):
    assert cli.run(["sql", question, "--output", str(output)]) == code
    printed = capfd.readouterr()
    assert text in (printed.err if code else printed.out)
    assert len(printed.err.splitlines()) == bool(code)


@pytest.mark.parametrize(
    ("query", "has_all"),
    [
        ("select count(*) from `GOLD_RUN`", False),
        ("show views like 'gold_run*'", True),
        ("select count(*) from identifier('gold' || '_run')", True),
    ],
)
def test_the_job_sql_opens_only_the_views_that_it_needs(query, has_all, spark, output, monkeypatch):
    session = spark.newSession()
    monkeypatch.setattr(sql_job, "start_spark", lambda *_, **__: session)
    assert cli.run(["sql", query, "--output", str(output)]) == 0
    views = {row.viewName for row in session.sql("show views").collect()}
    assert views == (
        {table.view_name for table in DOCUMENTED.values()} if has_all else {"gold_run"}
    )
    assert catalog.has_views(session, str(output), catalog.newest_run(str(output))) == has_all


@pytest.mark.spark
def test_an_empty_answer_about_the_id_of_the_sample_has_a_warning(spark, output, capfd, recwarn):
    run = kta.open_run(output, spark=spark)
    assert run.sql(10, transactional_id="nobody").empty
    assert not [warning for warning in recwarn if "payment-service-2" in str(warning.message)]
    with pytest.warns(UserWarning, match="payment-service-2"):
        assert run.sql(10).empty
    assert cli.run(["sql", "18", "--output", str(output)]) == 0
    assert "payment-service-2" in capfd.readouterr().err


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


def test_a_missing_text_is_none():
    table = pa.table([["a", None], ["b", "c"]], names=["text", "text"])
    assert convert_rows(table).to_numpy().tolist() == [["a", "b"], [None, "c"]]
