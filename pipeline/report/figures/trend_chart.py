"""The chart of the trend: a bar of findings and a mark for the verdict of each run.

The bars are evenly spaced in the order of the runs, because two runs may reach the same time, and a run may have none.
"""

import math
from collections.abc import Sequence

from markupsafe import Markup

from pipeline.model.text import format_utc
from pipeline.model.verdict import Verdict
from pipeline.report.figures.svg import ALERT, PALETTE, SOFT, Canvas, abbreviate, choose_value_ticks
from pipeline.report.trend import TrendRun

MAX_BARS = 90
WIDTH = 640.0
HEIGHT = 190.0
LEFT = 52.0
RIGHT = 600.0
TOP = 28.0
BASE = 146.0
MIN_PART = 2.0
"""The least height of a part of a bar, so that one critical finding shows beside thousands of minor ones."""
_COLOURS = {"critical": ALERT, "major": PALETTE[1], "minor": PALETTE[0]}
_AMBER = "#e0a020"
_LABEL_WIDTH = 80.0


def draw_trend(runs: Sequence[TrendRun]) -> Markup:
    """Draws the newest `MAX_BARS` of the runs, which are given oldest first."""
    runs = runs[-MAX_BARS:]
    canvas = Canvas(
        WIDTH, HEIGHT, "Findings and verdict of each run. The table below has the numbers."
    )
    highest = max(sum(run.counts[severity] for severity in _COLOURS) for run in runs)
    ticks = [tick for tick in choose_value_ticks(max(highest, 4)) if tick == int(tick)]
    scale = (BASE - TOP) / max(ticks[-1], highest)
    canvas.text(LEFT, TOP - 14, "new and open findings, without info")
    canvas.text(LEFT - 6, BASE + 16, "verdict", anchor="end")
    for tick in ticks:
        y = BASE - tick * scale
        canvas.line(LEFT, y, RIGHT, y, class_="grid")
        canvas.text(LEFT - 6, y + 4, abbreviate(tick), anchor="end")
        canvas.text(RIGHT + 6, y + 4, abbreviate(tick))  # A narrow screen shows the right end.
    step = (RIGHT - LEFT) / len(runs)
    runs_per_label = math.ceil(_LABEL_WIDTH / step)
    for number, run in enumerate(runs):
        x = LEFT + step * (number + 0.5)
        day = "no time" if run.as_of_ms is None else format_utc(run.as_of_ms).partition(" ")[0]
        hint = (
            f"{run.run_id} ({day}): {run.verdict}{'' if run.is_comparable else ', not comparable'}"
        )
        _draw_bar(canvas, run, x, min(step * 0.8, 36.0), scale, hint)
        _draw_verdict(canvas, run, x, min(step * 0.42, 4.5), hint)
        if (len(runs) - 1 - number) % runs_per_label == 0:
            canvas.line(x, BASE + 20, x, BASE + 24, stroke=SOFT)
            canvas.text(x, BASE + 36, day, anchor="middle")
    return canvas.markup()


def _draw_bar(
    canvas: Canvas, run: TrendRun, x: float, width: float, scale: float, hint: str
) -> None:
    """A run that did not judge everything gets a shaded column, so that its low bar does not look clean."""
    left = x - width / 2
    top = BASE
    if run.verdict is Verdict.UNKNOWN or not run.is_comparable:
        shade = _AMBER if run.verdict is Verdict.UNKNOWN else PALETTE[-1]
        canvas.rect(left, TOP, width, BASE - TOP, shade, hint, opacity=0.3, class_="shade")
    for severity, colour in _COLOURS.items():
        if count := run.counts[severity]:
            height = max(count * scale, MIN_PART)
            top -= height
            words = f"{hint}, {count:,} {severity}"
            opacity = 1 if run.is_comparable else 0.45
            canvas.rect(left, top, width, height, colour, words, opacity=opacity, class_=severity)


def _draw_verdict(canvas: Canvas, run: TrendRun, x: float, radius: float, hint: str) -> None:
    """Each verdict has its own shape. A run that passed but is not comparable gets a hollow dot, not a green one."""
    y = BASE + 12
    if run.verdict is Verdict.FAILED:
        canvas.rect(x - radius, y - radius, 2 * radius, 2 * radius, ALERT, hint, class_="critical")
    elif run.verdict is Verdict.UNKNOWN:
        corners = [(x, y - radius), (x + radius, y + radius), (x - radius, y + radius)]
        canvas.polygon(corners, _AMBER, hint)
    elif not run.is_comparable:
        canvas.circle(x, y, radius - 0.5, "#ffffff", hint, stroke=SOFT)
    else:
        canvas.circle(x, y, radius, PALETTE[2], hint)
