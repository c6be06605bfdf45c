"""`junit.xml`: a test case for each detector and each expectation, with names that stay the same from run to run.

What failed is a failure, and what could not be checked is an error. What was not requested or has no input is skipped.
The output of a detector's case lists what changed since the previous run, which does not affect its result.
"""

from collections.abc import Iterable, Iterator, Sequence

from junitparser import Error, Failure, JUnitXml, Skipped, TestCase, TestSuite
from junitparser.junitparser import FinalResult

from pipeline.detect import hanging_transaction
from pipeline.model.detector_state import Extent
from pipeline.model.finding import Finding
from pipeline.model.summary import Check, Summary, read_detector_states
from pipeline.model.text import format_count, sanitise
from pipeline.report import run_text
from pipeline.report.advice import lay_out_advice
from pipeline.report.examples import (
    format_evidence,
    format_location,
    format_reference,
    format_state,
    name_application,
    pick_examples,
)
from pipeline.report.words import shorten, spell_out
from schemas.gold import STATUSES

_NAME = "kafka-transaction-audit"
MAX_CHANGES = 100
"""How many changed findings the case of a detector names."""
MAX_TEXT = 200_000
"""The characters of one text. Programs that read such files hold all of them in memory."""


def render_junit(
    summary: Summary, failing: Sequence[Finding], limit: int, findings: Sequence[Finding] = ()
) -> str:
    """Returns the file's text, with at most `limit` failing findings of each code and class."""
    detectors = TestSuite("detectors")
    expectations = TestSuite("expectations")
    for code in dict.fromkeys(
        [*summary["detectors"], *sorted(finding.code for finding in failing)]
    ):
        of_detector = [finding for finding in failing if finding.code == code]
        case = _add_case(detectors, code, _judge_detector(summary, code, of_detector, limit))
        if summary["previous_run"] and (changes := _list_changes(code, findings)):
            case.system_out = _join_lines(shorten(changes, MAX_CHANGES))
    unmet = run_text.select_rules(summary, "failed", "unknown")
    for check in [*unmet, *(check for check in summary["expectations"] if check not in unmet)]:
        _add_case(expectations, check["name"], _judge_expectation(check))
    root = JUnitXml(_NAME)
    leads_with_rule = unmet and (unmet[0]["outcome"] == "failed" or not failing)
    for suite in (expectations, detectors) if leads_with_rule else (detectors, expectations):
        for name, value in _list_properties(summary):
            suite.add_property(name, _join_lines([str(value)]))
        root.add_testsuite(suite)
    root.update_statistics()
    return str(root.tostring().decode("utf-8"))


def _add_case(suite: TestSuite, name: str, result: FinalResult | None) -> TestCase:
    case = TestCase(sanitise(name), f"{_NAME}.{suite.name}", 0.0)
    if result is not None:
        case.result = [result]
    suite.add_testcase(case)
    return case


def _list_properties(summary: Summary) -> Iterator[tuple[str, object]]:
    for name in ("run_id", "version", "verdict", "cluster_id", "configuration"):
        yield name, summary[name]
    yield "selection", run_text.describe_selection(summary) or "everything"
    yield from ((label.lower(), text) for label, text in run_text.list_first_lines(summary))
    yield "previous_run", summary["previous_run"] or "none"
    yield from ((name, summary["counts"]["by_status"].get(name, 0)) for name in STATUSES)
    yield "inputs", " ".join(summary["input"]["paths"])
    yield "input_fingerprint", summary["input"]["fingerprint"]
    yield "command_line", " ".join(summary["command_line"])


def _list_changes(code: str, findings: Sequence[Finding]) -> list[str]:
    return [
        f"{spell_out(status)}: {code}/{finding.label} {finding.title} [{finding.finding_id[:12]}]"
        for status in ("new", "resolved", "ended", "not_seen")
        for finding in findings
        if finding.code == code and finding.status == status
    ]


def _judge_detector(
    summary: Summary, code: str, failing: list[Finding], limit: int
) -> FinalResult | None:
    if failing:
        message = ": ".join(filter(None, (format_location(failing[0]), failing[0].title)))
        if failing[1:]:
            message += f" (and {format_count(len(failing) - 1, 'more finding')})"
        failure = Failure(_join_lines([message]), code)
        failure.text = _join_lines(_format_findings(summary, failing, limit))
        return failure
    if code == hanging_transaction.CODE and (hangs := run_text.list_possible_hangs(summary)):
        return Error(_join_lines(map(": ".join, hangs)), "not judged")
    state = read_detector_states(summary)[code]
    if state.extent is Extent.WHOLE:
        return None
    is_unmet = code in (summary["gate"].get("require") or ()) and not state.is_judged
    text = _join_lines([state.text])
    return Error(text, "not judged") if is_unmet else Skipped(text)


def _format_findings(summary: Summary, failing: list[Finding], limit: int) -> Iterator[str]:
    examples = pick_examples(failing, limit)
    for finding in examples.shown:
        yield f"{finding.severity.upper()} {format_reference(finding)} [{finding.finding_id}]"
        yield f"  {finding.title} ({format_state(finding)})"
        if application := name_application(finding, summary.get("application_pattern")):
            yield f"  application: {application}"
        yield f"  {finding.explanation}"
        for step in lay_out_advice(finding):
            yield f"  {step.mark}{step.text}"
            if step.command:
                yield f"       {step.command}"
            yield from (f"     - {case}" for case in step.cases)
        yield from (f"  {format_evidence(evidence)}" for evidence in finding.evidence)
    for (code, name), count in examples.left_out.items():
        yield f"... and {count} more {code}/{name} in findings.jsonl"


def _judge_expectation(check: Check) -> FinalResult | None:
    name = sanitise(check["name"])
    promise = sanitise(check["promise"])
    if check["outcome"] == "passed":
        return None
    if check["outcome"] == "not_asked":
        return Skipped(f"The settings do not ask for this check: {promise}")
    if check["outcome"] != "failed":
        reason = _join_lines(check["evidence"][:1]) if run_text.is_rule(check) else promise
        result: FinalResult = Error(f"This could not be checked: {reason}", name)
    elif run_text.is_rule(check):
        result = Failure(_join_lines(check["evidence"][:1]), name)
    else:
        result = Failure(
            f"The audit found {format_count(check['offences'], 'violation')} of this requirement: {promise}",
            name,
        )
    result.text = _join_lines(check["evidence"])
    return result


def _join_lines(lines: Iterable[str]) -> str:
    """Returns a sanitised text of limited length, which any XML reader accepts."""
    text = "\n".join(map(sanitise, lines))
    if len(text) <= MAX_TEXT:
        return text
    return text[:MAX_TEXT] + "\n... This text was cut. See findings.jsonl."
