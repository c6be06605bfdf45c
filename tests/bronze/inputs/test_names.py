"""Unusual names pass from the bytes to findings, the terminal and `findings.jsonl`."""

import io
import json
from dataclasses import replace
from itertools import cycle
from types import SimpleNamespace

import pytest

from pipeline.model.text import sanitise
from pipeline.report import screen, terminal
from pipeline.report.files import format_finding_lines
from tests.bronze.inputs.reading import LOG, plan_inputs, write_files
from tests.support import harness
from tests.support.builders import (
    ONGOING,
    Rec,
    batch,
    offset_key,
    offset_value,
    txn_entry,
    txn_value,
)
from tests.support.shared_fixtures import shared_fixture
from tests.support.stored_output import make_finding, summary

pytestmark = pytest.mark.spark

TOPICS = ["orders", "a.b_c-d.e-0", "-", "__x.y__", "t" * 249, "1-2-3", "o.v1-cleanup-compact"]
IDS = [
    "plain", "with 'quotes' and \"more\"", "line\nbreak\r\n", "emoji \U0001f600 \u2603", "\x1b[31mred\x1b[0m\x07",
    "<script>alert(1)</script>", "a,b::c=d key: x payload: y", "\u202etxt.exe", "$(rm -rf ~); `id`",
    "x" * 32_000, "", "-1", "\u0000nul", "[bold red]markup[/]", "../../etc/passwd",
]  # fmt: skip


def write_logs(root, topic, name):
    """Writes an open transaction with this id in this topic, and a commit of a group with the same id."""
    ongoing = txn_value(ONGOING, producer_id=7, partitions=[(topic, 3)], start_ms=1)
    logs = {
        f"{topic}-3/{LOG}": batch(0, 2, producer_id=7, base_sequence=0, transactional=True),
        f"__transaction_state-0/{LOG}": txn_entry(0, name, ongoing),
        f"__consumer_offsets-0/{LOG}": batch(0, [Rec(offset_key(name, topic, 3), offset_value(5))]),
    }
    return write_files(root, logs)


@shared_fixture
def audit_with_names(root, topic, name):
    tree = write_logs(root / "in", topic, name)
    replayed = harness.read(tree)
    return replayed, replayed.steps, replayed.runs


@pytest.mark.slow
@pytest.mark.parametrize(("topic", "name"), list(zip(cycle(TOPICS), IDS)), ids=range(len(IDS)))
def test_names_are_decoded_exactly_and_shown_safely(audit_with_names, topic, name):
    replayed, steps, runs = audit_with_names
    assert {replica.topic for replica in replayed.plan.replicas} >= {topic}
    (step,) = steps
    assert step["transactional_id"] == name
    (run,) = [row for row in runs if row["topic"] == topic]
    assert (run["partition"], run["producer_id"]) == (3, 7)
    (commit,) = replayed.commits
    assert (commit["group_id"], commit["topic"], commit["partition"]) == (name, topic, 3)

    ids = {"topic": topic, "transactional_id": name, "group_id": name}
    finding = replace(make_finding(**ids), **{key: sanitise(text) for key, text in ids.items()})
    (line,) = "".join(format_finding_lines([finding], "r1")).splitlines()
    assert json.loads(line)["transactional_id"] == sanitise(name)
    stream = io.StringIO()
    result = SimpleNamespace(summary=summary(), findings=[finding], output_dir="out/runs/r1")
    terminal.render(result, screen.make_console(stream))
    assert "\x1b" not in stream.getvalue()
    assert "\u202e" not in stream.getvalue()


def test_a_topic_of_249_characters(tmp_path):
    """A file name has at most 255 bytes, which is just enough for this topic, a dash and five digits."""
    write_files(tmp_path, {f"{'t' * 249}-12345/{LOG}": batch(0, 1)})
    (replica,) = plan_inputs(tmp_path).replicas
    assert (len(replica.topic), replica.partition, replica.suffix) == (249, 12345, "")
