"""The declaration of a producer."""

import pytest
from pydantic import ValidationError

from pipeline.settings.applications import EventId, read_stored_application
from pipeline.settings.config import Config, load

ENTRY = {"producer": "shop", "sent": {"table": "outbox"}, "outputs": "orders", "by": "value.id"}
VERIFIABLE = {"file": "sends.jsonl", "format": "verifiable-producer"}


def declare(**changes):
    entry = {key: value for key, value in (ENTRY | changes).items() if value is not None}
    return Config(applications=[entry]).applications[0]


@pytest.mark.parametrize(
    ("changes", "by"),
    [
        ({}, EventId("id", "value.id")),
        ({"by": {"input": "order_id", "output": "key"}}, EventId("order_id", "key")),
        (
            {"by": {"input": ["a", "b"], "output": ["key", "header.b"]}},
            EventId("a,b", "key,header.b"),
        ),
        ({"by": None, "sent": VERIFIABLE}, EventId("value", "value")),
    ],
)
def test_the_input_of_by_names_columns_and_survives_being_stored(changes, by):
    entry = declare(**changes)
    assert entry.by == by
    assert read_stored_application(entry.model_dump(mode="json")).fingerprint == entry.fingerprint


@pytest.mark.parametrize(
    ("changes", "named"),
    [
        ({"sent": None}, "sent"),
        ({"by": None}, "by"),
        ({"producer": None}, "producer"),
        ({"group": "shop"}, "group"),
        ({"where": "true"}, "query"),
        ({"outputs_per_input": 2}, "outputs_per_input"),
        ({"outputs": {"table": "orders"}}, "topics"),
        ({"sent": {"table": "a", "file": "b.csv"}}, "file"),
        ({"sent": {"table": "a", "offset": "o"}}, "partition"),
        ({"sent": {"table": "a", "partition": "p", "offset": "o"}, "outputs": ["a", "b"]}, "topic"),
        ({"sent": VERIFIABLE}, "by"),
    ],
)
def test_a_mistake_names_its_setting(changes, named):
    with pytest.raises(ValidationError) as caught:
        declare(**changes)
    assert named in caught.value.errors()[0]["msg"]


def test_a_file_is_found_beside_the_settings(tmp_path):
    path = tmp_path / "audit.yaml"
    path.write_text("applications: [{producer: p, sent: {file: a.csv}, outputs: t, by: key}]")
    assert load(str(path), {}).applications[0].sent.file.target == str(tmp_path / "a.csv")
