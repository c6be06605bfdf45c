"""The trend over the kept runs. Every number comes from the runs' summaries in `gold.run`.

If a stored run did not record its selection, only the setting `topics` and the options of its command line count.
"""

from collections import Counter
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from pipeline.bronze.ingest.redaction import find_comparable_runs
from pipeline.earlier_releases.summaries import recover_options
from pipeline.model.summary import Summary, parse_summary
from pipeline.model.text import format_count
from pipeline.model.verdict import BROKEN_TABLES, Verdict
from pipeline.report import run_text
from pipeline.report.night_text import summarise_night
from pipeline.report.words import Row
from pipeline.settings.patterns import split
from pipeline.settings.sections import Selection
from schemas.gold import SEVERITIES

STATUSES = ("new", "resolved", "not_seen", "suppressed")
"""The last two are shown because they lower the number of current findings although nothing was resolved."""
MAY_BE_WRONG = "Its tables failed their checks, so its numbers may be wrong."
INCOMPLETE = "The run could not check everything, so there may be more findings."
UNKNOWN_SELECTION = (
    "The version that made this run did not record whether the settings limited it to a selection."
)
_OPTIONS = {
    name: "--" + name.removesuffix("_ms").replace("_", "-") for name in Selection.model_fields
}
_Topics = set[frozenset[str]]
"""The patterns of what a run read, and of what it judged if that differs."""


class TrendRun(NamedTuple):
    """What the trend shows of one run.

    Attributes:
        counts: The number of findings for each of `SEVERITIES` and `STATUSES`.
        limited_by: The options of the run's selection, without their values.
        is_comparable: It checked the whole cluster, or the topics that the trend is about.
        extent: How much an incremental audit read.
        remarks: Why its numbers or its verdict may say less than they seem to.
    """

    run_id: str
    as_of_ms: int | None
    verdict: Verdict
    counts: dict[str, int]
    limited_by: list[str]
    remarks: list[str]
    is_comparable: bool
    extent: str


class Trend(NamedTuple):
    """The `runs`, oldest first, and how many were `left_out` because they are redacted in another way.

    `is_of_topics` says that the comparable runs are those with the same `--topics` as the newest one.
    """

    runs: list[TrendRun]
    left_out: int
    is_of_topics: bool = False

    def describe_verdicts(self) -> str:
        """Counts the verdicts. A run that checked another part of the cluster is counted apart."""
        verdicts = Counter(run.verdict for run in self.runs if run.is_comparable)
        parts = [f"{verdicts[verdict]:,} {verdict}" for verdict in Verdict if verdicts[verdict]]
        if limited := len(self.runs) - verdicts.total():
            parts.append(f"{limited:,} not comparable")
        return ", ".join(parts)


def build_trend(summary: Summary, earlier_runs: Sequence[Row]) -> Trend | None:
    """Returns the trend up to the run of `summary`, or None if there is no earlier run to show.

    `earlier_runs` are the rows of `gold.run` of the kept runs before it, oldest first.
    """
    if not earlier_runs:
        return None
    comparable = find_comparable_runs(earlier_runs, summary.get("redaction"))
    summaries = [
        earlier
        for earlier in (parse_summary(row["summary"]) for row in comparable)
        if ("redaction" in earlier) == ("redaction" in summary)
    ]
    if not summaries:
        return None
    topics = _find_topics(summary)
    if topics not in map(_find_topics, summaries):
        topics = None
    runs = [_describe_run(run, topics) for run in (*summaries, summary)]
    return Trend(runs, len(earlier_runs) - len(summaries), is_of_topics=topics is not None)


def _find_topics(summary: Summary) -> _Topics | None:
    """Returns the patterns of a run that is limited only by `--topics`, if it recorded them."""
    read = summary["input"].get("topics")
    if _list_limiting_options(summary) != [_OPTIONS["topics"]] or (
        summary["input"].get("only_some_topics") and not read
    ):
        return None
    pattern_lists = filter(None, (read, summary.get("selection", {}).get("topics")))
    return {frozenset(split(patterns)) for patterns in pattern_lists} or None


def _describe_run(summary: Summary, topics: _Topics | None) -> TrendRun:
    limited_by = _list_limiting_options(summary)
    counts = summary["counts"]["by_severity"] | summary["counts"]["by_status"]
    return TrendRun(
        run_id=summary["run_id"],
        as_of_ms=summary["coverage"]["last_broker_ms"],
        verdict=Verdict(summary["verdict"]),
        counts={name: counts.get(name, 0) for name in (*SEVERITIES, *STATUSES)},
        limited_by=limited_by,
        remarks=list(_list_remarks(summary)),
        is_comparable=_find_topics(summary) == topics if topics else not limited_by,
        extent=summarise_night(summary["night"]) if "night" in summary else "",
    )


def _list_limiting_options(summary: Summary) -> list[str]:
    """`--topics` of the audit limits what was read, so it still counts after `gate` has judged without it."""
    if "selection" in summary:
        used_options = {_OPTIONS.get(name) for name in summary["selection"]}
    else:
        used_options = {*recover_options(summary)}
    if summary["input"].get("only_some_topics"):
        used_options.add(_OPTIONS["topics"])
    return [option for option in _OPTIONS.values() if option in used_options]


def _list_remarks(summary: Summary) -> Iterator[str]:
    if summary["exit_code"] == BROKEN_TABLES:
        yield MAY_BE_WRONG
    elif summary["verdict"] == Verdict.UNKNOWN or run_text.list_doubts(summary):
        yield INCOMPLETE
    if broken := run_text.select_rules(summary, "failed"):
        yield f"{format_count(len(broken), 'rule')} of the gate failed."
    if unproven := run_text.describe_unproven(summary):
        yield unproven
    if "selection" not in summary:
        yield UNKNOWN_SELECTION
