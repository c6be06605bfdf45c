"""A WriteTxnMarkers arrives after its retry, and aborts the first half of the next transaction."""

from tests.defects.scenario import Expected, Scenario
from tests.defects.transfers import CREDITS, DEBITS, OK, Bank, has_withheld, list_withheld
from tests.lab.proxy import Api


def steps(run):
    bank = Bank(run, nodes=2)
    payer = bank.start_producer("payer")
    payer.transfer(3)
    payer.begin(DEBITS, CREDITS)
    late_marker = bank.proxy.hold(Api.WRITE_TXN_MARKERS, DEBITS)
    assert payer.end("abort", meanwhile=late_marker.disconnect) == OK
    payer.begin(DEBITS)
    late_marker.deliver()
    payer.write(CREDITS)
    assert payer.end("commit") == OK
    payer.transfer(3)
    return bank.finish()


def expect(truth):
    return [Expected("marker_audit/torn", {"transactional_id": "payer"}, list_withheld(truth))]


SCENARIO = Scenario("4.1.0", "4.2.0", steps, has_withheld, expect)
