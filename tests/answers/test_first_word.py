"""A good first word says what it covers, and gives way to an open problem or an unknown error.

The transactional id payments-1 (producer 7) commits the offsets of group billing, which reads orders-0.
"""

from pathlib import Path

import pytest

from jobs import show
from pipeline.answers.consumers import groups
from pipeline.answers.copy_tables import open_copies
from pipeline.answers.paste.events import read_paste
from pipeline.answers.texts.pasted_answers import answer_text
from pipeline.model.errors import UsageError
from pipeline.report.scope_text import RECORDS_NOT_CHECKED
from pipeline.settings.record_rules import Unique
from pipeline.storage.tables.run_tables import RunTables
from schemas.applications import GROUP_TOPIC
from schemas.codes import TXN_TOPIC
from schemas.gold import AFFECTED_RANGE
from tests.answers.test_group_warnings import build_rows
from tests.report.answered import ask, list_codes, list_numbers
from tests.support import stored_output
from tests.support.stored_output import RUN_ID, START_MS, make_finding, summary

TIMEOUT = {"code": "slow_transaction", "class": "timed_out", "severity": "minor", "topic": None}
FENCES = {"code": "fencing_storm", "class": "id_reuse_race", "topic": TXN_TOPIC}
OF_GROUP = {"group_id": "billing", "transactional_id": None, "producer_id": None}


@pytest.fixture(scope="module")
def output(tmp_path_factory):
    """After its transaction, orders-0 has a batch without a producer id."""
    rows = build_rows()
    commit = {"producer_id": 7, "is_transactional": True, "append_ms": START_MS}
    rows["committed_offset"][0] |= commit
    rows["replica"][0] |= {"log_end_offset": 3, "high_watermark": 3}
    plain = {"producer_id": -1, "is_transactional": False, "max_timestamp_ms": START_MS + 600_000}
    rows["entry"].append(rows["entry"][0] | plain | {"base_offset": 2, "last_offset": 2})
    lost = {"finding_id": make_finding(**FENCES).finding_id, "topic": "orders", "effect": "lost"}
    rows["affected_range"] = [stored_output.row(AFFECTED_RANGE, **lost)]
    rows["group_topic"] = [
        stored_output.row(GROUP_TOPIC, group_id="billing", role=role, topic=topic)
        for role, topic in [("input", "orders"), ("output", "bills")]
    ]
    return stored_output.write(tmp_path_factory.mktemp("output"), rows, summary())


def _open(output, *findings, **about):
    findings = [make_finding(**finding) for finding in findings]
    return open_copies(RunTables(output, RUN_ID), summary(**about), findings)


@pytest.mark.parametrize("question", ["billing", "orders", "orders-0"])
def test_clear_says_in_its_first_sentence_what_was_not_checked(output, question):
    first = ask(_open(output), question).facts[0]
    assert first.label == "CLEAR"
    assert RECORDS_NOT_CHECKED in first.text.partition(". ")[0]


def test_declared_records_are_not_called_unchecked(output):
    counted = OF_GROUP | {"code": "declared_application", "class": "counted", "severity": "info"}
    entry = {"group": "billing", "outputs": "orders", "outputs_per_input": 1}
    copies = _open(output, counted, declared_applications=[entry])
    kinds = [ask(copies, name).facts[0].kind for name in ("billing", "orders")]
    assert kinds == ["counted", "declared_output"]


def test_clear_repeats_what_a_count_has_left_out(output):
    counted = OF_GROUP | {"code": "declared_application", "class": "counted", "severity": "info"}
    copies = _open(output, counted | {"title": "up to 40 input records"})
    assert "up to 40 input records" in ask(copies, "billing").facts[0].text


@pytest.mark.slow
@pytest.mark.parametrize(
    ("question", "changes", "label"),
    [
        ("billing", {}, "WARNING"),
        ("payments-1", {}, "WARNING"),
        ("payments-1", OF_GROUP, "WARNING"),
        ("7", OF_GROUP, "WARNING"),
        (
            "orders",
            OF_GROUP | {"topic": "orders", "severity": "major", "record_count": 2},
            "WARNING",
        ),
        ("billing", {"status": "not_seen"}, "UNKNOWN"),
        ("billing", {"status": "resolved"}, "CLEAR"),
        ("billing", {"severity": "info"}, "CLEAR"),
        ("billing", {"transactional_id": "mailer"}, "CLEAR"),
        ("payments-1", {"status": "suppressed"}, "COMMITTED"),
        ("orders-0@0", {}, "COMMITTED"),
    ],
)
def test_an_open_problem_comes_first_under_each_name(output, question, changes, label):
    assert ask(_open(output, TIMEOUT | changes), question).facts[0].label == label


@pytest.mark.slow
@pytest.mark.parametrize(
    ("text", "label"),
    [
        ("KeyError: TopicPartition(topic='orders', partition=0)", "UNKNOWN"),
        ("[WARNING] Recovery stuck for orders[0]", "UNKNOWN"),
        ('{"level": "error", "message": "gave up on orders-0"}', "UNKNOWN"),
        ("ERROR something new at orders-0@0", "UNKNOWN"),
        ("error: could not write orders-0 offset 0", "UNKNOWN"),
        ("fatal: group billing lost 500 records", "UNKNOWN"),
        ('group=billing error="disk full"', "UNKNOWN"),
        ('{"level":50,"groupId":"billing","msg":"broken pipe"}', "UNKNOWN"),
        ("E0101 12:00:00.1 main.go:12] group billing: connection refused", "UNKNOWN"),
        ("thread 'main' panicked at src/main.rs:4: group billing", "UNKNOWN"),
        ("INFO assigned orders-0 with err=<nil>", "CLEAR"),
        ("INFO assigned orders-0 with error=NONE", "CLEAR"),
    ],
)
def test_an_unknown_error_comes_first(output, text, label):
    first, *_ = answer_text(_open(output), read_paste(text))
    assert first.facts[0].label == label
    assert ("check_records" in list_codes(first)) == (label == "UNKNOWN")


def test_an_error_without_a_name_is_explained_but_an_unknown_name_is_refused(output, capsys):
    show_run = show.StoredRun(output, RUN_ID)
    folder = Path(output, "runs", RUN_ID)
    folder.mkdir(parents=True, exist_ok=True)
    (folder / "findings.jsonl").touch()
    text = "Unable to commit transaction (x) because its producer is already fenced."
    assert show.run(text, output, show_run) == 3
    assert capsys.readouterr().out.startswith("UNKNOWN")
    with pytest.raises(UsageError, match="absent-0"):
        show.run("KeyError: TopicPartition(topic='absent', partition=0)", output, show_run)
    assert "--conf" in capsys.readouterr().out


@pytest.mark.parametrize(("topic", "label"), [("orders", "UNKNOWN"), ("counts", "UNBLOCKED")])
def test_a_whole_topic_without_commits_may_be_a_changelog(output, topic, label):
    note = {"code": "consumer_history", "class": "no_commit", "severity": "info"}
    place = {"topic": topic, "partition": 1, "first_offset": None}
    assert ask(_open(output, OF_GROUP | note | place), "billing").facts[0].label == label


@pytest.mark.parametrize(
    ("member_count", "minutes", "label"), [(1, 16, "UNKNOWN"), (0, 16, "CLEAR"), (1, 11, "CLEAR")]
)
def test_a_member_that_leaves_old_records_uncommitted(
    output, monkeypatch, member_count, minutes, label
):
    generation = {
        "generation_or_epoch": 1,
        "max_timestamp_ms": START_MS,
        "record_type": "group_metadata",
    }
    generation["member_count"] = member_count
    monkeypatch.setattr(groups, "read_generations", lambda *_: [generation])
    copies = _open(output)
    copies[0].end_ms = START_MS + minutes * 60_000
    assert ask(copies, "billing").facts[0].label == label


def test_a_partition_in_which_a_producer_has_lost_records_is_not_clear(output):
    copies = _open(output, FENCES)
    labels = [ask(copies, name).facts[0].label for name in ("orders-0", "orders-1")]
    assert labels == ["WARNING", "CLEAR"]


def test_only_batches_without_idempotence_lead_to_the_rule_unique(output):
    result = ask(_open(output), "orders")
    assert list_numbers(result, "Producers") == [1]
    assert "rule_unique" in list_codes(result)
    assert "rule_unique" not in list_codes(ask(_open(output), "orders-1"))
    rule = {"name": Unique(topic="orders", by="value.id").name, "outcome": "passed", "evidence": []}
    checked = _open(output, expectations=[rule])
    assert "rule_unique" not in list_codes(ask(checked, "orders"))


def test_each_negative_producer_id_means_no_idempotence(tmp_path):
    rows = build_rows()
    plain = {"producer_id": -2, "is_transactional": False, "base_offset": 2, "last_offset": 2}
    rows["replica"][0] |= {"log_end_offset": 3, "high_watermark": 3}
    rows["entry"].append(rows["entry"][0] | plain)
    copies = _open(stored_output.write(tmp_path, rows, summary()))
    assert list_numbers(ask(copies, "orders"), "Producers") == [1]


@pytest.mark.parametrize("question", ["billing", "payments-1"])
def test_results_that_may_be_wrong_come_first(output, question):
    note = {"code": "streams_state", "class": "changed_after_abort", "severity": "info"}
    assert ask(_open(output, OF_GROUP | note), question).facts[0].label == "UNKNOWN"
