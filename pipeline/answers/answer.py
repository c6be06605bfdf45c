"""The parts of an answer: what the logs show, what caused it, and what to do next.

A cause is never written into a fact. It is a `Cause` with a condition, and `weigh` decides how it is presented.
"""

from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from enum import Enum, StrEnum
from typing import NamedTuple

from pipeline.model.advice import Step

OLD_MARKERS = "old_markers"
"""The kind of the fact that some transactions could not be checked. It counts as a warning."""


class Word(StrEnum):
    """The label of a fact that states an outcome. An answer begins with one."""

    CLEAR = "CLEAR"
    UNBLOCKED = "UNBLOCKED"
    COMMITTED = "COMMITTED"
    WRITTEN = "WRITTEN"
    WARNING = "WARNING"
    BLOCKED = "BLOCKED"
    WAITING = "WAITING"
    REFUSED = "REFUSED"
    LOST = "LOST"
    REPEATED = "REPEATED"
    CHANGED = "CHANGED"
    UNSENT = "UNSENT"
    PENDING = "PENDING"
    ARRIVED = "ARRIVED"
    REMOVED = "REMOVED"
    SKIPPED = "SKIPPED"
    UNKNOWN = "UNKNOWN"
    ABORTED = "ABORTED"
    OPEN = "OPEN"
    IDLE = "IDLE"
    ABSENT = "ABSENT"
    INTERNAL = "INTERNAL"
    MARKER = "MARKER"
    TRUNCATED = "TRUNCATED"
    UNWRITTEN = "UNWRITTEN"
    DIFFERS = "DIFFERS"


class Aside(StrEnum):
    """The label of a fact that is no outcome, but on which the rest of the answer depends."""

    COPY = "Copy"
    REMOVED = "Removed"
    TIMEOUTS = "Timeouts"
    WARNING = "Warning"


class Uncompared(NamedTuple):
    """A group or a topic whose records no declaration has checked."""

    group_id: str | None = None
    topic: str | None = None


class Fact(NamedTuple):
    """Something that the logs or a pasted text show.

    Attributes:
        label: At most nine characters. No code reads a label that is a plain text.
        text: The sentences for people. No code reads them.
        kind: Tells facts with the same label apart.
        finding_id: The finding that the text refers to.
        uncompared: The subject, if the text says that only blocking was checked.
        rule_name: The rule of `gate.records` that the text refers to.
    """

    label: Word | Aside | str
    text: str
    kind: str = ""
    finding_id: str | None = None
    uncompared: Uncompared | None = None
    rule_name: str | None = None

    @property
    def is_outcome(self) -> bool:
        return isinstance(self.label, Word)


class Status(Enum):
    """What the evidence says about a cause."""

    PROVEN = "proven"
    OPEN = "open"
    REFUTED = "refuted"


def decide(*, proven: object = False, refuted: object = False) -> Status:
    """Returns the status of a cause. It is open unless one of the two conditions is true."""
    if refuted:
        return Status.REFUTED
    return Status.PROVEN if proven else Status.OPEN


def _leave_open(_: object) -> Status:
    return Status.OPEN


@dataclass(frozen=True)
class Cause[EvidenceT_contra]:
    """One way in which an effect can come about.

    Attributes:
        text: The cause as a statement. It and the remedy may hold `{name}` for a value that `weigh` is given.
        remedy: What to do if this is the cause.
        condition: Checks the cause against the evidence. By default no evidence can prove or refute it.
    """

    name: str
    text: str
    remedy: str = ""
    condition: Callable[[EvidenceT_contra], Status] = _leave_open


class WeighedCause(NamedTuple):
    """A cause that the evidence has not refuted."""

    name: str
    text: str
    remedy: str


class Explanation(NamedTuple):
    """The causes of one effect. They are either all proven or all open.

    Attributes:
        effect: A clause that can follow "why", such as "the transaction was aborted".
        causes: It is empty if the evidence refutes every known cause.
    """

    effect: str
    causes: tuple[WeighedCause, ...]
    is_proven: bool

    def summarise(self) -> str:
        """Returns the proven cause for an entry of a list, or else the names of the open ones."""
        if self.is_proven:
            return " ".join(cause.text for cause in self.causes)
        names = ", ".join(cause.name.replace("_", " ") for cause in self.causes)
        return f"The cause is not proven (possible: {names or 'none of the usual ones'})."


def weigh[EvidenceT](
    effect: str, causes: Iterable[Cause[EvidenceT]], evidence: EvidenceT, **values: object
) -> Explanation:
    """Keeps the proven causes of an effect. If there is none, it keeps the open ones."""
    statuses = [(cause, cause.condition(evidence)) for cause in causes]
    is_proven = any(status is Status.PROVEN for _, status in statuses)
    wanted = Status.PROVEN if is_proven else Status.OPEN
    kept = (
        WeighedCause(cause.name, cause.text.format(**values), cause.remedy.format(**values))
        for cause, status in statuses
        if status is wanted
    )
    return Explanation(effect, tuple(kept), is_proven)


Part = Fact | Explanation | Step


@dataclass
class SubjectAnswer:
    """All that is said about one subject, in the order in which it is printed. The first fact is the outcome."""

    facts: list[Fact] = field(default_factory=list)
    explanations: list[Explanation] = field(default_factory=list)
    steps: list[Step] = field(default_factory=list)

    def __bool__(self) -> bool:
        return bool(self.facts)

    def add(self, parts: Iterable[Part]) -> SubjectAnswer:
        """Sorts the parts into their sections, and leaves out repeated causes and steps. Returns this answer."""
        for part in parts:
            if isinstance(part, Fact):
                self.facts.append(part)
            elif isinstance(part, Explanation):
                self.explanations += [] if part in self.explanations else [part]
            elif part not in self.steps:
                self.steps.append(part)
        return self
