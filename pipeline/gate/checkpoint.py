"""Runs the suites in an ephemeral context of Great Expectations: nothing is stored, nothing is sent.

An expectation that crashes, gives no result or has nothing to look at is unknown. It never passes.
"""

from collections.abc import Sequence
from functools import partial
from itertools import zip_longest
from typing import Any

from pipeline.gate.library import gx

# isort: split
import pandas as pd
from great_expectations.core.batch_definition import BatchDefinition
from great_expectations.data_context import AbstractDataContext
from great_expectations.data_context.types.base import (
    DataContextConfig,
    InMemoryStoreBackendDefaults,
)
from great_expectations.expectations import Expectation, ExpectColumnMaxToBeBetween

from pipeline.applications.by_id.record_rules.suite import (
    Example,
    NumberExpectation,
    build_suite,
    describe_open_parts,
    describe_promise,
)
from pipeline.gate.frames import Judged
from pipeline.gate.profile import TablesProfile, build_profile
from pipeline.gate.result import EVIDENCE_SHOWN, Checked, Outcome, Validation
from pipeline.gate.suites import Expected, build_suites
from pipeline.model.text import sanitise
from pipeline.settings.record_rules import Count, Matches, RecordRule, list_sides
from pipeline.settings.sections import Gate

RESULT_FORMAT = {"result_format": "SUMMARY", "partial_unexpected_count": EVIDENCE_SHOWN}
_NOT_IN_EVIDENCE = ("what", "effect", "state", "age_ms")


def judge(run: Judged, gate: Gate) -> list[Checked]:
    """Judges a run whose tables and findings are written."""
    suites = build_suites(gate)
    try:
        profile = build_profile(run.tables.allow_lost())
        source = _create_source()
    except Exception as error:
        return [_make_unknown(expected, describe_crash(error)) for expected in suites]
    matches = (run.records or {}).get("patterns", {})
    checks = [
        _add_topics(_check_records(source, rule, run), rule, matches)
        for rule in gate.records.expand(matches)
    ]
    return checks + [_check(source, expected, profile, run) for expected in suites]


def create_context() -> AbstractDataContext:
    stores = InMemoryStoreBackendDefaults(init_temp_docs_sites=False)
    settings = DataContextConfig(store_backend_defaults=stores, analytics_enabled=False)
    context = gx.get_context(mode="ephemeral", project_config=settings)
    context.variables.progress_bars = {"globally": False}  # type: ignore[assignment]  # GX also accepts a mapping.
    return context


def _create_source() -> BatchDefinition[Any]:
    asset = create_context().data_sources.add_pandas("audit").add_dataframe_asset("frame")
    return asset.add_batch_definition_whole_dataframe("whole")


def _validate(
    source: BatchDefinition[Any], frame: pd.DataFrame, expectation: Expectation
) -> dict[str, Any]:
    """Returns the result of an expectation, and raises any error that Great Expectations caught."""
    batch = source.get_batch({"dataframe": frame})
    result: dict[str, Any] = batch.validate(expectation, result_format=RESULT_FORMAT).to_json_dict()
    if crash := find_crash(result):
        raise RuntimeError(crash)
    return result


def find_crash(result: Validation) -> str | None:
    """Returns the message of an error that Great Expectations caught."""
    exception_info = result.get("exception_info") or {}
    # Each metric can have its own report.
    for report in (exception_info, *exception_info.values()):
        if isinstance(report, dict) and report.get("raised_exception"):
            return str(report.get("exception_message") or "no message")
    return None


def _check(
    source: BatchDefinition[Any], expected: Expected, profile: TablesProfile, run: Judged
) -> Checked:
    if expected.expectation is None:
        return Checked(expected.name, expected.promise, "not_asked")
    if any(table.layer in expected.layers for table in run.tables.lost):
        return _recall(expected, run)
    try:
        rows = list(expected.tabulate(profile, run))
        # Great Expectations hashes each frame, and the texts of a large cluster would take most of that time.
        judged = [name for name in rows[0] if name != "what"] if rows else []
        frame = pd.DataFrame({name: [row[name] for row in rows] for name in judged})
        if frame.empty or frame.isna().any(axis=None):
            return _make_unknown(expected, "the audit has no measurement for this check")
        result = _validate(source, frame, expected.expectation)
        if result["success"] is True:
            return Checked(expected.name, expected.promise, "passed")
        count = result["result"]["unexpected_count"]
        indexes = result["result"]["partial_unexpected_index_list"]
        evidence = tuple(_describe_offence(rows[index]) for index in indexes)
        return Checked(expected.name, expected.promise, expected.on_failure, count, evidence)
    except Exception as error:
        return _make_unknown(expected, describe_crash(error))


def _recall(expected: Expected, run: Judged) -> Checked:
    """The findings were made from whole tables, so the result of that time still says whether to trust them."""
    for check in run.earlier_checks:
        if check["name"] == expected.name:
            evidence = tuple(check["evidence"])
            return Checked(
                expected.name, expected.promise, check["outcome"], check["offences"], evidence
            )
    return _make_unknown(
        expected, "the tables for this check are missing, and the audit did not store its result"
    )


def _check_records(source: BatchDefinition[Any], rule: RecordRule, run: Judged) -> Checked:
    """Judges one rule of `gate.records`; the first line of its evidence is the whole answer, which all reports show."""
    answer = partial(_build_rule_result, rule)
    suite = build_suite(rule, run.records or {})
    try:
        broken = [bound for bound in suite.bounds if not _is_within(source, bound)]
    except Exception as error:
        return answer("unknown", 1, describe_crash(error))
    proven = [bound for bound in broken if not bound.doubts]
    doubted = [bound for bound in broken if bound.doubts]
    open_parts = describe_open_parts(doubted, suite.doubts)
    examples = _interleave_examples(proven, doubted, suite.examples)
    doubts = [doubt for doubt in suite.doubts if doubt not in open_parts]
    if proven:
        offences = 1 if isinstance(rule, Count) else sum(bound.value for bound in proven)
        headline = "; ".join(bound.failure for bound in proven)
        if open_parts:
            headline += f". Not decided: {'. Also, '.join(open_parts.values())}"
        gaps = [f"not everything was compared: {doubt}" for doubt in doubts]
        return answer("failed", offences, headline, *examples, *gaps)
    if open_parts:
        return answer("unknown", 1, ". Also, ".join(open_parts.values()), *doubts, *examples)
    return answer("passed", 0, suite.success)


def _add_topics(check: Checked, rule: RecordRule, matches: Matches) -> Checked:
    if isinstance(rule, Count):
        return check._replace(target_topics=rule.topics)
    sources, targets = list_sides(rule, matches)
    return check._replace(
        source_topics=tuple(side.topic for side in sources),
        target_topics=tuple(side.topic for side in targets),
    )


def _build_rule_result(
    rule: RecordRule, outcome: Outcome, offences: int, *lines: str | Example
) -> Checked:
    texts = (line.text if isinstance(line, Example) else line for line in lines)
    places = (sanitise(line.place) for line in lines if isinstance(line, Example))
    evidence = tuple(map(sanitise, dict.fromkeys(texts)))
    return Checked(
        rule.name,
        describe_promise(rule),
        outcome,
        offences,
        evidence,
        first_place=next(places, None),
    )


def _interleave_examples(
    proven: list[NumberExpectation], doubted: list[NumberExpectation], others: Sequence[Example]
) -> list[Example]:
    """Reports shorten the evidence, so each kind of offence gets an example before any gets a second one."""
    kinds = [bound.examples for bound in proven]
    for bound in doubted:
        kinds.append(
            [example._replace(text=f"unconfirmed, {example.text}") for example in bound.examples]
        )
    return [example for row in zip_longest(*kinds, others) for example in row if example]


def _is_within(source: BatchDefinition[Any], bound: NumberExpectation) -> bool:
    expectation = ExpectColumnMaxToBeBetween(
        column="value", min_value=bound.min_value, max_value=bound.max_value
    )
    return _validate(source, pd.DataFrame({"value": [bound.value]}), expectation)["success"] is True


def _describe_offence(row: dict[str, Any]) -> str:
    figures = [f"{name} {value}" for name, value in row.items() if name not in _NOT_IN_EVIDENCE]
    return sanitise(f"{row['what']}: {', '.join(figures)}" if figures else row["what"])


def _make_unknown(expected: Expected, reason: str) -> Checked:
    return Checked(expected.name, expected.promise, "unknown", 1, (reason,))


def describe_crash(error: Exception) -> str:
    lines = str(error).strip().splitlines() or [""]
    return sanitise(f"the check stopped with an error: {type(error).__name__}: {lines[0][:300]}")
