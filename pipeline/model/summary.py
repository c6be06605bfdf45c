"""The content of `summary.json`, which `gold.run` holds too.

A key is not required if only some runs have it, or if an earlier version did not write it.
"""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Mapping, Sequence
from enum import StrEnum
from typing import TYPE_CHECKING, Any, Literal, NotRequired, Required, TypedDict

from pipeline.earlier_releases.summaries import add_typed_values
from pipeline.model.detector_state import DetectorState, Extent
from pipeline.model.finding import Finding
from pipeline.model.verdict import AuditScope
from schemas.gold import CURRENT

if TYPE_CHECKING:
    from typing import ReadOnly

Outcome = Literal["passed", "failed", "unknown", "not_asked"]


class WaitingKind(StrEnum):
    """What `overview.waiting` is about. It is stored as `overview.waiting_kind`."""

    NOBODY = "nobody"
    ORDINARY = "ordinary"
    EXTERNAL = "external"
    """Nothing hangs, but a transaction waits for another system: a Flink checkpoint, or a two-phase commit."""
    BLOCKED = "blocked"
    """A transaction hangs, may hang, or has been open for long."""
    UNKNOWN = "unknown"


class FetchCoverage(TypedDict, total=False):
    """`fetch_warnings` are those lines of `fetched` that name records which the copy lacks, or a quota."""

    fetched: list[str]
    fetch_warnings: list[str]
    fetch_started_ms: int
    fetched_ms: int
    fetch_limits: list[str]
    unread_settings: list[str]


class RemoteHistory(TypedDict, total=False):
    remote_partitions: int
    remote_history: list[str]


class CoverageSummary(FetchCoverage, RemoteHistory):
    """What was read and what was skipped."""

    brokers: list[int]
    copies: NotRequired[int]
    partitions: int
    replicas: int
    sources: NotRequired[dict[str, int]]
    segments: int
    bytes: int
    readable_bytes: int
    batches: int
    records: int
    markers: int
    first_broker_ms: int | None
    last_broker_ms: int | None
    missing_brokers: NotRequired[list[int]]
    missing_since_run: NotRequired[str | None]
    missing_partitions: NotRequired[int]
    missing_partitions_named: NotRequired[list[str]]
    short_logs: NotRequired[int]
    short_logs_named: NotRequired[list[str]]
    assumed_partitions: NotRequired[int]
    assumed_partitions_named: NotRequired[list[str]]
    is_one_instant: bool
    coordinator_partitions: dict[str, str]
    skipped_files: int
    skipped: list[str]
    damaged_places: int


class Input(TypedDict):
    paths: list[str]
    working_folder: NotRequired[str | None]
    bytes: NotRequired[list[int]]
    fingerprint: str
    only_some_topics: NotRequired[bool]
    topics: NotRequired[str | None]


class Timing(TypedDict):
    """The only part that differs between two runs on the same input."""

    elapsed_s: float
    stages: dict[str, float]
    now_ms: NotRequired[int | None]
    kept_bytes: NotRequired[int]
    is_repeated: NotRequired[bool]


class Policy(TypedDict):
    """The settings of the gate, of which only those that reports read are declared, and what they did.

    Attributes:
        unproven: How many findings about applications, above `info`, are not proven and do not fail the run.
        unproven_applications: How many applications they are about, with those whose info `needs_review`.
    """

    severity: str
    certainty: str
    require: NotRequired[list[str] | None]
    rules: NotRequired[list[dict[str, Any]]]
    failing: int
    effects: NotRequired[int]
    excused: NotRequired[int]
    unproven: NotRequired[int]
    unproven_applications: NotRequired[int]
    idle_rules: NotRequired[list[str]]


class Counts(TypedDict):
    """Numbers of findings. Only `by_status` includes those that are not new or open."""

    by_severity: dict[str, int]
    by_certainty: dict[str, int]
    by_class: dict[str, int]
    by_status: dict[str, int]


class Check(TypedDict):
    """The result of one expectation; see `pipeline.gate.result.Checked`."""

    name: str
    promise: str
    outcome: Outcome
    offences: int
    evidence: list[str]
    first_place: NotRequired[str]
    source_topics: NotRequired[list[str]]
    target_topics: NotRequired[list[str]]


class GrownFinding(TypedDict):
    """A finding that is larger than an entry lists it, and that no other entry accepts. Its id has 12 characters."""

    finding_id: str
    accepted_extent: int
    extent: int


class SuppressionUsage(TypedDict):
    """What one entry of the suppressions did. It is `shadowed` if earlier entries suppressed all that it matches."""

    code: str
    line: int
    state: Literal["used", "expired", "unused", "shadowed"]
    count: int
    hint: NotRequired[str]
    grown: NotRequired[list[GrownFinding]]
    reason: str
    owner: str
    expires: str


class ProblemEntry(TypedDict):
    """A row of the table of problems. `finding_id`, `certainty` and `title` are those of its first finding."""

    finding_id: str
    change: str
    severity: str
    certainty: str
    is_failing: bool
    title: str
    where: str
    records: str


class JudgedBy(TypedDict):
    command_line: list[str]
    configuration: str


class MainJudgement(TypedDict):
    """What a `gate` with its own selection has replaced: keys of the `summary`, and `statuses` by finding id."""

    summary: dict[str, Any]
    statuses: dict[str, str]


class StoredDoubt(TypedDict):
    """A `pipeline.bronze.coverage.doubts.Doubt`. `partitions` has the numbers of its partitions by topic."""

    kind: str
    message: str
    partitions: dict[str, list[int]]
    group_id: NotRequired[str]
    marker_count: NotRequired[int]


class GroupGaps(TypedDict):
    """How many `commits` of a group have no known owner, and how many of its `transactions` have no exact counts."""

    commits: int
    transactions: int


class UncomparedPipeline(TypedDict):
    """Records were due, and none could be compared. If it `has_obstacle`, a doubt gives the reason."""

    group_id: str
    output: str
    has_obstacle: bool


class UncheckedRecords(TypedDict):
    """The records of pipelines and producers that were not checked, and the time from which all were, if known."""

    count: int
    checked_since_ms: int | None


class DoubtFacts(TypedDict):
    """What a run could not check. `doubts` is complete, and `could_not_judge` is the shortened list for people."""

    doubts: list[StoredDoubt]
    could_not_judge: list[str]


class FullReads(TypedDict):
    count: int
    named: list[str]


class UnreadTopic(TypedDict):
    """Partitions that a night lacks, with the last run that read them and the offsets that it reached."""

    topic: str
    topic_id: str | None
    run_id: str
    as_of_ms: int
    end_offsets: dict[str, int]


class AcceptedGap(TypedDict):
    """Offsets that no run has read. `purged_by` is the group of Kafka Streams, or None for `accept_gaps`."""

    topic: str
    partition: int
    first_offset: int
    last_offset: int
    purged_by: str | None


class CountedStretch(TypedDict):
    """The full count of a declared application in the night `run_id`. `Stretch` describes the other keys."""

    run_id: str
    group_id: str
    declaration: str
    since_ms: int
    last_ms: int
    input_records: int
    output_records: int
    deviation: int
    ranges: list[tuple[str, int, int, int]]
    counts_deleted_input: bool


class _NightAdditions(TypedDict, total=False):
    """What release 1.2.0 did not store. `Night` describes `waiting_nights`, and `Facts` describes `settled_ms`."""

    unread: list[UnreadTopic]
    accepted_gaps: list[AcceptedGap]
    waiting_nights: int
    settled_ms: int
    counted_stretches: list[CountedStretch]


class NightFacts(_NightAdditions):
    """What an incremental audit did, and what the next one has to know besides `silver.progress`.

    Attributes:
        continued_from: The run from whose state it continued; None if it read everything in full.
        continued_partitions: How many partitions it continued.
        full_reads: For each value of `FullRead`, how many partitions it read in full, and the names of the first.
        new_batches: How many batches no earlier run had stored. `new_bytes` is how much of the logs it read.
        lacks_coordinator: A partition of `__transaction_state` is missing from the copy.
        rows: The number of rows in each table that later runs rely on.
    """

    continued_from: str | None
    continued_partitions: int
    full_reads: dict[str, FullReads]
    new_batches: int
    new_bytes: int
    settings_hash: str
    as_of_ms: int
    horizon_ms: int
    longest_timeout_ms: int
    lacks_coordinator: bool
    rows: dict[str, int]


class _Additions(TypedDict, total=False):
    """What is added when a run is judged or shown. A run that is judged again already has some of it.

    Attributes:
        selection: The options that limit what was judged. `shown` has those that limit what `report` shows.
        group_topics: The topics of the selected groups. Gaps in other topics were not judged.
        data_docs: The address of the Data Docs within the run's folder.
        judged_by: The `gate` that judged the run again.
        lost_tables: The folders of the run's tables that were gone when it was last judged or shown.
    """

    selection: dict[str, Any]
    group_topics: list[str]
    shown: dict[str, Any]
    findings_digest: str
    overview: dict[str, str]
    data_docs: str | None
    timing: Timing
    judged_by: JudgedBy
    main_judgement: MainJudgement
    has_unfinished_audit: bool
    lost_tables: list[str]
    uncompared_pipelines: list[UncomparedPipeline]
    unchecked_records: UncheckedRecords
    problem_count: int
    problems: list[ProblemEntry]


class ProofFacts(TypedDict):
    """Counts of the rows of `gold.proof` that have not ended. All but `rows` count major and critical proofs.

    The run could not use those of `other_key` and `other_cluster`, and `rows` leaves them out.
    """

    rows: int
    serious: int
    other_key: int
    other_cluster: int


class CutNote(TypedDict):
    """Says that findings with this code and severity were left out."""

    code: str
    severity: str
    message: str


class BrokerDefect(TypedDict):
    """A known defect of the brokers' release. `fixed_in` is the nearest later release with a fix, if there is one."""

    id: str
    title: str
    only_with: str
    fixed_in: str | None
    is_fix_partial: bool
    note: str


class RunFacts(DoubtFacts, _Additions):
    """What is known of a run before the gate judges it.

    Attributes:
        detectors: How much each detector judged, in words. `detector_extents` has the same as values of `Extent`.
        unmet_needs: Why a detector was not attempted, by its code.
        audit_scope: Use `get_scope`, because runs before 1.6 lack it.
        scope_topics: In the scope `topics`, those that were read.
        hidden_owners: Since when each transaction without a visible owner is known to be open.
        is_redpanda: The brokers are Redpanda's, so the scope `cluster` would check no more.
        not_checked: The count of each `Limit` that applied.
        finding_limit: The fields of each `RowCount` of the lists that were cut, by their subject.
        finding_limit_notes: Those of these lists that are a doubt only for a strict gate.
        changed_findings: The ids of the open findings that differ from the previous run. Before 1.4, runs lack it.
        lost_proofs: Why an earlier finding cannot be checked, by its id.
        records: The measurements for `gate.records`.
        suites: The results of `gate.suites`, as Great Expectations writes them.
    """

    run_id: str
    version: str
    cluster_id: str
    detectors: dict[str, str]
    detector_extents: dict[str, str]
    unmet_needs: dict[str, str]
    coverage: CoverageSummary
    configuration: str
    application_pattern: NotRequired[str | None]
    input: Input
    previous_run: str | None
    command_line: list[str]
    audit_scope: NotRequired[AuditScope]
    scope_topics: NotRequired[list[str]]
    hidden_owners: NotRequired[dict[str, int]]
    is_redpanda: NotRequired[bool]
    not_checked: NotRequired[dict[str, int]]
    kafka_version: NotRequired[str]
    known_defects: NotRequired[list[BrokerDefect]]
    night: NotRequired[NightFacts]
    group_gaps: NotRequired[dict[str, GroupGaps]]
    steady_ratios: NotRequired[dict[str, int]]
    duplicate_keys: NotRequired[dict[str, int]]
    finding_limit: NotRequired[dict[str, list[dict[str, Any]]]]
    proofs: NotRequired[ProofFacts]
    finding_limit_notes: NotRequired[dict[str, CutNote]]
    changed_findings: NotRequired[list[str]]
    lost_proofs: NotRequired[dict[str, str]]
    declared_applications: NotRequired[Sequence[Mapping[str, Any]]]
    redaction: NotRequired[Mapping[str, Any]]
    records: NotRequired[Mapping[str, Any]]
    suites: NotRequired[Sequence[Mapping[str, Any]]]


class Summary(RunFacts):
    """The facts of a run with its judgement."""

    verdict: str
    exit_code: int
    gate: Policy
    counts: Counts
    expectations: list[Check]
    suppressions: list[SuppressionUsage]


class PartialSummary(TypedDict, total=False):
    """What `show` reads of a `Summary`. A run that did not finish has only its id."""

    declared_applications: Sequence[Mapping[str, Any]]
    run_id: ReadOnly[Required[str]]
    could_not_judge: ReadOnly[list[str]]
    doubts: ReadOnly[list[StoredDoubt]]
    application_pattern: ReadOnly[str | None]
    input: ReadOnly[Input]
    coverage: ReadOnly[CoverageSummary]
    redaction: ReadOnly[Mapping[str, Any]]
    expectations: ReadOnly[list[Check]]
    records: ReadOnly[Mapping[str, Any]]
    steady_ratios: ReadOnly[dict[str, int]]


def parse_summary(text: str | bytes) -> Summary:
    """Reads a stored summary of any version. Raises `ValueError` if the text is no JSON object."""
    summary: Summary = json.loads(text)
    if not isinstance(summary, dict):
        raise ValueError("a summary is a JSON object")
    add_typed_values(summary)
    return summary


def get_audit_time_ms(summary: Summary) -> int | None:
    """Returns when the audit ran. The first releases did not store that."""
    return summary["timing"].get("now_ms") if "timing" in summary else None


def get_scope(facts: RunFacts) -> AuditScope:
    return facts.get("audit_scope", "cluster")


def describe_loss(folders: Sequence[str]) -> str:
    """Says what the `lost_tables` of a summary mean for its reports."""
    return (
        f"These tables of the run are missing from the output: {', '.join(folders)}. The findings are still "
        "complete. The checks of the missing tables keep their earlier results. Timelines and charts may be incomplete."
    )


def read_detector_states(facts: RunFacts) -> dict[str, DetectorState]:
    """Returns how much each detector judged, by its code."""
    return {
        code: DetectorState(Extent(facts["detector_extents"][code]), text)
        for code, text in facts["detectors"].items()
    }


def find_copy_time_ms(coverage: CoverageSummary) -> int | None:
    """Returns the time that the copy reaches. A fetched log reaches its fetch, even if nothing was written lately."""
    times_ms = (coverage["last_broker_ms"], coverage.get("fetched_ms"))
    return max(filter(None, times_ms), default=None)


def count_findings(findings: list[Finding]) -> Counts:
    """Counts findings by severity, class, certainty and status."""
    current = [finding for finding in findings if finding.status in CURRENT]
    return {
        "by_severity": dict(Counter(finding.severity for finding in current)),
        "by_certainty": dict(Counter(finding.certainty for finding in current)),
        "by_class": dict(Counter(f"{finding.code}/{finding.label}" for finding in current)),
        "by_status": dict(Counter(finding.status for finding in findings)),
    }
