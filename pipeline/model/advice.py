"""What to do about a finding: notes, numbered steps, and the commands that carry them out."""

import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from enum import Enum, auto
from itertools import count
from typing import Any, NamedTuple

from pipeline.model.assumptions import Assumption, read_assumptions
from pipeline.model.escaping import quote_words
from pipeline.model.manual import cite_page

ANY_CLUSTER = "--bootstrap-server <host:port>"
"""Commands hold this where the cluster's address is not known."""
CONSOLE_CONSUMER = "kafka-console-consumer.sh"
REMOVE_GROUP_ID = "The tool fails if the file in --consumer.config sets group.id. In that case, use a copy without it."
USE_TOPIC_SCOPE = "To check only your own topics and applications, add --scope topics"
ACL_WARNING = (
    f"Read {cite_page('reference/permissions.md')} before you add an ACL: "
    "with allow.everyone.if.no.acl.found=true (the default on Amazon MSK), the first ACL that matches a resource "
    "locks all other users out of it"
)
"""Goes with each advice to grant a permission. It has no full stop, so that it can also end a cause."""
READ_COMMITTED_IN_SPARK = (
    "Stop the Spark job, and keep its checkpoint. Wait until every transaction that was open in its input has ended, "
    "so that the last stable offset has reached the job's offsets. Only then set the source option "
    "kafka.isolation.level=read_committed, and start the job. If you set it earlier, the job can fail, or repeat or "
    "skip records."
)
"""The short form of `spark_advice.CHANGE_TO_READ_COMMITTED`, for places that have room for only one step."""
_PLAIN_NAME = re.compile(r"[A-Za-z0-9._-]*")
_STORED_WORDS = re.compile(r"\.? ?(?:(?P<number>\d+\. )|(?P<dash>- ))?(?P<text>.*)", re.DOTALL)

ReleaseText = Callable[[tuple[int, ...] | None], str]
"""Takes the version that the brokers have at least, or None if it is unknown, and returns a text."""
StoredPiece = tuple[str, str | None]
"""An element of `advice_steps`: words, and the command after them. Joined, the pieces give the column `advice`."""


class Case(NamedTuple):
    """A possible result of the step before it, and how to go on after that result."""

    text: str


class Role(Enum):
    """What a paragraph of advice is."""

    NOTE = auto()
    """A fact, a cost or a warning."""
    STEP = auto()
    CASE = auto()
    RUNNING_TEXT = auto()
    """A part of advice that an earlier release stored. It keeps the spaces and punctuation around its command."""


class Step(NamedTuple):
    """One thing to do, in a finding, an answer or a report. With another `role`, it is a paragraph between the steps.

    Attributes:
        text: In an `Advice`, a step without words gives its command to the paragraph before it.
        cases: What the possible results of the step mean.
        number: Its place among the steps, once `number_steps` has counted them.
        stage: Orders the steps if those of several hanging transactions are merged.
        kind: Tells the steps of an answer apart, so that no code has to read their text.
        question: In an answer, a question for `show` about the same run. It is printed as a command.
        write_text: See `for_release`.
        is_irreversible: It cannot be undone. `pipeline.gold.certainty.advice` decides whether an unproven finding shows
            it.
        settles: It is the check before such a step, and its result settles these assumptions. It is None for
            any other step. Some classes are never proven although they list no assumption, such as
            `committed_offset/no_group`. Their check has an empty tuple.
        saves_records: It keeps records from being lost, so the finding always shows it.
    """

    text: str
    command: str | None = None
    cases: tuple[str, ...] = ()
    role: Role = Role.STEP
    number: int | None = None
    stage: int = 0
    kind: str = ""
    question: str | None = None
    write_text: ReleaseText | None = None
    is_irreversible: bool = False
    settles: tuple[Assumption, ...] | None = None
    saves_records: bool = False

    @classmethod
    def for_release(cls, write_text: ReleaseText, role: Role = Role.STEP, stage: int = 0) -> Step:
        """Returns a paragraph that names an upgrade. Until `Advice.fit_to_release`, it holds for any release."""
        return cls(write_text(None), role=role, stage=stage, write_text=write_text)

    @property
    def mark(self) -> str:
        return f"{self.number}. " if self.number else ""


def number_steps(paragraphs: Iterable[Step]) -> Iterator[Step]:
    """Yields all paragraphs, and gives a number to those that are steps."""
    numbers = count(1)
    for paragraph in paragraphs:
        yield paragraph._replace(number=next(numbers)) if paragraph.role is Role.STEP else paragraph


@dataclass(frozen=True, init=False)
class Advice:
    """Notes, steps and their cases, in their order. A plain text is a note, and `str` gives everything as one text."""

    paragraphs: tuple[Step, ...]

    def __init__(self, *parts: str | Step | Case | Advice) -> None:
        paragraphs: list[Step] = []
        for part in parts:
            match part:
                case Advice():
                    paragraphs += part.paragraphs
                case Step(role=Role.CASE | Role.RUNNING_TEXT):
                    paragraphs.append(part)
                case Step("", command, role=Role.STEP) if paragraphs and not paragraphs[-1].command:
                    is_irreversible = part.is_irreversible or paragraphs[-1].is_irreversible
                    paragraphs[-1] = paragraphs[-1]._replace(
                        command=command, is_irreversible=is_irreversible
                    )
                case Step(text):
                    # Its cases become paragraphs, and the other fields only order the steps of an answer.
                    plain = part._replace(
                        text=text.strip(), cases=(), number=None, stage=0, kind="", question=None
                    )
                    paragraphs.append(plain)
                case Case(text):
                    paragraphs.append(Step(text, role=Role.CASE))
                case str():
                    paragraphs.append(Step(part.strip(), role=Role.NOTE))
            if isinstance(part, Step):
                paragraphs += (
                    Step(text, role=Role.CASE, saves_records=part.saves_records)
                    for text in part.cases
                )
        filled = (paragraph for paragraph in paragraphs if paragraph.text or paragraph.command)
        object.__setattr__(self, "paragraphs", tuple(filled))

    def __str__(self) -> str:
        return join_pieces(self.to_pieces())

    def __bool__(self) -> bool:
        return bool(self.paragraphs)

    @property
    def commands(self) -> list[str]:
        return [paragraph.command for paragraph in self.paragraphs if paragraph.command]

    def select_saving(self) -> Advice:
        """Returns the steps that save records, with their cases. A pass that replaces advice has to keep them."""
        return self._from_paragraphs(step for step in self.paragraphs if step.saves_records)

    def to_marks(self) -> list[dict[str, Any]]:
        """Returns the column `advice_marks`."""
        return [
            {
                "position": position,
                "is_irreversible": step.is_irreversible,
                "saves_records": step.saves_records,
                "settles": None
                if step.settles is None
                else [item.stored_name for item in step.settles],
            }
            for position, step in enumerate(self.paragraphs)
            if step.is_irreversible or step.saves_records or step.settles is not None
        ]

    def add_marks(self, marks: Iterable[Mapping[str, Any]]) -> Advice:
        """Reverses `to_marks`."""
        steps = list(self.paragraphs)
        for mark in marks:
            steps[mark["position"]] = steps[mark["position"]]._replace(
                is_irreversible=mark["is_irreversible"],
                saves_records=mark["saves_records"],
                settles=None if mark["settles"] is None else read_assumptions(mark["settles"]),
            )
        return self._from_paragraphs(steps)

    def to_pieces(self) -> list[StoredPiece]:
        """Returns the stored form, in which a step begins with its number and a case with a dash."""
        pieces: list[StoredPiece] = []
        for paragraph in number_steps(self.paragraphs):
            words = paragraph.text
            if paragraph.role is not Role.RUNNING_TEXT:
                separator = "" if not pieces else ". " if pieces[-1][1] else " "
                mark = "- " if paragraph.role is Role.CASE else paragraph.mark
                words = separator + mark + words + (" " if words and paragraph.command else "")
            pieces.append((words, paragraph.command))
        return pieces

    @classmethod
    def from_pieces(cls, pieces: Sequence[StoredPiece]) -> Advice:
        """Reverses `to_pieces`. Pieces that it cannot have written are kept as running text."""
        advice = cls._from_paragraphs(_parse_piece(*piece) for piece in pieces)
        if advice.to_pieces() == list(pieces):
            return advice
        return cls(*(Step(words, command, role=Role.RUNNING_TEXT) for words, command in pieces))

    @classmethod
    def _from_paragraphs(cls, paragraphs: Iterable[Step]) -> Advice:
        """Keeps the paragraphs apart, even if one is a step without words."""
        return cls(*map(cls, paragraphs))

    def convert(self, change: Callable[[str], str]) -> Advice:
        """Applies a function to each text and each command."""
        return self._from_paragraphs(
            step._replace(text=change(step.text), command=step.command and change(step.command))
            for step in self.paragraphs
        )

    def fit_to_release(self, at_least: tuple[int, ...] | None) -> Advice:
        """Takes the version that the brokers have at least, and returns the advice with its final texts."""
        if not any(step.write_text for step in self.paragraphs):
            return self
        return self._from_paragraphs(
            step._replace(text=step.write_text(at_least), write_text=None)
            if step.write_text
            else step
            for step in self.paragraphs
        )

    def fill_address(self, bootstrap_server: str, command_config: str | None = None) -> Advice:
        """Puts the options that reach a cluster into the commands. Words and names stay as they are."""
        return self._from_paragraphs(
            step._replace(
                command=step.command
                and fill_command(step.command, bootstrap_server, command_config)
            )
            for step in self.paragraphs
        )


def join_pieces(pieces: Iterable[StoredPiece]) -> str:
    return "".join(words + (command or "") for words, command in pieces)


def _parse_piece(words: str, command: str | None) -> Step:
    match = _STORED_WORDS.fullmatch(words)
    assert match is not None  # Every part of the pattern is optional.
    role = Role.STEP if match["number"] else Role.CASE if match["dash"] else Role.NOTE
    return Step(match["text"].rstrip(), command, role=role)


def fill_command(command: str, bootstrap_server: str, command_config: str | None) -> str:
    """Does for one command what `Advice.fill_address` does."""
    tool, placeholder, arguments = command.partition(f" {ANY_CLUSTER}")
    if not placeholder or " -" in tool:  # After the first option, that text is a part of a name.
        return command
    options = ["--bootstrap-server", bootstrap_server]
    if command_config:
        # The console consumer takes --command-config only from Kafka 4.2 on.
        flag = "--consumer.config" if tool == CONSOLE_CONSUMER else "--command-config"
        options += [flag, command_config]
    return f"{tool} {quote_words(*options)}{arguments}"


def are_plain(*names: str | None) -> bool:
    """Whether neither a shell nor a reader could misread these names in a command."""
    return all(_PLAIN_NAME.fullmatch(name or "") for name in names)


def make_command(tool: str, *arguments: str) -> Step:
    """Returns a call of one of Kafka's tools. Names belong in `format_option`."""
    return Step("", " ".join((tool, ANY_CLUSTER, *arguments)))


def format_option(option: str, value: str) -> str:
    """Quotes a value wherever a shell would act on it.

    A value with a leading dash is joined to its option by `=`, because Kafka's tools would take it for another option.
    """
    return option + ("=" if value.startswith("-") else " ") + quote_words(value)
