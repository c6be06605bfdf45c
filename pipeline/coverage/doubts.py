"""What an audit could not check, as values from which the sentences of the reports are made."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from enum import StrEnum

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
    UNREAD_FILE = "unread_file"
    NEEDS_DUMP = "needs_dump"
    TOOL_TABLE = "tool_table"
    ABSENT_PARTITION = "absent_partition"
    MISSING_BROKER = "missing_broker"
    LOST_PROOF = "lost_proof"
    UNMET_REQUIREMENT = "unmet_requirement"
    UNFINISHED_AUDIT = "unfinished_audit"
    NO_DETECTOR_RAN = "no_detector_ran"
    UNSPECIFIED = "unspecified"
    """An earlier release stored only the message."""


_PLURALS = {
    DoubtKind.FETCH_FAILED: "failures of the fetch",
    DoubtKind.MISSING_PIECE: "missing parts of logs",
    DoubtKind.DAMAGE: "cases of damage",
    DoubtKind.LEFTOVER_SEGMENT: "leftover segments",
    DoubtKind.MAY_HANG: "open transactions that may hang",
    DoubtKind.NO_ANSWER: "answers that the cluster did not give",
    DoubtKind.CLOCKS_DIFFER: "topics with markers that were not judged",
    DoubtKind.MISSING_TXN_INDEX: "missing transaction indexes",
    DoubtKind.UNREAD_FILE: "problems with input files",
    DoubtKind.NEEDS_DUMP: "problems with dump texts",
    DoubtKind.ABSENT_PARTITION: "absent partitions of incomplete transactions",
}
"""The kinds of which a run can have very many."""


@dataclass(frozen=True)
class Doubt:
    """Something that the audit could not check. A run with a doubt cannot pass.

    Attributes:
        message: The sentence for people, which may name only the first partitions. No code reads it.
        partitions: The topic and number of every partition that the doubt is about. It is empty if none is known.
    """

    kind: DoubtKind
    message: str
    partitions: frozenset[tuple[str, int]] = frozenset()

    def __str__(self) -> str:
        return f"{MAY_HANG}: {self.message}" if self.kind is DoubtKind.MAY_HANG else self.message


def make_doubt(kind: DoubtKind, message: str, topic: str, partition: int) -> Doubt:
    """Returns a doubt about one partition."""
    return Doubt(kind, message, frozenset({(topic, partition)}))


def make_hang_doubt(places: Iterable[tuple[str, int, int]], ending: str) -> Doubt:
    """Returns a doubt about the open transactions at these topics, partitions and offsets. `ending` follows them."""
    in_order = sorted(places)
    names = ", ".join("{}-{}@{}".format(*place) for place in in_order[:_PLACES_NAMED])
    more = f" and {len(in_order) - _PLACES_NAMED:,} more" if len(in_order) > _PLACES_NAMED else ""
    partitions = frozenset((topic, partition) for topic, partition, _ in in_order)
    return Doubt(DoubtKind.MAY_HANG, names + more + ending, partitions)


def list_messages(doubts: Sequence[Doubt]) -> list[str]:
    """Returns the sentences of the first doubts of each kind, and for the others a line that counts them."""
    totals, seen = Counter(doubt.kind for doubt in doubts), Counter[DoubtKind]()
    lines = []
    for doubt in doubts:
        kind = doubt.kind
        seen[kind] += 1
        if kind not in _PLURALS or seen[kind] <= MAX_LISTED or totals[kind] == MAX_LISTED + 1:
            lines.append(str(doubt))
        elif seen[kind] == MAX_LISTED + 1:
            lines.append(f"{totals[kind] - MAX_LISTED:,} more {_PLURALS[kind]} are not listed")
    return lines
