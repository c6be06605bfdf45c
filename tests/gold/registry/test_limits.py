"""A fault that lies inside a limit gets no finding, but the run counts what it did not check."""

from dataclasses import replace

import pytest

from pipeline.bronze.coverage.doubts import DoubtKind
from pipeline.gold.registry.extents import list_doubts
from pipeline.gold.registry.limits import count_limits
from pipeline.model.limits import Limit
from pipeline.settings.config import Config
from pipeline.wire.log_dir import partition_for
from tests.applications.by_position.plain_consumers import CASES, write_consumers
from tests.detect.small import STATE_TOPIC, TOPIC, Small, start
from tests.fetch.transactions import ORDERS, serve
from tests.support import builders, harness, log_layout
from tests.support.builders import ABORT, COMPLETE_COMMIT, NOW_MS, ONGOING, PREPARE_COMMIT
from tests.support.shared_fixtures import shared_fixture

pytestmark = [pytest.mark.spark, pytest.mark.slow]


def _commit_with_abort_marker(**state):
    logs = start(1, **state)
    logs.state(0, ONGOING, **state)
    logs.write(2)
    logs.state(10, PREPARE_COMMIT, **state)
    logs.mark(15, kind=ABORT)
    logs.state(20, COMPLETE_COMMIT)
    return logs


def duplicate_of_deleted_batch(root):
    logs = Small()
    for _ in range(2):
        logs.write(0, transactional=False, base_sequence=0)
    disk = log_layout.LogDir(root)
    disk.segment(TOPIC, 0, logs.data[1:], base_offset=1)
    disk.finish()


def wrong_marker_of_compacted_decision(root):
    _commit_with_abort_marker(is_cleaned=True).write_to(root)


def wrong_marker_after_coordinator_was_copied(root):
    _commit_with_abort_marker().write_to(root, states=1, is_clean=False)


def wrong_marker_without_coordinator(root):
    logs = _commit_with_abort_marker()
    logs.states.clear()
    logs.write_one_broker(root).finish()


def last_marker_lost(root):
    logs = start(1).commit_regularly(0, 10_000)
    logs.transaction(10_000, has_marker=False)
    logs.write_to(root, is_clean=False)


def late_write_in_next_transaction(root):
    logs = start(1)
    logs.transaction(0, kind=ABORT)
    logs.write(3)
    logs.transaction(60_000)
    logs.write_to(root)


def first_batch_twice_with_append_time(root):
    logs = Small()
    for at in (0, 500):
        logs.write(at, transactional=False, base_sequence=0, log_append_time=True)
    logs.write_one_broker(root).finish()


def abort_missing_from_index_of_running_broker(root):
    logs = start(1)
    logs.transaction(0, kind=ABORT)
    logs.transaction(5_000, kind=ABORT)
    entries = [(1, 0, 1, 2), (1, 2, 3, 4)]
    for broker, listed in ((1, entries), (2, entries[:1])):
        disk = log_layout.LogDir(root, broker)
        disk.segment(TOPIC, 0, logs.data)
        disk.segment(STATE_TOPIC, 0, logs.states)
        disk.sidecar(TOPIC, 0, 0, "txnindex", log_layout.txn_index(listed))
        if broker == 2:  # It is running, and has not flushed the second marker.
            disk.log_ends[TOPIC, 0] = 2
        disk.finish(clean=broker == 1, high_watermarks={(TOPIC, 0): 4})


def _write_follower(root, logs, partition_count, leads_one):
    """One broker of several, without the metadata log. Only a leader notes its epoch in an empty log."""
    disk = log_layout.LogDir(root)
    disk.segment(TOPIC, 0, logs.data)
    used = partition_for("writer-1", partition_count)
    for partition in range(partition_count):
        file = disk.segment(
            STATE_TOPIC, partition, logs.states if partition == used else [], base_offset=0
        )
        if leads_one and partition == (used + 1) % partition_count:
            file.with_name("leader-epoch-checkpoint").write_bytes(
                log_layout.leader_epoch_checkpoint([(0, 0)])
            )
    disk.finish(clean=False)


def follower_lacks_hanging_write(root):
    logs = start(1)
    logs.transaction(0)
    logs.write(5_000)
    logs.data.pop()
    _write_follower(root, logs, 3, leads_one=True)


def abort_served_without_list(root):
    serve("a a-", index=None).fetch_into(root)


def index_lost_after_first_fetch(root):
    served = serve("a a-", index=[("a", 0, 1)])
    served.fetch_into(root)
    served[ORDERS].indexes[1].clear()
    served.fetch_into(root)


def retry_without_idempotence(root):
    for broker in (1, 2):
        disk = log_layout.LogDir(root, broker)
        idempotent = builders.batch(6, 3, producer_id=1, producer_epoch=0, base_sequence=0)
        disk.segment(TOPIC, 0, [builders.batch(0, 3), builders.batch(3, 3), idempotent])
        disk.finish()


def dumped_marker_without_type(root):
    """No type and no usual coordinator epoch gives this checksum."""
    root.mkdir(parents=True, exist_ok=True)
    (root / "dump.txt").write_text(
        "Dumping orders-0/00000000000000000000.log\nLog starting offset: 0\n"
        "baseOffset: 0 lastOffset: 0 count: 1 baseSequence: -1 lastSequence: -1 producerId: 1 producerEpoch: 0 "
        "partitionLeaderEpoch: 0 isTransactional: true isControl: true deleteHorizonMs: OptionalLong.empty "
        f"position: 0 CreateTime: {NOW_MS} size: 78 magic: 2 compresscodec: none crc: 1234567 isvalid: true\n"
    )


def dump_with_unknown_error(root):
    dumped_marker_without_type(root)
    text = root / "dump.txt"
    text.write_text(f"Here is the dump.\n{text.read_text()}Sitzung vom Bastion-Host getrennt\n")


FAULTS = {
    Limit.FOREIGN_LINES: (dump_with_unknown_error, 1),
    Limit.UNTYPED_MARKERS: (dumped_marker_without_type, 1),
    Limit.WITHOUT_IDEMPOTENCE: (retry_without_idempotence, 2),
    Limit.REMOVED_HISTORY: (duplicate_of_deleted_batch, 1),
    Limit.OLD_MARKERS: (wrong_marker_of_compacted_decision, 1),
    Limit.NEW_MARKERS: (wrong_marker_after_coordinator_was_copied, 1),
    Limit.MARKERS_WITHOUT_COORDINATOR: (wrong_marker_without_coordinator, 1),
    Limit.LOG_ENDS: (last_marker_lost, 2),
    Limit.STALE_REPLICAS: (follower_lacks_hanging_write, 4),
    Limit.ASSUMED_IN_SYNC: (last_marker_lost, 2),
    Limit.LATE_WRITES: (late_write_in_next_transaction, 1),
    Limit.SEQUENCE_RESTARTS: (first_batch_twice_with_append_time, 1),
    Limit.TRANSACTION_INDEXES: (abort_missing_from_index_of_running_broker, 1),
    Limit.SERVED_ABORTS: (abort_served_without_list, 1),
    Limit.EARLIER_SERVED_ABORTS: (index_lost_after_first_fetch, 1),
}
WITH_OWN_TESTS = {
    Limit.EARLIER_BATCHES,
    Limit.EARLIER_NIGHTS,
    Limit.OTHER_REPEATS,
    Limit.POSSIBLE_SKIPS,
    Limit.UNASKED_COORDINATORS,
    Limit.UNCOMPARED_OFFSETS,
    Limit.UNORDERED_EPOCHS,
}
"""These are below, in `tests/fetch/test_served_offsets.py`, `tests/detect/test_new_epochs.py` and
`tests/nights/test_three_nights.py`."""


def _list_alarms(audit):
    return [row["class"] for row in audit.findings if row["severity"] != "info"]


@shared_fixture
def hidden_fault(root, limit):
    write, _ = FAULTS[limit]
    write(root)
    audit = harness.read(root)
    return _list_alarms(audit), count_limits(audit)


@pytest.mark.parametrize("limit", sorted(set(Limit) - WITH_OWN_TESTS))
def test_a_limit_that_hides_a_fault_is_counted(hidden_fault, limit):
    alarms, counts = hidden_fault
    _, count = FAULTS[limit]
    assert alarms == []
    assert counts.get(limit) == count


@shared_fixture
def limits_of_whole_history(root):
    logs = start(1)
    logs.transaction(0, version=2)
    logs.write_to(root)
    return count_limits(harness.read(root))


def test_a_whole_history_of_version_2_has_no_limit(limits_of_whole_history):
    assert limits_of_whole_history == {}


@shared_fixture
def lagging_follower(root, partition_count, leads_one):
    logs = start(1).commit_regularly(0, 20_000)
    logs.data.pop()
    _write_follower(root, logs, partition_count, leads_one)
    audit = harness.read(root, Config(copy_started_ms=NOW_MS + 300_000))
    return _list_alarms(audit), count_limits(audit)


@pytest.mark.parametrize(("partition_count", "leads_one"), [(3, True), (12, False)])
def test_a_follower_that_lacks_a_marker_is_not_accused(lagging_follower):
    alarms, counts = lagging_follower
    assert alarms == []
    assert Limit.STALE_REPLICAS in counts


@shared_fixture
def clock_set_back(root, until_ms, has_open_data):
    """The partition is copied at 200 s. Then the coordinator's clock goes back to 100 s."""
    logs = start(1).commit_regularly(0, 200_000)
    copied = len(logs.data) + has_open_data
    logs.commit_regularly(100_001, until_ms)
    logs.write_to(root, data=copied, is_clean=False)
    audit = harness.read(root, Config(copy_started_ms=NOW_MS + 200_000))
    return _list_alarms(audit), {doubt.kind for doubt in list_doubts(audit)}


@pytest.mark.parametrize(
    ("until_ms", "has_open_data"), [(120_000, False), (230_000, False), (105_000, True)]
)
def test_a_clock_that_is_set_back_proves_no_missing_marker(clock_set_back, has_open_data):
    """Records that still lack their marker keep the run from passing."""
    alarms, doubts = clock_set_back
    assert alarms == []
    assert (DoubtKind.MAY_HANG in doubts) == has_open_data


@shared_fixture
def certainties_of_slow_transaction(root, took_ms):
    logs = start(1)
    logs.state(0, ONGOING)
    logs.write(2)
    logs.state(took_ms, PREPARE_COMMIT)
    logs.mark(took_ms + 5)
    logs.state(took_ms + 10, COMPLETE_COMMIT)
    logs.write_to(root)
    return {row["certainty"] for row in harness.find(root) if row["code"] == "slow_transaction"}


@pytest.mark.parametrize(("took_ms", "certainty"), [(55_000, "proven"), (3_600_000, "suspicion")])
def test_a_commit_after_its_timeout_may_be_a_jump_of_the_clock(
    certainties_of_slow_transaction, certainty
):
    assert certainties_of_slow_transaction == {certainty}


@shared_fixture
def limits_of_possible_skip(root):
    group = "resumed_after_retention"
    audit = harness.read(write_consumers(root, cases={group: CASES[group]}))
    findings = [replace(finding, status="new") for finding in audit.detect()]
    declared = replace(audit, config=Config(applications=[{"group": group}]))
    return count_limits(audit, findings), count_limits(declared, findings)


def test_a_possible_skip_is_counted_if_its_group_is_declared(limits_of_possible_skip):
    assert [counts.get(Limit.POSSIBLE_SKIPS) for counts in limits_of_possible_skip] == [None, 1]


@shared_fixture
def limits_of_deep(root):
    retry_without_idempotence(root)
    audit = harness.read(root)
    configs = Config(deep=True), Config(deep=True, gate={"records": {"unique": TOPIC}})
    return [count_limits(replace(audit, config=config)) for config in configs]


def test_deep_does_not_replace_the_rule_unique(limits_of_deep):
    assert [counts.get(Limit.OTHER_REPEATS) for counts in limits_of_deep] == [1, None]


@shared_fixture
def limits_with_rule(root, topic):
    retry_without_idempotence(root)
    return count_limits(harness.read(root, Config(gate={"records": {"unique": topic}})))


@pytest.mark.parametrize(("topic", "count"), [(TOPIC, None), ("other", 2)])
def test_the_rule_unique_checks_batches_without_idempotence(limits_with_rule, count):
    assert limits_with_rule.get(Limit.WITHOUT_IDEMPOTENCE) == count
