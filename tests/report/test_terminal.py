"""The layout of the screen. `test_reports.py` checks what it says together with the other reports."""

from __future__ import annotations

import re
import shlex
from dataclasses import replace

import pytest

from pipeline.coverage.doubts import (
    Doubt,
    DoubtKind,
    store_doubts,
)
from pipeline.report import finding_text, screen
from tests.report.rendered import KAFKA_TOOL, change_summary, render_screen
from tests.stored_output import RUN_ID, make_finding, summary

FAILED = change_summary(verdict="failed", gate={"failing": 1})
HANGING = make_finding(finding_id="ab" * 32)
PINNED = make_finding(code="lso_pinned", advice="", finding_id="cd" * 32, **{"class": "pinned"})
Capture = pytest.CaptureFixture[str]


def _fail_with_doubts(*messages: str) -> dict[str, object]:
    return FAILED | store_doubts([Doubt(DoubtKind.MISSING_PIECE, text) for text in messages])


def test_the_whole_screen() -> None:
    run = _fail_with_doubts("orders-7 is absent") | {
        "counts": {
            "by_severity": {"critical": 2, "info": 1},
            "by_status": {"new": 3, "resolved": 1},
        },
        "previous_run": "r0",
        "overview": {"waiting": "Some wait.", "timeouts": "One timed out."},
        "detectors": {"hanging_transaction": "judged", "offset_race": "not attempted: needs x"},
        "detector_extents": {"hanging_transaction": "whole", "offset_race": "not_attempted"},
        "unmet_needs": {"offset_race": "needs x"},
        "expectations": [{"name": "rows", "outcome": "failed", "evidence": ["2 rows are missing"]}],
        "timing": {"elapsed_s": 1, "is_repeated": True},
    }
    others = [
        make_finding(severity="info", partition=5),
        make_finding(status="resolved", first_offset=20),
    ]
    expected = f"""\
FAILED: 1 finding at or above major, proven
Timeouts  One timed out.
Waiting   Some wait.
CRITICAL  hanging_transaction/orphan_producer  orders-0 offset 0  proven, new
          open transaction pins orders-0
          Run:
            {KAFKA_TOOL} abort --topic orders --partition 0 --start-offset 0
          These findings have the same cause: lso_pinned/pinned orders-0 offset
          0
Findings  2 critical, 1 info
Changed   since run r0: 3 new, 0 open, 1 resolved, 0 not seen
Resolved  hanging_transaction/orphan_producer orders-0 offset 20
Unchecked orders-7 is absent
Not tried offset_race (needs x)
Gate      rows failed: 2 rows are missing
Read      broker 1: 3 partitions (3 replicas), 3 segments, 600 bytes, 7 batches
Times     2026-11-26 02:00:00Z to 2026-11-26 02:00:02Z
Run       {RUN_ID}, 1 s; it replaces an earlier run of the same
          copy and settings
Version   {run["version"]}, configuration cccccccccccc
Report    out/runs/r1/report.html
Next      ./spark-submit.sh show abababababab --output out
          ./spark-submit.sh explain hanging_transaction
"""
    assert render_screen(run, [PINNED, HANGING, *others]) == expected


def test_a_first_clean_run_prints_only_what_applies() -> None:
    text = render_screen(summary(), [make_finding(code="version_inferred", severity="info")])
    assert text.startswith("PASSED: nothing at or above the threshold\n")
    assert not re.search("Changed|replaces|Not read|Next", text)


def test_a_note_is_listed_if_it_fails_the_run() -> None:
    notes = [make_finding(code="version_inferred", severity="info", title="Version 2")]
    strict = change_summary(verdict="failed", gate={"severity": "info", "failing": 1})
    assert "Version 2" in render_screen(strict, notes)
    assert "Version 2" not in render_screen(summary(), notes)


def test_a_shell_reads_the_next_command_as_it_is_meant(monkeypatch: pytest.MonkeyPatch) -> None:
    launcher, output = "../my audit/spark-submit.sh", "/audits/" + "prod " * 20 + "$(id)"
    monkeypatch.setenv("AUDIT_LAUNCHER", launcher)
    line = render_screen(summary(), [replace(PINNED, severity="info")], output).splitlines()[-2]
    assert shlex.split(line) == ["Next", launcher, "show", "cd" * 6, "--output", output]


def test_many_findings_fit_into_80_columns_and_70_lines() -> None:
    many = [make_finding(title="long " * 30, advice="wait", first_offset=n) for n in range(100)]
    lines = render_screen(_fail_with_doubts(*["reason " * 20] * 100), many).splitlines()
    assert max(map(len, lines)) <= 80
    assert "... and 95 more in findings.jsonl" in lines
    assert len(lines) < 70


def test_an_input_without_a_log_gets_only_the_reasons() -> None:
    run = change_summary(verdict="unknown", could_not_judge=["no log"], coverage={"replicas": 0})
    assert render_screen(run) == "UNKNOWN: no log\n"
    run["could_not_judge"].append("a detector had no input")
    assert render_screen(run) == "UNKNOWN: no log\nUnchecked a detector had no input\n"


def test_an_effect_that_is_worse_than_its_cause_is_an_entry_of_its_own() -> None:
    assert "\nCRITICAL  lso_pinned" in render_screen(
        FAILED, [PINNED, make_finding(severity="minor")]
    )


def test_hostile_text_stays_text(capsys: Capture) -> None:
    evil = "[red]x[/red]\x1b[2J\u202e\r\n:boom:"
    texts = dict.fromkeys(("title", "advice", "topic", "explanation", "transactional_id"), evil)
    evidence = dict.fromkeys(("broker", "position", "offset")) | {"file": evil, "what": evil}
    hostile = make_finding(**texts, evidence=[evidence], last_timestamp_ms=9 * 10**18)
    finding_text.print_details(screen.make_console(), hostile, "out", None, None)
    overview = render_screen(_fail_with_doubts(evil), [hostile])
    for text in (overview, capsys.readouterr().out):
        assert re.fullmatch(r"[\x20-\x7e\n]*", text)
        assert "[red]x[/red]\\x1b[2J" in text
        assert ":boom:" in text
        assert "None" not in text


def test_a_list_of_findings_has_columns(capsys: Capture) -> None:
    findings = [
        replace(HANGING, code="replica_divergence", label="same_offset_other_bytes"),
        replace(HANGING, severity="info", status="resolved"),
        replace(HANGING, topic=None, first_offset=None),
    ]
    finding_text.print_names(screen.make_console(), "Findings", findings)
    assert capsys.readouterr().out.splitlines() == [
        "Findings",
        "  abababababab  critical  replica_divergence/same_offset_other_bytes",
        "                          orders-0 offset 0",
        "  abababababab  info      hanging_transaction/orphan_producer",
        "                          orders-0 offset 0 (resolved)",
        "  abababababab  critical  hanging_transaction/orphan_producer",
    ]
