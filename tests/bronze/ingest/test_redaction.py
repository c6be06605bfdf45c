"""A redacted audit has the same findings, and no name reaches its tables."""

import json
from collections import Counter

import pytest

from pipeline.bronze.coverage.certainty_limits import find_edited_copies
from pipeline.bronze.ingest import redaction
from pipeline.bronze.ingest.redaction import Redaction
from pipeline.model.errors import AuditError, ConfigError, UsageError
from pipeline.replay.pseudonyms import Pseudonyms
from pipeline.settings.config import Config
from pipeline.settings.sections import Selection
from schemas import TABLES
from tests.bronze.inputs.reading import DUMPS, plan_inputs, write_files
from tests.support import harness
from tests.support.plant import PLANTS, plant
from tests.support.recordings import recording
from tests.support.score import is_alarm
from tests.support.shared_fixtures import shared_fixture

pytestmark = [pytest.mark.spark, pytest.mark.slow]

NAMES = Pseudonyms(b"a key of the tests, long enough", None, (4,))
SAME = ("code", "class", "severity", "topic", "partition", "producer_id", "first_offset")
PLANTED = ("unbounded_ids", "torn", "orphan_producer")
"""`tests/run/stages/test_audit_redacted.py` checks five more faults with a whole audit."""


def count_alarms(result):
    """Counts the findings, ignoring which of several ids serves as the example."""
    findings = (row for row in result.findings if is_alarm(row))
    return Counter(
        tuple(row.get(name) for name in SAME if name != "partition" or row["topic"] is not None)
        for row in findings
    )


@shared_fixture
def plain_and_redacted(root, name):
    tree = root / "of-host-7" / "logs"
    tree.parent.mkdir()
    plant(name, recording(PLANTS[name].recording) / "logs", tree)
    plain, other = harness.read(tree), harness.prepare(*harness.decode(tree, NAMES))
    harness.detect_together(plain, other)
    ids = {step["transactional_id"] for step in plain.steps}
    return plain, other, ids | {row["group_id"] for row in plain.offsets}


@pytest.mark.parametrize("name", PLANTED)
def test_the_findings_are_the_same_without_names(plain_and_redacted):
    plain, other, ids = plain_and_redacted
    assert count_alarms(other) == count_alarms(plain)
    tables = [other.tables.stored.read(table).to_pylist() for table in TABLES]
    all_text = str([tables, other.replicas, other.segments, other.unreadable, other.findings])
    assert len(ids) > 4
    names = [*sorted(ids), "of-host-7", "broker-1"]
    assert "'" not in "".join(names)
    without_repeats = "'".join(dict.fromkeys(all_text.split("'")))  # This is faster to search.
    assert [name for name in names if f"'{name}" in without_repeats] == []


def test_a_failure_shows_only_its_type():
    def fail():
        yield from ()
        raise KeyError("payments-tx-7")

    with pytest.raises(AuditError) as raised:
        list(redaction.redact_batches(fail(), NAMES))
    assert "KeyError" in str(raised.value)
    assert "payments" not in str(raised.value)
    assert raised.value.__cause__ is None
    assert raised.value.__suppress_context__


def test_one_id_is_selected_and_a_pattern_refused():
    asked = Config(selection=Selection(transactional_id="payments-tx-7", group="billing"))
    selection = redaction.redact_policy(asked, NAMES).selection
    assert selection.transactional_id == NAMES.transactional_id("payments-tx-7")
    assert selection.group == NAMES.name("billing")
    again = redaction.redact_policy(Config(selection=selection), NAMES).selection
    assert again == selection
    with pytest.raises(ConfigError, match="redact: true"):
        redaction.redact_policy(Config(selection=Selection(group="billing-*")), NAMES)


def test_runs_with_another_key_are_not_comparable():
    hidden = Redaction(NAMES, is_given=True)
    plain = {"summary": "{}"}
    same = {"summary": json.dumps({"redaction": hidden.summarise()})}
    other = {"summary": '{"redaction": {"key_name": "another"}}'}
    assert redaction.find_comparable_runs([same, other], hidden.summarise()) == [same]
    assert redaction.find_comparable_runs([plain], None) == [plain]
    assert redaction.find_comparable_runs([same, plain], None) == [plain]


@pytest.mark.parametrize("order", [1, -1])
def test_names_and_pseudonyms_never_share_an_output(tmp_path, order):
    first, second = [False, True][::order]
    redaction.claim(str(tmp_path), first)
    redaction.claim(str(tmp_path), first)
    with pytest.raises(UsageError, match="--output"):
        redaction.claim(str(tmp_path), second)


def test_a_text_that_is_named_like_a_partition_is_hidden_and_still_limits_certainty(tmp_path):
    write_files(tmp_path, {"host-7": (DUMPS / "13-numbered-and-edited.txt").read_bytes()})
    plan = redaction.redact_plan(plan_inputs(tmp_path), NAMES)
    assert "host-7" not in {replica.name for replica in plan.replicas}
    assert find_edited_copies(plan) == {0}
