"""Draws the coordinator's state machine, with an arrow for each transition that the log has."""

from __future__ import annotations

import math
from collections import Counter
from typing import TYPE_CHECKING

from kafka_transaction_audit.pictures import style
from kafka_transaction_audit.pictures.label_places import place_labels
from kafka_transaction_audit.pictures.rows import CoordinatorRows, Mark, Row
from pipeline.model.grouping import group_rows
from pipeline.model.text import format_count

if TYPE_CHECKING:
    from plotly.graph_objects import Figure

Point = tuple[float, float]
_FIRST, _REMOVED, _OTHER = "first record", "removed", "unknown state"
_PLACES: dict[str, Point] = {
    "Empty": (0, 0),
    "Ongoing": (2.6, 0),
    "PrepareCommit": (5.2, 1.5),
    "CompleteCommit": (8, 1.5),
    "PrepareAbort": (5.2, -1.5),
    "CompleteAbort": (8, -1.5),
    "PrepareEpochFence": (2.6, -2.6),
    "Dead": (10, -2.6),
    _REMOVED: (10, 0),
    _FIRST: (0, 2.6),
    _OTHER: (10, 2.6),
}
_BENDS = {
    ("Empty", "Ongoing"): 0.0,
    ("Ongoing", "PrepareCommit"): 0.0,
    ("Ongoing", "PrepareAbort"): 0.0,
    ("PrepareCommit", "CompleteCommit"): 0.0,
    ("PrepareAbort", "CompleteAbort"): 0.0,
    ("CompleteCommit", "Ongoing"): 0.6,
    ("CompleteAbort", "Ongoing"): -0.6,
    ("CompleteCommit", "Empty"): -3.6,
    ("CompleteAbort", "Empty"): 3.6,
    ("Empty", _REMOVED): 1.0,
}
"""How far the usual arrows bend to their left, so that they pass the states between their ends."""
_USUAL_BEND = 0.9
_HALF_WIDTH, _HALF_HEIGHT = 0.72, 0.3
_COLOURS = {
    "PrepareCommit": style.OUTCOME_COLOURS["COMMIT"],
    "CompleteCommit": style.OUTCOME_COLOURS["COMMIT"],
    "PrepareAbort": style.OUTCOME_COLOURS["ABORT"],
    "CompleteAbort": style.OUTCOME_COLOURS["ABORT"],
    "Ongoing": style.BLUE,
}
_NOTE = "An arrow has the number of its steps, and the median time since the step before. Illegal steps are red."


def draw(rows: CoordinatorRows) -> Figure:
    """Returns the picture. The first record of an id gets an arrow only if it is illegal."""
    title = "Transaction coordinators"
    if rows.transactional_id is not None:
        title = f"The coordinator of {rows.transactional_id}"
    figure = style.make_figure(title, [_NOTE, *rows.notes], 440)
    counts = Counter(dict.fromkeys(list(_PLACES)[:6], 0))
    for row in rows.transitions:
        counts[_name_state(row["state"], _REMOVED)] += row["step_count"]
    arrows = [row for row in rows.transitions if row["previous_state"] or row["violation"]]
    for (source, target, is_illegal), own in group_rows(arrows, _name_arrow).items():
        counts[source] += 0
        _draw_arrow(figure, _trace_curve(source, target, is_illegal), own)
    for name, count in counts.items():
        _draw_state(figure, name, count)
    right = max(_PLACES[name][0] for name in counts)
    figure.update_xaxes(visible=False, range=[-1, right + 1.2])
    figure.update_yaxes(visible=False, range=[-3.3, 3.3])
    figure.update_layout(margin={"l": 10, "b": 10}, height=figure.layout.height - 94)
    return place_labels(figure)


def _name_state(state: str | None, if_none: str) -> str:
    if state is None:
        return if_none
    return state if state in _PLACES else _OTHER


def _name_arrow(row: Row) -> tuple[str, str, bool]:
    source = _name_state(row["previous_state"], _FIRST)
    return source, _name_state(row["state"], _REMOVED), row["violation"] is not None


def _trace_curve(source: str, target: str, is_illegal: bool) -> list[Point]:
    """Returns the points of an arrow, from the edge of one state to that of the other."""
    (x0, y0), (x1, y1) = _PLACES[source], _PLACES[target]
    shares = [number / 60 for number in range(61)]
    if source == target:
        height = -1.0 if is_illegal else 0.85
        angles = [2 * math.pi * share for share in shares]
        points = [(x0 - 0.3 * math.sin(a), y0 + height * (1 - math.cos(a)) / 2) for a in angles]
    else:
        bend = _BENDS.get((source, target), _USUAL_BEND) - 1.3 * is_illegal
        length = math.hypot(x1 - x0, y1 - y0)
        points = [
            (
                x0 + share * (x1 - x0) - 2 * share * (1 - share) * bend * (y1 - y0) / length,
                y0 + share * (y1 - y0) + 2 * share * (1 - share) * bend * (x1 - x0) / length,
            )
            for share in shares
        ]
    return [
        point for point in points if not any(_is_inside(point, end) for end in (source, target))
    ]


def _is_inside(point: Point, state: str) -> bool:
    x, y = _PLACES[state]
    return abs(point[0] - x) < _HALF_WIDTH and abs(point[1] - y) < _HALF_HEIGHT


def _draw_arrow(figure: Figure, points: list[Point], rows: list[Row]) -> None:
    """Only an illegal arrow has several rows, one for each kind of violation."""
    is_illegal = rows[0]["violation"] is not None
    colour = style.FAULT if is_illegal else style.INK
    count = sum(row["step_count"] for row in rows)
    style.add_trace(
        figure,
        None,
        **style.join_segments([points]),
        mode="lines+markers",
        line={"color": colour, "width": min(1.2 + 0.6 * math.log10(count), 4)},
        marker={
            "symbol": "arrow",
            "angleref": "previous",
            "size": [0] * (len(points) - 1) + [12, 0],
            "opacity": 1,
            "line_width": 0,
        },
    )
    # The middle of an illegal arrow can be where a legal one in the other direction has its words.
    x, y = points[len(points) // (5 if is_illegal else 2)]
    label = f"{count:,} × {_format_duration(rows[0]['median_ms'])}"
    if is_illegal:
        violations = ", ".join(row["violation"].replace("_", " ") for row in rows)
        style.add_ring(figure, x, y, [Mark(f"{count:,} illegal: {violations}")])
        label = ""
    slope = (points[-1][1] - points[0][1]) / (points[-1][0] - points[0][0] or 1)
    side = "bottom" if y < 0 else "top"
    if abs(slope) > 0.4:  # The words go beside a steep arrow.
        side += " left" if (slope > 0) == (y >= 0) else " right"
    else:
        side += " center"
    style.add_trace(
        figure,
        None,
        x=[x],
        y=[y],
        mode="markers+text",
        marker={"size": 7, "color": colour},
        text=[style.escape(label)],
        textposition=side,
        textfont_color=colour,
        hovertext=["<br><br>".join(map(_describe_transition, rows))],
    )


def _describe_transition(row: Row) -> str:
    example = row["example"]
    return style.format_lines(
        f"{row['previous_state'] or _FIRST} to {row['state'] or _REMOVED}: {format_count(row['step_count'], 'step')}",
        row["violation"],
        f"causes: {', '.join(row['causes'])}",
        f"median {_format_duration(row['median_ms'])}, longest {_format_duration(row['longest_ms'])}",
        f"such as {example['transactional_id']} at offset {example['offset']}, epoch {example['producer_epoch']}",
    )


def _format_duration(duration_ms: int | None) -> str:
    if duration_ms is None:
        return "unknown time"
    return f"{duration_ms:,} ms" if duration_ms < 10_000 else f"{duration_ms / 1000:,.0f} s"


def _draw_state(figure: Figure, name: str, count: int) -> None:
    x, y = _PLACES[name]
    colour = _COLOURS.get(name, style.INK)
    figure.add_shape(
        type="rect",
        x0=x - _HALF_WIDTH,
        x1=x + _HALF_WIDTH,
        y0=y - _HALF_HEIGHT,
        y1=y + _HALF_HEIGHT,
        line={"color": colour, "width": 2, "dash": "solid" if count else "dot"},
        fillcolor=style.fade(colour, 0.12),
        opacity=1,
    )
    records = "" if name == _FIRST else f"<br>{format_count(count, 'record')}"
    figure.add_annotation(x=x, y=y, text=f"<b>{name}</b>{records}", showarrow=False)
