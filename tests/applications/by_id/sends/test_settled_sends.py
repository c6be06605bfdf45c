"""A night reads only the new records of a healthy producer, and still has the findings of a full audit."""

import random

import pytest

from tests.applications.by_id.sends.simulated_producers import MAX_DELAY_MS, OUTBOX, Audit, Sender
from tests.applications.simulated import Broker
from tests.support.decoded_offsets import count_decoded

pytestmark = pytest.mark.slow

OLD_COUNT = 300
HEALTHY = ("acknowledged", "outbox", "retried", "cut")
FAULTS = {
    "lost": [("lost", 1)],
    "sent_again": [("repeated", 1)],
    "written_again": [("repeated", 1)],
    "id_of_other_writer": [("repeated", 1)],
    "late_row": [("lost", 1)],
    "late_answer": [("lost", 1)],
    "late_record": [("aborted", 1)],
    "stopped_export": [("stalled?", None)],
}


@pytest.fixture(scope="module")
def nights(spark, tmp_path_factory):
    """Returns the second and the third night, each with the numbers of the offsets that it has decoded."""
    broker, root = Broker(random.Random(0)), tmp_path_factory.mktemp("settled")
    senders = {name: Sender(broker, name) for name in (*HEALTHY, *FAULTS, "idle")}
    senders["outbox"].columns = senders["late_row"].columns = OUTBOX

    senders["stopped_export"].settings["max_pause"] = MAX_DELAY_MS

    def send(*ids):
        for sender in senders.values():
            sender.send(*ids)
        return sender.wait()

    send("first")
    senders["id_of_other_writer"].write("a")
    senders["retried"].drop("old-0", "never", outcome="failed")
    senders["late_answer"].drop("doubtful", outcome="unknown")
    senders["late_record"].drop("refused", outcome="failed")
    send(*(f"old-{number}" for number in range(OLD_COUNT)))
    for name in ("outbox", "cut"):
        senders[name].send("not due yet")
    Audit(spark, root, list(senders.values()), incremental=True)

    broker.log_starts[senders["cut"].partition] = 100
    senders["lost"].drop("x")
    senders["sent_again"].send("old-7")
    senders["written_again"].write("old-7")
    senders["late_row"].rows.append(senders["late_row"].rows[7] | {"id": "x"})
    senders["late_answer"].rows[1]["outcome"] = "acknowledged"
    senders["late_record"].write("refused")
    senders["outbox"].wait().wait()
    send("a", "b", "c")
    senders["stopped_export"].delete_rows("a", "b", "c")
    with count_decoded() as second_counts:
        second = Audit(spark, root, list(senders.values()), incremental=True)
    for name in HEALTHY:
        senders[name].send("d", "e", "f").wait()
    senders["outbox"].drop("pending")
    for name in FAULTS:
        senders[name].is_readable = False
    with count_decoded() as third_counts:
        third = Audit(spark, root, list(senders.values()), incremental=True)
    return (second, second_counts), (third, third_counts)


@pytest.mark.parametrize("night", [0, 1])
@pytest.mark.parametrize("name", HEALTHY)
def test_a_healthy_night_decodes_few_records_and_counts_all_sends(nights, name, night):
    audit, decoded = nights[night]
    assert 0 < decoded[name] <= OLD_COUNT / 10
    assert (audit.list_faults(name), audit.rows[name]["obstacle"]) == ([], None)
    young_count = name in ("outbox", "cut")
    assert audit.count(name)["arrived"] == OLD_COUNT + 4 + young_count + 3 * night


def test_a_night_without_new_sends_decodes_nothing(nights):
    audit, decoded = nights[1]
    assert not decoded["idle"]
    assert audit.count("idle") == {"arrived": OLD_COUNT + 4}
    assert (audit.list_faults("idle"), audit.rows["idle"]["obstacle"]) == ([], None)


def test_a_send_without_an_acknowledgement_is_left_to_the_earlier_night(nights):
    assert nights[0][0].count("retried")["earlier"] == 1


def test_a_new_send_without_a_record_is_pending(nights):
    assert nights[1][0].count("outbox")["pending"] == 1


@pytest.mark.parametrize("name", FAULTS)
def test_a_fault_is_found_in_the_whole_topic(nights, name):
    audit, decoded = nights[0]
    assert audit.list_faults(name) == FAULTS[name]
    assert decoded[name] > OLD_COUNT
