"""What is known about one error message, and how a run's tables decide between its causes."""

from __future__ import annotations

import re
from typing import NamedTuple

from pipeline.answers.answer import Cause, Explanation, decide, weigh

REPEAT_ABORTED = (
    "If the aborted transaction processed records from Kafka, seek back to the committed offsets, unless your "
    "framework does that. Only if it did not, send all its records again."
)


class Clues(NamedTuple):
    """The evidence for the causes of an error.

    Attributes:
        text: The text that holds the error, in lower case.
        shown: The names of the causes that the logs show for the producer or offset that the text names.
        is_conclusive: The logs would also show any other cause.
    """

    text: str = ""
    shown: frozenset[str] = frozenset()
    is_conclusive: bool = False


class ClientError(NamedTuple):
    """One error that an application, a framework or a broker logs.

    Attributes:
        names: The exception's class first, then its names in the protocol and in other clients.
        messages: Patterns in lower case that identify the error in a line that holds none of its names.
        happened: What the error itself proves. It names no cause.
        data: What it means for the records.
        log: What the copied logs show of it, and what they cannot show.
        steps: What to do, whatever the cause is.
        codes: Its numbers, for clients that print no name. Those of librdkafka itself are negative.
        replaces: Errors with less exact advice, whose names or words clients print together with this one.
    """

    names: tuple[str, ...]
    messages: tuple[str, ...]
    happened: str
    data: str
    log: str
    steps: tuple[str, ...]
    causes: tuple[Cause[Clues], ...] = ()
    codes: tuple[int, ...] = ()
    replaces: tuple[str, ...] = ()

    def explain(self, clues: Clues) -> Explanation:
        """Weighs the causes of this error."""
        shown = clues.shown & {cause.name for cause in self.causes}
        return weigh("the error occurred", self.causes, clues._replace(shown=shown))


def define_traced(name: str, text: str, remedy: str = "") -> Cause[Clues]:
    """Defines a cause that leaves a trace in Kafka's logs. It is proven if the logs show it and no other."""
    return Cause(
        name,
        text,
        remedy,
        lambda clues: decide(
            proven=clues.is_conclusive and clues.shown == {name},
            refuted=clues.is_conclusive and clues.shown and name not in clues.shown,
        ),
    )


def define_unless(pattern: str, name: str, text: str, remedy: str = "") -> Cause[Clues]:
    """Defines a cause that is refuted if the text of the error matches a pattern."""
    return Cause(name, text, remedy, lambda clues: decide(refuted=re.search(pattern, clues.text)))
