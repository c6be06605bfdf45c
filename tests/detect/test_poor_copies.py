"""Copies that lack a piece or were made over an older copy. The audit names the piece and raises no alarm."""

import shutil
from pathlib import Path

import pytest

from pipeline.bronze.coverage.completeness import find_gaps
from pipeline.bronze.coverage.doubts import list_unmet_requirements
from pipeline.bronze.coverage.files.missing_pieces import AHEAD, BEGINS_INSIDE, END
from pipeline.gold.registry.extents import describe_detectors
from tests.detect.small import HOUR_MS, STATE_TOPIC, TOPIC, find_alarms, start
from tests.support import builders, harness, log_layout
from tests.support.builders import NOW_MS
from tests.support.doubts import extract_facts, list_doubts
from tests.support.recordings import recording
from tests.support.shared_fixtures import shared_fixture
from tests.support.shared_spark import map_together
from tests.support.texts import has_facts

pytestmark = [pytest.mark.spark, pytest.mark.slow]

FIRST, SECOND = log_layout.segment_name(0), log_layout.segment_name(12)


def _copy(root, *, is_clean):
    """Writes twelve transactions. Their data is in two segments, each with its indexes."""
    logs = start(1).commit_regularly(0, 12 * 60_000, every_ms=60_000)
    log = log_layout.LogDir(root)
    log.segment(TOPIC, 0, logs.data[:12])
    log.segment(TOPIC, 0, logs.data[12:])
    log.segment(STATE_TOPIC, 0, logs.states)
    log.segment("payments", 0, [builders.batch(0, 5)])
    for topic, base in ((TOPIC, 0), (TOPIC, 12), (STATE_TOPIC, 0), ("payments", 0)):
        for suffix in ("index", "timeindex"):
            log.sidecar(topic, 0, base, suffix, b"")
    return log.finish(clean=is_clean)


def _remove(pattern):
    return lambda folder: [file.unlink() for file in folder.glob(pattern)]


def _empty_log(folder):
    """Does what a full disk does to a copy."""
    (folder / f"{TOPIC}-0" / SECOND).write_bytes(b"")


def _list_missing(root):
    return harness.read(root).missing_pieces


CASES = {
    "newest log": (_remove(f"{TOPIC}-0/{SECOND}"), [f"{TOPIC}-0", "12", "24", SECOND]),
    "first log": (_remove(f"{TOPIC}-0/{FIRST}"), [f"{TOPIC}-0", FIRST]),
    "only log": (_remove("payments-0/*.log"), ["payments-0", FIRST, "5"]),
    "coordinator's log": (_remove(f"{STATE_TOPIC}-0/*.log"), [f"{STATE_TOPIC}-0", FIRST, "37"]),
    "newest segment": (_remove(f"{TOPIC}-0/*12.*"), [f"{TOPIC}-0", "12", "24", FIRST]),
    "content of the newest log": (_empty_log, [f"{TOPIC}-0", "12", "24", SECOND]),
}
"""How to spoil a copy, and the partition, offsets and file that the description of the gap has to name."""


@shared_fixture
def incomplete_copy(root, name, is_clean):
    leave_out, facts = CASES[name]
    leave_out(_copy(root, is_clean=is_clean))
    expected = [facts]
    if name == "first log" and not is_clean:
        expected = []  # Retention may have removed it during the copy.
    missing = _list_missing(root)
    alarms = find_alarms(root, copy_started_ms=None if is_clean else NOW_MS + 5 * HOUR_MS)
    return expected, missing, alarms, find_gaps(str(root))


@pytest.mark.parametrize("is_clean", [False, True], ids=["running", "stopped"])
@pytest.mark.parametrize("name", CASES)
def test_what_a_copy_lacks_is_named_and_proves_nothing(incomplete_copy):
    expected, missing, alarms, gaps = incomplete_copy
    certain = [piece.what for piece in missing if piece.is_certain]
    assert list(map(extract_facts, certain)) == expected
    assert not alarms
    descriptions = {gap.what for gap in gaps if gap.is_certain}
    assert descriptions >= set(certain), "doctor says the same"
    assert all(STATE_TOPIC in description for description in descriptions - set(certain))


@shared_fixture
def whole_copy(root, is_clean):
    _copy(root, is_clean=is_clean)
    return _list_missing(root), find_gaps(str(root))


@pytest.mark.parametrize("is_clean", [False, True], ids=["running", "stopped"])
def test_a_whole_copy_lacks_nothing(whole_copy):
    missing, gaps = whole_copy
    assert missing == []
    assert gaps == []


@shared_fixture
def missing_before_checkpoint(root):
    folder = _copy(root, is_clean=False)
    marks = {(TOPIC, 0): 30, (STATE_TOPIC, 0): 40, ("payments", 0): 5}
    (folder / "replication-offset-checkpoint").write_bytes(log_layout.offset_checkpoint(marks))
    return _list_missing(root)


def test_a_checkpoint_that_was_copied_after_the_data_is_ahead(missing_before_checkpoint):
    assert [(piece.topic, piece.is_certain) for piece in missing_before_checkpoint] == [
        (STATE_TOPIC, False),
        (TOPIC, False),
    ]


@shared_fixture
def missing_before_log_start(root, high_watermark):
    folder = _copy(root, is_clean=False)
    for name, offset in (("log-start", 28), ("replication", high_watermark)):
        content = log_layout.offset_checkpoint({(TOPIC, 0): offset})
        (folder / f"{name}-offset-checkpoint").write_bytes(content)
    return _list_missing(root)


@pytest.mark.parametrize(("high_watermark", "is_certain"), [(24, True), (30, False)])
def test_a_log_cannot_start_after_its_end_unless_it_went_on(missing_before_log_start, is_certain):
    (piece,) = missing_before_log_start
    assert piece.is_certain == is_certain == has_facts(piece.what, 28)


@shared_fixture
def alarms_by_checkpoint(root):
    def audit(offset):
        log = _copy(root / str(offset), is_clean=True) / f"{TOPIC}-0" / SECOND
        log.write_bytes(log.read_bytes()[:-78])
        return find_alarms(_move_checkpoints(root / str(offset), offset))

    return map_together(audit, (23, 12))


def test_the_file_of_an_earlier_clean_stop_says_nothing(alarms_by_checkpoint):
    """A running broker was copied over the copy of a stop; its newest marker had yet to come."""
    at_end, earlier = alarms_by_checkpoint
    assert "hanging_transaction/not_in_transaction" in at_end
    assert not earlier


def _move_checkpoints(root, offset):
    """Sets the data partition's recovery point and high watermark."""
    for name in ("recovery-point-offset-checkpoint", "replication-offset-checkpoint"):
        (file,) = root.rglob(name)
        lines = file.read_text().splitlines()
        lines = [f"{TOPIC} 0 {offset}" if line.startswith(TOPIC) else line for line in lines]
        file.write_text("\n".join([*lines, ""]))
    return root


@shared_fixture
def audit_with_old_segments(root, base):
    folder = _copy(root, is_clean=True)
    old = [builders.batch(base + at, producer_id=7, base_sequence=at) for at in range(10)]
    (folder / f"{TOPIC}-0" / log_layout.segment_name(base)).write_bytes(b"".join(old))
    return harness.read(root), find_alarms(root)


@pytest.mark.parametrize("base", [20, 100], ids=["in-the-log", "behind-it"])
def test_segments_of_a_deleted_topic_are_no_part_of_the_new_one(audit_with_old_segments):
    audit, alarms = audit_with_old_segments
    (place,) = audit.list_replayed(TOPIC)
    assert (place.log_end_offset, place.is_one_instant, place.is_complete) == (24, True, True)
    assert audit.missing_pieces == []
    assert not alarms


@shared_fixture
def audit_with_old_folder(root):
    logs = start(1).commit_regularly(0, 600_000)
    logs.write_to(root / "new")
    logs.write_to(root / "older", data=40, states=40)
    for number, old in enumerate(("new/broker-1", "new/broker-2", "older/broker-1")):
        shutil.move(root / old, root / f"{number}")
    shutil.rmtree(root / "new")
    shutil.rmtree(root / "older")
    return harness.read(root), find_alarms(root)


def test_an_old_folder_of_one_broker_is_a_copy_of_its_own(audit_with_old_folder):
    """Beside it lie two brokers of one moment."""
    audit, alarms = audit_with_old_folder
    assert {Path(log_dir.path).name: log_dir.copy for log_dir in audit.plan.log_dirs} == {
        "0": 0,
        "1": 0,
        "2": 1,
    }
    assert not alarms


@shared_fixture
def audit_of_two_disks(root, epoch):
    for disk, topic in (("a", TOPIC), ("b", "payments")):
        log = log_layout.LogDir(root / disk)
        log.segment(topic, 0, [builders.batch(0, 5)])
        folder = log.finish()
        (folder / "meta.properties").write_bytes(log_layout.meta_properties(1, disk=disk))
    (folder / ".kafka_cleanshutdown").write_text(f'{{"version":0,"brokerEpoch":{epoch}}}')
    return harness.read(root)


@pytest.mark.parametrize(("epoch", "is_clean"), [(6, True), (5, False)], ids=["one-stop", "two"])
def test_disks_of_one_broker_stopped_together(audit_of_two_disks, is_clean):
    """Every start gives a broker another epoch: a disk of an earlier stop is of an earlier copy."""
    assert {log_dir.is_clean_shutdown for log_dir in audit_of_two_disks.plan.log_dirs} == {is_clean}


@shared_fixture
def copy_to_full_disk(root):
    folder = _copy(root, is_clean=True) / f"{TOPIC}-0"
    (folder / FIRST).write_bytes((folder / FIRST).read_bytes()[:-10])
    (folder / SECOND).write_bytes(b"")
    return _list_missing(root), find_alarms(root)


def test_a_disk_that_was_full_damages_no_log(copy_to_full_disk):
    """The copy of one segment ends in a batch, and all later files are empty."""
    missing, alarms = copy_to_full_disk
    (piece,) = (piece for piece in missing if piece.is_certain)
    assert (piece.topic, piece.partition) == (TOPIC, 0)
    assert piece.kind in (END, AHEAD)
    assert not alarms


@shared_fixture
def missing_of_deleted_topic(root):
    folder = _copy(root, is_clean=False)
    shutil.rmtree(folder / "payments-0")
    before = _list_missing(root)
    watermarks = f"0\n2\n{TOPIC} 0 24\n{STATE_TOPIC} 0 37\n"
    (folder / "replication-offset-checkpoint").write_text(watermarks)
    return before, _list_missing(root)


def test_a_deleted_topic_that_only_old_recovery_points_name_is_not_missing(
    missing_of_deleted_topic,
):
    before, after = missing_of_deleted_topic
    assert [piece.topic for piece in before] == ["payments"]
    assert after == []


@shared_fixture
def audit_of_cut_follower(root, is_cut):
    batches = [builders.batch(offset) for offset in range(3)]
    for broker_id in (1, 2):
        log = log_layout.LogDir(root, broker_id)
        file = log.segment(TOPIC, 0, batches)
        log.finish()
    if is_cut:
        file.write_bytes(batches[0])
    audit, codes = harness.read(root), ("visibility", "damaged_log")
    states = describe_detectors(audit, dict.fromkeys(codes))
    return codes, states, list_doubts(audit)


@pytest.mark.parametrize("is_cut", [False, True])
def test_a_cut_follower_is_named_in_the_states_but_is_no_doubt(audit_of_cut_follower, is_cut):
    codes, states, doubts = audit_of_cut_follower
    found = {(state.extent, "broker 2" in state.text) for state in states.values()}
    assert found == {("with_exceptions" if is_cut else "whole", is_cut)}
    assert doubts == list_unmet_requirements(codes, states) == []


def _keep_backup(broker):
    shutil.copytree(broker / "orders-0", broker / "orders-0-20261126")


def _lose_checkpoints_and_end(broker):
    newest = max(broker.glob("audit-0/*.log"))
    for pattern in ("*-checkpoint", f"audit-0/{newest.stem}.*", "audit-0/*.snapshot"):
        for file in broker.glob(pattern):
            file.unlink()


def _cut_txn_index(broker):
    file = min(broker.glob("payments-0/*.txnindex"))
    file.write_bytes(file.read_bytes()[:50])


def _copy_over_another_cluster(broker):
    for number in ("02", "01"):
        shutil.copytree(recording(number) / "logs" / "broker-1", broker, dirs_exist_ok=True)


@shared_fixture
def audit_after_mistake(root, mistake):
    mistake(shutil.copytree(recording("01") / "logs" / "broker-1", root / "broker-1"))
    audit = harness.read(root)
    return audit.findings, list_doubts(audit)


@pytest.mark.parametrize(
    ("mistake", "words"),
    [
        (_keep_backup, "backup"),
        (_lose_checkpoints_and_end, "recovery-point-offset-checkpoint"),
        (_cut_txn_index, ".txnindex"),
        (_copy_over_another_cluster, BEGINS_INSIDE),
    ],
)
def test_a_mistake_in_copying_a_healthy_broker_is_named(audit_after_mistake, words):
    findings, doubts = audit_after_mistake
    assert [row["title"] for row in findings if row["severity"] in ("critical", "major")] == []
    assert any(words in doubt for doubt in doubts)


@shared_fixture
def findings_of_unreadable_owner(root, last_byte):
    broker = shutil.copytree(recording("10a") / "logs" / "broker-1", root / "broker-1")
    file = broker / f"{STATE_TOPIC}-0" / FIRST  # The cleaner left only the record of `c-open-id`.
    file.write_bytes(file.read_bytes()[:-1] + last_byte)
    return harness.find(root)


@pytest.mark.parametrize("last_byte", [b"", b"x"], ids=["cut", "changed"])
def test_a_transaction_whose_owner_is_unreadable_does_not_hang(findings_of_unreadable_owner):
    codes = {row["code"] for row in findings_of_unreadable_owner if row["severity"] != "info"}
    assert codes == {"damaged_log"}


@shared_fixture
def audit_of_emptied_segment(root):
    broker = shutil.copytree(recording("10a") / "logs" / "broker-1", root / "broker-1")
    (broker / f"{STATE_TOPIC}-0" / FIRST).write_bytes(b"")
    audit = harness.read(root)
    return audit.findings, list_doubts(audit)


def test_an_emptied_segment_counts_as_missing(audit_of_emptied_segment):
    findings, doubts = audit_of_emptied_segment
    assert {row["severity"] for row in findings} == {"info"}
    assert any(FIRST in doubt for doubt in doubts)
