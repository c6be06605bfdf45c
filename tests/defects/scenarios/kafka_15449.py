"""A TxnOffsetCommit arrives after its retry was committed. It hangs, and the group cannot start."""

from schemas.codes import OFFSETS_TOPIC
from tests.defects.scenario import Expected, Scenario
from tests.defects.transfers import DEBITS, OK, Bank
from tests.lab.proxy import Api


def steps(run):
    bank = Bank(run)
    bank.start_producer("payer").transfer(3)
    biller = bank.start_producer("biller")
    bank.lab.create_topic("bills", 1)
    for offset in (1, 3):
        biller.begin("bills")
        biller.call("offset", DEBITS, offset)
        assert biller.end("commit") == OK
    biller.begin("bills")
    late_commit = bank.proxy.hold(Api.TXN_OFFSET_COMMIT)
    biller.start_call("offset", DEBITS, 5)
    late_commit.disconnect()
    assert biller.finish_call() == OK
    assert biller.end("commit") == OK
    bank.lab.wait_for_state("biller", "CompleteCommit")
    late_commit.deliver()
    bank.wait_out_grace()
    return bank.finish(
        position=biller.attempt("position", DEBITS),
        stable_offset=bank.lab.ask.fetch_ends(OFFSETS_TOPIC, 0).read_committed,
    )


def cannot_start(truth):
    return truth["position"] != "5"


def expect(truth):
    block = {"topic": OFFSETS_TOPIC, "first_offset": truth["stable_offset"]}
    return [
        Expected("hanging_transaction/not_in_transaction", block),
        Expected("lso_pinned/pinned", block),
        Expected("write_outside_transaction/after_completion", block),
        Expected("committed_offset/blocked", {"group_id": "biller", "topic": DEBITS}),
    ]


SCENARIO = Scenario("3.6.2", "3.7.0", steps, cannot_start, expect)
