"""A transaction that begins at epoch 32767 can neither end nor time out (KAFKA-20090)."""

from pathlib import Path

import pytest

from tests.broker.conftest import run_lab
from tests.lab.questions import find_commands
from tests.lab.raw import RawProducer

pytestmark = [pytest.mark.broker, pytest.mark.slow, pytest.mark.full]


def test_the_abort_lets_consumers_go_on(tmp_path: Path) -> None:
    for lab in run_lab("4.1.0", tmp_path / "lab", {}):
        topic = lab.create_topic("exhausted", 1)
        producer = RawProducer(lab.raw, topic, bumps=True)
        producer.raise_epoch(32_766, timeout_ms=2_000)
        producer.produce(topic, 0)
        lab.wait_for_state(producer.transactional_id, "CompleteAbort")
        producer.end(commits=False)
        assert producer.epoch == 32_767
        offset = producer.produce(topic, 0)
        for _ in range(4):
            lab.settle()
        finding = lab.copy_and_audit(is_live=True).find(
            "hanging_transaction", class_="past_deadline"
        )
        assert "KAFKA-20090" in finding["advice"]
        assert lab.ask.fetch_ends(topic, 0).read_committed == offset
        describe, abort = find_commands(finding["advice"])
        assert {"Ongoing", "32767"} <= set(lab.ask.run_line(describe).split())
        lab.ask.run_line(abort)
        ends = lab.ask.fetch_ends(topic, 0)
        assert ends.read_committed == ends.read_uncommitted
