"""What a user is told before and after the repair of a pipeline, and the repair of the example."""

import runpy
import shutil
from types import SimpleNamespace

import pytest
from deltalake import DeltaTable

from pipeline.answers.logs import record_findings
from pipeline.applications.by_id.report.delivery_advice import advise
from pipeline.model.installation import ROOT
from pipeline.settings.config import Config
from schemas import gold
from tests.support.stored_output import make_finding, row

BY_OFFSET = {"outputs": {"table": "/lake", "partition": "partition", "offset": "offset"}}


def declare(keys):
    return Config(
        applications=[{"checkpoint": "/job", "outputs_per_input": 1, **keys}]
    ).applications[0]


@pytest.mark.parametrize(
    ("keys", "identity"),
    [(BY_OFFSET, "topic, partition and offset"), ({"outputs": "copies", "by": "key"}, "ids")],
)
def test_a_repair_keeps_what_is_compared(keys, identity):
    assert f"original {identity}" in str(advise(declare(keys), "lost"))


@pytest.mark.parametrize("label", ["lost", "repeated"])
@pytest.mark.parametrize("is_new", [False, True])
def test_the_advice_does_not_ask_what_the_audit_knows(label, is_new):
    advice = advise(declare(BY_OFFSET), label, has_new_checkpoint=is_new)
    assert ("whether the job has lost" in str(advice)) != is_new


@pytest.mark.parametrize("status", ["open", "ended", "resolved"])
def test_a_record_is_lost_until_it_is_repaired(status, monkeypatch):
    finding = make_finding(status=status, group_id="/job")
    span = row(gold.AFFECTED_RANGE, finding_id=finding.finding_id, effect="lost")
    copy = SimpleNamespace(all_findings=[finding], read=lambda *_, **__: [span])
    monkeypatch.setattr(record_findings, "find_batch", lambda *_: None)
    (fact,) = record_findings.name_findings(copy, span, 0)
    assert ("lost" in fact.text) == (status != "resolved")
    assert "group" not in fact.text


def test_the_example_appends_each_lost_row_once(tmp_path):
    example = shutil.copytree(ROOT / "docs/examples/delta-table", tmp_path / "example")
    for _ in range(2):
        runpy.run_path(str(example / "repair.py"), run_name="__main__")
    offsets = (
        DeltaTable(example / "table").to_pyarrow_table(engine="datafusion")["offset"].to_pylist()
    )
    assert sorted(offsets) == [*range(10), *range(15, 25), *range(26, 31), *range(32, 42)]
