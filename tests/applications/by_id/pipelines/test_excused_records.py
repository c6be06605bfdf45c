"""How many records a pipeline has lost if retention or the cleaner has taken some, and when that finding ends."""

import random
import shutil

import pytest

from tests.applications.by_id.pipelines.simulated_pipelines import MAX_DELAY_MS, Night, Pipeline
from tests.applications.simulated import Broker
from tests.support.builders import Rec

pytestmark = pytest.mark.slow


class Relay(Pipeline):
    """Has one input and one output partition, and one record in each batch."""

    def __init__(self, broker, name, starts="earliest"):
        super().__init__(broker, name, "plain", starts=starts)
        self.input, self.output = self.inputs[0], self.outputs[0]

    def receive(self, *ids):
        for event_id in ids:
            self.broker.append(self.input, [Rec(event_id.encode())])
        return self

    def write(self, *ids):
        for event_id in ids:
            self.broker.append(self.output, [Rec(event_id.encode())])
        return self

    def commit(self):
        self.broker.commit(self.name, {self.input: self.broker.get_end(self.input)})
        return self

    def relay(self, ids, lost=""):
        return self.receive(*ids).write(*(own for own in ids if own not in lost)).commit()

    def clean(self, partition, *offsets):
        batches = self.broker.logs[partition]
        batches[:] = [batch for batch in batches if batch.offset not in offsets]
        self.broker.cleaner_offsets[partition] = self.broker.get_end(partition)
        return self

    def damage(self, partition, offset):
        """Changes the last byte of a batch, so that its checksum is wrong."""
        batch = self.broker.logs[partition][offset]
        content = batch.content[:-1] + bytes([batch.content[-1] ^ 1])
        self.broker.logs[partition][offset] = batch._replace(content=content)
        return self

    def expire(self, partition):
        self.broker.log_starts[partition] = self.broker.get_end(partition)
        return self


def write_with_any_times(relay):
    """The first kept output seems days older than the removed ones."""
    broker = relay.broker
    relay.relay("a")
    broker.now_ms += 3 * MAX_DELAY_MS
    relay.relay("b")
    broker.now_ms += 3 * MAX_DELAY_MS
    relay.receive(*"cdef")
    now_ms = broker.now_ms
    for event_id, age in zip("cdef", (0, 900, 0, 500), strict=True):
        broker.now_ms = now_ms - age * MAX_DELAY_MS
        relay.write(event_id)
    broker.now_ms = now_ms + 1_000
    broker.log_starts[relay.output] = 3
    return relay.commit()


@pytest.fixture(scope="module")
def nights(spark, tmp_path_factory):
    broker, root = Broker(random.Random(0)), tmp_path_factory.mktemp("excused")
    names = [
        "thinned",
        "repaired_thinned",
        "seen",
        "thinned_input",
        "stalled",
        "unordered",
        "spelled",
        "short",
    ]
    relays = [Relay(broker, name) for name in names]
    thinned, repaired, seen, thinned_input, stalled, unordered, spelled, short = relays
    write_with_any_times(unordered)
    unique = Relay(broker, "unique").relay("abcdef")
    unique.settings["deduplicates"] = True
    relays.append(unique)
    relays.append(wrong_repair := Relay(broker, "wrong_repair"))
    for relay in (thinned, repaired, wrong_repair):
        relay.relay("abcdefg", lost="cde").clean(relay.output, 1)
    late = Relay(broker, "repaired_late").relay("abc", lost="b")
    relays.append(late)
    seen.relay("abcdef")
    thinned_input.relay("abcdef", lost="cd").clean(thinned_input.input, 1)
    stalled.relay("ab").receive(*"cde")
    cut = Relay(broker, "stalled_and_cut").relay("abc")
    both_cut = Relay(broker, "stalled_and_both_cut").relay("abc")
    relays += [own.expire(own.input).relay("d").receive(*"efg") for own in (cut, both_cut)]
    compacted = Relay(broker, "stalled_and_compacted").relay("abc")
    relays.append(compacted.clean(compacted.input, 0).receive(*"def"))
    spelled.receive(*"abc").write(*"aBc").commit()
    twins = Relay(broker, "spelled_twins").relay("a")
    broker.now_ms += 3 * MAX_DELAY_MS
    relays.append(twins.receive(*"bb").write(*"bB").commit())
    broker.now_ms += 3 * MAX_DELAY_MS
    twins.relay("c")
    short.relay("abc", lost="b")
    first = Night(spark, root, relays)

    late.expire(late.input).write("b").relay("d")
    thinned.write("c")
    repaired.write(*"bcde")
    wrong_repair.write(*"bcd")
    seen.relay("ghi", lost="h").clean(seen.output, 1, 2, 3)
    unique.expire(unique.input).relay("ghi", lost="h").clean(unique.output, 1, 2, 3)
    thinned_input.write("c").clean(thinned_input.input, 3)
    stalled.expire(stalled.input).write("c").relay("f")
    cut.expire(cut.input).write("e").relay("h")
    both_cut.expire(both_cut.input).expire(both_cut.output).write("e").relay("h")
    compacted.expire(compacted.input).relay("gh").clean(compacted.input, 6)
    broker.now_ms += 3 * MAX_DELAY_MS
    late.relay("e")
    return first, Night(
        spark, root, [own for own in relays if own not in (unordered, spelled, twins)]
    )


def describe_loss(night, name):
    """Returns the proven number, and the offsets of the candidates."""
    finding = night.findings[name]["lost"]
    assert finding["certainty"] == "proven"
    return finding["record_count"], sorted({record[2] for record in finding["records"]})


def test_a_hole_excuses_one_record(nights):
    assert describe_loss(nights[0], "thinned") == (3, [1, 2, 3, 4])
    assert not nights[0].findings["thinned"]["lost"]["exact"]
    assert [nights[0].count("thinned", name) for name in ("arrived", "unchecked")] == [3, 1]


def test_a_repaired_candidate_lowers_the_number_but_only_all_of_them_end_the_loss(nights):
    assert describe_loss(nights[1], "thinned") == (2, [1, 3, 4])
    assert nights[1].findings["repaired_thinned"]["lost"]["status"] == "resolved"
    assert nights[1].findings["wrong_repair"]["lost"]["status"] == "open"


def test_an_output_that_a_run_has_seen_excuses_no_later_record(nights):
    assert not nights[0].findings["seen"]
    assert describe_loss(nights[1], "seen") == (1, [7])


def test_a_missing_record_that_may_repeat_a_removed_one_does_not_pass(nights):
    finding = nights[1].findings["unique"]["lost"]
    assert (finding["record_count"], finding["certainty"]) == (1, "consistent_with")
    assert "unique" in {doubt.get("group_id") for doubt in nights[1].result.summary["doubts"]}


def test_a_record_that_compaction_has_left_needs_its_output(nights):
    assert describe_loss(nights[0], "thinned_input") == (2, [2, 3])
    assert nights[0].count("thinned_input", "unchecked") == 1


def test_a_repair_whose_input_is_gone_is_not_unexpected(nights):
    assert set(nights[1].findings["repaired_late"]) == {"lost"}


def test_the_cleaner_does_not_repair_a_loss(nights):
    assert describe_loss(nights[1], "thinned_input") == (1, [3])


def test_waiting_records_that_expire_are_lost_unless_an_output_can_be_theirs(nights):
    assert set(nights[0].findings["stalled"]) == {"stalled"}
    assert describe_loss(nights[1], "stalled") == (2, [2, 3, 4])


@pytest.mark.parametrize("name", ["stalled_and_cut", "stalled_and_both_cut"])
def test_an_output_that_is_older_than_the_wait_is_of_no_waiting_record(nights, name):
    assert describe_loss(nights[1], name) == (2, [4, 5, 6])


def test_waiting_records_that_the_cleaner_may_have_removed_prove_nothing_and_do_not_pass(nights):
    name = "stalled_and_compacted"
    finding = nights[1].findings[name]["lost"]
    assert (finding["record_count"], finding["certainty"]) == (2, "consistent_with")
    assert name in {doubt.get("group_id") for doubt in nights[1].result.summary["doubts"]}


def test_unordered_timestamps_date_no_cut(nights):
    assert not nights[0].findings["unordered"]
    assert not nights[0].list_obstacles("unordered")


def test_another_spelling_proves_nothing_and_does_not_pass(nights):
    (finding,) = nights[0].all_findings["spelled"]
    assert (finding["class"], finding["certainty"]) == ("lost", "consistent_with")
    assert "spelled" in {doubt.get("group_id") for doubt in nights[0].result.summary["doubts"]}


def test_another_spelling_of_a_shared_id_is_not_unexpected(nights):
    assert set(nights[0].findings["spelled_twins"]) == {"lost"}
    assert nights[0].findings["spelled_twins"]["lost"]["certainty"] == "consistent_with"


def test_a_pipeline_that_has_decided_nothing_does_not_pass(nights):
    assert nights[0].list_obstacles("short") == {"undecided"}
    assert describe_loss(nights[1], "short") == (1, [1])


def write_with_event_times(relay):
    """The cleaner removes an output that is newer than the timestamp of the record at its checkpoint."""
    broker = relay.broker
    for event_id in "abcdef":
        relay.receive(event_id)
        broker.now_ms -= 900 * MAX_DELAY_MS
        relay.write(event_id)
        broker.now_ms += 900 * MAX_DELAY_MS
        relay.commit()
        broker.now_ms += 3 * MAX_DELAY_MS
    relay.clean(relay.output, 2)
    broker.cleaner_offsets[relay.output] = 4
    return relay


@pytest.fixture(scope="module")
def compacted_nights(spark, tmp_path_factory):
    broker, root = Broker(random.Random(0)), tmp_path_factory.mktemp("compacted")
    damaged = Relay(broker, "damaged").relay("abcde")
    damaged.damage(damaged.output, 2)
    unread_twin = Relay(broker, "unread_twin").relay("abcbde")
    unread_twin.damage(unread_twin.input, 1)
    event_times = write_with_event_times(Relay(broker, "event_times"))
    wrong_repair = Relay(broker, "wrong_repair").relay("abc").write(*"xy").relay("def")
    for event_id in "mn":
        broker.now_ms += 30 * MAX_DELAY_MS
        wrong_repair.relay(event_id)
    broker.now_ms += 30 * MAX_DELAY_MS
    # The cleaner also removes the output of i. The first two of the three candidates then stand for the loss.
    wrong_repair.relay("ghijkl", lost="hk").clean(wrong_repair.output, 3, 4, 11)
    broker.cleaner_offsets[wrong_repair.output] = 12
    names = "stalled whole_input thinned_input excused_repeat output caught_up young twins"
    relays = [Relay(broker, name) for name in names.split()]
    stalled, whole, thinned, excused, output, caught_up, young, twins = relays
    stalled.relay("ab").receive(*"cd").clean(stalled.input)
    whole.relay("abcd").write(*"bc").clean(whole.input)
    thinned.relay("abcde").write(*"bcd").clean(thinned.input, 0)
    excused.relay("abb").clean(excused.input, 1)
    output.relay("abc").write("b").clean(output.output)
    caught_up.relay("ab").receive(*"cde")
    young.relay("abcdef")
    broker.now_ms += 30 * MAX_DELAY_MS
    young.relay("ghi", lost="h").clean(young.output, 1)
    twins.receive(*"aab").write(*"ab").commit()
    first = Night(spark, root, [*relays, damaged, unread_twin, event_times, wrong_repair])

    caught_up.write(*"cde").commit().expire(caught_up.input).clean(caught_up.output).relay("f")
    young.clean(young.output, 2, 3)
    wrong_repair.write(*"hi")
    broker.now_ms += 3 * MAX_DELAY_MS
    return first, Night(spark, root, [whole, thinned, caught_up, young, wrong_repair])


def test_a_damaged_output_proves_no_loss(compacted_nights):
    assert not compacted_nights[0].findings["damaged"]
    assert compacted_nights[0].list_obstacles("damaged") == {"not_copied"}


def test_a_damaged_input_proves_no_repeat(compacted_nights):
    """The record that cannot be read has the id of another."""
    assert not compacted_nights[0].findings["unread_twin"]
    assert compacted_nights[0].list_obstacles("unread_twin") == {"not_copied"}


def test_the_timestamps_of_a_compacted_output_prove_no_loss(compacted_nights):
    findings = compacted_nights[0].all_findings["event_times"]
    assert [finding["certainty"] for finding in findings] == ["consistent_with"]


def test_an_unproven_loss_stays_open_while_a_candidate_lacks_its_output(compacted_nights):
    first, second = (night.findings["wrong_repair"]["lost"] for night in compacted_nights)
    assert (first["certainty"], len(first["records"])) == ("consistent_with", 3)
    assert second["status"] == "open"


def test_records_wait_in_the_compacted_part_of_an_input_too(compacted_nights):
    assert set(compacted_nights[0].findings["stalled"]) == {"stalled"}


@pytest.mark.parametrize("night", [0, 1])
@pytest.mark.parametrize(("name", "exact"), [("whole_input", [1, 2]), ("thinned_input", [])])
def test_each_hole_in_the_input_excuses_one_repeat(compacted_nights, night, name, exact):
    finding = compacted_nights[night].findings[name]["repeated"]
    assert (finding["record_count"], finding["certainty"]) == (2, "proven")
    assert len(finding["exact"]) == len(exact)
    assert len(finding["records"]) == (len(exact) or 3)


def test_the_output_of_a_replaced_record_is_no_repeat(compacted_nights):
    assert not compacted_nights[0].findings["excused_repeat"]


def test_a_repeat_in_the_compacted_part_of_an_output_is_found(compacted_nights):
    assert compacted_nights[0].findings["output"]["repeated"]["record_count"] == 1


def test_a_compacted_output_may_be_that_of_a_record_that_waited(compacted_nights):
    assert "lost" not in compacted_nights[1].findings["caught_up"]


def test_a_hole_that_has_excused_a_record_lets_no_pending_one_pass(compacted_nights):
    assert not compacted_nights[0].findings["young"]
    finding = compacted_nights[1].findings["young"]["lost"]
    assert (finding["record_count"], finding["certainty"]) == (1, "consistent_with")
    assert [record[2] for record in finding["records"]] == [7]


def test_a_pending_record_with_a_shared_id_is_not_decided(compacted_nights):
    assert compacted_nights[0].list_obstacles("twins") == {"undecided"}


@pytest.fixture(scope="module")
def twin_nights(spark, tmp_path_factory):
    """A few input records have the id of another."""
    broker, root = Broker(random.Random(0)), tmp_path_factory.mktemp("twins")
    cut = Relay(broker, "cut").relay("ab")
    cut.expire(cut.input).relay("bcdefghijklm")
    waiting = Relay(broker, "waiting").relay("abcdefghijklm")
    thinned = Relay(broker, "thinned").relay("abcdefghijklm").receive("m").commit()
    first_twin = Relay(broker, "first_twin", "first_output").relay("abcdefghijklm")
    first_twin.receive("a").commit().clean(first_twin.output)
    late = Relay(broker, "late", "first_output").receive(*"az").relay("bcdefghijklma")
    after_cut = Relay(broker, "after_cut").relay("ab")
    after_cut.expire(after_cut.output)
    respelled = Relay(broker, "respelled").relay("abcdefghijklmm").write("M").relay("n")
    broker.now_ms += 3 * MAX_DELAY_MS
    cut.relay("nop").write("o")
    after_cut.relay("c")
    broker.now_ms += 3 * MAX_DELAY_MS
    after_cut.relay("d")
    broker.now_ms += 3 * MAX_DELAY_MS
    after_cut.relay("efghijklmn").receive("n").commit()
    respelled.relay("o")
    broker.now_ms += 3 * MAX_DELAY_MS
    waiting.receive("m").commit()
    first = Night(spark, root, [cut, waiting, thinned, first_twin, late, after_cut, respelled])

    waiting.expire(waiting.input).relay("n")
    thinned.clean(thinned.input, 13).relay("n")
    broker.now_ms += 3 * MAX_DELAY_MS
    return first, Night(spark, root, [waiting, thinned])


def test_an_output_among_those_of_deleted_input_proves_no_repeat(twin_nights):
    finding = twin_nights[0].findings["cut"]["repeated"]
    assert (finding["record_count"], finding["certainty"]) == (1, "proven")
    assert [record[2] for record in finding["records"]] == [17]
    assert twin_nights[0].list_obstacles("cut") == {"ambiguous"}


def test_the_output_of_an_older_record_does_not_end_the_wait_of_its_twin(twin_nights):
    assert not twin_nights[0].findings["waiting"]
    finding = twin_nights[1].findings["waiting"]["lost"]
    assert (finding["record_count"], finding["certainty"]) == (1, "consistent_with")
    assert [record[2] for record in finding["records"]] == [13]


def test_the_first_record_is_not_assumed_to_lack_the_output_of_its_twin(twin_nights):
    assert not twin_nights[0].findings["first_twin"]
    assert twin_nights[0].list_obstacles("first_twin") == {"ambiguous"}


def test_it_may_lack_it_if_another_record_shows_a_later_start(twin_nights):
    assert not twin_nights[0].findings["late"]
    assert not twin_nights[0].list_obstacles("late")


def test_the_loss_of_a_twin_is_proven_if_both_are_newer_than_the_cut_of_the_output(twin_nights):
    assert describe_loss(twin_nights[0], "after_cut") == (1, [13, 14])


def test_a_respelled_output_of_twins_is_not_called_unexpected(twin_nights):
    assert not twin_nights[0].findings["respelled"]
    assert twin_nights[0].list_obstacles("respelled") == {"ambiguous"}


class Loader(Pipeline):
    """Writes a table by id. The records at the two `twins` have one id."""

    def __init__(self, broker, name, *twins):
        super().__init__(broker, name, "ids", starts="earliest")
        self.twins = twins

    def identify(self, record):
        return "twin" if record[1:] in self.twins else str(record)


def test_the_row_of_a_deleted_twin_proves_no_repeat_but_a_later_row_does(spark, tmp_path):
    broker = Broker(random.Random(0))
    loader = Loader(broker, "loader", (0, 0), (0, 1)).run(count=10)
    broker.now_ms += 3 * MAX_DELAY_MS
    first = Night(spark, tmp_path, [loader])
    assert not first.findings["loader"]
    assert not first.list_obstacles("loader")

    broker.log_starts[loader.inputs[0]] = 1
    loader.run(lambda records: records + records[:1])
    broker.now_ms += 3 * MAX_DELAY_MS
    second = Night(spark, tmp_path, [loader])
    assert second.findings["loader"]["repeated"]["records"] == [("loader-in", 0, 11)]
    assert second.list_obstacles("loader") == {"ambiguous"}


def test_the_row_of_a_deleted_twin_does_not_repair_the_loss_of_the_other(spark, tmp_path):
    broker = Broker(random.Random(0))
    loader = Loader(broker, "loader", (0, 5), (1, 0))
    loader.run(lambda records: [own for own in records if own[1:] != (0, 5)], count=10)
    broker.now_ms += 3 * MAX_DELAY_MS
    assert Night(spark, tmp_path, [loader]).findings["loader"]["lost"]["record_count"] == 1

    broker.log_starts[loader.inputs[1]] = 1
    loader.run()
    broker.now_ms += 3 * MAX_DELAY_MS
    finding = Night(spark, tmp_path, [loader]).findings["loader"]["lost"]
    assert (finding["status"], finding["record_count"]) == ("open", 1)


def test_the_cleaner_does_not_repair_the_loss_of_a_twin(twin_nights):
    assert describe_loss(twin_nights[0], "thinned") == (1, [12, 13])
    assert describe_loss(twin_nights[1], "thinned") == (1, [12, 13])
    assert twin_nights[1].findings["thinned"]["lost"]["status"] == "open"


def test_a_repeated_run_id_keeps_the_waiting_and_the_lost_records(spark, tmp_path):
    broker = Broker(random.Random(0))
    stalled = Relay(broker, "stalled").relay("ab").receive(*"cde")
    lossy = Relay(broker, "lossy").relay("abcd", lost="bc")
    broker.now_ms += 3 * MAX_DELAY_MS
    Night(spark, tmp_path, [stalled, lossy], run_id="nightly")

    stalled.expire(stalled.input).relay("f")
    lossy.clean(lossy.input, 1).relay("e")
    broker.now_ms += 3 * MAX_DELAY_MS
    second = Night(spark, tmp_path, [stalled, lossy], run_id="nightly")
    assert describe_loss(second, "stalled") == (3, [2, 3, 4])
    assert describe_loss(second, "lossy") == (2, [1, 2])
    assert second.count("lossy", "lost") == 2

    broker.now_ms = second.copied_ms - 2_000  # After a kill, the night is repeated with its copy.
    shutil.rmtree(tmp_path / f"night-{second.copied_ms}")
    again = Night(spark, tmp_path, [stalled, lossy], run_id="nightly")
    assert [again.count(name, "lost") for name in ("stalled", "lossy")] == [3, 2]
