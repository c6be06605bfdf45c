"""A text that shows a producer's trouble is compared with the log, and leads to the check of its sends."""

import json

import pytest

from pipeline.answers import questions
from pipeline.answers.copy_tables import open_copies
from pipeline.answers.errors.client_errors import find_errors
from pipeline.answers.errors.entries import Clues
from pipeline.answers.errors.symptoms import find_symptom
from pipeline.answers.paste.events import read_paste
from pipeline.answers.record_checks import suggest_declaration
from pipeline.answers.texts.pasted_answers import answer_text
from pipeline.answers.texts.refusals import Outcome
from pipeline.model.manual import find_page
from pipeline.storage.tables.run_tables import RunTables
from tests.report.answered import list_codes, list_numbers
from tests.support import stored_output
from tests.support.stored_output import RUN_ID, START_MS, make_finding, summary

BEFORE_COPY_S, AFTER_COPY_S = START_MS // 1000 - 10, START_MS // 1000 + 10**7
GUIDE = "docs/guides/producers.md"
DELIVERED = "2025-01-01T00:00:00Z INFO delivered topic=orders partition=0 offset=6 key=a\n"


def open_log(root, sequences, *, is_complete=True, findings=()):
    """The log has a batch of five records of producer 7 for each of the `sequences`."""
    rows = stored_output.tables()
    template = rows["entry"][0] | {"producer_epoch": 0, "max_timestamp_ms": START_MS}
    rows["entry"] = [
        template | {"base_offset": 5 * at, "last_offset": 5 * at + 4, "base_sequence": sequence}
        for at, sequence in enumerate(sequences)
    ]
    rows["replica"][0] |= {"log_end_offset": 5 * len(sequences), "is_complete": is_complete}
    tables = RunTables(stored_output.write(root, rows, summary()), RUN_ID)
    return open_copies(tables, summary(), findings)


def log_line(message, client=1, time_s=BEFORE_COPY_S):
    return f"%7|{time_s}.000|EOS|rdkafka#producer-{client}| [thrd:main]: {message}\n"


def log_fatal_error(epoch=0, time_s=BEFORE_COPY_S):
    return log_line(
        "Fatal error: Broker: Broker received an out of order sequence number: ProduceRequest for orders [0] "
        f"with 3 message(s) failed due to sequence desynchronization with broker 1 (PID{{Id:7,Epoch:{epoch}}}, "
        "base seq 16, idemp state change 22ms ago",
        time_s=time_s,
    )


def log_implicit_ack(client=1, message_ids="1..4"):
    return (
        log_line("orders [0] changed PID{Invalid} -> PID{Id:7,Epoch:0} with base MsgId 1")
        + log_line(
            "orders [0]: MessageSet with 4 message(s) (MsgId 1, BaseSeq 0) encountered error: Broker: Not leader"
        )
        + log_line(
            f"orders [0] 4 message(s) implicitly acked by subsequent batch success (msgids {message_ids})",
            client,
        )
    )


def test_the_clients_line_names_the_gap_and_no_offset_counts_as_its_record(tmp_path):
    answers = answer_text(open_log(tmp_path, (0, 5)), read_paste(DELIVERED + log_fatal_error()))
    assert list_numbers(answers[0], "REFUSED") == [7, 16, 6, 10, 15]
    assert "check_sends" in list_codes(answers[0])
    assert not any("orders-0@6" in fact.text for answer in answers for fact in answer.facts)


@pytest.mark.parametrize(
    ("sequences", "is_complete", "text", "outcome"),
    [
        ((4, 9), True, log_implicit_ack(), Outcome.REPORTED_DELIVERED),
        ((0, 5), True, log_implicit_ack(), Outcome.STORED_LATER),
        ((4, 9), False, log_implicit_ack(), Outcome.UNKNOWN),
        ((4, 9), True, log_implicit_ack(client=2), None),
        ((4, 9), True, log_implicit_ack(message_ids="5..8"), None),
        ((0, 5), True, log_fatal_error(time_s=AFTER_COPY_S), Outcome.UNKNOWN),
        ((0, 5), True, log_fatal_error(epoch=1), Outcome.UNKNOWN),
    ],
    ids=["lost", "stored", "retention", "other client", "other batch", "old copy", "other epoch"],
)
def test_a_loss_needs_the_lines_and_the_log(tmp_path, sequences, is_complete, text, outcome):
    answers = answer_text(open_log(tmp_path, sequences, is_complete=is_complete), read_paste(text))
    kinds = {fact.kind for answer in answers for fact in answer.facts}
    assert kinds.intersection(Outcome) == ({outcome} if outcome else set())
    assert answers[0].facts[0].kind == (outcome or "implicit_ack")
    if outcome is Outcome.REPORTED_DELIVERED:
        assert list_numbers(answers[0], "LOST")[:3] == [4, 0, 3]


def log_results(*offsets, is_debug):
    results = [{"partition": 0, "errorCode": 0, "baseOffset": str(offset)} for offset in offsets]
    if not is_debug:
        return "".join(f"{json.dumps([{'topicName': 'orders'} | row])}\n" for row in results)
    data = [{"topicMetadata": [{"topicErrorCode": 0, "topic": "payments-1"}]}]
    data += [{"topics": [{"topicName": "orders", "partitions": [row]}]} for row in results]
    event = {"level": "DEBUG", "timestamp": "2025-01-01T00:00:00Z", "message": "Response"}
    return "".join(f"{json.dumps(event | {'data': part})}\n" for part in data)


@pytest.mark.parametrize("is_debug", [False, True])
def test_an_offset_that_was_acknowledged_again_comes_first(tmp_path, is_debug):
    text = log_results(0, 0, 5, 0, is_debug=is_debug)
    answers = answer_text(open_log(tmp_path, (0, 5)), read_paste(text))
    assert answers[0].facts[0].kind == "same_offset"
    assert list_numbers(answers[0], "WARNING")[-2:] == [3, 2]
    assert "check_sends" in list_codes(answers[0])
    assert len(answers) == 2  # The second is about the partition, and none is about the metadata.


def test_missing_sends_lead_to_the_guide_for_producers_and_not_to_a_group(tmp_path):
    copies = open_log(tmp_path, (0, 5))
    answers = answer_text(copies, read_paste(log_fatal_error()))
    assert any(GUIDE in step.text for step in answers[0].steps)
    assert not suggest_declaration(copies[0], answers, lambda group: [])
    assert find_page(GUIDE)


@pytest.mark.parametrize("name", ["IMPLICITACK", "INVALID_RECORD", "OutOfOrderSequenceException"])
def test_an_error_that_can_lose_sends_leads_to_that_guide(name):
    (error,) = find_errors(read_paste(name))
    assert any(GUIDE in step for step in error.steps)


def test_a_result_that_is_also_in_the_debug_log_is_one_send(tmp_path):
    text = log_results(0, 5, is_debug=True) + log_results(0, 5, is_debug=False)
    answers = answer_text(open_log(tmp_path, (0, 5)), read_paste(text))
    assert "orders-0@0" in answers[0].facts[0].text
    assert "same_offset" not in [fact.kind for answer in answers for fact in answer.facts]


@pytest.mark.parametrize("question", ["orders", "orders-0"])
def test_a_first_batch_after_sequence_0_is_mentioned_first(tmp_path, question):
    note = make_finding(code="sequence_gap", severity="info", **{"class": "lost"})
    (answer,) = questions.answer(open_log(tmp_path, (4, 9), findings=[note]), question)
    assert (answer.facts[0].label, answer.facts[0].finding_id) == ("UNKNOWN", note.finding_id)
    assert "check_sends" in list_codes(answer)


@pytest.mark.parametrize(
    ("text", "name"),
    [
        ("the send succeeded, but the record is not in the topic", "acknowledged send is missing"),
        ("outbox row is marked as sent and never reached kafka", "acknowledged send is missing"),
        ("acknowledged messages were lost", "acknowledged send is missing"),
        ("the consumer misses some messages", "missing records"),
    ],
)
def test_a_loss_on_the_producers_side_is_a_symptom_of_its_own(text, name):
    assert find_symptom(text).name == name


@pytest.mark.parametrize(("sequence", "is_overflow"), [(-2147483611, True), (-1, False)])
def test_a_very_negative_sequence_has_overflowed(sequence, is_overflow):
    line = f"InvalidRecordException: Invalid sequence number {sequence} in record batch with producerId 8"
    (error,) = find_errors(read_paste(line))
    explanation = error.explain(Clues(line.lower()))
    assert explanation.causes[0].name == "sequence_overflow"
    assert explanation.is_proven == is_overflow
