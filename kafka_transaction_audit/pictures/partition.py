"""Draws a partition: its end and its last stable offset over time. The area between them shows who held it back."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from datetime import datetime, timedelta
from typing import TYPE_CHECKING

from kafka_transaction_audit.pictures import style
from kafka_transaction_audit.pictures.label_places import place_labels
from kafka_transaction_audit.pictures.rows import Mark, PartitionRows, Row
from pipeline.model.grouping import group_rows

if TYPE_CHECKING:
    from plotly.graph_objects import Figure

_NEIGHBOURS = 12
_NOTE = (
    "Consumers with read_committed can read only below the last stable offset. "
    "A client's time is kept before the next marker."
)


def draw(rows: PartitionRows) -> Figure:
    """Returns the picture. It opens around the first mark, and up to the end if that still blocks consumers."""
    batches = rows.batches
    log = rows.topic, rows.partition
    marks = [
        mark for mark in rows.marks if mark.is_in_partition and (mark.topic, mark.partition) == log
    ]
    title = f"Partition {rows.topic}-{rows.partition}"
    known_ms = [row["placed_ms"] for row in batches if row["placed_ms"] is not None]
    if not known_ms:
        return style.draw_nothing(f"{title} has no batch with a time")
    notes = [*rows.notes, *_describe_absence(batches, marks), *_describe_lag(batches[-1]), _NOTE]
    figure = style.make_figure(title, notes, 360)
    times_ms = [row["placed_ms"] or known_ms[0] for row in batches]
    first, last = _choose_opening(batches, marks)
    margin_ms = max((times_ms[last] - times_ms[first]) * 0.12, 2)
    times = [_to_time(time_ms) for time_ms in (*times_ms, times_ms[-1] + margin_ms)]
    _draw_holders(figure, rows, times)
    levels = [*batches, batches[-1]]
    for name, offsets, colour, width in (
        ("last stable offset", [row["last_stable_offset"] for row in levels], style.REMARK, 3.5),
        ("end of the log", [row["last_offset"] + 1 for row in levels], style.INK, 1.5),
    ):
        line = {"shape": "hv", "color": colour, "width": width}
        style.add_trace(figure, name, x=times, y=offsets, mode="lines", line=line)
    _draw_batches(figure, batches, times)
    for offset, own in group_rows(marks, _get_offset).items():
        style.add_ring(figure, times[_find_position(batches, offset)], offset, own)
    shown = [_to_time(times_ms[first] - margin_ms), _to_time(times_ms[last] + margin_ms)]
    figure.update_xaxes(range=shown, title_text="time (UTC)", type="date")
    offsets = [batches[first]["last_stable_offset"], batches[last]["last_offset"] + 1]
    offsets += [batches[first]["offset"], *map(_get_offset, marks[:1])]
    style.set_whole_ticks(
        figure.layout.yaxis, style.choose_range(offsets, below=0.15, above=0.15), "offset"
    )
    return place_labels(figure)


def draw_place(mark: Mark) -> Figure:
    """Takes a mark in a partition that has no batch to draw, as after retention, and shows only its offset."""
    notes = [mark.title, "The logs have no batch of this partition that can be drawn."]
    figure = style.make_figure(f"Partition {mark.topic}-{mark.partition}", notes, 160)
    style.add_ring(figure, 0, _get_offset(mark), [mark])
    figure.update_xaxes(visible=False, range=[-1, 1])
    shown = style.choose_range([_get_offset(mark)], below=0.3, above=0.3)
    style.set_whole_ticks(figure.layout.yaxis, shown, "offset")
    return place_labels(figure)


def _to_time(time_ms: float) -> datetime:
    """Plotly ignores time zones, so the result is in UTC without one."""
    return datetime(1970, 1, 1) + timedelta(milliseconds=time_ms)


def _get_offset(mark: Mark) -> int:
    return mark.offset or 0


def _find_position(batches: Sequence[Row], offset: int) -> int:
    """Returns the position of the batch with an offset. If there is none, it is the next batch, or else the last."""
    later = (number for number, batch in enumerate(batches) if batch["last_offset"] >= offset)
    return next(later, len(batches) - 1)


def _describe_absence(batches: Sequence[Row], marks: Sequence[Mark]) -> list[str]:
    """Returns a note if the picture opens at an offset that is deleted, unreadable or not written yet."""
    return [
        f"The picture has no batch with offset {mark.offset:,}. Its ring stands at the time of a neighbouring batch."
        for mark in marks[:1]
        if not any(map(mark.is_at_batch, batches))
    ]


def _choose_opening(batches: Sequence[Row], marks: Sequence[Mark]) -> tuple[int, int]:
    """Returns the positions of the first and the last batch that are shown at first."""
    last = len(batches) - 1
    if not marks:
        return 0, last
    position = _find_position(batches, _get_offset(marks[0]))
    is_held = batches[-1]["last_stable_offset"] <= batches[position]["offset"]
    return max(position - _NEIGHBOURS, 0), last if is_held else min(position + _NEIGHBOURS, last)


def _draw_holders(figure: Figure, rows: PartitionRows, times: Sequence[datetime]) -> None:
    """Only the producers that held it back for the most batches get their own colour."""
    holders = Counter(row["holder"] for row in rows.batches if row["holder"] is not None)
    if rows.batches[-1]["holder"] is not None:
        holders[rows.batches[-1]["holder"]] += len(rows.batches)
    colours = {holder: colour for (holder, _), colour in zip(holders.most_common(), style.PALETTE)}
    areas: dict[int | None, list[list[tuple[datetime, int]]]] = {}
    for batch, start, end in zip(rows.batches, times, times[1:]):
        if batch["holder"] is not None:
            low, high = batch["last_stable_offset"], batch["last_offset"] + 1
            corners = [(start, low), (start, high), (end, high), (end, low), (start, low)]
            areas.setdefault(batch["holder"] if batch["holder"] in colours else None, []).append(
                corners
            )
    for holder, boxes in areas.items():
        name, colour = "other producers", style.INK
        if holder is not None:
            name, colour = rows.owners.get(holder, f"producer {holder}"), colours[holder]
        style.add_trace(
            figure,
            f"held by {style.format_name(name)}",
            **style.join_segments(boxes),
            mode="none",
            fill="toself",
            fillcolor=style.fade(colour, 0.3),
        )


def _draw_batches(figure: Figure, batches: Sequence[Row], times: Sequence[datetime]) -> None:
    for kind, items in group_rows(zip(times, batches), lambda item: item[1]["marker"]).items():
        style.add_trace(
            figure,
            f"{kind} marker" if kind else "batch",
            x=[time for time, _ in items],
            y=[row["offset"] for _, row in items],
            mode="markers",
            marker=style.choose_marker(kind, 10 if kind else 7, "circle"),
            hovertext=[
                style.describe_batch(
                    row,
                    f"last stable offset {row['last_stable_offset']}",
                    row["holder"] is not None and f"held by producer {row['holder']}",
                )
                for _, row in items
            ],
        )


def _describe_lag(last: Row) -> list[str]:
    """Takes the last batch, and returns a note if a transaction still holds back the last stable offset."""
    if last["holder"] is None:
        return []
    stable_offset, end_offset = last["last_stable_offset"], last["last_offset"] + 1
    return [f"The last stable offset stays at {stable_offset:,}. The log ends at {end_offset:,}."]
