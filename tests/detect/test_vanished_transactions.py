"""Committed transactions of which a partition has nothing, and missing markers that only look like that."""

import pytest

from pipeline.model.finding import Finding
from pipeline.report.causes import get_cause_key
from tests.detect.small import COMPLETE, OTHER, PREPARE, TAGS, TOPIC, start
from tests.support import harness
from tests.support.builders import ABORT, COMMIT, ONGOING
from tests.support.following import follow
from tests.support.shared_fixtures import shared_fixture

pytestmark = [pytest.mark.spark, pytest.mark.slow]

VANISHED, MISSING = ("vanished", "major"), ("missing", "major")


def write_history(
    root,
    version,
    *,
    outcomes=(COMMIT, COMMIT),
    kept=0,
    previous_ms=5_000,
    goes_on=True,
    leader_epoch=1,
    has_new_epoch=True,
    log_start=0,
    cleaned=0,
):
    """Producer 1 commits at offsets 2 and 3. Its transactions with `outcomes` get no marker, and then it goes on.

    Only the first `kept` of them have a record. `leader_epoch` and `has_new_epoch` describe what follows them.
    """
    logs, bump, tags = start(1, OTHER), int(version == 2), TAGS[version]
    logs.transaction(0, OTHER, version=version)
    logs.transaction(previous_ms, version=version)
    logs.transaction(previous_ms + 50, OTHER, epoch=bump, version=version)
    epoch = bump
    for number, outcome in enumerate(outcomes):
        at = 10_000 + 5_000 * number
        logs.state(at, ONGOING, epoch=epoch, **tags)
        if number < kept:
            logs.write(at + 2, epoch=epoch)
        epoch += bump
        logs.state(at + 10, PREPARE[outcome], epoch=epoch, **tags)
        logs.state(at + 20, COMPLETE[outcome], epoch=epoch, **tags)
    epoch += has_new_epoch
    for at in range(60_000, 120_000, 5_000) if goes_on else ():
        logs.state(at, ONGOING, epoch=epoch, **tags)
        logs.write(at + 2, epoch=epoch, partition_leader_epoch=leader_epoch)
        epoch += bump
        logs.state(at + 10, PREPARE[COMMIT], epoch=epoch, **tags)
        logs.mark(at + 15, epoch=epoch, partition_leader_epoch=leader_epoch)
        logs.state(at + 20, COMPLETE[COMMIT], epoch=epoch, **tags)
    log = logs.write_one_broker(root)
    log.log_starts[TOPIC, 0] = log_start
    log.cleaner_offsets[TOPIC, 0] = cleaned
    log.finish()
    return root


CASES = {
    "lost": ((0, 2), {}, [VANISHED] * 2),
    "lost from a busy producer": ((0, 2), {"previous_ms": 9_900}, [VANISHED] * 2),
    "lost with an abort": ((2,), {"outcomes": (ABORT, COMMIT)}, [("vanished", "minor"), VANISHED]),
    "lost after older records expired": ((0, 2), {"log_start": 2}, [VANISHED] * 2),
    "only the second is lost": ((2,), {"kept": 1}, [MISSING, VANISHED]),
    "the record may be of either": ((0,), {"kept": 1}, [MISSING] * 2),
    "only markers are lost": ((0, 2), {"kept": 2}, [MISSING] * 2),
    "lost at the end of the log": ((0, 2), {"goes_on": False}, [VANISHED] * 2),
    "added under one leader and never written": ((0, 2), {"leader_epoch": 0}, [MISSING] * 2),
    "an abort never wrote": ((2,), {"outcomes": (ABORT,)}, [MISSING]),
    "the sequence shows that nothing was written": ((0,), {"has_new_epoch": False}, [MISSING] * 2),
    "the last marker may be its own": (
        (0,),
        {"outcomes": (COMMIT,), "previous_ms": 9_900, "goes_on": False},
        [MISSING],
    ),
    "retention passed the previous marker": ((0, 2), {"log_start": 4}, [MISSING] * 2),
    "the cleaner passed the previous marker": ((0, 2), {"cleaned": 4}, [MISSING] * 2),
    "the cleaner passed the place": ((0, 2), {"cleaned": 8}, []),
}
"""The transaction versions, the history, and the class and severity of each finding."""


@shared_fixture
def marker_findings(root, name, version):
    rows = harness.find_with("marker_audit", write_history(root, version, **CASES[name][1]))
    alarms = (row for row in rows if row["severity"] != "info")
    return sorted(alarms, key=lambda row: row["first_offset"])


@pytest.mark.parametrize(
    ("name", "version"), [(name, version) for name in CASES for version in CASES[name][0]]
)
def test_records_are_called_lost_only_if_a_whole_log_lacks_them(marker_findings, name):
    assert [(row["class"], row["severity"]) for row in marker_findings] == CASES[name][2]
    vanished = [Finding.from_row(row) for row in marker_findings if row["class"] == "vanished"]
    causes = set(map(get_cause_key, vanished))
    assert None not in causes
    assert len(causes) <= 1
    history = CASES[name][1]
    has_new_leader = history.get("goes_on", True) and history.get("leader_epoch", 1)
    offset = 6 + history.get("kept", 0) if has_new_leader else None
    assert all(row["leader_change_offset"] == offset for row in marker_findings)


@shared_fixture
def findings_after_cleaning(root, cleaned):
    before = harness.read(write_history(root / "before", 2))
    after = harness.read(write_history(root / "after", 2, cleaned=cleaned))
    result = follow(before, after, codes={"marker_audit"})[-1]
    return [(finding.label, finding.status) for finding in result.findings]


@pytest.mark.parametrize("cleaned", [4, 8])
def test_the_loss_outlasts_its_evidence(findings_after_cleaning):
    assert findings_after_cleaning == [("vanished", "open")] * 2
