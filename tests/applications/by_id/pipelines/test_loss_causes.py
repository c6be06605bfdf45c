"""Findings and answers that name their cause: an aborted output, a micro-batch, or an offset that went back."""

import random
from pathlib import Path

import pytest

from pipeline.answers import questions
from pipeline.answers.answer import Word
from pipeline.answers.copy_tables import open_copies
from pipeline.answers.paste.events import read_paste
from pipeline.answers.texts.pasted_answers import answer_text
from pipeline.applications.by_id.causes.aborted_losses import (
    COMMIT_BEFORE_BATCH_ENDS,
    COMMIT_WITH_OUTPUT,
    RAISE_TIMEOUT,
    find_aborted_loss,
)
from pipeline.applications.by_id.report.delivery_advice import FIND_REWIND_CAUSE, advise
from pipeline.model.affected_range import AffectedRange
from pipeline.model.delivery import AbortedOutput, Delivery
from pipeline.report.applications.read import read_applications
from pipeline.report.applications.view import MAY_REPEAT
from pipeline.settings.config import Config
from pipeline.storage.tables.run_tables import RunTables
from schemas.gold import Effect
from tests.applications.by_id.pipelines.simulated_pipelines import MAX_DELAY_MS, Night, Pipeline
from tests.applications.simulated import Broker, Producer
from tests.support.builders import ABORT, Rec
from tests.support.texts import has_facts

TIMED_OUT = AbortedOutput(4, 6, 3, "out", 0, 10, 12, 13, 7, "sink-0", ["timeout"], 4000)


def abort_outputs(pipeline, *, then=lambda records: []):
    """Returns a `change` that writes all output in a transaction that is aborted, and `then` the real output."""

    def change(records):
        batch = [Rec(pipeline.identify(record).encode()) for record in records]
        pipeline.producer.transact({pipeline.outputs[0]: batch}, outcome=ABORT)
        return then(records)

    return change


@pytest.fixture(scope="module")
def root(tmp_path_factory):
    return tmp_path_factory.mktemp("causes")


@pytest.fixture(scope="module")
def nights(spark, root):
    broker, pipelines = Broker(random.Random(0)), []

    def add(name, kind="plain", **settings):
        pipelines.append(Pipeline(broker, name, kind, **settings))
        return pipelines[-1].run()

    def audit():
        broker.now_ms += 2 * MAX_DELAY_MS
        broker.append(("clock", 0), 1)
        return Night(spark, root, pipelines)

    aborts = add("aborts")
    aborts.run(abort_outputs(aborts)).run(abort_outputs(aborts, then=list))
    partly = add("partly")
    partly.run(abort_outputs(partly)).run(lambda records: records[1:])
    retries = add("retries", "transactional")
    retries.run(abort_outputs(retries, then=list)).run(lambda records: records[1:])
    retries.run(abort_outputs(retries, then=list))
    add("skips", "spark").run(lambda _: []).run()
    repeats = add("repeats", "spark").run()
    repeats.batches.append((broker.now_ms, repeats.batches[0][1]))
    repeats.positions = dict.fromkeys(repeats.inputs, 4)
    repeats.run()
    rewound = add("rewound", "spark").run()
    rewound.batches.append((broker.now_ms, rewound.batches[0][1]))
    add("forgets", "spark").batches.append((broker.now_ms, {}))
    blocked = add("blocked", "spark")
    stray = Producer(broker, "stray")
    header = {"producer_id": stray.id, "producer_epoch": stray.epoch, "transactional": True}
    broker.append(blocked.inputs[0], 2, base_sequence=0, **header)
    blocked.feed()
    first = audit()
    aborts.run()
    return first, audit()


@pytest.fixture(scope="module")
def copies(nights, root):
    result = nights[1].result
    tables = RunTables(str(root / "output"), f"night-{nights[1].copied_ms}")
    return open_copies(tables, result.summary, result.findings)


def ask(copies, question):
    (answer,) = questions.answer(copies, str(question))
    return answer


def get_advice(night, name, label):
    (finding,) = (
        row
        for row in night.result.findings
        if (row.code, row.label) == ("delivery", label) and Path(row.group_id).name == name
    )
    return str(finding.advice)


@pytest.mark.slow
class TestTwoNights:
    def test_a_loss_names_the_transaction_that_holds_its_output(self, nights):
        for night in nights:
            finding = night.findings["aborts"]["lost"]
            assert finding["record_count"] == 6
            outputs = [own for row in night.rows["aborts"] for own in row["aborted_outputs"]]
            assert {
                (own["first_input_offset"], own["last_input_offset"], own["record_count"])
                for own in outputs
            } == {(4, 6, 3)}
            assert {(own["transactional_id"], *own["causes"]) for own in outputs} == {
                ("aborts", "client")
            }
            first = min(own["first_offset"] for own in outputs)
            assert f"aborts-out-0, offsets {first}..{first + 5}" in finding["explanation"]
            advice = get_advice(night, "aborts", "lost")
            assert COMMIT_WITH_OUTPUT in advice
            assert "max_delay" not in advice

    def test_the_second_night_keeps_the_cause_without_comparing_those_records(self, nights):
        assert all(row["compared_offset"] > 6 for row in nights[1].rows["aborts"])

    def test_the_usual_advice_stays_if_other_records_are_lost_too(self, nights):
        assert nights[0].findings["partly"]["lost"]["record_count"] == 7
        advice = get_advice(nights[0], "partly", "lost")
        assert COMMIT_WITH_OUTPUT in advice
        assert "max_delay" in advice

    def test_the_aborted_output_of_other_records_is_no_cause(self, nights):
        assert nights[0].findings["retries"]["lost"]["record_count"] == 1
        assert not any(row["aborted_outputs"] for row in nights[0].rows["retries"])

    def test_a_loss_names_its_micro_batch(self, nights):
        assert "batch 1." in nights[0].findings["skips"]["lost"]["explanation"]

    def test_a_repeat_names_the_batch_that_went_back(self, nights):
        explanation = nights[0].findings["repeats"]["repeated"]["explanation"]
        assert has_facts(explanation, "batch 2", 8, 4, "batch 3")
        advice = get_advice(nights[0], "repeats", "repeated")
        assert FIND_REWIND_CAUSE in advice
        assert "foreachBatch" not in advice

    @pytest.mark.parametrize(
        ("name", "kind", "condition"),
        [
            ("rewound", "will_repeat", "partition = 1 AND offset < 8"),
            ("forgets", "will_repeat", "partition = 1 AND offset < 4"),
            ("repeats", "went_back", None),
        ],
    )
    def test_the_answer_begins_with_a_rewind(self, copies, root, name, kind, condition):
        answer = ask(copies, root / name)
        assert (answer.facts[0].label, answer.facts[0].kind) == (Word.WARNING, kind)
        filters = [step.command for step in answer.steps if step.kind == "filter_repeats"]
        assert [condition in command for command in filters] == [True] * bool(condition)

    @pytest.mark.parametrize(
        ("name", "may_repeat"), [("rewound", True), ("forgets", True), ("blocked", False)]
    )
    def test_the_result_does_not_deny_a_rewind(self, nights, root, name, may_repeat):
        result = nights[0].result
        tables = RunTables(str(root / "output"), f"night-{nights[0].copied_ms}")
        (view,) = read_applications(tables, result.summary, (), group_id=str(root / name)).views
        assert (MAY_REPEAT in view.describe_state()) == may_repeat

    def test_a_job_that_has_only_gone_back_has_a_doubt_and_no_finding(self, nights):
        doubted = {Path(row["group_id"] or "").name for row in nights[0].result.summary["doubts"]}
        for name in ("rewound", "forgets"):
            assert name in doubted
            assert not nights[0].findings[name].keys() - {"stalled"}

    def test_the_answer_about_a_blocked_job_says_so_first(self, copies, root):
        answer = ask(copies, root / "blocked")
        assert answer.facts[0].label is Word.BLOCKED
        (partition,) = (fact for fact in answer.facts if fact.kind == "held_back")
        assert has_facts(partition.text, "blocked-in-0", "0 readable", "5 records")

    def test_a_compared_input_is_not_called_unchecked(self, copies):
        assert "declared_input" in {fact.kind for fact in ask(copies, "skips-in").facts}

    def test_a_progress_report_is_compared_with_the_log(self, copies):
        report = '{"startOffset":{"skips-in":{"0":3}},"endOffset":{"skips-in":{"0":8}}}'
        facts = [fact for own in answer_text(copies, read_paste(report)) for fact in own.facts]
        assert Word.MARKER in {fact.label for fact in facts}
        (batch,) = (fact for fact in facts if fact.kind == "counted")
        assert has_facts(batch.text, "3 readable", "2 markers")


def find_loss(output, first=4, last=6):
    row = Delivery("job", "out", "", False, 0, "in", 0, aborted_outputs=[output])
    return find_aborted_loss([row], [AffectedRange.from_offsets("in", 0, first, last, Effect.LOST)])


@pytest.mark.parametrize(
    ("causes", "expected"),
    [
        (["timeout"], [COMMIT_BEFORE_BATCH_ENDS, RAISE_TIMEOUT]),
        (["fence"], [COMMIT_BEFORE_BATCH_ENDS]),
        (["client", "fence", "timeout"], [COMMIT_BEFORE_BATCH_ENDS]),
        (["operator"], []),
        (["lost_marker"], []),
        ([], []),
    ],
)
def test_the_advice_blames_a_job_only_for_an_abort_that_it_could_notice(causes, expected):
    declaration = {"checkpoint": "/job", "outputs": "out", "outputs_per_input": 1, "by": "key"}
    (entry,) = Config(applications=[declaration]).applications
    loss = find_loss(TIMED_OUT._replace(causes=causes))
    advice = str(advise(entry, "lost", aborted=loss))
    assert [
        step for step in (COMMIT_BEFORE_BATCH_ENDS, RAISE_TIMEOUT) if step in advice
    ] == expected
    assert ("4 s" in " ".join(loss.describe())) == (causes == ["timeout"])


def test_an_aborted_output_of_records_that_were_repaired_since_is_no_cause():
    assert find_loss(TIMED_OUT, 9, 12) is None
    assert find_loss(TIMED_OUT, 6, 9) is None
