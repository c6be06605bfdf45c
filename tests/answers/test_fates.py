"""Outcomes that no recording has, and pasted texts. Each case changes one committed transaction in orders-0."""

import errno
import os
import re
from pathlib import Path

import pytest
from pyspark import cloudpickle

from jobs import cli
from pipeline.answers.copy_tables import open_copies
from pipeline.answers.gaps import qualify_records
from pipeline.answers.overview import NONE_OPEN_IN_READ_PART, build_overview
from pipeline.answers.paste.events import read_paste
from pipeline.answers.producers import timeouts
from pipeline.answers.questions import answer, list_questions
from pipeline.answers.texts.mentions import find_mentions
from pipeline.model.text import format_utc
from pipeline.replay.application import (
    Framework,
    IdentifiedApplication,
    find_connect_groups,
    identify_application,
)
from pipeline.storage import workers
from pipeline.storage.tables.run_tables import RunTables
from schemas.codes import TWO_PHASE_TIMEOUT_MS
from tests.report.answered import ask, list_codes
from tests.support import stored_output
from tests.support.stored_output import RUN_ID, Row, summary
from tests.support.texts import NamesNumbers, has_facts, has_parts

OPEN = {"is_open": True, "marker_offset": None, "marker_type": None, "judgement": "open"}
IN_FLIGHT = OPEN | {"judgement": "in_flight"}
HANG = OPEN | {"judgement": "not_in_transaction"}
BROKEN = OPEN | {"judgement": "unaccounted", "reason_code": "broken_log"}
ONGOING = {"is_ended": False, "outcome": None}


def _write(root: Path, changes: dict[str, Row], *other_ids: str) -> str:
    rows = stored_output.tables()
    targets = {
        "replica": rows["replica"][0],
        "segment": rows["segment"][0],
        "batch": rows["entry"][0],
        "marker": rows["entry"][1],
        "partition_txn": rows["partition_history"][0],
        "transaction": rows["coordinator"][3],
        "owner": rows["coordinator"][4],
    }
    for name, values in changes.items():
        targets[name].update(values)
    for number, name in enumerate(other_ids, 100):
        rows["coordinator"].append(
            targets["owner"] | {"producer_id": number, "transactional_id": name}
        )
    return stored_output.write(root, rows, summary())


@pytest.mark.slow
@pytest.mark.parametrize(
    ("offset", "changes", "label", "code"),
    [
        ("@0", {"replica": {"log_start_offset": 1}}, "REMOVED", "open:retention"),
        ("@0", {"replica": {"deleted_below_offset": 1}}, "REMOVED", "below_start"),
        ("@0", {"replica": {"high_watermark": 1}}, "COMMITTED", "not_replicated"),
        ("", {"replica": {"high_watermark": 1}}, "WARNING", "not_replicated"),
        ("@2", {"replica": {"high_watermark": 3}}, "UNKNOWN", "not_copied"),
        ("@2", {"replica": {"is_one_instant": False}}, "UNKNOWN", "after_copy"),
        ("@2", {"replica": {"is_damaged": True}}, "UNKNOWN", "damaged"),
        ("", {"replica": {"is_damaged": True}}, "UNKNOWN", "partly_read"),
        ("@0", {"batch": {"replica_id": 9}, "segment": {"first_offset": 1}}, "UNKNOWN", "open:not_copied"),
        ("@0", {"batch": {"replica_id": 9}, "replica": {"local_log_start_offset": 1}}, "UNKNOWN", "tiered"),
        ("", {"replica": {"history_start_offset": 1}}, "UNKNOWN", "partly_read"),
        ("", {"replica": {"history_start_offset": 1, "cleaner_offset": 1}}, "CLEAR", "lag_without_records"),
        ("", {"replica": {"history_start_offset": 1}, "segment": {"first_offset": 1}}, "CLEAR", "lag_without_records"),
        (
            "@0",
            {
                "partition_txn": {"marker_type": 0, "transactional_id": "a-0_1", "transaction_offset": 1},
                "transaction": {"outcome": 0, "cause": "timeout", "transactional_id": "a-0_1", "first_step_offset": 1},
            },
            "ABORTED", "may_be_lost",
        ),
        ("", {"partition_txn": OPEN | {"judgement": "unaccounted"}}, "BLOCKED", "open:hanging"),
        ("", {"partition_txn": IN_FLIGHT}, "BLOCKED", "open:running"),
        ("", {"partition_txn": IN_FLIGHT, "replica": {"high_watermark": 3}}, "UNKNOWN", "open:marker_unreadable"),
        ("", {"partition_txn": IN_FLIGHT, "replica": {"is_damaged": True}}, "UNKNOWN", "open:marker_unreadable"),
        ("", {"partition_txn": HANG, "replica": {"is_damaged": True}}, "BLOCKED", "open:marker_unreadable"),
        ("@0", {"partition_txn": IN_FLIGHT, "replica": {"high_watermark": 3}}, "UNKNOWN", "marker_not_read"),
        ("@0", {"partition_txn": BROKEN}, "UNKNOWN", "marker_not_read"),
        ("@0", {"batch": {"records_count": 0}}, "REMOVED", "compacted"),
        ("@0", {"batch": {"last_offset": 1}}, "COMMITTED", "readable_if_kept"),
        ("@0", {"partition_txn": {"marker_type": None}}, "UNKNOWN", "exact"),
        ("@0", {"partition_txn": {"marker_type": 0, "alignment": "not_copied"}}, "ABORTED", "open:timeout"),
        ("@0", {"partition_txn": {"marker_type": 0, "alignment": "manual_abort"}}, "ABORTED", "proven:operator"),
        ("@0", {"partition_txn": {"alignment": "torn"}}, "COMMITTED", "torn"),
        (
            "@0", {"partition_txn": {"marker_type": 0, "alignment": "torn", "reason_code": "skipped"}},
            "ABORTED", "proven:lost_marker",
        ),
        ("", {"partition_txn": {"alignment": "context"}}, "UNBLOCKED", "old_markers"),
        ("", {"partition_txn": {"marker_type": 0}}, "CLEAR", "lag_without_records"),
        ("@0", {"partition_txn": OPEN | {"judgement": "owner_not_copied"}}, "OPEN", "run_blocked"),
        ("@0", {"partition_txn": OPEN | {"judgement": "in_flight"}, "transaction": ONGOING}, "OPEN", "open:running"),
        (
            "@0", {"partition_txn": OPEN | {"transactional_id": "sink-0-6"}, "transaction": ONGOING},
            "OPEN", "restore_job",
        ),
        (
            "@0", {"partition_txn": OPEN, "transaction": ONGOING | {"txn_timeout_ms": TWO_PHASE_TIMEOUT_MS}},
            "OPEN", "wait",
        ),
        (
            "@0", {"partition_txn": {"marker_offset": 5}, "replica": {"history_start_offset": 5}},
            "UNKNOWN", "marker_not_read",
        ),
    ],
)  # fmt: skip
def test_an_answer_claims_only_what_the_copy_shows(
    tmp_path: Path, offset: str, changes: dict[str, Row], label: str, code: str
) -> None:
    result = ask(
        open_copies(RunTables(_write(tmp_path, changes), RUN_ID), summary(), []),
        f"orders-0{offset}",
    )
    assert result.facts[0].label == label
    assert code in list_codes(result)


@pytest.mark.parametrize(("high_watermark", "label"), [(2, "OPEN"), (3, "UNKNOWN")])
def test_a_producer_is_not_called_open_if_its_marker_may_be_cut_off(
    tmp_path, high_watermark, label
):
    changes = {"partition_txn": IN_FLIGHT, "replica": {"high_watermark": high_watermark}}
    copies = open_copies(RunTables(_write(tmp_path, changes), RUN_ID), summary(), [])
    owner = stored_output.tables()["partition_history"][0]["transactional_id"]
    assert ask(copies, owner).facts[0].label == label


def test_compacted_offsets_are_clear_and_name_what_was_not_checked(tmp_path: Path) -> None:
    topic = {"topic": "__consumer_offsets"}
    output = _write(tmp_path, {"replica": topic, "partition_txn": topic | {"alignment": "context"}})
    result = ask(open_copies(RunTables(output, RUN_ID), summary(), []), "__consumer_offsets-0")
    assert [fact.label for fact in result.facts[:3]] == ["CLEAR", "INTERNAL", "Unchecked"]


@pytest.mark.parametrize(
    ("timeout_ms", "has_deadline"), [(60_000, True), (TWO_PHASE_TIMEOUT_MS, False)]
)
def test_a_two_phase_commit_has_no_deadline(tmp_path, timeout_ms, has_deadline):
    changes = {"partition_txn": OPEN, "transaction": ONGOING | {"txn_timeout_ms": timeout_ms}}
    result = ask(
        open_copies(RunTables(_write(tmp_path, changes), RUN_ID), summary(), []), "orders-0@0"
    )
    assert (format_utc(stored_output.START_MS + timeout_ms) in result.facts[0].text) == has_deadline


def test_a_question_that_is_not_utf_8_has_no_answer(tmp_path: Path) -> None:
    assert (
        answer(open_copies(RunTables(_write(tmp_path, {}), RUN_ID), summary(), []), "\udcff") == []
    )


def test_neither_a_doubt_nor_a_selection_makes_a_copy_look_unblocked(tmp_path: Path) -> None:
    doubtful = summary(could_not_judge=["orders-7 is absent"])
    overview = build_overview(
        RunTables(_write(tmp_path / "a", {}), doubtful["run_id"]), doubtful, [], lambda row: True
    )
    assert overview == {"waiting": NONE_OPEN_IN_READ_PART, "waiting_kind": "unknown"}
    blocked = _write(tmp_path / "b", {"partition_txn": OPEN})
    overview = build_overview(RunTables(blocked, RUN_ID), summary(), [], lambda row: False)
    assert overview["waiting"] == NamesNumbers("1")


@pytest.mark.parametrize("is_selected", [True, False])
@pytest.mark.parametrize(
    ("judgement", "name", "kind"),
    [
        ("open", "payments-1", "ordinary"),
        ("in_flight", "payments-1", "ordinary"),
        ("open", "sink-0-7", "external"),
        ("context", "payments-1", "unknown"),
        ("unaccounted", "payments-1", "blocked"),
        ("not_in_transaction", "payments-1", "blocked"),
    ],
)
def test_the_overview_says_whether_a_wait_is_ordinary(
    tmp_path: Path, judgement: str, name: str, kind: str, is_selected: bool
) -> None:
    output = _write(
        tmp_path, {"partition_txn": OPEN | {"judgement": judgement, "transactional_id": name}}
    )
    overview = build_overview(RunTables(output, RUN_ID), summary(), [], lambda row: is_selected)
    assert overview["waiting_kind"] == kind


@pytest.mark.parametrize(("age_ms", "kind"), [(60_000, "ordinary"), (60_001, "blocked")])
def test_a_long_wait_before_the_fetch_is_not_ordinary(tmp_path, age_ms, kind):
    start_ms = stored_output.START_MS
    timing = {"start_ms": start_ms, "txn_timeout_ms": 900_000}
    output = _write(
        tmp_path,
        {
            "partition_txn": OPEN,
            "transaction": ONGOING | timing,
            "replica": {"read_until_ms": start_ms},
        },
    )
    about = summary()
    about["coverage"] = about["coverage"] | {"fetched": [], "fetch_started_ms": start_ms + age_ms}
    overview = build_overview(RunTables(output, RUN_ID), about, [], lambda row: True)
    assert overview["waiting_kind"] == kind


def test_timeouts_are_totalled_in_rounds_without_other_aborts(tmp_path, monkeypatch):
    rows = stored_output.tables()
    timeout = rows["coordinator"][3] | {"cause": "timeout", "outcome": 0}
    abort = rows["partition_history"][0] | {"marker_type": 0, "record_count": 2}
    for offset in range(10, 1010):
        rows["coordinator"].append(timeout | {"first_step_offset": offset})
        abort = abort | dict.fromkeys(("transaction_offset", "first_offset", "last_offset"), offset)
        rows["partition_history"].append(abort)
    for other in (
        {"transaction_offset": 10 + 2**16},
        {"transaction_offset": None},
        {"transactional_id": "other"},
        {"topic": "__consumer_offsets"},
        {"copy": 1},
    ):
        rows["partition_history"].append(abort | other)
    output = stored_output.write(tmp_path, rows, summary())

    def run_pickled(function, shares):
        return map(cloudpickle.loads(cloudpickle.dumps(function)), shares)

    monkeypatch.setattr(workers, "run_tasks", run_pickled)
    monkeypatch.setattr(timeouts, "_ROUND_TIMEOUTS", 300)
    text = build_overview(RunTables(output, RUN_ID), summary(), [], lambda row: True)["timeouts"]
    assert has_facts(text, "1,000", "payments", "2,000", "orders-0", 10, 1009)
    text = build_overview(
        RunTables(output, RUN_ID), summary(), [], lambda txn: txn.first_offset == 12
    )["timeouts"]
    assert re.match(r"\D*1 .*payments", text)


@pytest.mark.parametrize(
    ("text", "subjects"),
    [
        (
            "[Producer clientId=producer-pay-1, transactionalId=pay-1] ProducerId set to 7",
            ["pay-1"],
        ),
        (
            "[groupId=billing] Seeking to offset 12 for partition eu.orders-3.",
            ["eu.orders-3@12", "billing"],
        ),
        ("ConsumerRecord(topic = orders, partition = 3, offset = 12)", ["orders-3@12"]),
        ("INFO partition orders-3\nERROR transactionalId=pay-1", ["pay-1", "orders-3"]),
        ("Expiring 2 record(s) for orders-3:120000 ms", ["orders-3"]),
        (
            "Out of order sequence number for producer 7 at offset 9 in partition orders-3: 5",
            ["orders-3", "producer 7"],
        ),
        (
            "GROUP TOPIC PARTITION CURRENT-OFFSET LAG\nbilling orders 3 11 1",
            ["orders-3", "billing"],
        ),
        ("orders-0 offset 1,200, then", ["orders-0@1200"]),
        ("offset 1.200 of orders-0", ["orders-0@1200"]),
        ("offset 1,200 for partition orders-0", ["orders-0@1200"]),
        ("partition orders-0 offset 1,20", ["orders-0"]),
        ("orders-0 @ 12", ["orders-0@12"]),
        ("orders [0] at offset 12", ["orders-0@12"]),
        ("\x1b[31mERROR\x1b[0m failed \x1b[1morders-0@12\x1b[0m", ["orders-0@12"]),
        ("2026-11-26 [thread-1] transactional.id = null", []),
    ],
)
def test_subjects_are_found_in_pasted_text(text: str, subjects: list[str]) -> None:
    assert find_mentions(read_paste(text)).list_subjects() == subjects


def test_no_copy_is_advised_of_what_was_answered() -> None:
    advice = find_mentions(read_paste("groupId=billing partition orders-0")).advise_copy(
        ["orders-0"]
    )
    assert has_parts(advice, "log.dirs ... __consumer_offsets-* ... __transaction_state-*")
    assert "orders-0" not in advice


@pytest.mark.parametrize("text", ["[lines|task-1]", "ExactlyOnceWorkerSourceTask{id=lines-1}"])
def test_a_connect_task_is_found_by_its_log_and_its_cluster(tmp_path: Path, text: str) -> None:
    changes = {"partition_txn": OPEN | {"transactional_id": "loaders-lines-1"}}
    changes["owner"] = {"transactional_id": "connect-cluster-loaders"}
    output = _write(tmp_path, changes, "loaders-lines-1", "other-lines-1")
    copies = open_copies(RunTables(output, RUN_ID), summary(), [])
    assert list_questions(copies, find_mentions(read_paste(text))) == ["loaders-lines-1"]
    assert ask(copies, "loaders").facts[0].label == "OPEN"


def test_without_logs_the_directories_to_copy_are_named(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    text = "OutOfOrderSequenceException on topic-partition orders-3"
    for arguments, exit_code in (
        (["explain", text], 0),
        (["show", text, "--output", str(tmp_path)], 2),
    ):
        assert cli.run(arguments) == exit_code
        printed = " ".join(" ".join(capsys.readouterr()).split())
        assert "OutOfOrderSequenceException" in printed
        assert has_parts(printed, "log.dirs ... orders-3 ... __transaction_state-*")


@pytest.mark.parametrize(
    ("content", "message"),
    [
        (None, os.strerror(errno.ENOENT)),
        (b"", "--from ... ticket.txt ... --input"),
        (b"\0\1", "--from ... ticket.txt ... --input"),
        ("partition a-1".encode("utf-16"), "log.dirs ... a-1"),
    ],
)
def test_odd_files_get_a_message(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], content: bytes | None, message: str
) -> None:
    file = tmp_path / "ticket.txt"
    if content is not None:
        file.write_bytes(content)
    assert cli.run(["show", "--from", str(file), "--output", str(tmp_path)]) == 2
    assert has_parts(capsys.readouterr().err, message)


@pytest.mark.parametrize("group", ["loaders", "connect-cluster"])
def test_connect_tasks_are_recognised_by_their_worker(group: str) -> None:
    ids = [f"connect-cluster-{group}", f"{group}-jdbc-2-0", "sink-2-0"]
    assert [identify_application(name, None, find_connect_groups(ids)) for name in ids] == [
        IdentifiedApplication(group, Framework.CONNECT_WORKER),
        IdentifiedApplication(f"{group}-jdbc-2", Framework.CONNECT_SOURCE, is_guess=False),
        IdentifiedApplication("sink", Framework.FLINK),
    ]


@pytest.mark.parametrize(
    ("offset", "code"), [("", "open:marker_unreadable"), ("@0", "marker_not_read")]
)
def test_the_lost_end_of_a_log_may_hold_the_marker(tmp_path: Path, offset: str, code: str) -> None:
    changes = {"partition_txn": OPEN | {"judgement": "unaccounted", "reason_code": "broken_log"}}
    result = ask(
        open_copies(RunTables(_write(tmp_path, changes), RUN_ID), summary(), []),
        f"orders-0{offset}",
    )
    assert code in list_codes(result)


@pytest.mark.parametrize(
    ("question", "is_fetched", "next_base", "label"),
    [
        ("orders-0", True, 2, "CLEAR"),
        ("orders", True, 2, "CLEAR"),
        ("__consumer_offsets-0", True, 2, "CLEAR"),
        ("orders-0@0", True, 2, "COMMITTED"),
        ("orders-0@3", True, 2, "REMOVED"),
        ("orders-0", True, 4, "UNKNOWN"),
        ("orders-0@0", True, 4, "UNKNOWN"),
        ("orders-0@3", True, 4, "UNKNOWN"),
        ("orders-0", False, 2, "UNKNOWN"),
    ],
)
def test_a_fetched_log_with_gaps_is_complete_unless_it_has_lost_a_file(
    tmp_path: Path, question: str, is_fetched: bool, next_base: int, label: str
) -> None:
    rows, run = stored_output.tables(), summary()
    if is_fetched:
        run["coverage"]["fetched"] = []
    ends = {"history_start_offset": 5, "log_end_offset": 6, "high_watermark": 6}
    rows["replica"][0].update(ends, topic=question.partition("-")[0], is_complete=False)
    offsets = {"base_offset": next_base, "first_offset": 5, "last_offset": 5}
    rows["segment"].append(rows["segment"][0] | offsets | {"segment_id": 99})
    rows["partition_history"][0]["marker_offset"] = 5
    copies = open_copies(
        RunTables(stored_output.write(tmp_path, rows, run), run["run_id"]), run, []
    )
    assert ask(copies, question).facts[0].label == label


def test_one_state_of_a_topic_hides_no_other(tmp_path: Path) -> None:
    rows = stored_output.tables()
    rows["partition_history"][0].update(OPEN)
    other = {"replica_id": 9, "partition": 1, "is_damaged": True, "high_watermark": 1}
    rows["replica"].append(rows["replica"][0] | other)
    doubt = {"kind": "damage", "partitions": {"orders": [1]}}
    run = summary() | {"doubts": [doubt | {"message": str(number)} for number in range(20)]}
    result = ask(
        open_copies(RunTables(stored_output.write(tmp_path, rows, run), run["run_id"]), run, []),
        "orders",
    )
    assert {"open_transaction", "partly_read", "doubt", "not_replicated"} <= set(list_codes(result))


def test_records_of_a_topic_that_the_last_copy_lacks_are_not_doubted(tmp_path):
    (copy,) = open_copies(RunTables(_write(tmp_path, {}), RUN_ID), summary(), [])
    row = {"topic": "deleted", "partition": 0, "first_offset": 0, "unknown_below_offset": None}
    assert qualify_records(copy, [row]) == []
