"""A broker counts the first of two markers twice, and answers without the second, whose transaction never completes."""

import time

from tests.defects.scenario import Expected, Scenario
from tests.defects.transfers import CREDITS, DEBITS, OK, Bank

NEW_GROUP_COORDINATOR = {"group.coordinator.rebalance.protocols": "classic,consumer"}


def steps(run):
    sending = run.add_delay(
        "kafka.coordinator.transaction.TransactionMarkerChannelManager", "generateRequests"
    )
    appending = run.add_delay(
        "kafka.server.ReplicaManager",
        "appendRecords",
        condition='Thread.currentThread().getName().contains("request-handler")',
    )
    bank = Bank(run, settings=NEW_GROUP_COORDINATOR)
    payer = bank.start_producer("payer")
    payer.transfer(3)
    reader = bank.start_producer("reader")
    reader.begin()
    reader.call("offset", DEBITS, 1)
    payer.begin(DEBITS, CREDITS)
    with sending.holding():  # The markers of both transactions go into one request.
        assert reader.end("commit") == OK
        assert payer.end("commit") == OK
        time.sleep(1)  # The coordinator queues a marker after it has answered.
        appending.switch_on()
    appending.wait_for_threads()
    time.sleep(3)  # The group coordinator writes the reader's marker.
    appending.switch_off()
    bank.wait_out_grace(more_s=30)  # The audit allows a minute for the completion.
    successor = bank.create_producer("successor", transactional_id="payer", max_block_ms=10_000)
    return bank.finish(state=bank.lab.ask.fetch_state("payer"), restart=successor.attempt("init"))


def is_stuck(truth):
    return truth["state"] == "PrepareCommit" and truth["restart"] != OK


def expect(truth):
    columns = {"transactional_id": "payer"}
    return [Expected("coordinator_state/prepare_with_all_markers", columns, advice="KAFKA-17877")]


SCENARIO = Scenario("3.9.1", "4.0.0", steps, is_stuck, expect)
