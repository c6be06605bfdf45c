"""What an audit could not check, as values from which the sentences of the reports are made."""

from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from enum import StrEnum
from typing import Any

from pipeline.model.detector_state import DetectorState, Extent
from pipeline.model.finding import Finding
from pipeline.model.grouping import group_values
from pipeline.model.summary import DoubtFacts, PartialSummary, StoredDoubt
from pipeline.model.text import join_first, sanitise
from pipeline.settings.applications import DeclaredApplication
from pipeline.settings.patterns import fits
from schemas.codes import INTERNAL_TOPICS

MAX_LISTED = 200
"""How many doubts of one kind `list_messages` lists. A large cluster can have one for each replica."""
MAY_HANG = "may hang"
"""The label of the doubts about open transactions."""
_PLACES_NAMED = 20


class DoubtKind(StrEnum):
    """Why something could not be checked."""

    NO_LOG = "no_log"
    FETCH_FAILED = "fetch_failed"
    MISSING_PIECE = "missing_piece"
    DAMAGE = "damage"
    LEFTOVER_SEGMENT = "leftover_segment"
    MAY_HANG = "may_hang"
    NO_ANSWER = "no_answer"
    CLOCKS_DIFFER = "clocks_differ"
    MISSING_TXN_INDEX = "missing_txn_index"
    REPLICAS_MAY_DIFFER = "replicas_may_differ"
    MAY_BE_TRUNCATED = "may_be_truncated"
    UNREAD_FILE = "unread_file"
    NEEDS_DUMP = "needs_dump"
    TOOL_TABLE = "tool_table"
    ABSENT_PARTITION = "absent_partition"
    MISSING_BROKER = "missing_broker"
    LOST_PROOF = "lost_proof"
    UNUSABLE_PROOFS = "unusable_proofs"
    UNMET_REQUIREMENT = "unmet_requirement"
    UNCOUNTED_APPLICATION = "uncounted_application"
    UNPROVEN_SKIP = "unproven_skip"
    UNPROVEN_STALL = "unproven_stall"
    UNPROVEN_COUNT = "unproven_count"
    UNPROVEN_FAULT = "unproven_fault"
    UNFINISHED_AUDIT = "unfinished_audit"
    NOT_READ_AGAIN = "not_read_again"
    STORE_NOT_CHECKED = "store_not_checked"
    NO_DETECTOR_RAN = "no_detector_ran"
    RETENTION_GAP = "retention_gap"
    EXPIRED_ROWS = "expired_rows"
    FINDING_LIMIT = "finding_limit"
    UNSPECIFIED = "unspecified"
    """An earlier release stored only the message, or a later one has a kind that this one does not know."""


_PLURALS = {
    DoubtKind.FETCH_FAILED: "failures of the fetch",
    DoubtKind.RETENTION_GAP: "gaps that retention left between two runs",
    DoubtKind.MISSING_PIECE: "missing parts of logs",
    DoubtKind.DAMAGE: "cases of damage",
    DoubtKind.LEFTOVER_SEGMENT: "leftover segments",
    DoubtKind.MAY_HANG: "open transactions that may hang",
    DoubtKind.NO_ANSWER: "requests that the cluster did not answer",
    DoubtKind.CLOCKS_DIFFER: "topics with markers that were not checked",
    DoubtKind.MISSING_TXN_INDEX: "missing transaction indexes",
    DoubtKind.REPLICAS_MAY_DIFFER: "replicas that may have missed a marker",
    DoubtKind.MAY_BE_TRUNCATED: "logs that may have been truncated",
    DoubtKind.UNPROVEN_FAULT: "partitions with a sign of a fault",
    DoubtKind.UNREAD_FILE: "problems with input files",
    DoubtKind.NEEDS_DUMP: "problems with dump texts",
    DoubtKind.ABSENT_PARTITION: "missing partitions",
}
"""The kinds of which a run can have very many."""
_OF_UNREAD_RECORDS = (DoubtKind.RETENTION_GAP, DoubtKind.FETCH_FAILED, DoubtKind.NO_ANSWER)


@dataclass(frozen=True)
class Doubt:
    """Something that the audit could not check. A run with a doubt cannot pass.

    Attributes:
        message: The sentence for people, which may name only the first partitions. No code reads it.
        partitions: The topic and number of every partition that the doubt is about. It is empty if none is known.
        group_id: The consumer group, if the doubt is about one application.
        marker_count: How many markers were not checked, if the doubt is about clocks.
    """

    kind: DoubtKind
    message: str
    partitions: frozenset[tuple[str, int]] = frozenset()
    group_id: str | None = None
    marker_count: int | None = None

    def __str__(self) -> str:
        return f"{MAY_HANG}: {self.message}" if self.kind is DoubtKind.MAY_HANG else self.message


UNFINISHED_AUDIT = Doubt(
    DoubtKind.UNFINISHED_AUDIT,
    "the newest audit did not finish. Run it again, or choose an earlier run with --run-id",
)


def make_doubt(kind: DoubtKind, message: str, topic: str, partition: int) -> Doubt:
    """Returns a doubt about one partition."""
    return Doubt(kind, message, frozenset({(topic, partition)}))


def make_hang_doubt(places: Iterable[tuple[str, int, int]], ending: str) -> Doubt:
    """Returns a doubt about the open transactions at these topics, partitions and offsets. `ending` follows them."""
    in_order = sorted(places)
    names = join_first(["{}-{}@{}".format(*place) for place in in_order], _PLACES_NAMED)
    partitions = frozenset((topic, partition) for topic, partition, _ in in_order)
    return Doubt(DoubtKind.MAY_HANG, names + ending, partitions)


def make_lost_proof_doubt(finding: Finding, message: str) -> Doubt:
    """Returns the doubt about an earlier finding that this copy cannot check."""
    if finding.topic is None or finding.partition is None:
        return Doubt(DoubtKind.LOST_PROOF, message)
    return make_doubt(DoubtKind.LOST_PROOF, message, finding.topic, finding.partition)


def list_unmet_requirements(
    require: Iterable[str] | None, states: Mapping[str, DetectorState]
) -> list[Doubt]:
    """Returns a doubt for each required detector that could not judge or does not exist."""
    absent = DetectorState(Extent.NOT_ATTEMPTED, "there is no such detector")
    required = {code: states.get(code, absent) for code in require or ()}
    return [
        Doubt(
            DoubtKind.UNMET_REQUIREMENT,
            f"gate.require asks for the detector {code}, which did not check everything ({state.text})",
        )
        for code, state in required.items()
        if not state.is_judged
    ]


def list_uncounted(
    applications: Iterable[DeclaredApplication], counted: Sequence[Mapping[str, Any]]
) -> list[Doubt]:
    """Returns a doubt for each declaration that the audit did not have. `gate` reads no log, so it cannot count."""
    return [
        Doubt(
            DoubtKind.UNMET_REQUIREMENT,
            f"the declared application {sanitise(entry.name)} was not checked, because the audit did not have "
            "this declaration in its settings. Run the audit again with the current settings",
            group_id=sanitise(entry.name),
        )
        for entry in applications
        if entry.model_dump(mode="json") not in counted
    ]


def select_input_doubts(doubts: Iterable[Doubt]) -> list[Doubt]:
    """Leaves out the doubts that come from judging a run, because `gate` decides those again."""
    of_gate = (
        DoubtKind.LOST_PROOF,
        DoubtKind.UNPROVEN_COUNT,
        DoubtKind.UNPROVEN_FAULT,
        DoubtKind.UNPROVEN_SKIP,
        DoubtKind.UNPROVEN_STALL,
        DoubtKind.UNMET_REQUIREMENT,
        DoubtKind.UNFINISHED_AUDIT,
    )
    return [doubt for doubt in doubts if doubt.kind not in of_gate]


def select_for_groups(
    doubts: Iterable[Doubt], patterns: str | None, topics: Collection[str] | None = None
) -> list[Doubt]:
    """Leaves out the counts of other groups than the selected ones, and what is unread of other topics than theirs."""

    def is_selected(doubt: Doubt) -> bool:
        if not patterns:
            return True
        if doubt.kind is DoubtKind.UNCOUNTED_APPLICATION:
            return fits(doubt.group_id, patterns)
        if doubt.kind in _OF_UNREAD_RECORDS and topics and doubt.partitions:
            return any(topic in topics or topic in INTERNAL_TOPICS for topic, _ in doubt.partitions)
        return True

    return list(filter(is_selected, doubts))


def list_messages(doubts: Sequence[Doubt]) -> list[str]:
    """Returns the sentences of the first doubts of each kind, and for the others a line that counts them.

    Replicas of one partition can cause the same doubt, which is listed only once.
    """
    doubts = list({(doubt.kind, doubt.message): doubt for doubt in doubts}.values())
    totals = Counter(doubt.kind for doubt in doubts)
    seen = Counter[DoubtKind]()
    lines = []
    for doubt in doubts:
        kind = doubt.kind
        seen[kind] += 1
        if kind not in _PLURALS or seen[kind] <= MAX_LISTED or totals[kind] == MAX_LISTED + 1:
            lines.append(str(doubt))
        elif seen[kind] == MAX_LISTED + 1:
            lines.append(f"{totals[kind] - MAX_LISTED:,} more {_PLURALS[kind]} are not listed")
    return lines


def store_doubts(doubts: Sequence[Doubt]) -> DoubtFacts:
    """Returns the keys of a summary that hold its doubts."""
    return {"doubts": list(map(_store, doubts)), "could_not_judge": list_messages(doubts)}


def _store(doubt: Doubt) -> StoredDoubt:
    numbers = group_values(sorted(doubt.partitions))
    stored = StoredDoubt(kind=doubt.kind.value, message=doubt.message, partitions=dict(numbers))
    if doubt.group_id is not None:
        stored["group_id"] = doubt.group_id
    if doubt.marker_count is not None:
        stored["marker_count"] = doubt.marker_count
    return stored


def read_doubts(summary: DoubtFacts | PartialSummary) -> list[Doubt]:
    """Returns the doubts of a run."""
    kinds = {kind.value: kind for kind in DoubtKind}
    return [
        Doubt(
            kinds.get(row["kind"], DoubtKind.UNSPECIFIED),
            row["message"],
            flatten_partitions(row["partitions"]),
            row.get("group_id"),
            row.get("marker_count"),
        )
        for row in summary.get("doubts", ())
    ]


def flatten_partitions(numbers: Mapping[str, Iterable[int]]) -> frozenset[tuple[str, int]]:
    """Converts the numbers of partitions by topic to `Doubt.partitions`."""
    return frozenset((topic, number) for topic in numbers for number in numbers[topic])
