"""The same fault has the same severity whether or not each transaction has a new epoch and begins at sequence 0."""

import pytest

from pipeline.settings.config import Config
from tests.support import builders, harness
from tests.support.builders import NOW_MS, Rec
from tests.support.log_layout import LogDir
from tests.support.texts import find_numbers

pytestmark = [pytest.mark.spark, pytest.mark.slow]

STALE, NEW = 1, 2
HISTORIES = {
    "doubled": [(STALE, "xy"), (STALE, "abc"), (NEW, "abc")],
    "from-the-start": [(STALE, "abc"), (NEW, "abc")],
    "from-the-start-cut": [(STALE, "abc"), (NEW, "abc")],
    "doubled-cut": [(STALE, "--"), (STALE, "abc"), (NEW, "abc")],
    "lost-batch": [(STALE, "xy"), (STALE, "..abc")],
}
"""The producer and the records of each transaction. Retention removed `-`, and `.` never arrived."""


def write_history(logs, topic, version):
    start = offset = 100 if topic.endswith("cut") else 0
    batches, epochs, sequences = [], {STALE: 0, NEW: 0}, {STALE: 0, NEW: 0}
    for producer_id, letters in HISTORIES[topic]:
        keys, epoch = letters.strip("-."), epochs[producer_id]
        marker_epoch = epochs[producer_id] = epoch + (version == 2)
        end = sequences[producer_id] + len(letters)
        sequences[producer_id] = 0 if version == 2 else end
        if keys:
            both = {"producer_id": producer_id, "timestamp_ms": NOW_MS + offset}
            records = [Rec(key.encode(), b"value") for key in keys]
            numbers = {"producer_epoch": epoch, "base_sequence": end - len(keys)}
            batches.append(builders.batch(offset, records, transactional=True, **numbers, **both))
            batches.append(builders.marker(offset + len(keys), producer_epoch=marker_epoch, **both))
            offset += len(keys) + 1
    logs.segment(topic, version, batches, base_offset=start)


def test_doubled_and_lost_records(tmp_path):
    logs = LogDir(tmp_path / "in", 1)
    for topic in HISTORIES:
        for version in (0, 2):
            write_history(logs, topic, version)
    logs.finish()
    findings = {
        (row["topic"], row["partition"]): row
        for row in harness.find(tmp_path / "in", Config(deep=True))
        if row["code"] in ("content_duplicate", "sequence_gap")
    }
    expected = {
        "doubled": ("repeated", "major"),
        "from-the-start": ("repeated", "info"),
        "from-the-start-cut": ("repeated", "info"),
        "doubled-cut": ("repeated", "major"),
        "lost-batch": ("lost", "major"),
    }
    assert {key: (row["class"], row["severity"]) for key, row in findings.items()} == {
        (topic, version): answer for topic, answer in expected.items() for version in (0, 2)
    }
    assert "0..1" in find_numbers(findings["lost-batch", 2]["title"])
