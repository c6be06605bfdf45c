"""What changes between two requests of a visit never looks like a hang. Real brokers cannot be stopped there."""

from itertools import count

import pytest

from pipeline.bronze.cluster.connection import Address, Connection
from pipeline.bronze.cluster.messages import (
    ActiveProducer,
    EpochOffset,
    Metadata,
    PartitionInfo,
    Refusal,
    Transaction,
    Unreachable,
)
from pipeline.bronze.cluster.visit import cluster as visit
from pipeline.replay.markers.labels import TxnJudgement
from pipeline.replay.markers.visit_judgement import judge_visited
from schemas.codes import TXN_TOPIC

ORDERS = PartitionInfo("orders", 0, None, 1, 0, (1,), (1,))
UNACCOUNTED = TxnJudgement.UNACCOUNTED
LOG = PartitionInfo(TXN_TOPIC, 0, None, 1, 0, (1, 2), (1, 2))
COMPLETE = Transaction("app", 7, 0, "CompleteCommit", 1000, 60_000, ())
ONGOING = COMPLETE._replace(state="Ongoing", partitions=(ORDERS.key,))


class ScriptedClient:
    """Two brokers. The first leads and coordinates, and holds a transaction open unless a test changes that."""

    connection = Connection(())

    def __init__(self, owner=COMPLETE, log=LOG, ends_after=1000, **methods):
        self.owner, self.log, self.ends_after, self.looks = owner, log, ends_after, count()
        vars(self).update(methods)

    def read_metadata(self, topics=None):
        brokers = dict.fromkeys((1, 2), Address("kafka", 9092))
        return Metadata("id", brokers, {ORDERS.key: ORDERS, LOG.key: self.log}, {})

    def read_features(self):
        return {}

    def list_groups(self, broker):
        return []

    def list_acl_patterns(self, resource):
        return []

    def list_offsets(self, broker, partitions, timestamp_ms, any_replica=False):
        return {partition.key: EpochOffset(0, 0) for partition in partitions}

    def describe_producers(self, broker, partitions):
        first_offset = 10 if next(self.looks) < self.ends_after else 20
        return {ORDERS.key: [ActiveProducer(7, 0, first_offset, 1000, 0)]}

    def list_transactions(self, broker, producer_ids):
        return ["app"] if self.owner and broker == 1 else []

    def describe_transactions(self, broker, ids):
        refusal = Refusal("TRANSACTIONAL_ID_NOT_FOUND" if broker == 1 else "NOT_COORDINATOR", False)
        return {name: self.owner if name == "app" else refusal for name in ids}


def _fail(*_, **__):
    raise Unreachable("it is down")


def _refuse(name):
    return lambda broker, ids: dict.fromkeys(ids, Refusal(name, True))


@pytest.fixture(autouse=True)
def _skip_pauses(monkeypatch):
    monkeypatch.setattr(visit, "PAUSES_S", [0] * len(visit.PAUSES_S))


@pytest.mark.parametrize(
    ("script", "judgements"),
    [
        ({}, ["not_in_transaction"]),
        ({"owner": None}, ["orphan_producer"]),
        ({"owner": ONGOING}, ["open"]),
        ({"ends_after": 1}, []),
        ({"ends_after": 3}, []),
        ({"log": LOG._replace(leader=2)}, [UNACCOUNTED]),
        ({"list_transactions": lambda *_, **__: ["app"]}, [UNACCOUNTED]),
        ({"list_transactions": _fail}, [UNACCOUNTED]),
        ({"list_transactions": lambda *_, **__: Refusal("COORDINATOR_LOAD_IN_PROGRESS", True)}, [UNACCOUNTED]),
        ({"owner": None, "describe_transactions": _refuse("NOT_COORDINATOR")}, [UNACCOUNTED]),
        ({"owner": None, "describe_transactions": _refuse("TRANSACTIONAL_ID_NOT_FOUND")}, [UNACCOUNTED]),
        ({"owner": ONGOING._replace(state="PrepareCommit")}, [UNACCOUNTED]),
        ({"owner": ONGOING._replace(state="PrepareCommit"), "ends_after": 7}, []),
        ({"owner": ONGOING._replace(producer_epoch=1)}, ["epoch_mismatch"]),
        ({"owner": ONGOING._replace(producer_epoch=1), "ends_after": 9}, []),
        ({"owner": ONGOING._replace(producer_epoch=1), "log": LOG._replace(in_sync_replicas=(1,))}, [UNACCOUNTED]),
    ],
)  # fmt: skip
def test_only_steady_answers_prove_a_hang(script, judgements):
    seen = visit.visit_cluster(ScriptedClient(**script)).open_transactions
    assert [judge_visited(txn, 0).judgement for txn in seen] == judgements


def test_the_answer_of_a_former_leader_does_not_count():
    fenced = {ORDERS.key: Refusal("FENCED_LEADER_EPOCH", True)}
    result = visit.visit_cluster(ScriptedClient(list_offsets=lambda *_, **__: fenced))
    assert (result.open_transactions, result.examined) == ((), {})
    (doubt,) = result.list_doubts()
    assert doubt.partitions == (ORDERS.key,)
    assert "FENCED_LEADER_EPOCH" in doubt.message
