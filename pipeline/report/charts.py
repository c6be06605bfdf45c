"""The charts of the page: lines over time, stacked bars over time, bars by name, and a map of dots."""

from collections.abc import Mapping, Sequence
from itertools import cycle, pairwise, zip_longest
from typing import NamedTuple

from markupsafe import Markup

from pipeline.model.text import plural
from pipeline.report.figures.svg import (
    ALERT,
    GRID,
    INK,
    PALETTE,
    SOFT,
    Canvas,
    NumberScale,
    TimeScale,
    abbreviate,
    choose_value_ticks,
    clip_name,
)

WIDTH = 640.0
HEIGHT = 230.0
LEFT = 52.0
RIGHT = 16.0
TOP = 28.0
BOTTOM = 46.0
LEGEND = 15.0
FAR = 4.0
"""A threshold more than this many times above the highest value is named at the edge, not drawn to scale."""
FAR_ABOVE = " (far above this chart)"
FAR_BEYOND = " (far beyond these bars)"


class Alert(NamedTuple):
    """A value that operators alert on."""

    value: float
    words: str


Series = Mapping[str, Sequence[tuple[float, float]]]


class _Frame:
    """Axes, grid, threshold and legend that charts over time share."""

    def __init__(
        self,
        label: str,
        unit: str,
        x: TimeScale,
        highest: float,
        alert: Alert | None,
        names: Sequence[str],
        *,
        colours: Sequence[str] = PALETTE,
        is_whole: bool = False,
    ) -> None:
        self._colours = colours
        self._names = _lay_out_legend(names)
        extra_rows = max((row for _, row, _ in self._names), default=0)
        self.canvas = Canvas(WIDTH, HEIGHT + LEGEND * extra_rows, label)
        self.x = x
        self._alert = alert
        self._is_far = alert is not None and alert.value > FAR * max(highest, 1e-9)
        top = max(highest, alert.value) if alert is not None and not self._is_far else highest
        self.ticks = choose_value_ticks(top, is_whole=is_whole)
        self._draw_axes(unit)

    def y(self, value: float) -> float:
        share = min(max(value / self.ticks[-1], 0.0), 1.0)
        return HEIGHT - BOTTOM - share * (HEIGHT - BOTTOM - TOP)

    def _draw_axes(self, unit: str) -> None:
        for value in self.ticks:
            self.canvas.line(LEFT, self.y(value), WIDTH - RIGHT, self.y(value), class_="grid")
            self.canvas.text(LEFT - 6, self.y(value) + 4, abbreviate(value), anchor="end")
        self.canvas.text(LEFT, TOP - 14, unit, fill=SOFT)
        label_end = -1e9
        for time_ms, words in self.x.choose_ticks():
            at = self.x.at(time_ms)
            if at - label_end > 6.4 * len(words) + 10 and at < WIDTH - 30:
                anchor = "start" if at < LEFT + 3 * len(words) else "middle"
                self.canvas.line(at, HEIGHT - BOTTOM, at, HEIGHT - BOTTOM + 4, stroke=SOFT)
                self.canvas.text(at, HEIGHT - BOTTOM + 16, words, anchor=anchor)
                label_end = at + (3.2 * len(words) if anchor == "start" else 0)

    def finish(self) -> Markup:
        """Draws the threshold and the legend, and returns the picture."""
        if self._alert is not None:
            self._draw_threshold(self._alert)
        for number, (at, row, shown) in enumerate(self._names):
            y = HEIGHT + LEGEND * row
            self.canvas.rect(at, y - 15, 9, 9, self._colours[number % len(self._colours)])
            self.canvas.text(at + 13, y - 7, shown, fill=INK)
        return self.canvas.markup()

    def _draw_threshold(self, alert: Alert) -> None:
        at = TOP - 7 if self._is_far else self.y(alert.value)
        words = alert.words + (FAR_ABOVE if self._is_far else "")
        self.canvas.line(
            LEFT, at, WIDTH - RIGHT, at, stroke=ALERT, stroke_dasharray="5 4", class_="alert"
        )
        # The label is above the plot, where it cannot cover any data.
        self.canvas.text(WIDTH - RIGHT, TOP - 14, words, fill=ALERT, anchor="end")


def _lay_out_legend(names: Sequence[str]) -> list[tuple[float, int, str]]:
    """Returns the x position, the row and the shortened text of each name."""
    entries = []
    at = LEFT
    row = 0
    for name in names:
        shown = clip_name(name, 26)
        width = 26 + 6.4 * len(shown)
        if at > LEFT and at + width > WIDTH:
            at = LEFT
            row = row + 1
        entries.append((at, row, shown))
        at += width
    return entries


def lines(
    label: str,
    unit: str,
    series: Series,
    alert: Alert | None = None,
    is_level: bool = False,
    *,
    is_over_time: bool = True,
    with_dots: bool = False,
) -> Markup | None:
    """Draws a line for each series of (time in ms, value), or returns None if there is no point.

    The label describes the picture for screen readers. With `is_level`, a value holds until the next one.
    Without `is_over_time`, the first number of a point is no time. `with_dots` marks each point.
    """
    points = [point for series_points in series.values() for point in series_points]
    if not points:
        return None
    times, values = zip(*points, strict=True)
    span = min(times), max(times), LEFT, WIDTH - RIGHT
    x = TimeScale(*span) if is_over_time else NumberScale(*span, _are_whole(times))
    frame = _Frame(label, unit, x, max(values), alert, list(series), is_whole=_are_whole(values))
    for colour, (name, series_points) in zip(cycle(PALETTE), series.items()):
        placed = [(frame.x.at(time), frame.y(value)) for time, value in series_points]
        if with_dots or len(placed) == 1:
            for place, (_, value) in zip(placed, series_points, strict=True):
                frame.canvas.circle(*place, 3, colour, hint=f"{name}: {abbreviate(value)}")
        if is_level:
            corners = [(later[0], now[1]) for now, later in pairwise(placed)]
            placed = [point for pair in zip_longest(placed, corners) for point in pair if point]
        if len(series_points) != 1:
            frame.canvas.polyline(placed, colour, hint=name)
    return frame.finish()


def _are_whole(numbers: Sequence[float]) -> bool:
    return all(float(number).is_integer() for number in numbers)


def stacked(
    label: str,
    unit: str,
    bucket_ms: float,
    starts: Sequence[float],
    series: Mapping[str, Sequence[float]],
    colours: Sequence[str] = PALETTE,
) -> Markup | None:
    """Draws a bar at each start time, with one part for each series. Returns None if there is no bar."""
    if not starts:
        return None
    totals = [sum(heights[number] for heights in series.values()) for number in range(len(starts))]
    x = TimeScale(starts[0], starts[-1] + bucket_ms, LEFT, WIDTH - RIGHT)
    frame = _Frame(label, unit, x, max(totals), None, list(series), colours=colours)
    width = max(frame.x.at(starts[0] + bucket_ms) - frame.x.at(starts[0]) - 1.5, 1.0)
    for number, start in enumerate(starts):
        base = 0.0
        left = frame.x.at(start) + 0.75
        for colour, (name, heights) in zip(cycle(colours), series.items()):
            if heights[number]:
                top = frame.y(base + heights[number])
                hint = f"{name}: {abbreviate(heights[number])}"
                frame.canvas.rect(left, top, width, frame.y(base) - top, colour, hint)
                base += heights[number]
    return frame.finish()


def ranking(
    label: str,
    rows: Sequence[tuple[str, float, str]],
    alert: Alert | None = None,
    whole: float | None = None,
) -> Markup | None:
    """Draws a horizontal bar for each (name, value, value in words), or returns None if there is no row.

    `whole` is the value of a full bar, which is drawn as a thin line. By default the highest value fills the width.
    """
    if not rows:
        return None
    row_height = 22.0
    name_width = 210.0
    canvas = Canvas(WIDTH, row_height * len(rows) + (12 if alert is None else 28), label)
    top = max(max(value for _, value, _ in rows), 1e-9) if whole is None else whole
    full_length = WIDTH - name_width - 110
    for number, (name, value, words) in enumerate(rows):
        y = 6 + number * row_height
        shown = clip_name(name, 32)
        canvas.text(name_width - 8, y + 14, shown, fill=INK, anchor="end")
        if whole is not None:
            canvas.line(name_width, y + 10, name_width + full_length, y + 10, class_="grid")
        length = full_length * value / top
        canvas.rect(
            name_width, y + 3, max(length, 1.5), row_height - 8, PALETTE[0], f"{name}: {words}"
        )
        end = length if whole is None else full_length
        canvas.text(name_width + end + 6, y + 14, words)
    if alert is not None:
        is_far = alert.value > top
        at = name_width + full_length * (1 if is_far else alert.value / top)
        bottom = row_height * len(rows) + 8
        canvas.line(at, 2, at, bottom, stroke=ALERT, stroke_dasharray="5 4", class_="alert")
        alert_label = alert.words + (FAR_BEYOND if is_far else "")
        canvas.text(at, bottom + 14, alert_label, fill=ALERT, anchor="end")
    return canvas.markup()


def dots(
    label: str, rows: Sequence[str], columns: Sequence[str], values: Mapping[tuple[int, int], float]
) -> Markup | None:
    """Draws a dot for each (row, column), larger for a higher value. Returns None if there is no value."""
    if not values:
        return None
    cell = 22.0
    name_width = 200.0
    name_height = 120.0
    canvas = Canvas(
        name_width + cell * len(columns) + 40, name_height + cell * len(rows) + 8, label
    )
    top = max(values.values())
    for number, name in enumerate(columns):
        x = name_width + cell * number + cell / 2
        canvas.line(x, name_height, x, name_height + cell * len(rows), stroke=GRID, class_="grid")
        slant = f"translate({x + 3:g} {name_height - 6:g}) rotate(-50)"
        canvas.text(0, 0, clip_name(name, 22), transform=slant)
    for number, name in enumerate(rows):
        y = name_height + cell * number + cell / 2
        canvas.line(name_width, y, name_width + cell * len(columns), y, stroke=GRID, class_="grid")
        canvas.text(name_width - 8, y + 4, clip_name(name, 30), fill=INK, anchor="end")
    for (row, column), value in values.items():
        hint = f"{rows[row]} wrote {abbreviate(value)} {plural(int(value), 'record')} to {columns[column]}"
        x = name_width + cell * (column + 0.5)
        y = name_height + cell * (row + 0.5)
        canvas.circle(x, y, 2.5 + 6.5 * (value / top) ** 0.5, PALETTE[0], hint)
    return canvas.markup()
