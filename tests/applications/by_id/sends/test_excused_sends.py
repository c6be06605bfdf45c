"""How many sends are lost if retention has taken some, or their source has changed, and when that finding ends."""

import random

import pytest

from tests.applications.by_id.sends.simulated_producers import OUTBOX, Audit, Sender, encode
from tests.applications.simulated import Broker

pytestmark = pytest.mark.slow


def lose_beside_quiet_partition(sender):
    """Retention has removed the only record of its second partition."""
    quiet = sender.name, 1
    sender.send("a").note("quiet")
    sender.broker.append(quiet, [encode("quiet")])
    sender.broker.log_starts[quiet] = 1
    return sender.drop("x", "y", "z").send("b")


@pytest.fixture(scope="module")
def nights(spark, tmp_path_factory):
    broker, root = Broker(random.Random(0)), tmp_path_factory.mktemp("excused-sends")
    quiet = lose_beside_quiet_partition(Sender(broker, "quiet", OUTBOX))
    wrong = lose_beside_quiet_partition(Sender(broker, "wrong", OUTBOX))
    purged = Sender(broker, "purged", OUTBOX).send("a").drop("x", "y", "z")
    export = Sender(broker, "export", OUTBOX).send("a", "b")
    shared = Sender(broker, "shared").send("a", "b").lose_tail("a").send("c")
    shared_and_cut = Sender(broker, "shared_and_cut").send("a").expire().send("b")
    shared_and_cut.lose_tail("a").send("c")
    shared_and_gone = Sender(broker, "shared_and_gone").send("a", "b").lose_tail("a").send("c")
    shared_and_gone.expire().send("d")
    sent_again = Sender(broker, "sent_again").lose_tail("a").send("b", "a").expire().send("c")
    respelled = Sender(broker, "respelled").send("b", "a").lose_tail("a").send("c")
    respelled.rows[1]["id"] = "A"
    reused = Sender(broker, "reused").send("a").lose_tail("x").send("b")
    reused.expire().send("c")
    drill = Sender(broker, "drill")
    drill.write("a", "b")
    drill.send("a", "b", "c")
    ahead = Sender(broker, "ahead", OUTBOX).send("a").drop("x").send("b")
    ahead_and_cut = Sender(broker, "ahead_and_cut", OUTBOX)
    ahead_and_cut.write("purged")
    ahead_and_cut.send("a").drop("x").send("b")
    broker.log_starts[ahead_and_cut.name, 0] = 1
    far = Sender(broker, "far", OUTBOX).send("a").drop("x").send("b")
    far.rows[1]["time"] += 3_650 * 86_400_000
    constant = Sender(broker, "constant").send(*"abcdefghijkl").lose_tail("x").send("m")
    for row in constant.rows:
        row["offset"] = 0
    unstarted = Sender(broker, "unstarted", OUTBOX).drop("x", "y")
    for row in ahead.rows + ahead_and_cut.rows:
        row["time"] += 5 * 3_600_000
    export.wait().write("c", "d")
    early = Sender(broker, "early", OUTBOX).drop("x").wait().send("a")
    export.wait()
    short = Sender(broker, "short", OUTBOX).send("a").drop("x")
    first = Audit(
        spark,
        root,
        [
            quiet,
            wrong,
            purged,
            export,
            shared,
            shared_and_cut,
            shared_and_gone,
            sent_again,
            respelled,
            reused,
            drill,
            ahead,
            ahead_and_cut,
            far,
            constant,
            unstarted,
            early,
            short,
        ],
    )
    candidates = first.list_missing_ids("quiet")

    quiet.write("quiet", "x", "y", "z")
    wrong.write("quiet", "x", "y")
    purged.delete_rows("a", "x", "y", "z").write("x")
    export.send("e").wait()
    early.expire().send("b")
    unstarted.delete_rows("x", "y").send("a").wait()
    return first, Audit(spark, root, [quiet, wrong, purged, export, unstarted, early]), candidates


def test_a_quiet_partition_excuses_only_its_own_offsets(nights):
    first, second, candidates = nights
    assert first.list_faults("quiet") == [("lost", 3)]
    assert first.count("quiet") == {"arrived": 2, "missing": 3, "unchecked": 1}
    assert candidates == ["quiet", "x", "y", "z"]
    assert [row["status"] for row in second.findings["quiet"]] == ["resolved"]
    assert [row["status"] for row in second.findings["wrong"]] == ["open"]


def test_waiting_rows_that_are_deleted_are_lost_unless_a_record_can_be_theirs(nights):
    first, second, _ = nights
    assert (first.list_faults("purged"), second.list_faults("purged")) == (
        [("stalled", 3)],
        [("lost", 2)],
    )
    assert "resolved" not in {row["status"] for row in second.findings["purged"]}


def test_a_source_that_has_stopped_does_not_pass_until_it_goes_on(nights):
    first, second, _ = nights
    assert (first.list_faults("export"), second.list_faults("export")) == ([("stalled?", None)], [])
    assert first.rows["export"]["after_source_count"] == 2


def test_an_earlier_row_with_the_same_id_does_not_hide_a_lost_one(nights):
    first = nights[0]
    assert (first.list_faults("shared"), first.list_causes("shared")) == (
        [("lost?", 1)],
        ["maybe_same_id"],
    )
    assert "shared" in {doubt.get("group_id") for doubt in first.run.summary["doubts"]}


@pytest.mark.parametrize(
    ("name", "counts"),
    [
        ("shared_and_cut", {"arrived": 2, "missing": 1, "unchecked": 1}),
        ("shared_and_gone", {"arrived": 1, "missing": 1, "unchecked": 3}),
    ],
)
def test_nor_does_an_earlier_row_whose_record_was_removed(nights, name, counts):
    first = nights[0]
    assert (first.list_faults(name), first.list_causes(name)) == ([("lost?", 1)], ["maybe_same_id"])
    assert first.count(name) == counts


def test_a_lost_send_that_was_sent_again_is_excused_with_its_last_row(nights):
    assert nights[0].list_faults("sent_again") == []


def test_a_send_is_not_proven_lost_if_its_offset_has_its_id_in_another_spelling(nights):
    first = nights[0]
    assert first.list_faults("respelled") == [("lost?", 1)]
    assert first.list_causes("respelled") == ["maybe_other_spelling"]


def test_a_removed_offset_excuses_only_one_of_the_sends_that_were_acknowledged_with_it(nights):
    first = nights[0]
    assert first.list_faults("reused") == [("lost?", 1)]
    assert first.list_causes("reused") == ["shared_offset"]
    assert "reused" in {doubt.get("group_id") for doubt in first.run.summary["doubts"]}


def test_records_before_the_first_acknowledged_offset_are_no_repeats(nights):
    assert nights[0].list_faults("drill") == []


def test_times_after_the_copy_keep_no_send_pending(nights):
    assert (nights[0].list_faults("ahead"), nights[0].rows["ahead"]["obstacle"]) == (
        [("lost?", 1)],
        "not_due",
    )


def test_a_time_far_in_the_future_keeps_no_send_pending(nights):
    assert nights[0].list_faults("far") == [("lost?", 1)]


def test_offsets_that_the_arrived_sends_refute_show_no_cause(nights):
    first = nights[0]
    assert first.list_faults("constant") == [("lost", 1)]
    assert (first.list_causes("constant"), first.rows["constant"]["obstacle"]) == (
        ["not_in_log"],
        "no_match",
    )


def test_a_removed_offset_excuses_no_send_whose_time_is_wrong(nights):
    assert nights[0].rows["ahead_and_cut"]["obstacle"] == "not_due"


def test_rows_that_a_doubt_has_left_open_are_lost_if_they_are_deleted(nights):
    first, second, _ = nights
    assert first.rows["unstarted"]["obstacle"] == "no_match"
    assert second.list_faults("unstarted") == [("lost", 2)]


def test_sends_that_arrived_before_they_were_due_let_no_missing_one_pass(nights):
    assert nights[0].rows["short"]["obstacle"] == "undecided"


def test_retention_does_not_repair_an_unproven_loss(nights):
    first, second, _ = nights
    assert first.list_faults("early") == second.list_faults("early") == [("lost?", 1)]
