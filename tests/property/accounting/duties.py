"""What all simulated applications share: each owes one output for each event, and notes what became of it."""

import os
from abc import ABC, abstractmethod
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pyarrow as pa
from deltalake import write_deltalake

from tests.property.accounting.plans import Hardship, Style
from tests.property.accounting.topics import Entry, Event, Remover, Topic


@dataclass(eq=False)
class Duty:
    """The output that an application owes for one event.

    Attributes:
        inputs: Its rows in the source of a producer, or its records in the input topic.
        earliest_ms: The logs show that its output was not written before this time.
        outputs: The committed records or the rows that were written for it, also if they have been removed since.
        passed_ms: When the application took it for done.
        is_owed: False if it is older than the application or its topic.
        is_in_first_commit: Such a commit does not show where the group began.
        is_buffered: Its output is on its way.
        was_awaited: The previous night had its input, and its output could still come.
        was_lost: It was lost in some night so far.
        was_orphan_twin: In some night, its input was gone, and that of another event with its id was not.
        most_outputs: The highest number of outputs that it had in a night.
    """

    event: Event
    inputs: list[Entry]
    earliest_ms: int
    outputs: list[Entry] = field(default_factory=list)
    passed_ms: int | None = None
    is_owed: bool = True
    is_in_first_commit: bool = False
    is_buffered: bool = False
    was_awaited: bool = False
    was_lost: bool = False
    was_orphan_twin: bool = False
    most_outputs: int = 0

    @property
    def has_input(self) -> bool:
        return any(entry.is_present for entry in self.inputs)

    @property
    def is_waiting(self) -> bool:
        return self.is_owed and self.passed_ms is None and self.has_input

    @property
    def is_lost(self) -> bool:
        """A record that the cleaner has removed before it was read needs no output."""
        if self.outputs or self.is_buffered or self.is_waiting or not self.is_owed:
            return False
        is_replaced = all(entry.removed_by is Remover.CLEANER for entry in self.inputs)
        return self.passed_ms is not None or not is_replaced


class Application(ABC):
    """Holds no rule of the audit.

    Attributes:
        name: How the audit names it.
        hardships: Those that it meets itself.
        output: None for a table.
        loses, repeats: For how many records of its next step it makes that mistake.
        has_stalled: It has been stopped at some time.
    """

    def __init__(
        self, name: str, style: Style, hardships: frozenset[Hardship], output: Topic | None
    ) -> None:
        self.name, self.style, self.hardships, self.output = name, style, hardships, output
        self.duties: list[Duty] = []
        self.loses = self.repeats = 0
        self.is_stopped = self.has_stalled = False

    @property
    @abstractmethod
    def topics(self) -> list[Topic]:
        """All that it reads or writes."""

    @abstractmethod
    def repair(self) -> None:
        """Writes the output that is lost."""

    @abstractmethod
    def declare(self, night: int) -> dict[str, Any]:
        """Writes its files and tables, and returns its entry of the setting `applications`."""

    def spell(self, event: Event) -> Event:
        """Returns an event as its source or its output has it."""
        is_changed = Hardship.OTHER_CASE in self.hardships and event.number % 7 == 3
        return event._replace(id=event.id.upper()) if is_changed else event


def write_table(path: Path, rows: pa.Table, time_ms: int, mode: str) -> None:
    """Delta takes the time of a commit from its file."""
    write_deltalake(path, rows, mode=mode)
    os.utime(max(path.glob("_delta_log/*.json")), ns=(time_ms * 1_000_000,) * 2)
