"""`explain` names an error or a symptom only if the text states it, and otherwise lists the closest symptoms."""

import re
from pathlib import Path

import pytest
import yaml

from jobs import explain
from pipeline.answers.errors.client_errors import ERRORS, find_errors
from pipeline.answers.errors.symptoms import SYMPTOMS, find_symptom, list_closest
from pipeline.answers.paste.events import read_paste
from pipeline.model.errors import UsageError
from pipeline.settings.config import Config

LINES = {
    "Offset commit failed on partition a-1 at offset 3: The request timed out.": "Timeout of an offset commit",
    "Offset commit failed on partition a-1 at offset 3: something new": "Offset commit failed",
    "Offset commit failed: Local: No offset stored": "Nothing to commit",
    "INFO auto-commit of offsets done\nERROR send: Local: Timed out": "TimeoutException",
    "GroupIdNotFoundException: Cannot upgrade classic group g to consumer group": "Group has another protocol",
    "GroupIdNotFoundException: Group g is not a consumer group.": "Group has another protocol",
    "group: g has received offset commits from consumers as well as transactional producers.": (
        "Offsets are committed in and outside transactions"
    ),
    "The group id is invalid.": "GroupIdNotFoundException",
    "this error indicates that the broker is not the current leader.": "Leader has changed",
    "Found no committed offset for partition a-1": "No committed offset",
    "Member with unknown member id joins group g": "MemberIdRequiredException",
    "store_offsets: Local: Erroneous state": "Partition is not assigned",
    "lost records; the client consumed to offset 9 but was reset to offset 6": "LogTruncationException",
    "Commit of WorkerSinkTask{id=a-2} offsets\ntimed out": "Connect: commit of a sink timed out",
    "a-0's offset was changed from 5 to 3, some data may have been missed": "Spark: log ends before the checkpoint",
    "RESOLVED_START_OFFSET_GREATER_THAN_END_OFFSET": "Spark: batch query starts after its end",
    "The resolved start offset 9 is greater than the resolved end offset 4 for topic a partition 0.": (
        "Spark: batch query starts after its end"
    ),
    "Trigger.AvailableNow should provide the same topic partitions": "Spark: planned batch has other partitions",
    "requirement failed: Previous batch 0 not found in offset log": "Spark: checkpoint cannot be used",
    "Cannot fetch offset 4\nCaused by: OffsetOutOfRangeException": "Spark: offsets are not available",
}
MESSAGES = yaml.safe_load(Path(__file__).with_name("client_messages.yaml").read_text())
DESCRIPTIONS = {
    "the group rebalances every minute": "frequent rebalances",
    "offsets aren't being committed": "offsets not committed",
    "the relay silently drops some events": "missing records",
    "events are missing in our Delta table": "rows missing in a table",
    "duplicate rows after a restart": "rows doubled in a table",
    "lag grows on one partition": "growing lag",
    "batch job never finishes on transactional topic": "job does not finish",
    "consumer never reaches the end offset": "job does not finish",
    "records are lost or duplicated": None,
    "some offsets are missing": None,
    "it does not receive records sent overnight": None,
    "we see no duplicates": None,
    "connection lost": None,
    "duplicate class in the jar": None,
    "WARN Skipping record with a null key": None,
}


@pytest.mark.parametrize(("text", "name"), LINES.items())
def test_an_error_without_a_transaction_is_named(capsys, text, name):
    assert [error.names[0] for error in find_errors(read_paste(text))] == [name]
    assert explain.run(text) == 0
    assert "TRANSACTIONAL_ID" not in capsys.readouterr().out


def test_a_spark_batch_that_may_have_run_is_never_deleted(capsys):
    assert explain.run("Trigger.AvailableNow should provide the same topic partitions") == 0
    answer = capsys.readouterr().out
    assert "Trigger.Once" in answer
    assert "offsets/" not in answer


def test_lines_that_differ_only_in_their_code_both_count():
    assert len(find_errors(read_paste("ERROR val=90\nERROR val=47"))) == 2


@pytest.mark.parametrize(("text", "name"), DESCRIPTIONS.items())
def test_only_a_stated_symptom_is_certain(text, name):
    symptom = find_symptom(text)
    assert (symptom and symptom.name) == name


def test_the_closest_symptoms_are_listed(capsys):
    text, names = "records are lost or duplicated", {"missing records", "duplicates"}
    assert {symptom.name for symptom in list_closest(text)} == names
    assert explain.run(text) == 0
    printed = capsys.readouterr().out
    assert all(f"explain {name}" in printed for name in names)
    with pytest.raises(UsageError, match="consumer stuck"):
        explain.run("fine weather")


def test_entries_refer_to_entries_that_exist():
    errors, symptoms = {error.names[0] for error in ERRORS}, {symptom.name for symptom in SYMPTOMS}
    assert all(errors.issuperset(error.replaces) for error in ERRORS)
    assert all(symptoms.issuperset(symptom.replaces) for symptom in SYMPTOMS)
    assert not any(map(find_errors, map(read_paste, symptoms)))


@pytest.mark.parametrize("client", MESSAGES)
def test_each_message_of_a_client_gets_its_entries_and_no_other(client):
    expected = {
        line: names.split(" + ")
        for names, lines in MESSAGES[client].items()
        for line in lines.splitlines()
    }
    found = {line: [error.names[0] for error in find_errors(read_paste(line))] for line in expected}
    assert found == expected


@pytest.mark.parametrize(
    "line",
    [
        "WARN Skipping record with a null key",
        "java.lang.IllegalStateException: duplicate transaction manager",
        'level=warn msg="dropping a stale connection"',
        "Transaction synchronization is not active",
        "TooManyMessagesInLedgerException",
    ],
)
def test_an_unknown_line_is_offered_no_symptom(line):
    with pytest.raises(UsageError) as raised:
        explain.run(line)
    assert not any(symptom.name in str(raised.value) for symptom in SYMPTOMS)
    assert "--conf" in str(raised.value)


def test_a_description_with_an_offset_is_still_offered_its_symptom():
    assert list_closest("our consumer is stuck at offset 1200")[0].name == "consumer stuck"


def test_the_rule_that_explain_duplicates_prints_can_be_completed():
    (rule,) = re.findall(r'"(gate: .*)"', find_symptom("duplicates").steps[0].text)
    settings = yaml.safe_load(rule.replace("TOPIC", "orders").replace("ID", "value.id"))
    (unique,) = Config(**settings).gate.records.unique
    assert (unique.topic, unique.by) == ("orders", "value.id")
