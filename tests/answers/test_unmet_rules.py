"""A rule of `gate.records` that did not pass is named for its topics, and for those who may have written its output.

The transactional id payments-1 (producer 7) writes orders-0, and commits the offsets of group billing. That group is
known to read `carts` and to write `bills`. It has written nothing to its declared output `reminders`.
"""

import shutil

import pytest

from pipeline.answers.copy_tables import open_copies
from pipeline.answers.paste.events import read_paste
from pipeline.answers.texts.pasted_answers import answer_text
from pipeline.report.applications.view import State
from pipeline.report.words import MAX_NAMED
from pipeline.settings.config import Config
from pipeline.storage.tables.run_tables import RunTables
from schemas.applications import GROUP_TOPIC
from tests.answers.test_first_word import TIMEOUT
from tests.answers.test_group_warnings import build_rows
from tests.report.answered import ask
from tests.report.test_applications import make_service, read_views, write_run
from tests.support import stored_output
from tests.support.stored_output import RUN_ID, START_MS, make_finding, summary

(DECLARATION,) = Config(
    applications=[{"group": "billing", "outputs": "reminders", "outputs_per_input": 1}]
).applications


@pytest.fixture(scope="module")
def output(tmp_path_factory):
    rows = build_rows()
    commit = {"producer_id": 7, "is_transactional": True, "append_ms": START_MS}
    rows["committed_offset"][0] |= commit
    rows["group_topic"] = [
        stored_output.row(GROUP_TOPIC, group_id=group, role=role, topic=topic)
        for group, role, topic in [
            ("billing", "input", "carts"),
            ("billing", "output", "bills"),
            ("mailer", "output", "letters"),
        ]
    ]
    return stored_output.write(tmp_path_factory.mktemp("output"), rows, summary())


def _describe(outcome, *names):
    checks = [{"name": f"records.{name}", "outcome": outcome, "evidence": []} for name in names]
    return summary(expectations=checks, declared_applications=[DECLARATION.model_dump(mode="json")])


def _open(output, outcome, *names, findings=()):
    return open_copies(RunTables(output, RUN_ID), _describe(outcome, *names), findings)


@pytest.mark.parametrize(
    ("outcome", "name", "label"),
    [
        ("failed", "unique.orders", "WARNING"),
        ("failed", "same_keys.ord*:invoices", "WARNING"),
        ("unknown", "same_keys.carts:orders", "UNKNOWN"),
        ("passed", "unique.orders", "CLEAR"),
        ("failed", "unique.invoices", "CLEAR"),
    ],
)
def test_it_comes_first_for_its_topics(output, outcome, name, label):
    copies = _open(output, outcome, name)
    answers = [ask(copies, "orders"), ask(copies, "orders-1")]
    answers += answer_text(copies, read_paste("INFO assigned orders-1"))
    assert [answer.facts[0].label for answer in answers] == [label] * 3
    for answer in answers:
        assert ("CLEAR" in [fact.label for fact in answer.facts]) == (label == "CLEAR")


@pytest.mark.parametrize(
    ("outcome", "name", "label"),
    [
        ("failed", "unique.bills", "WARNING"),
        ("failed", "counts.reminders", "WARNING"),
        ("failed", "same_keys.carts:bil*", "WARNING"),
        ("unknown", "same_keys.carts:bills", "UNKNOWN"),
        ("passed", "unique.bills", None),
        ("failed", "unique.carts", None),
        ("failed", "same_keys.bills:nobodys", None),
        ("failed", "same_keys.carts:nobodys", "UNKNOWN"),
        ("failed", "same_keys.carts:letters", None),
    ],
)
def test_it_comes_first_for_a_group_that_may_write_its_output(output, outcome, name, label):
    copies = _open(output, outcome, name)
    assert ask(copies, "billing").facts[0].label == (label or "CLEAR")
    assert ask(copies, "payments-1").facts[0].label == (label or "COMMITTED")


@pytest.mark.parametrize("question", ["payments-1", "producer 7"])
def test_it_comes_first_for_a_producer_of_its_topic(output, question):
    assert ask(_open(output, "failed", "unique.orders"), question).facts[0].label == "WARNING"


def test_a_finding_does_not_hide_it(output):
    finding = make_finding(**TIMEOUT | {"group_id": "billing", "severity": "major"})
    result = ask(_open(output, "failed", "unique.bills", findings=[finding]), "billing")
    assert result.facts[0].finding_id == finding.finding_id
    assert [fact.rule_name for fact in result.facts].count("records.unique.bills") == 1
    assert "records.unique.bills" in [step.question for step in result.steps]


def test_a_finding_does_not_hide_that_there_are_more_rules(output):
    finding = make_finding(**TIMEOUT | {"group_id": "billing", "severity": "major"})
    names = [f"unique.bills:by_value.f{number}" for number in range(MAX_NAMED + 2)]
    result = ask(_open(output, "failed", *names, findings=[finding]), "billing")
    assert [fact.kind for fact in result.facts].count("unmet_rule") == MAX_NAMED + 1


def test_it_does_not_hide_a_possible_loss(tmp_path):
    output = write_run(tmp_path, group_topic=make_service("tidy"))
    view = read_views(output, about=_describe("failed", "unique.outputs"))["tidy"]
    view = view._replace(possible_losses=[make_finding()])
    assert view._replace(failed_rules=()).describe_state() in view.describe_state()


def test_a_lost_table_does_not_clear_the_group(output, tmp_path):
    shutil.copytree(output, tmp_path / "output")
    shutil.rmtree(tmp_path / "output" / "silver" / "group_topic")
    copies = _open(str(tmp_path / "output"), "failed", "unique.bills")
    assert ask(copies, "billing").facts[0].label == "UNKNOWN"


def test_the_view_of_an_application_names_it(tmp_path):
    output = write_run(tmp_path, group_topic=make_service("tidy"))
    for outcome, name, state in [
        ("failed", "unique.outputs", State.UNPROVEN),
        ("unknown", "unique.outputs", State.UNCHECKED),
        ("failed", "same_keys.inputs:nobodys", State.UNCHECKED),
        ("failed", "unique.inputs", State.NO_FINDING),
        ("passed", "unique.outputs", State.NO_FINDING),
    ]:
        view = read_views(output, about=_describe(outcome, name))["tidy"]
        assert view.state is state
        is_named = name in " ".join([view.describe_state(), *view.unchecked])
        assert is_named == (state is not State.NO_FINDING)
