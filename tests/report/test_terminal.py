"""The layout of the screen. `test_reports.py` checks what it says together with the other reports."""

import io
import re
import shlex
from dataclasses import replace

import pytest

from pipeline.bronze.coverage.doubts import Doubt, DoubtKind, store_doubts
from pipeline.report import finding_text, screen
from tests.report.rendered import change_summary, list_labels, list_next_commands, render_screen
from tests.support.stored_output import RUN_ID, make_finding, summary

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
        "gate": FAILED["gate"] | {"failing": 2, "effects": 1},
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
FAILED: 1 problem fails the run.
Gate      The check rows failed: 2 rows are missing

PROBLEM       SEVERITY  WHERE              RECORDS      FAILS THE RUN
abababababab  critical  orders-0 offset 0  not counted  yes
  New: {HANGING.title}.

Unchecked orders-7 is absent
Timeouts  One timed out.
Waiting   Some wait.
Changed   Since run r0, 1 problem is new.
Resolved  hanging_transaction/orphan_producer orders-0 offset 20
Not run   1 of 2 detectors did not run with this input and these settings.
Read      The audit read 3 partitions from broker 1. The logs cover 2026-11-26
          02:00:00Z to 2026-11-26 02:00:02Z.
Report    out/runs/r1/report.html
Next      Start with the first problem. To see what to do, and the evidence:
            ./spark-submit.sh show abababababab --output out
          To see all problems with their advice, and what did not run:
            ./spark-submit.sh report --details --output out
"""
    assert render_screen(run, [PINNED, HANGING, *others]) == expected


@pytest.mark.parametrize("with_details", [False, True])
def test_only_details_wait_for_a_request(with_details: bool) -> None:
    extents = {"whole": "whole", "half": "part", "most": "with_exceptions", "idle": "not_attempted"}
    run = _fail_with_doubts("a gap") | {
        "detectors": {code: f"state of {code}" for code in extents},
        "detector_extents": extents,
        "counts": {"by_severity": {}, "by_status": {"not_seen": 77, "suppressed": 88}},
        "previous_run": "r0",
    }
    text = render_screen(run, with_details=with_details)
    labels = ["Unchecked", "Changed", "Suppress", "Partial", "Partial", "Not run", "Read"]
    details = ["Size", "Threshold", "Findings", "Run", "Version", "Report"]
    assert list_labels(text) == labels + (details if with_details else ["Report", "Next"])
    explained = re.findall(r"(?m)^Partial +Detector (\w+)", text)
    assert explained == (["half", "most"] if with_details else ["half"])
    assert ("Checked only in part: most" in text) != with_details
    assert re.findall(r"(?m)^Not run +(\w+)", text) == ["idle" if with_details else "1"]
    assert {"77", "88"} <= set(text.split())
    assert (RUN_ID in text) == with_details


def test_the_headline_counts_only_problems() -> None:
    others = [
        make_finding(severity=name, partition=n)
        for n, name in enumerate(("info", "minor", "minor"), 5)
    ]
    headline = render_screen(FAILED, [HANGING, PINNED, *others]).partition("\n\n")[0]
    assert re.findall(r"\d+", headline) == ["1", "2"]


def test_advice_is_printed_whole_or_not_at_all() -> None:
    findings = [make_finding(partition=number, advice=f"do {number}") for number in range(30)]
    finding_text.print_list_entry(screen.make_console(entry := io.StringIO()), HANGING)
    assert "kafka-transactions.sh" in entry.getvalue()
    assert "kafka-transactions.sh" not in render_screen(FAILED, [HANGING])
    assert entry.getvalue() in render_screen(FAILED, [*findings, HANGING], with_details=True)


def test_a_first_clean_run_prints_only_what_applies() -> None:
    text = render_screen(summary(), [make_finding(code="version_inferred", severity="info")])
    assert text.startswith("PASSED: ")
    assert list_labels(text) == ["Read", "Report", "Next"]
    assert list_next_commands(text) == ["./spark-submit.sh report --details --output out"]


@pytest.mark.parametrize(
    ("counts", "is_clean"),
    [
        ({"by_severity": {"info": 2}}, True),
        ({"by_severity": {"minor": 1}}, False),
        ({"by_status": {"suppressed": 1}}, False),
        ({"by_status": {"not_seen": 1}}, False),
    ],
)
def test_only_a_run_without_any_problem_says_so(counts: dict[str, object], is_clean: bool) -> None:
    run = change_summary(counts={"by_severity": {}, "by_status": {}} | counts)
    assert ("found no problem." in render_screen(run)) == is_clean


def test_a_new_finding_of_an_old_problem_is_no_new_problem() -> None:
    text = render_screen(FAILED | {"previous_run": "r0"}, [replace(HANGING, status="open"), PINNED])
    assert "no problem is new, and 1 has changed" in text


def test_only_an_undeclared_application_is_told_how_to_get_proof() -> None:
    findings = [make_finding(code="application_offsets", certainty="suspicion", group_id="billing")]
    declared = summary(declared_applications=[{"group": "billing"}])
    assert "Unproven" in list_labels(render_screen(summary(), findings))
    assert "Unproven" not in list_labels(render_screen(declared, findings))


def test_a_note_is_listed_if_it_fails_the_run() -> None:
    notes = [make_finding(code="version_inferred", severity="info", title="Version 2")]
    strict = change_summary(verdict="failed", gate={"severity": "info", "failing": 1})
    assert "Version 2" in render_screen(strict, notes)
    assert "Version 2" not in render_screen(summary(), notes)


def test_a_shell_reads_the_next_command_as_it_is_meant(monkeypatch: pytest.MonkeyPatch) -> None:
    launcher, output = "../my audit/spark-submit.sh", "/audits/" + "prod " * 20 + "$(id)"
    monkeypatch.setenv("AUDIT_LAUNCHER", launcher)
    text = render_screen(summary(), [replace(PINNED, severity="info")], output)
    show, details = map(shlex.split, list_next_commands(text))
    assert show == [launcher, "show", "cd" * 6, "--output", output]
    assert details == [launcher, "report", "--details", "--output", output]


@pytest.mark.parametrize("topic", ["orders", "t" * 100])
def test_many_problems_fit_into_80_columns_and_40_lines(topic: str) -> None:
    many = [make_finding(title="long " * 30, topic=topic, first_offset=n) for n in range(100)]
    text = render_screen(FAILED, many)
    rest = 100 - text.count("  critical  ")
    assert (
        f"{rest} more problems ({rest} critical; {rest} fail the run; {rest} block consumers)"
        in text
    )
    assert max(map(len, text.splitlines())) <= 80
    assert text.count("\n") <= 40


def test_an_input_without_a_log_gets_only_the_reasons() -> None:
    run = change_summary(verdict="unknown", could_not_judge=["no log"], coverage={"replicas": 0})
    assert render_screen(run) == "UNKNOWN: no log\n"
    run["could_not_judge"].append("a detector had no input")
    assert render_screen(run) == "UNKNOWN: no log\nUnchecked a detector had no input\n"


def test_an_effect_that_is_worse_than_its_cause_is_an_entry_of_its_own() -> None:
    assert "\nCRITICAL  lso_pinned" in render_screen(
        FAILED, [PINNED, make_finding(severity="minor")], with_details=True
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
