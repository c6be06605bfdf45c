"""What the terminal, the page, `summary.md` and `junit.xml` say about a run. They differ only in layout.

`summary` is the content of `summary.json`. Keys that an earlier version did not write are read with a default.
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator
from typing import Literal

from pipeline.bronze.coverage.doubts import (
    MAY_HANG,
    Doubt,
    DoubtKind,
    read_doubts,
    select_for_groups,
)
from pipeline.bronze.inputs.inventory import TEXT
from pipeline.gold.registry import mirror
from pipeline.model.detector_state import Extent
from pipeline.model.finding import INFO, PROVEN
from pipeline.model.summary import (
    Check,
    PartialSummary,
    Summary,
    SuppressionUsage,
    get_scope,
    read_detector_states,
)
from pipeline.model.text import format_count, plural
from pipeline.model.verdict import BROKEN_TABLES
from pipeline.report.doubt_text import summarise_doubts
from pipeline.report.growth import list_grown
from pipeline.report.night_text import describe_night, list_night_warnings
from pipeline.report.scope_text import NOT_ON_REDPANDA, ONLY_IN_CLUSTER, name_scope
from pipeline.report.uncompared import list_remedies, name_uncompared
from pipeline.report.words import (
    MAX_NAMED,
    Line,
    format_period,
    format_utc,
    join_numbers,
    join_some,
    mention_rest,
    shorten,
    spell_out,
)
from pipeline.settings.sections import Selection
from schemas.gold import SEVERITIES

REPORTED_ELSEWHERE = ("gate.findings", "gate.coverage")
"""The evidence of these expectations is the list of findings, and the list of what could not be checked."""
_CHECKED_SUBJECTS = {
    "application_offsets": "applications",
    "content_duplicate": "record contents",
    "damaged_log": "log files",
    "replica_divergence": "replicas",
    "visibility": "lists of aborts",
}
"""What some detectors check. Their codes name faults, which below PASSED would read like findings."""
_MAX_TOPICS = 20
DUMP_MAY_BE_CUT = "A dump may end before its log does"
_IDLE_STATES = {
    "expired": "has expired",
    "unused": "matches no finding",
    "shadowed": "matches only findings that an earlier entry already suppresses",
}


def has_no_log(summary: Summary) -> bool:
    return summary["verdict"] == "unknown" and not summary["coverage"]["replicas"]


def describe_verdict(summary: Summary, quote: Callable[[str], str] = str) -> str:
    """Returns the reason for the verdict in whole sentences. `quote` marks a name as text, for formats that need it."""
    text = _explain_verdict(summary, join_some(list(map(quote, name_uncompared(summary)))))
    if get_scope(summary) == "cluster":
        return text
    return f"In {name_scope(summary['scope_topics'])}, {text[0].lower()}{text[1:]}"


def _explain_verdict(summary: Summary, uncompared: str) -> str:
    if summary["exit_code"] == BROKEN_TABLES:
        return (
            "The audit's own tables failed their checks, so its findings may be wrong. Do not act on them. "
            "Run the audit again."
        )
    if has_no_log(summary):
        has_files = summary["coverage"].get("segments")
        return "No log of the input could be read." if has_files else "The input has no Kafka log."
    gap = f"No record of {uncompared} could be compared." if uncompared else ""
    if summary["verdict"] == "failed":
        return f"{_describe_failure(summary)} {gap}".rstrip()
    unproven = describe_unproven(summary)
    excused = _describe_excused(summary)
    if summary["verdict"] == "unknown":
        sentences = [
            "No problem fails the run, but the audit could not check everything.",
            gap,
            unproven,
        ]
    else:  # The warning comes first, where a narrow terminal does not wrap it.
        result = (
            "No problem fails the run"
            if unproven or _may_have_problems(summary)
            else "The audit found no problem"
        )
        if uncompared:
            result += f", but no record of {uncompared} could be compared"
        sentences = [unproven, f"{result}.", _describe_unchecked(summary)]
    return " ".join(filter(None, [*sentences, *excused]))


def _describe_unchecked(summary: Summary) -> str:
    if not (unchecked := summary.get("unchecked_records")):
        return ""
    text = f"{format_count(unchecked['count'], 'record is', 'records are')} unchecked."
    if (since_ms := unchecked["checked_since_ms"]) is not None:
        text += f" All due records since {format_utc(since_ms)} are checked."
    return text


def _may_have_problems(summary: Summary) -> bool:
    counts = summary["counts"]["by_severity"] | summary["counts"]["by_status"]
    names = {*SEVERITIES, "suppressed", "not_seen"} - {INFO}
    return bool(summary.get("shown")) or any(map(counts.get, names))


def describe_unproven(summary: Summary) -> str:
    """Counts the applications with unproven findings that did not fail the run. Without any, the text is empty."""
    gate = summary["gate"]
    if not gate.get("unproven_applications"):
        return ""
    applications = format_count(gate["unproven_applications"], "application")
    return f"Review {applications} that may be faulty."


def format_title(summary: Summary) -> str:
    """Returns the verdict for a title. `PASSED` does not stand alone if an application may be at fault."""
    verdict = summary["verdict"].upper()
    if get_scope(summary) == "topics":
        verdict += f" for {name_scope(summary['scope_topics'])}"
    if summary["verdict"] == "passed" and summary["gate"].get("unproven_applications"):
        return f"{verdict}, with unproven findings about applications"
    return verdict


def _describe_excused(summary: Summary) -> Iterator[str]:
    if count := summary["gate"].get("excused"):
        yield f"The setting gate.rules lets {format_count(count, 'finding')} pass."


def _describe_failure(summary: Summary) -> str:
    failing = summary["gate"]["failing"]
    effects = summary["gate"].get("effects", 0)
    broken = Counter(check["name"].partition(".")[0] for check in select_rules(summary, "failed"))
    reasons = []
    if count := broken["records"]:
        reasons.append(f"Committed records break {format_count(count, 'rule')} of gate.records.")
    if count := broken["suites"]:
        reasons.append(
            f"{format_count(count, 'expectation')} of your own checks in gate.suites failed."
        )
    if failing:
        problems = format_count(failing - effects, "problem fails", "problems fail")
        reasons.append(f"{problems} the run.")
        reasons += _describe_excused(summary)
    if reasons:
        return " ".join(reasons)
    if {check["name"] for check in _select_checks(summary, "failed")} == {"gate.freshness"}:
        return "The copy of the logs is older than the setting gate.max_copy_age_ms allows."
    return "The audit's tables do not match the logs that it read."


def describe_threshold(summary: Summary) -> str:
    """Says in one sentence which findings fail the run."""
    gate = summary["gate"]
    certainty = (
        "it is proven"
        if gate["certainty"] == PROVEN
        else f"its certainty is at least {gate['certainty']}"
    )
    exception = ", unless gate.rules sets other limits for it" if gate.get("rules") else ""
    return f"A problem fails the run if its severity is at least {gate['severity']} and {certainty}{exception}."


def describe_selection(summary: Summary, key: Literal["selection", "shown"] = "selection") -> str:
    """Describes what was judged, or with the key `shown` what is shown. The text is empty if that is everything."""
    selection = dict(summary.get(key, {}))
    if key == "selection" and (read_topics := summary["input"].get("topics")):
        topics = selection.setdefault("topics", read_topics)
        if topics != read_topics:
            selection["topics"] = f"{topics} within the audit's topics {read_topics}"
    return ", ".join(
        f"{spell_out(name.removesuffix('_ms'))} {format_utc(value) if name.endswith('_ms') else value}"
        for name in Selection.model_fields
        if (value := selection.get(name)) is not None
    )


def list_possible_hangs(summary: PartialSummary) -> list[Line]:
    """Names the open transactions that the run could not decide, with the step that does."""
    return [
        Line(MAY_HANG.capitalize(), doubt.message)
        for doubt in read_doubts(summary)
        if doubt.kind is DoubtKind.MAY_HANG
    ]


def select_other_doubts(summary: Summary) -> list[Doubt]:
    """Returns what could not be checked, without the open transactions that `list_possible_hangs` names."""
    selected = select_for_groups(
        read_doubts(summary), summary.get("selection", {}).get("group"), summary.get("group_topics")
    )
    return [doubt for doubt in selected if doubt.kind is not DoubtKind.MAY_HANG]


def list_other_doubts(summary: Summary) -> list[str]:
    """Returns one text for each cause among `select_other_doubts`."""
    return summarise_doubts(select_other_doubts(summary))


def list_first_lines(summary: Summary) -> Iterator[Line]:
    """Yields the lines that follow the verdict in the files of a run."""
    yield from list_warnings(summary)
    yield from list_overview(summary)


def list_warnings(
    summary: Summary, *, with_hangs: bool = True, with_scope: bool = True
) -> Iterator[Line]:
    """Yields what a reader must know together with the verdict: what may hang, and the limits of the verdict."""
    if with_scope and get_scope(summary) == "topics":
        topics = shorten(summary["scope_topics"], _MAX_TOPICS, "summary.json")
        yield Line("Topics", ", ".join(topics) or "none")
        yield NOT_ON_REDPANDA if summary.get("is_redpanda") else ONLY_IN_CLUSTER
    if with_hangs:
        yield from list_possible_hangs(summary)
    yield from list_remedies(summary)
    yield from (Line("Note", text) for text in _list_limits(summary))


def list_overview(
    summary: Summary, *, with_timeouts: bool = True, with_waiting: bool = True
) -> Iterator[Line]:
    """Yields which transactions timed out, and which consumers wait."""
    for name, is_wanted in (("timeouts", with_timeouts), ("waiting", with_waiting)):
        if is_wanted and (text := summary.get("overview", {}).get(name)):
            yield Line(name.title(), text)


def _list_limits(summary: Summary) -> Iterator[str]:
    """Yields the reasons why the verdict may cover less, or more, than a reader expects."""
    if summary.get("has_unfinished_audit"):
        yield f"A later audit did not finish. This verdict is about the earlier run {summary['run_id']}."
    if shown := describe_selection(summary, "shown"):
        judged = describe_selection(summary)
        scope = f"covers {judged}" if judged else "also covers the other findings"
        yield f"Only some findings are shown ({shown}). The verdict {scope}."
    if brokers := summary["coverage"].get("missing_brokers"):
        run_id = summary["coverage"]["missing_since_run"]
        yield (
            f"This copy does not include {_name_brokers(brokers)}, which "
            f"{plural(len(brokers), 'was', 'were')} in {f'run {run_id}' if run_id else 'the cluster'}."
        )
    if count := summary["coverage"].get("assumed_partitions"):
        names = join_some(summary["coverage"]["assumed_partitions_named"], total=count)
        yield (
            f"The dump does not name {plural(count, 'its partition', 'all its partitions')}, so the audit assumed "
            f"{names}. Give kafka-dump-log.sh each file with its folder."
        )
    for note in summary.get("finding_limit_notes", {}).values():
        yield f"For {note['code']}, {note['message']}."
    yield from summary["coverage"].get("fetch_limits", ())
    yield from (f"In gate.rules, the {rule}." for rule in summary["gate"].get("idle_rules", ()))


def _name_brokers(ids: list[int]) -> str:
    return f"{plural(len(ids), 'broker')} {join_numbers(ids)}"


def is_rule(check: Check) -> bool:
    """Whether an entry of the summary's `expectations` is of `gate.records` or `gate.suites`."""
    return check["name"].startswith(("records.", "suites."))


def select_rules(summary: PartialSummary, *outcomes: str) -> list[Check]:
    """Returns the rules with these outcomes, in the order of the outcomes."""
    return [check for name in outcomes for check in _select_checks(summary, name) if is_rule(check)]


def list_rule_lines(summary: Summary) -> list[Line]:
    """Returns failed rules with their first place, then undecided ones. A run that passed lists its passed rules."""
    outcomes = ("passed",) if summary["verdict"] == "passed" else ("failed", "unknown")
    return [line for outcome in outcomes for line in _list_first_rules(summary, outcome)]


def _list_first_rules(summary: Summary, outcome: str) -> list[Line]:
    """Each outcome is shortened by itself, so that failed rules do not hide the undecided ones."""
    answers: dict[tuple[str, ...], str] = {}
    for check in select_rules(summary, outcome):
        is_suite = check["name"].startswith("suites.")
        texts = tuple(check["evidence"][:2])
        if check["outcome"] == "unknown":
            texts = (f"{check['name']} could not be checked: {texts[0]}",)
        elif check["outcome"] == "passed" and is_suite:
            texts = ("{1} passed on {2}.{3}".format(*check["name"].split(".")),)
        answers[texts] = "Suite" if is_suite else "Records"
    rest = mention_rest(len(answers) - MAX_NAMED, "report.html, under 'Checks behind the verdict'")
    return [
        Line("" if number else label, text)
        for texts, label in [*list(answers.items())[:MAX_NAMED], (rest, "")]
        for number, text in enumerate(texts)
    ]


def list_doubts(summary: Summary) -> list[str]:
    """Returns all that could not be checked: expectations, and then parts of the input."""
    checks = [check for check in list_unmet_expectations(summary) if check["outcome"] == "unknown"]
    return [
        *(": ".join([check["name"], *check["evidence"][:1]]) for check in checks),
        *summary["could_not_judge"],
    ]


def _select_checks(summary: PartialSummary, *outcomes: str) -> list[Check]:
    return [check for check in summary.get("expectations", ()) if check["outcome"] in outcomes]


def list_unmet_expectations(summary: Summary) -> list[Check]:
    """Returns the expectations that failed or could not be judged, unless another part of a report says so."""
    checks = _select_checks(summary, "failed", "unknown")
    return [check for check in checks if check["name"] not in REPORTED_ELSEWHERE]


def describe_unmet_checks(summary: Summary) -> Iterator[str]:
    """Yields the checks that keep the run from passing, besides its rules, each with its first evidence."""
    for check in list_unmet_expectations(summary):
        if not is_rule(check):
            outcome = "failed" if check["outcome"] == "failed" else "could not be evaluated"
            yield ": ".join([f"The check {check['name']} {outcome}", *check["evidence"][:1]])


def describe_counts(summary: Summary) -> str:
    """Counts the findings by severity."""
    counts = summary["counts"]["by_severity"] | summary["counts"]["by_status"]
    parts = [f"{counts[name]:,} {name}" for name in (*SEVERITIES, "suppressed") if counts.get(name)]
    return ", ".join(parts) or "none"


def list_suppressed(summary: Summary) -> Iterator[Line]:
    if count := summary["counts"]["by_status"].get("suppressed"):
        yield Line("Suppress", f"Your suppressions hide {format_count(count, 'finding')}.")
    yield from list_grown(summary)


def describe_not_seen(summary: Summary) -> Iterator[str]:
    if count := summary["counts"]["by_status"].get("not_seen"):
        yield f"This run could not check {format_count(count, 'earlier finding')} (status not_seen)."


def list_unused_proofs(summary: Summary) -> Iterator[Line]:
    if proofs := summary.get("proofs"):
        sources = {
            "with another redaction key": proofs["other_key"],
            "for another cluster": proofs["other_cluster"],
        }
        for source, count in sources.items():
            if count:
                yield Line(
                    "Proofs",
                    f"This run cannot use {format_count(count, 'proof')} that earlier runs made {source}.",
                )


def list_not_attempted(summary: Summary) -> list[str]:
    """Names the detectors that did not run at all, together where they share a reason."""
    return _list_detectors(summary, Extent.NOT_ATTEMPTED)


def list_partly_checked(summary: Summary, *, with_noun: bool = False) -> list[str]:
    """Names the detectors that ran but left something out, together where they share a reason."""
    return _list_detectors(summary, Extent.PART, Extent.WITH_EXCEPTIONS, with_noun=with_noun)


def summarise_partly_checked(summary: Summary, explained: Collection[str]) -> list[str]:
    """If a detector left out only what the kind of copy cannot show, names just its subject, unless `explained`."""
    extents = summary["detector_extents"]
    codes = sorted(
        code
        for code in extents
        if extents[code] == Extent.WITH_EXCEPTIONS and code not in explained
    )
    texts = _list_detectors(
        summary, Extent.PART, Extent.WITH_EXCEPTIONS, with_noun=True, without=codes
    )
    if codes:
        subjects = ", ".join(_CHECKED_SUBJECTS.get(code, code) for code in codes)
        texts.append(f"Checked only in part: {subjects} (see --details).")
    return texts


def _list_detectors(
    summary: Summary, *extents: Extent, with_noun: bool = False, without: Collection[str] = ()
) -> list[str]:
    by_reason = defaultdict(list)
    for code, state in read_detector_states(summary).items():
        if state.extent in extents and code not in without:
            by_reason[summary["unmet_needs"].get(code, state.text)].append(code)
    return [
        f"{_name_on_screen(codes) if with_noun else ', '.join(codes)}: {reason}"
        for reason, codes in sorted(by_reason.items())
    ]


def _name_on_screen(codes: list[str]) -> str:
    """Takes the codes of some detectors, and returns the subject of a line about them."""
    if all(code in _CHECKED_SUBJECTS for code in codes):
        return ", ".join(_CHECKED_SUBJECTS[code] for code in codes).capitalize()
    return f"{plural(len(codes), 'Detector')} {', '.join(codes)}"


def list_idle_suppressions(summary: Summary) -> Iterator[str]:
    """An audit cannot use the suppressions of the command `mirror`, which may be in the same file."""
    # An entry whose finding has grown still says what was accepted, and `list_grown` reports it.
    entries = [
        entry
        for entry in summary.get("suppressions", ())
        if entry["state"] == "expired" or "grown" not in entry
    ]
    return describe_idle_suppressions(entry for entry in entries if entry["code"] != mirror.CODE)


def describe_idle_suppressions(entries: Iterable[SuppressionUsage]) -> Iterator[str]:
    """Describes each suppression that has expired or matched nothing."""
    for entry in entries:
        if entry["state"] != "used":
            name = "The suppression of {code} in line {line} (owner {owner}, until {expires})"
            text = f"{name.format_map(entry)} {_IDLE_STATES[entry['state']]}."
            yield f"{text} Check it: {entry['hint']}" if entry.get("hint") else text


def describe_coverage(summary: Summary, *, with_details: bool = True) -> Iterator[Line]:
    """Says what was read, and what belongs to the logs but is normally not in a copy."""
    coverage = summary["coverage"]
    text = f"The audit read {format_count(coverage['partitions'], 'partition')}"
    if brokers := coverage["brokers"]:
        text += f" from {_name_brokers(brokers)}"
    if coverage["last_broker_ms"] is not None:
        period = format_period(coverage["first_broker_ms"], coverage["last_broker_ms"])
        text += f". The logs cover {period}"
    if (copies := coverage.get("copies", 1)) > 1:
        text += (
            f". The input has {copies} copies that were taken at different times. The evidence of a finding names "
            "the files of its copy"
        )
    if TEXT in coverage.get("sources", {}):
        text += f". {DUMP_MAY_BE_CUT}"
    yield Line("Read", f"{text}.")
    if "night" in summary:
        yield from (Line("Night", text) for text in describe_night(summary["night"]))
    if with_details:
        sizes = (
            format_count(coverage["replicas"], "replica"),
            format_count(coverage["segments"], "segment"),
            format_count(coverage["batches"], "batch", "batches"),
            format_count(coverage["bytes"], "byte"),
        )
        yield Line("Size", ", ".join(sizes))
        yield from (Line("Fetched", text) for text in coverage.get("unread_settings", ()))
    yield from _list_omissions(summary, coverage.get("fetched", ()))


def describe_coverage_briefly(summary: Summary, *, with_count: bool) -> Iterator[Line]:
    """Like `describe_coverage`, but without what is routine."""
    coverage = summary["coverage"]
    text = f"The audit read {format_count(coverage['partitions'], 'partition')}"
    if (copies := coverage.get("copies", 1)) > 1:
        text += f" in {copies} copies"
    if coverage["last_broker_ms"] is not None:
        text += f", up to {format_utc(coverage['last_broker_ms'])}"
    sentences = [text] if with_count else []
    if TEXT in coverage.get("sources", {}):
        sentences.append(DUMP_MAY_BE_CUT)
    if sentences:
        yield Line("Read", f"{'. '.join(sentences)}.")
    if "night" in summary:
        yield from (Line("Night", text) for text in list_night_warnings(summary["night"]))
    yield from _list_omissions(summary, coverage.get("fetch_warnings", coverage.get("fetched", ())))


def _list_omissions(summary: Summary, fetched: Iterable[str]) -> Iterator[Line]:
    coverage = summary["coverage"]
    if count := coverage.get("missing_partitions"):
        names = join_some(coverage["missing_partitions_named"], total=count)
        yield Line("Not read", f"__cluster_metadata lists partitions that the copy lacks: {names}")
    if count := coverage.get("remote_partitions"):
        names = join_some(coverage["remote_history"], total=count)
        yield Line("Not read", f"Older records are only in tiered storage: {names}")
    if count := coverage.get("short_logs"):
        names = join_some(coverage["short_logs_named"], total=count)
        yield Line("Not read", f"Records were written or deleted while the copy was taken: {names}")
    yield from (Line("Fetched", text) for text in fetched)
    if "redaction" in summary:
        yield Line("Names", summary["redaction"]["text"])


def describe_timing(summary: Summary) -> str:
    """Says how long a run took, and what it did not have to read."""
    timing = summary["timing"]
    text = f"{timing['elapsed_s']} s"
    if kept_bytes := timing.get("kept_bytes"):
        text += f". It reused {format_count(kept_bytes, 'byte')} that had not changed since an earlier run"
    if timing.get("is_repeated"):
        text += ". It replaces an earlier run of the same copy with the same settings"
    return f"{text}."
