"""Prints hanging transactions on a terminal: a table with one line for each, and then their steps, each only once."""

from collections import defaultdict
from collections.abc import Sequence
from dataclasses import replace
from typing import NamedTuple

from rich.console import Console

from pipeline.detect import hanging_transaction
from pipeline.detect.hangs.advice import Hang
from pipeline.detect.hangs.early_end import EarlyEnd
from pipeline.gold.certainty.advice import fit_steps
from pipeline.gold.findings import complete_finding
from pipeline.gold.registry.detectors import get_class
from pipeline.model.advice import Step, are_plain, fill_command, number_steps
from pipeline.model.grouping import group_rows
from pipeline.model.text import format_count, sanitise
from pipeline.replay.markers.outcome import RecordOutcome
from pipeline.report.screen import COLOURS, print_line, print_step, print_whole
from pipeline.report.words import join_some
from pipeline.wire.sidecars.visit_file import OpenTransaction

_OUTCOMES = {
    RecordOutcome.COMMITTED: "committed",
    RecordOutcome.UNKNOWN: "not known",
    RecordOutcome.NOT_COMMITTED: "not committed",
    None: "not decided",
}
"""The words for what became of the records, in the order in which their advice is printed."""
HEADLINES = {
    RecordOutcome.COMMITTED: "the records were committed",
    RecordOutcome.UNKNOWN: "it is not known whether the records were committed",
    RecordOutcome.NOT_COMMITTED: "the records were not committed",
    None: "the outcome is not decided yet",
}
EXCEPT_FOR = "Except for {places}: "
ONLY_FOR = "For {places}: "
CHECK_QUOTING = "(check the quoting of the names) {command}"
_HEADINGS = ("PARTITION@OFFSET", "RECORDS", "PRODUCER", "TRANSACTIONAL ID")


class HangRow(NamedTuple):
    """`groups` are the consumer groups whose offsets hang."""

    txn: OpenTransaction
    outcome: RecordOutcome | None
    groups: Sequence[str]

    def list_cells(self) -> list[str]:
        txn = self.txn
        owner = txn.owner.transactional_id if txn.owner else "(none)"
        if self.groups:
            owner += f", offsets of group {join_some(self.groups)}"
        place = f"{txn.topic}-{txn.partition}@{txn.first_offset}"
        return [sanitise(place), _OUTCOMES[self.outcome], str(txn.producer_id), sanitise(owner)]


def print_hang_table(target: Console, rows: Sequence[HangRow]) -> None:
    if not rows:
        return
    lines = [_HEADINGS, *(row.list_cells() for row in rows)]
    widths = [max(map(len, column)) for column in zip(*lines, strict=True)]
    for number, cells in enumerate(lines):
        text = "  ".join(map(str.ljust, cells, widths)).rstrip()
        label, style = ("Blocked", COLOURS["blocked"]) if number else ("", "dim")
        print_whole(target, f"{label:9} {text}", style)


def print_remedies(
    target: Console, hangs: Sequence[Hang], address: tuple[str, str | None] | None
) -> None:
    """Prints one section for all hangs that get the same kind of advice."""
    sections = group_rows(hangs, _classify)
    for _, section in sorted(sections.items(), key=lambda item: item[0]):
        places = list(map(_name_place, section))
        subject = (
            places[0] if len(places) == 1 else format_count(len(places), "hanging transaction")
        )
        target.print()
        print_line(target, f"{subject}: {HEADLINES[section[0].outlook.txn.outcome]}", "bold")
        if 1 < len(section) < len(hangs):
            print_line(target, ", ".join(places), prefix="  ")
        _print_steps(target, section, address)
    if hangs:
        target.print()


def print_early_end(target: Console, end: EarlyEnd, address: tuple[str, str | None] | None) -> None:
    target.print()
    print_line(target, "If the consumers cannot wait for the deadline:", "bold")
    for step in number_steps(end.list_steps()):
        print_step(target, step._replace(command=None), "  ")
        if step.command:
            command = fill_command(step.command, *address) if address else step.command
            indent = "  " + " " * len(step.mark)
            _print_command(target, command, indent, is_plain=are_plain(end.transactional_id))
    target.print()


def _print_command(target: Console, command: str, indent: str, *, is_plain: bool) -> None:
    if is_plain:
        print_step(target, Step("", command), indent)
    else:  # A shell or a reader could misread a name, so this is not offered as a line to copy.
        print_line(target, CHECK_QUOTING.format(command=command), prefix=indent)


def _name_place(hang: Hang) -> str:
    return f"{hang.outlook.txn.name}@{hang.outlook.txn.first_offset}"


def _name_scope(places: Sequence[str], all_places: Sequence[str]) -> str:
    """Returns the words before an instruction that applies to only some hangs of a section."""
    others = [place for place in all_places if place not in places]
    if len(others) < len(places):
        return EXCEPT_FOR.format(places=", ".join(others)) if others else ""
    return ONLY_FOR.format(places=", ".join(places))


def _classify(hang: Hang) -> tuple[int, bool, bool, bool, bool]:
    """Hangs share a section only if they have the same choices, so that no step of another hang can be misapplied."""
    txn = hang.outlook.txn
    outcome = txn.outcome
    is_same_for_all = outcome is RecordOutcome.NOT_COMMITTED
    return (
        list(_OUTCOMES).index(outcome),
        hang.is_offsets,
        hang.is_stuck,
        not is_same_for_all and not txn.can_commit,
        bool(txn.basis and txn.basis.points_to_commit),
    )


def _list_steps(hang: Hang) -> tuple[Step, ...]:
    """Returns the steps that the finding about a hang has too. These still have their stages and cases."""
    finding = complete_finding(hanging_transaction.CODE, hanging_transaction.describe_hanging(hang))
    return fit_steps(hang.list_steps(), finding, get_class(finding))


def _print_steps(
    target: Console, hangs: Sequence[Hang], address: tuple[str, str | None] | None
) -> None:
    commands: dict[Step, dict[str, bool]] = defaultdict(dict)
    places: dict[Step, list[str]] = defaultdict(list)
    for hang in hangs:
        txn = hang.outlook.txn
        for step in _list_steps(replace(hang, is_one_of_many=len(hangs) > 1)):
            words = step._replace(command=None, write_text=None)
            places[words].append(_name_place(hang))
            if command := step.command:
                command = fill_command(command, *address) if address else command
                commands[words][command] = are_plain(txn.topic, txn.transactional_id)
    merged = sorted(places, key=lambda step: step.stage)
    for words, step in zip(merged, number_steps(merged), strict=True):
        indent = "  " + " " * len(step.mark)
        # Commands name their hang themselves, unless several hangs share one.
        is_clear = len(commands[words]) == len(places[words]) > 1
        scope = "" if is_clear else _name_scope(places[words], list(map(_name_place, hangs)))
        print_step(target, Step(scope + step.text, number=step.number), "  ")
        for command, is_plain in commands[words].items():
            _print_command(target, command, indent, is_plain=is_plain)
        if step.cases:
            print_line(target, " ".join(step.cases), prefix=indent)
