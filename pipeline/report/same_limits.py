"""Finds the limits that a run shares with the previous one, so that a short screen can count them in one line.

A limit is the same if its kind is. Its count may differ, as the number of old markers does from night to night. A
doubt is no limit, and is always shown.
"""

from typing import NamedTuple

from pipeline.model.detector_state import Extent
from pipeline.model.summary import Summary, get_scope, parse_summary, read_detector_states
from pipeline.model.text import format_count
from pipeline.report.words import Line
from pipeline.storage.tables.stored import read_completed_runs


class SameLimits(NamedTuple):
    """What is as it was in the previous run.

    Attributes:
        kinds: Keys of the summary's `not_checked`.
        partial_detectors: The codes of those that left out the same as before.
        idle_detectors: The codes of all that did not run, if exactly those did not run before.
        fetch_limits: Entries of the summary's `coverage.fetch_limits`.
        has_same_topics: Both runs have the scope `topics`, with the same topics.
        has_same_defects: Both list the same known defects.
    """

    kinds: frozenset[str] = frozenset()
    partial_detectors: frozenset[str] = frozenset()
    idle_detectors: frozenset[str] = frozenset()
    fetch_limits: frozenset[str] = frozenset()
    has_same_topics: bool = False
    has_same_defects: bool = False

    def list_lines(self) -> list[Line]:
        limits = (self.kinds, self.partial_detectors, self.idle_detectors, self.fetch_limits)
        if not (count := sum(map(len, limits))):
            return []
        subject = format_count(count, "limit is", "limits are")
        return [Line("Limits", f"{subject} the same as in the previous run (see --details).")]


def read_same_limits(summary: Summary, output: str) -> SameLimits:
    """Finds none if there is no previous run, or if it has expired."""
    if summary["previous_run"]:
        for row in read_completed_runs(output):
            if row["run_id"] == summary["previous_run"]:
                return find_same_limits(summary, parse_summary(row["summary"]))
    return SameLimits()


def find_same_limits(summary: Summary, previous: Summary) -> SameLimits:
    earlier_states = read_detector_states(previous)
    partial_detectors = frozenset(
        code
        for code, state in read_detector_states(summary).items()
        if state.extent in (Extent.PART, Extent.WITH_EXCEPTIONS)
        and state == earlier_states.get(code)
    )
    idle_detectors = _list_idle(summary)
    return SameLimits(
        kinds=frozenset(summary.get("not_checked", ())).intersection(
            previous.get("not_checked", ())
        ),
        partial_detectors=partial_detectors,
        idle_detectors=idle_detectors if idle_detectors == _list_idle(previous) else frozenset(),
        fetch_limits=frozenset(summary["coverage"].get("fetch_limits", ())).intersection(
            previous["coverage"].get("fetch_limits", ())
        ),
        has_same_topics=get_scope(summary) == "topics"
        and summary["scope_topics"] == previous.get("scope_topics"),
        has_same_defects=summary.get("known_defects") == previous.get("known_defects"),
    )


def _list_idle(summary: Summary) -> frozenset[str]:
    extents = summary["detector_extents"]
    return frozenset(code for code in extents if extents[code] == Extent.NOT_ATTEMPTED)


def drop_same_limits(summary: Summary, same: SameLimits) -> Summary:
    """Returns a summary that has only the new limits. It is for the screen, which counts the others."""
    hidden_detectors = same.partial_detectors | same.idle_detectors
    rest = summary.copy()
    rest["not_checked"] = {
        kind: count
        for kind, count in summary.get("not_checked", {}).items()
        if kind not in same.kinds
    }
    rest["detector_extents"] = {
        code: Extent.WHOLE if code in hidden_detectors else extent
        for code, extent in summary["detector_extents"].items()
    }
    fetch_limits = summary["coverage"].get("fetch_limits", ())
    rest["coverage"] = {
        **summary["coverage"],
        "fetch_limits": [text for text in fetch_limits if text not in same.fetch_limits],
    }
    if same.has_same_defects:
        rest.pop("known_defects", None)
    return rest
