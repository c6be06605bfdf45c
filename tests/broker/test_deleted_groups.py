"""The advice for a group that the coordinator deletes while its first offsets are pending (KAFKA-19163)."""

from pathlib import Path

import pytest

from tests.broker.conftest import run_lab
from tests.broker.test_groups import make_coordinators
from tests.defects.consuming import send, start_plain_producer
from tests.defects.scenarios.kafka_19163 import SETTINGS, TOPIC, commit_slowly
from tests.lab.lab import Lab
from tests.lab.questions import find_commands

pytestmark = [pytest.mark.broker, pytest.mark.slow, pytest.mark.full]

GROUP, AGAIN = "forgotten", "known-again"
COMMITTED = 7
OFFSET = {(TOPIC, 0): COMMITTED}


def test_the_broker_has_no_offset_of_a_group_that_it_deleted_too_early(tmp_path: Path) -> None:
    """4.0.0 does so. What the audit advises brings the offset back, also after a restart."""
    for lab in run_lab("4.0.0", tmp_path / "lab", SETTINGS):
        send(start_plain_producer(lab), lab.create_topic(TOPIC), range(COMMITTED))
        make_coordinators(lab)
        for group in (GROUP, AGAIN):
            commit_slowly(lab, group)
            assert lab.ask.fetch_offsets(group) == {}
        _follow_advice(lab, AGAIN)
        assert lab.ask.fetch_offsets(AGAIN) == OFFSET
        copied = lab.copy_and_audit(is_live=True)
        assert {(fault.code, fault.class_) for fault in copied.faults} == {
            ("committed_offset", "no_group")
        }
        lab.stop()
        lab.start()
        make_coordinators(lab, GROUP)
        assert lab.ask.fetch_offsets(GROUP) == {}
        _follow_advice(lab, GROUP)
        assert lab.ask.fetch_offsets(GROUP) == OFFSET


def _follow_advice(lab: Lab, group: str) -> None:
    finding = lab.copy_and_audit(is_live=True).find(
        "committed_offset", class_="no_group", group_id=group
    )
    _, command = find_commands(finding["advice"])
    lab.ask.run_line(command)
