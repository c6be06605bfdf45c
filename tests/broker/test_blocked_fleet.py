"""`blocked` on three brokers: every planted hang, and no alarm under load, leader changes and dying brokers."""

import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress

import pytest
from kafka import KafkaAdminClient
from kafka.errors import ElectionNotNeededError

from pipeline.bronze.cluster.client import Client
from pipeline.bronze.cluster.connection import load_connection
from pipeline.bronze.cluster.visit.cluster import visit_cluster
from pipeline.replay.markers.labels import TxnJudgement
from pipeline.replay.markers.visit_judgement import judge_visited
from pipeline.wire.log_dir import partition_for
from schemas.codes import TXN_TOPIC
from tests.broker.conftest import VERSIONS, run_lab
from tests.lab import workload
from tests.lab.blocked import ask_blocked, run_blocked, select_hangs
from tests.lab.fetching import run_fetch
from tests.lab.fleet import run_fleet
from tests.lab.lab import COORDINATORS, wait_until
from tests.lab.raw import RawProducer
from tests.support import harness
from tests.support.counts import choose_count

pytestmark = [pytest.mark.broker, pytest.mark.slow, pytest.mark.full]
LEADER_CHANGES = choose_count(usual=4, large=8)


def _list_outcomes(findings):
    return {place: hang["record_outcome"] for place, hang in select_hangs(findings).items()}


@pytest.mark.parametrize("version", VERSIONS)
def test_one_visit_finds_every_hang(version, tmp_path):
    with run_fleet(version, tmp_path / "fleet") as fleet:
        options = ("--bootstrap-server", fleet.cluster.bootstrap)
        answer = ask_blocked(*options)
        planted = {hang.place for hang in fleet.hangs.values()}
        assert (select_hangs(answer["findings"]).keys(), len(planted)) == (planted, 15)
        assert answer["could_not_judge"] == []
        legal = {
            (txn["topic"], txn["partition"], txn["first_offset"])
            for txn in answer["open_transactions"]
            if txn["judgement"] == "open" and txn["deadline_ms"]
        }
        assert legal >= {twin.place for twin in fleet.legal.values()}
        groups = {row["group_id"]: row["severity"] for row in answer["findings"] if row["group_id"]}
        assert groups == {"billing": "critical", "ledger": "info"}
        assert ask_blocked(*options, "--topics", "legal-*")["verdict"] == "passed"
        consumed = ask_blocked(*options, "--topics", "archive")["findings"]
        assert list(select_hangs(consumed)) == [fleet.hangs["offsets"].place]
        run_fetch(tmp_path / "copy", *options)
        alarms = [row for row in answer["findings"] if row["severity"] != "info"]
        print(run_blocked(*options).out)
        print(screen := run_blocked(*options, "--read-markers").out)
        with_markers = ask_blocked(*options, "--read-markers")["findings"]
    assert screen.count(f"{options[1]} abort --topic") == 15
    audited = harness.find(tmp_path / "copy")
    assert select_hangs(audited).keys() == planted
    assert _list_outcomes(with_markers) == _list_outcomes(audited)
    assert set(_list_outcomes(audited).values()) == {"not_committed"}
    ids = {row["finding_id"] for row in audited}
    # The id of a pin holds the transactional id, and only the log knows one that has expired.
    others = {(row["code"], row["topic"]) for row in alarms if row["finding_id"] not in ids}
    assert others <= {("lso_pinned", "expired")}


@pytest.fixture(params=VERSIONS)
def lab(request, tmp_path):
    settings = {"auto.leader.rebalance.enable": "false", "transaction.state.log.min.isr": 1}
    yield from run_lab(request.param, tmp_path / "lab", settings, nodes=3)


def _read_partitions(lab):
    with Client(load_connection(lab.cluster.bootstrap)) as client:
        return client.read_metadata().partitions


def _change_leaders(lab):
    with closing(KafkaAdminClient(bootstrap_servers=lab.cluster.bootstrap)) as admin:
        for _ in range(LEADER_CHANGES):
            time.sleep(4)
            logs = _read_partitions(lab).values()
            lab.ask.reassign({log.key: [*log.replicas[1:], log.replicas[0]] for log in logs})
            with suppress(ElectionNotNeededError):
                admin.elect_leaders(0)


def _judge_until(lab, is_over):
    """Visits without the cost of a command line, to meet more races."""
    judgements = Counter()
    with Client(load_connection(lab.cluster.bootstrap)) as client:
        while not is_over():
            seen = visit_cluster(client).open_transactions
            judgements.update(judge_visited(txn, 0).judgement for txn in seen)
    return judgements


def test_no_alarm_under_load_leader_changes_and_a_dying_coordinator(lab):
    for topic in workload.TOPICS:
        lab.create_topic(topic, workload.PARTITIONS)
    lab.create_placed_topic("patient", [1])
    RawProducer(lab.routed, "patient", timeout_ms=900_000).add_and_produce("patient", 0)
    counts = Counter()

    def visit(*options):
        answer = ask_blocked("--bootstrap-server", lab.cluster.bootstrap, *options)
        assert [row for row in answer["findings"] if row["severity"] != "info"] == []
        counts.update({answer["verdict"]: 1, "sightings": len(answer["open_transactions"])})
        return answer

    workers = workload.make_workers(lab.cluster, seed=1)
    for worker in workers:
        worker.start()
    try:
        with ThreadPoolExecutor(2) as pool:
            changes = pool.submit(_change_leaders, lab)
            judgements = pool.submit(_judge_until, lab, changes.done)
            while not changes.done():
                visit()
            changes.result()
    finally:
        workload.finish(workers)
    assert judgements.result().keys() <= {"open", TxnJudgement.UNACCOUNTED}
    print(counts, judgements.result(), sum((worker.counts for worker in workers), Counter()))
    assert counts["sightings"] > counts["passed"] > 5 * counts["unknown"]
    coordinator = TXN_TOPIC, partition_for("patient", COORDINATORS)
    assert _read_partitions(lab)[coordinator].leader_epoch >= LEADER_CHANGES / 2

    lab.ask.reassign({coordinator: [3]})
    wait_until(lambda: _read_partitions(lab)[coordinator].replicas == (3,))
    lab.cluster.brokers[2].kill()
    assert visit("--topics", "patient")["verdict"] == "unknown"
    wait_until(lambda: _read_partitions(lab)[coordinator].leader is None)
    assert "__transaction_state" in visit("--topics", "patient")["could_not_judge"][0]
    lab.start()
    wait_until(lambda: visit("--topics", "patient")["verdict"] == "passed")
    lab.cluster.brokers[2].pause()
    assert visit("--topics", "patient")["verdict"] == "unknown"
