"""A commit at the last epoch gives the client a new producer id. The coordinator crashes, and forgets that id.

The debits lie on a second broker. If they had no leader during the restart, the control could run into KAFKA-20734.
"""

from tests.defects.scenario import Expected, Scenario
from tests.defects.transfers import CREDITS, DEBITS, LAST_USABLE_EPOCH, OK, Bank
from tests.lab.lab import wait_until
from tests.lab.proxy import Api


def is_stable(lab, topic):
    ends = lab.ask.fetch_ends(topic, 0)
    return ends.read_committed == ends.read_uncommitted


def steps(run):
    bank = Bank(run, nodes=2)
    bank.age_id("payer", LAST_USABLE_EPOCH - 3)
    payer = bank.start_producer("payer")
    payer.transfer(3)
    bank.lab.wait_for_state("payer", "CompleteCommit")
    markers = bank.proxy.hold(Api.WRITE_TXN_MARKERS, DEBITS)
    payer.transfer()
    markers.wait()
    wait_until(lambda: is_stable(bank.lab, CREDITS))
    bank.lab.disconnect()
    bank.lab.cluster.brokers[0].kill()
    bank.lab.start()
    bank.lab.wait_for_state("payer", "CompleteCommit")
    payer.begin(DEBITS)
    next_commit = payer.end("commit")
    successor = bank.create_producer("successor", transactional_id="payer")
    restart = successor.attempt("init")
    if restart == OK:
        successor.transfer(3)
    return bank.finish(next_commit=next_commit, restart=restart)


def expect(truth):
    columns = {"transactional_id": "payer", "severity": "minor"}
    return [Expected("coordinator_state/forgotten_producer_id", columns, advice="KAFKA-20310")]


SCENARIO = Scenario(
    "4.2.1",
    "4.3.1",
    steps,
    lambda truth: truth["next_commit"] != OK,
    expect,
    side_effects=["slow_transaction/slow_markers"],  # The proxy holds a marker back.
)
