"""Runs the advice for hanging transactions as it is printed. The next audit reports them as resolved."""

import json
from collections.abc import Iterator
from datetime import UTC, datetime
from itertools import product
from pathlib import Path

import pytest

from jobs import cli
from tests.broker.conftest import FAULTS, VERSIONS, run_lab
from tests.lab.clients import consume_offsets
from tests.lab.lab import AUDIT_SETTINGS, Finding, Lab
from tests.lab.questions import Hanging, find_commands
from tests.lab.raw import RawProducer
from tests.support.score import is_alarm, read_findings

pytestmark = [pytest.mark.broker, pytest.mark.slow, pytest.mark.spark]


@pytest.fixture(scope="module")
def lab(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    yield from run_lab(VERSIONS[0], tmp_path_factory.mktemp("advice") / "lab", FAULTS)


def audit(folder: Path, copy: Path, started_ms: int | None, status: int) -> list[Finding]:
    """Audits a copy with the command line and returns the findings."""
    conf = folder / "audit.yaml"
    conf.write_text(json.dumps(AUDIT_SETTINGS))
    command = ["audit", "--input", str(copy / "logs"), "--output", str(folder / "audit"),
               "--conf", str(conf)]  # fmt: skip
    if started_ms is not None:
        started = datetime.fromtimestamp(started_ms / 1000, UTC)
        command += ["--copy-started", started.isoformat(timespec="milliseconds")]
    assert cli.run(command) == status
    newest = max((folder / "audit" / "runs").glob("*/findings.jsonl"))
    return read_findings(newest.parent)


def select_hanging(findings: list[Finding], status: str) -> dict[Hanging, Finding]:
    return {
        Hanging(
            finding["topic"], finding["partition"], finding["producer_id"], finding["producer_epoch"],
            finding["first_offset"],
        ): finding
        for finding in findings
        if finding["code"] == "hanging_transaction" and finding["status"] == status
    }  # fmt: skip


@pytest.mark.usefixtures("spark")
def test_what_the_broker_finds_is_found_and_our_advice_ends_it(lab: Lab, tmp_path: Path) -> None:
    topic = lab.create_topic("orders")
    late = RawProducer(lab.raw, "orders-writer")
    late.add_and_produce(topic, 0)
    lab.commit(late)
    late.produce(topic, 1)
    lab.write_orphan(topic)
    lab.settle()

    by_kafka = lab.ask.find_hanging()
    before = audit(tmp_path, *lab.take_copy(), status=1)
    assert {(row["code"], row["partition"]) for row in before if is_alarm(row)} == {
        *product(("hanging_transaction", "lso_pinned"), (0, 1)),
        ("write_outside_transaction", 1),
    }
    by_audit = select_hanging(before, "new")
    assert set(by_audit) == by_kafka
    assert {finding["class"] for finding in by_audit.values()} == {
        "not_in_transaction",
        "orphan_producer",
    }
    for hang, finding in by_audit.items():
        assert (finding["severity"], finding["certainty"]) == ("critical", "proven")
        describe, abort, *_ = find_commands(finding["advice"])
        if finding["transactional_id"]:
            description = lab.ask.run_line(describe)
            assert late.transactional_id in description
            assert f"{topic}-{hang.partition}" not in description
        assert lab.ask.fetch_ends(topic, hang.partition).read_committed == hang.start_offset
        lab.ask.run_line(abort)
        offsets = consume_offsets(lab, topic, hang.partition)
        assert hang.start_offset not in offsets
        assert offsets[-1] > hang.start_offset
    assert lab.ask.find_hanging() == set()
    lab.stop()
    stopped, _ = lab.take_copy()
    after = audit(tmp_path, stopped, None, status=1)
    assert select_hanging(after, "new") == select_hanging(after, "open") == {}
    assert set(select_hanging(after, "resolved")) == by_kafka
    by_hand = [finding for finding in after if finding["code"] == "manual_abort"]
    assert {(finding["severity"], finding["topic"], finding["partition"]) for finding in by_hand} == {
        ("info", topic, 0), ("info", topic, 1),
    }  # fmt: skip
