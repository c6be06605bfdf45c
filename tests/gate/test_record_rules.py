"""The section `gate.records` as people write it."""

import pytest

from pipeline.earlier_releases.summaries import add_typed_values
from pipeline.gate import checkpoint
from pipeline.model.errors import ConfigError
from pipeline.settings.config import load
from pipeline.settings.sections import Gate
from pipeline.settings.values import EMPTY


def load_gate(folder, line):
    (folder / "audit.yaml").write_text(f"gate:\n  records:\n    {line}\n")
    return load(str(folder / "audit.yaml"), {}).gate


@pytest.mark.parametrize(
    ("line", "names"),
    [
        ("unique: invoices", "unique.invoices"),
        ("unique: a, 007", "unique.a unique.007"),
        ("unique: [a, {topic: a, by: Value}]", "unique.a unique.a:by_value"),
        ("same_keys: {from: orders, to: invoices}", "same_keys.orders:invoices"),
        ("same_keys: [{from: a, to: b}, {from: a, to: c}]", "same_keys.a:b same_keys.a:c"),
        ("unique: {topic: a-*, by: [Value.Id, headers.x]}", "unique.a-*:by_value.Id,header.x"),
        ("subset: {from: a, to: [b, {topic: c, by: value.id}]}", "subset.a:b+c(value.id)"),
        (
            "fan_out: {from: a, to: b, times: 2.., deduplicates: yes}",
            "fan_out.a:b:deduplicates:times_2..",
        ),
        ("counts: {a: 0, topic: {min: 1}}", "counts.a counts.topic"),
        ("counts: [{a: 4}, {topic: b, max: 2}]", "counts.a counts.b"),
    ],
)
def test_rules_are_read_and_survive_the_summary(tmp_path, line, names):
    gate = load_gate(tmp_path, line)
    assert [rule.name.removeprefix("records.") for rule in gate.records.rules] == names.split()
    assert Gate.model_validate(gate.model_dump(mode="json"), strict=False) == gate


@pytest.mark.parametrize(
    ("line", "words"),
    [
        ("unique:", EMPTY),
        ("uniqe: a", "uniqe.*'unique'"),
        ("unique: orders/1", "unique.0.topic: .*'orders/1'"),
        ("unique: __consumer_offsets", "unique.0.topic: .*__consumer_offsets"),
        ("unique: [a, a]", "records.unique.a"),
        ("unique: {topic: a, field: id}", "value.FIELD"),
        ("unique: {topic: a, by: id}", "value.FIELD.*'id'"),
        ("same_keys: {from: a, to: b, by: {from: key}}", "same_keys.0.by: .*topic: NAME"),
        ("same_keys: {from: a, to: {topic: b, by: [key, value.n]}}", r"same_keys.0: .*\bby\b"),
        ("same_keys: {from: a, to: {name: b}}", "same_keys.0.to.0: "),
        ("same_keys: {from: a, to: []}", "same_keys.0.to: "),
        ("fan_out: {from: a, to: b, times: 3..2}", "times: 3..2"),
        ("same_order: {from: a, to: b, by: key}", "same_order.0: .*value.FIELD"),
        ("formats: {topic: a}", "formats.0: .*schema.*registry"),
        ("formats: {registry: 'http://me:secret@127.0.0.1'}", "AUDIT_REGISTRY_AUTH$"),
        ("same_keys: {from: a}", "same_keys.0.to: "),
        ("same_keys: {from: a, to: a}", "same_keys.0: .*unique"),
        ("counts: a", "counts: "),
        ("counts: {a: many}", "counts.0.min: .*'many'"),
        ("counts: {a: {}}", "counts.0: .*min.*max"),
        ("counts: {a: {min: 2, max: 1}}", "counts.0: .*min.*max"),
    ],
)
def test_mistakes_are_refused_with_their_place(tmp_path, line, words):
    with pytest.raises(ConfigError, match=rf"audit.yaml:[23]: .*{words}"):
        load_gate(tmp_path, line)


def test_a_suite_that_crashes_is_unknown(output, monkeypatch):
    settings = "gate: {records: {counts: {orders: 1}}}"
    output.write(records={"topics": {"orders": {"records": 1, "gaps": [], "is_final": True}}})
    assert output.run("gate", conf=settings) == 0
    validate = checkpoint._validate

    def lose_column(source, frame, expectation):
        return validate(source, frame.rename(columns={"value": "other"}), expectation)

    monkeypatch.setattr(checkpoint, "_validate", lose_column)
    assert output.run("gate", conf=settings) == 3


@pytest.mark.parametrize(("written", "exit_code"), [(50, 0), (10, 3)])
def test_a_run_that_compared_only_sets_of_keys_hides_no_loss(output, written, exit_code):
    whole = {"tombstones": 0, "without_key": 0, "gaps": [], "is_final": True}
    topics = {"a": {"records": 50, **whole}, "b": {"records": written, **whole}}
    output.write(records={"topics": topics, "comparisons": {"records.same_keys.a:b": {}}})
    assert output.run("gate", conf="gate: {records: {same_keys: {from: a, to: b}}}") == exit_code
    page = output.read("report.html")
    assert ('class="fine"' in page.partition('id="coverage"')[2].partition("</section>")[0]) == (
        exit_code == 0
    )


def make_offence(topic, count):
    place = {"topic": topic, "partition": 0, "producer_id": -1, "marker_offset": None}
    examples = [{"other": None, "place": place | {"offset": offset}} for offset in range(count)]
    causes = dict.fromkeys(("repeated_in_source", "after_restart", "by_other_producer"), 0)
    return {"keys": count, "records": count, "examples": examples, **causes}


@pytest.mark.parametrize(
    ("repeated", "gaps", "exit_code"),
    [(13, [], 1), (13, ["in-7 is cut"], 1), (0, ["in-7 is cut"], 3)],
)
def test_every_report_states_what_a_rule_could_not_decide(output, repeated, gaps, exit_code):
    moving = {"records": 50, "tombstones": 0, "without_key": 0, "gaps": [], "is_final": False}
    name = "records.same_keys.in:out"
    offences = {"repeated": make_offence("out", repeated), "missing": make_offence("in", 17)}
    topics = {"in": moving | {"gaps": gaps}, "out": moving}
    output.write(records={"topics": topics, "comparisons": {name: offences}, "patterns": {}})
    assert output.run("gate", conf="gate: {records: {same_keys: {from: in, to: out}}}") == exit_code
    texts = [output.text, *map(output.read, ("summary.md", "junit.xml", "report.html"))]
    assert output.run("show") == 0
    assert "in-0@0" in output.text
    for text in (*texts, output.text):
        assert all(part in text for part in ("17 keys", *gaps))
        assert ("13 keys" in text) is bool(repeated)


def test_show_names_a_rule_that_only_gate_had(output):
    output.write()
    assert output.run("gate", conf="gate: {records: {unique: ord*}}") == 3
    assert output.run("show", "orders-1") == 0
    assert output.text.startswith("UNKNOWN")
    assert "records.unique.ord*" in output.text


def test_a_word_of_a_message_does_not_select_its_rule(output):
    output.write(records={"topics": {"orders": {"records": 1, "gaps": [], "is_final": True}}})
    assert output.run("gate", conf="gate: {records: {counts: {orders: 2}}}") == 1
    output.run("show", "orders")
    assert output.text.startswith("FAILED")
    assert "committed" in output.text.partition("Rule")[0].split()
    assert output.run("show", "committed") == 2
    assert "FAILED" not in output.text


def test_the_names_of_earlier_releases_give_the_same_topics(output):
    rules = """gate:
      records:
        unique: {topic: a.b, by: "header.x:y"}
        counts: {c-*: 1}
        ordered: {topic: d, by: value.n}
        same_keys: {from: [e, {topic: f, by: "header.x:y+z"}], to: g.h, deduplicates: true}
        subset: {from: i, to: [j, k]}
        fan_out: {from: l, to: [m, n], times: 2..}
        same_order: {from: o, to: p}
    """
    output.write()
    assert output.run("gate", conf=rules) == 3
    checks = output.read("summary.json")["expectations"]
    assert sum("target_topics" in check for check in checks) == 8
    earlier = [
        {key: value for key, value in check.items() if not key.endswith("_topics")}
        for check in checks
    ]
    add_typed_values({"doubts": [], "main_judgement": {"summary": {"expectations": earlier}}})
    assert earlier == checks


def test_many_failed_rules_do_not_hide_an_undecided_one(output):
    topics = {name: {"records": 1, "gaps": [], "is_final": name != "z"} for name in "abcdz"}
    output.write(records={"topics": topics})
    assert (
        output.run("gate", conf=f"gate: {{records: {{counts: {dict.fromkeys(topics, 2)}}}}}") == 1
    )
    assert "z: 1 " in output.text
