"""What became of the input of each pipeline, in this run and in the kept runs before it."""

from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from itertools import takewhile
from operator import itemgetter
from types import MappingProxyType
from typing import NamedTuple

from markupsafe import Markup

from pipeline.applications.by_id.delivery import CODE, REPEATED
from pipeline.detect.visibility import changes_reads
from pipeline.model import delivery as stored
from pipeline.model.finding import PROVEN, Finding
from pipeline.model.grouping import group_rows
from pipeline.model.summary import Summary, UncheckedRecords
from pipeline.model.text import format_count, format_utc, sanitise
from pipeline.report import charts
from pipeline.report.applications.delivery_gaps import list_gaps
from pipeline.report.range_text import MISSING_EFFECTS, name_effect
from pipeline.report.words import Row, join_some
from pipeline.settings.patterns import fits
from pipeline.storage.tables.run_tables import RunTables
from pipeline.storage.tables.stored import read_completed_runs, read_runs_ahead
from schemas.delivery import DELIVERY, InputCount, OutputCount
from schemas.gold import CURRENT, PROOF

_MAIN_OUTCOMES = ("arrived", "pending", "lost", "repeated")
OUTCOMES = (*_MAIN_OUTCOMES, "changed", "removed", "unexpected", "aborted", "dropped", "unchecked")
_POSSIBLY = {effect.value: name_effect(effect, is_proven=False) for effect in MISSING_EFFECTS}
_WORDS = [word for name in OUTCOMES for word in (name, _POSSIBLY.get(name)) if word]
_DUE_OUTCOMES = ("arrived", "lost", "removed", "dropped")
_NOT_COMPARED = {
    InputCount.BEFORE_START: "before the start",
    InputCount.EXCLUDED: "excluded by where or tombstones",
    InputCount.REPLACED: "replaced",
    InputCount.DEAD_LETTER: "in dead letters",
}
MAX_RUNS = 90
MAX_LISTED_RUNS = 7


class DeliveryCount(NamedTuple):
    """The totals of one run for one pipeline.

    Attributes:
        counts: By outcome. It is empty if nothing was compared.
        is_complete: Every partition was checked. Otherwise the true numbers may be higher.
        topics: The inputs and outputs.
        not_compared: The records that this run covers and has not compared.
        unmatched_count: The outputs without an input record in the copy.
        send_count: For producers, the sends that their sources have.
        unlisted_count: The records in their topics that belong to none of these.
        unacknowledged: Of the sends, how many that got no acknowledgement are readable, and how many are not.
        output_count: The rows or records that the run has read of the output, if it has counted them.
        unproven: What to add to `counts`, so that the records of unproven findings count under a word of their own.
        checked_since_ms: If some records are unchecked, the time from which all are checked, if that is known.
    """

    run_id: str
    copied_ms: int | None
    counts: dict[str, int]
    is_complete: bool
    table_version: int | None
    topics: frozenset[str] = frozenset()
    not_compared: Mapping[InputCount, int] = MappingProxyType({})
    unmatched_count: int = 0
    send_count: int | None = None
    unlisted_count: int = 0
    unacknowledged: tuple[int, int] = (0, 0)
    output_count: int | None = None
    unproven: Mapping[str, int] = MappingProxyType({})
    checked_since_ms: int | None = None

    @property
    def shown_counts(self) -> dict[str, int]:
        """The counts as people get them, such as 1 "possibly lost"."""
        return {
            word: self.counts.get(word, 0) + self.unproven.get(word, 0)
            for word in _WORDS
            if word in self.counts or self.unproven.get(word)
        }

    @property
    def is_all_compared(self) -> bool:
        return self.is_complete and not self.counts.get("unchecked")

    def format_cell(self, outcome: str) -> str:
        if outcome not in self.counts and not (self.counts and outcome in _POSSIBLY.values()):
            return "?"
        return f"{self.shown_counts.get(outcome, 0):,}{'' if self.is_complete else '+'}"

    def describe(self, extra_copy_count: int = 0) -> str:
        """`extra_copy_count` is the number that the findings give for the repeated records."""
        if not self.counts:
            return "not checked"
        parts = {
            outcome: f"{count:,} {outcome}"
            for outcome, count in self.shown_counts.items()
            if count or outcome in _MAIN_OUTCOMES
        }
        if 0 < (count := self.counts.get("repeated", 0)) < extra_copy_count:
            records = format_count(count, "record")
            parts["repeated"] = f"{extra_copy_count:,} repeated (extra copies of {records})"
        text = ", ".join(parts.values())
        others = [
            f"{count:,} {_NOT_COMPARED[name]}" for name, count in self.not_compared.items() if count
        ]
        if others:
            text += f"; not compared: {', '.join(others)}"
        if any(self.unacknowledged):
            readable, absent = self.unacknowledged
            text += f"; not acknowledged: {readable:,} readable, {absent:,} absent"
        if (count := self.unmatched_count - self.counts.get("unexpected", 0)) > 0:
            text += f"; {format_count(count, 'output')} without input in the copy"
        if self.unlisted_count:
            text += f"; {format_count(self.unlisted_count, 'record')} without a listed send"
        return text if self.is_complete else f"only partly checked: {text}"


class Delivery(NamedTuple):
    """One declared output of an application.

    Attributes:
        runs: The last is this run.
        due_counts: The records that were due, by input topic.
        gaps: Sentences about what this run has left out.
        truncates: The places of the last TRUNCATE events in its input.
    """

    output: str
    is_table: bool
    runs: list[DeliveryCount]
    due_counts: Counter[str]
    gaps: Sequence[str] = ()
    truncates: Sequence[str] = ()

    @property
    def latest(self) -> DeliveryCount:
        return self.runs[-1]

    def describe(self, findings: Iterable[Finding] = ()) -> str:
        """Takes the findings about this output, which may have more than the run has counted."""
        version = self.latest.table_version
        # The table of a producer is its source.
        read = f" (version {version})" if self.is_table and version is not None else ""
        uncounted = describe_uncounted(self.latest, findings)
        return f"To {self.output}{read}: {self.latest.describe()}{uncounted}."

    def tabulate(self) -> list[list[str]]:
        """Returns a heading and the newest runs, or nothing if there is only one run."""
        runs = self.runs[-MAX_LISTED_RUNS:]
        outcomes = self._list_outcomes()
        rows = [
            [
                format_utc(run.copied_ms) if run.copied_ms else run.run_id,
                *map(run.format_cell, outcomes),
            ]
            for run in reversed(runs)
        ]
        return [["time of the copy", *outcomes], *rows] if rows[1:] else []

    def explain(self) -> str:
        """Says how to read the numbers."""
        if not any(run.counts for run in self.runs):
            return "No record was compared."
        if self.latest.send_count is not None:
            return self._explain_sends()
        text = "Pending records are unread, too recent, or held back by a transaction. A later audit checks them."
        if self.runs[1:]:
            text += " The arrived records of a run include those of earlier runs."
        if self.latest.counts.get("repeated") and not self.is_table:
            text += " A repeated record counts once here, but its finding counts each extra copy."
        if "removed" in self._list_outcomes():
            text += " Removed records had arrived, but their rows are gone."
        text += self._explain_changed() + self._explain_unproven()
        if "dropped" in self._list_outcomes():
            text += " Dropped records have no output, and the declaration allows that."
        if "unchecked" in self._list_outcomes():
            text += (
                " Unchecked offsets may have been cut by retention or compaction, or used by a former topic, or may"
                " lack a usable id or version."
            )
        if self.latest.not_compared.get(InputCount.REPLACED):
            text += " For a replaced record, another record of its key or id counts."
        if self.truncates:
            text += f" The TRUNCATE event at {join_some(self.truncates)} deletes the rows of earlier changes."
        if self.runs[1:] and not all(run.is_complete for run in self.runs[-MAX_LISTED_RUNS:]):
            text += " A run with + or ? did not check everything."
        return text

    def _explain_sends(self) -> str:
        text = (
            "Pending sends are less than max_delay older than the copy, are in an open transaction, or wait for a "
            "relay. They may be lost too. To check them, audit a later copy, or lower max_delay."
        )
        if self.latest.counts.get("repeated"):
            text += " A repeated send counts once here, but its finding counts each extra copy."
        text += self._explain_changed() + self._explain_unproven()
        if self.latest.unacknowledged[0]:
            text += (
                " Sending a readable one again would repeat it, even if it was not acknowledged."
            )
        if "unchecked" in self._list_outcomes():
            text += " Unchecked sends may have been removed by retention or compaction, or could not be compared."
        return text

    def _explain_changed(self) -> str:
        if "changed" not in self._list_outcomes():
            return ""
        return " Changed records also count as arrived, but differ in a field of the setting same."

    def _explain_unproven(self) -> str:
        words = [word for word in _POSSIBLY.values() if word in self._list_outcomes()]
        return (
            f" For those that are {' or '.join(words)}, the finding says why it is unproven."
            if words
            else ""
        )

    def draw(self) -> list[Markup]:
        """Faults get a chart of their own, because they would not show beside millions of records."""
        # Of several runs on one copy, the newest counts.
        by_time = {run.copied_ms: run for run in self.runs if run.is_complete and run.copied_ms}
        runs = [by_time[time_ms] for time_ms in sorted(by_time)]
        outcomes = [name for name in self._list_outcomes() if name not in ("dropped", "unchecked")]
        drawn = []
        for names in (outcomes[:2], outcomes[2:]):
            series = {
                name: [(run.copied_ms or 0, run.shown_counts.get(name, 0)) for run in runs]
                for name in names
                if any(run.shown_counts.get(name) for run in runs)
            }
            unit = f"records: {', '.join(series)}"
            drawn.append(charts.lines(f"For each run, the {unit}", unit, series))
        return list(filter(None, drawn)) if runs[1:] else []

    def _list_outcomes(self) -> list[str]:
        return [
            outcome
            for outcome in _WORDS
            if outcome in _MAIN_OUTCOMES or any(run.shown_counts.get(outcome) for run in self.runs)
        ]


def read_deliveries(tables: RunTables) -> dict[str, list[Delivery]]:
    """Returns the pipelines of this run by the name of their application."""
    if not (pipelines := _read_pipelines(tables)):
        return {}
    run_ids = (row["run_id"] for row in read_completed_runs(tables.output))
    earlier = list(takewhile(lambda run_id: run_id != tables.run_id, run_ids))[1 - MAX_RUNS :]
    read_runs_ahead(DELIVERY, tables.output)
    counts = defaultdict(list)
    for run_id in (*earlier, tables.run_id):
        of_run = tables.open_other(run_id)
        for key, rows in _read_pipelines(of_run).items():
            counts[key].append(_sum_partitions(of_run, rows))
    deliveries = defaultdict(list)
    for (name, output), rows in sorted(pipelines.items()):
        due_counts: Counter[str] = Counter()
        for row in rows:
            due_counts[row["topic"]] += sum(row[f"{name}_count"] or 0 for name in _DUE_OUTCOMES)
        gaps = list(list_gaps([stored.Delivery(**row) for row in rows]))
        truncates = [
            f"offset {row['truncate_offset']} of {row['topic']}-{row['partition']}"
            for row in rows
            if row["truncate_offset"] is not None
        ]
        deliveries[sanitise(name)].append(
            Delivery(output, rows[0]["is_table"], counts[name, output], due_counts, gaps, truncates)
        )
    return dict(deliveries)


def sum_deliveries(tables: RunTables, summary: Summary) -> DeliveryCount | None:
    """Adds up the pipelines of the selected groups in this run, if there are any."""
    if not summary.get("declared_applications"):
        return None
    rows = tables.allow_lost().read(DELIVERY).to_pylist()
    if patterns := (summary.get("shown") or summary.get("selection", {})).get("group"):
        rows = [row for row in rows if fits(sanitise(row["group_id"]), patterns)]
    return _sum_partitions(tables, rows) if rows else None


def count_unchecked(tables: RunTables, summary: Summary) -> UncheckedRecords | None:
    """Returns `unchecked_records` of the summary, for the groups that the verdict covers."""
    total = sum_deliveries(tables, {**summary, "shown": {}})
    if total and (count := total.shown_counts.get("unchecked")):
        return {"count": count, "checked_since_ms": total.checked_since_ms}
    return None


def count_extra_copies(findings: Iterable[Finding]) -> int:
    """Adds up the repeats that this run has found. Like the totals, it includes the accepted ones."""
    return sum(
        finding.record_count or 0
        for finding in findings
        if finding.is_of(REPEATED)
        and finding.status in (*CURRENT, "suppressed")
        and not finding.proven_by
    )


def describe_uncounted(total: DeliveryCount, findings: Iterable[Finding]) -> str:
    """Returns what to add to the counts if open findings have more. A finding can outlast its input records."""
    reported: Counter[str] = Counter()
    for finding in findings:
        # Stalled records count as pending.
        if finding.code == "delivery" and finding.status in CURRENT and finding.label != "stalled":
            # A finding of this run counts the surplus copies of a repeated record, and the total counts the record.
            # Each changed field of a record has a finding too.
            is_comparable = finding.label not in ("repeated", "changed") or finding.proven_by
            word = finding.label
            if finding.certainty != PROVEN:
                word = _POSSIBLY.get(word, word)
            reported[word] += (finding.record_count or 0) if is_comparable else 0
    uncounted = reported - Counter(total.shown_counts)
    if not uncounted:
        return ""
    counts = ", ".join(f"{count:,} {outcome}" for outcome, count in sorted(uncounted.items()))
    return f"; also {counts} whose input this run could not compare"


def warn_of_wrong_reads(findings: Iterable[Finding], topics: Collection[str]) -> list[str]:
    """Returns a sentence if the counts of some topics are not what their consumers get."""
    names = {
        finding.partition_name
        for finding in filter(changes_reads, findings)
        if finding.topic in topics and finding.status in CURRENT
    }
    if not names:
        return []
    return [
        f"The counts follow the markers, but consumers of {join_some(sorted(names))} get other records."
    ]


def _read_pipelines(tables: RunTables) -> dict[tuple[str, str], list[Row]]:
    rows = tables.read(DELIVERY).to_pylist()
    return group_rows(rows, lambda row: (row["group_id"], row["output"]))


def _list_topics(row: Row) -> list[str]:
    outputs = [] if row["is_table"] else row["output"].split(", ")
    return outputs if row["is_producer"] else [row["topic"], *outputs]


def _count_unproven(tables: RunTables, rows: Sequence[Row]) -> Counter[str]:
    """Returns `DeliveryCount.unproven`. Only the findings know whether the kind of input has taken a proof away."""
    changes: Counter[str] = Counter()
    columns = ("lost_count", "removed_count", InputCount.MISSING.column)
    faulty = [row for row in rows if any(map(row.get, columns))]
    if not faulty:
        return changes
    only = {"code": [CODE], "class": list(_POSSIBLY), "proven_by": [tables.run_id]}
    names = ["group_id", "instance_names", "class", "certainty", "record_count"]
    unproven: Counter[tuple[str, ...]] = Counter()
    for proof in tables.allow_lost().read(PROOF, names, only).to_pylist():
        if proof["certainty"] != PROVEN:
            key = proof["group_id"], *proof["instance_names"][:1], proof["class"]
            unproven[key] += proof["record_count"] or 0
    for (name, output), own in group_rows(faulty, itemgetter("group_id", "output")).items():
        for outcome, word in _POSSIBLY.items():
            count = unproven[sanitise(name), output, outcome]
            if own[0]["is_producer"]:
                # `unchecked_count` includes the missing sends whose loss the comparison cannot prove.
                missing = (own[0]["unchecked_count"] or 0) - (
                    own[0][InputCount.UNCHECKED.column] or 0
                )
                moved = min(count, missing)
                changes.update({"unchecked": -moved, word: moved})
                count -= moved
            moved = min(count, sum(row[f"{outcome}_count"] or 0 for row in own))
            changes.update({outcome: -moved, word: moved})
    return changes


def _sum_partitions(tables: RunTables, rows: Sequence[Row]) -> DeliveryCount:
    of_producers = [row for row in rows if row["is_producer"]]

    def list_values(column: str, own: Sequence[Row] = rows) -> list[int]:
        return [row[column] for row in own if row[column] is not None]

    send_counts = list_values("readable_count", of_producers)
    unlisted_count = sum(list_values(OutputCount.UNMATCHED.column, of_producers))
    output_counts = [count for name in OutputCount for count in list_values(name.column)]
    not_compared = {name: sum(list_values(name.column)) for name in _NOT_COMPARED}
    times_ms = [row["checked_since_ms"] for row in rows if row["unchecked_count"]]
    return DeliveryCount(
        run_id=tables.run_id,
        copied_ms=max(list_values("copied_ms"), default=None),
        counts={name: sum(values) for name in OUTCOMES if (values := list_values(f"{name}_count"))},
        is_complete=not any(row["obstacle"] or row["arrived_count"] is None for row in rows),
        table_version=max(list_values("table_version"), default=None),
        topics=frozenset(topic for row in rows for topic in _list_topics(row)),
        not_compared=not_compared,
        unmatched_count=sum(list_values(OutputCount.UNMATCHED.column)) - unlisted_count,
        unlisted_count=unlisted_count,
        send_count=sum(send_counts) if send_counts else None,
        unacknowledged=(
            sum(list_values(InputCount.UNACKNOWLEDGED.column, of_producers)),
            sum(list_values(InputCount.DROPPED.column, of_producers)),
        ),
        output_count=sum(output_counts) if output_counts else None,
        unproven=_count_unproven(tables, rows),
        checked_since_ms=None if None in times_ms else max(times_ms, default=None),
    )
