"""Finds the errors of Kafka's clients in a text, and writes the page of an error."""

import re
from bisect import bisect
from collections import defaultdict
from collections.abc import Iterator, Sequence
from operator import itemgetter
from typing import Any, NamedTuple

from pipeline.answers.answer import Cause, Explanation, Status, WeighedCause, weigh
from pipeline.answers.errors.entries import Clues, build_fields, read_catalogue
from pipeline.answers.errors.resending import Sender, WriteOutcome, list_resend_steps
from pipeline.answers.paste.events import LogEvent, Paste
from pipeline.model.installation import LAUNCHER


class Family(NamedTuple):
    """The errors of one kind of client. `advice` and `question` say what to ask `show` about them."""

    title: str
    advice: str
    question: str


class ClientError(NamedTuple):
    """One error that an application, a framework or a broker logs.

    Attributes:
        names: The exception's class or a title first, then its names in the protocol and in other clients.
        happened: What the error itself proves. It names no cause.
        written: Whether the records were written. With `sender`, it decides the steps about sending again.
        data: What it means for the records.
        log: What the copied logs show of it, and what they cannot show.
        steps: What to do, whatever the cause is.
        messages: Patterns in lower case that identify the error in a line that holds none of its names.
        fallbacks: Patterns that count only if the text holds no other error.
        codes: Its numbers, for clients that print no name. Those of librdkafka itself are negative.
        replaces: Errors with less exact advice, whose names or words clients print together with this one.
        is_retried: Clients usually get past it by themselves, so other errors of the same text matter more.
    """

    family: Family
    names: tuple[str, ...]
    happened: str
    written: WriteOutcome
    data: str
    log: str
    steps: tuple[str, ...]
    sender: Sender = Sender.ANY_PRODUCER
    messages: tuple[str, ...] = ()
    fallbacks: tuple[str, ...] = ()
    causes: tuple[Cause[Clues], ...] = ()
    codes: tuple[int, ...] = ()
    replaces: tuple[str, ...] = ()
    is_retried: bool = False

    @property
    def is_about_write(self) -> bool:
        return self.written is not WriteOutcome.NOT_A_WRITE

    def explain(self, clues: Clues) -> Explanation:
        """Weighs the causes of this error. Those that the logs show come first."""
        text_alone = Clues(clues.text)
        possible = {
            cause.name for cause in self.causes if cause.condition(text_alone) is not Status.REFUTED
        }
        shown = clues.shown & possible
        causes = sorted(self.causes, key=lambda cause: cause.name not in shown)
        return weigh("the error occurred", causes, clues._replace(shown=shown))


def _build_error(family: Family, entry: dict[str, Any]) -> ClientError:
    fields = build_fields(entry)
    fields["written"] = WriteOutcome(entry["written"])
    if "sender" in entry:
        fields["sender"] = Sender(entry["sender"])
    return ClientError(family, **fields)


ERRORS = tuple(
    _build_error(Family(**content["family"]), entry)
    for content in map(read_catalogue, ("producers", "consumers", "clients", "connect", "spark"))
    for entry in content["errors"]
)
PRODUCERS = ERRORS[0].family
_PREFIX = re.compile(r"^(?:(?:RD_KAFKA_RESP_)?ERR_|Err(?=[A-Z])|Local_|KafkaJS)")
_ORDINARY = (
    "timeout",
    "timedout",
    "requesttimeout",
    "kafkatimeout",
    "fenced",
    "fatal",
    "state",
    "aborting",
    "dataloss",
    "kafkadataloss",
    "nooffset",
)
"""These words name an error only in a client's exact spelling."""
_CODE = re.compile(
    r"(?:\bval=|unknown error code |how did this happen\? error code = |\berr-(?=\d+\?))(-?\d{1,3})\b"
)
_UNSET_FLAG = r"""["']?\s?[:=]\s?(?i:false)\b"""
"""Follows the name of a field, as in `producerFenced: false`."""
_VARYING = re.compile(r"\d(?:[\da-f-]{6,}\b|\d*)")
"""Numbers and hexadecimal ids."""


def find_errors(paste: Paste) -> list[ClientError]:
    """Returns the errors in a name, a line or a whole stack trace, in the order in which they appear."""
    errors = {error.names[0]: error for _, own in find_errors_by_event(paste) for error in own}
    return list(errors.values())


def find_errors_by_event(paste: Paste) -> list[tuple[LogEvent, list[ClientError]]]:
    """Returns each event with its errors. Events that differ only in their numbers are searched once."""
    shapes = [
        (_VARYING.sub("0", event.text), *_CODE.findall(event.text.lower()))
        for event in paste.events
    ]
    texts: dict[tuple[str, ...], str] = {}
    for shape, event in zip(shapes, paste.events):
        texts.setdefault(shape, event.text)
    errors = dict(zip(texts, _search_lines("\n".join(texts.values()))))
    return [(event, errors[shape]) for shape, event in zip(shapes, paste.events)]


def _search_lines(text: str) -> Iterator[list[ClientError]]:
    """Yields the errors of each line. A line is a whole event, so no pattern spans two."""
    places = list(_locate_errors(text)) or list(_locate_fallbacks(text))
    breaks = [match.start() for match in re.finditer("\n", text)]
    lines: list[dict[str, ClientError]] = [{} for _ in range(len(breaks) + 1)]
    for start, error in sorted(places, key=itemgetter(0)):
        lines[bisect(breaks, start)][error.names[0]] = error
    for errors in lines:
        # An error replaces another only within one event. In another event, that one is about something else.
        replaced = {name for error in errors.values() for name in error.replaces}
        yield [error for name, error in errors.items() if name not in replaced]


def _index_stems(text: str) -> dict[str, list[str]]:
    """Returns the words that may name an error, by their stems."""
    spellings = {name for error in ERRORS for name in error.names}
    stems = defaultdict(list)
    for word in set(re.findall(r"\w+", text)):
        if (stem := _find_stem(word)) not in _ORDINARY or word in spellings or _PREFIX.match(word):
            stems[stem].append(word)
    return stems


def _locate_errors(text: str) -> Iterator[tuple[int, ClientError]]:
    """Yields each place where an error appears with a name, a message or a code. The whole text can be a name too."""
    lower = _to_lower(text)
    stems = _index_stems(text)
    whole = _find_stem(text)
    may_be_name = whole not in _ORDINARY or " " not in text
    codes = list(_CODE.finditer(lower))
    for error in ERRORS:
        own_stems = set(map(_find_stem, error.names))
        starts = [0] if may_be_name and whole in own_stems else []
        starts += _find_starts(
            [rf"\b{word}\b(?!{_UNSET_FLAG})" for stem in own_stems for word in stems.get(stem, ())],
            text,
        )
        starts += _find_starts(error.messages, lower)
        starts += [match.start() for match in codes if int(match[1]) in error.codes]
        yield from ((start, error) for start in starts)


def _locate_fallbacks(text: str) -> Iterator[tuple[int, ClientError]]:
    lower = _to_lower(text)
    return ((start, error) for error in ERRORS for start in _find_starts(error.fallbacks, lower))


def _to_lower(text: str) -> str:
    """Changes only ASCII, so that every character keeps its place."""
    return text.encode().lower().decode()


def _find_starts(patterns: Sequence[str], line: str) -> list[int]:
    return [match.start() for pattern in patterns for match in re.finditer(pattern, line)]


def _find_stem(name: str) -> str:
    """Removes case, separators and what each client adds, so that all spellings of a name are equal."""
    letters = re.sub(r"[\W_]", "", _PREFIX.sub("", name)).lower()
    return letters.removesuffix("exception").removesuffix("error")


def render_next_commands(family: Family) -> str:
    """Returns the paragraph that leads from an error to an audit."""
    return (
        "To find out what happened in your case, audit the running cluster or a copy of its log directories. Then "
        f"{family.advice}, or let the command read your log:\n"
        f"* `{LAUNCHER} --bootstrap-server HOST:PORT`, or `--input COPY`\n"
        f"* `{LAUNCHER} show {family.question}`\n"
        f"* `{LAUNCHER} show --from APPLICATION_LOG`"
    )


def render_causes(causes: Sequence[Cause[Any] | WeighedCause]) -> str:
    """Returns a paragraph that lists causes as possibilities, each with its remedy."""
    items = (
        f"\n* {cause.text}" + (f" What to do: {cause.remedy}" if cause.remedy else "")
        for cause in causes
    )
    return f"Possible causes:{''.join(items)}"


def _render_steps(title: str, steps: Sequence[str]) -> str:
    """Returns a paragraph with numbered steps."""
    items = (f"\n{number}. {step}" for number, step in enumerate(steps, 1))
    return f"{title}:{''.join(items)}" if steps[1:] else f"{title}: {steps[0]}"


def render_page(error: ClientError, text: str = "") -> str:
    """Returns what `explain` prints for an error. It leaves out the causes that the text of the error refutes."""
    others = f" ({', '.join(error.names[1:])})" if error.names[1:] else ""
    causes = error.explain(Clues(text.lower())).causes or error.causes
    resend_steps = list_resend_steps(error.written, error.sender)
    paragraphs = (
        f"{error.names[0]}{others}",
        f"What happened: {error.happened}",
        f"Records written: {error.written.value}" if error.is_about_write else "",
        f"Your records: {error.data}",
        f"Kafka's logs: {error.log}",
        render_causes(causes) if causes else "",
        _render_steps("What to do in any case" if causes else "What to do", error.steps),
        _render_steps("Sending records again", resend_steps) if resend_steps else "",
    )
    return "\n\n".join(filter(None, paragraphs))
