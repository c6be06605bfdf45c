"""Decisions follow from typed values. The wording of a message changes none of them."""

import json
from dataclasses import replace

import pytest

from pipeline.answers.copy_tables import open_copies
from pipeline.bronze.coverage.certainty_limits import explain_missing_logs, list_unread
from pipeline.bronze.coverage.doubts import (
    MAX_LISTED,
    UNFINISHED_AUDIT,
    Doubt,
    DoubtKind,
    make_doubt,
    make_hang_doubt,
    read_doubts,
    select_input_doubts,
    store_doubts,
)
from pipeline.bronze.inputs.inventory import LOG, TEXT, Skipped
from pipeline.bronze.inputs.plan import build_plan
from pipeline.detect.common.rows import PartitionTxnRow
from pipeline.detect.hangs.open_transactions import advise_rescue, explain_deadline
from pipeline.model.advice import READ_COMMITTED_IN_SPARK, Advice, Step
from pipeline.model.finding import Finding
from pipeline.model.summary import parse_summary
from pipeline.replay.markers.reasons import SENTENCES, Reason
from pipeline.report.run_text import DUMP_MAY_BE_CUT
from pipeline.storage.tables.run_tables import RunTables
from pipeline.wire.dump_text.shortened import DUMP_COMMAND
from tests.report.answered import ask
from tests.report.rendered import change_summary, list_labels, list_next_commands, render_screen
from tests.support import stored_output
from tests.support.texts import NamesNumbers

MISLEADING = (
    f"may hang: orders-0 and orders-7 need {DUMP_COMMAND} or the output of kafka-transactions.sh"
)
"""It has every phrase that earlier releases looked for."""


def _ask(root, doubts, question):
    about = stored_output.summary(**store_doubts(doubts))
    output = stored_output.write(root, stored_output.tables(), about)
    return ask(open_copies(RunTables(output, about["run_id"]), about, []), question).facts


@pytest.mark.parametrize("message", ["reworded", MISLEADING])
@pytest.mark.parametrize(("topic", "is_unknown"), [("orders", True), ("other", False)])
def test_show_follows_the_partitions_of_a_doubt(tmp_path, message, topic, is_unknown):
    lines = _ask(tmp_path, [make_doubt(DoubtKind.DAMAGE, message, topic, 0)], "orders")
    assert lines[0].label == ("UNKNOWN" if is_unknown else "CLEAR")


def test_a_doubt_counts_for_a_partition_that_its_message_leaves_out(tmp_path):
    doubt = make_hang_doubt([*(("a", number, 0) for number in range(30)), ("orders", 0, 5)], "")
    assert "orders" not in doubt.message
    assert _ask(tmp_path, [doubt], "orders-0")[0].label == "UNKNOWN"


@pytest.mark.parametrize("message", ["reworded", MISLEADING])
@pytest.mark.parametrize(
    ("kind", "label", "ending"),
    [
        (DoubtKind.MAY_HANG, "May hang", "blocked --bootstrap-server <host:port>"),
        (DoubtKind.NEEDS_DUMP, "Unchecked", DUMP_COMMAND),
        (DoubtKind.TOOL_TABLE, "Unchecked", "show --from=FILE"),
        (DoubtKind.DAMAGE, "Unchecked", None),
    ],
)
def test_the_screen_follows_the_kind_of_a_doubt(message, kind, label, ending):
    run = change_summary(verdict="unknown") | store_doubts([Doubt(kind, message)])
    text = render_screen(run, with_details=True)
    assert {"May hang", "Unchecked"} & set(list_labels(text)) == {label}
    assert [command.endswith(ending) for command in list_next_commands(text)] == [True] * bool(
        ending
    )


@pytest.mark.parametrize("source", [LOG, TEXT])
def test_the_screen_says_that_a_dump_may_be_cut(source):
    text = render_screen(change_summary(coverage={"sources": {source: 1}}))
    assert (DUMP_MAY_BE_CUT in " ".join(text.split())) == (source == TEXT)


def test_the_gate_drops_its_own_doubts_by_kind():
    of_input = replace(UNFINISHED_AUDIT, kind=DoubtKind.DAMAGE)
    of_gate = replace(UNFINISHED_AUDIT, message="reworded")
    assert select_input_doubts([of_input, of_gate]) == [of_input]


@pytest.mark.parametrize(
    ("code", "judgement"),
    [(Reason.LAST_EPOCH, "past_deadline"), (Reason.LISTED_LATER, "epoch_mismatch")],
)
def test_advice_follows_the_code_of_a_reason(code, judgement):
    def advise(**reason):
        txn = PartitionTxnRow(
            0, "t", 0, 7, True, transactional_id="sink-0-1", judgement=judgement, **reason
        )
        return advise_rescue(txn, None), explain_deadline(txn, None)

    assert advise(reason_code=code, reason="reworded") != advise()
    assert advise(reason=SENTENCES[code]) == advise()


def test_only_the_list_for_people_is_shortened():
    doubts = [
        make_doubt(DoubtKind.DAMAGE, f"cut {number}", "t", number)
        for number in range(MAX_LISTED + 5)
    ]
    doubts.append(Doubt(DoubtKind.NO_LOG, "last"))
    summary = parse_summary(json.dumps(store_doubts(doubts)))
    assert read_doubts(summary) == doubts
    assert summary["could_not_judge"][MAX_LISTED - 1 :] == [
        f"cut {MAX_LISTED - 1}",
        NamesNumbers("5"),
        "last",
    ]


def test_the_same_doubt_about_two_replicas_is_listed_once():
    doubt = make_doubt(DoubtKind.MISSING_PIECE, "cut", "t", 0)
    assert store_doubts([doubt, doubt])["could_not_judge"] == ["cut"]


@pytest.mark.parametrize(
    ("name", "partitions"),
    [
        ("broker-1/orders-3/00000000000000000000.log", {("orders", 3)}),
        ("broker-1/orders-3", {("orders", 3)}),
        ("broker-1/meta.properties", set()),
    ],
)
def test_an_unread_file_is_a_doubt_about_the_partition_of_its_folder(tmp_path, name, partitions):
    plan = replace(build_plan([str(tmp_path)]), unread=(Skipped(name, "io", "denied"),))
    assert [doubt.partitions for doubt in list_unread(plan)] == [partitions]


@pytest.mark.parametrize(
    ("text", "kind"),
    [
        ("GROUP TOPIC PARTITION CURRENT-OFFSET LAG\n", DoubtKind.TOOL_TABLE),
        ("ProducerId ProducerEpoch LatestCoordinatorEpoch\n7 0 0\n", DoubtKind.TOOL_TABLE),
        (
            "Dumping t-0/00000000000000000000.log\nbaseOffset: 0 lastOffset: 0\n",
            DoubtKind.NEEDS_DUMP,
        ),
        ("Querying brokers for log directories information\n", DoubtKind.NO_LOG),
    ],
)
def test_the_content_of_a_text_decides_the_kind_of_its_doubt(tmp_path, text, kind):
    (tmp_path / "ticket.txt").write_text(text)
    plan = build_plan([str(tmp_path)])
    assert [doubt.kind for doubt in list_unread(plan) or [explain_missing_logs(plan)]] == [kind]


def test_the_sentences_of_earlier_releases_are_translated():
    kinds = {
        "may hang: orders-0@6. To decide, wait": DoubtKind.MAY_HANG,
        f"a.txt holds 1 line; give the whole output of {DUMP_COMMAND}": DoubtKind.NEEDS_DUMP,
        "a.txt holds the output of kafka-transactions.sh": DoubtKind.TOOL_TABLE,
        "offset_race is required: not attempted: needs x": DoubtKind.UNMET_REQUIREMENT,
        "broker 2 is not in the copy": DoubtKind.LOST_PROOF,
        "the newest audit did not finish: run it again, or name an earlier run with --run-id": (
            DoubtKind.UNFINISHED_AUDIT
        ),
        "orders-7 is absent": DoubtKind.UNSPECIFIED,
    }
    earlier = {
        "could_not_judge": list(kinds),
        "detectors": {"offset_race": "not attempted: needs x"},
        "gate": {"require": ["offset_race"]},
        "lost_proofs": {"ab": "broker 2 is not in the copy"},
    }
    summary = parse_summary(json.dumps(earlier))
    doubts = read_doubts(summary)
    assert {str(doubt): doubt.kind for doubt in doubts} == kinds
    assert {key for doubt in doubts for key in doubt.partitions} == {("orders", 0), ("orders", 7)}
    assert summary["unmet_needs"] == {"offset_race": "needs x"}


@pytest.mark.parametrize("has_steps", [True, False])
def test_the_advice_that_stopped_a_spark_job_is_replaced(has_steps):
    harmful = (
        "Set the option kafka.isolation.level of the source to read_committed. Keep the checkpoint."
    )
    advice = Advice(Step(harmful), Step("Undo."))
    row = Finding(label="aborted", title="", explanation="", advice=advice).to_row()
    stored = row if has_steps else row | {"advice_steps": None}
    assert str(Finding.from_row(stored).advice) == f"1. {READ_COMMITTED_IN_SPARK} 2. Undo."
