"""Draws an application between its inputs and outputs. A count that may be incomplete has a dashed frame."""

from collections.abc import Sequence
from typing import NamedTuple

from markupsafe import Markup

from pipeline.model.text import format_count, sanitise
from pipeline.report.applications.view import ApplicationView, Flow, format_total
from pipeline.report.figures.svg import INK, PALETTE, SOFT, Canvas, clip_name

MAX_TOPICS = 6
"""How many boxes one side has. The last one sums up the remaining topics."""
_WIDTH = 270.0
_HEIGHT = 58.0
_GAP = 8.0
_CENTRE_WIDTH = 230.0
_ARROW = 56.0
_STEP = _HEIGHT + _GAP
_CHARACTER_WIDTH = 7.4
_BLUE, _ORANGE = PALETTE[:2]
Point = tuple[float, float]


class Box(NamedTuple):
    """A topic or several, with their records."""

    name: str
    records: str
    details: str
    is_certain: bool


def list_boxes(flows: Sequence[Flow], missing_text: str, limit: int = MAX_TOPICS) -> list[Box]:
    """Returns at least one box and at most `limit` for one side of an application."""
    if not flows:
        return [Box("", missing_text, "", is_certain=False)]
    shown = flows if len(flows) <= limit else flows[: limit - 1]
    boxes = [
        Box(flow.topic, flow.format_records(), flow.format_details(), flow.is_certain)
        for flow in shown
    ]
    if rest := flows[len(shown) :]:
        name = format_count(len(rest), "more topic")
        is_certain = all(f.is_certain for f in rest)
        boxes.append(Box(name, format_total(rest), "see silver.group_topic", is_certain))
    return boxes


def draw_wide(view: ApplicationView) -> Markup:
    """Draws from left to right."""
    inputs, outputs = _list_sides(view)
    height = max(len(inputs), len(outputs)) * _STEP - _GAP + 2
    centre_x = 1 + _WIDTH + _ARROW
    output_x = centre_x + _CENTRE_WIDTH + _ARROW
    middle = height / 2
    canvas = Canvas(output_x + _WIDTH + 1, height, _describe(view))
    for boxes, x in ((inputs, 1.0), (outputs, output_x)):
        for number, box in enumerate(boxes):
            y = middle + (number - (len(boxes) - 1) / 2) * _STEP
            _draw_box(canvas, box, x, y - _HEIGHT / 2)
            start, end = (
                ((x + _WIDTH, y), (centre_x, middle))
                if boxes is inputs
                else ((x - _ARROW, middle), (x, y))
            )
            bend = start[0] + _ARROW / 2 - 4
            _draw_arrow(canvas, [start, (bend, start[1]), (bend, end[1]), end])
    _draw_application(canvas, view, centre_x, middle - _HEIGHT / 2, _CENTRE_WIDTH)
    return canvas.markup()


def draw_narrow(view: ApplicationView) -> Markup:
    """Draws from top to bottom, for a phone."""
    inputs, outputs = _list_sides(view)
    indent = 34.0
    trunk = 12.0
    centre_y = 1 + len(inputs) * _STEP + _GAP
    output_y = centre_y + _STEP + _GAP
    canvas = Canvas(indent + _WIDTH + 1, output_y + len(outputs) * _STEP, _describe(view))
    for boxes, top in ((inputs, 1.0), (outputs, output_y)):
        for number, box in enumerate(boxes):
            y = top + number * _STEP
            _draw_box(canvas, box, indent, y)
            branch = [(indent, y + _HEIGHT / 2), (trunk, y + _HEIGHT / 2)]
            if boxes is inputs:
                _draw_arrow(canvas, [*branch, (trunk, centre_y)])
            else:
                _draw_arrow(canvas, [(trunk, centre_y + _HEIGHT), *reversed(branch)])
    _draw_application(canvas, view, 1.0, centre_y, indent + _WIDTH - 1)
    return canvas.markup()


def _list_sides(view: ApplicationView) -> tuple[list[Box], list[Box]]:
    return list_boxes(view.inputs, "input unknown"), list_boxes(
        view.outputs, view.missing_output_text
    )


def _describe(view: ApplicationView) -> str:
    return f"Inputs and outputs of {view.group_id}. {view.describe_flow()}"


def _draw_box(canvas: Canvas, box: Box, x: float, y: float) -> None:
    frame = {"stroke": SOFT} if box.is_certain else {"stroke": _ORANGE, "stroke_dasharray": "5 3"}
    canvas.rect(x, y, _WIDTH, _HEIGHT, "transparent", box.name, rx=6, **frame)
    canvas.text(x + 10, y + 17, _clip(box.name, _WIDTH), INK, font_size=12)
    ink = INK if box.is_certain else _ORANGE
    canvas.text(x + 10, y + 34, box.records, ink, font_size=13, font_weight=600)
    canvas.text(x + 10, y + 50, box.details)


def _draw_application(
    canvas: Canvas, view: ApplicationView, x: float, y: float, width: float
) -> None:
    style = {"stroke": _BLUE, "stroke_width": 2, "fill_opacity": 0.1}
    canvas.rect(x, y, width, _HEIGHT, _BLUE, view.group_id, rx=14, **style)
    lines = [view.describe_commits()]
    if view.stores:
        lines.append(format_count(len(view.stores), "store"))
    centre = x + width / 2
    top = y + 33 - 7 * len(lines)
    name = _clip(view.group_id, width - 20)
    canvas.text(centre, top, name, INK, "middle", font_size=13, font_weight=600)
    for number, line in enumerate(lines, 1):
        canvas.text(centre, top + 15 * number, line, SOFT, "middle")


def _draw_arrow(canvas: Canvas, points: Sequence[Point]) -> None:
    """The last stretch leads to the right or downwards."""
    (before_x, _), (x, y) = points[-2:]
    corners = [(x - 8, y - 4), (x - 8, y + 4)] if before_x < x else [(x - 4, y - 8), (x + 4, y - 8)]
    canvas.polyline(points, _BLUE)
    canvas.polygon([(x, y), *corners], _BLUE)


def _clip(name: str, width: float) -> str:
    return clip_name(sanitise(name), int((width - 20) / _CHARACTER_WIDTH))
