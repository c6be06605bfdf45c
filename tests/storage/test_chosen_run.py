"""Whatever takes a run id answers about that run."""

import re
import shutil
from pathlib import Path

import pytest

import kafka_transaction_audit as kta
from jobs import cli, sql
from pipeline import catalog
from tests.storage.released import read_statuses, unpack
from tests.support.texts import has_parts

_ALL_RUNS = re.compile(r"\b(?:bronze|gold)_\w+")
_OPEN = "select count(*) as total from silver_partition_txn where is_open"


def test_each_view_of_all_runs_is_limited_to_the_chosen_one():
    for number, query in sql.read_queries().items():
        assert len(_ALL_RUNS.findall(query)) == query.count("run_id = :run_id"), number


def test_sql_lists_its_questions(capsys):
    assert cli.run(["sql"]) == 0
    lines = capsys.readouterr().out.splitlines()
    assert [int(line.split()[0]) for line in lines] == list(sql.read_queries())
    assert f"## 1. {lines[0].removeprefix(' 1  ')}\n" in sql.PAGE.read_text(encoding="utf-8")
    assert cli.run(["sql", "--help"]) == 0
    assert cli.run(["sql", "99"]) == 2
    assert "docs/" not in "".join(capsys.readouterr())


def test_show_answers_about_the_named_run(tmp_path, capsys):
    output = unpack(tmp_path, "afb2346")
    for run_id in ("monday", "tuesday"):
        assert cli.run(["show", "--output", output, "--run-id", run_id]) == 0
        assert f" {run_id}: " in capsys.readouterr().out
    finding_id = next(iter(read_statuses(output, "monday")))
    for run_id, status in (("monday", "new"), ("tuesday", "open")):
        assert cli.run(["show", finding_id, "--output", output, "--run-id", run_id]) == 0
        assert f"status: {status}" in capsys.readouterr().out
    assert cli.run(["show", "--output", output, "--run-id", "sunday"]) == 2
    assert has_parts(capsys.readouterr().err, "sunday ... wednesday, ")


@pytest.mark.spark
def test_an_older_run_is_asked_after_the_views_of_another_were_opened(spark, tmp_path, capsys):
    output = unpack(tmp_path, "afb2346")
    monday = kta.open_run(output, "monday", spark=spark)
    assert set(monday.sql(1).status) == {"new"}
    assert monday.sql(_OPEN).total[0] == 4
    catalog.open_tables(spark, output, "wednesday")
    assert monday.sql(_OPEN).total[0] == 4
    assert cli.run(["sql", "2", "--output", output, "--run-id", "tuesday"]) == 0
    statuses = {line.split()[0] for line in capsys.readouterr().out.splitlines()[1:]}
    assert statuses == set(read_statuses(output, "tuesday").values()) == {"open"}


@pytest.mark.parametrize(
    "ask",
    [lambda run: run.findings, lambda run: run.show(), lambda run: run.table("gold.finding")],
)
def test_a_run_that_was_removed_meanwhile_is_not_empty(ask, tmp_path):
    output = unpack(tmp_path)
    monday = kta.open_run(output, "monday")
    shutil.rmtree(Path(output, "runs", "monday"))
    with pytest.raises(kta.UsageError, match=r"monday.*keep_runs"):
        ask(monday)
