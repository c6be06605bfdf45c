"""A coordinator sends markers for a commit that is not replicated. Its successor lacks the commit, and aborts."""

from schemas.codes import TXN_TOPIC
from tests.defects.leaders import PATIENT_REPLICAS, hold_follower, measure_log, move_leader
from tests.defects.scenario import Expected, Scenario
from tests.defects.transfers import CREDITS, DEBITS, OK, Bank
from tests.lab.lab import wait_until
from tests.lab.proxy import Api


def steps(run):
    bank = Bank(run, nodes=3, settings=PATIENT_REPLICAS)
    lab = bank.lab
    move_leader(lab, TXN_TOPIC, [2, 3, 1])
    lab.ask.configure_topic(TXN_TOPIC, min_insync_replicas="2")
    payer = bank.start_producer("payer", max_block_ms=20_000, request_timeout_ms=120_000)
    payer.transfer(3)
    payer.begin(DEBITS, CREDITS)
    debit = payer.records[-2]
    hold_follower(bank.proxy, 1).wait()
    size_before = measure_log(lab, TXN_TOPIC, 3)

    def change_coordinator_twice():
        wait_until(lambda: measure_log(lab, TXN_TOPIC, 3) > size_before)
        bank.proxy.hold(Api.END_TXN)  # The client's retry never arrives, as if it had crashed.
        bank.proxy.hold(Api.WRITE_TXN_MARKERS, CREDITS)
        hold_follower(bank.proxy, 1)
        move_leader(lab, TXN_TOPIC, [3, 2, 1])
        wait_until(lambda: lab.ask.fetch_ends(DEBITS, 0).read_committed > debit["offset"])
        move_leader(lab, TXN_TOPIC, [1, 2, 3])

    payer.end("commit", meanwhile=change_coordinator_twice)
    successor = bank.create_producer("successor", transactional_id="payer")
    successor.call("init")
    successor.transfer(3)
    return bank.finish()


def list_unconfirmed(truth):
    return [record for record in truth["records"] if record["commit"] != OK]


def is_torn(truth):
    return {record["times_received"] for record in list_unconfirmed(truth)} == {0, 1}


def expect(truth):
    exposed = [
        (record["topic"], 0, record["offset"])
        for record in list_unconfirmed(truth)
        if record["times_received"]
    ]
    return [
        Expected("marker_audit/torn", {"transactional_id": "payer"}, exposed, advice="KAFKA-21349")
    ]


SCENARIO = Scenario("4.3.1", None, steps, is_torn, expect)
