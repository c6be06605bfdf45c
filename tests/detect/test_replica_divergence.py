"""Replicas that differ because records were lost, because one was cleaned, or because the topic was recreated."""

from dataclasses import replace

import pytest

from pipeline.detect import replica_divergence
from pipeline.detect.replica_divergence import Lineage, is_continuation
from schemas import silver
from tests.detect.handmade import make_facts
from tests.detect.small import TOPIC, list_faults, list_findings, start
from tests.support import builders, harness, log_layout
from tests.support.builders import NOW_MS
from tests.support.log_layout import LogDir
from tests.support.shared_fixtures import shared_fixture
from tests.support.texts import find_numbers

pytestmark = [pytest.mark.spark, pytest.mark.slow]

DAY_MS = 86_400_000
CODE = "replica_divergence"
LOSS = ("same_offset_other_bytes", "critical", "proven")
RECREATED = ("other_incarnation", "info", "consistent_with")


def write_replica(root, broker_id, batches, incarnation=0):
    """Writes a replica of a running broker. Without an incarnation it has no topic id."""
    log = log_layout.LogDir(root, broker_id)
    metadata = log.segment(TOPIC, 0, batches).with_name("partition.metadata")
    metadata.unlink()
    if incarnation is not None:
        metadata.write_bytes(log_layout.partition_metadata(TOPIC, incarnation))
    log.finish(clean=False)


@shared_fixture
def findings_of_three_replicas(root):
    for broker_id, sequences in {1: [0, 1, 2], 2: [0, 1], 3: [0]}.items():
        writer = {"producer_id": 7, "producer_epoch": 0, "partition_leader_epoch": broker_id // 3}
        batches = [builders.batch(number, base_sequence=number, **writer) for number in sequences]
        write_replica(root, broker_id, batches)
    return list(replica_divergence.find(harness.read(root)))


def test_each_replica_names_its_own_lost_records_without_those_that_were_resent(
    findings_of_three_replicas,
):
    # The broker that lacks records, their number, the broker that has them, their offsets, and their producer.
    assert sorted(
        find_numbers(finding.explanation)[-5:] for finding in findings_of_three_replicas
    ) == [["3", "1", "2", "1", "7"], ["3", "2", "1", "1..2", "7"]]


@shared_fixture
def findings_of_other_marker(root, field):
    data = builders.batch(
        0, 2, producer_id=1, producer_epoch=0, base_sequence=0, transactional=True
    )
    for broker_id, marker in ((1, {}), (2, {field: NOW_MS + DAY_MS})):
        batches = [data, builders.marker(2, **marker), builders.batch(3, 3)]
        write_replica(root, broker_id, batches)
    return list_findings(root, CODE, "class", "first_offset")


@pytest.mark.parametrize(
    ("field", "expected"), [("delete_horizon_ms", []), ("timestamp_ms", [(LOSS[0], 2)])]
)
def test_a_delete_horizon_on_one_replica_is_no_difference(findings_of_other_marker, expected):
    """Each replica's cleaner writes the horizon into the batch (KIP-534), and its checkpoint only afterwards."""
    assert findings_of_other_marker == expected


@shared_fixture
def findings_of_old_and_new_log(root, old, new, incarnation):
    old_batches, new_batches = (
        [
            builders.batch(offset, partition_leader_epoch=epoch, timestamp_ms=time_ms)
            for offset, epoch in enumerate(leader_epochs)
        ]
        for leader_epochs, time_ms in ((old, NOW_MS), (new, NOW_MS + DAY_MS))
    )
    if old[0] == new[0]:
        new_batches[0] = old_batches[0]
    write_replica(root, 1, old_batches, incarnation)
    write_replica(root, 2, new_batches, incarnation)
    return harness.find(root)


@pytest.mark.parametrize(
    ("old", "new", "incarnation", "expected"),
    [
        pytest.param([2, 2, 3], [0, 0, 1, 1], None, RECREATED, id="leader epochs went back"),
        pytest.param([2, 2, 3, 3, 3], [0, 0], None, RECREATED, id="the old log is longer"),
        pytest.param([0, 0, 0], [0, 0, 0], 0, LOSS, id="same topic id"),
        pytest.param([2, 2, 3], [0, 0, 1, 1], 0, LOSS, id="same topic id, leader epochs went back"),
        pytest.param([0, 0, 0], [0, 0, 0], None, LOSS, id="same first batch"),
        pytest.param([2, 2, 3], [4, 4, 4, 4], None, LOSS, id="an emptied replica led"),
    ],
)
def test_a_recreated_topic_is_no_loss(findings_of_old_and_new_log, expected):
    assert [
        (row["class"], row["severity"], row["certainty"]) for row in findings_of_old_and_new_log
    ] == [expected]


def replay_recreated(root, old_epoch, *, lacks_marker=False, has_time=True, incarnation=1):
    """Broker 2 was down and kept the directory of the deleted topic. Returns the broker that is replayed."""
    logs = start(1)
    for at in range(0, 60_000, 5_000):
        logs.transaction(at, has_marker=not (lacks_marker and at == 10_000))
    logs.write_one_broker(root).finish()
    writer = {"producer_id": 7, "partition_leader_epoch": old_epoch}
    batches = [builders.batch(transactional=has_time, **writer)]
    if has_time:
        batches.append(builders.marker(1, timestamp_ms=NOW_MS - DAY_MS, **writer))
    write_replica(root, 2, batches, incarnation)
    (replica,) = harness.read(root).list_replayed(TOPIC)
    return replica.broker_id


@shared_fixture
def recreated_topic(root, lacks_marker, old_epoch):
    broker_id = replay_recreated(root, old_epoch, lacks_marker=lacks_marker)
    return broker_id, list_faults(root)


@pytest.mark.parametrize("old_epoch", [0, 57])
@pytest.mark.parametrize("lacks_marker", [False, True])
def test_the_recreated_topic_is_replayed(recreated_topic, lacks_marker):
    broker_id, faults = recreated_topic
    assert broker_id == 1
    assert faults == (["marker_audit/missing"] if lacks_marker else [])


@shared_fixture
def replayed_broker_id(root, old_epoch, lack):
    return replay_recreated(root, old_epoch, **lack)


@pytest.mark.parametrize("lack", [{"has_time": False}, {"incarnation": None}], ids=str)
@pytest.mark.parametrize(("old_epoch", "broker_id"), [(0, 1), (57, 2)])
def test_without_times_or_topic_ids_the_leader_epochs_decide(replayed_broker_id, broker_id):
    assert replayed_broker_id == broker_id


@pytest.mark.parametrize(
    ("other", "expected"),
    [
        (Lineage(0, 4, 5, 9), True),
        (Lineage(0, 0, 5, 9), False),
        (Lineage(0, 4, 5, 0), False),
        (Lineage(7, 4, 5, 9), False),
    ],
)
def test_a_log_continues_another_from_offset_0_with_later_leaders_and_times(other, expected):
    older = Lineage(0, 0, 3, 5)
    assert is_continuation(older, other) is is_continuation(other, older) is expected


def test_logs_without_leader_epochs_show_no_continuation():
    assert not is_continuation(Lineage(0, -1, -1, 0), Lineage(0, -1, -1, 9))


@shared_fixture
def findings_of_long_difference(root):
    for broker_id, leader_epochs in {1: [0] * 9, 2: [0, 0, 1, 1, 1], 3: [0, 0, 1]}.items():
        log = LogDir(root, broker_id)
        log.segment(
            "orders",
            0,
            [
                builders.batch(offset, partition_leader_epoch=epoch)
                for offset, epoch in enumerate(leader_epochs)
            ],
        )
        log.segment("equal", 0, [builders.batch(offset) for offset in range(7)])
        log.finish(high_watermarks=log.log_ends)
    return harness.find(root)


def test_a_difference_of_many_batches_is_one_finding(findings_of_long_difference):
    (finding,) = findings_of_long_difference
    assert (finding["first_offset"], find_numbers(finding["title"])) == (2, ["2", "1", "2"])
    assert (finding["class"], finding["last_offset"]) == ("same_offset_other_bytes", 8)


@shared_fixture
def comparison_rows(root, sequences):
    for broker_id, by_offset in enumerate(({0: 0, 1: 1, 2: 2}, sequences)):
        batches = [
            builders.batch(offset, producer_id=1, producer_epoch=0, base_sequence=sequence)
            for offset, sequence in by_offset.items()
        ]
        log = LogDir(root, broker_id)
        log.segment("orders", 0, batches)
        log.finish()
    return harness.read(root).read_rows(silver.REPLICA_COMPARISON)


@pytest.mark.parametrize(
    ("sequences", "results"),
    [
        pytest.param({0: 0, 1: 1, 2: 2}, [], id="equal"),
        pytest.param({0: 0, 1: 1}, [], id="lagging"),
        pytest.param({1: 1, 2: 2}, [], id="shorter retention"),
        pytest.param({0: 0, 1: 2, 2: 1}, ["same", "different", "different"], id="swapped"),
    ],
)
def test_only_unequal_replicas_are_compared_by_row(comparison_rows, results):
    assert {row["base_offset"]: row["result"] for row in comparison_rows} == dict(
        enumerate(results)
    )


@shared_fixture
def findings_of_tail(root, markers):
    tail = builders.batch(2, producer_id=7, producer_epoch=0, base_sequence=0, transactional=True)
    for broker_id, batches in {1: [tail], 2: []}.items():
        log = LogDir(root, broker_id)
        log.segment(TOPIC, 0, [builders.batch(0, 2), *batches])
        log.finish(clean=False, high_watermarks={(TOPIC, 0): 2})
    audit = harness.read(root)
    old_id, new_id = (
        replica.replica_id
        for replica in sorted(audit.replicas, key=lambda replica: replica.broker_id)
    )
    session = {
        "producer_id": 7,
        "producer_epoch": 0,
        "transaction_epoch": 0,
        "is_transactional": True,
    }
    place = {"replica_id": old_id, "replayed_id": new_id, "base_offset": 2, "last_offset": 2}
    commit = session | {"replica_id": new_id, "marker_type": builders.COMMIT}
    columns = ("marker_offset", "first_offset", "alignment")
    rows = make_facts(
        replica_comparison=[session | place | {"result": "beyond_end"}],
        partition_txn=[commit | dict(zip(columns, marker)) for marker in markers],
    )
    return list(replica_divergence.find(replace(rows, replicas=audit.replicas)))


@pytest.mark.parametrize(
    ("markers", "label"),
    [
        pytest.param([(2, None, "aligned")], "lost_tail", id="its COMMIT has no data"),
        pytest.param([(2, None, "resent")], "uncommitted_tail", id="an earlier COMMIT was resent"),
        pytest.param([(1, None, "aligned")], "uncommitted_tail", id="before the tail"),
        pytest.param([(3, 2, "aligned"), (4, None, "aligned")], "uncommitted_tail", id="later"),
    ],
)
def test_only_the_next_commit_shows_that_a_tail_was_acknowledged(findings_of_tail, label):
    """Before transaction.version 2, all transactions of a session have the same epoch."""
    (finding,) = findings_of_tail
    assert finding.label == label
