"""Plots as SVG with presentation attributes: they look right where style sheets are stripped.

Elements are made with `xml.etree`, which escapes; nothing is pasted into markup. Classes are there for the
page's dark mode only.
"""

import math
from collections.abc import Collection, Iterable, Sequence
from datetime import UTC, datetime
from os.path import commonprefix
from xml.etree import ElementTree

from markupsafe import Markup

from pipeline.model.grouping import group_rows
from pipeline.model.text import sanitise

FONT = "system-ui, -apple-system, Segoe UI, Roboto, sans-serif"
INK = "#1f2933"
SOFT = "#52606d"
GRID = "#d9dee5"
ALERT = "#b42318"
PALETTE = ("#2563a8", "#b3541e", "#2f7d4f", "#7a4fa3", "#8a6d00", "#0f7c85", "#a33b6b", "#5b6472")
_STEPS_MS = (
    1, 5, 10, 50, 100, 500, 1_000, 2_000, 5_000, 10_000, 30_000, 60_000, 300_000, 600_000,
    1_800_000, 3_600_000, 10_800_000, 21_600_000, 43_200_000, 86_400_000, 604_800_000,
    2_592_000_000, 31_536_000_000,
)  # fmt: skip


class Canvas:
    """An SVG image, which the page scales. The label describes it for screen readers."""

    def __init__(self, width: float, height: float, label: str) -> None:
        self.width = width
        self.height = height
        self.root = ElementTree.Element(
            "svg",
            {
                "viewBox": f"0 0 {width:g} {height:g}",
                "width": f"{width:g}",
                "height": f"{height:g}",
                "role": "img",
                "aria-label": sanitise(label),
                "font-family": FONT,
                "font-size": "11",
            },
        )

    def _add(self, name: str, hint: str = "", **attributes: object) -> ElementTree.Element:
        svg_attributes = {
            key.rstrip("_").replace("_", "-"): f"{value:.6g}"
            if isinstance(value, float)
            else str(value)
            for key, value in attributes.items()
        }
        element = ElementTree.SubElement(self.root, name, svg_attributes)
        if hint:
            ElementTree.SubElement(element, "title").text = sanitise(hint)
        return element

    def rect(
        self,
        x: float,
        y: float,
        width: float,
        height: float,
        fill: str,
        hint: str = "",
        **attributes: object,
    ) -> None:
        """Draws a filled rectangle."""
        width = max(width, 0.0)
        height = max(height, 0.0)
        self._add("rect", hint, x=x, y=y, width=width, height=height, fill=fill, **attributes)

    def line(
        self, x1: float, y1: float, x2: float, y2: float, stroke: str = GRID, **attributes: object
    ) -> None:
        """Draws a straight line."""
        self._add("line", "", x1=x1, y1=y1, x2=x2, y2=y2, stroke=stroke, **attributes)

    def polyline(self, points: Iterable[tuple[float, float]], stroke: str, hint: str = "") -> None:
        """Draws a line through points."""
        joined = " ".join(f"{x:.1f},{y:.1f}" for x, y in points)
        style = {"fill": "none", "stroke": stroke, "stroke_width": "1.6"}
        self._add("polyline", hint, points=joined, **style, stroke_linejoin="round")

    def circle(
        self, x: float, y: float, radius: float, fill: str, hint: str = "", **attributes: object
    ) -> None:
        """Draws a dot."""
        self._add("circle", hint, cx=x, cy=y, r=radius, fill=fill, **attributes)

    def polygon(self, points: Sequence[tuple[float, float]], fill: str, hint: str = "") -> None:
        """Draws a filled shape."""
        joined = " ".join(f"{x:.1f},{y:.1f}" for x, y in points)
        self._add("polygon", hint, points=joined, fill=fill)

    def text(
        self,
        x: float,
        y: float,
        content: str,
        fill: str = SOFT,
        anchor: str = "start",
        **attributes: object,
    ) -> None:
        """Draws a line of text."""
        name = "ink" if fill in (INK, SOFT) else "tint"
        if anchor != "start":  # The default of SVG; a page has thousands of labels.
            attributes["text_anchor"] = anchor
        element = self._add("text", "", x=x, y=y, fill=fill, class_=name, **attributes)
        element.text = sanitise(content)

    def markup(self) -> Markup:
        """Returns the image as markup for the page."""
        return Markup(ElementTree.tostring(self.root, encoding="unicode"))


class TimeScale:
    """Times in ms along the x axis."""

    def __init__(self, first_ms: float, last_ms: float, left: float, right: float) -> None:
        span = max(last_ms - first_ms, 1.0, math.ulp(first_ms))
        self.first = first_ms
        self.last = first_ms + span
        self.left = left
        self.right = right

    def at(self, time_ms: float) -> float:
        """Returns the position of a time on the axis."""
        share = (time_ms - self.first) / (self.last - self.first)
        return self.left + min(max(share, 0.0), 1.0) * (self.right - self.left)

    def choose_ticks(self, count: int = 6) -> Sequence[tuple[float, str]]:
        """Returns round times with their labels. The day is written where it changes."""
        span = self.last - self.first
        longest = _STEPS_MS[-1] * math.ceil(span / count / _STEPS_MS[-1])
        step = next((step_ms for step_ms in _STEPS_MS if span / step_ms <= count), longest)
        ticks = []
        day = ""
        for number in range(math.ceil(self.first / step), math.floor(self.last / step) + 1):
            try:
                moment = datetime.fromtimestamp(number * step / 1000, UTC)
            except OverflowError, ValueError, OSError:
                continue
            clock = f"{moment:%H:%M:%S}" if step >= 1000 else f"{moment:%H:%M:%S.%f}"[:-3]
            clock = f"{moment:%H:%M}" if step >= 60_000 else clock
            words = f"{moment:%Y-%m-%d}" if step >= 86_400_000 else clock
            tick_day = f"{moment:%m-%d}"
            if step < 86_400_000 and tick_day != day:
                words = f"{tick_day} {clock}"
            day = tick_day
            ticks.append((number * step, words))
        return ticks[: count * 3]


class NumberScale(TimeScale):
    """Other numbers along the x axis, such as offsets. With `is_whole`, each tick is a whole number."""

    def __init__(
        self, first: float, last: float, left: float, right: float, is_whole: bool
    ) -> None:
        super().__init__(first, last, left, right)
        self._is_whole = is_whole
        if last > first:
            self.last = last

    def choose_ticks(self, count: int = 6) -> Sequence[tuple[float, str]]:
        """Returns round numbers with their labels."""
        step = _choose_step((self.last - self.first) / count, self._is_whole)
        numbers = range(math.ceil(self.first / step), math.floor(self.last / step) + 1)
        return [(number * step, f"{number * step:,.12g}") for number in numbers]


def choose_value_ticks(highest: float, count: int = 4, *, is_whole: bool = False) -> list[float]:
    """Returns round values from 0 to at least `highest`. With `is_whole`, they are whole numbers."""
    if highest <= 0:
        return [0.0, 1.0]
    step = _choose_step(highest / count, is_whole)
    return [number * step for number in range(math.ceil(highest / step) + 1)]


def _choose_step(least: float, is_whole: bool) -> float:
    least = max(least, 1) if is_whole else least
    scale = 10.0 ** math.floor(math.log10(least))
    steps = (factor * scale for factor in (1, 2, 2.5, 5, 10))
    return next(step for step in steps if step >= least and (step.is_integer() or not is_whole))


def clip_name(name: str, length: int) -> str:
    """Shortens a name by leaving out its middle, because the end holds the partition number."""
    if len(name) <= length:
        return name
    tail = (length - 1) // 2
    return f"{name[: length - 1 - tail]}…{name[-tail:]}"


def clip_apart(names: Collection[str], length: int) -> dict[str, str]:
    """Clips several names. Those that would then look alike are shown from shortly before they differ."""
    labels = {}
    for label, alike in group_rows(names, lambda name: clip_name(name, length)).items():
        start = max(len(commonprefix(alike)) - length // 4, 0)  # noqa: RUF071 - These are no paths.
        for name in alike:
            labels[name] = clip_name(f"…{name[start:]}", length) if alike[1:] else label
    return labels


def abbreviate(value: float) -> str:
    """Formats a number for an axis, such as 15k or 20M."""
    for limit, unit in ((1e9, "G"), (1e6, "M"), (1e4, "k")):
        if abs(value) >= limit:
            return f"{value / (1e3 if unit == 'k' else limit):.3g}{unit}"
    return f"{value:.4g}"
