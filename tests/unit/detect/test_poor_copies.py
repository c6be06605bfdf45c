"""Copies that lack a piece or were made over an older copy. The audit names the piece and raises no alarm."""

import shutil
from pathlib import Path

import pytest

from pipeline.gold import coverage_report
from pipeline.report.completeness import find_gaps
from pipeline.run.publish import explain_unmet_requirements
from tests import builders, harness, log_layout
from tests.builders import NOW_MS
from tests.recordings import recording
from tests.unit.detect.small import HOUR_MS, STATE_TOPIC, TOPIC, find_alarms, start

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


ENDS = f"{TOPIC}-0 ends at 12, below its"
ONLY_INDEX = f"{FIRST} is missing, only the index is in the copy"
CASES = {
    "newest log": (
        _remove(f"{TOPIC}-0/{SECOND}"),
        f"{ENDS} high watermark 24: {SECOND} is missing",
    ),
    "first log": (_remove(f"{TOPIC}-0/{FIRST}"), f"{TOPIC}-0: {ONLY_INDEX}"),
    "only log": (_remove("payments-0/*.log"), f"payments-0: {ONLY_INDEX}, its high watermark is 5"),
    "coordinator's log": (
        _remove(f"{STATE_TOPIC}-0/*.log"),
        f"{STATE_TOPIC}-0: {ONLY_INDEX}, its high watermark is 37",
    ),
    "newest segment": (
        _remove(f"{TOPIC}-0/*12.*"),
        f"{ENDS} {{checkpoint}} 24: the end of {FIRST} or a later segment is missing",
    ),
    "content of the newest log": (
        _empty_log,
        f"{ENDS} {{checkpoint}} 24: the end of {SECOND} or a later segment is missing",
    ),
}


@pytest.mark.parametrize("is_clean", [False, True], ids=["running", "stopped"])
@pytest.mark.parametrize("name", CASES)
def test_what_a_copy_lacks_is_named_and_proves_nothing(name, is_clean, tmp_path):
    leave_out, words = CASES[name]
    leave_out(_copy(tmp_path, is_clean=is_clean))
    expected = [words.format(checkpoint="high watermark" if is_clean else "recovery point")]
    if name == "first log" and not is_clean:
        expected = []  # Retention may have removed it during the copy.
    certain = [piece.what for piece in _list_missing(tmp_path) if piece.is_certain]
    assert certain == expected
    assert not find_alarms(tmp_path, copy_started_ms=None if is_clean else NOW_MS + 5 * HOUR_MS)
    descriptions = {gap.what for gap in find_gaps(str(tmp_path)) if gap.is_certain}
    assert descriptions >= set(certain), "doctor says the same"
    assert all("no partition of" in description for description in descriptions - set(certain))


@pytest.mark.parametrize("is_clean", [False, True], ids=["running", "stopped"])
def test_a_whole_copy_lacks_nothing(is_clean, tmp_path):
    _copy(tmp_path, is_clean=is_clean)
    assert _list_missing(tmp_path) == []
    assert find_gaps(str(tmp_path)) == []


def test_a_checkpoint_that_was_copied_after_the_data_is_ahead(tmp_path):
    folder = _copy(tmp_path, is_clean=False)
    marks = {(TOPIC, 0): 30, (STATE_TOPIC, 0): 40, ("payments", 0): 5}
    (folder / "replication-offset-checkpoint").write_bytes(log_layout.offset_checkpoint(marks))
    pieces = _list_missing(tmp_path)
    assert [(piece.topic, piece.is_certain) for piece in pieces] == [
        (STATE_TOPIC, False),
        (TOPIC, False),
    ]


@pytest.mark.parametrize(("high_watermark", "is_certain"), [(24, True), (30, False)])
def test_a_log_cannot_start_after_its_end_unless_it_went_on(high_watermark, is_certain, tmp_path):
    folder = _copy(tmp_path, is_clean=False)
    for name, offset in (("log-start", 28), ("replication", high_watermark)):
        content = log_layout.offset_checkpoint({(TOPIC, 0): offset})
        (folder / f"{name}-offset-checkpoint").write_bytes(content)
    (piece,) = _list_missing(tmp_path)
    assert piece.is_certain == is_certain == ("below its log start offset 28" in piece.what)


def test_the_file_of_an_earlier_clean_stop_says_nothing(tmp_path):
    """A running broker was copied over the copy of a stop; its newest marker had yet to come."""
    folder = _copy(tmp_path, is_clean=True)
    log = folder / f"{TOPIC}-0" / SECOND
    log.write_bytes(log.read_bytes()[:-78])
    assert "hanging_transaction/not_in_transaction" in find_alarms(_move_checkpoints(tmp_path, 23))
    assert not find_alarms(_move_checkpoints(tmp_path, 12))


def _move_checkpoints(root, offset):
    """Sets the data partition's recovery point and high watermark."""
    for name in ("recovery-point-offset-checkpoint", "replication-offset-checkpoint"):
        (file,) = root.rglob(name)
        lines = file.read_text().splitlines()
        lines = [f"{TOPIC} 0 {offset}" if line.startswith(TOPIC) else line for line in lines]
        file.write_text("\n".join([*lines, ""]))
    return root


@pytest.mark.parametrize("base", [20, 100], ids=["in-the-log", "behind-it"])
def test_segments_of_a_deleted_topic_are_no_part_of_the_new_one(base, tmp_path):
    folder = _copy(tmp_path, is_clean=True)
    old = [builders.batch(base + at, producer_id=7, base_sequence=at) for at in range(10)]
    (folder / f"{TOPIC}-0" / log_layout.segment_name(base)).write_bytes(b"".join(old))
    audit = harness.read(tmp_path)
    (place,) = audit.list_replayed(TOPIC)
    assert (place.log_end_offset, place.is_one_instant, place.is_complete) == (24, True, True)
    assert audit.missing_pieces == []
    assert not find_alarms(tmp_path)


def test_an_old_folder_of_one_broker_is_a_copy_of_its_own(tmp_path):
    """Beside it lie two brokers of one moment."""
    logs = start(1).commit_regularly(0, 600_000)
    logs.write_to(tmp_path / "new")
    logs.write_to(tmp_path / "older", data=40, states=40)
    for number, old in enumerate(("new/broker-1", "new/broker-2", "older/broker-1")):
        shutil.move(tmp_path / old, tmp_path / f"{number}")
    shutil.rmtree(tmp_path / "new")
    shutil.rmtree(tmp_path / "older")
    audit = harness.read(tmp_path)
    assert {Path(log_dir.path).name: log_dir.copy for log_dir in audit.plan.log_dirs} == {
        "0": 0,
        "1": 0,
        "2": 1,
    }
    assert not find_alarms(tmp_path)


@pytest.mark.parametrize(("epoch", "is_clean"), [(6, True), (5, False)], ids=["one-stop", "two"])
def test_disks_of_one_broker_stopped_together(epoch, is_clean, tmp_path):
    """Every start gives a broker another epoch: a disk of an earlier stop is of an earlier copy."""
    for disk, topic in (("a", TOPIC), ("b", "payments")):
        log = log_layout.LogDir(tmp_path / disk)
        log.segment(topic, 0, [builders.batch(0, 5)])
        folder = log.finish()
        (folder / "meta.properties").write_bytes(log_layout.meta_properties(1, disk=disk))
    (folder / ".kafka_cleanshutdown").write_text(f'{{"version":0,"brokerEpoch":{epoch}}}')
    audit = harness.read(tmp_path)
    assert {log_dir.is_clean_shutdown for log_dir in audit.plan.log_dirs} == {is_clean}


def test_a_disk_that_was_full_damages_no_log(tmp_path):
    """The copy of one segment ends in a batch, and all later files are empty."""
    folder = _copy(tmp_path, is_clean=True) / f"{TOPIC}-0"
    (folder / FIRST).write_bytes((folder / FIRST).read_bytes()[:-10])
    (folder / SECOND).write_bytes(b"")
    (piece,) = (piece for piece in _list_missing(tmp_path) if piece.is_certain)
    assert piece.what.startswith(f"{TOPIC}-0 ends at ")
    assert not find_alarms(tmp_path)


def test_a_deleted_topic_that_only_old_recovery_points_name_is_not_missing(tmp_path):
    folder = _copy(tmp_path, is_clean=False)
    shutil.rmtree(folder / "payments-0")
    assert [piece.topic for piece in _list_missing(tmp_path)] == ["payments"]
    watermarks = f"0\n2\n{TOPIC} 0 24\n{STATE_TOPIC} 0 37\n"
    (folder / "replication-offset-checkpoint").write_text(watermarks)
    assert _list_missing(tmp_path) == []


@pytest.mark.parametrize("is_cut", [False, True])
def test_a_cut_follower_is_named_in_the_states_but_is_no_doubt(is_cut, tmp_path):
    batches = [builders.batch(offset) for offset in range(3)]
    for broker_id in (1, 2):
        log = log_layout.LogDir(tmp_path, broker_id)
        file = log.segment(TOPIC, 0, batches)
        log.finish()
    if is_cut:
        file.write_bytes(batches[0])
    audit, codes = harness.read(tmp_path), ("visibility", "damaged_log")
    states = coverage_report.describe_detectors(audit, dict.fromkeys(codes))
    expected = "judged except for the indexes and snapshots of broker 2" if is_cut else "judged"
    assert {state.text.partition(":")[0] for state in states.values()} == {expected}
    assert coverage_report.list_doubts(audit) == explain_unmet_requirements(codes, states) == []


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


@pytest.mark.parametrize(
    ("mistake", "words"),
    [
        (_keep_backup, "a second copy of a partition"),
        (_lose_checkpoints_and_end, "without recovery-point-offset-checkpoint"),
        (_cut_txn_index, ".txnindex ends inside an entry"),
        (_copy_over_another_cluster, "two copies were mixed"),
    ],
)
def test_a_mistake_in_copying_a_healthy_broker_is_named(mistake, words, tmp_path):
    mistake(shutil.copytree(recording("01") / "logs" / "broker-1", tmp_path / "broker-1"))
    audit = harness.read(tmp_path)
    assert [
        row["title"] for row in audit.findings if row["severity"] in ("critical", "major")
    ] == []
    assert any(words in doubt for doubt in coverage_report.list_doubts(audit))


@pytest.mark.parametrize("last_byte", [b"", b"x"], ids=["cut", "changed"])
def test_a_transaction_whose_owner_is_unreadable_does_not_hang(last_byte, tmp_path):
    broker = shutil.copytree(recording("10a") / "logs" / "broker-1", tmp_path / "broker-1")
    file = broker / f"{STATE_TOPIC}-0" / FIRST  # The cleaner left only the record of `c-open-id`.
    file.write_bytes(file.read_bytes()[:-1] + last_byte)
    codes = {row["code"] for row in harness.find(tmp_path) if row["severity"] != "info"}
    assert codes == {"damaged_log"}


def test_an_emptied_segment_counts_as_missing(tmp_path):
    broker = shutil.copytree(recording("10a") / "logs" / "broker-1", tmp_path / "broker-1")
    (broker / f"{STATE_TOPIC}-0" / FIRST).write_bytes(b"")
    audit = harness.read(tmp_path)
    assert {row["severity"] for row in audit.findings} == {"info"}
    assert any(FIRST in doubt for doubt in coverage_report.list_doubts(audit))
