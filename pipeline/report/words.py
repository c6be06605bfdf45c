"""Words that the terminal, the page and the other files share, so that they say the same."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from typing import Any

from pipeline.replay.application import application_name
from pipeline.report.record_answers import describe_record_verdict
from pipeline.settings.sections import Selection
from pipeline.text import format_count, format_figure, plural

VERDICTS = {
    "passed": "Nothing at or above the threshold",
    "failed": "Something at or above the threshold",
    "unknown": "Nothing failed, but not everything could be judged",
}
SAID_ELSEWHERE = ("gate.findings", "gate.coverage")
"""Expectations whose evidence stands in the findings and in what could not be judged."""
MAX_NAMED = 3
"""How many places or findings a sentence names. It counts the others."""
PLACES_NAMED = 3
"""Partitions that are named in one line."""
SEVERITIES = {
    "critical": "data lost, duplicated, exposed or blocked now",
    "major": "a guarantee was broken; the effect is over or limited",
    "minor": "a weakness",
    "info": "background information, not a fault",
}


OVER = {
    "resolved": "This is resolved. The earlier advice was",
    "not_seen": "This run could not check it. The earlier advice was",
}
"""Findings of earlier runs, and what stands before their advice: its commands are not to be run as they are."""


def describe_verdict(summary: dict[str, Any]) -> str:
    """The verdict in one sentence; a run can fail by what was checked of the run itself, without a finding.

    Args:
        summary: the content of `summary.json`.
    """
    if summary["verdict"] == "unknown" and not summary["coverage"]["replicas"]:
        if summary["coverage"].get("segments"):
            return "No log of the input could be read"
        return "The input holds no Kafka log"
    if summary["verdict"] == "failed" and not summary["gate"]["failing"]:
        if broken_rules := describe_record_verdict(summary):
            return broken_rules
        checks = summary.get("expectations", [])
        failed = {check["name"] for check in checks if check["outcome"] == "failed"}
        if failed == {"gate.freshness"}:
            return "The copy is older than the settings allow"
        return "What was read and what the tables hold do not agree"
    sentence = VERDICTS[summary["verdict"]]
    excused = summary["gate"].get("excused")
    return (
        f"{sentence}; rules of the gate let {format_count(excused, 'finding')} pass"
        if excused
        else sentence
    )


def describe_selection(summary: Mapping[str, Any], part: str = "selection") -> str:
    """What alone was judged, in words; empty where everything was.

    Args:
        summary: the content of `summary.json`; that of an earlier version does not tell.
        part: `selection`, or `shown`: what alone is shown of what was judged.
    """
    selection = dict(summary.get(part, {}))
    if part == "selection" and (read_topics := summary.get("input", {}).get("topics")):
        topics = selection.setdefault("topics", read_topics)
        if topics != read_topics:
            selection["topics"] = f"{topics} within the audit's topics {read_topics}"
    parts = []
    for name in Selection.model_fields:
        if (value := selection.get(name)) is None:
            continue
        if name in ("since_ms", "until_ms"):
            parts.append(f"{name.removesuffix('_ms')} {format_utc(value)}")
        else:
            parts.append(f"{name.replace('_', ' ')} {value}")
    return ", ".join(parts)


def describe_limits(summary: Mapping[str, Any]) -> list[str]:
    """What makes the verdict one about less than the reader may think, beside what could not be judged.

    Args:
        summary: the content of `summary.json`; that of an earlier version does not tell.
    """
    notes = []
    if summary.get("has_unfinished_audit"):
        notes.append(
            f"a later audit did not finish; this verdict is about the earlier run {summary['run_id']}"
        )
    if shown := describe_selection(summary, "shown"):
        judged = describe_selection(summary)
        scope = f"is about {judged}" if judged else "also covers the others"
        notes.append(f"only findings of {shown} are shown; the verdict {scope}")
    if missing := summary["coverage"].get("missing_brokers"):
        brokers = f"{plural(len(missing), 'broker')} {', '.join(map(str, missing))}"
        is_or_are, run_id = (
            plural(len(missing), "is", "are"),
            summary["coverage"]["missing_since_run"],
        )
        notes.append(
            f"{brokers} {is_or_are} not in this copy, but {plural(len(missing), 'was', 'were')} in run {run_id}"
        )
    notes += [f"the gate's {rule}" for rule in summary["gate"].get("idle_rules", ())]
    return notes


def find_unmet_expectations(expectations: list[dict[str, Any]]) -> list[dict[str, Any]]:
    """Expectations that failed or could not be judged and that nothing else on the page says."""
    return [
        expectation
        for expectation in expectations
        if expectation["outcome"] in ("failed", "unknown")
        and expectation["name"] not in SAID_ELSEWHERE
    ]


def describe_failing(gate: dict[str, Any]) -> str:
    """How many findings fail the run, and how many causes they have.

    Args:
        gate: `gate` of `summary.json`; that of an earlier version does not tell effects apart.
    """
    failing, effects = gate["failing"], gate.get("effects", 0)
    text = f"{format_count(failing, 'finding')} at or above {gate['severity']}, {gate['certainty'].replace('_', ' ')}"
    return f"{text}, from {format_count(failing - effects, 'cause')}" if effects else text


def describe_input(coverage: dict[str, Any]) -> str:
    """What was read, in numbers.

    Args:
        seen: `coverage` of `summary.json`.
    """
    partitions, replicas, segments, size, batches = (
        format_count(coverage[name], *words)
        for name, words in (
            ("partitions", ("partition",)),
            ("replicas", ("replica",)),
            ("segments", ("segment",)),
            ("bytes", ("byte",)),
            ("batches", ("batch", "batches")),
        )
    )
    text = f"{partitions} ({replicas}), {segments}, {size}, {batches}"
    copies = coverage.get("copies", 1)
    apart = "copies of the cluster at several times; the files of a finding's evidence say which it is of"
    return text if copies <= 1 else f"{text}, in {copies} {apart}"


def format_run_time(timing: dict[str, Any]) -> str:
    """How long a run took, and what it could leave unread.

    Args:
        timing: `timing` of `summary.json`.
    """
    kept_bytes = timing.get("kept_bytes", 0)
    unread = f"; {format_count(kept_bytes, 'byte')} unchanged since an earlier run read them"
    text = f"{timing['elapsed_s']} s" + (unread if kept_bytes else "")
    again = "; it replaces an earlier run of the same copy and settings"
    return text + (again if timing.get("is_repeated") else "")


def describe_not_read(coverage: dict[str, Any]) -> str:
    """What belongs to the logs and is not in the copy, although nothing is wrong with it; empty without any.

    Args:
        seen: `coverage` of `summary.json`; that of an earlier version does not know.
    """
    kinds = (
        ("remote_partitions", "remote_history", "older history in remote storage (tiered storage)"),
        ("short_logs", "short_logs_named", "what came or went while the copy was made"),
    )
    parts = []
    for counter, names, kind in kinds:
        if count := coverage.get(counter, 0):
            more = f" and {count - PLACES_NAMED:,} more" if count > PLACES_NAMED else ""
            parts.append(f"{kind}: {', '.join(coverage[names][:PLACES_NAMED])}{more}")
    return "; ".join(parts)


def group_not_attempted(detectors: Mapping[str, str]) -> dict[str, list[str]]:
    """Why detectors judged nothing, or not everything -> those that share the reason.

    Args:
        detectors: `detectors` of `summary.json`.
    """
    by_reason: dict[str, list[str]] = {}
    for code, state in detectors.items():
        if state != "judged":
            by_reason.setdefault(state.removeprefix("not attempted: "), []).append(code)
    return dict(sorted(by_reason.items()))


def list_overview(summary: Mapping[str, Any]) -> list[tuple[str, str]]:
    """Returns the lines that follow the verdict, each with its label."""
    overview = summary.get("overview", {})
    return [(name.title(), overview[name]) for name in ("timeouts", "waiting") if name in overview]


def join_some(names: Sequence[str]) -> str:
    """Names the first few and counts the others."""
    more = f" and {len(names) - MAX_NAMED:,} more" if len(names) > MAX_NAMED else ""
    return ", ".join(names[:MAX_NAMED]) + more


def name_partition(row: Mapping[str, Any]) -> str:
    """Returns `topic-partition`, which is also the name of its directory."""
    return f"{row['topic']}-{row['partition']}"


def format_utc(timestamp_ms: int) -> str:
    """A time in UTC; the number itself when no calendar reaches it."""
    try:
        return datetime.fromtimestamp(timestamp_ms / 1000, UTC).strftime("%Y-%m-%d %H:%M:%SZ")
    except (OverflowError, ValueError, OSError):
        return f"{timestamp_ms} ms"


def format_instant(timestamp_ms: int) -> str:
    """A time in UTC to the millisecond."""
    whole = format_utc(timestamp_ms)
    return f"{whole[:-1]}.{timestamp_ms % 1000:03d}Z" if whole.endswith("Z") else whole


def format_duration(milliseconds: float) -> str:
    """A span of time in its largest fitting units."""
    seconds = milliseconds / 1000
    if seconds < 1:
        return f"{milliseconds:.0f} ms"
    if seconds < 120:
        return f"{seconds:.3g} s"
    if seconds < 7200:
        return f"{seconds / 60:.3g} min"
    if seconds < 172_800:
        return f"{seconds / 3600:.3g} h"
    return f"{format_figure(seconds / 86_400)} d"


def describe_application(finding: Mapping[str, Any], pattern: str | None) -> str:
    """Return the application of a finding's transactional id with its framework; empty if it shows none.

    Args:
        finding: The finding.
        pattern: `health.application_pattern` of the run.
    """
    return application_name(finding["transactional_id"] or "", pattern)
