"""Coordinators and leaders that fail between Prepare* and Complete*, under each transaction.version."""

import time
from collections.abc import Callable, Iterator
from typing import Any, NamedTuple

import pytest
from kafka.protocol.admin import AlterPartitionReassignmentsRequest
from kafka.protocol.producer import EndTxnRequest, InitProducerIdRequest

from pipeline.replay.coordinator.transaction_state import PREPARE
from tests.broker.conftest import VERSIONS, run_lab
from tests.lab.broker import HOST, Broker
from tests.lab.clients import consume_offsets
from tests.lab.crash_losses import read_skipped_markers
from tests.lab.lab import COORDINATORS, AuditedCopy, Fault, Lab, predict_hang, wait_until
from tests.lab.raw import Raw, RawProducer, Refused, check, retry
from tests.support import harness

pytestmark = [pytest.mark.broker, pytest.mark.slow, pytest.mark.full, pytest.mark.timeout(600)]

NODES = (1, 2, 3)
AWAY = 3
"""The broker that fails. It has no coordinator, so that a decision never waits for it."""
KEPT, ALONE = "kept", "alone"
FENCED_S = 20
"""After that a killed broker leads nothing any more."""
LAST_EPOCH = 32_766
REFUSALS = r"ConcurrentTransactions|InvalidTxnState"


@pytest.fixture(
    scope="module",
    params=[
        *((VERSIONS[0], level) for level in (2, 1, 0)),
        *((version, None) for version in VERSIONS[1:]),
    ],
    ids=lambda level: f"kafka-{level[0]}-transaction.version-{level[1]}",
)
def lab(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    """Three brokers, a topic on all of them, one with a partition on each; coordinators on two."""
    version, level = request.param
    options = {"nodes": len(NODES)} | ({} if level is None else {"transaction_version": level})
    folder = tmp_path_factory.mktemp("prepared") / "lab"
    for live_lab in run_lab(version, folder, {"transaction.state.log.min.isr": 1}, **options):
        live_lab.expected = {
            live_lab.create_topic(KEPT, 1): set(),
            live_lab.create_placed_topic(ALONE, NODES): set(),
        }
        live_lab.write_traffic()
        _move_coordinators(live_lab, 1, 2)
        live_lab.wait_for_reassignments()
        live_lab.disconnect()
        yield live_lab


def _move_coordinators(lab: Lab, *nodes: int) -> None:
    """Moves all coordinators to these brokers, through the first one. The admin client might ask a paused broker."""
    moved = [(at, list(nodes)) for at in range(COORDINATORS)]
    request = AlterPartitionReassignmentsRequest[0](10_000, [("__transaction_state", moved)])

    def ask() -> None:
        answer = raw.ask(request)
        check(answer.error_code)
        for partition in answer.responses[0].partitions:
            check(partition.error_code)

    with Raw(HOST, lab.cluster.brokers[nodes[0] - 1].port) as raw:
        retry(ask)


class Prepared(NamedTuple):
    """A transaction that is decided, and cannot be completed while a leader is away.

    Attributes:
        client: It has the answer to its EndTxn.
        end: That request.
        coordinator: The broker that decided.
        other: The one that can take over.
        away: The leader that gets no marker.
    """

    client: RawProducer
    end: Any
    coordinator: Broker
    other: Broker
    away: Broker


def _start_producer(lab: Lab, name: str) -> RawProducer:
    return RawProducer(lab.routed, name, bumps=lab.cluster.bumps)


def _write(client: RawProducer) -> None:
    for topic, partition in ((KEPT, 0), *((ALONE, node - 1) for node in NODES)):
        client.add_and_produce(topic, partition)


def _build_end_request(client: RawProducer, *, commits: bool) -> Any:
    version = 5 if client.bumps else 3
    return EndTxnRequest[version](
        client.transactional_id, client.producer_id, client.epoch, commits
    )


def _prepare(
    lab: Lab, client: RawProducer, fail: Callable[[Broker], None], *, commits: bool
) -> Prepared:
    name = client.transactional_id
    _write(client)
    request = _build_end_request(client, commits=commits)
    led = lab.routed.find_coordinator(name)
    (other,) = {1, 2} - {led}
    coordinator, taking, away = (lab.cluster.brokers[node - 1] for node in (led, other, AWAY))
    fail(away)
    lab.disconnect()
    client.raw = lab.routed
    client.end(commits=commits)
    return Prepared(client, request, coordinator, taking, away)


def _check_refusals(lab: Lab, prepared: Prepared) -> None:
    """In Prepare*, the coordinator refuses a retry, the opposite outcome and a new instance."""
    name = prepared.client.transactional_id
    for request in (
        prepared.end,
        _reverse_outcome(prepared.end),
        InitProducerIdRequest[4](name, 60_000, -1, -1),
    ):
        with pytest.raises(Refused, match=REFUSALS):
            check(lab.routed.ask(request).error_code)


def _reverse_outcome(end: Any) -> Any:
    return EndTxnRequest[end.version](
        end.transactional_id, end.producer_id, end.producer_epoch, not end.committed
    )


def _take_over(lab: Lab, name: str) -> None:
    """Another process takes the id over, once the transaction is complete."""
    lab.disconnect()
    client = _start_producer(lab, name)
    _write(client)
    client.end(commits=True)
    lab.wait_for_state(name, "CompleteCommit")


@pytest.mark.parametrize("commits", [True, False])
def test_the_coordinator_moves(lab: Lab, commits: bool) -> None:
    """The leader gets the marker of the old coordinator and of the new one."""
    _move(lab, _start_producer(lab, f"moved-{commits}"), commits=commits)
    lab.check(ALONE)


def _move(lab: Lab, client: RawProducer, *, commits: bool) -> None:
    name = client.transactional_id
    prepared = _prepare(lab, client, Broker.pause, commits=commits)
    _check_refusals(lab, prepared)
    lab.take_live_copy()
    _move_coordinators(lab, prepared.other.node)
    wait_until(lambda: _is_coordinator(lab, name, prepared.other))
    lab.take_live_copy()
    prepared.away.resume()
    lab.cluster.wait()
    lab.disconnect()
    lab.wait_for_state(name, "CompleteCommit" if commits else "CompleteAbort")
    lab.take_live_copy()
    _move_coordinators(lab, 1, 2)
    lab.wait_for_reassignments()
    _take_over(lab, name)


def test_the_coordinator_is_killed(lab: Lab) -> None:
    """The one that takes over loads Prepare* and completes."""
    prepared = _prepare(lab, _start_producer(lab, "killed"), Broker.pause, commits=True)
    _check_refusals(lab, prepared)
    prepared.coordinator.kill()
    lab.disconnect()
    lab.take_live_copy()
    prepared.away.resume()
    wait_until(lambda: _is_coordinator(lab, "killed", prepared.other))
    lab.take_live_copy()
    prepared.coordinator.start()  # a partition is on it alone, and gets another marker
    lab.cluster.wait()
    lab.wait_for_state("killed", "CompleteCommit")
    lab.take_live_copy()
    _take_over(lab, "killed")
    lab.check(ALONE)


def _is_coordinator(lab: Lab, name: str, broker: Broker) -> bool:
    try:
        return lab.routed.find_coordinator(name) == broker.node
    except Refused, OSError:
        lab.disconnect()
        return False


@pytest.mark.parametrize("commits", [True, False])
def test_the_answer_is_lost(lab: Lab, commits: bool) -> None:
    """The client asks for the same end once more; under version 2 with the epoch that this very end raised."""
    name = f"lost-{commits}"
    client = _start_producer(lab, name)
    _write(client)
    end = _build_end_request(client, commits=commits)
    check(lab.routed.ask(end).error_code)
    lab.wait_for_state(name, "CompleteCommit" if commits else "CompleteAbort")
    client.end(commits=commits)
    with pytest.raises(Refused, match=REFUSALS):
        check(lab.routed.ask(_reverse_outcome(end)).error_code)
    _write(client)
    client.end(commits=True)
    if client.bumps:
        # From version 2 on, an abort without any write is a transaction too.
        client.end(commits=False)
    _take_over(lab, name)
    lab.check(ALONE)


def test_the_coordinator_moves_at_the_last_epoch(lab: Lab) -> None:
    """Prepare* has an epoch that no client ever gets, and the next transaction has another producer id."""
    client = _start_producer(lab, "last")
    begun = client.producer_id
    client.raise_epoch(LAST_EPOCH)
    _move(lab, client, commits=True)
    assert (client.producer_id != begun) == client.bumps
    lab.check(ALONE)


def test_a_partition_without_a_leader(lab: Lab) -> None:
    """Some versions skip its marker and declare the transaction complete (KAFKA-20734); others wait for it."""
    name = "skipped"
    prepared = _prepare(lab, _start_producer(lab, name), Broker.kill, commits=True)
    time.sleep(FENCED_S)
    standing = lab.copy_and_audit(is_live=True)
    prepared.away.start()
    lab.cluster.wait()
    lab.disconnect()
    lab.wait_for_state(name, "CompleteCommit")
    lost = _predict_missing_marker(standing, name)
    assert ((name, ALONE, AWAY - 1) in read_skipped_markers(lab.cluster.folder)) == bool(lost)
    hanging = [transaction for transaction in lab.ask.find_hanging() if transaction.topic == ALONE]
    assert len(hanging) == len(lost)
    expected, at_risk = set(lost), set(lost)
    for fault in hanging:
        place = (ALONE, fault.partition, fault.start_offset)
        expected.update(predict_hang(*place, "not_in_transaction"))
        at_risk.add(Fault("hanging_transaction", "lost_commit", *place))
    # Nothing follows the open records yet. Only under version 2 does their epoch name the transaction.
    assert standing.faults == (expected if lab.cluster.bumps else at_risk)
    copied = lab.check(ALONE, expected)
    if hanging:
        hang = copied.find("hanging_transaction")
        assert (hang["record_outcome"], " abort --" in hang["advice"]) == ("committed", False)
    _take_over(lab, name)
    assert lab.ask.find_hanging() == set()
    shown = consume_offsets(lab, ALONE, AWAY - 1)
    assert all(transaction.start_offset in shown for transaction in hanging)
    lab.check(ALONE, lost)


def _predict_missing_marker(copied: AuditedCopy, name: str) -> list[Fault]:
    """Returns the fault of a transaction that was declared complete, or none while it is in Prepare*."""
    steps = harness.read(copied.folder / "logs").steps
    own_steps = [step for step in steps if step["transactional_id"] == name]
    if own_steps[-1]["state"] in PREPARE:
        return []
    return [Fault("marker_audit", "missing", ALONE, AWAY - 1, own_steps[-2]["offset"])]


def test_after_a_stop(lab: Lab) -> None:
    lab.check_stopped()
