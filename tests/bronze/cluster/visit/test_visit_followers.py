"""A transaction that only an in-sync follower holds open is named, and a follower that merely lags is not."""

from dataclasses import replace
from itertools import count

import pytest

from pipeline.bronze.cluster.connection import Address
from pipeline.bronze.cluster.messages import (
    EARLIEST,
    ActiveProducer,
    EpochOffset,
    Metadata,
    Refusal,
)
from pipeline.bronze.cluster.visit import cluster as visit
from pipeline.bronze.cluster.visit.followers import LAGS
from pipeline.bronze.coverage.fetches.visits import list_unanswered
from pipeline.bronze.ingest.redaction import redact_visit
from pipeline.replay.pseudonyms import Pseudonyms
from pipeline.wire.sidecars.visit_file import FollowerTransaction, read_visit
from tests.bronze.cluster.visit.test_visit_races import (
    COMPLETE,
    LOG,
    ONGOING,
    ORDERS,
    ScriptedClient,
)

OPEN = ActiveProducer(7, 0, 10, 1000, 0)
END = 30
REBUILD, COMPARE = "kafka-reassign-partitions.sh", "--all-replicas"
NOT_LEADER = Refusal("NOT_LEADER_FOR_PARTITION", True)


class ReplicatedClient(ScriptedClient):
    """Broker 1 leads, and broker 2 follows. The n-th answer of the follower is `on_follower(n)`."""

    def __init__(
        self, on_follower=lambda _: [OPEN], on_leader=(), start=20, lag=0, growth=0, isr=(1, 2), owner=COMPLETE
    ):  # fmt: skip
        super().__init__(owner)
        self.on_follower, self.on_leader, self.isr = on_follower, list(on_leader), isr
        self.start, self.lag, self.growth, self.end = start, lag, growth, END
        self.follower_looks = count()

    def read_metadata(self, topics=None):
        orders = ORDERS._replace(replicas=(1, 2), in_sync_replicas=self.isr)
        brokers = dict.fromkeys((1, 2), Address("kafka", 9092))
        return Metadata("id", brokers, {ORDERS.key: orders, LOG.key: LOG}, {})

    def describe_producers(self, broker, partitions):
        if broker == 1:
            return {ORDERS.key: self.on_leader}
        return {ORDERS.key: self.on_follower(next(self.follower_looks))}

    def list_offsets(self, broker, partitions, timestamp_ms, any_replica=False):
        if broker == 2:
            answer = EpochOffset(self.end - self.lag, 0) if any_replica else NOT_LEADER
        elif timestamp_ms == EARLIEST:
            answer = EpochOffset(self.start, 0)
        else:
            self.end += self.growth
            answer = EpochOffset(self.end, 0)
        return {partition.key: answer for partition in partitions}


@pytest.fixture(autouse=True)
def _skip_pauses(monkeypatch):
    monkeypatch.setattr(visit, "PAUSES_S", [0] * len(visit.PAUSES_S))


@pytest.mark.parametrize("script", [{}, {"lag": 5, "growth": 100}], ids=["idle", "busy"])
def test_a_hang_on_a_follower_is_named(script):
    result = visit.visit_cluster(ReplicatedClient(**script))
    assert result.follower_transactions == (
        FollowerTransaction("orders", 0, 10, 7, "app", 2, True),
    )
    (doubt,) = result.doubts
    assert all(name in doubt for name in ("orders-0@10", "broker 2", "producer 7", " app"))
    assert REBUILD in doubt
    assert (result.open_transactions, result.examined) == ((), {"orders": {0: 0}})
    assert read_visit(result.encode()) == result


def test_a_replica_that_may_hold_other_records_is_kept():
    (doubt,) = visit.visit_cluster(ReplicatedClient(start=0)).doubts
    assert COMPARE in doubt
    assert REBUILD not in doubt


@pytest.mark.parametrize(
    "script",
    [
        pytest.param({"on_follower": lambda look: [OPEN] * (look < 1)}, id="ends meanwhile"),
        pytest.param({"on_follower": lambda look: [OPEN] * (look < 5), "lag": 1}, id="late marker"),
        pytest.param({"start": 0, "lag": 1}, id="stays behind the marker"),
        pytest.param({"on_follower": lambda look: [OPEN] * (look < 8), "start": 0}, id="truncates late"),
        pytest.param({"on_follower": lambda look: [OPEN._replace(first_offset=look // 2)], "lag": 1}, id="busy"),
        pytest.param({"owner": ONGOING}, id="a marker will come"),
        pytest.param({"on_leader": [OPEN._replace(first_offset=25)]}, id="the leader holds its rest"),
        pytest.param({"on_follower": lambda look: [] if look else NOT_LEADER}, id="moving"),
    ],
)  # fmt: skip
def test_no_false_alarm(script):
    result = visit.visit_cluster(ReplicatedClient(**script))
    assert (result.follower_transactions, result.doubts, result.notes) == ((), (), ())


@pytest.mark.parametrize(
    ("script", "cause"),
    [
        ({"lag": 1}, LAGS.cause),
        ({"on_follower": lambda _: Refusal("KAFKA_STORAGE_ERROR", True)}, "KAFKA_STORAGE_ERROR"),
        ({"on_follower": lambda look: NOT_LEADER if look else [OPEN]}, NOT_LEADER.name),
    ],
)
def test_a_follower_that_cannot_be_checked_is_not_clean(script, cause):
    result = visit.visit_cluster(ReplicatedClient(**script))
    (doubt,) = result.list_doubts()
    assert doubt.partitions == (ORDERS.key,)
    assert "broker 2" in doubt.message
    assert cause in doubt.message
    assert result.follower_transactions == ()


def test_a_hang_on_a_replica_outside_the_isr_is_counted_as_not_checked():
    result = visit.visit_cluster(ReplicatedClient(isr=(1,)))
    assert (result.follower_transactions, result.doubts) == ((), ())
    (note,) = result.notes
    assert "1 replica" in note
    assert "broker 2" in note


def test_a_service_whose_followers_never_answer_gets_a_note():
    result = visit.visit_cluster(ReplicatedClient(on_follower=lambda _: NOT_LEADER))
    assert result.doubts == ()
    assert len(result.notes) == 1


def test_a_follower_without_open_transactions_costs_one_request():
    client = ReplicatedClient(on_follower=lambda _: [])
    visit.visit_cluster(client)
    assert next(client.follower_looks) == 1


def test_redaction_keeps_the_advice():
    client = ReplicatedClient(owner=COMPLETE._replace(transactional_id="payments"))
    names = Pseudonyms(b"k" * 16, None, [])
    redacted = redact_visit(visit.visit_cluster(client), names)
    (doubt,) = redacted.doubts
    assert f"{names.topic('orders')}-0@10" in doubt
    assert REBUILD in doubt
    assert "payments" not in repr(redacted)


def test_a_stored_doubt_keeps_its_partitions_in_other_words():
    result = visit.visit_cluster(ReplicatedClient())
    (doubt,) = result.list_doubts()
    stored = read_visit(result.with_doubts([replace(doubt, message="reworded")]).encode())
    assert [doubt.partitions for doubt in list_unanswered(stored)] == [{("orders", 0)}]
    assert len(redact_visit(stored, Pseudonyms(b"k" * 16, None, [])).doubts) == 1
    earlier = replace(result, typed_doubts=())
    assert [doubt.partitions for doubt in list_unanswered(earlier)] == [{("orders", 0)}]
