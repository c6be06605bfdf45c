"""Prints findings on a terminal: as entries of a list, or one with all its details and its timeline."""

from collections.abc import Iterable, Sequence

from rich.console import Console

from pipeline.gold.registry import mirror
from pipeline.gold.registry.detectors import get_class
from pipeline.model.advice import Advice
from pipeline.model.finding import PROVEN, Finding
from pipeline.model.installation import get_launcher
from pipeline.model.manual import cite_page
from pipeline.model.text import format_count, plural
from pipeline.report.acceptance import draft_entries
from pipeline.report.advice import (
    EARLIER_ADVICE,
    format_show_command,
    is_for_python,
    lay_out_advice,
)
from pipeline.report.causes import is_other_damage
from pipeline.report.examples import (
    format_evidence,
    format_location,
    format_reference,
    format_state,
    list_affected,
    list_fields,
)
from pipeline.report.range_text import list_first_ranges
from pipeline.report.record_counts import format_records
from pipeline.report.screen import print_labelled, print_line, print_step, print_whole
from pipeline.report.timeline.build import Timeline
from pipeline.report.urgency import is_still_harmful
from pipeline.report.words import (
    Line,
    format_instant,
    format_utc,
    join_some,
    mention_rest,
    shorten,
    spell_out,
)
from pipeline.settings.suppression_text import format_entry, format_entry_for_skips
from schemas.gold import CURRENT, ENDED

MAX_LISTED = 40
_MAX_IN_ENTRIES = 500
"""For a problem with more findings, only the command that writes the entries is named."""
_INDENT = " " * 10


def print_list_entry(
    target: Console,
    finding: Finding,
    consequences: Sequence[Finding] = (),
    advice_above: Advice | None = None,
) -> None:
    """Prints what a finding is, what to do, and what else has the same cause. `advice_above` is not repeated."""
    state = ", ".join([format_state(finding), *list_affected(finding)])
    head = f"{finding.code}/{finding.label}  {format_location(finding)}  {state}"
    label = finding.severity
    title = f"{finding.title.rstrip('.')}."
    if finding.status in ENDED:
        label, title = finding.status, f"An earlier run reported this, as {label}: {title}"
    print_labelled(target, [(label.upper(), head), ("", title)])
    if finding.advice and finding.advice == advice_above:
        print_labelled(target, [("", "The advice is the same as for the finding above.")])
    elif finding.advice:
        _print_advice(target, finding)
    if consequences:
        names = join_some(list(map(format_reference, consequences)), "; ")
        print_labelled(target, [("", f"These findings belong to the same problem: {names}")])


def _print_advice(target: Console, finding: Finding) -> None:
    if heading := EARLIER_ADVICE.get(finding.status):
        print_line(target, f"{heading}:", prefix=_INDENT)
    for step in lay_out_advice(finding):
        print_step(target, step._replace(text=step.text or "Run:"), _INDENT)


def print_details(
    target: Console,
    finding: Finding,
    output: str,
    cause: Finding | None,
    pattern: str | None,
    run_id: str | None = None,
    *,
    effects: Sequence[Finding] = (),
    problem: Sequence[Finding] = (),
    growth: Iterable[Line] = (),
) -> None:
    """Prints all columns of a finding.

    `pattern` is the run's `health.application_pattern`. `problem` has all findings that its id accepts.
    """
    print_list_entry(target, finding)
    print_labelled(target, growth)
    if cause is not None:
        print_line(
            target,
            f"This finding belongs to the same problem as {format_reference(cause)}:"
            if cause.code == finding.code or is_other_damage(finding, cause)
            else f"The main finding of this problem is {format_reference(cause)}. Start there:",
            prefix="  ",
        )
        print_whole(
            target, f"         {format_show_command(cause, output, get_launcher(), run_id)}"
        )
    if others := [row for row in effects if is_other_damage(row, finding)]:
        print_line(
            target, "other damage at the same change of leader, with its own advice:", prefix="  "
        )
        names = [f"{row.finding_id[:12]}  {row.code}/{row.label}" for row in others]
        for line in shorten(names, MAX_LISTED):
            print_line(target, line, prefix="    ")
    _print_affected_records(target, finding, effects)
    _print_fields(target, finding, pattern)
    if finding.evidence:
        print_whole(target, "  evidence:")
    for evidence in finding.evidence:
        print_line(target, format_evidence(evidence), prefix="    ")
    if finding.status in (*CURRENT, "not_seen") and finding.severity != "info":
        _print_suppression(target, finding, problem or [finding])


def _print_affected_records(target: Console, finding: Finding, effects: Sequence[Finding]) -> None:
    if finding.ranges and finding.status == "resolved":
        print_line(target, "records that were affected before the repair:", prefix="  ")
    elif finding.ranges and finding.code == mirror.CODE:
        print_line(target, "affected records:", prefix="  ")
    elif finding.ranges:
        source = f"{cite_page('guides/repair.md')} shows how to get them"
        if is_for_python():
            source = f'run.affected_records("{finding.finding_id[:12]}") returns them'
        print_line(target, f"affected records ({source}):", prefix="  ")
    for line in list_first_ranges(finding.ranges, is_proven=finding.certainty == PROVEN):
        print_line(target, line, prefix="    ")
    counted = [row for row in effects if row.ranges and row.status in CURRENT]
    if finding.ranges and counted:
        names = join_some([row.finding_id[:12] for row in counted])
        total = format_records([finding, *counted])
        text = f"together with {plural(len(counted), 'finding')} {names}: {total}"
        print_line(target, text, prefix="    ")


def _print_fields(target: Console, finding: Finding, pattern: str | None) -> None:
    fields = {"explanation": finding.explanation}
    for assumption in finding.assumes:
        fields[f"assumes {assumption.stored_name}"] = assumption.describe()
    fields["would be disproved by"] = finding.refuted_by
    fields |= list_fields(finding, pattern)
    for name in ("first_timestamp_ms", "last_timestamp_ms"):
        if (time_ms := finding.get_column(name)) is not None:
            fields[name] = f"{time_ms} ({format_utc(time_ms)})"
    for name, value in fields.items():
        print_line(target, f"{name}: {value}", prefix="  ")


def _print_suppression(target: Console, finding: Finding, problem: Sequence[Finding]) -> None:
    count = format_count(len(problem), "finding")
    text = (
        f"After you have dealt with this problem ({count}), you can accept it at its present size."
    )
    if any(map(is_still_harmful, problem)):
        text += " That repairs nothing: it still blocks consumers or puts records at risk."
    has_command = finding.code != mirror.CODE
    if has_command:
        text += (
            f" Run `accept {finding.finding_id[:12]}` with the same --output, and with --reason, --owner, --expires "
            "and --suppressions."
        )
    print_line(target, text, prefix="  ")
    if len(problem) <= _MAX_IN_ENTRIES:
        print_line(
            target,
            f"{'Or complete' if has_command else 'Complete'} these lines, and add them under `suppressions:` in the "
            "file that --suppressions or the setting suppressions names:",
            prefix="  ",
        )
        for entry in draft_entries(problem):
            for line in format_entry(entry):
                print_whole(target, f"    {line}")
    if get_class(finding).shows_unread_input and finding.group_id:
        print_suppression_of_skips(target, finding.group_id)


def print_suppression_of_skips(target: Console, group_id: str) -> None:
    print_line(
        target,
        "If the group skips records on purpose, or keeps its position outside Kafka, this suppression "
        "accepts its skips in later runs too, until it expires. It also hides a real loss by a skip, so do not use "
        "it for a group that must read every record.",
        prefix="  ",
    )
    for line in format_entry_for_skips(group_id):
        print_whole(target, f"    {line}")


def print_timeline(target: Console, timeline: Timeline) -> None:
    if timeline.events:
        has_subject = any(event.is_subject for event in timeline.events)
        print_whole(
            target,
            "  timeline (> marks the event that you asked about):"
            if has_subject
            else "  timeline (related events, for context):",
        )
    for event in timeline.events:
        style, prefix = ("bold", "  > ") if event.is_subject else ("", "    ")
        print_line(target, f"{format_instant(event.time_ms)}  {event.text}", style, prefix)
    if timeline.left_out:
        print_line(target, timeline.describe_left_out(), prefix="    ")
    if timeline.is_cut:
        print_line(target, timeline.describe_cut(), prefix="  ")


def print_names(target: Console, heading: str, findings: Sequence[Finding]) -> None:
    """Prints the id, severity and class of the first findings, each with its place on a second line."""
    print_line(target, heading)
    for finding in findings[:MAX_LISTED]:
        status = "" if finding.status in CURRENT else f" ({spell_out(finding.status)})"
        prefix = f"  {finding.finding_id[:12]}  {finding.severity:8}  "
        print_line(target, f"{finding.code}/{finding.label}", prefix=prefix)
        print_line(target, f"{format_location(finding)}{status}".strip(), prefix=" " * len(prefix))
    for line in mention_rest(len(findings) - MAX_LISTED, "the table gold.finding"):
        print_line(target, line, prefix="  ")
