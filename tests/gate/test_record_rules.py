"""The section `gate.records` as people write it."""

import pytest

from pipeline.errors import ConfigError
from pipeline.gate import checkpoint
from pipeline.settings.config import load
from pipeline.settings.sections import Gate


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
        ("unique:", "it is empty"),
        ("uniqe: a", "did you mean 'unique'"),
        ("unique: orders-*", "full name of one topic"),
        ("unique: __consumer_offsets", "Kafka's own topic"),
        ("unique: [a, a]", "written twice"),
        ("unique: {topic: a, field: id}", "JSON, Avro or Protobuf"),
        ("unique: {topic: a, by: value.id}", "JSON, Avro or Protobuf"),
        ("same_keys: {from: a}", "to: this setting is missing"),
        ("same_keys: {from: a, to: a}", "the same topic"),
        ("counts: a", "topics with their numbers"),
        ("counts: {a: many}", "a whole number"),
        ("counts: {a: {}}", "min or max"),
        ("counts: {a: {min: 2, max: 1}}", "greater than max"),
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
