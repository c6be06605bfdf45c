"""A cause is stated only if the rows prove it, is dropped if they refute it, and is otherwise one possibility."""

import io

import pytest

from jobs import cli
from pipeline.answers.answer import Cause, Fact, Status, SubjectAnswer, weigh
from pipeline.answers.answer_text import print_answer
from pipeline.answers.copy_tables import open_copies
from pipeline.answers.errors.client_errors import ERRORS
from pipeline.answers.errors.entries import Clues
from pipeline.answers.errors.symptoms import SYMPTOMS, find_symptom
from pipeline.answers.paste.events import read_paste
from pipeline.answers.texts.mentions import Writer, find_mentions
from pipeline.answers.texts.pasted_answers import answer_errors, answer_text
from pipeline.model.advice import Step
from pipeline.model.finding import Coordinates
from pipeline.report.applications.surplus import count_surplus
from pipeline.report.screen import make_console
from pipeline.report.timeline.build import build_timelines
from pipeline.storage.tables.run_tables import RunTables
from schemas import bronze, silver
from tests.answers.test_group_warnings import build_rows
from tests.report.answered import ask, list_causes, list_codes, list_numbers
from tests.support import stored_output
from tests.support.stored_output import RUN_ID, START_MS, make_finding, summary

ABORTED = {"marker_type": 0, "transaction_offset": 0}
ANY_NEW_EPOCH = {"open:timeout", "open:newer_producer", "open:own_bump"}
WRITER = "producerId=7, epoch=0, transactionalId=payments-1"


def _open(root, rows, findings=()):
    return open_copies(
        RunTables(stored_output.write(root, rows, summary()), RUN_ID), summary(), findings
    )


def _weigh(*statuses):
    causes = [
        Cause(str(number), f"text-{number}", f"remedy-{number}", lambda _, status=status: status)
        for number, status in enumerate(statuses)
    ]
    return weigh("it failed", causes, None)


@pytest.mark.parametrize(
    ("statuses", "causes"),
    [
        ((Status.OPEN, Status.PROVEN, Status.REFUTED), {"proven:1"}),
        ((Status.OPEN, Status.REFUTED, Status.OPEN), {"open:0", "open:2"}),
        ((Status.REFUTED, Status.OPEN), {"open:1"}),
        ((Status.REFUTED,), set()),
    ],
)
def test_the_evidence_selects_the_causes(statuses, causes):
    assert list_causes(SubjectAnswer().add([_weigh(*statuses)])) == causes


def test_facts_are_printed_before_causes_and_steps():
    parts = [Step("step", question="x", kind="a"), _weigh(Status.OPEN), Fact("OPEN", "fact\x1b")]
    print_answer(make_console(screen := io.StringIO()), SubjectAnswer().add(parts), "ask-{}".format)
    places = [screen.getvalue().index(word) for word in ("fact", "text-0", "ask-x", "remedy-0")]
    assert places == sorted(places)
    assert "\x1b" not in screen.getvalue()


def _abort(**transaction):
    rows = build_rows()
    rows["partition_history"][0] |= ABORTED
    rows["coordinator"][3] |= {"outcome": 0, "prepare_epoch": 1} | transaction
    return rows


@pytest.mark.slow
@pytest.mark.parametrize(
    ("transaction", "causes"),
    [
        ({"cause": "client_abort"}, {"proven:client"}),
        ({"cause": "client_abort", "transaction_version": 1}, {"open:client", "open:late_request"}),
        ({"cause": "timeout"}, {"proven:timeout"}),
        ({"cause": "fence", "transaction_version": 0}, {"proven:fence"}),
        ({"cause": "fence", "prepare_epoch": 2}, {"proven:fence"}),
        ({"cause": "fence"}, {"open:fence", "open:abort_before_restart"}),
        ({"cause": "unknown_abort"}, {"open:client", "open:timeout", "open:fence"}),
    ],
)
def test_a_record_and_its_id_get_the_same_cause(tmp_path, transaction, causes):
    copies = _open(tmp_path, _abort(**transaction))
    for question in ("orders-0@0", "orders-0@1", "payments-1"):
        assert list_causes(ask(copies, question)) == causes


def test_the_timeline_does_not_call_a_fence_a_client_abort(tmp_path):
    rows = _abort(cause="fence", prepare_offset=1)
    rows["coordinator"][1] |= {"state": 3, "cause": "client_abort"}
    output = stored_output.write(tmp_path, rows, summary())
    subject = Coordinates(transactional_id="payments-1", last_timestamp_ms=START_MS)
    (timeline,) = build_timelines(RunTables(output, RUN_ID), [subject], 20, 5)
    assert "fence" in str(timeline)
    assert "client_abort" not in str(timeline)


@pytest.mark.parametrize("has_gap", [False, True])
def test_a_reader_learns_where_the_aborted_records_end(tmp_path, has_gap):
    rows = _abort(cause="client_abort")
    data, marker = rows["entry"][:2]
    rows["partition_history"].append(
        rows["partition_history"][0] | {"first_offset": 2, "last_offset": 2, "marker_offset": 3}
    )
    later = {2: data, 3: marker, 5 if has_gap else 4: data | {"is_transactional": False}}
    rows["entry"] += [row | {"base_offset": at, "last_offset": at} for at, row in later.items()]
    rows["replica"][0] |= {"log_end_offset": 6, "high_watermark": 6}
    rows["replica"][0]["history_start_offset"] = 5 if has_gap else 0
    result = ask(_open(tmp_path, rows), "orders-0@0")
    assert "check_library" in list_codes(result)
    assert ("pass_stretch" in list_codes(result)) != has_gap
    assert list_numbers(result, "Following") == ([] if has_gap else [0, 3, 4])


@pytest.mark.parametrize(
    ("last_epoch", "following", "cause"),
    [
        (32767, {"producer_id": 8}, "epoch_exhausted"),
        (32766, {"state": None, "producer_id": None}, "id_expired"),
        (3, {"state": None, "producer_id": None}, "id_expired"),
    ],
)
def test_the_logs_decide_why_a_producer_id_is_gone(tmp_path, last_epoch, following, cause):
    rows = build_rows()
    rows["coordinator"][1]["producer_epoch"] = last_epoch
    rows["coordinator"][2] |= following
    rows["coordinator"][4]["is_current"] = False
    answers = answer_text(
        _open(tmp_path, rows), read_paste(f"{WRITER}: InvalidPidMappingException")
    )
    assert [list_causes(each) for each in answers[1:]] == [{f"proven:{cause}"}] * 2


@pytest.mark.parametrize(
    ("text", "changes", "causes"),
    [
        (WRITER, {}, {"proven:timeout"}),
        ("transactionalId=payments-1", {}, {"proven:timeout"}),
        ("transactionalId=payments-1", {"is_complete": False}, ANY_NEW_EPOCH),
        (WRITER.replace("epoch=0", "epoch=5"), {}, ANY_NEW_EPOCH),
    ],
)
def test_an_error_gets_its_cause_only_from_conclusive_logs(tmp_path, text, changes, causes):
    rows = _abort(cause="timeout")
    rows["replica"][2] |= changes
    answers = answer_text(
        _open(tmp_path, rows), read_paste(f"{text} InvalidProducerEpochException")
    )
    assert list_causes(answers[-1]) == causes


@pytest.mark.parametrize(
    ("line", "cause"),
    [
        ("Failed to get records for spark-executor-a orders-0 1 after polling for 2000", "marker"),
        ("Failed to get records for spark-executor-a orders 0 0 after polling for 512", "aborted"),
        ("Got wrong record for a orders-0 even after seeking to offset 1 got offset 2 instead", "marker"),
    ],
)  # fmt: skip
def test_the_offset_in_an_error_of_spark_decides_its_cause(tmp_path, line, cause):
    answers = answer_text(_open(tmp_path, _abort(cause="client_abort")), read_paste(line))
    assert list_causes(answers[-1]) == {f"proven:{cause}"}


def test_the_text_of_an_error_can_refute_a_cause():
    (send,) = answer_errors(
        read_paste("Error encountered sending record: InvalidTxnStateException")
    )
    assert list_causes(send) == {"open:send_after_timeout", "open:partition_not_added"}
    for error in ERRORS:
        assert not any(
            "proven" in cause for cause in list_causes(*answer_errors(read_paste(error.names[0])))
        )


def test_the_id_in_the_timeout_line_of_a_broker_is_answered(tmp_path):
    line = "Completed rollback of ongoing transaction for transactionalId payments-1 due to timeout"
    answers = answer_text(_open(tmp_path, _abort(cause="timeout")), read_paste(line))
    assert {"proven:timeout", "Transaction aborted at its timeout"} <= list_codes(*answers)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("commits", "causes"),
    [
        ({0: 0}, {"open:off_by_one", "open:not_yet_read"}),
        ({0: 0, 1: 2}, {"open:not_yet_read"}),
        ({0: 1}, {"proven:markers"}),
        ({0: 2}, set()),
    ],
)
def test_a_small_lag_is_explained_by_what_is_left(tmp_path, commits, causes):
    rows = build_rows()
    rows["committed_offset"] = [
        rows["committed_offset"][0]
        | {"partition": key, "record_offset": key, "committed_offset": at}
        for key, at in commits.items()
    ]
    copies = _open(tmp_path, rows)
    assert list_causes(ask(copies, "billing")) == causes
    table = f"GROUP TOPIC PARTITION CURRENT-OFFSET LAG\nbilling orders 0 {commits[0]} 1"
    assert list_causes(*answer_text(copies, read_paste(table))) == causes


@pytest.mark.parametrize("offset", [2, 9])
@pytest.mark.parametrize("members", [0, 1])
def test_a_tool_may_have_set_an_offset_only_without_members(tmp_path, offset, members):
    rows = build_rows()
    rows["committed_offset"][0] |= {"committed_offset": offset, "group_member_count": members}
    causes = list_causes(ask(_open(tmp_path, rows), "billing"))
    assert ("open:set_from_outside" in causes) == (members == 0)
    assert not any(cause.startswith("proven") for cause in causes)


@pytest.mark.parametrize(
    ("text", "has_rewind"),
    [
        ("committed orders-0@2\ncommitted orders-0@0", True),
        ("committed orders-0@1\ncommitted orders-0@0", False),
        ("committed orders-1@2\ncommitted orders-0@0", False),
        ("groupId=other committed orders-0@2\ncommitted orders-0@0", False),
    ],
)
def test_a_log_without_its_group_gets_the_rewind_that_it_shows(tmp_path, text, has_rewind):
    rows = build_rows()
    rows["committed_offset"][0] |= {"previous_committed_offset": 2, "group_member_count": 2}
    first, *_ = answer_text(_open(tmp_path, rows), read_paste(text))
    assert (first.facts[0].kind == "rewind") == has_rewind


def test_a_pasted_log_gets_the_rewind_and_the_findings_of_its_group(tmp_path):
    rows = build_rows()
    rows["committed_offset"][0] |= {"previous_committed_offset": 2, "group_member_count": 2}
    findings = [
        make_finding(
            code="committed_offset", severity="info", group_id="billing", **{"class": name}
        )
        for name in ("regressed", "mixed")
    ]
    first, *_ = answer_text(
        _open(tmp_path, rows, findings), read_paste("partition orders-1, groupId=billing")
    )
    assert first.facts[0].kind == "rewind"
    assert list_numbers(first, "WARNING")[:2] == [2, 0]
    assert "open:set_from_outside" not in list_causes(first)
    assert {finding.finding_id[:12] for finding in findings} <= {
        step.question for step in first.steps
    }


@pytest.mark.parametrize(("listed", "is_whole"), [(0, True), (1, False)])
def test_only_a_topic_that_was_not_read_is_asked_for(tmp_path, listed, is_whole):
    rows = build_rows()
    checkpoint = (
        f'{{"entry_kind": "checkpoint", "topic": "__consumer_offsets", "partition": {listed}}}'
    )
    rows["entry"].append(stored_output.row(bronze.ENTRY, kind="sidecar", detail=checkpoint))
    codes = list_codes(
        *answer_text(_open(tmp_path, rows), read_paste("groupId=olap at orders-0 offset 0"))
    )
    assert ("copy" in codes) != is_whole
    assert ("open:offsets_elsewhere" in codes) == is_whole


@pytest.mark.parametrize(("age_ms", "may_expire"), [(1000, False), (120_000, True)])
def test_a_young_offset_did_not_expire(tmp_path, age_ms, may_expire):
    rows = build_rows()
    rows["committed_offset"][0]["append_ms"] = START_MS
    rows["committed_offset"].append(
        stored_output.row(
            silver.COMMITTED_OFFSET, group_id="billing", topic="orders", record_offset=1,
            outcome="deleted", previous_record_offset=0, append_ms=START_MS + age_ms,
        )
    )  # fmt: skip
    assert ("open:expired" in list_causes(ask(_open(tmp_path, rows), "billing"))) == may_expire


@pytest.mark.parametrize(
    ("text", "name"),
    [
        *((symptom.name, symptom.name) for symptom in SYMPTOMS),
        ("Transaction is not properly aborted", "aborted records received"),
        ("committed offset is old right after the transaction", "offsets not committed"),
        ("consumer commits offsets too far ahead", "offsets committed too early"),
        ("committed offset is ahead of the log end", "negative lag"),
        ("Duplicate messages after a restart", "duplicates"),
        ("records are processed twice", "duplicates"),
        ("lag is negative", "negative lag"),
        ("consumer lag -82", "negative lag"),
        ("lag never reaches zero", "lag of 1"),
        ("stuck read_committed consumer", "consumer stuck"),
        ("my consumer doesn't receive anything", "consumer stuck"),
        ("consumer-stuck", "consumer stuck"),
        ("read_committed consumer gets aborted messages", "aborted records received"),
        ("offsets were rewound", "offsets went back"),
        ("offsets are not consecutive", "gaps in offsets"),
        ("data loss", "missing records"),
        ("high lag", "growing lag"),
        ("duplicate_btach", None),
        ("zombie", None),
    ],
)
def test_a_symptom_is_recognised(text, name):
    symptom = find_symptom(text)
    assert (symptom and symptom.name) == name


@pytest.mark.parametrize("symptom", SYMPTOMS, ids=lambda symptom: symptom.name)
def test_explain_leads_from_a_symptom_to_its_commands(capsys, symptom):
    assert cli.run(["explain", *symptom.name.split()]) == 0
    lines = set(map(str.strip, capsys.readouterr().out.splitlines()))
    assert {step.command for step in symptom.steps} <= lines


@pytest.mark.parametrize(
    ("members", "is_transactional", "first_cause"),
    [(0, False, "set_from_outside"), (0, True, "stale_commit"), (None, False, "stale_commit")],
)
def test_no_member_is_suspected_if_an_empty_group_went_back(
    tmp_path, members, is_transactional, first_cause
):
    rows = build_rows()
    rows["committed_offset"][0] |= {
        "previous_committed_offset": 2,
        "group_member_count": members,
        "is_transactional": is_transactional,
    }
    causes = list_causes(ask(_open(tmp_path, rows), "billing"))
    assert f"open:{first_cause}" in causes
    assert ("open:stale_commit" in causes) == (first_cause == "stale_commit")


_BUMP = "GETPID|rdkafka#producer-1| Requesting ProducerId bump for PID{Id:7,Epoch:0}"
_BUSY = "GETPID|rdkafka#producer-1| Failed to acquire PID: Broker: another concurrent operation was ongoing"
_FENCED = "GETPID|rdkafka#producer-1| Failed to acquire PID: Broker: There is a newer producer"


@pytest.mark.parametrize(
    ("lines", "is_own"),
    [
        ([_BUMP, _BUSY, _BUMP, _FENCED], True),
        ([_BUMP, _FENCED, _BUSY, _FENCED], False),
        ([_BUMP, _BUSY, "Acquired PID{Id:7,Epoch:1}", _BUMP, _FENCED], False),
        ([_BUSY, _FENCED], False),
    ],
    ids=["taken", "already fenced", "fenced later", "a start"],
)
def test_a_producer_fenced_itself_only_if_the_coordinator_took_its_request(lines, is_own):
    (fenced,) = (error for error in ERRORS if error.names[0] == "ProducerFencedException")
    answer = SubjectAnswer().add([fenced.explain(Clues("\n".join(lines).lower()))])
    assert (list_causes(answer) == {"proven:own_bump"}) == is_own


@pytest.mark.parametrize(
    "text", ["producer ID and epoch 4/0", "pid/epoch=4:0", "(producerId, epoch) = (4, 0)"]
)
def test_a_pair_of_numbers_is_a_producer_id_and_its_epoch(text):
    assert find_mentions(read_paste(f"It has {text}.")).producers == [Writer(None, 4, 0)]


@pytest.mark.parametrize(
    ("changes", "surplus"),
    [({}, 7), ({"lag_count": 7}, 0), ({"lag_count": None}, 0), ({"is_exact": False}, 0)],
)
def test_only_known_input_shows_a_surplus(changes, surplus):
    counts = {"record_count": 90, "initial_count": 10, "lag_count": 0, "is_exact": True}
    topics = [
        {"role": "input", "topic": "in", **counts, **changes},
        {"role": "output", "topic": "out", "record_count": 107},
    ]
    assert count_surplus(topics, 1) == surplus
