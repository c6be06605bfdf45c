"""Damages the files of a stopped broker, moves away what the advice names, and checks the started broker."""

import re
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import pytest

from pipeline.detect.files.broker_files import REBUILD_INDEXES
from tests.broker.conftest import FAULTS, VERSION_PARAMS, run_lab
from tests.lab.clients import consume_offsets
from tests.lab.lab import AuditedCopy, Finding, Lab, wait_until
from tests.lab.questions import find_commands
from tests.lab.raw import RawProducer, retry
from tests.planting import in_sidecars
from tests.planting.copied import CopiedLogs

pytestmark = [pytest.mark.broker, pytest.mark.slow]

DAMAGE = {
    "index_mismatch": ("damaged_log", in_sidecars.index_mismatch),
    "timeindex_mismatch": ("damaged_log", in_sidecars.timeindex_mismatch),
    "snapshot_mismatch": ("damaged_log", in_sidecars.snapshot_mismatch),
    "leader_epoch_mismatch": ("damaged_log", in_sidecars.leader_epoch_mismatch),
    "aborted_exposed": ("visibility", in_sidecars.aborted_exposed),
    "committed_hidden": ("visibility", in_sidecars.committed_hidden),
    "index_wrong": ("visibility", in_sidecars.index_wrong),
}
"""Each class has a topic of its name, the code of its finding, and a function that causes it."""
SNAPSHOTS_ALONE, TXNINDEX_ALONE, SNAPSHOT_ONLY = (
    "snapshots_alone",
    "txnindex_alone",
    "snapshot_only",
)


class History(NamedTuple):
    """What a partition holds: committed records, and at its end the batch of an open transaction."""

    committed_offsets: list[int]
    producer: RawProducer
    open_batch: bytes
    open_offset: int


class Repair(NamedTuple):
    """A broker that runs again after the advice was followed, and the audit that gave the advice."""

    lab: Lab
    histories: dict[str, History]
    damaged: AuditedCopy


class _PartitionInPlace(CopiedLogs):
    """Lets the planting functions change one partition in the broker's own directory."""

    def __init__(self, lab: Lab, topic: str) -> None:
        self.brokers = [lab.cluster.brokers[0].disks["."]]
        self._topic = topic

    def names(self, broker: int = 0) -> list[tuple[str, int]]:
        return [(self._topic, 0)]


@pytest.fixture(scope="module", params=VERSION_PARAMS, ids=lambda version: f"kafka-{version}")
def repair(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Repair]:
    """One stop and one start serve all kinds of damage."""
    settings = FAULTS | {"log.retention.check.interval.ms": 300, "log.segment.delete.delay.ms": 0}
    for lab in run_lab(request.param, tmp_path_factory.mktemp("files") / "lab", settings):
        histories = {
            topic: _write_history(lab, topic)
            for topic in (*DAMAGE, SNAPSHOTS_ALONE, TXNINDEX_ALONE)
        }
        _delete_hanging_records(lab)
        lab.stop()
        for topic, (_, plant) in DAMAGE.items():
            plant(_PartitionInPlace(lab, topic))
        damaged = lab.copy_and_audit(is_live=False)
        for topic, (code, _) in DAMAGE.items():
            _remove(lab, topic, _read_file_patterns(damaged.find(code, class_=topic, topic=topic)))
        _remove(lab, SNAPSHOTS_ALONE, ["*.snapshot"])
        _remove(lab, TXNINDEX_ALONE, ["*.txnindex"])
        lab.start()
        yield Repair(lab, histories, damaged)


def _list_files(lab: Lab, topic: str, pattern: str) -> list[Path]:
    return sorted((lab.cluster.brokers[0].disks["."] / f"{topic}-0").glob(pattern))


def _write_history(lab: Lab, topic: str) -> History:
    """Small indexes make the log roll, so transactions span segments."""
    lab.create_topic(topic, 1, index_interval_bytes="1", segment_index_bytes="72")
    producer = RawProducer(lab.raw, topic, timeout_ms=900_000)
    committed_offsets = []
    for commits, batch_count in (
        (True, 4),
        (False, 2),
        (False, 1),
        (True, 4),
        (False, 4),
        (True, 4),
    ):
        producer.add(topic, 0)
        offsets = [producer.produce(topic, 0, 1) for _ in range(batch_count)]
        producer.end(commits=commits)
        if commits:
            committed_offsets += offsets
    producer.add(topic, 0)
    batch = producer.batch(producer.sequences[topic, 0], 1)
    assert len(_list_files(lab, topic, "*.log")) > 2
    return History(committed_offsets, producer, batch, producer.send(topic, 0, batch))


def _delete_hanging_records(lab: Lab) -> None:
    topic = lab.create_topic(SNAPSHOT_ONLY, 1, retention_ms="1")
    lab.write_orphan(topic)
    wait_until(lambda: not _list_files(lab, topic, f"{0:020}.*"))
    lab.ask.configure_topic(topic, retention_ms="-1")
    # A starting broker drops a snapshot at the log start, so the log has to go on.
    writer = RawProducer(lab.raw, f"{topic}-writer")
    writer.add_and_produce(topic, 0)
    lab.commit(writer)


def _read_file_patterns(finding: Finding) -> list[str]:
    """Reads the files from the first sentence that names indexes.

    If the advice is about the files of one segment, the finding has to name it.
    """
    sentences = re.split(r"(?<=\.)\s+", finding["advice"])
    files = next(sentence for sentence in sentences if " .index" in sentence)
    stem = "*"
    if all(step.text in finding["advice"] for step in REBUILD_INDEXES.paragraphs):
        (stem,) = re.findall(r"\d{20}", finding["title"])
    names = re.findall(r"\.\w+|leader-epoch-checkpoint", files)
    return [stem + name if name.startswith(".") else name for name in names]


def _remove(lab: Lab, topic: str, patterns: list[str]) -> None:
    for pattern in patterns:
        for file in _list_files(lab, topic, pattern):
            file.unlink()


@pytest.mark.full
@pytest.mark.parametrize("topic", DAMAGE)
def test_the_broker_knows_transactions_and_sequences_again(repair: Repair, topic: str) -> None:
    lab, history = repair.lab, repair.histories[topic]
    history.producer.raw = lab.raw
    assert retry(lambda: history.producer.send(topic, 0, history.open_batch)) == history.open_offset
    assert lab.ask.fetch_ends(topic, 0).read_committed == history.open_offset
    assert consume_offsets(lab, topic, 0) == history.committed_offsets
    for pattern in ("*.index", "*.timeindex"):
        files = _list_files(lab, topic, pattern)
        assert len(files) == len(_list_files(lab, topic, "*.log"))
        assert all(file.stat().st_size for file in files[:-1])
    (epochs,) = _list_files(lab, topic, "leader-epoch-checkpoint")
    assert epochs.read_text().splitlines()[2] == "0 0"


@pytest.mark.full
def test_the_warnings_against_moving_fewer_files_are_true(repair: Repair) -> None:
    lab, histories, _ = repair
    assert histories[SNAPSHOTS_ALONE].open_offset in consume_offsets(lab, SNAPSHOTS_ALONE, 0)
    assert set(consume_offsets(lab, TXNINDEX_ALONE, 0)) > set(
        histories[TXNINDEX_ALONE].committed_offsets
    )


def test_the_abort_ends_a_transaction_that_only_a_snapshot_holds(repair: Repair) -> None:
    lab = repair.lab
    assert lab.ask.fetch_open_transactions(SNAPSHOT_ONLY, 0) == {(424_242, 0)}
    assert lab.ask.fetch_ends(SNAPSHOT_ONLY, 0) == (3, 7)
    advice = repair.damaged.find("hanging_transaction", class_=SNAPSHOT_ONLY)["advice"]
    abort = next(command for command in find_commands(advice) if " abort " in command)
    lab.ask.run_line(abort)
    assert lab.ask.fetch_open_transactions(SNAPSHOT_ONLY, 0) == set()
    assert lab.ask.fetch_ends(SNAPSHOT_ONLY, 0) == (8, 8)


@pytest.mark.full
def test_the_next_audit_finds_no_damage(repair: Repair) -> None:
    repair.lab.stop()
    topics = {fault.topic for fault in repair.lab.copy_and_audit(is_live=False).faults}
    assert not topics & DAMAGE.keys()
