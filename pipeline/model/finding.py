"""A finding, from the detector that makes it to the row of `gold.finding` that stores it."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from operator import attrgetter
from typing import Any, NamedTuple, NotRequired, Protocol, TypedDict

from pipeline.earlier_releases.advice import correct_advice, guess_marks, recover_advice
from pipeline.model.advice import Advice, are_plain, join_pieces
from pipeline.model.affected_range import AffectedRange
from pipeline.model.assumptions import Assumption, derive_certainty, read_assumptions
from schemas import gold

MIN_ID_LENGTH = 6
CRITICAL, MAJOR, MINOR, INFO = gold.SEVERITIES
PROVEN, PROVEN_IF_COMPLETE, CONSISTENT_WITH, SUSPICION = gold.CERTAINTIES

_NO_ADVICE = Advice()
_PLAIN_COLUMNS = tuple(
    name
    for name in gold.FINDING.names
    if name
    not in (
        "run_id",
        "class",
        "advice",
        "advice_steps",
        "advice_marks",
        "evidence",
        "open_assumptions",
    )
)


class ClassName(Protocol):
    """What identifies a `FindingClass`, which is in a higher layer. Two detectors can have a class of the same name."""

    @property
    def code(self) -> str: ...

    @property
    def name(self) -> str: ...


class Place(NamedTuple):
    """A batch, marker or record that proves a finding. One without a partition or an offset is left out."""

    topic: str
    partition: int | None
    offset: int | None
    what: str


class Evidence(NamedTuple):
    """A `Place` in the files of one broker, as far as they are known."""

    broker: int | None
    file: str | None
    position: int | None
    offset: int | None
    what: str


class Coordinates(NamedTuple):
    """The names, offset and times of a finding, or of a record or transaction. Selections and timelines take these."""

    topic: str | None = None
    partition: int | None = None
    producer_id: int | None = None
    producer_epoch: int | None = None
    transactional_id: str | None = None
    group_id: str | None = None
    first_offset: int | None = None
    first_timestamp_ms: int | None = None
    last_timestamp_ms: int | None = None

    @property
    def partition_name(self) -> str:
        return f"{self.topic}-{self.partition}"


_get_coordinates = attrgetter(*Coordinates._fields)


class Statement(TypedDict):
    """What a detector says of a row. The other fields of the finding come from that row."""

    label: str
    title: str
    explanation: str
    places: Sequence[Place]
    advice: NotRequired[Advice]
    assumes: NotRequired[Sequence[Assumption]]
    refuted_by: NotRequired[str]
    severity: NotRequired[str]
    ranges: NotRequired[Sequence[AffectedRange]]


@dataclass(frozen=True, kw_only=True)
class Finding:
    """The columns of `gold.finding`; `label` is the column `class`.

    A detector may leave out what its `Detector` and `FindingClass` declare. `pipeline.gold.findings` adds that, and the
    id and the evidence. `pipeline.gold.lifecycle` sets the status.

    Attributes:
        assumes: The assumptions that its evidence leaves open. These are stored as `open_assumptions`.
        certainty: No detector sets it. `pipeline.gold.certainty.decision` derives it from the class, the assumptions
            and the input.
        refuted_by: A detector names here only faults of the evidence. Ordinary behaviour belongs in `assumes`.
        copy: The copy of the cluster. It is not stored.
        places: What proves it. These are stored as `evidence`.
        ranges: The affected records. These are stored in `gold.affected_range`.
        instance_names: Only `gold.proof` has this column.
    """

    label: str
    title: str
    explanation: str
    advice: Advice = _NO_ADVICE
    assumes: Sequence[Assumption] = ()
    refuted_by: str = ""
    code: str = ""
    severity: str = ""
    certainty: str = ""
    status: str = ""
    finding_id: str = ""
    topic: str | None = None
    partition: int | None = None
    producer_id: int | None = None
    producer_epoch: int | None = None
    transactional_id: str | None = None
    group_id: str | None = None
    first_offset: int | None = None
    last_offset: int | None = None
    first_timestamp_ms: int | None = None
    last_timestamp_ms: int | None = None
    record_outcome: str | None = None
    record_count: int | None = None
    application: str | None = None
    extent: int | None = None
    end_reason: str | None = None
    proven_by: str | None = None
    leader_change_offset: int | None = None
    is_lower_bound: bool | None = None
    evidence: tuple[Evidence, ...] = ()
    copy: int = 0
    places: Sequence[Place] = ()
    ranges: Sequence[AffectedRange] = ()
    instance_names: tuple[str, ...] = ()

    @property
    def coordinates(self) -> Coordinates:
        return Coordinates._make(_get_coordinates(self))

    @property
    def partition_name(self) -> str:
        return f"{self.topic}-{self.partition}"

    @property
    def has_plain_names(self) -> bool:
        """Whether neither a shell nor a reader could misread its topic, transactional id or group."""
        return are_plain(self.topic, self.transactional_id, self.group_id)

    def is_of(self, *classes: ClassName) -> bool:
        """Whether it has one of these classes. Inside its detector it has no code yet, and the name alone decides."""
        return any(self.label == entry.name and self.code in ("", entry.code) for entry in classes)

    def apply_assumptions(self, highest: str, usual_refutation: str) -> Finding:
        """Returns the finding with the certainty and the `refuted_by` that follow from its open assumptions.

        Args:
            highest: Its certainty if no assumption is open.
            usual_refutation: Its `refuted_by` if nothing else would disprove it.
        """
        assumes = tuple(dict.fromkeys(self.assumes))
        refutations = [*(assumption.value.false_for for assumption in assumes), self.refuted_by]
        return replace(
            self,
            assumes=assumes,
            certainty=derive_certainty(assumes, highest),
            refuted_by="; or ".join(filter(None, refutations)) or usual_refutation,
        )

    def add_assumptions(self, *assumptions: Assumption) -> Finding:
        """Opens further assumptions, after `apply_assumptions` has dealt with those of the rule."""
        weakened = replace(self, assumes=assumptions).apply_assumptions(self.certainty, "")
        return replace(weakened, assumes=(*self.assumes, *assumptions))

    def depends_on_outcome(self, span: AffectedRange) -> bool:
        """Whether one of its ranges means only the aborted records, or only the others."""
        return self.group_id is not None and span.effect is not gold.Effect.BLOCKED

    def affects(self, span: AffectedRange, producer_id: int | None, is_aborted: bool) -> bool:
        """Whether a record in one of its ranges is affected, or can be if the range is not exact."""
        if self.depends_on_outcome(span):
            return is_aborted == (span.effect is gold.Effect.ABORTED)
        return span.is_exact or self.group_id is not None or self.producer_id in (None, producer_id)

    def get_column(self, name: str) -> Any:
        """Returns the value that settings refer to by the name of its column."""
        return self.label if name == "class" else getattr(self, name)

    def to_row(self, run_id: str | None = None) -> dict[str, Any]:
        """Returns the columns of `gold.finding`, in their order."""
        pieces = self.advice.to_pieces()
        row = {name: getattr(self, name) for name in _PLAIN_COLUMNS} | {
            "run_id": run_id,
            "class": self.label,
            "advice": join_pieces(pieces),
            "advice_steps": [
                {"instruction": words, "command": command} for words, command in pieces
            ],
            "advice_marks": self.advice.to_marks(),
            "evidence": [item._asdict() for item in self.evidence],
            "open_assumptions": [assumption.stored_name for assumption in self.assumes] or None,
        }
        return {name: row[name] for name in gold.FINDING.names}

    @classmethod
    def from_row(cls, row: Mapping[str, Any]) -> Finding:
        """Reads a row of `gold.finding` or a line of `findings.jsonl`, which lacks the columns of later versions.

        The gate checks the values.
        """
        return cls(
            label=row["class"],
            advice=correct_advice(_read_advice(row)),
            assumes=read_assumptions(row.get("open_assumptions") or ()),
            evidence=tuple(Evidence(**item) for item in row["evidence"] or ()),
            **{name: row[name] for name in _PLAIN_COLUMNS if name in row},
        )


def match_id(findings: Iterable[Finding], prefix: str) -> list[Finding]:
    """Returns the findings whose id begins with what a user has typed, if that is long enough."""
    is_id = len(prefix) >= MIN_ID_LENGTH
    return [row for row in findings if is_id and row.finding_id.startswith(prefix.lower())]


def format_certainty(certainty: str) -> str:
    """Returns the word that screens and pages use for a stored certainty."""
    return "unproven" if certainty == CONSISTENT_WITH else certainty


def _read_advice(row: Mapping[str, Any]) -> Advice:
    if (steps := row.get("advice_steps")) is None:
        return guess_marks(recover_advice(row))
    advice = Advice.from_pieces([(step["instruction"], step["command"] or None) for step in steps])
    marks = row.get("advice_marks")
    return guess_marks(advice) if marks is None else advice.add_marks(marks)
