"""Draws a timeline with a lane for each partition, transactional id or group. A red ring marks the subject."""

from collections import defaultdict
from collections.abc import Sequence
from itertools import accumulate, pairwise

from markupsafe import Markup

from pipeline.model.text import format_count
from pipeline.report.figures.svg import ALERT, INK, SOFT, Canvas, clip_name
from pipeline.report.timeline.events import Event
from pipeline.report.words import format_instant
from schemas.codes import STATE_NAMES

WIDTH = 760.0
LEFT = 150.0
RIGHT = 95.0
LANE = 42.0
_MARGIN = 12.0
_FEW_EVENTS = 30
_LEAST_GAP = 30.0
"""Between two events, if there is room. That keeps a neighbour out of the red ring."""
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
    places = spread_out([event.placed_ms for event in events])
    for number, lane in enumerate(lanes):
        y = 22 + LANE * number + LANE / 2
        canvas.line(LEFT, y, WIDTH - RIGHT, y, class_="grid")
        canvas.text(LEFT - 10, y + 4, clip_name(lane, 23), fill=INK, anchor="end")
    last_tick_x = -1e9
    day = ""
    for event, x in zip(events, places, strict=True):
        instant = format_instant(event.time_ms)
        if x - last_tick_x > 115 and not event.shift_ms:
            canvas.line(x, 18, x, height - 24, class_="grid", stroke_dasharray="2 4")
            label = instant[11:23] if instant[:10] == day else instant[5:23]
            canvas.text(x, height - 9, label or instant, anchor="middle")
            last_tick_x, day = x, instant[:10]
    points = [
        (event, x, 22 + LANE * lanes.index(event.lane) + LANE / 2)
        for event, x in zip(events, places, strict=True)
    ]
    for point in points:
        _draw_mark(canvas, *point)
    _draw_labels(canvas, points)
    return canvas.markup()


def spread_out(times_ms: Sequence[int]) -> list[float]:
    """Takes the times of the events in their order, and returns an x for each.

    Events come in bursts. So each gets a least distance from the one before it, and only the rest follows the time.
    """
    width = WIDTH - RIGHT - LEFT - 2 * _MARGIN
    pauses_ms = [max(later - earlier, 0) for earlier, later in pairwise(times_ms)]
    least = min(_LEAST_GAP, 0.85 * width / max(len(pauses_ms), 1))
    per_ms = (width - least * len(pauses_ms)) / max(sum(pauses_ms), 1)
    places = accumulate((least + pause * per_ms for pause in pauses_ms), initial=LEFT + _MARGIN)
    return [float(round(x)) for x in places]


def _draw_mark(canvas: Canvas, event: Event, x: float, y: float) -> None:
    hint = f"{format_instant(event.time_ms)}  {event.text}"
    if event.is_subject:
        canvas.circle(x, y, 9, "none", stroke=ALERT, stroke_width="2", class_="alert")
    elif event.is_cited:
        canvas.circle(x, y, 9, "none", stroke=ALERT, stroke_dasharray="3 2", class_="cited")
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


def _draw_labels(canvas: Canvas, points: Sequence[tuple[Event, float, float]]) -> None:
    """There is not room for all, so the events that prove the fault get theirs first."""
    epochs = {event.producer_epoch for event, _, _ in points} - {None}
    taken: dict[float, list[tuple[float, float]]] = defaultdict(list)
    for event, x, y in sorted(points, key=lambda point: not _is_proof(point[0])):
        # A long timeline has labels only where they matter most, because a page has up to hundreds of timelines.
        if len(points) > _FEW_EVENTS and event.kind == "data" and not _is_proof(event):
            continue
        label = _format_label(event)
        if len(epochs) > 1 and event.producer_epoch is not None:
            label += f" e{event.producer_epoch}"
        if x + 6.2 * len(label) >= canvas.width:
            continue
        end = x + 5.6 * len(label) + 12
        for line in (y - 11, y + 18):  # Above the lane, or else below it.
            if all(end <= left or right <= x for left, right in taken[line]):
                canvas.text(x - 3, line, label, fill=SOFT, font_size="9.5")
                taken[line].append((x, end))
                break


def _is_proof(event: Event) -> bool:
    is_fence = event.kind == "state" and bool(event.label)
    return event.is_subject or event.is_cited or is_fence


def _format_label(event: Event) -> str:
    if event.label:
        return event.label
    if event.kind == "state":
        return STATE_NAMES.get(event.state, "Tombstone") if event.state is not None else "Tombstone"
    return f"broker {event.broker_id}" if event.kind == "election" else str(event.offset)


def _rank_lane(event: Event) -> tuple[int, str]:
    return event.kind != "state", event.lane
