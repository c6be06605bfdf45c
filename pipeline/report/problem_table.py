"""Lays out the table of problems for a terminal, within a number of lines."""

import textwrap
from collections.abc import Iterable, Sequence
from itertools import zip_longest
from typing import NamedTuple

from rich.cells import cell_len, chop_cells, set_cell_size

from pipeline.model.text import sanitise
from pipeline.report.problems import ProblemRow, name_subject
from pipeline.report.screen import COLOURS, wrap_text

USUAL_LINES = 19
"""A problem that can wait gets no row after so many lines. The others always have at least this room."""
MAX_ALL_NAMED = 25
"""Up to so many pressing problems all get a row, even if the screen becomes too long."""
_MAX_CELL_LINES = 6
_MIN_PLACE_WIDTH = 12
_HEADINGS = ("PROBLEM", "SEVERITY", "WHERE", "RECORDS", "FAILS THE RUN")
_GAP = "  "


class TableLine(NamedTuple):
    text: str
    style: str = ""


class ProblemTable:
    """A full row has the cells of a problem, and below them what happened. A short row is one line."""

    def __init__(self, rows: Sequence[ProblemRow], width: int) -> None:
        self._rows = rows
        self._width = width
        widths = [max(map(cell_len, column)) for column in zip(_HEADINGS, *map(_list_cells, rows))]
        widths[3] = min(widths[3], 16)
        excess = max(sum(widths) + len(_GAP) * (len(widths) - 1) - width, 0)
        widths[2] = max(widths[2] - excess, _MIN_PLACE_WIDTH)
        self._widths = widths

    def format_heading(self) -> list[TableLine]:
        return self._format_cells(_HEADINGS, "bold")

    def format_all(self) -> list[list[TableLine]]:
        return list(map(self._format_full, self._rows))

    def format_usual(self) -> list[list[TableLine]]:
        """Returns full rows: of all pressing problems, and of the first others."""
        formatted: list[list[TableLine]] = []
        for row in self._rows:
            if not row.problem.is_pressing and sum(map(len, formatted)) >= USUAL_LINES:
                break
            formatted.append(self._format_full(row))
        return formatted

    def format_within(self, room: int) -> list[list[TableLine]]:
        """Shortens the rows of pressing problems, the last one first, before it leaves any of them out."""
        pressing = [row for row in self._rows if row.problem.is_pressing]
        if len(pressing) > MAX_ALL_NAMED:
            del pressing[max(room, USUAL_LINES) :]
        formatted = list(map(self._format_full, pressing))
        if sum(map(len, formatted)) < USUAL_LINES:
            return self.format_usual()
        for number in reversed(range(len(pressing))):
            if sum(map(len, formatted)) > max(room, USUAL_LINES):
                formatted[number] = [self._format_short(pressing[number])]
        return formatted

    def _format_full(self, row: ProblemRow) -> list[TableLine]:
        texts = wrap_text(f"{row.title} {row.consumers}", self._width - len(_GAP))
        cells = self._format_cells(_list_cells(row), COLOURS[row.problem.severity])
        return [*cells, *(TableLine(_GAP + text) for text in texts)]

    def _format_short(self, row: ProblemRow) -> TableLine:
        """The place and the damage share two columns. The offsets give way first, and then a part of the name."""
        short_id, severity, where, damage, fails = _list_cells(row)
        id_width, severity_width, where_width, records_width, fails_width = self._widths
        width = where_width + len(_GAP) + records_width
        if not row.has_effect or len(_GAP + damage) > width - _MIN_PLACE_WIDTH:
            damage = row.problem.first.label
        room = max(width - len(_GAP + damage), _MIN_PLACE_WIDTH)
        name = sanitise(name_subject(row.problem))
        fitting = (text for text in (where, name) if cell_len(text) <= room)
        place = next(fitting, _cut_middle(name, room))
        place_width = min(max(cell_len(place), where_width), room)
        middle = set_cell_size(place, place_width) + _GAP + damage
        width = max(width, cell_len(middle))
        widths = (id_width, severity_width, width, fails_width)
        return TableLine(_join((short_id, severity, middle, fails), widths), COLOURS[severity])

    def _format_cells(self, cells: Iterable[str], style: str) -> list[TableLine]:
        lines = zip_longest(*map(_wrap_cell, cells, self._widths), fillvalue="")
        return [TableLine(_join(line, self._widths), style) for line in lines]


def _list_cells(row: ProblemRow) -> tuple[str, ...]:
    problem = row.problem
    return (
        problem.first.finding_id[:12],
        problem.severity,
        sanitise(row.where),
        row.records,
        row.fails,
    )


def _join(cells: Iterable[str], widths: Iterable[int]) -> str:
    return _GAP.join(map(set_cell_size, cells, widths)).rstrip()


def _cut_middle(name: str, width: int) -> str:
    """Long names often differ only at their end, where the number of the partition is."""
    kept = (width - 3) // 2
    return f"{name[:kept]}...{name[-kept:]}"


def _wrap_cell(text: str, width: int) -> list[str]:
    """Wraps a cell by terminal columns, of which some characters take two, and cuts a very long text."""
    lines = textwrap.wrap(text, width, max_lines=_MAX_CELL_LINES)
    return [part for line in lines for part in chop_cells(line, width)]
