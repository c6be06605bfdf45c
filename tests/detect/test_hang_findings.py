"""Which open transactions become findings or doubts, and what the detector passes on to their advice."""

from dataclasses import replace

import pytest

from pipeline.bronze.cluster.login.sasl import MSK_IAM
from pipeline.bronze.coverage.doubts import DoubtKind
from pipeline.detect import hanging_transaction as detector
from pipeline.detect import replica_divergence, zombie_write
from pipeline.detect.common.rows import UNUSUAL_COMMITS, UNUSUAL_TXNS
from pipeline.gold.registry import extents
from pipeline.model.assumptions import Assumption
from pipeline.model.row_limit import RowCount
from pipeline.replay.markers.outcome import Basis
from tests.detect.hang_cases import (
    ACTIVE,
    COMMIT,
    COMMITTED,
    FINDING,
    NO_OUTCOME,
    OFFSETS,
    PAST_DEADLINE,
    PREPARE_STUCK,
    REPLICA,
    SEEN,
    SEEN_IN_DOUBT,
    START_MS,
    STUCK,
    TXN,
    UNACCOUNTED,
    UNKNOWN,
    cases,
    make_facts,
    make_hang,
    says,
)
from tests.support.texts import has_facts

NO_BATCHES = {"batch_count": 0}
NOT_COPIED = NO_OUTCOME | {"judgement": "owner_not_copied"}
LOST_MARKER = COMMITTED | {"judgement": "open", "reason_code": "lost_commit"}
WITH_DEFECT = {"settings": {"kafka_version": "4.1.0"}}


def find(changes, **facts):
    return list(detector.find(make_facts([TXN._replace(**changes)], **facts)))


def list_doubts(txns=(), **facts):
    return detector.DETECTOR.coverage.list_doubts(make_facts(txns, **facts))


def omit(query, kind, partition=2):
    """The limit of a query has left out one row."""
    return {"cuts": {query: [RowCount(0, "orders", partition, [kind], total=2, omitted=1)]}}


@cases(
    "changes",
    {
        "its coordinator lists it": ACTIVE,
        "its marker is on the way": NO_OUTCOME | {"judgement": "in_flight"},
        "it has ended in a deleted part": NO_OUTCOME | {"judgement": "context"},
        "missing evidence is only a doubt": UNACCOUNTED,
        "an outcome alone is no fault": STUCK | {"reason_code": None},
        "the coordinator still decides": STUCK | NO_OUTCOME,
    },
)
def test_what_is_not_reported(changes):
    assert find(changes) == []


@cases(
    "changes, label, severity, is_proven",
    {
        "not listed": ({}, "not_in_transaction", "critical", True),
        "no owner": ({"judgement": "orphan_producer"}, "orphan_producer", "critical", True),
        "fenced": ({"judgement": "epoch_mismatch"}, "epoch_mismatch", "critical", True),
        "decided": (PREPARE_STUCK, "prepare_stuck", "critical", True),
        "timed out": (PAST_DEADLINE, "past_deadline", "critical", True),
        "brokers with the fix end the last epoch": (STUCK, "last_epoch", "major", False),
        "these brokers did not": (
            STUCK | {"judgement": "past_deadline"},
            "past_deadline",
            "critical",
            True,
        ),
        "the next marker may replace a lost one": (LOST_MARKER, "lost_commit", "major", False),
        "no coordinator was read": (NOT_COPIED, "owner_not_copied", "info", False),
        "and every timeout has passed": (
            NOT_COPIED | {"judgement": "owner_not_copied_late"},
            "owner_not_copied",
            "major",
            False,
        ),
        "one batch is left": ({"batch_count": 1}, "not_in_transaction", "critical", True),
        "retention does not end a transaction": (NO_BATCHES, "snapshot_only", "critical", True),
        "no batches, and no coordinator was read": (
            NO_BATCHES | NOT_COPIED,
            "snapshot_only",
            "info",
            False,
        ),
        "no batches, but its coordinator knows it": (
            NO_BATCHES | PAST_DEADLINE,
            "past_deadline",
            "critical",
            True,
        ),
    },
)
def test_the_class_of_a_hang(changes, label, severity, is_proven):
    (finding,) = find(changes)
    assert (finding.label, finding.severity) == (label, severity)
    assert list(finding.assumes) == ([] if is_proven else [Assumption.TRANSACTION_HANGS])
    assert finding.title.startswith(detector.PROVEN_SUBJECT) == is_proven


def test_only_a_given_release_proves_the_hang_at_the_last_epoch():
    assert detector.describe_hanging(make_hang(**STUCK)).assumes
    assert not find(STUCK, **WITH_DEFECT)[0].assumes


@pytest.mark.parametrize(("changes", "is_named"), [({}, True), (OFFSETS, False)])
def test_only_hanging_records_are_said_to_block_read_committed_consumers(changes, is_named):
    (finding,) = find(changes)
    assert ("read_committed" in finding.title) == is_named
    assert ("read_committed" in finding.explanation) == is_named


def test_the_explanation_has_the_size_and_the_reason_if_they_are_known():
    assert has_facts(find({"reason": "CompleteAbort"})[0].explanation, 8, 3, 50, "CompleteAbort")
    assert "None" not in find({"batch_count": None})[0].explanation
    assert has_facts(find({"record_count": None})[0].explanation, 0, 3)


@cases(
    "facts, is_offered",
    {
        "nothing shows the release": ({}, True),
        "the last release without DescribeTransactions": (
            {"settings": {"kafka_version": "2.8.2"}},
            True,
        ),
        "the first release with it": ({"settings": {"kafka_version": "3.0.0"}}, False),
        "a coordinator has answered it": ({"seen": [SEEN]}, False),
        "only the leader has answered, as in 2.8": ({"seen": [SEEN_IN_DOUBT]}, True),
    },
)
def test_when_the_abort_for_old_brokers_is_offered(facts, is_offered):
    (finding,) = find({}, **facts)
    assert ("--producer-id" in str(finding.advice)) == is_offered


@cases(
    "facts, term",
    {
        "redaction": ({"settings": {"redact": True}}, "--topics orders"),
        "a login": (
            {"settings": {"cluster": {"command_config": "client.properties"}}},
            "ClusterAction",
        ),
        "the login of the fetch": ({"seen": [SEEN], "sasl_mechanism": MSK_IAM}, "IAM"),
    },
)
def test_the_advice_knows_how_the_cluster_was_read(facts, term):
    assert term not in str(find({})[0].advice)
    assert term in str(find({}, **facts)[0].advice)


@cases(
    "changes, facts, is_named",
    {
        "its own commit": ({}, {}, True),
        "one that has taken effect": ({"outcome": "materialised"}, {}, False),
        "one of another producer": ({"producer_id": 8}, {}, False),
        "one in another partition": ({"offsets_partition": 3}, {}, False),
        "a newer one may have been left out": ({}, omit(UNUSUAL_COMMITS, "pending"), False),
    },
)
def test_which_commits_the_advice_names(changes, facts, is_named):
    (finding,) = find(OFFSETS, rows={UNUSUAL_COMMITS: [COMMIT._replace(**changes)]}, **facts)
    assert ("billing" in str(finding.advice)) == is_named


@cases(
    "changes, recalled, outcome, has_abort",
    {
        "nothing is remembered": (UNKNOWN, None, "unknown", True),
        "a commit was proven before compaction": (UNKNOWN, Basis.LOST_COMMIT, "committed", False),
        "a commit was assumed": (UNKNOWN, Basis.COMMITTED_ELSEWHERE, "committed", False),
        "a commit was ruled out": (UNKNOWN, Basis.NO_COMMIT, "not_committed", True),
        "an active transaction now has the records": (NO_OUTCOME, Basis.NO_COMMIT, None, False),
        "they stay committed even then": (NO_OUTCOME, Basis.LOST_COMMIT, "committed", False),
    },
)
def test_the_outcome_from_an_earlier_run(changes, recalled, outcome, has_abort):
    (finding,) = find(
        changes, recalled_outcomes={(0, "orders", 2, 7): recalled} if recalled else {}
    )
    assert (finding.record_outcome, " abort --" in str(finding.advice)) == (outcome, has_abort)
    assert (Assumption.OUTCOME_AS_ELSEWHERE in finding.assumes) == (
        recalled is Basis.COMMITTED_ELSEWHERE
    )


@cases(
    "changes, is_shared",
    {
        "each late write needs its own abort": ({}, False),
        "one coordinator owes all markers": (PREPARE_STUCK, True),
        "one coordinator missed the timeout": (PAST_DEADLINE, True),
        "one id has no epoch left": (STUCK, True),
        "no id links the partitions": (PAST_DEADLINE | {"transactional_id": None}, False),
    },
)
def test_when_hangs_in_several_partitions_have_one_cause(changes, is_shared):
    assert (detector.DETECTOR.report.get_cause_key(find(changes)[0]) is not None) == is_shared


@cases(
    "changes, facts, sentence",
    {
        "no transaction explains it": (UNACCOUNTED, {}, detector.NOT_EXPLAINED),
        "its marker may be unread": (
            UNACCOUNTED | {"reason_code": "broken_log"},
            {},
            detector.MARKER_MAY_BE_UNREAD,
        ),
        "its coordinator lists it": (STUCK | {"reason": "its own reason"}, {}, "its own reason"),
        "the release proves the hang": (STUCK, WITH_DEFECT, None),
        "the logs prove the hang": ({}, {}, None),
        "it is active": (ACTIVE, {}, None),
    },
)
def test_the_doubt_about_a_transaction_in_the_logs(changes, facts, sentence):
    doubts = list_doubts([TXN._replace(**changes)], **facts)
    assert len(doubts) == (1 if sentence else 0)
    assert all(says(doubt, sentence) for doubt in doubts)


@pytest.mark.parametrize(
    "facts",
    [
        {"txns": [TXN._replace(**UNACCOUNTED)]},
        {"txns": [TXN._replace(**UNACCOUNTED, reason_code="two_clocks")]},
        {"txns": [TXN._replace(**NOT_COPIED)]},
        {"txns": [TXN._replace(**STUCK)]},
        {"seen": [SEEN_IN_DOUBT]},
    ],
    ids=["unexplained", "two clocks", "no coordinator", "last epoch", "only visited"],
)
@cases(
    "changes, may_hang",
    {
        "an earlier run has proven it": ({"status": "open"}, False),
        "another copy has proven it": ({"status": "new"}, False),
        "its proof was accepted": ({"status": "suppressed"}, False),
        "retention has moved its start": ({"status": "open", "first_offset": 40}, False),
        "its proof could not be checked": ({"status": "not_seen"}, True),
        "it is not proven": ({"status": "open", "certainty": "consistent_with"}, True),
        "another producer hangs": ({"status": "open", "producer_id": 8}, True),
        "an earlier transaction hung": (
            {"status": "open", "first_offset": 40, "last_offset": 49},
            True,
        ),
    },
)
def test_a_proven_hang_is_not_also_a_doubt(monkeypatch, facts, changes, may_hang):
    monkeypatch.setattr(extents, "BY_CODE", {detector.CODE: detector.DETECTOR})
    monkeypatch.setattr(extents.report, "list_doubts", lambda _, of_detectors: of_detectors)
    doubts = extents.list_doubts(make_facts(**facts), [replace(FINDING, **changes)])
    assert any(doubt.kind is DoubtKind.MAY_HANG for doubt in doubts) == may_hang


def test_a_doubt_says_if_its_count_is_incomplete():
    txns = [TXN._replace(**UNACCOUNTED)]
    assert f"{detector.AT_LEAST}1 " not in str(list_doubts(txns)[0])
    assert f"{detector.AT_LEAST}1 " in str(
        list_doubts(txns, **omit(UNUSUAL_TXNS, "unaccounted"))[0]
    )


@pytest.mark.parametrize(("copy", "other_copy"), [(0, 1), (1, 0)])
@cases(
    "changes, doubt_count",
    {
        "a newer copy has the batch, and no doubt": ({}, 0),
        "it ends just before the batch": ({"log_end_offset": 50}, 1),
        "it ends long before the batch": ({"log_end_offset": 9}, 1),
        "it is older": ({"read_until_ms": START_MS - 1}, 1),
        "its time is unknown": ({"read_until_ms": None}, 1),
        "it was not replayed": ({"is_replayed": False}, 1),
    },
)
def test_when_another_copy_settles_a_doubt(copy, other_copy, changes, doubt_count):
    own = REPLICA._replace(copy=copy, read_until_ms=START_MS)
    other = REPLICA._replace(copy=other_copy, read_until_ms=START_MS + 1, log_end_offset=51)
    txn = TXN._replace(copy=copy, **UNACCOUNTED)
    assert len(list_doubts([txn], replicas=[own, other._replace(**changes)])) == doubt_count


def test_a_replica_can_cause_a_hang_and_a_hang_includes_a_zombie_write():
    assert replica_divergence.DETECTOR.report.cause_rank < detector.DETECTOR.report.cause_rank
    assert detector.DETECTOR.report.cause_rank < zombie_write.DETECTOR.report.cause_rank
