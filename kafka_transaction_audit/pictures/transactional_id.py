"""Draws a transactional id: a lane for its coordinator and for each partition, with one step for each event."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import TYPE_CHECKING

from kafka_transaction_audit.pictures import style
from kafka_transaction_audit.pictures.event_order import OrderedEvent, order_events
from kafka_transaction_audit.pictures.label_places import place_labels
from kafka_transaction_audit.pictures.rows import Mark, Row, TransactionalIdRows
from pipeline.model.grouping import group_rows
from pipeline.report.words import name_partition
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC

if TYPE_CHECKING:
    from plotly.graph_objects import Figure

_LANE_HEIGHT = 84
_OPENING_STEPS = 18
_TICK_STEPS = 3
_NOTE = (
    "Offsets give the order within a lane, and clocks that between lanes. A client's time is only an estimate. "
    "@3 e0 is offset 3, epoch 0."
)
Placed = list[tuple[int, Row]]
"""Rows with their steps on the x axis."""


def draw(rows: TransactionalIdRows) -> Figure:
    """Returns the picture, opened at the first mark, or else at the last events."""
    events = order_events(rows)
    lanes: dict[str | None, Placed] = {None: []}
    lanes |= {name_partition(row): [] for row in sorted(rows.batches, key=_rank_lane)}
    lanes |= {name: [] for name, _ in _list_missing(rows.marks) if name not in lanes}
    deleted = [mark for mark in rows.marks if mark.is_only_in_snapshot]
    lanes |= {_get_lane(mark): [] for mark in deleted if _get_lane(mark) not in lanes}
    for x, event in enumerate(events):
        lanes[event.lane].append((x, event.row))
    title = f"Transactional id {rows.transactional_id}"
    figure = style.make_figure(title, [*rows.notes, _NOTE], _LANE_HEIGHT * len(lanes) + 90)
    _draw_transactions(figure, rows.transactions, lanes[None], len(events))
    _draw_fences(figure, rows.transactions, lanes[None])
    _draw_steps(figure, lanes[None])
    for y, (name, placed) in enumerate(lanes.items()):
        if name is not None:
            _draw_runs(figure, y, placed, len(events), rows.marks)
            _draw_batches(figure, y, placed)
    places = _draw_marks(figure, events, list(lanes), rows.marks)
    for mark in deleted:
        places[mark] = _draw_deleted(figure, events, list(lanes).index(_get_lane(mark)), mark)
    figure.update_yaxes(
        range=[len(lanes) + 0.1, -0.9],
        tickvals=list(range(len(lanes))),
        ticktext=[_name_lane(name, placed) for name, placed in lanes.items()],
        fixedrange=True,
    )
    _set_steps(figure, events, _choose_focus(events, places, rows), has_deleted=bool(deleted))
    return place_labels(figure)


def _rank_lane(batch: Row) -> tuple[bool, str, int]:
    return batch["topic"] == OFFSETS_TOPIC, batch["topic"], batch["partition"]


def _name_lane(name: str | None, placed: Placed) -> str:
    groups = {row["group_id"] for _, row in placed if row.get("group_id") is not None}
    if len(groups) == 1:
        return f"offsets of<br>{style.format_name(groups.pop(), 26)}"
    return "coordinator" if name is None else style.format_name(name, 26)


def _get_lane(mark: Mark) -> str:
    return f"{mark.topic}-{mark.partition}"


def _list_missing(marks: Sequence[Mark]) -> list[tuple[str, Mark]]:
    """Returns the marks that name a partition, but point at the decision, because the partition has no marker."""
    return [
        (_get_lane(mark), mark)
        for mark in marks
        if mark.offset_topic == TXN_TOPIC and mark.topic not in (None, TXN_TOPIC)
    ]


def _add_bars(
    figure: Figure, outcome: str | None, y: int, spans: list[tuple[float, float]]
) -> None:
    name = {"COMMIT": "committed", "ABORT": "aborted"}.get(outcome or "", "not decided")
    colour = style.fade(style.OUTCOME_COLOURS.get(outcome or "", style.INK), 0.3)
    lines = style.join_segments([(first - 0.3, y), (last + 0.3, y)] for first, last in spans)
    style.add_trace(figure, name, **lines, mode="lines", line={"color": colour, "width": 20})


def _draw_transactions(
    figure: Figure, transactions: Sequence[Row], steps: Placed, end: int
) -> None:
    for outcome, rows in group_rows(transactions, lambda row: row["outcome"]).items():
        spans: list[tuple[float, float]] = []
        for row in rows:
            last_offset = row["complete_offset"] or row["prepare_offset"] or row["offset"]
            own = [x for x, step in steps if row["offset"] <= step["offset"] <= last_offset]
            if own:
                spans.append((own[0], own[-1] if row["is_ended"] else end))
        _add_bars(figure, outcome, 0, spans)


def _draw_fences(figure: Figure, transactions: Sequence[Row], steps: Placed) -> None:
    """Under transaction version 2, only the transaction knows of its fence. The step says `client_abort`."""
    fenced = {row["prepare_offset"] for row in transactions if row["cause"] == "fence"}
    labels = {}
    for x, step in steps:
        if step["cause"] in ("fence", "timeout"):
            labels[x] = step["cause"]
        elif step["cause"] == "client_abort" and step["offset"] in fenced:
            labels[x] = "fence (inferred)"
        elif step["cause"] == "init_again":
            labels[x] = "InitProducerId"
    line = {"color": style.REMARK, "width": 1.5, "dash": "dot"}
    upright = {"type": "line", "y0": 0, "y1": 0.93, "yref": "paper", "line": line, "layer": "below"}
    figure.update_layout(shapes=[upright | {"x0": x - 0.5, "x1": x - 0.5} for x in labels])
    texts = [(x - 0.5, -0.78, label) for x, label in labels.items()]
    style.add_texts(figure, texts, textfont={"color": style.REMARK, "size": 12})


def _draw_steps(figure: Figure, steps: Placed) -> None:
    style.add_trace(
        figure,
        None,
        x=[x for x, _ in steps],
        y=[0] * len(steps),
        mode="markers",
        marker={"symbol": "square", "size": 10, "color": style.INK},
        hovertext=[_describe_step(step) for _, step in steps],
    )
    names = [
        (x, -0.15, re.sub("(?<=[a-z])(?=[A-Z])", "<br>", step["state"] or "removed"))
        for x, step in steps
    ]
    style.add_texts(figure, names, textposition="top center", textfont_size=10)
    _add_captions(figure, 0, [(x, f"e{row['producer_epoch']}") for x, row in steps if row["state"]])


def _describe_step(step: Row) -> str:
    return style.format_lines(
        f"{step['state'] or 'tombstone'} ({step['cause']})",
        f"offset {step['offset']} of {TXN_TOPIC}-{step['coordinator_partition']}",
        step["state"] and f"producer {step['producer_id']}, epoch {step['producer_epoch']}",
        style.format_time(step["time_ms"]),
        step["violation"] and f"{step['violation']}: {step['explanation']}",
    )


def _add_captions(figure: Figure, y: int, captions: Sequence[tuple[float, str]]) -> None:
    style.add_texts(figure, [(x, y + 0.25, text) for x, text in captions], textfont_size=10)


def _draw_runs(figure: Figure, y: int, placed: Placed, end: int, marks: Sequence[Mark]) -> None:
    """Draws a bar from a transaction's first batch to its marker, or a dashed line to the end if it has none."""
    places = {row["offset"]: x for x, row in placed}
    data = [(x, row) for x, row in placed if row["is_transactional"] and not row["is_control"]]
    runs = group_rows(data, lambda item: (item[1]["producer_id"], item[1]["marker_offset"]))
    spans: dict[str, list[tuple[float, float]]] = {}
    for (_, marker_offset), run in runs.items():
        first, batch = run[0]
        if marker_offset is not None:
            spans.setdefault(batch["outcome"], []).append(
                (first, places.get(marker_offset, run[-1][0]))
            )
        elif batch["outcome"] == "OPEN":
            is_fault = any(
                mark.is_fault and mark.is_at_batch(row) for mark in marks for _, row in run
            )
            _add_open_line(figure, y, first, end, style.FAULT if is_fault else style.INK)
    for outcome, of_outcome in spans.items():
        _add_bars(figure, outcome, y, of_outcome)


def _add_open_line(figure: Figure, y: int, first: float, end: int, colour: str) -> None:
    style.add_trace(
        figure,
        None,
        x=[first, end + 0.4],
        y=[y, y],
        mode="lines+text",
        line={"color": colour, "width": 2, "dash": "dash"},
        text=["", " no marker"],
        textposition="middle right",
        textfont_color=colour,
    )


def _draw_deleted(figure: Figure, events: Sequence[OrderedEvent], y: int, mark: Mark) -> float:
    """Draws an open transaction that has no batch left, and returns its x. Without a time, that is the end."""
    x = sum(mark.time_ms is None or event.placed_ms <= mark.time_ms for event in events) - 0.5
    _add_open_line(figure, y, x, len(events), style.FAULT if mark.is_fault else style.INK)
    remark = "deleted, time unknown" if mark.time_ms is None else "deleted"
    _add_captions(figure, y, [(x, f"@{mark.offset} ({remark})")])
    style.add_ring(figure, x, y, [mark])
    return x


def _draw_batches(figure: Figure, y: int, placed: Placed) -> None:
    for (name, symbol, colour), items in group_rows(
        placed, lambda item: _choose_look(item[1])
    ).items():
        style.add_trace(
            figure,
            name,
            x=[x for x, _ in items],
            y=[y] * len(items),
            mode="markers",
            marker={
                "symbol": symbol,
                "size": 12,
                "color": colour,
                "line_width": 2,
                "line_color": colour,
            },
            hovertext=[
                style.describe_batch(row, row.get("commits") and f"commits {row['commits']}")
                for _, row in items
            ],
        )
    captions = [(x, f"@{row['offset']} e{row['producer_epoch']}") for x, row in placed]
    _add_captions(
        figure,
        y,
        [(x, text.replace(" ", "<br>") if len(text) > 7 else text) for x, text in captions],
    )


def _choose_look(batch: Row) -> tuple[str, str, str]:
    """Returns the name in the legend, the symbol and the colour."""
    if batch["is_control"]:
        kind = batch["marker"]
        colour = style.OUTCOME_COLOURS.get(kind, style.INK)
        return f"{kind or 'unreadable'} marker", style.MARKER_SYMBOLS.get(kind, "square"), colour
    if batch["topic"] == OFFSETS_TOPIC:
        return "offset commit", "diamond", style.BLUE
    if style.has_client_time(batch):
        return "data (client's time)", "circle-open", style.BLUE
    return "data", "circle", style.BLUE


def _is_at(mark: Mark, event: OrderedEvent) -> bool:
    row = event.row
    if event.lane is not None:
        return mark.is_at_batch(row)
    return mark.is_at(TXN_TOPIC, row["coordinator_partition"], row["offset"], row["offset"])


def _draw_marks(
    figure: Figure, events: Sequence[OrderedEvent], lanes: list[str | None], marks: Sequence[Mark]
) -> dict[Mark, float]:
    """Returns the x of each mark that is drawn. A marker that never came gets a cross after its decision."""
    missing = {mark: name for name, mark in _list_missing(marks)}
    places: dict[Mark, tuple[float, int]] = {}
    for x, event in enumerate(events):
        for mark in marks:
            if _is_at(mark, event):
                lane = missing.get(mark, event.lane)
                places[mark] = x + 0.5 * (mark in missing), lanes.index(lane)
        if event.row.get("violation") and (x, 0) not in places.values():
            label = f"illegal step: {event.row['violation'].replace('_', ' ')}"
            places[Mark(label, TXN_TOPIC, event.row["offset"])] = x, 0
    crosses = [place for mark, place in places.items() if mark in missing]
    style.add_trace(
        figure,
        "no marker",
        x=[x for x, _ in crosses],
        y=[y for _, y in crosses],
        mode="markers",
        marker={"symbol": "x", "size": 11, "color": style.FAULT},
    )
    for (at, y), own in group_rows(places, places.__getitem__).items():
        style.add_ring(figure, at, y, own)
    return {mark: at for mark, (at, _) in places.items()}


def _choose_focus(
    events: Sequence[OrderedEvent], places: dict[Mark, float], rows: TransactionalIdRows
) -> float:
    if rows.marks and rows.marks[0] in places:
        return places[rows.marks[0]]
    if (focus_ms := rows.focus_ms) is not None:
        return min(range(len(events)), key=lambda x: abs(events[x].placed_ms - focus_ms))
    return next(iter(places.values()), len(events))


def _set_steps(
    figure: Figure, events: Sequence[OrderedEvent], focus: float, *, has_deleted: bool
) -> None:
    """The ticks show brokers' times. The opening range leaves room for the words at the end of an open transaction."""
    ticks: dict[int, str] = {}
    for x, event in enumerate(events):
        is_by_broker = event.lane is None or not style.has_client_time(event.row)
        if is_by_broker and event.row["time_ms"] and x - max(ticks, default=-99) >= _TICK_STEPS:
            ticks[x] = style.format_time(event.row["time_ms"])[11:23]
    is_open = has_deleted or any(event.row.get("outcome") == "OPEN" for event in events)
    end = len(events) + 2.5 * is_open
    # An edge lies between two events, so that it cuts none of them.
    last = min(max(int(focus + _OPENING_STEPS / 2), _OPENING_STEPS - 1), int(end)) + 0.5
    first = max(last - _OPENING_STEPS, -1)
    day = style.format_time(events[min(int(focus), len(events) - 1)].row["time_ms"])[:10]
    is_cut = first > -1 or last < len(events)
    figure.update_xaxes(
        range=[first, last],
        tickvals=list(ticks),
        ticktext=list(ticks.values()),
        showgrid=False,
        ticks="outside",
        tickcolor=style.GRID,
        title_text=f"one step for each event, around {day} (UTC)"
        + (". Drag to see more." if is_cut else ""),
    )
    figure.update_layout(dragmode="pan")
