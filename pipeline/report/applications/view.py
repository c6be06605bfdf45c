"""What is shown of one application, as values and sentences. The readers of this model differ only in layout."""

import re
from collections import Counter
from collections.abc import Sequence
from enum import Enum, StrEnum
from typing import NamedTuple

from pipeline.gold.finding_lists import sort_by_severity
from pipeline.model.advice import Step, are_plain
from pipeline.model.finding import INFO, PROVEN, Finding
from pipeline.model.text import format_count, plural
from pipeline.report.applications.deliveries import Delivery
from pipeline.report.applications.history import Remark as Remark
from pipeline.report.applications.history import tell_history
from pipeline.report.examples import format_state, list_affected
from pipeline.report.suspicions import is_suspicion
from pipeline.report.unmet_rules import Concern
from pipeline.report.words import Row, format_period, join_some, spell_out
from schemas.gold import CERTAINTIES, CURRENT, SEVERITIES

MAY_REPEAT = "Its offset went back or was lost, so it may process records twice."


class State(StrEnum):
    """What the audit can say about an application, from the worst to the best. None says that it is correct."""

    PROVEN = "proven"
    UNPROVEN = "unproven"
    BLOCKED = "blocked"
    UNCHECKED = "unchecked"
    NO_FINDING = "no_finding"


STATE_TEXTS = {
    State.PROVEN: "proven finding",
    State.UNPROVEN: "unproven finding",
    State.BLOCKED: "blocked",
    State.UNCHECKED: "not fully checked",
    State.NO_FINDING: "no finding",
}


class Precision(Enum):
    """How a counted number relates to the true one. The value is the words before the number."""

    EXACT = ""
    AT_LEAST = "at least "
    ABOUT = "about "


class Flow(NamedTuple):
    """The committed records of one input or output topic.

    Attributes:
        record_count: Records written, or consumed after the first commit of each partition. None is unknown.
        initial_count: Records before those first commits, which the group may have consumed. None is unknown.
        lag_count: Readable records that an input has left. None is unknown, or an output.
        is_table: `topic` is the path or name of a table.
        is_only_declared: No commit shows this topic. An input counts its due records, an output topic those that
            the comparison has read, and a table its rows, without those of other topics.
        is_sends: It is the table or file in which a producer lists its sends.
    """

    topic: str
    is_input: bool
    partition_count: int
    record_count: int | None
    precision: Precision
    initial_count: int | None = 0
    lag_count: int | None = None
    is_table: bool = False
    is_only_declared: bool = False
    is_sends: bool = False

    @property
    def is_certain(self) -> bool:
        """Whether the true number is known to lie within what `format_records` gives."""
        return self.precision is Precision.EXACT and None not in (
            self.record_count,
            self.initial_count,
        )

    def format_records(self) -> str:
        return format_total([self])

    def format_details(self) -> str:
        if self.is_sends:
            return "its own list of sends"
        if self.is_only_declared:
            counted = (
                "" if self.is_input or self.record_count is None else ", compared with the input"
            )
            return ("table" if self.is_table else "topic") + counted
        partitions = format_count(self.partition_count, "partition")
        if not self.is_input:
            return partitions
        if self.lag_count is None:
            return f"{partitions}, lag unknown"
        return f"{partitions}, {format_count(self.lag_count, 'record')} left to read"


def format_total(flows: Sequence[Flow]) -> str:
    """Sums the records of some topics. Only a number that is exact stands alone."""
    lowest = sum(flow.record_count or 0 for flow in flows)
    unit = "row" if flows and all(flow.is_table for flow in flows) else "record"
    if all(flow.is_certain for flow in flows):
        initial = sum(flow.initial_count or 0 for flow in flows)
        return (f"{lowest:,} to " if initial else "") + format_count(lowest + initial, unit)
    if not lowest:
        return "count unknown"
    is_rough = any(flow.precision is Precision.ABOUT for flow in flows)
    precision = Precision.ABOUT if is_rough else Precision.AT_LEAST
    return f"{precision.value}{format_count(lowest, unit)}"


class Store(NamedTuple):
    """A store of a Kafka Streams application, over all its tasks and instances.

    Attributes:
        restore_bytes: What all tasks together read to restore it from nothing. None is unknown.
        status_counts: How many local copies of a task's store have each `StoreStatus`.
    """

    name: str
    restore_bytes: int | None
    status_counts: Counter[str]
    remarks: list[Remark]


class ApplicationView(NamedTuple):
    """A consumer group with what it read and wrote. For Kafka Streams, the group is the `application.id`.

    Attributes:
        group_id: Its name, sanitised as in findings.
        findings: The findings that name the group and are not resolved, the most severe first.
        topic_findings: Current findings above `info` about brokers or producers in the topics that it uses.
        unchecked: What the audit could not check.
        notes: How to read the counts.
        caveat: What its findings, or their absence, cannot show.
        periods: Its rows of `silver.group_period`.
        blockers: Those of `topic_findings` that keep it from reading on, if it uses read_committed.
        declaration: How to declare it. It is None if its outputs are declared.
        is_spark_job: It has no group, and `group_id` is the place of its checkpoint.
        is_producer: It is a declared producer, and no group has its name.
        may_repeat: It is a Spark job whose offset went back, and no comparison shows what it has written since.
        possible_losses: Those of `findings` that are only info, but name records that may be lost.
        transaction_findings: Current findings above `info` about its transactions that name no group, such as timeouts.
        is_topic_scope: The run had `--scope topics`, so nobody expects its commits.
        failed_rules: The rules of `gate.records` that failed on its outputs, which others may write too.
        surplus: Says that an undeclared application wrote more than its input and its usual ratio give, if it did.
    """

    group_id: str
    inputs: list[Flow]
    outputs: list[Flow]
    has_transactions: bool
    has_plain_commits: bool
    first_ms: int | None
    last_ms: int | None
    findings: list[Finding]
    topic_findings: list[Finding]
    unchecked: list[str]
    notes: list[str]
    caveat: str
    stores: list[Store]
    periods: Sequence[Row] = ()
    blockers: Sequence[Finding] = ()
    declaration: Step | None = None
    is_spark_job: bool = False
    is_producer: bool = False
    may_repeat: bool = False
    deliveries: Sequence[Delivery] = ()
    possible_losses: Sequence[Finding] = ()
    transaction_findings: Sequence[Finding] = ()
    is_topic_scope: bool = False
    failed_rules: Sequence[Concern] = ()
    surplus: str = ""

    @property
    def history(self) -> list[Remark]:
        """What its members and offsets did, in the order of time."""
        return [] if self.is_spark_job else tell_history(self.periods, self.findings)

    @property
    def has_plain_name(self) -> bool:
        """Whether its name may stand in a command that is offered for copying."""
        parts = self.group_id.split("/") if self.is_spark_job else [self.group_id]
        return bool(self.group_id) and are_plain(*parts)

    @property
    def faults(self) -> list[Finding]:
        """Its new and open findings above `info`, the most severe first, and then the most certain."""
        if not self.findings:
            return []
        current = (finding for finding in self.findings if finding.status in CURRENT)
        return sort_by_severity([finding for finding in current if finding.severity != INFO])

    @property
    def has_suspicion(self) -> bool:
        return any(map(is_suspicion, self.findings))

    @property
    def state(self) -> State:
        """The most severe finding decides, so that a minor proven one does not make a suspicion look proven."""
        if faults := self.faults:
            return State.PROVEN if faults[0].certainty == PROVEN else State.UNPROVEN
        if self.blockers:
            return State.BLOCKED
        if self.has_suspicion or self.failed_rules:
            return State.UNPROVEN
        return State.UNCHECKED if self.unchecked or self.possible_losses else State.NO_FINDING

    @property
    def state_text(self) -> str:
        """An accepted loss is still a loss, so it must not read as none."""
        is_accepted = any(row.status == "suppressed" for row in self.findings)
        if is_accepted and self.state is State.NO_FINDING:
            return "only accepted findings"
        return STATE_TEXTS[self.state]

    @property
    def rank(self) -> tuple[int, int, bool, bool, bool, bool, str, str]:
        """Sorts applications with findings first, then the blocked ones, and groups that only consume last."""
        worst = next(iter(self.faults), None)
        return (
            SEVERITIES.index(worst.severity) if worst else len(SEVERITIES),
            CERTAINTIES.index(worst.certainty) if worst else 0,
            not self.blockers,
            not (self.has_suspicion or self.failed_rules),
            not (self.has_transactions or self.stores or self.deliveries or self.is_spark_job),
            self.state is State.NO_FINDING,
            re.sub(r"\d+", lambda digits: digits[0].zfill(20), self.group_id),
            self.group_id,
        )

    def describe_state(self) -> str:
        """Says what blocks it, and what was found."""
        sentences = (self._describe_failed_rules(), self.surplus, self._describe_findings())
        found = " ".join(filter(None, sentences))
        if not self.blockers:
            return found
        names = join_some([finding.partition_name for finding in self.blockers])
        return (
            f"With read_committed, it cannot read past an open transaction in {names}. "
            "The counts of its input topics leave out the records of that transaction. " + found
        )

    def describe_output(self, delivery: Delivery) -> str:
        """A stored finding does not say about which of several outputs it is."""
        return delivery.describe(self.findings if len(self.deliveries) == 1 else ())

    def describe_delivery(self) -> str:
        """Counts what became of its input. The text is empty unless its records are compared."""
        return "; ".join(delivery.latest.describe() for delivery in self.deliveries)

    def _describe_failed_rules(self) -> str:
        names = [rule.rule_name for rule in self.failed_rules]
        rules = plural(len(names), "rule", "rules")
        return f"The {rules} {join_some(names)} failed on its output." if names else ""

    def _describe_findings(self) -> str:
        faults = self.faults
        proven = sum(finding.certainty == PROVEN for finding in faults)
        suppressed = sum(finding.status == "suppressed" for finding in self.findings)
        counts = {"proven": proven, "unproven": len(faults) - proven, "suppressed": suppressed}
        parts = [format_count(count, f"{kind} finding") for kind, count in counts.items() if count]
        if parts:
            return f"It has {' and '.join(parts)}."
        if self.has_suspicion:
            return "Its results may be wrong. The logs do not show whether they are, so check some against its input."
        if self.possible_losses:
            return "It may have lost records. The logs do not show whether it did, or whether that was intended."
        if self.may_repeat:
            return MAY_REPEAT
        if not all(delivery.latest.is_complete for delivery in self.deliveries):
            return "The audit could not tell whether all its records have arrived."
        if self.transaction_findings:
            names = join_some([row.finding_id[:12] for row in self.transaction_findings])
            return f"No finding is about its group. For its transactions, see {names}."
        return self._describe_no_finding()

    def _describe_no_finding(self) -> str:
        logs = "the audited topics" if self.is_topic_scope else "the logs"
        scope = "what could be checked" if self.unchecked else logs
        nothing = "Nothing else" if self.failed_rules or self.surplus else "Nothing"
        text = f"{nothing} in {scope} shows a fault of this application"
        if count := len(self.topic_findings):
            text += f", but {format_count(count, 'finding')} {plural(count, 'is', 'are')} about its topics"
        return f"{text}."

    def describe_commits(self) -> str:
        """Says in a few words how it commits its offsets."""
        if self.is_spark_job:
            return "Spark job with a checkpoint"
        if self.is_producer:
            return "producer"
        if self.is_topic_scope:
            return "commits not in the scope"
        if self.has_transactions:
            return (
                "commits in and outside transactions"
                if self.has_plain_commits
                else "commits in transactions"
            )
        return "commits outside transactions" if self.has_plain_commits else "no commit was read"

    def describe_flow(self) -> str:
        """Sums its inputs and its outputs."""
        sides = (("input", self.inputs), ("output", self.outputs))
        return "; ".join(
            f"{side} {format_total(flows)}" + (f" in {len(flows):,} topics" if flows[1:] else "")
            for side, flows in sides
            if flows
        )

    def describe_period(self) -> str:
        return format_period(self.first_ms, self.last_ms)

    @property
    def missing_output_text(self) -> str:
        """What stands in the place of its outputs if it has none."""
        return "no output was read" if self.has_transactions else "output unknown"


def name_by_state(views: Sequence[ApplicationView]) -> dict[State, list[str]]:
    """Returns the names of the applications in each state, from the worst to the best."""
    names: dict[State, list[str]] = {state: [] for state in State}
    for view in views:
        names[view.state].append(view.group_id)
    return names


def describe_finding(finding: Finding) -> str:
    """Returns the certainty and status of a finding, and how many records it affects."""
    return ", ".join([spell_out(format_state(finding)), *list_affected(finding)])
