"""Transactions that the running cluster holds open, although the fetched logs do not show them."""

from dataclasses import replace

from pipeline.bronze.inputs.inventory import LogDir
from pipeline.detect import hanging_transaction
from pipeline.detect.common.rows import NO_MARKER, UNUSUAL_TXNS
from pipeline.detect.hangs import open_transactions, visited
from pipeline.model.row_limit import RowCount
from pipeline.replay.markers.visit_judgement import HIDDEN_OWNER
from pipeline.wire.sidecars.visit_file import Visit
from tests.detect.hang_cases import (
    OFFSETS,
    SEEN,
    SEEN_ACTIVE,
    SEEN_DELETED,
    SEEN_IN_DOUBT,
    SEEN_STUCK,
    TXN,
    cases,
    make_facts,
    says,
)

OTHER_TOPIC = {"settings": {"selection": {"topics": ["refunds"]}}}
OMITTED = RowCount(0, "orders", 2, [NO_MARKER], total=2, omitted=1)


def find_outlook(seen, **facts):
    (outlook,) = visited.list_unreplayed(make_facts(seen=[seen], **facts))
    return outlook


@cases(
    "seen, facts, count",
    {
        "only the cluster shows it": (SEEN, {}, 1),
        "its coordinator lists it": (SEEN_ACTIVE, {}, 0),
        "its coordinator did not answer": (SEEN_IN_DOUBT, {}, 0),
        "the logs show the same hang": (SEEN, {"txns": [TXN]}, 1),
        "the logs show another hang": (SEEN, {"txns": [TXN._replace(producer_id=8)]}, 2),
        "its row may have been left out": (SEEN, {"cuts": {UNUSUAL_TXNS: [OMITTED]}}, 0),
        "a row of another partition was left out": (
            SEEN,
            {"cuts": {UNUSUAL_TXNS: [OMITTED._replace(partition=3)]}},
            1,
        ),
        "its topic is not selected": (SEEN, OTHER_TOPIC, 0),
        "nor is one in capital letters": (replace(SEEN, topic="ORDERS"), OTHER_TOPIC, 0),
        "offsets may be those of a selected topic": (replace(SEEN, **OFFSETS), OTHER_TOPIC, 1),
    },
)
def test_how_many_hangs_are_reported(seen, facts, count):
    assert len(list(hanging_transaction.find(make_facts(seen=[seen], **facts)))) == count


@cases(
    "seen, is_owned, judgement, is_hidden",
    {
        "neither the cluster nor the log has an owner": (
            replace(SEEN, owner=None),
            False,
            "orphan_producer",
            False,
        ),
        "ListTransactions silently omits a denied id": (
            replace(SEEN, owner=None),
            True,
            "unaccounted",
            True,
        ),
        "the owner is visible": (SEEN, True, "not_in_transaction", False),
        "the coordinator did not answer": (SEEN_IN_DOUBT, True, "unaccounted", False),
    },
)
def test_the_coordinators_log_reveals_a_hidden_owner(seen, is_owned, judgement, is_hidden):
    def select(_query, producers=()):
        return [visited.OwnedProducer(7)] if is_owned and (0, 7) in producers else []

    txn = find_outlook(seen, select=select).txn
    assert (txn.judgement, txn.reason == HIDDEN_OWNER) == (judgement, is_hidden)


@cases(
    "seen, last_offset, count",
    {
        "it may reach to the high watermark": (SEEN, 899, None),
        "its first batch is not replicated yet": (replace(SEEN, high_watermark=50), 50, None),
        "retention has emptied the partition": (SEEN_DELETED, 899, 0),
    },
)
def test_the_extent_of_the_records(seen, last_offset, count):
    txn = find_outlook(seen).txn
    assert txn.is_open
    assert (txn.last_offset, txn.batch_count, txn.record_count) == (last_offset, count, count)


def test_only_a_transaction_that_is_surely_listed_has_its_owners_deadline():
    assert "22:14:20Z" in find_outlook(SEEN_ACTIVE).deadline
    assert (
        find_outlook(replace(SEEN_ACTIVE, doubt="the answers differ")).deadline
        == open_transactions.UNKNOWN_DEADLINE
    )


@cases(
    "seen, release, step",
    {
        "a proven hang": (SEEN, None, None),
        "an active transaction": (SEEN_ACTIVE, None, None),
        "no answer": (SEEN_IN_DOUBT, None, open_transactions.FETCH_AGAIN),
        "the last epoch": (SEEN_STUCK, None, open_transactions.STEPS_FOR_LISTED["last_epoch"]),
        "the release has the defect": (SEEN_STUCK, "4.2.2", None),
        "the release has the fix": (SEEN_STUCK, "4.3.0", open_transactions.AWAIT_TIMEOUT),
    },
)
def test_the_doubt_about_a_visited_transaction(seen, release, step):
    doubts = list(
        visited.list_visit_doubts(make_facts(seen=[seen], settings={"kafka_version": release}))
    )
    assert len(doubts) == (1 if step else 0)
    assert all(says(doubt, step) for doubt in doubts)


def test_a_leader_that_did_not_answer_is_a_doubt():
    log_dir = LogDir("logs", visit=Visit("cluster", doubts=("LEADER_NOT_AVAILABLE",)))
    facts = make_facts(plan=replace(make_facts().plan, log_dirs=(log_dir,)))
    assert list(map(str, visited.list_visit_doubts(facts))) == ["LEADER_NOT_AVAILABLE"]
