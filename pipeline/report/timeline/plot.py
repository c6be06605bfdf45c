"""Draws a timeline with a lane for each partition, transactional id or group. A red ring marks the subject."""

from __future__ import annotations

from collections.abc import Sequence

from markupsafe import Markup

from pipeline.model.text import format_count
from pipeline.report.figures.svg import ALERT, INK, SOFT, Canvas, TimeScale, clip_name
from pipeline.report.timeline.events import Event
from pipeline.report.words import format_instant
from schemas.codes import STATE_NAMES

WIDTH = 760.0
LEFT = 150.0
RIGHT = 95.0
LANE = 38.0
_COMMIT = "#2f7d4f"
_ABORT = "#b3541e"
_DATA = "#2563a8"
_PREPARE = "#7a4fa3"
_STATE_COLOURS = {1: _DATA, 2: _PREPARE, 3: _PREPARE, 4: _COMMIT, 5: _ABORT, 7: "#b42318"}


def plot(events: Sequence[Event], code: str) -> Markup:
    """Returns the picture of a timeline that has at least one event."""
    lanes = list(dict.fromkeys(event.lane for event in sorted(events, key=_rank_lane)))
    height = 26 + LANE * len(lanes) + 26
    title = f"Timeline of {code}, {format_count(len(events), 'event')}"
    canvas = Canvas(WIDTH, height, title)
    first = events[0].placed_ms
    last = events[-1].placed_ms
    margin = max((last - first) * 0.03, 1)
    scale = TimeScale(first - margin, last + margin, LEFT, WIDTH - RIGHT)
    for number, lane in enumerate(lanes):
        y = 22 + LANE * number + LANE / 2
        canvas.line(LEFT, y, WIDTH - RIGHT, y, class_="grid")
        canvas.text(LEFT - 10, y + 4, clip_name(lane, 23), fill=INK, anchor="end")
    last_tick_x = -1e9
    for time_ms, label in scale.choose_ticks(5):
        x = scale.at(time_ms)
        canvas.line(x, 18, x, height - 24, class_="grid", stroke_dasharray="2 4")
        if x - last_tick_x > 90:
            canvas.text(x, height - 9, label, anchor="middle")
            last_tick_x = x
    label_ends: dict[str, float] = {}
    epochs = {event.producer_epoch for event in events} - {None}
    for event in events:
        y = 22 + LANE * lanes.index(event.lane) + LANE / 2
        _draw(canvas, event, scale.at(event.placed_ms), y, label_ends, len(epochs) > 1)
    return canvas.markup()


def _draw(
    canvas: Canvas, event: Event, x: float, y: float, label_ends: dict[str, float], with_epoch: bool
) -> None:
    hint = f"{format_instant(event.time_ms)}  {event.text}"
    if event.is_subject:
        canvas.circle(x, y, 9, "none", stroke=ALERT, stroke_width="2", class_="alert")
    if event.kind == "data":
        fill = "#ffffff" if event.is_client_time else _DATA
        canvas.circle(x, y, 4, fill, hint, stroke=_DATA, stroke_width="1.6")
    elif event.kind == "commit":
        canvas.polygon([(x, y - 6), (x + 5.5, y + 4.5), (x - 5.5, y + 4.5)], _COMMIT, hint)
    elif event.kind == "abort":
        canvas.polygon([(x, y + 6), (x + 5.5, y - 4.5), (x - 5.5, y - 4.5)], _ABORT, hint)
    elif event.kind == "state":
        colour = _STATE_COLOURS.get(event.state or 0, "#5b6472")
        canvas.rect(x - 2, y - 7, 4, 14, colour, hint)
    elif event.kind == "election":
        canvas.rect(x - 4, y - 4, 8, 8, _ABORT, hint)
    else:
        canvas.polygon([(x, y - 5), (x + 5, y), (x, y + 5), (x - 5, y)], "#0f7c85", hint)
    label = _format_label(event) + (
        f" e{event.producer_epoch}" if with_epoch and event.producer_epoch is not None else ""
    )
    if label and x >= label_ends.get(event.lane, -1e9) and x + 6.2 * len(label) < canvas.width:
        canvas.text(x + (11 if event.is_subject else 6), y - 7, label, fill=SOFT, font_size="9.5")
        label_ends[event.lane] = x + 5.6 * len(label) + 12


def _format_label(event: Event) -> str:
    if event.kind == "state":
        return STATE_NAMES.get(event.state, "Tombstone") if event.state is not None else "Tombstone"
    return f"broker {event.broker_id}" if event.kind == "election" else str(event.offset)


def _rank_lane(event: Event) -> tuple[int, str]:
    return event.kind != "state", event.lane
