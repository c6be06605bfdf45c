"""The table of problems with which the terminal summary and the page begin. A problem is a group of findings.

It decides which findings share a cause (`causes.py`), and how urgent each problem is (`urgency.py`). `problem_table.py`
lays the problems out for a terminal.
"""

from collections import Counter
from collections.abc import Callable, Collection, Hashable, Iterable, Iterator, Sequence
from enum import Enum, auto
from typing import NamedTuple

from pipeline.applications.by_count import declared_application
from pipeline.applications.by_id import delivery
from pipeline.bronze.coverage.doubts import read_doubts
from pipeline.gate.policy import is_failing
from pipeline.gold.affected_ranges import load_ranges
from pipeline.gold.registry.detectors import get_class, get_detector, get_offset_topic
from pipeline.model.finding import INFO, MINOR, PROVEN, Finding
from pipeline.model.grouping import group_rows, group_values
from pipeline.model.summary import Summary
from pipeline.model.text import format_count, format_offsets, join_first, plural
from pipeline.report import run_text
from pipeline.report.causes import find_effects, get_cause_key, is_other_damage
from pipeline.report.examples import format_location, sort_findings
from pipeline.report.record_counts import format_records
from pipeline.report.uncompared import name_uncompared
from pipeline.report.urgency import Urgency, rate_urgency
from pipeline.report.words import Line, join_some
from pipeline.settings.sections import Gate
from pipeline.storage.tables.run_tables import RunTables
from schemas.applications import GROUP_TOPIC
from schemas.codes import INTERNAL_TOPICS, TXN_TOPIC
from schemas.gold import CURRENT, SEVERITIES, EndReason

MAX_ROWS = 200


class Change(Enum):
    """How a problem compares with the previous run."""

    NEW = auto()
    CHANGED = auto()
    UNCHANGED = auto()
    NOT_COMPARED = auto()
    """It is not new, and its run has not stored whether it has changed."""


class Problem(NamedTuple):
    """Current findings that belong together. The reader starts with the first."""

    findings: list[Finding]
    is_failing: bool
    change: Change = Change.NEW

    @property
    def first(self) -> Finding:
        return self.findings[0]

    @property
    def severity(self) -> str:
        return min((finding.severity for finding in self.findings), key=SEVERITIES.index)

    @property
    def urgency(self) -> Urgency:
        return min(map(rate_urgency, self.findings))

    @property
    def is_pressing(self) -> bool:
        """Whether it gets room on the screen before any routine line."""
        return self.is_failing or self.urgency is not Urgency.NONE

    @property
    def is_remark(self) -> bool:
        """Whether it is only a minor remark on how transactions are used, as a healthy cluster has them too."""
        is_about_health = get_detector(self.first.code).is_about_health
        return is_about_health and self.severity == MINOR and not self.is_failing

    @property
    def is_new(self) -> bool:
        return self.change is Change.NEW

    @property
    def is_exact_damage(self) -> bool:
        """Whether it counts records that a declared application has certainly lost or repeated."""
        return any(
            finding.code in (declared_application.DETECTOR.code, delivery.DETECTOR.code)
            and finding.certainty == PROVEN
            and finding.record_count
            for finding in self.findings
        )

    @property
    def is_folded(self) -> bool:
        """Whether it shares one line with the other unproven problems that have not changed."""
        is_proven = any(finding.certainty == PROVEN for finding in self.findings)
        return self.change is Change.UNCHANGED and not is_proven and not self.is_pressing

    @property
    def topics(self) -> set[str]:
        """The topics that are faulty for every consumer. A group's own mistake is no fault of its input."""
        topics = {row.topic for row in self.findings if row.topic and row.group_id is None}
        return topics.difference(INTERNAL_TOPICS)


class ProblemRow(NamedTuple):
    """The cells of a problem. `consumers` is a sentence, or empty. With `has_effect`, `records` names the damage."""

    problem: Problem
    title: str
    where: str
    records: str
    fails: str
    consumers: str
    has_effect: bool


def find_problems(summary: Summary, findings: Iterable[Finding]) -> list[Problem]:
    """Returns the problems in the order in which to work on them. An `info` finding counts only if it fails."""
    policy = summary["gate"]
    gate = Gate.model_validate(
        {key: value for key, value in policy.items() if key in ("severity", "certainty", "rules")}
    )
    ordered = sort_findings(findings)
    current = [finding for finding in ordered if finding.status in CURRENT]
    failing = [finding for finding in current if is_failing(finding, gate)]
    others = [row for row in current if row.severity != INFO and not is_failing(row, gate)]
    # Failing findings are grouped by themselves, as they are for the count in the verdict.
    problems = [Problem(group, True) for group in _group(failing, find_effects(failing)).values()]
    roots = find_effects([*failing, *others])
    by_root = {roots.get(row.first.finding_id, row.first.finding_id): row for row in problems}
    for root_id, group in _group(others, roots).items():
        if root_id in by_root:
            by_root[root_id].findings.extend(group)
        else:
            problems.append(Problem(group, False))
    earlier_faults = _list_earlier_faults(ordered)
    changed_ids = set(summary["changed_findings"]) if "changed_findings" in summary else None
    compared = (
        problem._replace(
            findings=_lead_with_new_skip(problem, gate),
            change=_compare(problem, earlier_faults, changed_ids),
        )
        for problem in problems
    )
    doubted_groups = {doubt.group_id for doubt in read_doubts(summary) if doubt.group_id}
    return sorted(compared, key=lambda problem: _rank(problem, doubted_groups))


def _lead_with_new_skip(problem: Problem, gate: Gate) -> list[Finding]:
    """Older findings about unread input must not hide a new one that is just as serious."""
    severity = problem.severity

    def is_new_skip(finding: Finding) -> bool:
        is_as_serious = (
            finding.severity == severity and is_failing(finding, gate) == problem.is_failing
        )
        return finding.status == "new" and is_as_serious and get_class(finding).shows_unread_input

    return sorted(problem.findings, key=is_new_skip, reverse=True)


def _list_earlier_faults(findings: Iterable[Finding]) -> set[Hashable]:
    """Returns the faults of groups and of health that have just ended without a repair. They may get new ids."""
    return {
        key
        for finding in findings
        if (finding.group_id is not None or get_detector(finding.code).is_about_health)
        and finding.severity != INFO
        and finding.end_reason in (EndReason.RECORDS_GONE, EndReason.REPLACED)
        and (key := get_cause_key(finding))
    }


def _compare(
    problem: Problem, earlier_faults: Collection[Hashable], changed_ids: Collection[str] | None
) -> Change:
    are_new = [finding.status == "new" for finding in problem.findings]
    if all(are_new) and get_cause_key(problem.first) not in earlier_faults:
        return Change.NEW
    if any(are_new):
        return Change.CHANGED
    if changed_ids is None:
        return Change.NOT_COMPARED
    if any(finding.finding_id in changed_ids for finding in problem.findings):
        return Change.CHANGED
    return Change.UNCHANGED


def _rank(problem: Problem, doubted_groups: Collection[str]) -> tuple[int, ...]:
    """Problems of equal rank keep the order of `sort_findings`."""
    is_leading = problem.is_failing and (problem.is_new or problem.is_exact_damage)
    return (
        problem.urgency,
        not problem.is_failing,
        not is_leading,
        problem.is_folded,
        SEVERITIES.index(problem.severity),
        not problem.is_exact_damage,
        problem.is_failing or problem.first.group_id not in doubted_groups,
        problem.is_remark,
        not problem.is_new,
    )


def _group(findings: list[Finding], roots: dict[str, str]) -> dict[str, list[Finding]]:
    groups = group_rows(findings, lambda row: roots.get(row.finding_id, row.finding_id))
    return {
        root_id: sorted(group, key=lambda row: row.finding_id in roots)
        for root_id, group in groups.items()
    }


def is_first_step(summary: Summary, problem: Problem) -> bool:
    """Whether to start with the first problem. If something else keeps the run from passing, that comes first."""
    return summary["verdict"] == ("failed" if problem.is_failing else "passed")


def describe_result(
    summary: Summary, problems: Sequence[Problem], quote: Callable[[str], str] = str
) -> str:
    """Returns the reason for the verdict. If some problems fail the run, it also counts the others."""
    text = run_text.describe_verdict(summary, quote)
    count = sum(not row.is_failing for row in problems)
    if 0 < count < len(problems) and not summary.get("shown"):
        others = format_count(count, "other problem does", "other problems do")
        text += f" {others} not fail {'the run' if name_uncompared(summary) else 'it'}."
    return text


def list_changes(summary: Summary, problems: Sequence[Problem]) -> Iterator[Line]:
    """Yields how the run relates to the earlier ones."""
    if summary["previous_run"]:
        yield Line("Changed", _describe_changes(summary, problems))
    yield from run_text.list_unused_proofs(summary)


def _describe_changes(summary: Summary, problems: Sequence[Problem]) -> str:
    """Counts the problems that are new since the previous run, and those that have changed."""
    new = sum(problem.is_new for problem in problems)
    changed = sum(problem.change is Change.CHANGED for problem in problems)
    subject = format_count(new, "problem is", "problems are") if new else "no problem is"
    text = f"Since run {summary['previous_run']}, {subject} new"
    if changed:
        text += f", and {format_count(changed, 'has', 'have')} changed"
    return " ".join([f"{text}.", *run_text.describe_not_seen(summary)])


def describe_rest(problems: Sequence[Problem]) -> str:
    """Sums up the problems for which a table has no room."""
    failing = sum(problem.is_failing for problem in problems)
    result = format_count(failing, "fails", "fail") if failing else "none fails"
    parts = [_count_severities(problems), f"{result} the run"]
    if blocking := sum(problem.urgency is Urgency.BLOCKS_CONSUMERS for problem in problems):
        parts.append(f"{format_count(blocking, 'blocks', 'block')} consumers")
    return f"{format_count(len(problems), 'more problem')} ({'; '.join(parts)})"


def list_leader_changes(problems: Sequence[Problem]) -> Iterator[Line]:
    """Says that several problems may be one incident. The offsets prove neither a cause nor a common time."""
    names = [
        problem.first.partition_name
        for problem in problems
        if any(row.leader_change_offset is not None for row in problem.findings)
    ]
    if len(names) > 1:
        places = join_some(list(dict.fromkeys(names)))
        yield Line(
            "Leaders",
            f"{len(names):,} problems lie at a change of leader: {places}. Look for unclean elections.",
        )


def describe_remarks(problems: Sequence[Problem]) -> str:
    """Counts minor remarks by their class."""
    counts = Counter(problem.first.label for problem in problems)
    classes = join_some([f"{count:,} {label}" for label, count in counts.most_common()])
    return f"{format_count(len(problems), 'problem')}: {classes}."


def describe_folded(problems: Sequence[Problem]) -> str:
    """Sums up the unproven problems that have not changed since the previous run."""
    subject = format_count(len(problems), "unproven problem is", "unproven problems are")
    places = list(dict.fromkeys(_format_place(problem.first) for problem in problems))
    return f"{subject} unchanged ({_count_severities(problems)}): {join_some(places)}"


def _count_severities(problems: Sequence[Problem]) -> str:
    counts = Counter(problem.severity for problem in problems)
    return ", ".join(f"{counts[name]:,} {name}" for name in SEVERITIES if counts[name])


def build_rows(
    tables: RunTables, summary: Summary, problems: Sequence[Problem]
) -> list[ProblemRow]:
    """Looks up the affected records and the consumers of some problems."""
    if not problems:
        return []
    tables = tables.allow_lost()
    findings = load_ranges(tables, [finding for row in problems for finding in row.findings])
    by_id = {finding.finding_id: finding for finding in findings}
    inputs = tables.read(GROUP_TOPIC, ["topic", "group_id"], {"role": ["input"]}).to_pylist()
    groups = group_values((row["topic"], row["group_id"]) for row in inputs)
    rows = []
    for problem in problems:
        first = problem.first
        others = [row for row in problem.findings if is_other_damage(row, first)]
        similar = [
            row
            for row in problem.findings
            if row.code == first.code and not is_other_damage(row, first)
        ]
        more = f" (and {len(similar) - 1:,} more like it)" if similar[1:] else ""
        is_new = summary["previous_run"] and problem.is_new
        certainty = "" if first.certainty == PROVEN else " (unproven)"
        topics = sorted(problem.topics & groups.keys())
        names = sorted({name for topic in topics for name in groups[topic]})
        readers = f"{plural(len(names), 'Group')} {join_some(names)} {plural(len(names), 'reads', 'read')}"
        rows.append(
            ProblemRow(
                problem=problem,
                title=f"{'New: ' if is_new else ''}{first.title.rstrip('.')}{more}.{_describe_other_damage(others)}",
                where=_join_places(_format_place(by_id[row.finding_id]) for row in similar),
                records=format_records([by_id[row.finding_id] for row in problem.findings]),
                fails=("yes" if problem.is_failing else "no") + certainty,
                consumers=f"{readers} {join_some(topics)}." if names else "",
                has_effect=len({span.effect for span in by_id[first.finding_id].ranges}) == 1,
            )
        )
    return rows


def _describe_other_damage(findings: Sequence[Finding]) -> str:
    """Names the worst of the other damage, so that a hang does not hide a loss."""
    if not findings:
        return ""
    worst = min(findings, key=lambda row: SEVERITIES.index(row.severity))
    more = f" (and {format_count(len(findings) - 1, 'more finding')})" if findings[1:] else ""
    return f" At the same change of leader: {worst.title.rstrip('.')}{more}."


def name_subject(problem: Problem) -> str:
    """Returns the place of a problem without offsets."""
    similar = (row for row in problem.findings if row.code == problem.first.code)
    return _join_places(map(_name_subject, similar))


def _join_places(places: Iterable[str]) -> str:
    return join_first(list(dict.fromkeys(places)), 1)


def _name_client(finding: Finding) -> str | None:
    if finding.group_id is not None:
        return finding.group_id
    if finding.topic in (None, TXN_TOPIC) and finding.transactional_id:
        return finding.application or finding.transactional_id
    return None


def _name_subject(finding: Finding) -> str:
    place = finding.topic if finding.partition is None else finding.partition_name
    return _name_client(finding) or place or "cluster"


def _format_place(finding: Finding) -> str:
    """Names the damaged records where the finding's own offset is that of a marker, or of a coordinator's record."""
    if (client := _name_client(finding)) is not None:
        return client
    is_own_offset = get_offset_topic(finding) == finding.topic
    ranges = [
        span
        for span in finding.ranges
        if (span.topic, span.partition) == (finding.topic, finding.partition)
    ]
    if not ranges:
        return (format_location(finding) or "cluster") if is_own_offset else _name_subject(finding)
    first = min(span.first_offset for span in ranges)
    last = max(span.last_offset for span in ranges)
    if is_own_offset and finding.first_offset is not None and first <= finding.first_offset <= last:
        return format_location(finding)
    return f"{finding.partition_name} {format_offsets([(first, last)])}"
