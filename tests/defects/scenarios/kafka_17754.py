"""An EndTxn arrives after its retry, and aborts the first half of the next transaction."""

from tests.defects.scenario import Expected, Scenario
from tests.defects.transfers import CREDITS, DEBITS, OK, Bank, has_withheld, list_withheld
from tests.lab.proxy import Api


def steps(run):
    bank = Bank(run)
    payer = bank.start_producer("payer")
    payer.transfer(20)
    payer.begin(DEBITS, CREDITS)
    late_abort = bank.proxy.hold(Api.END_TXN)
    assert payer.end("abort", meanwhile=late_abort.disconnect) == OK
    payer.begin(DEBITS)
    late_abort.deliver()
    payer.write(CREDITS)
    assert payer.end("commit") == OK
    payer.transfer(5)
    return bank.finish()


def expect(truth):
    return [Expected("marker_audit/split", {"transactional_id": "payer"}, list_withheld(truth))]


SCENARIO = Scenario("3.9.1", "4.0.0", steps, has_withheld, expect)
