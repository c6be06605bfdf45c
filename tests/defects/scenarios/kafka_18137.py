"""A broker that resigns while it loads keeps an empty state, and answers from it when it is elected again.

So a new instance gets a new producer id, and nobody aborts the transaction of the old one.
"""

import time

from schemas.codes import TXN_TOPIC
from tests.defects.leaders import (
    PATIENT_REPLICAS,
    assign_replicas,
    elect_first_replica,
    move_leader,
)
from tests.defects.scenario import Expected, Scenario
from tests.defects.transfers import DEBITS, OK, Bank, expect_pinned, has_withheld, locate_block

PACKAGE = "kafka.coordinator.transaction"


def steps(run):
    load = run.add_delay(f"{PACKAGE}.TransactionStateManager", "loadTransactionMetadata")
    election = run.add_delay(f"{PACKAGE}.TransactionCoordinator", "onElection")
    bank = Bank(run, nodes=2, settings=PATIENT_REPLICAS)
    move_leader(bank.lab, TXN_TOPIC, [1, 2])
    payer = bank.start_producer("payer")
    payer.transfer(3)
    payer.begin(DEBITS)
    with load.holding():
        move_leader(bank.lab, TXN_TOPIC, [2, 1])
        move_leader(bank.lab, TXN_TOPIC, [1, 2])
        assign_replicas(bank.lab, TXN_TOPIC, [2, 1])
    bank.lab.wait_for_state("payer", "Ongoing")
    successor = bank.create_producer("successor", transactional_id="payer")
    with election.holding():
        elect_first_replica(bank.lab, TXN_TOPIC)
        successor.start_call("init")
        time.sleep(8)  # A fixed broker refuses the request, so there is no event to wait for.
    assert successor.finish_call() == OK
    successor.transfer(3)
    bank.wait_out_grace()
    return bank.finish()


def expect(truth):
    return [
        Expected(
            "coordinator_state/forgotten_producer_id",
            {"transactional_id": "payer"},
            advice="KAFKA-18137",
        ),
        Expected(
            "hanging_transaction/epoch_mismatch",
            locate_block(truth, DEBITS) | {"record_outcome": "not_committed"},
        ),
        expect_pinned(truth),
    ]


SCENARIO = Scenario("3.9.1", "4.0.1", steps, has_withheld, expect)
