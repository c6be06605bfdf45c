"""Slow transactions, fences, ids and applications: each fault, and a healthy case that is close to it."""

from dataclasses import replace

import numpy as np
import pytest

from pipeline.detect import fencing_storm, id_hygiene, slow_transaction
from pipeline.model.assumptions import Assumption
from pipeline.replay.application import Framework, IdentifiedApplication, identify_application
from pipeline.replay.coordinator.transaction_state import COMPLETE_COMMIT, EMPTY, ONGOING
from pipeline.replay.coordinator_activity import measure_activity
from pipeline.settings.config import Config
from pipeline.settings.sections import Health
from schemas.codes import TXN_TOPIC
from tests.detect.handmade import make_facts
from tests.support.shared_fixtures import shared_fixture
from tests.support.texts import find_numbers

pytestmark = [pytest.mark.spark, pytest.mark.slow]

NOW = 1_795_000_000_000
TRANSACTION = {
    "copy": 0, "coordinator_partition": 3, "first_step_offset": 5, "producer_id": 7, "producer_epoch": 0,
    "prepare_epoch": 0, "state": 4, "is_ended": True, "outcome": 1, "transaction_version": 0, "txn_timeout_ms": 60_000,
    "ongoing_ms": NOW, "ongoing_leader_epoch": 0, "prepare_offset": 6, "prepare_ms": NOW + 100,
    "prepare_leader_epoch": 0, "complete_offset": 7, "complete_ms": NOW + 110, "complete_leader_epoch": 0,
    "transactional_id": "pay-0", "cause": "client_commit",
}  # fmt: skip
OPEN = {
    "state": 1, "is_ended": False, "prepare_ms": None, "complete_ms": None, "cause": None,
}  # fmt: skip
STEP = {
    "copy": 0, "coordinator_partition": 3, "offset": 1, "append_ms": NOW, "producer_id": 7, "producer_epoch": 1,
    "previous_producer_epoch": 0, "transaction_version": 0, "transactional_id": "pay-0", "cause": "init_again",
    "previous_state": EMPTY,
}  # fmt: skip
COMMIT = {
    "copy": 0, "offsets_partition": 3, "group_id": "pay", "topic": "orders", "producer_id": 7, "is_transactional": True,
}  # fmt: skip
LIMITS = Health(long_running_ms=60_000, unbounded_ids=3)


def _find(detector, transactions=(), steps=(), lived_ms=90_000, **tables):
    """Runs a detector on rows that are given by how they differ from `TRANSACTION` and `STEP`."""
    facts = make_facts(
        Config(health=LIMITS),
        transaction=[TRANSACTION | row for row in transactions],
        coordinator_step=[STEP | row for row in steps],
        **tables,
    )
    life = measure_activity(np.arange(NOW, NOW + lived_ms, 1_000))
    return list(detector.find(replace(facts, newest={facts.replicas[0].replica_id: {0: life}})))


def _find_classes(*arguments, **tables):
    return [finding.label for finding in _find(*arguments, **tables)]


def _find_slow(*repeats, **fields):
    steps = [row | {"cause": "repeated_append"} for row in repeats]
    return _find_classes(slow_transaction, [fields], steps)


@shared_fixture
def slow_labels(fields):
    return _find_slow(**fields)


@pytest.mark.parametrize(
    ("fields", "labels"),
    [
        ({}, []),
        ({"prepare_ms": NOW + 61_000, "complete_ms": NOW + 61_010}, ["long_running", "near_timeout"]),
        ({"prepare_ms": NOW + 49_000, "complete_ms": NOW + 49_010}, ["near_timeout"]),
        ({"prepare_ms": NOW + 49_000, "complete_ms": NOW + 49_010, "cause": "fence"}, []),
        ({"prepare_ms": NOW + 61_000, "complete_ms": None, "prepare_leader_epoch": 1}, []),
        ({"complete_ms": NOW + 6_000}, ["slow_markers"]),
        ({"complete_ms": NOW + 6_000, "complete_leader_epoch": 1}, []),
        (OPEN, ["long_running"]),
        (OPEN | {"is_ended": True}, []),
        ({"state": 2, "is_ended": False, "complete_ms": None}, []),
        ({"txn_timeout_ms": 2147483647, "prepare_ms": NOW + 50_000, "complete_ms": NOW + 50_001}, []),
        ({"txn_timeout_ms": 2147483647, "prepare_ms": NOW + 99_000, "complete_ms": NOW + 99_001}, []),
    ],
)  # fmt: skip
def test_slow_transactions(slow_labels, labels):
    assert slow_labels == labels


@shared_fixture
def labels_after_repeated_append(repeat):
    late = {"prepare_ms": NOW + 61_000, "complete_ms": NOW + 61_010}
    return _find_slow(repeat, prepare_offset=8, complete_offset=9, **late)


@pytest.mark.parametrize(
    ("repeat", "labels"),
    [
        ({"offset": 6}, []),
        ({"offset": 8}, []),
        ({"offset": 5}, ["long_running", "near_timeout"]),
        ({"offset": 10}, ["long_running", "near_timeout"]),
        ({"offset": 6, "copy": 1}, ["long_running", "near_timeout"]),
        ({"offset": 6, "coordinator_partition": 2}, ["long_running", "near_timeout"]),
        ({"offset": 6, "transactional_id": "pay-1"}, ["long_running", "near_timeout"]),
    ],
)
def test_a_client_is_not_slow_where_the_coordinator_had_to_append_again(
    labels_after_repeated_append, labels
):
    assert labels_after_repeated_append == labels


@shared_fixture
def labels_after_repeated_marker(offset):
    return _find_slow({"offset": offset}, complete_offset=8, complete_ms=NOW + 6_000)


@pytest.mark.parametrize(("offset", "labels"), [(7, []), (8, []), (9, ["slow_markers"])])
def test_markers_are_not_slow_where_the_coordinator_had_to_append_again(
    labels_after_repeated_marker, labels
):
    assert labels_after_repeated_marker == labels


@shared_fixture
def slow_findings(fields):
    return _find(slow_transaction, [fields])


@pytest.mark.parametrize(
    ("fields", "label", "title", "times"),
    [
        ({"prepare_ms": NOW + 49_000, "complete_ms": NOW + 49_010},
         "near_timeout", ["11"], ["49", "60"]),
        ({"prepare_ms": NOW + 9_880, "complete_ms": NOW + 9_900, "txn_timeout_ms": 9_000},
         "near_timeout", ["9.88", "9"], ["9.88", "9"]),
        ({"complete_ms": NOW + 6_100}, "slow_markers", ["6"], ["6"]),
    ],
)  # fmt: skip
def test_slow_transactions_are_reported_with_their_times(slow_findings, label, title, times):
    (finding,) = slow_findings
    assert (finding.label, find_numbers(finding.title)) == (label, title)
    assert find_numbers(finding.explanation)[-len(times) :] == times


HIDDEN = {
    "copy": 0, "coordinator_partition": 3, "transaction_offset": 5, "topic": "orders", "partition": 2,
    "first_offset": 10, "last_offset": 12, "record_count": 3, "producer_id": 7,
}  # fmt: skip


def _find_timed_out(transactions, *aborted):
    rows = [HIDDEN | {"marker_type": 0} | row for row in aborted]
    findings = _find(slow_transaction, transactions, partition_txn=rows)
    return [find_numbers(finding.title) for finding in findings]


@shared_fixture
def timeout_titles():
    late = {"cause": "timeout"}
    own = {"cause": "client_abort", "first_step_offset": 9}
    none = _find_timed_out([own], {})
    one = _find_timed_out([late, own], {}, {"transaction_offset": 9, "partition": 3})
    two = _find_timed_out([late, own], {}, {"partition": 3, "record_count": 4})
    offsets = _find_timed_out([late, own], {"topic": "__consumer_offsets"})
    labels = _find_slow(cause="timeout", prepare_ms=NOW + 61_000, complete_ms=None)
    return none, one, two, offsets, labels


def test_what_a_timeout_hides_is_counted(timeout_titles):
    none, one, two, offsets, labels = timeout_titles
    first = [
        "1",
        "2",
    ]  # One of two transactions. Then come the records, and their offsets or partitions.
    assert none == []
    assert one == [[*first, "3", "10", "12"]]
    assert two == [[*first, "7", "2"]]
    assert offsets == [first]
    assert labels == ["timed_out"]


@shared_fixture
def titles_across_blocks():
    late = [{"cause": "timeout", "first_step_offset": offset} for offset in (5, 10**6)]
    later = {"transaction_offset": 10**6, "first_offset": 20, "last_offset": 22}
    return _find_timed_out(late, {}, later, {"transaction_offset": None})


def test_hidden_records_are_added_up_across_blocks_of_offsets(titles_across_blocks):
    (title,) = titles_across_blocks
    assert title[-3:] == ["6", "10", "22"]


@shared_fixture
def findings_of_endless_transaction(minutes):
    return _find(slow_transaction, [OPEN], lived_ms=minutes * 60_000)


@pytest.mark.parametrize(("minutes", "is_named"), [(3, False), (5, True)])
def test_a_transaction_that_its_coordinator_never_ends(findings_of_endless_transaction, is_named):
    (finding,) = findings_of_endless_transaction
    assert ("KAFKA-8803" in finding.explanation) == is_named


FENCE = {"cause": "fence", "previous_state": ONGOING}


@shared_fixture
def fence_labels(count, gap_ms, fields):
    steps = []
    for epoch in range(count):
        epochs = {"previous_producer_epoch": epoch, "producer_epoch": epoch + 1}
        steps.append({"offset": epoch, "append_ms": NOW + epoch * gap_ms} | epochs | fields)
    return _find_classes(fencing_storm, steps=steps)


@pytest.mark.parametrize(
    ("count", "gap_ms", "fields", "labels"),
    [
        (10, 10, FENCE, ["storm", "id_reuse_race"]),
        (9, 10, FENCE, ["id_reuse_race"]),
        (10, 100_000, FENCE, ["id_reuse_race"]),
        (2, 10, FENCE, []),
        # Flink's pooled ids send InitProducerId before each transaction, whether or not the last one wrote anything.
        (99, 10, {}, []),
        (175, 500, {"previous_state": COMPLETE_COMMIT}, []),
        (120, 60_000, {}, ["epoch_burn"]),
        (120, 60_000, {"transaction_version": 2}, []),
        (120, 60_000, {"previous_state": COMPLETE_COMMIT}, []),
        (120, 86_400_000, {}, []),
    ],
)
def test_fences_and_unused_epochs(fence_labels, labels):
    assert fence_labels == labels


@shared_fixture
def findings_of_turns(turns, gap_ms, cause):
    """Each turn has a new epoch, and is written as in `pipeline/detect/fences/shared_id.py`."""
    steps, commits = [], []
    for epoch, turn in enumerate(turns.split()):
        step = {"offset": epoch, "append_ms": NOW + epoch * gap_ms, "producer_epoch": epoch}
        steps.append(step | {"cause": cause})
        for member, partition in zip(turn[::2], turn[1::2], strict=True):
            owner = {"ownership": "owned", "owner_member_id": member, "partition": int(partition)}
            commits.append(
                COMMIT | owner | {"record_offset": len(commits), "producer_epoch": epoch}
            )
    return _find(fencing_storm, steps=steps, committed_offset=commits)


@pytest.mark.parametrize(
    ("turns", "gap_ms", "cause", "is_shared"),
    [
        ("A0 B1 A0 B1 A0", 1_000, "init_again", True),
        ("A0 B1 A0 B1", 1_000, "init_again", False),
        ("A0 B1 A0 B1 A0", 3_600_000, "init_again", False),
        # A pool of producers serves all members, and under transaction version 2 each transaction has a new epoch.
        ("A0 B1 A0 B1 A0", 1_000, "client_commit", False),
        ("A0 A1 A0 A1 A0", 1_000, "init_again", False),
        ("A0 B1 C0 D1 E0", 1_000, "init_again", False),
        ("A0 B0 A0 B0 A0", 1_000, "init_again", False),
        ("A0B1 C2D3 A0B1 C2D3 A0B1", 1_000, "init_again", False),
    ],
)
def test_members_that_take_turns_with_an_id(findings_of_turns, is_shared):
    found = [(finding.label, list(finding.assumes)) for finding in findings_of_turns]
    assert found == ([("id_reuse_race", [Assumption.MEMBERS_KEEP_PRODUCERS])] if is_shared else [])


NEW_IDS = [{"transactional_id": f"order-{number}"} for number in range(3)]


@shared_fixture
def id_labels(transactions, causes):
    steps = [{"cause": cause, "offset": offset} for offset, cause in enumerate(causes)]
    names = sorted({(TRANSACTION | row)["transactional_id"] for row in transactions})
    owners = [
        TRANSACTION | {"transactional_id": name, "producer_id": number, "is_current": True}
        for number, name in enumerate(names)
    ]
    return _find_classes(id_hygiene, transactions, steps, owner=owners)


@pytest.mark.parametrize(
    ("transactions", "causes", "labels"),
    [
        (NEW_IDS, [], ["unbounded_ids"]),
        (NEW_IDS[:2], [], []),
        (NEW_IDS * 2, [], []),
        ([{"txn_timeout_ms": 900_001}], [], ["timeout_above_max"]),
        ([{"txn_timeout_ms": 2147483647}], [], []),
        ([], ["init", "expiry", "init"], ["idle_expired"]),
        ([], ["init", "expiry"], []),
    ],
)
def test_careless_ids(id_labels, labels):
    assert id_labels == labels


@shared_fixture
def long_timeouts(replica_ids):
    columns = ("transactional_id", "coordinator_partition", "txn_timeout_ms")
    ids = [("a", 1, 10**6), ("c", 1, 10**7), ("b", 1, 10**7), ("d", 0, 10**7)]
    facts = make_facts(transaction=[TRANSACTION | dict(zip(columns, row)) for row in ids])
    logs = [
        facts.replicas[0]._replace(topic=TXN_TOPIC, partition=partition, replica_id=replica_id)
        for partition, replica_id in enumerate(replica_ids)
    ]
    return list(id_hygiene.find(replace(facts, replicas=logs)))


@pytest.mark.parametrize("replica_ids", [(1, 2), (2, 1)])
def test_the_example_of_a_long_timeout_does_not_depend_on_the_replicas(long_timeouts):
    (finding,) = long_timeouts
    assert finding.transactional_id == "d"


@shared_fixture
def labels_of_two_producers(changed):
    older = STEP | HIDDEN | {"is_current": False, "first_offset": 10, "last_offset": 40}
    newer = older | {"producer_id": 6, "is_current": True, "first_offset": 30, "last_offset": 60}
    rows = [newer, older | changed]
    return _find_classes(id_hygiene, owner=rows, partition_txn=rows)


@pytest.mark.parametrize(
    ("changed", "labels"),
    [({}, ["interleaved_producers"]), ({"last_offset": 29}, []), ({"partition": 1}, [])],
)
def test_two_producer_ids_in_turn(labels_of_two_producers, labels):
    assert labels_of_two_producers == labels


@pytest.mark.parametrize(
    ("name", "application"),
    [
        ("shop-orders-0_12", IdentifiedApplication("shop-orders", Framework.STREAMS_V1)),
        (
            "shop-1f0e2c5a-0000-4000-8000-0123456789ab-3",
            IdentifiedApplication("shop", Framework.STREAMS_V2),
        ),
        ("connect-cluster-billing", IdentifiedApplication("billing", Framework.CONNECT_WORKER)),
        ("sink-3-118", IdentifiedApplication("sink", Framework.FLINK)),
        (
            "Sink: x-cbc357ccb763df2852fee8c4fc7d55f2-4",
            IdentifiedApplication("Sink: x", Framework.FLINK),
        ),
        ("pay-7", IdentifiedApplication("pay")),
        ("alone", IdentifiedApplication("alone")),
        ("", IdentifiedApplication("")),
    ],
)
def test_applications(name, application):
    assert identify_application(name) == application
    is_marked = str(application) != str(application._replace(is_guess=False))
    assert is_marked == bool(application.framework)


def test_a_configured_pattern_takes_precedence():
    assert identify_application("eu.pay.17", r"\w+\.(?P<application>\w+)\.\d+").name == "pay"
    assert identify_application("pay-7", r"\w+\.(?P<application>\w+)\.\d+").name == "pay"
