"""A pasted text is answered for what it names, and a table or dump is read without an audit."""

import pytest

from jobs import cli
from pipeline.answers.copy_tables import open_copies
from pipeline.answers.paste.events import read_paste
from pipeline.answers.questions import answer, answer_timeouts, list_questions, read_text
from pipeline.answers.texts.mentions import find_mentions, list_possible_ids
from pipeline.answers.texts.pasted import describe_pasted
from pipeline.bronze.inputs.text_input import read_sections
from pipeline.storage.tables.run_tables import RunTables
from pipeline.wire.dump_text.shortened import NO_MARKER
from tests.report.answered import list_codes
from tests.support import stored_output
from tests.support.stored_output import RUN_ID, summary
from tests.support.texts import NamesNumbers, has_parts

DESCRIBE = (
    "CoordinatorId\tTransactionalId\tProducerId\tProducerEpoch\tTransactionState\tTransactionTimeoutMs\t"
    "CurrentTransactionStartTimeMs\tTransactionDurationMs\tTopicPartitions\n"
)
GROUPS = "GROUP TOPIC PARTITION CURRENT-OFFSET LOG-END-OFFSET LAG CONSUMER-ID HOST CLIENT-ID\n"
DATA = "baseOffset: 20 producerId: 7 isTransactional: true isControl: false\n"
MARKER = "baseOffset: 21 producerId: 7 isTransactional: true isControl: true\n"


@pytest.mark.parametrize(
    ("text", "subjects", "unused"),
    [
        ("is orders\u20110\u202foffset\u200b  6 lost?", ["orders-0@6"], []),
        ("orders-0\u00a0offset\u00a01\u00a0200", ["orders-0@1200"], []),
        ("**Offset** `6` on `orders-0`", ["orders-0@6"], []),
        ("offset 6 in partition 0 of orders.", ["orders-0@6"], []),
        ("consumer/orders/0 stopped at offset 6", ["orders-0@6"], []),
        ('{"topic": "orders", "partition": 0, "offset": 6}', ["orders-0@6"], []),
        ("Topic: orders\nPartition: 0\nOffset: 6", ["orders-0@6", "orders-0"], []),
        ("orders-0 offsets 6, 7 and 9", ["orders-0@6", "orders-0@7", "orders-0@9"], []),
        ("orders-0 offset 6, 3 records", ["orders-0@6"], []),
        ("orders-0 offsets 3 to 9", ["orders-0@3", "orders-0@9"], [NamesNumbers("3", "9")]),
        ("orders-0 offset 1 200", ["orders-0"], ["offset 1 200"]),
        ("is orders-0 offset\n> 6 lost?", ["orders-0@6"], []),
        ("record 6 of orders-0, and orders-0:7", ["orders-0@7", "orders-0@6"], []),
        ("Expiring 2 record(s) for orders-0:120000 ms", ["orders-0"], []),
        ("orders-0 offset 0x1f", ["orders-0"], ["offset 0x1f"]),
        ("orders-0 or orders-1, near offset 6", ["orders-0", "orders-1"], ["offset 6"]),
        (
            "producerId=7, epoch=2, transactionalId='Sink: a-1'",
            ["Sink: a-1 producer 7 epoch 2"],
            [],
        ),
        ("transactionalId 'pay' and (producerId=7, epoch=2) has", ["pay producer 7 epoch 2"], []),
        ("PID{Id:7,Epoch:2}", ["producer 7 epoch 2"], []),
        ("did pay commit?\nIts epoch was 2", ["pay epoch 2"], []),
        ("transactionalId=a epoch=1; transactionalId=b epoch=2", ["a epoch 1", "b epoch 2"], []),
        ("transactionalId=a transactionalId=b epoch=2", ["a", "b"], ["epoch 2"]),
        ("transactionalId=pay leader epoch 4, coordinatorEpoch=3, last seen epoch 5", ["pay"], []),
    ],
)
def test_offsets_and_epochs_are_used_or_named(text, subjects, unused):
    mentions = find_mentions(read_paste(text), {"orders-0", "orders-1"}, {"pay"})
    assert (mentions.list_subjects(), mentions.unused) == (subjects, unused)


@pytest.mark.parametrize("is_compacted", [False, True])
@pytest.mark.parametrize(
    ("text", "outcomes"),
    [
        ("ERROR producerId=7, epoch=0, transactionalId='payments-1'", ["COMMITTED"]),
        (
            "INFO transactionalId=payments-1\nERROR transactionalId=payments-1 epoch=0",
            ["COMMITTED"],
        ),
        ("[transactionalId=payments-1] failed\nproducerId=7, epoch=0", ["COMMITTED"]),
        ("what of payments-1, epoch 2?", ["Timeouts", "ABORTED"]),
        ("what of payments-1, epoch 9?", ["UNKNOWN"]),
        ("producerId=8, epoch=0, transactionalId=payments-1", ["UNKNOWN"]),
    ],
)
def test_the_named_epoch_is_answered(tmp_path, text, outcomes, is_compacted):
    rows = stored_output.tables()
    later = {"first_step_offset": 5, "producer_epoch": 2, "outcome": 0, "cause": "timeout"}
    rows["coordinator"].append(rows["coordinator"][3] | later)
    if is_compacted:
        del rows["coordinator"][3]
    copies = open_copies(
        RunTables(stored_output.write(tmp_path, rows, summary()), RUN_ID), summary(), []
    )
    (subject,) = list_questions(copies, read_text(copies, read_paste(text)))
    answers = answer_timeouts(copies, [subject]) + answer(copies, subject)
    labels = dict.fromkeys(fact.label for each in answers for fact in each.facts)
    assert [label for label in labels if label != "Others"] == outcomes


@pytest.mark.parametrize(
    ("text", "part"),
    [
        (
            DESCRIBE + "2\tpay\t6\t4\tPrepareCommit\t60000\t1\t4200000\ta-7",
            "decided_late",
        ),
        (
            DESCRIBE + "2\tSink: a\t6\t4\tPrepareAbort\t60000\t1\t40\ta-7",
            "--transactional-id='Sink: a'",
        ),
        ("2 pay 6 4 Ongoing 60000 1 20000 a-7", "within_timeout"),
        (DESCRIBE + "2 pay 6 4 Ongoing 60000 1 900000 a-7", "past_timeout"),
        (DESCRIBE + "2 pay 6 4 Ongoing 2147483647 1 900000 a-7", "two_phase"),
        (DESCRIBE + "2 pay 6 4 CompleteAbort 60000 None None", "aborted"),
        (
            "| TransactionalId | TransactionState |\n|---|---|\n| pay | PrepareCommit |",
            "decided",
        ),
        (
            "ProducerId ProducerEpoch CurrentTransactionStartOffset\n1 0 None\n7 0 12",
            "open_in_partition",
        ),
        (
            "Topic Partition ProducerId StartOffset Duration(min)\na 1 7 12 61",
            "run_blocked",
        ),
        (GROUPS + "billing a 0 11 12 1 - - -", "open:off_by_one"),
        (GROUPS + "billing a 0 - 12 - - - -", "incomplete"),
        (GROUPS + "billing a 0 14 12 -2 - - -", "open:set_from_outside"),
        (DESCRIBE, "no_rows"),
        (DATA, f"offset 20 ... {NO_MARKER}"),
        (DATA + MARKER + "| offset: 21 endTxnMarker: ABORT", "offset 21 (ABORT)"),
        (
            DATA + "Dumping b-0/0.log\n" + MARKER,
            f"offset 20 ... {NO_MARKER}",
        ),
    ],
)
def test_a_table_or_dump_is_read_without_an_audit(tmp_path, capsys, text, part):
    assert cli.run(["show", text, "--output", str(tmp_path)]) == 3
    printed = capsys.readouterr().out
    result = describe_pasted(read_paste(text))
    assert has_parts(" ".join(printed.split()), part) if " " in part else part in list_codes(result)
    assert result.steps[-1].command in map(str.strip, printed.splitlines())
    assert " abort --" not in printed


def test_an_audit_says_what_a_shortened_dump_shows(tmp_path):
    file = tmp_path / "ticket.txt"
    file.write_text(DATA + MARKER)
    ((_, detail, _),) = read_sections(str(file)).doubts
    assert all(fact in detail for fact in ("offset 21", "kafka-dump-log.sh"))


@pytest.mark.parametrize(
    ("name", "is_linked"),
    [("pay-cca41f47-6b3a-4f5a-83b2-0b8da0807f33", True), ("pay", False)],
)
def test_a_client_id_leads_to_the_id_with_which_it_begins_only_by_a_uuid(name, is_linked):
    paste = read_paste(f"{name}-thread-0#producer-24 - [thrd:main]: Fatal error: _FENCED")
    known = list_possible_ids(paste) & {name}
    assert find_mentions(paste, ids=known).list_subjects() == ([name] if is_linked else [])
