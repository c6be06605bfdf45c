"""Draws a group: a panel for each partition that it reads, with its commits in the order of `__consumer_offsets`."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from kafka_transaction_audit.pictures import style
from kafka_transaction_audit.pictures.label_places import hide_crowded_captions, place_labels
from kafka_transaction_audit.pictures.rows import IN_FORCE, GroupRows, Mark, Row
from pipeline.model.grouping import group_rows
from pipeline.model.text import format_count
from pipeline.report.words import name_partition
from schemas.codes import OFFSETS_TOPIC

if TYPE_CHECKING:
    from plotly.graph_objects import Figure

_PANEL_HEIGHT = 220
_NEIGHBOURS = 4
_MAX_REMARKS = 20
_LOOKS = {
    IN_FORCE: ("commit that took effect", "diamond", style.BLUE),
    "pending": ("pending commit", "diamond-open", style.BLUE),
    "aborted": ("aborted commit", "x", style.OUTCOME_COLOURS["ABORT"]),
}
_MARKERS = {IN_FORCE: "COMMIT", "aborted": "ABORT"}
_MAX_CAPTIONS = 20
_OTHER_LOOK = ("other commit", "diamond-open", style.INK)


def draw(rows: GroupRows) -> Figure:
    """Returns the picture, opened at the first mark or irregular commit. Without any, it shows all commits."""
    commits = [row for row in rows.commits if row["committed_offset"] is not None]
    if not commits:
        return style.draw_nothing(f"The log has only deleted offsets of group {rows.group_id}")
    rings = _find_rings(rows.commits, rows.marks)
    by_partition = group_rows(rows.commits, name_partition)
    names = _order_panels(rows.marks, rings, commits)
    height = _PANEL_HEIGHT * len(names) + 60
    figure = style.make_figure(f"Group {rows.group_id}", rows.notes, height, names, share_x=True)
    focus = next((commit for commit, _ in rings if name_partition(commit) == names[0]), None)
    x_range = _choose_opening(rows, by_partition[names[0]], focus)
    end = max(map(_get_effect_offset, [*rows.commits, *rows.rebalances])) + 1
    for panel, name in enumerate(names, 1):
        own = [row for row in by_partition[name] if row["committed_offset"] is not None]
        shown = [row for row in own if x_range[0] <= row["offset"] <= x_range[1]] or own
        y_range = style.choose_range((row["committed_offset"] for row in shown), 0.25, 0.5)
        _draw_windows(figure, panel, own, y_range)
        _draw_ranges(figure, panel, name, rows.marks)
        _draw_rebalances(figure, panel, rows.rebalances, y_range)
        _draw_level(figure, panel, by_partition[name], end)
        _draw_markers(figure, panel, own)
        _draw_commits(figure, panel, own, end, has_captions=len(shown) <= _MAX_CAPTIONS)
        style.set_whole_ticks(figure.get_subplot(panel, 1).yaxis, y_range, "committed offset")
        figure.update_xaxes(range=x_range, row=panel)
    for commit, marks in rings:
        panel = names.index(name_partition(commit)) + 1
        style.add_ring(figure, commit["offset"], _get_height(commit), marks, panel)
    x_title = f"offset in {OFFSETS_TOPIC}-{commits[0]['offsets_partition']}"
    style.set_whole_ticks(figure.get_subplot(len(names), 1).xaxis, x_range, x_title)
    hide_crowded_captions(figure)
    return place_labels(figure)


def _order_panels(
    marks: Sequence[Mark], rings: Sequence[tuple[Row, list[Mark]]], commits: Sequence[Row]
) -> list[str]:
    """Even if no commit has the first mark, its records come before the irregular commits of other partitions."""
    names = dict.fromkeys(map(name_partition, [*(commit for commit, _ in rings), *commits]))
    ringed_ids = {mark.finding_id for _, own in rings for mark in own}
    if not marks or marks[0].finding_id in ringed_ids:
        return list(names)
    affected = {f"{span.topic}-{span.partition}" for span in marks[0].ranges}
    return sorted(names, key=lambda name: name not in affected)


def _get_effect_offset(row: Row) -> int:
    """A commit in a transaction takes effect with its marker."""
    return int(row.get("marker_offset") or row["offset"])


def _get_height(row: Row) -> int:
    """A tombstone stands at the offset that it deletes."""
    offset = row["committed_offset"]
    return int((row["previous_committed_offset"] or 0) if offset is None else offset)


def _find_rings(commits: Sequence[Row], marks: Sequence[Mark]) -> list[tuple[Row, list[Mark]]]:
    """Returns the marked commits in the order of their marks, and then the irregular ones."""
    rings: dict[int, tuple[Row, list[Mark]]] = {}
    for mark in marks:
        for row in commits:
            if mark.is_at(OFFSETS_TOPIC, row["offsets_partition"], row["offset"], row["offset"]):
                rings.setdefault(row["offset"], (row, []))[1].append(mark)
                if served := _find_served_commit(commits, row, mark.served_offset):
                    label = f"the broker serves {mark.served_offset:,}"
                    rings.setdefault(served["offset"], (served, []))[1].append(Mark(label))
    remarks = []
    for row in commits:
        if row["committed_offset"] is None:
            continue
        labels = [f"sign of KAFKA-17507: {sign}" for sign in row["signs"] or () if sign != "window"]
        if row["committed_offset"] < (row["previous_committed_offset"] or 0):
            labels.append(
                f"back from {row['previous_committed_offset']:,} to {row['committed_offset']:,}"
            )
        if labels and row["offset"] not in rings:
            remarks.append((row, [Mark(label, is_fault=False) for label in labels]))
    return [*rings.values(), *remarks[:_MAX_REMARKS]]


def _find_served_commit(
    commits: Sequence[Row], marked: Row, served_offset: int | None
) -> Row | None:
    """Returns the last other commit of the marked partition that has the offset which the broker serves."""
    if served_offset is None:
        return None
    candidates = (
        row
        for row in reversed(commits)
        if row["committed_offset"] == served_offset != marked["committed_offset"]
        and name_partition(row) == name_partition(marked)
    )
    return next(candidates, None)


def _choose_opening(rows: GroupRows, first_panel: Sequence[Row], focus: Row | None) -> list[float]:
    shown = [*rows.commits, *rows.rebalances]
    if focus is not None:
        position = first_panel.index(focus)
        shown = list(first_panel[max(position - _NEIGHBOURS, 0) : position + _NEIGHBOURS + 1])
    offsets = [offset for row in shown for offset in (row["offset"], _get_effect_offset(row))]
    return style.choose_range(offsets, 0.08, 0.1)


def _draw_windows(
    figure: Figure, panel: int, commits: Sequence[Row], y_range: Sequence[float]
) -> None:
    """A window lies between a producer's marker and its next commit."""
    low = min(y_range[0], *(row["committed_offset"] for row in commits))
    high = max(y_range[1], *(row["committed_offset"] for row in commits))
    boxes = []
    for row in commits:
        if "window" in (row["signs"] or ()):
            right = row["offset"]
            left = row.get("previous_marker_offset") or right - 1
            boxes.append([(left, low), (left, high), (right, high), (right, low), (left, low)])
    style.add_trace(
        figure,
        "window of KAFKA-17507",
        panel,
        **style.join_segments(boxes),
        mode="none",
        fill="toself",
        fillcolor=style.fade(style.REMARK, 0.16),
    )


def _draw_rebalances(
    figure: Figure, panel: int, rebalances: Sequence[Row], y_range: Sequence[float]
) -> None:
    low, high = y_range
    top = high - 0.08 * (high - low)
    colour = style.PALETTE[1]
    lines = style.join_segments([(row["offset"], low), (row["offset"], top)] for row in rebalances)
    texts = [
        style.format_lines(
            f"generation {row['generation']}",
            row["member_count"] is not None and format_count(row["member_count"], "member"),
            f"offset {row['offset']}",
            style.format_time(row["time_ms"]),
        )
        for row in rebalances
    ]
    style.add_trace(
        figure,
        "rebalance (g2 is generation 2)",
        panel,
        **lines,
        mode="lines",
        line={"color": colour, "dash": "dot", "width": 1.5},
        hovertext=[text for text in texts for _ in range(3)],
    )
    captions = [(row["offset"], top, f"g{row['generation']}") for row in rebalances]
    font = {"color": colour, "size": 11}
    style.add_texts(figure, captions, panel, textposition="top center", textfont=font)


def _draw_level(figure: Figure, panel: int, commits: Sequence[Row], end: int) -> None:
    """Draws the offset that the log says is in force. A tombstone interrupts the line."""
    changes = [
        row for row in commits if row["outcome"] == IN_FORCE or row["committed_offset"] is None
    ]
    changes.sort(key=_get_effect_offset)
    starts = list(map(_get_effect_offset, changes))
    points = [
        (offset, row["committed_offset"])
        for row, start, stop in zip(changes, starts, [*starts[1:], end])
        for offset in (start, stop)
    ]
    line = {"color": style.BLUE, "width": 2}
    style.add_trace(
        figure,
        "committed offset",
        panel,
        **style.join_segments([points] if points else []),
        mode="lines",
        line=line,
    )


def _draw_ranges(figure: Figure, panel: int, partition_name: str, marks: Sequence[Mark]) -> None:
    """Draws a band across the panel for the records of its partition that a fault affects."""
    ranges = [
        (mark, span)
        for mark in marks
        for span in mark.ranges
        if mark.is_fault and f"{span.topic}-{span.partition}" == partition_name
    ]
    for mark, span in ranges[:_MAX_REMARKS]:
        effect = span.effect.replace("_", " ") + ("" if mark.is_proven else " (unproven)")
        offsets = style.format_span(span.first_offset, span.last_offset)
        figure.add_hrect(
            span.first_offset,
            span.last_offset + 1,
            row=panel,
            col=1,
            exclude_empty_subplots=False,
            fillcolor=style.fade(style.FAULT, 0.14),
            line_width=0,
            layer="below",
            annotation={
                "text": f"{effect}: {'' if span.is_exact else 'within '}{offsets}",
                "font_color": style.FAULT,
                "name": mark.finding_id,
            },
            annotation_position="top left",
        )


def _draw_markers(figure: Figure, panel: int, commits: Sequence[Row]) -> None:
    for outcome, kind in _MARKERS.items():
        rows = [
            row for row in commits if row["outcome"] == outcome and row["marker_offset"] is not None
        ]
        style.add_trace(
            figure,
            f"{kind} marker",
            panel,
            x=[row["marker_offset"] for row in rows],
            y=[row["committed_offset"] for row in rows],
            mode="markers",
            marker=style.choose_marker(kind, 10),
            hovertext=list(map(_describe_commit, rows)),
        )


def _draw_commits(
    figure: Figure, panel: int, commits: Sequence[Row], end: int, *, has_captions: bool
) -> None:
    waits = style.join_segments(
        [
            (row["offset"], row["committed_offset"]),
            (row["marker_offset"] or end, row["committed_offset"]),
        ]
        for row in commits
        if row["marker_offset"] is not None or row["outcome"] == "pending"
    )
    line = {"color": style.BLUE, "width": 1.5, "dash": "dot"}
    style.add_trace(figure, "pending until its marker", panel, **waits, mode="lines", line=line)
    looks = group_rows(commits, lambda row: _LOOKS.get(row["outcome"], _OTHER_LOOK))
    for (name, symbol, colour), rows in looks.items():
        style.add_trace(
            figure,
            name,
            panel,
            x=[row["offset"] for row in rows],
            y=[row["committed_offset"] for row in rows],
            mode="markers+text" if has_captions else "markers",
            text=[f"{row['committed_offset']:,}" for row in rows],
            textposition="top right",
            textfont_size=10,
            marker={"symbol": symbol, "color": colour, "size": 10},
            hovertext=list(map(_describe_commit, rows)),
        )


def _describe_commit(row: Row) -> str:
    return style.format_lines(
        f"{name_partition(row)} at {row['committed_offset']}: {row['outcome']}",
        f"offset {row['offset']} of {OFFSETS_TOPIC}-{row['offsets_partition']}",
        f"producer {row['producer_id']}, epoch {row['producer_epoch']}"
        if row["is_transactional"]
        else "outside a transaction",
        style.format_time(row["time_ms"]),
        row["marker_offset"] is not None and f"marker at offset {row['marker_offset']}",
        row["since_marker_ms"] is not None
        and f"{row['since_marker_ms']:,} ms after the previous marker",
    )
