"""The labelled lines below the table of problems, and which of them give way on a full screen.

A line that says what was not checked can get shorter, but never gives way.
"""

from collections.abc import Iterator, Sequence
from enum import IntEnum, auto

from pipeline.applications.by_count import application_offsets, declared_application
from pipeline.applications.by_id import delivery
from pipeline.applications.streams import streams_state
from pipeline.bronze.coverage.nights.night import FullRead
from pipeline.detect.replicas.classes import TRUNCATED_LOG
from pipeline.detect.slow_transaction import TIMED_OUT
from pipeline.model.assumptions import Assumption
from pipeline.model.detector_state import Extent
from pipeline.model.finding import CRITICAL, INFO, MAJOR, PROVEN, Finding
from pipeline.model.manual import cite_page
from pipeline.model.summary import NightFacts, Summary, WaitingKind, get_scope
from pipeline.model.text import format_count
from pipeline.replay.application import Framework, identify_application
from pipeline.report import defect_text, limit_text, run_text
from pipeline.report.examples import format_reference
from pipeline.report.problems import Problem, list_changes, list_leader_changes
from pipeline.report.same_limits import SameLimits, drop_same_limits
from pipeline.report.words import Line, join_some
from schemas.gold import END_REASONS

_REQUESTED = (declared_application.DETECTOR.code, delivery.DETECTOR.code, streams_state.CODE)
"""The user has asked for these checks, so the screen always says what they left out."""
_HOW_TO_PROVE = (
    "To prove that an application loses or repeats records, run init as "
    f"{cite_page('guides/declared-applications.md')} shows."
)


class Brevity(IntEnum):
    """How much the screen leaves to `--details`. Each level also leaves out what the earlier ones do."""

    DETAILS = auto()
    USUAL = auto()
    NO_ROUTINE = auto()
    """Without the lines that say that all went as usual. The limits of the previous run share one line."""
    SHORT = auto()
    """Without what repeats the table."""
    NO_REMARKS = auto()
    """The minor remarks on how transactions are used share one line."""
    BARE = auto()
    """Without the count of what was read."""
    CROWDED = auto()
    """Pressing problems need the room. Without hints, and full reads that a problem explains."""


def list_lines(
    summary: Summary,
    findings: Sequence[Finding],
    problems: Sequence[Problem],
    brevity: Brevity,
    same: SameLimits,
) -> Iterator[Line]:
    """Of the `same` limits, it gives only the count."""
    summary = drop_same_limits(summary, same)
    is_crowded = brevity is Brevity.CROWDED
    if is_crowded and "night" in summary:
        summary = {**summary, "night": _drop_routine(summary["night"], problems)}
    yield from list_leader_changes(problems)
    yield from _list_overview(summary, problems, brevity)
    yield from _list_changes(summary, problems, brevity)
    yield from _list_endings(findings, brevity)
    yield from run_text.list_suppressed(summary)
    yield from (Line("Suppress", text) for text in run_text.list_idle_suppressions(summary))
    if not is_crowded and any(_needs_declaration(summary, problem.first) for problem in problems):
        yield Line("Unproven", _HOW_TO_PROVE)
    yield from _list_partial(summary, brevity)
    if brevity is Brevity.DETAILS:
        yield from _list_details(summary)
    else:
        yield from _list_scope(summary, brevity, same)


def _drop_routine(night: NightFacts, problems: Sequence[Problem]) -> NightFacts:
    truncated = {
        row.partition_name
        for problem in problems
        for row in problem.findings
        if row.is_of(TRUNCATED_LOG)
    }
    full_reads = {
        reason: reads
        for reason, reads in night["full_reads"].items()
        if reason != FullRead.SHORTER
        or len(truncated.intersection(reads["named"])) < reads["count"]
    }
    return {**night, "full_reads": full_reads}


def is_flink_timeout(summary: Summary, finding: Finding) -> bool:
    """Such a timeout is never routine, because a Flink job does not send the aborted records again."""
    if not finding.is_of(TIMED_OUT) or finding.application:
        return False
    guess = identify_application(finding.transactional_id or "", summary.get("application_pattern"))
    return guess.framework is Framework.FLINK


def shows_waiting(summary: Summary, brevity: Brevity) -> bool:
    """An overview that an earlier release stored has no kind, and is always shown."""
    kind = summary.get("overview", {}).get("waiting_kind")
    if kind == WaitingKind.ORDINARY:
        return brevity is Brevity.DETAILS
    if kind == WaitingKind.EXTERNAL:
        return brevity < Brevity.NO_REMARKS
    return kind != WaitingKind.NOBODY or brevity < Brevity.NO_ROUTINE


def _list_overview(
    summary: Summary, problems: Sequence[Problem], brevity: Brevity
) -> Iterator[Line]:
    brief = summary.get("overview", {}).get("timeouts_brief") if brevity >= Brevity.SHORT else None
    if brief and not any(problem.first.is_of(TIMED_OUT) for problem in problems):
        yield Line("Timeouts", brief)
    yield from run_text.list_overview(
        summary, with_timeouts=not brief, with_waiting=shows_waiting(summary, brevity)
    )


def _list_changes(
    summary: Summary, problems: Sequence[Problem], brevity: Brevity
) -> Iterator[Line]:
    if brevity < Brevity.NO_ROUTINE or not all(problem.is_remark for problem in problems):
        yield from list_changes(summary, problems)
    else:
        yield from (Line("Changed", text) for text in run_text.describe_not_seen(summary))
        yield from run_text.list_unused_proofs(summary)


def _list_endings(findings: Sequence[Finding], brevity: Brevity) -> Iterator[Line]:
    if brevity >= Brevity.NO_ROUTINE:
        findings = [finding for finding in findings if finding.severity in (CRITICAL, MAJOR)]
    resolved = [finding for finding in findings if finding.status == "resolved"]
    if any(finding.severity != INFO for finding in resolved):
        yield Line("Resolved", join_some(list(map(format_reference, resolved)), "; "))
    ended = [row for row in findings if row.status == "ended" and row.severity != INFO]
    for reason, sentence in END_REASONS.items():
        if names := [format_reference(row) for row in ended if row.end_reason == reason]:
            yield Line("Ended", f"{join_some(names, '; ')}. {sentence}")


def _needs_declaration(summary: Summary, finding: Finding) -> bool:
    declared = {entry.get("group") for entry in summary.get("declared_applications", ())}
    is_inferred = (
        finding.code == application_offsets.DETECTOR.code
        or Assumption.COMMITS_ARE_POSITION in finding.assumes
    )
    return is_inferred and finding.certainty != PROVEN and finding.group_id not in declared


def _list_partial(summary: Summary, brevity: Brevity) -> list[Line]:
    if brevity is Brevity.DETAILS:
        texts = run_text.list_partly_checked(summary, with_noun=True)
    else:
        texts = run_text.summarise_partly_checked(summary, _REQUESTED)
    return [Line("Partial", text) for text in texts]


def _list_scope(summary: Summary, brevity: Brevity, same: SameLimits) -> Iterator[Line]:
    extents = list(summary["detector_extents"].values())
    # For a team, the line Scope says what the other detectors would find.
    if get_scope(summary) == "cluster" and (count := extents.count(Extent.NOT_ATTEMPTED)):
        detectors = f"{count} of {format_count(len(extents), 'detector')}"
        yield Line("Not run", f"{detectors} did not run with this input and these settings.")
    if text := limit_text.summarise_not_checked(summary):
        yield Line("Limits", text)
    yield from same.list_lines()
    if brevity < Brevity.NO_ROUTINE:
        yield from run_text.describe_coverage(summary, with_details=False)
    else:
        yield from run_text.describe_coverage_briefly(summary, with_count=brevity < Brevity.BARE)
    if brevity < Brevity.CROWDED and (release := defect_text.describe_release(summary)):
        # It names no upgrade, because there is no room for the defects that the upgrade would add.
        yield Line("Defects", f"{release} --details lists them.")


def _list_details(summary: Summary) -> Iterator[Line]:
    yield from (Line("Not run", text) for text in run_text.list_not_attempted(summary))
    yield from (Line("Limits", text) for text in limit_text.list_not_checked(summary))
    yield from run_text.describe_coverage(summary)
    if release := defect_text.describe_release(summary):
        yield Line("Defects", release)
        yield from (Line("", text) for text in defect_text.list_defects(summary))
    yield Line("Threshold", run_text.describe_threshold(summary))
    yield Line("Findings", run_text.describe_counts(summary))
    yield Line("Run", f"{summary['run_id']} took {run_text.describe_timing(summary)}")
    yield Line("Version", f"{summary['version']}, configuration {summary['configuration'][:12]}")
