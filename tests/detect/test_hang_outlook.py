"""What can become of an open transaction, and which step decides whether it hangs."""

from dataclasses import replace

import pytest

from pipeline.detect.common.rows import ONGOING_TRANSACTIONS, OngoingTransaction
from pipeline.detect.hangs import open_transactions as rules
from pipeline.model.advice import Advice
from pipeline.model.assumptions import Assumption
from pipeline.replay.application import IdentifiedApplication
from pipeline.replay.log_coverage import EarlierEnd
from tests.detect.hang_cases import (
    ACTIVE,
    COORDINATOR,
    FINDING,
    LOG,
    NO_OUTCOME,
    OFFSETS,
    PAST_DEADLINE,
    SEEN,
    SEEN_ACTIVE,
    SEEN_IN_DOUBT,
    SEEN_STUCK,
    START_MS,
    STUCK,
    TXN,
    UNACCOUNTED,
    cases,
    make_facts,
    says,
    select_said,
)

BROKEN = UNACCOUNTED | {"reason_code": "broken_log"}
OVERDUE = UNACCOUNTED | {"reason_code": "overdue"}
FLINK = {"transactional_id": "sink-0-12"}
ONGOING = OngoingTransaction(
    copy=0,
    coordinator_partition=0,
    transactional_id="payer",
    first_step_offset=10,
    producer_id=7,
    txn_timeout_ms=120_000,
    start_ms=START_MS,
    ongoing_ms=START_MS,
    ongoing_leader_epoch=0,
)
LATE_MS = START_MS + 31_000
"""By default, a marker gets 30 seconds, and two clocks may differ by one more."""
SECOND_LOG = LOG._replace(earlier=EarlierEnd(51, START_MS), copied_ms=LATE_MS)
SEEN_TWICE = {"log": SECOND_LOG, "coordinator": COORDINATOR._replace(copied_ms=LATE_MS)}
TIMED_COPY = f"{rules.SECOND_COPY} with --copy-started"


def find_outlook(changes, **facts):
    (outlook,) = rules.list_outlooks(make_facts(**facts), [TXN._replace(**changes)])
    return outlook


@cases(
    "changes, facts, step",
    {
        "a proven hang needs no step": ({}, {}, ""),
        "one copy may have caught a transaction in progress": (UNACCOUNTED, {}, rules.SECOND_COPY),
        "the cluster answered": (UNACCOUNTED, {"seen": [SEEN]}, rules.SECOND_COPY),
        "the cluster did not answer": (
            UNACCOUNTED,
            {"seen": [SEEN_IN_DOUBT]},
            f"{rules.FETCH_AGAIN}: {SEEN_IN_DOUBT.doubt}",
        ),
        "the same login would never see the owner": (
            UNACCOUNTED | {"reason_code": "old_without_owner"},
            {"seen": [SEEN_IN_DOUBT]},
            rules.STEPS_FOR_LISTED["old_without_owner"],
        ),
        "our own clock may be wrong": (OVERDUE, {}, rules.STEPS_FOR_LISTED["overdue"]),
        "no release explains a late timeout": (
            OVERDUE,
            {"settings": {"kafka_version": "4.1.0"}},
            rules.STEPS_FOR_LISTED["overdue"],
        ),
        "the release decides at the last epoch": (STUCK, {}, rules.STEPS_FOR_LISTED["last_epoch"]),
        "a missing segment may hold the marker": (BROKEN, {}, rules.COPY_WHOLE_PARTITION),
        "the coordinator's log is missing": (
            UNACCOUNTED,
            {"coordinator": COORDINATOR._replace(is_read=False)},
            rules.COPY_COORDINATORS,
        ),
        "one of its segments is missing": (
            UNACCOUNTED,
            {"coordinator": COORDINATOR._replace(lacks_segment=True)},
            rules.COPY_COORDINATORS,
        ),
        "its replica may lag": (
            UNACCOUNTED,
            {"coordinator": COORDINATOR._replace(is_current=False)},
            rules.ALL_BROKERS,
        ),
        "the partition's replica may lag": (
            UNACCOUNTED,
            {"log": LOG._replace(is_current=False)},
            rules.ALL_BROKERS,
        ),
        "if replicas disagree, the leader decides": (
            UNACCOUNTED | {"reason_code": "disputed"},
            {},
            rules.ASK_CLUSTER,
        ),
    },
)
def test_the_step_that_decides(changes, facts, step):
    assert find_outlook(changes, **facts).step == step


@cases(
    "facts, step",
    {
        "a third copy would show nothing new": (SEEN_TWICE, rules.ASK_CLUSTER),
        "the first copy ended just before the batch": (
            SEEN_TWICE | {"log": SECOND_LOG._replace(earlier=EarlierEnd(50, START_MS))},
            TIMED_COPY,
        ),
        "the first copy ended long before it": (
            SEEN_TWICE | {"log": SECOND_LOG._replace(earlier=EarlierEnd(9, START_MS))},
            TIMED_COPY,
        ),
        "the partition was copied again too soon": (
            SEEN_TWICE | {"log": SECOND_LOG._replace(copied_ms=LATE_MS - 1)},
            TIMED_COPY,
        ),
        "the coordinator was copied again too soon": (
            SEEN_TWICE | {"coordinator": COORDINATOR._replace(copied_ms=LATE_MS - 1)},
            TIMED_COPY,
        ),
        "the only copy seems late enough": (
            {"log": LOG._replace(seen_ms=LATE_MS)},
            rules.GIVE_COPY_TIME,
        ),
        "it seems too early": ({"log": LOG._replace(seen_ms=LATE_MS - 1)}, rules.SECOND_COPY),
        "its time was already given": (
            {"log": LOG._replace(seen_ms=LATE_MS), "settings": {"copy_started_ms": LATE_MS}},
            rules.SECOND_COPY,
        ),
    },
)
def test_whether_another_copy_helps(facts, step):
    assert find_outlook(UNACCOUNTED | {"after_ms": START_MS}, **facts).step == step


@pytest.mark.parametrize(
    ("partition", "step"), [(0, rules.SECOND_COPY), (None, rules.COPY_COORDINATORS)]
)
def test_a_known_owner_needs_only_its_own_coordinator(partition, step):
    facts = make_facts(coordinator=COORDINATOR._replace(is_read=False))
    facts.coverage.coordinators[0, 0] = COORDINATOR
    txn = TXN._replace(coordinator_partition=partition, **UNACCOUNTED)
    assert rules.choose_deciding_step(facts, txn) == step


@pytest.mark.parametrize(
    ("release", "has_defect"),
    [("3.9.1", False), ("4.0.0", True), ("4.2.2", True), ("4.3.0", False)],
)
def test_the_releases_with_kafka_20090(release, has_defect):
    txn = TXN._replace(**STUCK)
    facts = make_facts(settings={"kafka_version": release})
    assert rules.hangs_in_given_release(facts, txn) == has_defect
    assert says(
        rules.advise_on_listed(txn, release),
        rules.ASK_CLUSTER if has_defect else rules.AWAIT_TIMEOUT,
    )


@cases(
    "changes, facts, hangs",
    {
        "open on a replica that is in sync": ({}, {}, True),
        "no release was given": ({}, {"settings": {}}, False),
        "another fault": ({"reason_code": "lost_commit"}, {}, False),
        "the coordinator still decides": (NO_OUTCOME, {}, False),
        "a lagging replica may lack the marker": (
            {},
            {"log": LOG._replace(is_current=False)},
            False,
        ),
        "the leader confirms it": (
            {},
            {"log": LOG._replace(is_current=False), "seen": [SEEN_STUCK]},
            True,
        ),
    },
)
def test_when_the_release_proves_a_hang(changes, facts, hangs):
    facts = make_facts(**{"settings": {"kafka_version": "4.1.0"}} | facts)
    assert rules.hangs_in_given_release(facts, TXN._replace(**STUCK | changes)) == hangs


@cases(
    "changes, sentences",
    {
        "a known fault has its own steps": (STUCK, [rules.FOLLOW_HANG.text]),
        "it may be in progress": (UNACCOUNTED, [rules.MAY_BE_ACTIVE, rules.SECOND_COPY]),
        "also after its deadline by our clock": (OVERDUE, [rules.MAY_BE_ACTIVE]),
        "its marker may be unread": (BROKEN, [rules.MAY_HAVE_ENDED, rules.COPY_WHOLE_PARTITION]),
    },
)
def test_the_advice_of_other_findings_about_a_suspected_hang(changes, sentences):
    assert select_said(find_outlook(changes).advise_deciding(), sentences) == sentences


def test_an_active_transaction_needs_no_deciding():
    assert find_outlook(ACTIVE).advise_deciding() == Advice()


@cases(
    "log_start, high_watermark, is_deleted",
    {
        "the log is empty": (51, 51, True),
        "both offsets were decoded separately": (int("900"), int("900"), True),
        "the last record may be its own": (51, 52, False),
        "its first batch is not replicated yet": (50, 50, False),
        "nor is the batch before": (49, 49, False),
        "offsets from two moments prove nothing": (52, 51, False),
    },
)
def test_when_retention_has_deleted_all_records(log_start, high_watermark, is_deleted):
    seen = replace(SEEN, log_start_offset=log_start, high_watermark=high_watermark)
    assert find_outlook({}, seen=[seen]).are_records_deleted == is_deleted


@cases(
    "changes, timing, expected",
    {
        "the start plus the timeout": (ACTIVE, (START_MS, 60_999), "2023-11-14 22:14:20Z"),
        "a missed deadline": (PAST_DEADLINE, (START_MS, 60_000), "22:14:20Z"),
        "no coordinator watches a hang": ({}, (START_MS, 60_000), rules.NO_TIMEOUT),
        "nor one whose abort was lost": ({"reason_code": "lost_abort"}, None, rules.NO_TIMEOUT),
        "the next marker ends older records too": (
            {"reason_code": "listed_later"},
            None,
            rules.ENDS_WITH_LATER,
        ),
        "a suspected hang may have a deadline": (UNACCOUNTED, None, rules.UNKNOWN_DEADLINE),
        "KIP-939 stores the largest int": (ACTIVE, (START_MS, 2**31 - 1), rules.TWO_PHASE),
        "one less is a timeout": (ACTIVE, (START_MS, 2**31 - 2), "2023-12-09"),
        "Kafka stores -1 for no start": (ACTIVE, (-1, 60_000), rules.UNKNOWN_DEADLINE),
        "0 is no start either": (ACTIVE, (0, 60_000), rules.UNKNOWN_DEADLINE),
        "any later time is": (ACTIVE, (1, 60_000), "00:01:00Z"),
        "Kafka grants no timeout of 0": (ACTIVE, (START_MS, 0), rules.UNKNOWN_DEADLINE),
    },
)
def test_the_deadline(changes, timing, expected):
    assert expected in rules.explain_deadline(TXN._replace(**changes), timing)


@cases(
    "changes, opening",
    {
        "active": (ACTIVE, rules.DEADLINE_IS),
        "the last epoch says nothing about the time": (STUCK, rules.DEADLINE_IS),
        "by our clock": (OVERDUE, rules.DEADLINE_WAS),
        "by the coordinator's clock": (PAST_DEADLINE, rules.DEADLINE_WAS),
    },
)
def test_whether_the_deadline_has_passed(changes, opening):
    assert find_outlook(changes, seen=[SEEN_ACTIVE]).deadline.startswith(opening)


@cases(
    "changes, seen, expected",
    {
        "the newest transaction in the log": (ACTIVE, [], "22:15:20Z"),
        "the running coordinator knows better": (ACTIVE, [SEEN_ACTIVE], "22:14:20Z"),
        "unless it did not answer": (ACTIVE, [SEEN_IN_DOUBT], "22:15:20Z"),
        "the records may not belong to that transaction": (
            UNACCOUNTED,
            [SEEN_ACTIVE],
            rules.UNKNOWN_DEADLINE,
        ),
    },
)
def test_where_the_deadline_comes_from(changes, seen, expected):
    rows = {ONGOING_TRANSACTIONS: [ONGOING, ONGOING._replace(first_step_offset=1, start_ms=1)]}
    assert expected in find_outlook(changes, seen=seen, rows=rows).deadline


def test_the_running_cluster_names_the_owner():
    assert find_outlook({"transactional_id": None}, seen=[SEEN]).txn.transactional_id == "payer"


@cases(
    "changes, rescue",
    {
        "a restored job commits the transactions of its checkpoint": ({}, rules.RESTORE),
        "also late, while they are Ongoing": (OVERDUE, rules.RESTORE),
        "but not if the coordinator has none": ({"judgement": "not_in_transaction"}, ""),
        "nobody can commit at the last epoch": ({"reason_code": "last_epoch"}, ""),
        "any other topic can be its output": ({"topic": "ORDERS"}, rules.RESTORE),
        "a Flink sink sends no offsets": (OFFSETS, ""),
        "another form of id": ({"transactional_id": "payer"}, ""),
        "an id of Kafka Streams": ({"transactional_id": "app-0_1"}, ""),
        "no id": ({"transactional_id": None}, ""),
    },
)
def test_when_a_flink_job_should_be_restored_first(changes, rescue):
    assert rules.advise_rescue(TXN._replace(**ACTIVE | FLINK | changes), None) == rescue


def test_the_ledger_overrules_the_form_of_an_id(monkeypatch):
    def select_applications(_facts, txns):
        application = IdentifiedApplication("billing", sends_offsets=True)
        return {(txn.copy, txn.transactional_id): application for txn in txns}

    assert find_outlook(ACTIVE | FLINK).rescue == rules.RESTORE
    monkeypatch.setattr(rules, "select_applications", select_applications)
    assert find_outlook(ACTIVE | FLINK).rescue == ""


@cases(
    "judgement, reason, rating",
    {
        "a hang": ("orphan_producer", None, ("critical", ())),
        "an active transaction": ("open", None, ("info", ())),
        "a suspected hang": ("unaccounted", "overdue", ("info", ())),
        "its marker may be unread": (
            "unaccounted",
            "broken_log",
            ("info", (Assumption.NO_UNREAD_MARKER,)),
        ),
        "no coordinator was read": ("owner_not_copied", None, ("info", ())),
        "and every timeout has passed": (
            "owner_not_copied_late",
            None,
            ("major", (Assumption.TRANSACTION_HANGS,)),
        ),
    },
)
def test_the_severity_of_what_an_open_transaction_blocks(judgement, reason, rating):
    assert rules.rate_open_transaction(judgement, reason) == rating


def test_only_a_later_marker_ends_a_hang():
    assert rules.ENDS_WITH_MARKER.is_later


@cases(
    "changes, is_explained",
    {
        "among its offsets": ({}, True),
        "after them": ({"first_offset": 60}, False),
        "in another partition": ({"partition": 3}, False),
    },
)
def test_which_writes_a_hang_explains(changes, is_explained):
    write = replace(FINDING, **changes)
    assert rules.INSIDE_HANGING_TRANSACTION.explains(FINDING, write) == is_explained
