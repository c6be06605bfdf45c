"""Finds the errors of Kafka's clients in a text, and writes the page of an error.

The spellings are those of Java (`Errors`, `TransactionManager`, `Sender`), librdkafka (`rdkafka.c`,
`rdkafka_txnmgr.c`), kafka-python (`errors.py`), sarama (`errors.go`), franz-go (`kerr.go`, `kgo/errors.go`) and
kafkajs (`protocol/error.js`).
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Any

from pipeline.answers.answer import Cause, WeighedCause
from pipeline.answers.errors import consumer_errors, producer_errors, timeout_errors
from pipeline.answers.errors.error_page import ClientError, Clues
from pipeline.answers.texts.mentions import clean_text
from pipeline.model.installation import LAUNCHER

ERRORS = (*producer_errors.ERRORS, *timeout_errors.ERRORS, *consumer_errors.ERRORS)
FIND_OUT = (
    "To find out what happened in your case, audit the running cluster or a copy of its log directories. Then "
    "ask about the transactional id, or let the command read your log:\n"
    f"* `{LAUNCHER} --bootstrap-server HOST:PORT`, or `--input COPY`\n"
    f"* `{LAUNCHER} show TRANSACTIONAL_ID`\n"
    f"* `{LAUNCHER} show --from APPLICATION_LOG`"
)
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
)
"""These words name an error only in a client's exact spelling."""
_CODE = re.compile(
    r"(?:\bval=|unknown error code |how did this happen\? error code = |\berr-(?=\d+\?))(-?\d{1,3})\b"
)


def find_errors(text: str) -> list[ClientError]:
    """Returns the errors in a name, a line or a whole stack trace, in the order in which they appear."""
    text = " ".join(clean_text(text).split())
    line, whole = text.lower(), _find_stem(text)
    spellings = {name for error in ERRORS for name in error.names}
    stems = {
        stem: word
        for word in dict.fromkeys(re.findall(r"\w+", text))
        if (stem := _find_stem(word)) not in _ORDINARY or word in spellings or _PREFIX.match(word)
    } | {whole: text}
    codes = {int(match[1]): match.start() for match in _CODE.finditer(line)}
    places: dict[ClientError, int] = {}
    for error in ERRORS:
        starts = [text.find(stems[stem]) for stem in map(_find_stem, error.names) if stem in stems]
        starts += [
            match.start() for message in error.messages if (match := re.search(message, line))
        ]
        starts += [codes[code] for code in error.codes if code in codes]
        if starts:
            places[error] = min(starts)
    replaced = {name for error in places for name in error.replaces}
    return sorted(
        (error for error in places if error.names[0] not in replaced), key=places.__getitem__
    )


def _find_stem(name: str) -> str:
    """Removes case, separators and what each client adds, so that all spellings of a name are equal."""
    letters = re.sub(r"[\W_]", "", _PREFIX.sub("", name)).lower()
    return letters.removesuffix("exception").removesuffix("error")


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
    paragraphs = (
        f"{error.names[0]}{others}",
        f"What happened: {error.happened}",
        f"Your records: {error.data}",
        f"Kafka's logs: {error.log}",
        render_causes(causes) if causes else "",
        _render_steps("What to do in any case" if causes else "What to do", error.steps),
    )
    return "\n\n".join(filter(None, paragraphs))
