"""What all pictures share: colours that suit a light and a dark theme, escaped names, hover texts and red rings."""

from __future__ import annotations

import html
import math
import sys
from collections.abc import Iterable, Sequence
from importlib.util import find_spec
from textwrap import wrap
from typing import TYPE_CHECKING, Any

from kafka_transaction_audit.pictures.rows import Mark, Row
from pipeline.model.errors import UnsupportedEnvironment
from pipeline.model.escaping import quote_words
from pipeline.model.text import format_count, sanitise
from pipeline.report.figures.svg import FONT, clip_name
from pipeline.report.words import format_instant, name_partition
from schemas.codes import INTERNAL_TOPICS

if TYPE_CHECKING:
    from plotly.graph_objects import Figure

INK = "#7d848e"
GRID = "rgba(128,136,148,0.2)"
BLUE = "#3584e4"
FAULT = "#e5383b"
REMARK = "#b8860b"
OUTCOME_COLOURS = {"COMMIT": "#26a269", "ABORT": "#e66100"}
MARKER_SYMBOLS = {"COMMIT": "triangle-up", "ABORT": "triangle-down"}
PALETTE = (BLUE, "#b05cd6", "#14a3b0", "#d6609a", "#8f9a27", "#a67c52")
"""For epochs and producers. It has none of the colours above that have a meaning."""
_NOTE_WIDTH = 140
_LEAST_SPAN = 5
_MAX_TICKS = 10
_UNWANTED_BUTTONS = ("select2d", "lasso2d", "sendChartToCloud")
"""The last would upload the picture, with the names in it."""


def require_plotly() -> None:
    """Raises `UnsupportedEnvironment` if Plotly is not installed."""
    if find_spec("plotly") is None:
        raise UnsupportedEnvironment(
            "pictures need Plotly. Install the extra `notebooks`, or run: "
            f"{quote_words(sys.executable)} -m pip install plotly"
        )


def escape(name: object) -> str:
    """Returns a text that Plotly shows as it is. It would read some HTML, TeX between dollar signs, and `%{name}`."""
    text = html.escape(sanitise(str(name)), quote=False)
    return text.replace("$", "&#36;").replace("%", "&#37;")


def format_name(name: str, length: int = 40) -> str:
    return escape(clip_name(name, length))


def fade(colour: str, opacity: float) -> str:
    """Takes `#rrggbb`, and returns that colour with an opacity."""
    red, green, blue = bytes.fromhex(colour[1:])
    return f"rgba({red},{green},{blue},{opacity})"


def format_time(time_ms: int | None) -> str:
    return "no time" if time_ms is None else format_instant(time_ms)


def format_lines(*lines: object) -> str:
    """Returns a hover text. Empty lines are left out."""
    return "<br>".join(escape(line) for line in lines if line)


def format_span(first: int, last: int | None) -> str:
    return str(first) if last in (None, first) else f"{first} to {last}"


def describe_batch(batch: Row, *more: object) -> str:
    """Returns the hover text of a batch or a marker."""
    kind = format_count(batch["record_count"] or 0, "record")
    if batch["is_control"]:
        kind = f"{batch['marker'] or 'unreadable'} marker"
    has_sequence = batch["base_sequence"] is not None and not batch["is_control"]
    return format_lines(
        f"{kind} in {name_partition(batch)}",
        f"offset {format_span(batch['offset'], batch['last_offset'])}",
        batch["producer_id"] is not None
        and f"producer {batch['producer_id']}, epoch {batch['producer_epoch']}",
        has_sequence
        and f"sequence {format_span(batch['base_sequence'], batch.get('last_sequence'))}",
        format_time(batch["time_ms"]) + (" (client's clock)" if has_client_time(batch) else ""),
        *more,
    )


def has_client_time(batch: Row) -> bool:
    """Whether its time may be wrong by any amount. Coordinators write the batches of the internal topics."""
    is_by_broker = batch["is_control"] or batch["topic"] in INTERNAL_TOPICS
    return not is_by_broker and batch["timestamp_type"] != "LogAppendTime"


def make_figure(
    title: str,
    notes: Sequence[str],
    height: int,
    panels: Sequence[str] = ("",),
    *,
    share_x: bool = False,
) -> Figure:
    """Returns a figure without a background, so that the theme of the notebook shows through.

    Args:
        title: Plain text, as are the notes below it and the titles of the panels.
        height: That of all panels together, in pixels.
    """
    from plotly.subplots import make_subplots

    lines = [line for note in notes for line in wrap(note, _NOTE_WIDTH, max_lines=3)]
    top = 66 + 16 * len(lines)
    figure = make_subplots(
        len(panels),
        shared_xaxes=share_x,
        subplot_titles=[format_name(name, 70) for name in panels],
        vertical_spacing=min(58 / height, 0.9 / len(panels)),
    )
    figure.update_annotations(x=0, xanchor="left", font_size=13)
    heading = f"<b>{format_name(title, 110)}</b>"
    heading += "".join(f'<br><span style="font-size:11px">{escape(line)}</span>' for line in lines)
    figure.update_layout(
        template="none",
        title={
            "text": heading,
            "x": 0.01,
            "y": 1,
            "yanchor": "top",
            "pad": {"t": 22},
            "font_size": 15,
        },
        font={"family": FONT, "color": INK, "size": 12},
        paper_bgcolor="rgba(0,0,0,0)",
        plot_bgcolor="rgba(0,0,0,0)",
        height=height + top + 104,
        margin={"l": 70, "r": 30, "t": top, "b": 104},
        showlegend=True,  # By default, Plotly hides a legend of one entry.
        legend={"orientation": "h", "y": 0, "yref": "container", "yanchor": "bottom", "x": 0},
        hovermode="closest",
        hoverlabel={"align": "left", "bgcolor": "#2b3038", "font_color": "#ffffff"},
        modebar={
            "bgcolor": "rgba(0,0,0,0)",
            "color": INK,
            "activecolor": BLUE,
            "remove": _UNWANTED_BUTTONS,
        },
        meta={"title": sanitise(title), "notes": list(notes)},
    )
    figure.update_xaxes(gridcolor=GRID, zeroline=False, automargin=True)
    figure.update_yaxes(gridcolor=GRID, zeroline=False, automargin=True)
    return figure


def add_trace(figure: Figure, name: str | None, panel: int = 1, /, **properties: Any) -> None:
    """Adds points or lines, unless there are none. Traces of the same name share one entry of the legend."""
    if not properties["x"]:
        return
    is_new = name is not None and all(trace.name != name for trace in figure.data)
    figure.add_scatter(
        name=name or "",
        legendgroup=name,
        showlegend=is_new,
        hoverinfo="text" if "hovertext" in properties else "skip",
        row=panel,
        col=1,
        **properties,
    )


def add_texts(
    figure: Figure, texts: Sequence[tuple[float, float, str]], panel: int = 1, **properties: Any
) -> None:
    """Takes the x, the y and the words of each text. They get no entry in the legend."""
    if texts:
        xs, ys, words = map(list, zip(*texts, strict=True))
        add_trace(figure, None, panel, x=xs, y=ys, mode="text", text=words, **properties)


def choose_marker(kind: str, size: int, other_symbol: str = "square") -> dict[str, Any]:
    """Returns the look of a COMMIT or an ABORT marker. Any other kind gets `other_symbol`."""
    symbol = MARKER_SYMBOLS.get(kind, other_symbol)
    return {"symbol": symbol, "color": OUTCOME_COLOURS.get(kind, INK), "size": size}


def join_segments(segments: Iterable[Sequence[tuple[Any, Any]]]) -> dict[str, list[Any]]:
    """Takes lists of points, and returns the `x` and `y` of one trace that draws each list as a line of its own.

    Give that trace no `text`. Plotly loses some texts of a trace with gaps whenever it draws the figure again.
    """
    points = [point for segment in segments for point in (*segment, (None, None))]
    return {"x": [x for x, _ in points], "y": [y for _, y in points]}


def add_ring(figure: Figure, x: Any, y: float, marks: Sequence[Mark], panel: int = 1) -> None:
    """Draws a ring around a point, with the labels of its marks. `place_labels` later finds room for these."""
    colour = FAULT if any(mark.is_fault for mark in marks) else REMARK
    ring = {"symbol": "circle-open", "size": 24, "color": colour, "line_width": 2.5}
    add_trace(figure, None, panel, x=[x], y=[y], mode="markers", marker=ring, cliponaxis=True)
    labels = list(dict.fromkeys(mark.label for mark in marks))[:2]
    figure.add_annotation(
        x=x,
        y=y,
        text=format_lines(*labels),
        hovertext=format_lines(*(mark.title or mark.label for mark in marks)),
        font={"color": "#ffffff", "size": 11},
        bgcolor=colour,
        borderpad=2,
        arrowcolor=colour,
        arrowhead=0,
        arrowwidth=1.5,
        standoff=12,
        ax=0,
        ay=-38,
        name=marks[0].finding_id,
        row=panel,
        col=1,
    )


def is_marked(figure: Figure, finding_id: str) -> bool:
    """Whether a picture shows the finding at which it was opened."""
    return any(note.name == finding_id for note in figure.layout.annotations)


def choose_range(values: Iterable[float], below: float = 0.06, above: float = 0.06) -> list[float]:
    """Returns the range of an axis that shows some values, with margins as shares of their span."""
    known = list(values)
    lowest, highest = min(known), max(known)
    span = max(highest - lowest, _LEAST_SPAN)
    lowest = max((lowest + highest - span) / 2, min(lowest, 0))
    return [lowest - below * span, lowest + span + above * span]


def set_whole_ticks(axis: Any, shown: Sequence[float], title: str) -> None:
    """Opens an axis of offsets or sequence numbers at a range, without ticks between whole numbers or below 0."""
    lowest, highest = shown
    # Plotly divides the range by `nticks`, and rounds that step up. So no tick fits into the margin below 0.
    tick_count = min(math.ceil((highest - lowest) / max(-lowest, 0.8)) - 1, _MAX_TICKS)
    axis.update(
        range=shown, nticks=tick_count, title_text=title, title_standoff=6, tickformat=",~f"
    )


def draw_nothing(title: str) -> Figure:
    """Returns a figure that only says why it is empty."""
    figure = make_figure(title, [], 10)
    figure.update_xaxes(visible=False)
    figure.update_yaxes(visible=False)
    return figure.update_layout(height=90, margin={"t": 50, "b": 10})
