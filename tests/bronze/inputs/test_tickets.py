"""A person's words beside a dump are ignored. The output of another tool prevents a clean verdict."""

import pytest

from pipeline.bronze.coverage.certainty_limits import TEXT_REASONS
from pipeline.bronze.inputs.input_check import WANTED
from pipeline.bronze.inputs.input_scanner import NOT_OF_A_LOG
from pipeline.bronze.inputs.inventory import TextKind
from pipeline.bronze.inputs.text_input import read_sections
from pipeline.wire.dump_text.tools import EMPTY_DUMP, TEXT_LOG, parse_tool_output
from tests.bronze.inputs.reading import DUMPS, plan_inputs
from tests.support.texts import has_facts

PROSE = "Hi, our consumers hang since Monday.\n$ kafka-transactions.sh --bootstrap-server b:9092 find-hanging\n"
TABLE = (
    "Topic\tPartition\tProducerId\tProducerEpoch\tCoordinatorEpoch\tStartOffset\tLastTimestamp\n"
)


@pytest.mark.parametrize(
    ("beside", "reasons"),
    [
        ("", []),
        (PROSE, []),
        ((DUMPS / "24-real-hanging-894436.txt").read_text(encoding="utf-8"), ["other_tool"]),
        (PROSE + TABLE + "orders\t0\t7\t0\t0\t12\t1681914675233\n", ["other_tool"]),
    ],
)
@pytest.mark.parametrize("is_before", [True, False])
def test_only_the_output_of_another_tool_beside_a_dump_raises_a_doubt(
    beside, reasons, is_before, tmp_path
):
    dump = (DUMPS / "08-txnstate-abort-data.txt").read_text(encoding="utf-8")
    ticket = tmp_path / "ticket.txt"
    ticket.write_text(f"{beside}\n{dump}" if is_before else f"{dump}\n{beside}", encoding="utf-8")
    contents = read_sections(str(ticket))
    assert [dump.partition for dump in contents.dumps] == ["transaction-topic-0"]
    assert [flaw.reason for flaw in contents.doubts] == reasons
    assert set(reasons) <= set(TEXT_REASONS)


@pytest.mark.parametrize(
    ("number", "facts"),
    [
        (18, ["kafka-transactions.sh find-hanging", "producer 171100", "offset 913095344"]),
        (24, ["klog", " 1 ", "producer 894436", "offset 2250126"]),
        (27, [" 1 ", "producer 171100", "offset 913095344"]),
        (39, ["kafka-transactions.sh describe-producers", " 1 "]),
    ],
)
def test_output_of_another_tool_alone(number, facts):
    plan = plan_inputs(*DUMPS.glob(f"{number}-*.txt"))
    (file,) = plan.unread
    assert (plan.files, file.reason) == ((), "other_tool")
    assert [fact for fact in facts if fact not in file.detail] == []
    assert WANTED in file.detail


def test_an_open_transaction_in_a_snapshot_needs_its_log(tmp_path):
    snapshot = (DUMPS / "22-snapshot-kafka2.txt").read_text(encoding="utf-8")
    ticket = tmp_path / "ticket.txt"
    ticket.write_text(snapshot, encoding="utf-8")
    (file,) = plan_inputs(ticket).unread
    assert file.reason == "no_log"
    assert all(number in file.detail for number in ("199398", "933607621"))
    ticket.write_text(snapshot.replace("Some(933607621)", "None"), encoding="utf-8")
    assert not plan_inputs(ticket).unread
    log = (DUMPS / "01-commit.txt").read_text(encoding="utf-8")
    ticket.write_text(f"{snapshot}\n{log}", encoding="utf-8")
    assert [file.reason for file in plan_inputs(ticket).unread] == ["no_log"], "another partition's"
    folder = "/var/lib/kafka/data/transaction-topic-0/"
    ticket.write_text(f"{snapshot.replace('Dumping ', f'Dumping {folder}')}\n{log}", "utf-8")
    assert not plan_inputs(ticket).unread


DESCRIBED = "CoordinatorId\tTransactionalId\tProducerId\tProducerEpoch\tTransactionState\tTransactionTimeoutMs\n"
LISTED = "TransactionalId\tCoordinator\tProducerId\tTransactionState\n"
PRODUCERS = (
    "ProducerId\tProducerEpoch\tLatestCoordinatorEpoch\tLastSequence\tLastTimestamp\t"
    "CurrentTransactionStartOffset\n"
)


@pytest.mark.parametrize(
    ("text", "tool", "open_txns", "idle"),
    [
        (LISTED + "a\t1\t7\tOngoing\n", "list", [(7, "Ongoing", 2)], 0),
        (LISTED + "a\t1\t7\tCompleteCommit\nb\t1\t8\tEmpty\n", "list", [], 0),
        (DESCRIBED + "1\ta\t7\t0\tPrepareAbort\t60000\n", "describe",
         [(7, "PrepareAbort", 2)], 0),
        (PRODUCERS + "7\t0\t3\t5\t1681914675233\t12\n8\t0\t3\t5\t1681914675233\tNone\n",
         "describe-producers", [(7, 12, 2)], 1),
        (TABLE, "find-hanging", [], 0),
    ],
)  # fmt: skip
@pytest.mark.parametrize("prefix", ["", "> ", "  "])
def test_tables_of_transactions(text, tool, open_txns, idle, prefix):
    tool_output = parse_tool_output(prefix + row for row in text.splitlines())
    assert (tool_output.tools, tool_output.idle) == ([f"kafka-transactions.sh {tool}"], idle)
    for line, facts in zip(tool_output.open_txns, open_txns, strict=True):
        assert has_facts(line, *facts)


@pytest.mark.parametrize(
    ("text", "what"),
    [
        ("GROUP     TOPIC   PARTITION  CURRENT-OFFSET  LAG\ng  t  0  9  1\n",
         "kafka-consumer-groups.sh"),
        ("TOPIC   PARTITION  CURRENT-OFFSET  LAG\nt  0  9  1\n",
         "kafka-consumer-groups.sh"),
        ("Topic: t\tTopicId: x\tPartitionCount: 3\tReplicationFactor: 1\n",
         "kafka-topics.sh"),
        ("Dumping /data/t-0/00000000000000000000.log\nLog starting offset: 0\n",
         EMPTY_DUMP),
        ("[2026-11-27 23:53:22,403] INFO [TransactionCoordinator id=1] Started\n",
         TEXT_LOG),
        ("[2026-11-27 23:53:22,403] ERROR Error processing append on partition orders-0 (kafka.Log)\n"
         "for producer 0 in partition orders-0, then in partition app-store-changelog-1\n",
         "orders-0"),
        ("Our group cannot read the topic since Monday.\n", NOT_OF_A_LOG),
        ("\x00\x01\x02", NOT_OF_A_LOG),
        ("", NOT_OF_A_LOG),
    ],
)  # fmt: skip
def test_a_text_without_a_dump(text, what, tmp_path):
    (tmp_path / "ticket.txt").write_text(text, encoding="utf-8")
    (file,) = plan_inputs(tmp_path).skipped
    assert what in file.detail
    assert "changelog" not in file.detail, "the name of an application may be private"


def test_an_incomplete_console_line_is_reported(tmp_path):
    (tmp_path / "ticket.txt").write_text("a::TransactionMetadata(transactionalId=\n", "utf-8")
    (file,) = plan_inputs(tmp_path).unread
    assert (file.reason, file.text_kind) == ("bad_record", TextKind.FLAWED_DUMP)
    assert "line 1" in file.detail


def test_the_tools_notes_about_a_compacted_log_are_no_renamed_segment(tmp_path):
    notes = f"Non-consecutive offsets in orders-0/{0:020d}.log\n  3 is followed by 7\n"
    (tmp_path / f"{0:020d}.log.stderr.txt").write_text(notes)
    assert not plan_inputs(tmp_path).unread
