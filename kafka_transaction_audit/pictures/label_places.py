"""Keeps the texts of a picture apart. The label of a ring moves to a place where it is whole and covers nothing.

A figure takes the width of its page, which is not known here. So each place is rated at several widths.
"""

from __future__ import annotations

import html
from collections.abc import Iterator
from datetime import datetime
from itertools import pairwise, product
from typing import TYPE_CHECKING, Any, NamedTuple

import numpy as np

if TYPE_CHECKING:
    from plotly.graph_objects import Figure

_WIDTHS = (650, 820, 1000, 1300)
"""Of a panel, in pixels."""
_RISES = (34, -34, 52, -52, 72, -72, 96, -96, 120, -120, 150, -150, 180, -180)
_SHIFTS = (0, -0.25, 0.25, -0.6, 0.6, -1.0, 1.0, -1.5, 1.5)
"""As shares of the label's width."""
_CHARACTER_WIDTH, _LINE_HEIGHT = 0.6, 1.3
"""As shares of the font's size."""
_CUT_COST, _LABEL_COST, _TEXT_COST, _POINT_COST, _LINE_COST, _PIXEL_COST = (
    9e3,
    3e3,
    500,
    60,
    20,
    0.1,
)


class _Box(NamedTuple):
    """A rectangle, and the cost of covering it.

    Its edges are pixels from the top left of the panel. `left` and `right` are added to `start` and `end`, which are
    shares of the panel's width.
    """

    start: float
    end: float
    left: float
    right: float
    top: float
    bottom: float
    cost: float

    def overlaps(self, other: _Box, width: float) -> Any:
        """Whether they overlap in a panel of this width. If `other` holds arrays, the result is one too."""
        return (
            (other.top < self.bottom)
            & (self.top < other.bottom)
            & (other.start * width + other.left < self.end * width + self.right)
            & (self.start * width + self.left < other.end * width + other.right)
        )


class _Panel(NamedTuple):
    """The ranges of its axes, and its height in pixels."""

    x_range: tuple[Any, Any]
    y_range: tuple[float, float]
    height: float

    def locate(self, x: float | datetime, y: float) -> tuple[float, float]:
        """Returns a point's share of the width, and its pixels from the top."""
        (left, right), (bottom, top) = self.x_range, self.y_range
        return (x - left) / (right - left), self.height * (top - y) / (top - bottom)


def place_labels(figure: Figure) -> Figure:
    """Takes a figure whose axes have their ranges, and returns it. Earlier rings get the better places."""
    layout = figure.layout
    for y_name in {note.yref for note in layout.annotations if note.arrowcolor}:
        panel = _measure_panel(figure, y_name)
        traces = [trace for trace in figure.data if trace.yaxis == y_name]
        taken = [box for trace in traces for box in _list_boxes(trace, panel)]
        notes = [note for note in layout.annotations if (note.yref or "y") == y_name]
        taken += [_measure_note(note, panel) for note in notes if not note.arrowcolor]
        for note in notes:
            if note.arrowcolor:
                taken.append(_move_label(note, panel, np.array(taken)))
    return figure


def hide_crowded_captions(figure: Figure) -> None:
    """Removes each text of a trace that would cover another. Later traces win. Hover texts keep the values."""
    kept: dict[str, list[_Box]] = {}
    for trace in reversed(figure.data):
        if "text" not in trace.mode:
            continue
        panel, boxes = _measure_panel(figure, trace.yaxis), kept.setdefault(trace.yaxis, [])
        texts = list(trace.text)
        for position, box in _list_captions(trace, panel):
            if any(box.overlaps(other, _WIDTHS[0]) for other in boxes):
                texts[position] = ""
            else:
                boxes.append(box)
        trace.text = texts


def _measure_panel(figure: Figure, y_name: str) -> _Panel:
    layout, number = figure.layout, y_name.removeprefix("y")
    x_axis, y_axis = layout[f"xaxis{number}"], layout[f"yaxis{number}"]
    height = layout.height - layout.margin.t - layout.margin.b
    return _Panel(x_axis.range, y_axis.range, height * (y_axis.domain[1] - y_axis.domain[0]))


def _measure_text(text: str, font_size: float) -> tuple[float, float]:
    """Returns about the width and the height of an escaped text."""
    lines = [html.unescape(line) for line in text.split("<br>")]
    width = max(map(len, lines)) * font_size * _CHARACTER_WIDTH
    return width, len(lines) * font_size * _LINE_HEIGHT


def _measure_note(note: Any, panel: _Panel) -> _Box:
    """Takes a text without a ring. It is centred on its point, or hangs at the panel's left edge."""
    width, height = _measure_text(note.text, 12)
    if note.xanchor == "left":
        _, top = panel.locate(panel.x_range[0], note.y)
        return _Box(0, 0, 0, width, top, top + height + 4, _LABEL_COST)
    share, y = panel.locate(note.x, note.y)
    return _Box(share, share, -width / 2, width / 2, y - height / 2, y + height / 2, _LABEL_COST)


def _list_boxes(trace: Any, panel: _Panel) -> Iterator[_Box]:
    """Yields the room that the points, lines and texts of a trace take."""
    points = [None if None in point else panel.locate(*point) for point in zip(trace.x, trace.y)]
    if "markers" in trace.mode:
        for share, y in filter(None, points):
            yield _Box(share, share, -9, 9, y - 9, y + 9, _POINT_COST)
    if "lines" in trace.mode:
        half = (trace.line.width or 2) / 2
        for first, second in pairwise(points):
            if first and second:
                corners = [(second[0], first[1])] if trace.line.shape == "hv" else []
                for (x0, y0), (x1, y1) in pairwise([first, *corners, second]):
                    top, bottom = min(y0, y1) - half, max(y0, y1) + half
                    yield _Box(min(x0, x1), max(x0, x1), -half, half, top, bottom, _LINE_COST)
    if "text" in trace.mode:
        yield from (box for _, box in _list_captions(trace, panel))


def _list_captions(trace: Any, panel: _Panel) -> Iterator[tuple[int, _Box]]:
    """Yields the position of each text in its trace, and the room that it takes."""
    level, side = (trace.textposition or "middle center").split()
    gap = 8 if "markers" in trace.mode else 0
    for position, (x, y, text) in enumerate(zip(trace.x, trace.y, trace.text)):
        if text:
            share, top = panel.locate(x, y)
            width, height = _measure_text(text, trace.textfont.size or 12)
            left = {"left": -width - gap, "center": -width / 2, "right": gap}[side]
            top += {"top": -height - gap, "middle": -height / 2, "bottom": gap}[level]
            yield position, _Box(share, share, left, left + width, top, top + height, _TEXT_COST)


def _move_label(note: Any, panel: _Panel, taken: np.ndarray) -> _Box:
    """Takes the label of a ring and the rows of all boxes so far. Moves the label, and returns its own box."""
    share, y = panel.locate(note.x, note.y)
    width, height = (size + 10 for size in _measure_text(note.text, note.font.size))
    others = _Box(*taken.T)

    def make_box(shift: float, rise: float) -> _Box:
        left, top = shift - width / 2, y - rise - height / 2
        return _Box(share, share, left, left + width, top, top + height, _LABEL_COST)

    def rate(place: tuple[float, float]) -> float:
        box = make_box(*place)
        cost = _PIXEL_COST * float(np.hypot(*place)) * len(_WIDTHS)
        for panel_width in _WIDTHS:
            left, right = share * panel_width + box.left, share * panel_width + box.right
            cost += float(np.dot(others.cost, box.overlaps(others, panel_width)))
            # The user reaches a ring outside the opening range by dragging, so no edge limits its label.
            is_cut = left < 0 or right > panel_width or box.top < 0 or box.bottom > panel.height
            cost += _CUT_COST * (is_cut and 0 <= share <= 1)
        return cost

    shift, rise = min(product((round(width * part) for part in _SHIFTS), _RISES), key=rate)
    note.update(ax=shift, ay=-rise)
    return make_box(shift, rise)
