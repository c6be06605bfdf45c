"""The first word of `show --from` is about the pasted failure, and never about another transaction."""

import pytest

from pipeline.answers.copy_tables import open_copies
from pipeline.answers.paste.events import read_paste
from pipeline.answers.texts.pasted_answers import answer_text
from pipeline.model.text import format_utc
from pipeline.storage.tables.run_tables import RunTables
from schemas import silver
from tests.answers.test_group_warnings import build_rows
from tests.report.answered import list_causes, list_codes
from tests.support import stored_output
from tests.support.stored_output import RUN_ID, START_MS, summary

ID = "transactionalId=payments-1"
EPOCH = f"producerId=7, epoch=0, {ID}"
FENCED = "ProducerFencedException"
COMMIT_TIMEOUT = "Timeout expired after 5ms while awaiting EndTxn(true)"
FLINK = f"ERROR Failed to commit KafkaCommittable{{{EPOCH}}}: {FENCED}"
BEFORE, DURING, AFTER = (format_utc(START_MS + shift) for shift in (-(10**8), 0, 10**11))
COMMIT = {"transaction_version": 0}
FENCE = COMMIT | {"outcome": 0, "cause": "fence", "prepare_epoch": 1, "prepare_ms": START_MS - 1000}
HISTORIES = {
    "commit": [COMMIT],
    "version 2": [{"transaction_version": 2}],
    "compacted": [],
    "abort": [COMMIT, FENCE | {"cause": "client_abort"}],
    "fence": [COMMIT, FENCE, COMMIT | {"producer_epoch": 2}],
    "two fences": [FENCE, FENCE | {"producer_epoch": 2, "prepare_epoch": 3}],
}


@pytest.fixture(scope="module")
def ask(tmp_path_factory):
    copies = {}
    for name, transactions in HISTORIES.items():
        rows = build_rows()
        rows["replica"][0]["read_until_ms"] = START_MS + 1000
        template = rows["coordinator"].pop(3)
        for number, changes in enumerate(transactions):
            rows["coordinator"].append(template | changes | {"first_step_offset": number})
        output = stored_output.write(tmp_path_factory.mktemp("output"), rows, summary())
        copies[name] = open_copies(RunTables(output, RUN_ID), summary(), ())
    return lambda history, text: answer_text(copies[history], read_paste(text))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("history", "text"),
    [
        ("commit", f"{DURING} ERROR {ID} {FENCED}"),
        ("commit", f"ERROR {EPOCH} {COMMIT_TIMEOUT}"),
        ("commit", f"ERROR {ID} something new"),
        ("commit", "the commit of payments-1 failed"),
        ("commit", f"INFO {ID}\nERROR TimeoutException"),
        ("commit", f"ERROR while processing orders-0@0: {FENCED}"),
        ("commit", "Expiring 2 record(s) for orders-0:120000 ms has passed since batch creation"),
        ("commit", "PID{Id:7,Epoch:0} reset: 1 message(s) timed out on orders [0]"),
        ("commit", f"{FLINK}\nERROR {ID} {COMMIT_TIMEOUT}"),
        ("abort", f"{DURING} ERROR {ID} {COMMIT_TIMEOUT}"),
        ("version 2", f"[{ID}] ProducerId set to 7 with epoch 0\n{COMMIT_TIMEOUT}"),
        ("version 2", f"INFO {EPOCH}\nERROR {ID} {COMMIT_TIMEOUT}"),
        ("version 2", f"ERROR {EPOCH} RecordTooLargeException"),
        ("compacted", f"ERROR {EPOCH} {COMMIT_TIMEOUT}"),
        ("fence", f"ERROR {EPOCH} {COMMIT_TIMEOUT}"),
        ("fence", f"ERROR {ID} {FENCED}"),
        ("fence", f"{BEFORE} ERROR {ID} {FENCED}"),
        ("fence", f"{AFTER} ERROR {ID} {FENCED}"),
        ("two fences", f"{DURING} ERROR {ID} {FENCED}"),
    ],
)
def test_a_failure_without_its_transaction_is_unknown(ask, history, text):
    answers = ask(history, text)
    assert answers[0].facts[0].label == "UNKNOWN"
    assert "look_for_records" in list_codes(answers[0])
    assert "CLEAR" not in [fact.label for answer in answers for fact in answer.facts]


@pytest.mark.parametrize(
    ("history", "text", "label"),
    [
        ("version 2", f"ERROR {EPOCH} {COMMIT_TIMEOUT}", "COMMITTED"),
        ("commit", f"INFO {ID} {FENCED}\n{FLINK}", "COMMITTED"),
        ("compacted", FLINK, "COMMITTED"),
        ("fence", f"ERROR {EPOCH} {FENCED}", "ABORTED"),
        ("fence", f"{DURING} ERROR {ID} {FENCED}", "ABORTED"),
        ("commit", f"ERROR {ID} TransactionAbortedException", "ABORTED"),
    ],
)
def test_an_identified_failure_gets_its_outcome(ask, history, text, label):
    assert [fact.label for fact in ask(history, text)[0].facts] == [label, "Note"]


@pytest.mark.parametrize(
    "text",
    [
        f"INFO [Producer {ID}] Node 1 disconnected.",
        f"DEBUG {ID} AddPartitionsToTxn returned CONCURRENT_TRANSACTIONS",
        f"DEBUG {ID} EndTxn returned NO_ERROR",
        f"INFO {ID}\nERROR [Consumer clientId=a] TimeoutException",
        "payments-1 failed. What became of orders-0@0?",
    ],
)
def test_other_texts_begin_with_their_subject(ask, text):
    assert ask("commit", text)[0].facts[0].label == "COMMITTED"


@pytest.mark.parametrize(
    ("text", "causes"),
    [
        (f"{ID} rdkafka#producer-1 _FENCED", {"open:newer_producer", "open:own_bump"}),
        (f"{ID} INVALID_PRODUCER_EPOCH", {"open:newer_producer", "open:own_bump"}),
        (f"[Producer clientId=a, {ID}] {FENCED}", {"proven:newer_producer"}),
    ],
)
def test_a_new_epoch_proves_a_second_producer_only_for_a_java_client(ask, text, causes):
    assert list_causes(ask("fence", text)[-1]) == causes


def test_the_time_is_that_of_the_error_that_was_not_retried(ask):
    text = f"{BEFORE} ERROR {ID} NOT_COORDINATOR\n{DURING} ERROR {ID} Local: Message timed out"
    assert DURING in ask("commit", text)[0].facts[0].text


@pytest.mark.parametrize(
    ("time", "last_step", "label", "causes"),
    [
        (DURING, {}, "IDLE", {"proven:empty_transaction"}),
        (AFTER, {}, "UNKNOWN", {"open:empty_transaction"}),
        (DURING, {"producer_epoch": 1}, "UNKNOWN", {"open:timeout", "open:empty_transaction"}),
        (DURING, {"state": 1}, "UNKNOWN", {"open:timeout", "open:empty_transaction"}),
    ],
)
def test_flink_loses_nothing_if_the_epoch_began_no_transaction(
    tmp_path, time, last_step, label, causes
):
    rows = build_rows()
    log = rows["replica"][0] | {"read_until_ms": START_MS + 1000, "is_complete": True}
    rows["replica"] = [log, log | {"replica_id": 9, "topic": "__transaction_state"}]
    names = {"transactional_id": "sink-0-3", "producer_id": 99, "coordinator_partition": 0}
    step = names | {"producer_epoch": 0, "state": 0, "cause": "init"} | last_step
    output = stored_output.write(tmp_path, rows, summary())
    for table, values in {
        silver.OWNER: names | {"is_current": True},
        silver.COORDINATOR_STEP: step,
    }.items():
        stored_output.write_table(output, table, [stored_output.row(table, **values)], RUN_ID)
    text = (
        f"{time} ERROR Failed to commit KafkaCommittable{{producerId=99, epoch=0, transactionalId=sink-0-3}}: "
        "InvalidTxnStateException"
    )
    answers = answer_text(open_copies(RunTables(output, RUN_ID), summary(), ()), read_paste(text))
    assert answers[0].facts[0].label == label
    assert {
        name for name in list_causes(*answers) if name.endswith((":timeout", ":empty_transaction"))
    } == causes
