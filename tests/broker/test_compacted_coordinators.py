"""Real brokers lose markers under both protocols, and the cleaner runs before the first audit."""

from itertools import product

import pytest

from pipeline.bronze.cluster.client import Client
from pipeline.bronze.cluster.connection import load_connection
from pipeline.wire.log_dir import partition_for
from schemas.codes import TXN_TOPIC
from tests.broker.conftest import run_lab
from tests.lab.clients import consume_offsets
from tests.lab.fetching import run_fetch
from tests.lab.lab import COORDINATORS, wait_until
from tests.lab.raw import RawProducer
from tests.support import harness

pytestmark = [pytest.mark.broker, pytest.mark.full, pytest.mark.spark]
TOPIC, LONE_BROKER = "payments", 3


@pytest.fixture
def lab(tmp_path):
    yield from run_lab("4.3.1", tmp_path / "lab", {"log.cleaner.backoff.ms": 500}, nodes=3)


class Writer:
    """A producer with a partition of its own. `committed` are the offsets that it was told are committed."""

    def __init__(self, lab, partition, bumps, story):
        self.lab, self.partition, self.bumps, self.story = lab, partition, bumps, story
        self.name, self.committed = f"writer-{partition}", set()
        self.start()

    def start(self):
        self.raw = RawProducer(self.lab.routed, self.name, timeout_ms=300_000, bumps=self.bumps)

    def write(self):
        self.raw.raw = self.lab.routed
        first = self.raw.add_and_produce(TOPIC, self.partition, 2)
        self.pending = {first, first + 1}

    def end(self, *, commits):
        self.raw.raw = self.lab.routed
        self.raw.end(commits=commits)
        self.lab.wait_for_state(self.name, "CompleteCommit" if commits else "CompleteAbort")
        if commits:
            self.committed |= self.pending


def list_partitions(lab):
    with Client(load_connection(lab.cluster.bootstrap)) as client:
        return client.read_metadata().partitions


def compact_coordinators(lab, writers):
    """Waits until every replica is cleaned beyond a record that each writer adds after its last transaction."""

    def restart_all():
        for writer in writers:
            writer.start()

    restart_all()
    homes = {partition_for(writer.name, COORDINATORS) for writer in writers}
    ends = {(TXN_TOPIC, home): consume_offsets(lab, TXN_TOPIC, home)[-1] for home in homes}
    lab.ask.configure_topic(TXN_TOPIC, segment_ms="500", min_cleanable_dirty_ratio="0.01")

    def is_compacted():
        restart_all()
        checkpoints = [broker.read_cleaned_offsets() for broker in lab.cluster.brokers]
        return all(
            cleaned.get(name, 0) > end for cleaned in checkpoints for name, end in ends.items()
        )

    wait_until(is_compacted)


def test_the_first_audit_agrees_with_a_consumer(lab, tmp_path):
    cases = list(product((True, False), ("commit", "abort", "restart", "healthy")))
    lab.create_placed_topic(TOPIC, [1 if story == "healthy" else LONE_BROKER for _, story in cases])
    writers = [Writer(lab, partition, *case) for partition, case in enumerate(cases)]
    for writer in writers:
        writer.write()
        writer.end(commits=True)
        writer.write()
    lab.disconnect()
    lab.cluster.brokers[LONE_BROKER - 1].stop()
    wait_until(lambda: list_partitions(lab)[TOPIC, 0].leader is None)
    for writer in writers:
        if writer.story in ("restart", "healthy"):
            writer.start()
        else:
            writer.end(commits=writer.story == "commit")
    lab.disconnect()
    lab.start()
    wait_until(lab.is_in_sync)
    for writer in writers:
        writer.write()
        writer.end(commits=writer.story != "commit")
    compact_coordinators(lab, writers)

    run_fetch(tmp_path / "copy", "--bootstrap-server", lab.cluster.bootstrap)
    audit = harness.read(tmp_path / "copy")
    assert not audit.expected_markers
    alarms = [row for row in audit.detect() if row.topic == TOPIC and row.severity != "info"]
    assert {(row.code, row.certainty) for row in alarms} == {("mixed_epochs", "proven")}
    for writer in writers:
        damaged = writer.committed ^ set(consume_offsets(lab, TOPIC, writer.partition))
        assert bool(damaged) == (writer.story != "healthy")
        ranges = [
            span for row in alarms for span in row.ranges if span.partition == writer.partition
        ]
        named = {
            offset for span in ranges for offset in range(span.first_offset, span.last_offset + 1)
        }
        # Within one epoch, the two transactions look like one.
        has_trace = writer.bumps or writer.story == "restart"
        assert named == (damaged if has_trace else set())
