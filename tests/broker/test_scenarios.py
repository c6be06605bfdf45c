"""Causes faults on a live broker, and compares the audit of its files with the broker's own answers."""

from concurrent.futures import ThreadPoolExecutor

import pytest
from confluent_kafka import Consumer, KafkaException, TopicPartition

from tests.lab.clients import consume_offsets, start_producer
from tests.lab.copying import copy
from tests.lab.lab import Fault, Lab, predict_hang
from tests.lab.questions import find_commands
from tests.lab.raw import RawProducer, Refused

pytestmark = [pytest.mark.broker, pytest.mark.slow]

FENCED = r"InvalidProducerEpochError|ProducerFencedError"


def test_commits_and_aborts(lab: Lab) -> None:
    """Consume, process, produce: nothing to find, and all that the broker says is in the files."""
    topic, group = lab.create_topic("clean"), "clean-group"
    producer = start_producer(lab, "clean-processor")
    consumer = Consumer({"bootstrap.servers": lab.cluster.bootstrap, "group.id": group})
    for number, commits in enumerate((True, False, True, True, False)):
        producer.begin_transaction()
        for partition in (0, 1):
            producer.produce(topic, f"value {number}", partition=partition)
        producer.send_offsets_to_transaction(
            [TopicPartition(topic, 0, number + 1)], consumer.consumer_group_metadata(), 30
        )
        (producer.commit_transaction if commits else producer.abort_transaction)(30)
    consumer.close()
    lab.wait_for_state("clean-processor", "CompleteAbort")
    assert lab.ask.fetch_offsets(group) == {(topic, 0): 4}
    assert len(consume_offsets(lab, topic, 0)) == 3
    copied = lab.check(topic)
    assert copied.read_offsets(group) == {(topic, 0): 4}


@pytest.mark.full
def test_copies_taken_while_clients_write_are_silent(lab: Lab) -> None:
    """Transactions begin and end between the files of a copy, and one stays open within its timeout."""
    topic = lab.create_topic("busy")
    slow = RawProducer(lab.raw, f"{topic}-slow", timeout_ms=600_000)
    slow.add_and_produce(topic, 0)
    lab.settle()
    for number in range(3):
        folder = lab.cluster.folder / f"busy-{number}"
        with ThreadPoolExecutor(1) as pool:
            copying = pool.submit(copy, lab.cluster, folder / "logs", pause_s=0.02)
            while not copying.done():
                lab.write_traffic()
        for started_ms in (copying.result(), None):
            assert lab.audit(folder, started_ms).faults == set().union(*lab.expected.values())
    lab.commit(slow)


@pytest.mark.full  # In CI, `test_advice.py` causes these two hangs and follows their advice.
def test_data_outside_any_transaction_hangs(lab: Lab) -> None:
    """KIP-890's first case: Produce without AddPartitionsToTxn, and a producer nobody knows."""
    topic = lab.create_topic("hanging")
    late = RawProducer(lab.raw, f"{topic}-late")
    late.add_and_produce(topic, 0)
    lab.commit(late)
    not_listed = late.produce(topic, 1)
    orphan = lab.write_orphan(topic)
    listed = {
        (transaction.topic, transaction.partition, transaction.start_offset)
        for transaction in lab.ask.find_hanging()
    }
    assert listed == {(topic, 1, not_listed), (topic, 0, orphan)}
    outside = Fault("write_outside_transaction", "partition_not_added", topic, 1, not_listed)
    copied = lab.check(
        topic,
        [
            *predict_hang(topic, 1, not_listed, "not_in_transaction"),
            *predict_hang(topic, 0, orphan, "orphan_producer"),
            outside,
        ],
    )
    findings = [copied.find("hanging_transaction", topic=topic, partition=at) for at in (1, 0)]
    assert [finding["severity"] for finding in findings] == ["critical", "critical"]
    (describe, abort, *_), (_, abort_orphan, *_) = (
        find_commands(finding["advice"]) for finding in findings
    )
    description = lab.ask.run_line(describe)
    assert [line.split()[:2] for line in description.splitlines()] == [
        ["CoordinatorId", "TransactionalId"], ["1", late.transactional_id],
    ]  # fmt: skip
    assert f"{topic}-1" not in description
    assert consume_offsets(lab, topic, 1) == []
    markers = [lab.ask.fetch_ends(topic, partition).read_uncommitted for partition in (1, 0)]
    for line in (abort, abort_orphan):
        lab.ask.run_line(line)
    assert lab.ask.find_hanging() == set()
    for partition, offset in ((1, not_listed), (0, orphan)):
        offsets = consume_offsets(lab, topic, partition)
        assert offset not in offsets
        assert offsets[-1] > offset
    by_hand = [
        Fault("manual_abort", "manual_abort", topic, partition, offset)
        for partition, offset in ((1, markers[0]), (0, markers[1]))
    ]
    # Without version 2, it takes three later markers of its coordinator to prove that no transaction had begun.
    lab.write_traffic()
    lab.check(topic, [*by_hand, outside])


@pytest.mark.full
def test_a_run_of_an_older_epoch_hangs_unseen(lab: Lab) -> None:
    """`find-hanging` asks whether the id's transaction lists the partition, not with which epoch."""
    topic = lab.create_topic("blind")
    old = RawProducer(lab.raw, f"{topic}-id")
    old.add_and_produce(topic, 0)
    lab.commit(old)
    new = RawProducer(lab.raw, old.transactional_id, timeout_ms=600_000)
    assert (new.producer_id, new.epoch) == (old.producer_id, old.epoch + 1)
    zombie = old.produce(topic, 0)
    new.add(topic, 0, 1)
    new.produce(topic, 1)
    assert lab.ask.fetch_open_transactions(topic, 0) == {(old.producer_id, zombie)}
    assert [
        transaction for transaction in lab.ask.find_hanging() if transaction.topic == topic
    ] == []
    fenced = Fault("zombie_write", "after_fence", topic, 0, zombie)
    copied = lab.check(topic, [*predict_hang(topic, 0, zombie, "epoch_mismatch"), fenced])
    hang = copied.find("hanging_transaction", topic=topic)
    assert (hang["record_outcome"], find_commands(hang["advice"])) == (
        None,
        [],
    )  # The id lists the partition.
    lab.commit(new)
    assert zombie in consume_offsets(lab, topic, 0)
    lab.check(topic, [fenced])


def test_a_fenced_producer_is_refused(lab: Lab) -> None:
    topic = lab.create_topic("fenced")
    old = RawProducer(lab.raw, f"{topic}-id")
    old.add_and_produce(topic, 0)
    new = start_producer(lab, old.transactional_id)
    with pytest.raises(Refused, match=FENCED):
        old.send(topic, 0, old.batch(3))
    with pytest.raises(Refused, match=FENCED):
        old.end(commits=True)
    new.begin_transaction()
    new.produce(topic, "value", partition=0)
    new.commit_transaction(30)
    lab.wait_for_state(old.transactional_id, "CompleteCommit")
    assert len(consume_offsets(lab, topic, 0)) == 1
    lab.check(topic)


@pytest.mark.full
def test_a_silent_producer_is_timed_out(lab: Lab) -> None:
    topic = lab.create_topic("silent")
    silent = start_producer(lab, f"{topic}-id", **{"transaction.timeout.ms": 1000})
    silent.begin_transaction()
    silent.produce(topic, "value", partition=0)
    silent.flush(30)
    lab.wait_for_state(f"{topic}-id", "CompleteAbort")
    lab.check(topic)
    with pytest.raises(KafkaException):
        silent.commit_transaction(30)


@pytest.mark.full
def test_a_batch_that_comes_again(lab: Lab) -> None:
    topic = lab.create_topic("again")
    again = lab.write_duplicate(topic)
    lab.check(topic, [Fault("duplicate_batch", "exact", topic, 0, again)])


@pytest.mark.full
def test_a_killed_broker_comes_back(lab: Lab) -> None:
    """A crash leaves a transaction open; it goes on where it was."""
    topic = lab.create_topic("killed")
    done, going = (
        RawProducer(lab.raw, f"{topic}-{name}", timeout_ms=600_000) for name in ("done", "going")
    )
    for producer in (done, going):
        producer.add(topic, 0, 1)
        producer.produce(topic, 0)
    done.end(commits=True)
    # A broker that starts with a decided transaction may skip its markers (KAFKA-20734, see test_prepared.py).
    lab.wait_for_state(done.transactional_id, "CompleteCommit")
    lab.kill()
    crashed = lab.copy_and_audit(is_live=False)
    assert {fault for fault in crashed.faults if fault.topic in (topic, None)} == set()
    lab.start()
    going.raw = lab.raw
    going.produce(topic, 1)
    lab.commit(going)
    lab.check(topic)


@pytest.mark.full
def test_an_operator_aborts_a_live_transaction(lab: Lab) -> None:
    """The broker takes the abort, the next write and the commit: one transaction, both outcomes."""
    topic = lab.create_topic("torn")
    producer = RawProducer(lab.raw, f"{topic}-id")
    producer.add(topic, 0, 1)
    first, other = producer.produce(topic, 0), producer.produce(topic, 1)
    by_hand = lab.ask.fetch_ends(topic, 0).read_uncommitted
    lab.ask.abort(topic, 0, first)
    later = producer.produce(topic, 0)
    lab.commit(producer)
    assert consume_offsets(lab, topic, 0) == [later, later + 1, later + 2]
    assert consume_offsets(lab, topic, 1) == [other, other + 1, other + 2]
    lab.check(topic, [Fault("marker_audit", "torn", topic, 0, by_hand)])


def test_after_a_stop(lab: Lab) -> None:
    """The same verdicts from files of one instant."""
    lab.check_stopped()
