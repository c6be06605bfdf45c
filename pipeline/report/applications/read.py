"""Makes the views from the small tables of a run, without Spark. They grow with groups, topics and tasks only."""

import os
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Literal, NamedTuple

from pipeline.applications.by_count import application_offsets
from pipeline.applications.by_count.classes import FORMER_INPUT, WITHOUT_PLUS_ONE
from pipeline.applications.by_position.consumers.classes import NO_COMMIT
from pipeline.applications.by_position.spark_jobs.job_positions import JobPosition
from pipeline.bronze.coverage.doubts import read_doubts
from pipeline.detect import lso_pinned
from pipeline.gold.affected_ranges import list_possible_losses
from pipeline.gold.registry.detectors import get_detector
from pipeline.model.advice import Step, are_plain
from pipeline.model.detector_state import Extent
from pipeline.model.finding import INFO, Finding
from pipeline.model.grouping import group_rows
from pipeline.model.query import build_row
from pipeline.model.summary import (
    GroupGaps,
    PartialSummary,
    Summary,
    get_scope,
    read_detector_states,
)
from pipeline.model.text import format_count, sanitise
from pipeline.report import run_text
from pipeline.report.applications import stores
from pipeline.report.applications.declaration import advise_init
from pipeline.report.applications.deliveries import Delivery, read_deliveries, warn_of_wrong_reads
from pipeline.report.applications.producers import list_sources
from pipeline.report.applications.surplus import describe_surplus, divide_by_role
from pipeline.report.applications.view import ApplicationView, Flow, Precision
from pipeline.report.examples import sort_findings
from pipeline.report.unmet_rules import Concern, UnmetRules
from pipeline.report.words import MAX_NAMED, Row, join_some, name_partition, shorten
from pipeline.settings.applications import name_stored_application
from pipeline.settings.patterns import fits
from pipeline.storage.tables.run_tables import RunTables
from schemas import silver
from schemas.applications import (
    GROUP_TOPIC,
    INPUT_REASONS,
    OUTPUT_REASONS,
    SHARED_PRODUCER,
    TRANSACTION_INPUT,
    OutputReason,
)
from schemas.codes import INTERNAL_TOPICS, TXN_TOPIC
from schemas.delivery import DELIVERY
from schemas.gold import CURRENT, ENDED
from schemas.groups import GROUP_PERIOD
from schemas.spark_jobs import SPARK_JOB
from schemas.streams import CHANGELOG, STATE_STORE
from schemas.table import Table

EARLIER_VERSION = (
    "An earlier version made this run, and it did not check applications. Run the audit again."
)
_UNDECLARED = (
    "The setting applications does not declare how many records it should write, so a lost record can look like "
    "one that it filtered out."
)
NO_MINIMUM = (
    "Its declaration allows inputs without output, so the audit cannot detect a lost record."
)
NO_MAXIMUM = "Its declaration has no maximum, so the audit cannot detect a duplicate."
NO_TRANSACTIONAL_OUTPUT = (
    "In the logs that were read, none of its transactions wrote a record, so no output was checked. Whatever it "
    "writes outside its transactions is not exactly-once: a crash can repeat or lose it."
)
_NO_JOB_OUTPUT = "Its declaration has no outputs, so the audit does not check what it wrote."
_JOB_COUNTS = (
    "The input count has the committed records that the job has read or skipped. It can lack those that retention "
    "has removed, and those of an earlier checkpoint."
)
_RECENT_NIGHTS = (
    "The counts cover only the recent runs of this incremental audit. Older runs have expired, or they did not "
    "fit into the number of commits that the audit adds up."
)
_REASONS: dict[str, Mapping[str, str]] = {
    "input": dict(INPUT_REASONS.items()),
    "output": dict(
        [*OUTPUT_REASONS.items(), (SHARED_PRODUCER, "a producer also works for another group")]
    ),
}
_ROUGH_REASONS = (SHARED_PRODUCER, OutputReason.MARKER_DISPUTED)
"""With these, a count may also be too high."""


class Applications(NamedTuple):
    """The views of a run, those with findings first. `limits` says what was not checked for any application."""

    views: list[ApplicationView]
    limits: list[str]


def read_applications(
    tables: RunTables, summary: Summary, findings: Sequence[Finding], group_id: str | None = None
) -> Applications:
    """Returns the view of one group, or of all that the run's selection includes.

    Args:
        findings: The findings that the selection of the summary includes.
    """
    tables = tables.allow_lost()  # The limits name a lost table.
    group_id = group_id and resolve_checkpoint(summary, group_id)
    only = {"group_id": [group_id]} if group_id and are_plain(group_id) else None

    def read_by_group(table: Table, columns: Sequence[str]) -> dict[str, list[Row]]:
        rows = tables.read(table, columns, only).to_pylist()
        named = (row for row in rows if row["group_id"] is not None)
        return group_rows(named, lambda row: sanitise(row["group_id"]))

    topics = read_by_group(GROUP_TOPIC, GROUP_TOPIC.names)
    changelogs = read_by_group(CHANGELOG, stores.CHANGELOG_COLUMNS)
    local_stores = read_by_group(STATE_STORE, stores.STORE_COLUMNS)
    periods = read_by_group(GROUP_PERIOD, GROUP_PERIOD.names)
    context = _Context(tables, summary, findings)
    names = {*topics, *changelogs, *local_stores, *context.accused_groups, *context.declared_groups}
    if group_id is not None:
        names &= {sanitise(group_id)}
    elif patterns := (summary.get("shown") or summary.get("selection", {})).get("group"):
        names = {name for name in names if fits(name, patterns)}

    def build_view(name: str) -> ApplicationView:
        if name in context.checkpoints:
            return context.build_job_view(name)
        if name in context.producers and name not in topics:
            return context.build_producer_view(name)
        return context.build_view(
            name,
            topics.get(name, []),
            changelogs.get(name, []),
            local_stores.get(name, []),
            periods=periods.get(name, []),
        )

    views = sorted(map(build_view, names), key=lambda view: view.rank)
    return Applications(views, context.limits)


def list_checkpoints(summary: PartialSummary) -> set[str]:
    """Returns the names of the declared Spark jobs."""
    entries = summary.get("declared_applications", ())
    return {entry["checkpoint"] for entry in entries if entry.get("checkpoint")}


def resolve_checkpoint(summary: PartialSummary, name: str) -> str:
    """Returns the name of a job for another spelling of its path, and any other name unchanged."""
    return min(_list_spellings(name) & list_checkpoints(summary), default=name)


def list_table_writers(summary: PartialSummary, table: str) -> list[str]:
    """Returns the applications that are declared to write a table."""
    entries = map(dict, summary.get("declared_applications", ()))
    writers = {
        name_stored_application(entry)
        for entry in entries
        if _list_spellings(table) & _list_table_names(entry.get("outputs"))
    }
    return sorted(writers)


def _list_table_names(outputs: object) -> set[str]:
    items = outputs if isinstance(outputs, list) else [outputs]
    return {item.get("table") or item["query"] for item in items if isinstance(item, dict)}


def _list_spellings(name: str) -> set[str]:
    return {name.rstrip("/"), os.path.abspath(name)} if "/" in name else {name}


class _Context:
    """What a run says besides the rows of one group, indexed so that thousands of groups can look it up."""

    def __init__(self, tables: RunTables, summary: Summary, findings: Sequence[Finding]) -> None:
        self.limits = list(_list_limits(tables, summary))
        self._gaps = summary.get("group_gaps", {})
        self._is_redacted = "redaction" in summary
        self._is_topic_scope = get_scope(summary) == "topics"
        self._ratios = summary.get("steady_ratios", {})
        self._declared = group_rows(
            map(dict, summary.get("declared_applications", [])),
            lambda entry: sanitise(name_stored_application(entry)),
        )
        self.declared_groups = set(self._declared)
        self.checkpoints = set(map(sanitise, list_checkpoints(summary)))
        self.producers = {
            name for name, entries in self._declared.items() if entries[0].get("producer")
        }
        self._positions = _read_job_positions(tables) if self.checkpoints else {}
        self._deliveries = read_deliveries(tables) if self._declared else {}
        self._job_limits = list(
            _list_shown_limits(tables, summary, [SPARK_JOB, DELIVERY]) if self.checkpoints else ()
        )
        self._producer_limits = list(
            _list_shown_limits(tables, summary, [DELIVERY]) if self.producers else ()
        )
        self._end_ms = _read_copy_ends(tables)
        self._is_recent = "night" in summary and bool(tables.ledger_history.list_expired())
        self._findings: dict[str, list[Finding]] = defaultdict(list)
        self._topic_findings: dict[str, list[Finding]] = defaultdict(list)
        self._transaction_findings: dict[str, list[Finding]] = defaultdict(list)
        self.accused_groups: set[str] = set()
        self._index_findings(findings)
        self._possible_losses = group_rows(
            list_possible_losses(tables, findings), lambda finding: finding.group_id
        )
        self._pins = [
            finding
            for of_topic in self._topic_findings.values()
            for finding in of_topic
            if finding.code == lso_pinned.CODE
        ]
        self._offsets = _read_offsets(tables, self._pins) | {
            (name, name_partition(row)): row["committed_offset"]
            for name, rows in self._positions.items()
            for row in rows
        }
        self._own_doubts: dict[str | None, list[str]] = defaultdict(list)
        self._doubts: dict[str, list[str]] = defaultdict(list)
        self._index_doubts(summary)
        self._unmet_rules = UnmetRules(tables, summary)

    def _index_findings(self, findings: Sequence[Finding]) -> None:
        """Files each finding under its group, or else under its topic."""
        for finding in sort_findings(findings):
            if finding.group_id is not None and finding.status not in ENDED:
                self._findings[finding.group_id].append(finding)
                if get_detector(finding.code).is_about_applications:
                    self.accused_groups.add(finding.group_id)
            elif finding.topic and finding.status in CURRENT and finding.severity != INFO:
                self._topic_findings[finding.topic].append(finding)
                if finding.topic == TXN_TOPIC and finding.application:
                    self._transaction_findings[finding.application].append(finding)

    def _index_doubts(self, summary: Summary) -> None:
        for doubt in read_doubts(summary):
            self._own_doubts[doubt.group_id].append(f"In this run, {doubt.message}.")
            for topic in {topic for topic, _ in doubt.partitions}:
                self._doubts[topic].append(doubt.message)

    def build_view(
        self,
        name: str,
        topics: list[Row],
        changelogs: list[Row],
        local_stores: list[Row],
        *,
        periods: list[Row],
    ) -> ApplicationView:
        """Uses the rows of the newest copy that has the group."""
        copies = {row["copy"] for row in (*topics, *changelogs)}
        copy = max(copies, key=lambda copy: (self._end_ms.get(copy, 0), copy), default=None)
        topics = sorted(_select_copy(topics, copy), key=_rank_topic)
        changelogs = _select_copy(changelogs, copy)
        inputs, outputs = divide_by_role(topics)
        deliveries = self._deliveries.get(name, [])
        output_flows = _add_declared_outputs(list(map(_build_flow, outputs)), deliveries)
        findings = self._findings.get(name, [])
        inputs = _count_from_start(_hide_partial_lags(inputs, findings), deliveries)
        input_flows = list(map(_build_flow, inputs)) or _list_compared_inputs(deliveries)
        if name in self.producers:
            input_flows += list_sources(self._declared[name], deliveries)
        topic_names = _list_topics([*input_flows, *output_flows])
        topic_findings = self._list_topic_findings(topic_names)
        has_transactions = any(row["transaction_count"] for row in topics)
        is_service = has_transactions and not (changelogs or local_stores)
        notes = [*_list_notes(inputs), *self._explain_differences(inputs, findings)]
        notes += self._describe_scope(topics, len(copies))
        rules = self._unmet_rules.select_for_writer([name])
        ratio = None if name in self.declared_groups else self._ratios.get(name)
        return ApplicationView(
            group_id=name,
            inputs=input_flows,
            outputs=output_flows,
            has_transactions=has_transactions,
            has_plain_commits=any(row["plain_commit_count"] for row in inputs),
            first_ms=min(filter(None, (row["first_ms"] for row in topics)), default=None),
            last_ms=max(filter(None, (row["last_ms"] for row in topics)), default=None),
            findings=findings,
            possible_losses=self._possible_losses[name],
            topic_findings=topic_findings,
            transaction_findings=self._transaction_findings.get(name, ()),
            unchecked=[
                *warn_of_wrong_reads(topic_findings, topic_names),
                *self.limits,
                *self._list_own_doubts(name),
                *(_describe_gaps(self._gaps[name], deliveries) if name in self._gaps else ()),
                *(() if deliveries else _list_unchecked_counts(topics)),
                *self._list_doubts([*topic_names, *INTERNAL_TOPICS]),
                *_list_unchecked_findings(findings),
                *stores.list_unchecked_stores(changelogs, local_stores),
                *_list_unchecked_rules(rules),
            ],
            notes=notes,
            caveat=self._choose_caveat(name) if is_service or deliveries else "",
            stores=stores.summarise_stores(changelogs, local_stores),
            periods=_select_copy(periods, copy),
            blockers=self._list_blockers(name, {row["topic"] for row in inputs}),
            declaration=self._suggest_declaration(name),
            deliveries=deliveries,
            is_topic_scope=self._is_topic_scope,
            surplus=describe_surplus(topics, ratio),
            failed_rules=[rule for rule in rules if rule.is_failure],
        )

    def _describe_scope(self, topics: list[Row], copy_count: int) -> Iterator[str]:
        """Says if the counts leave out older nights or other copies."""
        if self._is_recent and topics:
            yield _RECENT_NIGHTS
        if copy_count > 1:
            yield f"The counts are from the newest of {format_count(copy_count, 'copy', 'copies')} with this group."

    def _list_topic_findings(self, topics: Iterable[str]) -> list[Finding]:
        return [finding for topic in topics for finding in self._topic_findings.get(topic, ())]

    def build_job_view(self, name: str) -> ApplicationView:
        """A Spark job does not depend on `__consumer_offsets`."""
        by_topic = group_rows(self._positions.get(name, []), lambda row: row["topic"])
        deliveries = self._deliveries.get(name, [])
        inputs = [_build_job_flow(by_topic[topic], deliveries) for topic in sorted(by_topic)]
        has_outputs = any(entry.get("outputs") for entry in self._declared[name])
        has_rough_counts = any(flow.record_count and not flow.is_certain for flow in inputs)
        unchecked = [*self._job_limits, *self._list_own_doubts(name)]
        if not has_outputs:
            unchecked.append(_NO_JOB_OUTPUT)
        return self._build_view_without_group(name, inputs, unchecked)._replace(
            possible_losses=self._possible_losses[name],
            notes=[_JOB_COUNTS] if has_rough_counts else [],
            caveat=self._choose_caveat(name) if deliveries else "",
            blockers=self._list_blockers(name, set(by_topic)),
            is_spark_job=True,
            may_repeat=any(
                _may_repeat(build_row(JobPosition, row), is_compared=bool(deliveries))
                for row in self._positions.get(name, [])
            ),
        )

    def build_producer_view(self, name: str) -> ApplicationView:
        sources = list_sources(self._declared[name], self._deliveries.get(name, []))
        unchecked = [*self._producer_limits, *self._list_own_doubts(name)]
        return self._build_view_without_group(name, sources, unchecked)._replace(is_producer=True)

    def _build_view_without_group(
        self, name: str, inputs: list[Flow], unchecked: list[str]
    ) -> ApplicationView:
        """Returns what a Spark job and a producer have in common. Only their declarations show their outputs."""
        deliveries = self._deliveries.get(name, [])
        findings = self._findings.get(name, [])
        outputs = _add_declared_outputs([], deliveries)
        topics = _list_topics([*inputs, *outputs])
        topic_findings = self._list_topic_findings(topics)
        rules = self._unmet_rules.select_for_writer([name])
        return ApplicationView(
            group_id=name,
            inputs=inputs,
            outputs=outputs,
            has_transactions=False,
            has_plain_commits=False,
            first_ms=None,
            last_ms=None,
            findings=findings,
            topic_findings=topic_findings,
            unchecked=[
                *warn_of_wrong_reads(topic_findings, topics),
                *unchecked,
                *self._list_doubts(topics),
                *_list_unchecked_findings(findings),
                *_list_unchecked_rules(rules),
            ],
            notes=[],
            caveat="",
            stores=[],
            deliveries=deliveries,
            failed_rules=[rule for rule in rules if rule.is_failure],
        )

    def _list_blockers(self, name: str, topics: set[str]) -> list[Finding]:
        """An application that has passed an open transaction, or has left its topic, does not wait for it."""
        former = {row.topic for row in self._findings.get(name, ()) if row.is_of(FORMER_INPUT)}
        return [
            pin
            for pin in self._pins
            if pin.topic in topics
            and pin.topic not in former
            and self._offsets.get((name, pin.partition_name), 0) <= (pin.first_offset or 0)
        ]

    def _suggest_declaration(self, name: str) -> Step | None:
        """`init` needs the real name of the group, which a pseudonym is not."""
        if any(entry.get("outputs") for entry in self._declared.get(name, ())):
            return None
        return advise_init(None if self._is_redacted else name)

    def _explain_differences(
        self, inputs: Sequence[Row], findings: Sequence[Finding]
    ) -> Iterator[str]:
        """Says why the counts differ from those of a partition or a finding."""
        if any(
            finding.code == lso_pinned.CODE
            for row in inputs
            if row["lag_count"]
            for finding in self._topic_findings.get(row["topic"], ())
        ):
            yield (
                "The records left to read include committed records that wait behind an open transaction. They do "
                "not include the records of that transaction itself."
            )
        if any(finding.is_of(WITHOUT_PLUS_ONE) and finding.record_count for finding in findings):
            yield (
                "If the committed offsets are one too low, the group has processed more records than the input count "
                "shows. To get that number, add the repeated records of the finding, and one record for each "
                "partition. That is the last processed record, which the group has not committed past."
            )

    def _choose_caveat(self, name: str) -> str:
        entries = self._declared.get(name, ())
        limits = [entry["outputs_per_input"] for entry in entries if entry.get("outputs")]
        if not limits:
            return _UNDECLARED
        if not any(limit["min"] for limit in limits):
            return NO_MINIMUM
        if all(limit["max"] is None for limit in limits):
            return NO_MAXIMUM
        return ""

    def _list_own_doubts(self, name: str) -> list[str]:
        """A comparison can be incomplete without a doubt that names its application."""
        deliveries = self._deliveries.get(name, ())
        doubts = self._own_doubts.get(name) or [
            f"Not all of its input was compared with {delivery.output}. See silver.delivery."
            for delivery in deliveries
            if not delivery.latest.is_complete
        ]
        return [*doubts, *(gap for delivery in deliveries for gap in delivery.gaps)]

    def _list_doubts(self, topics: Sequence[str]) -> list[str]:
        messages = dict.fromkeys(text for topic in topics for text in self._doubts.get(topic, ()))
        return shorten(list(messages), MAX_NAMED, "summary.json")


def _select_copy(rows: list[Row], copy: int | None) -> list[Row]:
    return [row for row in rows if row["copy"] == copy]


def _hide_partial_lags(inputs: list[Row], findings: Sequence[Finding]) -> list[Row]:
    """If a partition has no commit, the lag of the other partitions would pass for that of the whole topic."""
    uncommitted = {
        row.topic
        for row in findings
        if row.is_of(NO_COMMIT) and row.status != "not_seen" and not row.last_timestamp_ms
    }
    return [row | {"lag_count": None} if row["topic"] in uncommitted else row for row in inputs]


def _read_job_positions(tables: RunTables) -> dict[str, list[Row]]:
    """Returns the partitions of each Spark job, by its checkpoint."""
    positions = [row for row in tables.read(SPARK_JOB).to_pylist() if row["topic"]]
    return group_rows(positions, lambda row: sanitise(row["group_id"]))


def _read_offsets(tables: RunTables, pins: Sequence[Finding]) -> dict[tuple[str, str], int]:
    """Returns where each group stands in the partitions of blocked topics."""
    if not pins:
        return {}
    columns = ["group_id", "topic", "partition", "committed_offset"]
    topics = {pin.topic for pin in pins}
    rows = tables.read(TRANSACTION_INPUT, columns, {"topic": topics, "is_latest": [True]})
    return {
        (sanitise(row["group_id"]), name_partition(row)): row["committed_offset"]
        for row in rows.sort_by("committed_offset").to_pylist()
    }


def _read_copy_ends(tables: RunTables) -> dict[int, int]:
    rows = tables.read(silver.REPLICA, ["copy", "read_until_ms"])
    ends = rows.group_by("copy").aggregate([("read_until_ms", "max")]).to_pylist()
    return {row["copy"]: row["read_until_ms_max"] or 0 for row in ends}


def _list_limits(tables: RunTables, summary: Summary) -> Iterator[str]:
    """Yields what holds for every application."""
    state = read_detector_states(summary).get(application_offsets.DETECTOR.code)
    if state is None:
        yield EARLIER_VERSION
        return
    if get_scope(summary) == "cluster" and state.extent in (Extent.NOT_ATTEMPTED, Extent.PART):
        yield f"The detector {application_offsets.DETECTOR.code} could not check the commits ({state.text})."
    needed = [GROUP_TOPIC, GROUP_PERIOD, CHANGELOG, STATE_STORE]
    needed += [DELIVERY] if "declared_applications" in summary else []
    yield from _list_shown_limits(tables, summary, needed)


def _list_shown_limits(
    tables: RunTables, summary: Summary, needed: Sequence[Table]
) -> Iterator[str]:
    """Yields why a view may show less than the audit has found."""
    for table in needed:
        if folder := tables.find_loss(table):
            yield f"The output has lost its table {folder}. Restore it, or run the audit again."
    key: Literal["shown", "selection"] = "shown" if summary.get("shown") else "selection"
    if selection := run_text.describe_selection(summary, key):
        yield f"Only some findings are shown ({selection})."


def _describe_gaps(gaps: GroupGaps, deliveries: Sequence[Delivery]) -> Iterator[str]:
    """The counts of transactions are not needed if the records themselves were compared."""
    if count := gaps["commits"]:
        yield (
            f"For {format_count(count, 'commit')}, it is not known which member owned the partition, because the "
            "assignments were compacted or not copied. So the audit would not notice a commit by a former owner."
        )
    is_compared = deliveries and all(delivery.latest.is_all_compared for delivery in deliveries)
    if (count := gaps["transactions"]) and not is_compared:
        yield (
            f"The input and output of {format_count(count, 'transaction')} could not be compared. "
            "The table silver.transaction_ledger says why."
        )


def _rank_topic(row: Row) -> tuple[int, str]:
    return -(row["record_count"] or 0), row["topic"]


def _count_from_start(inputs: list[Row], deliveries: Sequence[Delivery]) -> list[Row]:
    """If every record of its only input has arrived, the group has also read those before its first commits."""
    if len(inputs) != 1 or not inputs[0]["initial_count"] or inputs[0]["lag_count"] != 0:
        return inputs
    (row,) = inputs
    total = (row["record_count"] or 0) + row["initial_count"]
    if any(delivery.latest.counts.get("arrived") == total for delivery in deliveries):
        return [{**row, "record_count": total, "initial_count": 0}]
    return inputs


def _build_flow(row: Row) -> Flow:
    is_input = row["role"] == "input"
    inexact = Precision.ABOUT if row["count_reason"] in _ROUGH_REASONS else Precision.AT_LEAST
    return Flow(
        topic=row["topic"],
        is_input=is_input,
        partition_count=row["partition_count"],
        record_count=row["record_count"],
        precision=Precision.EXACT if row["is_exact"] else inexact,
        initial_count=row["initial_count"] if is_input else 0,
        lag_count=row["lag_count"],
    )


def _may_repeat(position: JobPosition, *, is_compared: bool) -> bool:
    """A comparison finds the repeats that a job has written, but not those that are still ahead of it."""
    if is_compared:
        return bool(position.reached_offset) or position.has_lost_offset
    return any(step.is_rewind for step in position.steps or ())


def _build_job_flow(partitions: Sequence[Row], deliveries: Sequence[Delivery]) -> Flow:
    """A checkpoint counts only from its own start. The output can show that the job has passed more."""
    topic = partitions[0]["topic"]
    counts = [row["record_count"] for row in partitions if row["record_count"] is not None]
    lags = [row["lag_count"] for row in partitions]
    is_exact = all(row["is_exact"] for row in partitions)
    due_count = max((delivery.due_counts[topic] for delivery in deliveries), default=0)
    if due_count > sum(counts):
        counts = [due_count]
        is_exact = False
    return Flow(
        topic=topic,
        is_input=True,
        partition_count=len(partitions),
        record_count=sum(counts) if counts else None,
        precision=Precision.EXACT if is_exact else Precision.AT_LEAST,
        lag_count=None if None in lags else sum(lags),
    )


def _list_compared_inputs(deliveries: Sequence[Delivery]) -> list[Flow]:
    """Without its commits, only the comparisons show what a group has read."""
    topics = {topic for delivery in deliveries for topic in delivery.due_counts if topic}
    return [
        Flow(
            topic=topic,
            is_input=True,
            partition_count=0,
            record_count=max(delivery.due_counts[topic] for delivery in deliveries),
            precision=Precision.AT_LEAST,
            is_only_declared=True,
        )
        for topic in sorted(topics)
    ]


def _add_declared_outputs(flows: list[Flow], deliveries: Sequence[Delivery]) -> list[Flow]:
    """Several topics of one declaration share their count."""
    written = {flow.topic for flow in flows}
    declared = []
    for delivery in deliveries:
        names = [delivery.output] if delivery.is_table else delivery.output.split(", ")
        count, is_exact = _count_output(delivery)
        declared += [
            Flow(
                topic=name,
                is_input=False,
                partition_count=0,
                record_count=None if names[1:] else count,
                precision=Precision.EXACT if is_exact else Precision.AT_LEAST,
                is_table=delivery.is_table,
                is_only_declared=True,
            )
            for name in names
            if delivery.is_table or name not in written
        ]
    return flows + declared


def _count_output(delivery: Delivery) -> tuple[int | None, bool]:
    """Returns the size of an output, and whether it is exact. Each run reads a whole table, but not a whole topic."""
    totals = delivery.latest
    if totals.output_count is None:
        return totals.counts.get("arrived"), False
    return totals.output_count, delivery.is_table and totals.is_complete


def _list_topics(flows: Sequence[Flow]) -> list[str]:
    return list(dict.fromkeys(flow.topic for flow in flows if not flow.is_table))


def _list_notes(inputs: Sequence[Row]) -> Iterator[str]:
    if any(row["initial_count"] and row["is_exact"] for row in inputs):
        yield (
            "An input count is a range because the logs do not show where the group began to read. Only the upper "
            "number includes the records before its first commits."
        )
    if any(row["initial_count"] is None and row["is_exact"] for row in inputs):
        yield "The records before the first commits that are in the logs could not be counted."


def _list_unchecked_counts(topics: Sequence[Row]) -> Iterator[str]:
    if not topics:
        yield "No offset commit of this group was read, so its inputs and outputs are not known."
    elif not any(row["transaction_count"] for row in topics):
        yield "It commits no offsets in transactions, so the logs do not show which output is its own."
    elif not any(row["role"] == "output" and row["topic"] not in INTERNAL_TOPICS for row in topics):
        yield NO_TRANSACTIONAL_OUTPUT
    inexact = (row for row in topics if not row["is_exact"])
    for (role, reason), rows in group_rows(
        inexact, lambda row: (row["role"], row["count_reason"])
    ).items():
        names = join_some([row["topic"] for row in rows])
        cause = _REASONS[role].get(reason, "a part could not be counted").replace("`", "")
        yield f"The {role} count of {names} is not exact, because in at least one case {cause}."


def _list_unchecked_rules(rules: Sequence[Concern]) -> list[str]:
    texts = [rule.text for rule in rules if not rule.is_failure]
    return shorten(texts, MAX_NAMED, "summary.json")


def _list_unchecked_findings(findings: Sequence[Finding]) -> Iterator[str]:
    if count := sum(finding.status == "not_seen" for finding in findings):
        yield f"This run could not check {format_count(count, 'finding')} of an earlier run."
