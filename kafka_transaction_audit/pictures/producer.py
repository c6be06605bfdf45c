"""Draws a producer: a panel for each partition, with the sequence numbers of its batches over their offsets."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from kafka_transaction_audit.pictures import style
from kafka_transaction_audit.pictures.label_places import hide_crowded_captions, place_labels
from kafka_transaction_audit.pictures.rows import Mark, ProducerRows, Row
from pipeline.model.grouping import group_rows
from pipeline.report.words import name_partition

if TYPE_CHECKING:
    from plotly.graph_objects import Figure

_PANEL_HEIGHT = 210
_NEIGHBOURS = 12
_MAX_REMARKS = 20


def draw(rows: ProducerRows) -> Figure:
    """Returns the picture. The partition of the first mark is at the top."""
    marks_by_batch = [[row for row in rows.batches if mark.is_at_batch(row)] for mark in rows.marks]
    marked = [batch for batches in marks_by_batch for batch in batches]
    irregular = [batch for batch in rows.batches if batch["is_irregular"]]
    by_partition = group_rows(rows.batches, name_partition)
    names = list(dict.fromkeys(map(name_partition, [*marked, *irregular, *rows.batches])))
    height = _PANEL_HEIGHT * len(names) + 40
    title = f"Producer {rows.producer_id}"
    if rows.transactional_id is not None:
        title += f" of transactional id {rows.transactional_id}"
    figure = style.make_figure(title, rows.notes, height, names)
    epochs = sorted({batch["producer_epoch"] for batch in rows.batches if not batch["is_control"]})
    for panel, name in enumerate(names, 1):
        batches = by_partition[name]
        focus = next((row for row in [*marked, *irregular] if row in batches), None)
        shown = _choose_opening(batches, focus)
        sequences = [number for row in shown if _is_data(row) for number in _get_sequences(row)]
        y_range = style.choose_range(sequences or [0], below=0.34, above=0.4)
        # The markers come last, so that the dots of a dense picture do not hide them.
        _draw_batches(figure, panel, batches, epochs)
        _draw_markers(figure, panel, batches, y_range)
        _draw_faults(figure, panel, batches, rows.marks)
        axes = figure.get_subplot(panel, 1)
        offsets = [row[end] for row in shown for end in ("offset", "last_offset")]
        x_title = "offset" if panel == len(names) else ""
        style.set_whole_ticks(axes.xaxis, style.choose_range(offsets, 0.1, 0.14), x_title)
        style.set_whole_ticks(axes.yaxis, y_range, "sequence")
    hide_crowded_captions(figure)
    return place_labels(figure)


def _is_data(batch: Row) -> bool:
    return not batch["is_control"]


def _get_sequences(batch: Row) -> tuple[int, int]:
    """An offset commit has no sequence number. A batch in which the numbers wrap around is drawn up to that point."""
    first = batch["base_sequence"] or 0
    return first, max(first, batch["last_sequence"] or 0)


def _choose_opening(batches: Sequence[Row], focus: Row | None) -> Sequence[Row]:
    """Returns the batches that the panel shows at first: those around the focus and its original, or else all."""
    if focus is None:
        return batches
    position = batches.index(focus)
    near = batches[max(position - _NEIGHBOURS, 0) : position + _NEIGHBOURS + 1]
    return [*near, *(row for row in batches if row["offset"] == focus["original_offset"])]


def _draw_batches(figure: Figure, panel: int, batches: Sequence[Row], epochs: list[int]) -> None:
    """Under transaction version 2, each transaction has its own epoch. So the colours may have to repeat."""
    colours = {epoch: style.PALETTE[n % len(style.PALETTE)] for n, epoch in enumerate(epochs)}
    has_captions = (
        len(batches) <= 2 * _NEIGHBOURS and len({row["producer_epoch"] for row in batches}) > 1
    )
    data = filter(_is_data, batches)
    for colour, rows in group_rows(data, lambda row: colours[row["producer_epoch"]]).items():
        first, *later = (epoch for epoch in epochs if colours[epoch] == colour)
        name = f"epoch {first}" + (f", {later[0]}, …" if later else "")
        lines = style.join_segments(
            list(zip((row["offset"], row["last_offset"]), _get_sequences(row))) for row in rows
        )
        texts = [style.describe_batch(row, _describe_fate(row)) for row in rows]
        style.add_trace(
            figure,
            name,
            panel,
            **lines,
            mode="lines+markers",
            line={"color": colour, "width": 5},
            marker={
                "color": colour,
                "size": [size for _ in rows for size in (11, 6, 0)],
                "opacity": 1,
                "line_width": 0,
            },
            hovertext=[text for text in texts for _ in range(3)],
        )
        if has_captions:
            captions = [
                (row["offset"], _get_sequences(row)[0], f"e{row['producer_epoch']}     ")
                for row in rows
            ]
            style.add_texts(figure, captions, panel, textposition="top left", textfont_size=10)


def _describe_fate(batch: Row) -> str:
    if not batch["is_transactional"]:
        return "outside a transaction"
    if batch["marker_offset"] is None:
        return "no marker follows"
    return f"{batch['outcome']} at offset {batch['marker_offset']}"


def _draw_markers(
    figure: Figure, panel: int, batches: Sequence[Row], y_range: Sequence[float]
) -> None:
    """A marker has no sequence number. It stands at the height of the batch before it, on a vertical line."""
    heights = _find_heights(batches)
    lowest = min(y_range[0], *heights.values())
    highest = max(y_range[1], *heights.values())
    markers = (row for row in batches if row["is_control"])
    for kind, rows in group_rows(markers, lambda row: row["marker"]).items():
        colour = style.OUTCOME_COLOURS.get(kind, style.INK)
        lines = style.join_segments(
            [(row["offset"], lowest), (row["offset"], highest)] for row in rows
        )
        line = {"color": style.fade(colour, 0.35), "width": 1}
        style.add_trace(figure, None, panel, **lines, mode="lines", line=line)
        style.add_trace(
            figure,
            f"{kind or 'unreadable'} marker",
            panel,
            x=[row["offset"] for row in rows],
            y=[heights[row["offset"]] for row in rows],
            mode="markers+text" if len(rows) <= 2 * _NEIGHBOURS else "markers",
            text=[f"e{row['producer_epoch']}" for row in rows],
            textposition="bottom center",
            textfont_size=10,
            marker=style.choose_marker(kind, 12),
            hovertext=list(map(style.describe_batch, rows)),
        )


def _find_heights(batches: Sequence[Row]) -> dict[int, int]:
    """Returns where each batch begins on the y axis, by its offset."""
    heights = {}
    last = next((_get_sequences(row)[0] for row in batches if _is_data(row)), 0)
    for row in batches:
        heights[row["offset"]], last = _get_sequences(row) if _is_data(row) else (last, last)
    return heights


def _draw_faults(figure: Figure, panel: int, batches: Sequence[Row], marks: Sequence[Mark]) -> None:
    """An irregular batch without a mark is only a remark, because compaction and retention cause such steps too."""
    heights = _find_heights(batches)
    remarks = [row for row in batches if row["is_irregular"]][:_MAX_REMARKS]
    for batch in batches:
        own = [mark for mark in marks if mark.is_at_batch(batch)]
        if not own and batch in remarks:
            own = [Mark(f"irregular: {batch['step'].replace('_', ' ')}", is_fault=False)]
        if not own:
            continue
        x, y = batch["offset"], heights[batch["offset"]]
        style.add_ring(figure, x, y, own, panel)
        if (original := batch["original_offset"]) in heights:
            # A batch that overlaps its original repeats it from the middle on.
            skipped = y - heights[original] if batch["step"] == "overlap" else 0
            skipped = min(max(skipped, 0), x - original - 1)
            style.add_trace(
                figure,
                "repeats",
                panel,
                x=[original + skipped, x],
                y=[heights[original] + skipped, y],
                mode="lines+markers+text",
                text=["original", ""],
                textposition="top center",
                textfont_color=style.FAULT,
                line={"color": style.FAULT, "dash": "dash", "width": 1.5},
                marker={
                    "symbol": "circle-open",
                    "size": [18, 0],
                    "color": style.FAULT,
                    "opacity": 1,
                },
            )
