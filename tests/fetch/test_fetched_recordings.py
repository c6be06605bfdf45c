"""The batches of a recording, fetched, give the findings of its disks. A cut adds none and loses no hang."""

from operator import itemgetter
from types import SimpleNamespace

import pytest

from pipeline.bronze.cluster.fetch import plan as fetch_plan
from pipeline.bronze.coverage.report import summarise_coverage
from schemas.codes import INTERNAL_TOPICS
from tests.fetch.served import serve_disks
from tests.support import harness
from tests.support.doubts import list_doubts
from tests.support.recordings import all_recordings
from tests.support.shared_fixtures import shared_fixture
from tests.support.shared_spark import map_together

pytestmark = [pytest.mark.slow, pytest.mark.spark]
QUICK = ("06", "10a", "16a", "19")
PLACE = ("code", "topic", "partition", "first_offset")
ONLY_ON_DISKS = ("replica_divergence",)


def _list_alarms(audit):
    return {
        itemgetter(*PLACE, "class", "severity", "certainty", "finding_id")(row)
        for row in audit.findings
        if row["severity"] != "info" and row["code"] not in ONLY_ON_DISKS
    }


def _summarise(audit):
    return SimpleNamespace(
        alarms=_list_alarms(audit),
        doubts=list_doubts(audit),
        remote_partitions=summarise_coverage(audit)["remote_partitions"],
    )


@shared_fixture
def fetched(root, recording):
    """The summaries of the disks, of a whole fetch and of three cut ones, and the results of the later fetches."""
    disks = harness.read(recording / "logs")
    if any(disk.copy or not disk.is_clean_shutdown for disk in disks.plan.log_dirs):
        pytest.skip("its files are from different moments, which no cluster would serve together")
    served = serve_disks(disks)
    coverage = summarise_coverage(disks)
    first_ms, last_ms = coverage["first_broker_ms"], coverage["last_broker_ms"]
    starts = ((first_ms + last_ms) // 2, (first_ms + 4 * last_ms) // 5, last_ms + 1)
    folders = [root / str(since_ms) for since_ms in starts]
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("time.time_ns", lambda: last_ms * 1_000_000)
        served.fetch_into(root / "whole")
        whole = harness.decode(root / "whole")
        results = [served.fetch_into(root / "whole")]
        patch.setattr(fetch_plan, "CONTEXT_OFFSETS", 0)
        for folder, since_ms in zip(folders, starts):
            results.append(served.fetch_into(folder, selection__since_ms=since_ms))
    audits = [disks, harness.prepare(*whole), *map_together(harness.read, folders)]
    return map_together(_summarise, audits), results


@pytest.mark.parametrize(
    "recording",
    [
        pytest.param(
            folder, id=folder.name, marks=() if folder.name.startswith(QUICK) else pytest.mark.full
        )
        for folder in all_recordings()
    ],
)
def test_fetched_findings_equal_those_of_the_disks(fetched):
    (disks, whole, *cuts), (again, *cut_results) = fetched
    assert whole.alarms == disks.alarms
    assert again.fetched_bytes == 0

    hangs = {row[-1] for row in whole.alarms if row[0] == "hanging_transaction"}
    zombies = {("mixed_epochs", *row[1:4]) for row in whole.alarms if row[0] == "zombie_write"}
    for cut, result in zip(cuts, cut_results, strict=True):
        for log in result.logs:
            if log.task.partition.topic in INTERNAL_TOPICS:
                assert log.task.start_offset == log.task.readable_offset
        # Without the batches before it, a fault may get another class, and a zombie may show only by its epoch.
        assert {row[:4] for row in cut.alarms} <= {row[:4] for row in whole.alarms} | zombies
        assert hangs <= {row[-1] for row in cut.alarms}
        assert cut.doubts == whole.doubts
        assert cut.remote_partitions <= disks.remote_partitions
