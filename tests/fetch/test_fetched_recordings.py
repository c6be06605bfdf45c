"""The batches of a recording, fetched, give the findings of its disks. A cut adds none and loses no hang."""

from operator import itemgetter

import pytest

from pipeline.cluster import fetch_plan
from pipeline.gold.coverage_report import list_doubts, summarise_coverage
from schemas.codes import INTERNAL_TOPICS
from tests import harness
from tests.fetch.served import serve_disks
from tests.recordings import all_recordings

pytestmark = pytest.mark.slow
QUICK = ("06", "10a", "16a", "19")
PLACE = ("code", "topic", "partition", "first_offset")
ONLY_ON_DISKS = ("replica_divergence", "visibility")


def _list_alarms(audit):
    return {
        itemgetter(*PLACE, "class", "severity", "certainty", "finding_id")(row)
        for row in audit.findings
        if row["severity"] != "info" and row["code"] not in ONLY_ON_DISKS
    }


@pytest.mark.parametrize(
    "recording",
    [
        pytest.param(
            folder, id=folder.name, marks=() if folder.name.startswith(QUICK) else pytest.mark.full
        )
        for folder in all_recordings()
    ],
)
def test_fetched_findings_equal_those_of_the_disks(recording, tmp_path, monkeypatch):
    disks = harness.read(recording / "logs")
    if any(disk.copy or not disk.is_clean_shutdown for disk in disks.plan.log_dirs):
        pytest.skip("its files are from different moments, which no cluster would serve together")
    served = serve_disks(disks)
    coverage = summarise_coverage(disks)
    first_ms, last_ms = coverage["first_broker_ms"], coverage["last_broker_ms"]
    monkeypatch.setattr("time.time_ns", lambda: last_ms * 1_000_000)
    served.fetch_into(tmp_path / "whole")
    whole = harness.read(tmp_path / "whole")
    assert _list_alarms(whole) == _list_alarms(disks)
    assert served.fetch_into(tmp_path / "whole").fetched_bytes == 0

    monkeypatch.setattr(fetch_plan, "CONTEXT_OFFSETS", 0)
    hangs = {row[-1] for row in _list_alarms(whole) if row[0] == "hanging_transaction"}
    for since_ms in ((first_ms + last_ms) // 2, (first_ms + 4 * last_ms) // 5, last_ms + 1):
        result = served.fetch_into(tmp_path / str(since_ms), selection__since_ms=since_ms)
        for log in result.logs:
            if log.task.partition.topic in INTERNAL_TOPICS:
                assert log.task.start_offset == log.task.readable_offset
        cut = harness.read(tmp_path / str(since_ms))
        # Without the batches before it, a fault may get another class.
        assert {row[:4] for row in _list_alarms(cut)} <= {row[:4] for row in _list_alarms(whole)}
        assert hangs <= {row[-1] for row in _list_alarms(cut)}
        assert list_doubts(cut) == list_doubts(whole)
        assert summarise_coverage(cut)["remote_partitions"] <= coverage["remote_partitions"]
