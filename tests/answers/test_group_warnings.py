"""CLEAR and the name of a framework need evidence. Group billing has committed offset 0 of orders-0."""

import re

import pytest

from pipeline.answers.copy_tables import open_copies
from pipeline.storage.tables.run_tables import RunTables
from schemas import silver
from schemas.codes import OFFSETS_TOPIC
from tests.answers.test_fates import ONGOING, OPEN
from tests.report.answered import ask, list_codes, list_numbers
from tests.support import stored_output
from tests.support.stored_output import START_MS, make_finding, summary


def build_rows():
    rows = stored_output.tables()
    rows["entry"][1]["control_type"] = 1
    rows["replica"].append(rows["replica"][2] | {"replica_id": 4, "topic": OFFSETS_TOPIC})
    commit = {
        "group_id": "billing",
        "topic": "orders",
        "committed_offset": 0,
        "outcome": "materialised",
    }
    rows["committed_offset"] = [stored_output.row(silver.COMMITTED_OFFSET, **commit)]
    return rows


def _ask(root, rows, question, findings=(), doubts=()):
    about = summary(could_not_judge=list(doubts))
    result = ask(
        open_copies(
            RunTables(stored_output.write(root, rows, about), about["run_id"]), about, findings
        ),
        question,
    )
    return result.facts[0].label, result


@pytest.mark.slow
@pytest.mark.parametrize(
    ("changes", "label", "code", "numbers"),
    [
        ({}, "CLEAR", "last_record_left", {"Partition": [0, 2, 2, 1, 1]}),
        ({"committed_offset": {"committed_offset": 1}}, "CLEAR", "on_marker", {"Partition": [1, 2, 1]}),
        ({"replica": {"log_start_offset": 1}}, "REMOVED", "below_start", {"REMOVED": [0, 1, 1, 0, 0]}),
        ({"committed_offset": {"committed_offset": 9}}, "WARNING", "beyond_end", {}),
        ({"partition_history": {"marker_type": 0}}, "CLEAR", "proven:markers", {}),
        ({"replica": {"is_current": False}}, "UNKNOWN", "partly_read", {}),
        ({"partition_history": OPEN}, "WAITING", "open_transaction", {"WAITING": [0]}),
        ({"partition_history": OPEN | {"judgement": "unaccounted"}}, "BLOCKED", "open_transaction", {}),
        (
            {"partition_history": OPEN | {"judgement": "unaccounted"}, "replica": {"high_watermark": 3}},
            "UNKNOWN", "open:marker_unreadable", {},
        ),
        ({"segment": {"base_offset": 1}, "partition_history": OPEN}, "REMOVED", "open_transaction", {"WAITING": [1]}),
        ({"segment": {"base_offset": 1}}, "REMOVED", "open:retention", {}),
        ({"segment": {"base_offset": 1}, "replica": {"deleted_below_offset": 0}}, "UNKNOWN", "before_copy", {}),
        ({"segment": {"base_offset": 1}, "replica": {"local_log_start_offset": 1}}, "UNKNOWN", "before_copy", {}),
        (
            {"committed_offset": {"committed_offset": 9}, "replica": {"is_one_instant": False}},
            "UNKNOWN", "open:read_at_different_times", {},
        ),
        ({"committed_offset": {"outcome": "undecided"}}, "UNKNOWN", "undecided", {}),
        (
            {"committed_offset": {"outcome": "deleted", "previous_committed_offset": 73}},
            "REMOVED", "deleted", {"REMOVED": [73]},
        ),
        ({"committed_offset": {"outcome": "no_group"}}, "REMOVED", "no_group", {}),
        ({"committed_offset": {"partition": 1}, "partition_history": OPEN}, "WAITING", "unread_partition", {}),
    ],
)  # fmt: skip
def test_a_group_is_clear_only_without_a_warning(tmp_path, changes, label, code, numbers):
    """The first four cases are the example at the top of `pipeline/answers/consumers/groups.py`."""
    rows = build_rows()
    for table, values in changes.items():
        rows[table][0].update(values)
    first_label, result = _ask(tmp_path, rows, "billing")
    assert first_label == label
    assert code in list_codes(result)
    assert {key: list_numbers(result, key)[: len(numbers[key])] for key in numbers} == numbers


def test_a_lag_of_markers_does_not_advise_against_a_repair(tmp_path):
    """The steps for a loss of the same group can follow."""
    rows = build_rows()
    rows["committed_offset"][0]["committed_offset"] = 1
    _, result = _ask(tmp_path, rows, "billing")
    remedies = {cause.name: cause.remedy for row in result.explanations for cause in row.causes}
    assert "repair" not in remedies["markers"]


def test_a_marker_that_ends_a_segment_can_stop_a_client(tmp_path):
    rows = build_rows()
    rows["committed_offset"][0]["committed_offset"] = 1
    rows["replica"][0] |= {"log_end_offset": 3, "high_watermark": 3}
    rows["entry"].append(
        rows["entry"][0] | {"base_offset": 2, "last_offset": 2, "is_transactional": False}
    )
    label, result = _ask(tmp_path, rows, "billing")
    assert label == "WARNING"
    (step,) = result.steps
    assert step.kind == "pass_marker"
    assert "2" in re.findall(r"\d+", step.text)


@pytest.mark.parametrize(
    ("offset", "label", "is_named"),
    [
        (1, "stuck_group", True),
        (1, "stuck_partition", True),
        (0, "stuck_group", False),
        (1, "rebalance_loop", False),
    ],
)
def test_a_group_that_is_stuck_at_a_marker_may_wait_for_it(tmp_path, offset, label, is_named):
    rows = build_rows()
    rows["committed_offset"][0]["committed_offset"] = offset
    place = {"group_id": "billing", "topic": "orders", "partition": 0, "first_offset": offset}
    finding = make_finding(code="consumer_history", severity="minor", **place, **{"class": label})
    _, result = _ask(tmp_path, rows, "billing", [finding])
    assert ("open:waits_for_every_offset" in list_codes(result)) == is_named


@pytest.mark.slow
@pytest.mark.parametrize(
    ("offset", "earlier_replica", "code"),
    [
        (1, {}, "deleted_markers"),
        (0, {}, "below_start"),
        (1, {"topic_id": "another"}, "below_start"),
        (1, {"high_watermark": 1}, "below_start"),
    ],
)
def test_an_earlier_run_shows_that_deleted_offsets_were_markers(
    tmp_path, offset, earlier_replica, code
):
    """The run that has seen the offsets is not the previous one."""
    rows = build_rows()
    rows["committed_offset"][0]["committed_offset"] = offset
    replica = rows["replica"][0] | {"topic_id": "same", "high_watermark": 2}
    rows["replica"][0] = replica | earlier_replica
    stored_output.write(tmp_path, rows, summary(run_id="first"), -1, "first")
    rows["replica"][0] = replica | {"log_start_offset": 2}
    rows["entry"] = [row for row in rows["entry"] if row["replica_id"] != replica["replica_id"]]
    stored_output.write(tmp_path, rows, summary(run_id="second"), 0, "second")
    _, result = _ask(tmp_path, rows, "billing")
    assert result.facts[0].kind == code


@pytest.mark.slow
@pytest.mark.parametrize("question", ["orders-0", "orders", "billing"])
@pytest.mark.parametrize(
    ("findings", "doubt", "label"),
    [
        ([], "old-orders-0 is absent", "CLEAR"),
        ([], "a transaction in orders-0 cannot be dated", "UNKNOWN"),
        ([make_finding(**{"class": "snapshot_only"})], "", "BLOCKED"),
        ([make_finding(severity="info", **{"class": "snapshot_only"})], "", "UNKNOWN"),
        ([make_finding(code="replica_divergence")], "", "WARNING"),
    ],
)
def test_findings_and_doubts_speak_against_clear(tmp_path, question, findings, doubt, label):
    assert _ask(tmp_path, build_rows(), question, findings, [doubt])[0] == label


def test_a_topic_with_an_absent_partition_is_not_clear(tmp_path):
    rows = build_rows()
    del rows["replica"][0]
    assert _ask(tmp_path, rows, "orders")[0] == "UNKNOWN"


@pytest.mark.parametrize(
    ("group", "producer_id", "sends_offsets"),
    [("billing", 7, True), ("other", 7, True), ("billing", 8, False)],
)
def test_input_is_read_again_if_the_id_commits_offsets_of_any_group(
    tmp_path, group, producer_id, sends_offsets
):
    rows, name = build_rows(), "billing-5b0e7c1a-92d4-4c3e-8a61-0f7d2e9b4c55-1"
    rows["committed_offset"][0] |= {
        "group_id": group,
        "producer_id": producer_id,
        "is_transactional": True,
    }
    for row in rows["coordinator"] + rows["partition_history"]:
        row["transactional_id"] = name
    rows["coordinator"][3] |= {"outcome": 0, "cause": "timeout"}
    rows["partition_history"][0] |= {"marker_type": 0, "transaction_offset": 0}
    _, result = _ask(tmp_path, rows, "orders-0@0")
    assert ("processed_again" in list_codes(result)) == sends_offsets
    assert ("may_be_lost" in list_codes(result)) != sends_offsets


@pytest.mark.parametrize(
    ("changes", "is_left"),
    [
        ({}, True),
        ({"transactional_id": "sink-1-4"}, False),
        ({"marker_type": 0}, False),
        ({"marker_ms": START_MS + 500}, False),
        ({"first_offset": 0}, False),
    ],
)
def test_only_a_later_commit_of_its_subtask_leaves_a_transaction_behind(tmp_path, changes, is_left):
    rows = build_rows()
    later = {
        "transactional_id": "sink-0-4",
        "producer_id": 8,
        "first_offset": 1,
        "marker_ms": START_MS + 60_000,
    }
    rows["partition_history"].append(rows["partition_history"][0] | later | changes)
    rows["partition_history"][0] |= OPEN | {"transactional_id": "sink-0-3"}
    rows["coordinator"][3] |= ONGOING | {"transactional_id": "sink-0-3", "state": 1}
    _, result = _ask(tmp_path, rows, "orders-0")
    commands = " ".join(step.command or "" for step in result.steps)
    assert ("forceTerminateTransaction --transactionalId=sink-0-3" in commands) == is_left
    assert ("restore_job" in list_codes(result)) != is_left


@pytest.mark.parametrize(("partition", "label"), [(0, "WARNING"), (1, "CLEAR")])
def test_a_group_is_not_clear_if_the_replicas_of_its_commits_differ(tmp_path, partition, label):
    finding = make_finding(code="replica_divergence", topic=OFFSETS_TOPIC, partition=partition)
    assert _ask(tmp_path, build_rows(), "billing", [finding])[0] == label


@pytest.mark.parametrize(
    ("marker_type", "offset", "counts"), [(0, 2, [2]), (0, 1, [1]), (0, 0, []), (1, 2, [])]
)
def test_a_group_is_told_of_the_aborted_records_that_it_has_passed(
    tmp_path, marker_type, offset, counts
):
    rows = build_rows()
    rows["partition_history"][0] |= {
        "marker_type": marker_type,
        "last_offset": 1,
        "record_count": 2,
    }
    rows["committed_offset"][0]["committed_offset"] = offset
    _, result = _ask(tmp_path, rows, "billing")
    assert ("aborted_input" in list_codes(result)) == bool(counts)
    assert not counts or list_numbers(result, "Isolation") == counts


@pytest.mark.parametrize(("outcome", "has_steps"), [(None, True), (1, False)])
def test_only_an_undecided_transaction_can_be_ended_early(tmp_path, outcome, has_steps):
    rows = build_rows()
    rows["partition_history"][0] |= OPEN
    rows["coordinator"][3] |= ONGOING | {"txn_timeout_ms": 900_000, "outcome": outcome}
    _, result = _ask(tmp_path, rows, "billing")
    assert ("end_early" in list_codes(result)) == has_steps
