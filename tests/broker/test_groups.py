"""Transactional offset commits raise no false alarm when groups or clients disappear, or an admin intervenes."""

import re
import shutil
import time
from collections.abc import Iterator

import pytest
from confluent_kafka import Consumer, KafkaException, TopicPartition
from kafka.errors import (
    CoordinatorLoadInProgressError,
    CoordinatorNotAvailableError,
    NotCoordinatorError,
)
from kafka.protocol.consumer import OffsetFetchRequest
from kafka.protocol.producer import (
    AddOffsetsToTxnRequest,
    InitProducerIdRequest,
    TxnOffsetCommitRequest,
)

from schemas.codes import OFFSETS_TOPIC
from tests.broker.conftest import FAULTS, VERSION_PARAMS, run_lab
from tests.broker.test_scenarios import FENCED
from tests.lab.clients import start_producer
from tests.lab.copying import copy
from tests.lab.lab import Fault, Lab, predict_hang, wait_until
from tests.lab.questions import find_commands
from tests.lab.raw import RawProducer, Refused, check, retry
from tests.support.shared_spark import map_together

pytestmark = [pytest.mark.broker, pytest.mark.slow, pytest.mark.full]

TOPIC, QUIET = "processed", "quiet"
GROUPS = ("deleted", "offsets-deleted", "fenced", "died", "classic", "consumer")


@pytest.fixture(scope="module", params=VERSION_PARAMS, ids=lambda version: f"kafka-{version}")
def lab(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    """One broker that has a topic; what is expected of it grows with the tests."""
    for live_lab in run_lab(request.param, tmp_path_factory.mktemp("groups") / "lab", FAULTS):
        live_lab.expected[live_lab.create_topic(TOPIC)] = set()
        make_coordinators(live_lab)
        yield live_lab


def make_coordinators(lab: Lab, group: str = "first") -> None:
    """Asks for a group's offsets until `__consumer_offsets` exists. The admin client does not retry by itself."""
    end = time.monotonic() + 60
    while True:
        try:
            lab.ask.fetch_offsets(group)
        except CoordinatorLoadInProgressError, CoordinatorNotAvailableError, NotCoordinatorError:
            lab.disconnect()
            assert time.monotonic() < end
            time.sleep(0.2)
        else:
            return


def add_offsets(producer: RawProducer, group: str) -> None:
    """AddOffsetsToTxn: the coordinator lists the group's partition of `__consumer_offsets`."""
    request = AddOffsetsToTxnRequest[3](
        producer.transactional_id, producer.producer_id, producer.epoch, group
    )
    retry(lambda: check(producer.raw.ask(request).error_code))


def commit_offset(producer: RawProducer, group: str, offset: int, generation: int = -1) -> None:
    """TxnOffsetCommit of partition 0, in the name of a member of a generation."""
    request = TxnOffsetCommitRequest[3](
        producer.transactional_id, group, producer.producer_id, producer.epoch,
        generation, "" if generation < 0 else "gone", None, [(TOPIC, [(0, offset, -1, None)])],
    )  # fmt: skip

    def ask() -> None:
        for topic in producer.raw.ask(request).topics:
            for partition in topic.partitions:
                check(partition.error_code)

    retry(ask)


def begin(lab: Lab, name: str, timeout_ms: int = 60_000) -> RawProducer:
    """Begins a transaction with data."""
    producer = RawProducer(lab.raw, f"{name}-id", timeout_ms=timeout_ms)
    producer.add_and_produce(TOPIC, 0)
    return producer


@pytest.mark.parametrize("deletes", ["deleted", "offsets-deleted"])
def test_a_group_is_deleted_while_its_offsets_are_pending(lab: Lab, deletes: str) -> None:
    """DeleteGroups and OffsetDelete, after one commit and before the marker of another."""
    producer = begin(lab, deletes)
    add_offsets(producer, deletes)
    commit_offset(producer, deletes, 1)
    lab.commit(producer)
    assert lab.ask.fetch_offsets(deletes) == {(TOPIC, 0): 1}
    producer.add(TOPIC, 0)
    add_offsets(producer, deletes)
    commit_offset(producer, deletes, 2)
    if deletes == "deleted":
        lab.ask.delete_group(deletes)
    else:
        lab.ask.delete_offset(deletes, TOPIC, 0)
    lab.commit(producer)


def test_a_member_of_an_old_generation_is_refused(lab: Lab) -> None:
    producer = begin(lab, "fenced")
    add_offsets(producer, "fenced")
    with pytest.raises(Refused, match=r"IllegalGeneration|UnknownMember"):
        commit_offset(producer, "fenced", 7, generation=3)
    producer.end(commits=False)
    lab.wait_for_state(producer.transactional_id, "CompleteAbort")


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_a_member_that_was_fenced_out(lab: Lab, protocol: str) -> None:
    """The group went on to another member; the first one's commit is refused, its transaction aborted."""
    if protocol == "consumer" and lab.cluster.version.startswith("3."):
        pytest.skip("KIP-848 came with 4.0")
    first = join_group(lab, protocol)
    old = first.consumer_group_metadata()
    first.close()
    second = join_group(lab, protocol)
    producer = start_producer(lab, f"{protocol}-id")
    producer.begin_transaction()
    producer.produce(TOPIC, "value", partition=1)
    committed = [TopicPartition(TOPIC, 1, 5)]
    with pytest.raises(KafkaException):
        producer.send_offsets_to_transaction(committed, old, 30)
    producer.abort_transaction(30)
    producer.begin_transaction()
    producer.produce(TOPIC, "value", partition=1)
    producer.send_offsets_to_transaction(committed, second.consumer_group_metadata(), 30)
    producer.commit_transaction(30)
    second.close()
    lab.wait_for_state(f"{protocol}-id", "CompleteCommit")


def join_group(lab: Lab, protocol: str) -> Consumer:
    """Joins the group that is named like the protocol, and waits for an assignment."""
    settings = {"bootstrap.servers": lab.cluster.bootstrap, "group.id": protocol, "group.protocol": protocol,
                "enable.auto.commit": False}  # fmt: skip
    member = Consumer(settings)
    member.subscribe([TOPIC])
    end = time.monotonic() + 60
    while not member.assignment():
        assert time.monotonic() < end
        member.poll(0.2)
    return member


def test_a_client_dies_before_it_commits_offsets(lab: Lab) -> None:
    """A marker in `__consumer_offsets` that ends nothing."""
    producer = begin(lab, "died", timeout_ms=1_000)
    add_offsets(producer, "died")
    lab.wait_for_state(producer.transactional_id, "CompleteAbort")


def test_another_process_takes_the_id_over(lab: Lab) -> None:
    """Pending offsets of the first are aborted, those of the second count."""
    old = begin(lab, "taken")
    add_offsets(old, "fenced")
    commit_offset(old, "fenced", 8)
    new = begin(lab, "taken")
    with pytest.raises(Refused, match=FENCED):
        commit_offset(old, "fenced", 9)
    add_offsets(new, "fenced")
    commit_offset(new, "fenced", 10)
    lab.commit(new)


def test_an_admin_fences_many(lab: Lab) -> None:
    """`Admin.fenceProducers`: InitProducerId with a timeout of 1 ms, for each id (KIP-618)."""
    tasks = [begin(lab, f"connect-{number}") for number in range(5)]
    for task in tasks:
        request = InitProducerIdRequest[4](task.transactional_id, 1, -1, -1)
        retry(lambda request=request: check(lab.raw.ask(request).error_code))
    for task in tasks:
        with pytest.raises(Refused, match=FENCED):
            task.end(commits=True)
        lab.wait_for_state(task.transactional_id, "Empty")


def test_records_are_deleted_in_the_middle_of_a_transaction(lab: Lab) -> None:
    """DeleteRecords of what it wrote so far; the topic gets a partition, and the transaction writes to that too."""
    producer = begin(lab, "cut")
    lab.ask.delete_records(TOPIC, 0)
    producer.produce(TOPIC, 0)
    lab.ask.grow(TOPIC, 3)
    producer.add_and_produce(TOPIC, 2)
    lab.commit(producer)


def test_what_hangs_is_found_beside(lab: Lab) -> None:
    """An orphan is found, and the files give the same offsets for each group as the broker."""
    topic = lab.create_topic("hangs", 1)
    offset = lab.write_orphan(topic)
    expected_faults = predict_hang(topic, 0, offset, "orphan_producer")
    assert {
        transaction.start_offset
        for transaction in lab.ask.find_hanging()
        if transaction.topic == topic
    } == {offset}
    copied = lab.check(topic, expected_faults)
    assert copied.faults == set(expected_faults)
    for group in GROUPS:
        assert copied.read_offsets(group) == lab.ask.fetch_offsets(group), group


def test_what_hangs_is_found_where_nothing_follows(lab: Lab) -> None:
    """A stuck group commits no more: its commit bears the broker's time. The checkpoint dates a quiet topic."""
    producer = begin(lab, "stuck")
    add_offsets(producer, "stuck")
    commit_offset(producer, "stuck", 1)
    lab.commit(producer)
    lab.ask.create(QUIET, 1)
    commit_offset(producer, "stuck", 2)
    producer.produce(QUIET, 0)
    hanging = {
        transaction
        for transaction in lab.ask.find_hanging()
        if transaction.topic in (OFFSETS_TOPIC, QUIET)
    }
    assert {transaction.topic for transaction in hanging} == {OFFSETS_TOPIC, QUIET}

    (disk,) = lab.cluster.brokers[0].disks.values()
    checkpoint = disk / "replication-offset-checkpoint"
    end = lab.ask.fetch_ends(QUIET, 0).read_uncommitted
    wait_until(lambda: f"{QUIET} 0 {end}" in checkpoint.read_text().splitlines())

    folder, copies, expected_faults = lab.cluster.folder / "twice", [], []
    for night in ("first", "second"):
        lab.settle()
        lab.settle()  # The longest pause between two copies does not count as proven time.
        started_ms = copy(lab.cluster, folder / "logs" / night)
        so_far = shutil.copytree(folder, folder.with_name(f"until-{night}"))
        copies.append((so_far, started_ms if night == "first" else None))
    for copied in map_together(lambda taken: lab.audit(*taken), copies):
        critical = {
            finding["topic"]: finding
            for finding in copied.findings
            if (finding["code"], finding["severity"]) == ("hanging_transaction", "critical")
        }
        expected_faults.append(critical.keys() & {OFFSETS_TOPIC, QUIET})
    assert expected_faults == [{OFFSETS_TOPIC, QUIET}] * 2
    assert "group stuck" in critical[OFFSETS_TOPIC]["advice"]
    assert re.search(rf"{TOPIC}-0\D+1\D+2\b", critical[OFFSETS_TOPIC]["advice"])
    with pytest.raises(Refused, match="UnstableOffsetCommit"):
        _fetch_stable_offset(lab, "stuck")

    for transaction in hanging:
        place = (transaction.topic, transaction.partition)
        marker = lab.ask.fetch_ends(*place).read_uncommitted
        _, abort, *_ = find_commands(critical[transaction.topic]["advice"])
        lab.ask.run_line(abort)
        why = "after_completion" if transaction.topic == OFFSETS_TOPIC else "partition_not_added"
        outside = ("write_outside_transaction", why, *place, transaction.start_offset)
        by_hand = ("manual_abort", "manual_abort", *place, marker)
        lab.expected[transaction.topic] = {Fault(*outside), Fault(*by_hand)}
    assert not {OFFSETS_TOPIC, QUIET} & {
        transaction.topic for transaction in lab.ask.find_hanging()
    }
    assert _fetch_stable_offset(lab, "stuck") == 1


def _fetch_stable_offset(lab: Lab, group: str) -> int:
    """Asks for the committed offset of partition 0 as a consumer does when it starts."""
    request = OffsetFetchRequest[7](group_id=group, topics=[(TOPIC, [0])], require_stable=True)
    partition = lab.raw.ask(request).topics[0].partitions[0]
    check(partition.error_code)
    return int(partition.committed_offset)


def test_after_a_stop(lab: Lab) -> None:
    """DeleteRecords has passed the offset of group `fenced`, and a stopped broker has stored its log start."""
    producer = begin(lab, "overtaken")
    add_offsets(producer, "fenced")
    commit_offset(producer, "fenced", lab.ask.fetch_ends(TOPIC, 0).read_uncommitted)
    lab.commit(producer)
    producer.add_and_produce(TOPIC, 0, 50)  # A few deleted offsets could all be markers.
    lab.commit(producer)
    lab.ask.delete_records(TOPIC, 0)
    lab.expected[TOPIC].add(Fault("application_offsets", "overtaken", TOPIC, None, None))
    lab.check_stopped()
