"""The history of plain consumers continues from night to night, and an earlier night proves a skip."""

import pytest

from jobs import show
from pipeline.bronze.coverage.doubts import read_doubts
from pipeline.run.nights.last_reads import read_earlier_ends
from pipeline.storage.tables.stored import read_completed_runs
from tests.applications.by_position.plain_consumers import CASES, write_consumers
from tests.nights.test_series_audits import audit_night
from tests.support.builders import NOW_MS

pytestmark = [pytest.mark.slow, pytest.mark.spark]
GROUP = "resumed_after_retention"
LOG = f"""
[groupId=moved_by_a_tool] Fetch offset 10 is out of range for partition {GROUP}-0, resetting offset
[groupId=moved_by_a_tool] Resetting offset for partition {GROUP}-0 to offset 95.
"""


def test_two_nights_know_more_than_a_full_audit(tmp_path, capsys):
    output = tmp_path / "output"
    declared = [{"group": GROUP}, {"group": "idle_restarts_before_event_times"}]
    audit_night(
        write_consumers(tmp_path / "first", until=50),
        output,
        "first",
        now_ms=NOW_MS + 60_000,
        applications=declared,
    )
    ends = read_earlier_ends(str(output), read_completed_runs(str(output)))
    assert {end.offset for (topic, *_), end in ends.items() if topic == GROUP} == {10, 100}
    assert all(end.seen_by_ms > NOW_MS + 60_000 for end in ends.values())
    run = audit_night(write_consumers(tmp_path / "second"), output, "second", applications=declared)
    assert not [doubt for doubt in read_doubts(run.result.summary) if doubt.group_id]
    assert run.result.summary["night"]["continued_partitions"]
    findings = [
        finding
        for finding in show.find_run(str(output), "second").read_findings()
        if finding.code == "consumer_history" and finding.status in ("new", "open")
    ]
    assert {
        name: [(row.label, row.severity) for row in findings if row.group_id == name]
        for name in CASES
    } == {name: wanted for name, (_, wanted) in CASES.items()} | {
        name: [("skipped", "major")] for name in (GROUP, "reset_to_earliest")
    }
    (skip,) = (finding for finding in findings if finding.group_id == GROUP)
    assert (skip.certainty, skip.first_offset, skip.last_offset) == ("proven", 10, 99)
    assert [row for row in findings if row.certainty == "proven" and row.severity != "info"] == [
        skip
    ]

    def ask(question):
        capsys.readouterr()
        show.run(question, str(output))
        return " ".join(capsys.readouterr().out.split())

    for question, label, parts in (
        (GROUP, "WARNING", ["10 to 39", "40 to 99", "History"]),
        (LOG, "SKIPPED", ["10 to 39", "40 to 94", "UNBLOCKED"]),
        ("started_behind_old_records", "UNKNOWN", ["7 records"]),
        ("stuck_everywhere", "WARNING", ["stuck_group"]),
        ("moved_by_a_tool", "UNKNOWN", ["10..29"]),
        ("moved_by_a_tool-0", "UNBLOCKED", []),
        ("stuck-1", "UNBLOCKED", ["stuck_partition"]),
        ("idle_restarts", "CLEAR", ["History"]),
    ):
        text = ask(question)
        assert text.startswith(label)
        assert [part for part in parts if part not in text] == []
    assert " 0 records" not in ask("filled_during_a_restart")
    assert "<h3>History</h3>" in (output / "runs/second/report.html").read_text()
