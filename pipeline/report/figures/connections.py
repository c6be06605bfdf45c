"""Draws how topics, applications and tables are connected. Each connected part is one picture."""

from collections.abc import Iterator, Mapping, Sequence
from statistics import fmean
from typing import NamedTuple

from markupsafe import Markup

from pipeline.model.finding import PROVEN
from pipeline.model.grouping import group_rows
from pipeline.model.text import sanitise
from pipeline.report.applications.view import ApplicationView, Flow, State
from pipeline.report.figures.svg import ALERT, INK, SOFT, Canvas, clip_apart
from pipeline.report.problems import Problem
from pipeline.report.range_text import MISSING_EFFECTS, name_effect
from schemas.gold import Effect

MAX_APPLICATIONS = 60
MAX_FLOWS = 6
MAX_LONE_TOPICS = 12
_WIDTH = 164
_HEIGHT = 40
_COLUMN = 194
_ROW = 50
_COLOURS = {"bad": (ALERT, "#fdecea"), "look": ("#9a5b00", "#fff4dc"), "": ("#8793a1", "none")}
_LEVELS = {State.PROVEN: "bad", State.BLOCKED: "bad", State.UNPROVEN: "look"}


class Node(NamedTuple):
    """A box. `level` is a key of `_COLOURS`, and `owner` tells apart the boxes that stand for further topics."""

    kind: str
    name: str
    caption: str
    level: str = ""
    owner: str = ""


Graph = dict[Node, dict[Node, bool]]
"""The neighbours of each box, and whether records flow to that neighbour."""


class Connections(NamedTuple):
    """The pictures, and whether applications or faulty topics were left out."""

    pictures: list[Markup]
    is_cut: bool


def draw_connections(views: Sequence[ApplicationView], problems: Sequence[Problem]) -> Connections:
    """Draws the parts with faults first. Without an application, there is nothing to connect."""
    if not views:
        return Connections([], False)
    faulty = {(node.kind, node.name): node for view in views for node in _list_faulty_outputs(view)}
    for problem in problems:
        is_proven = problem.first.certainty == PROVEN
        caption = f"topic: {problem.severity if is_proven else 'unproven'} problem"
        for topic in sorted(problem.topics):
            faulty.setdefault(
                ("topic", topic), Node("topic", topic, caption, "bad" if is_proven else "look")
            )
    graph = build_graph(views[:MAX_APPLICATIONS], faulty)
    lone_topics = [node for node in faulty.values() if node not in graph]
    graph |= {node: {} for node in lone_topics[:MAX_LONE_TOPICS]}
    parts = sorted(
        lay_out(graph), key=lambda part: not any(node.level for nodes in part for node in nodes)
    )
    is_cut = bool(views[MAX_APPLICATIONS:] or lone_topics[MAX_LONE_TOPICS:])
    return Connections([_draw(graph, part) for part in parts], is_cut)


def _list_faulty_outputs(view: ApplicationView) -> Iterator[Node]:
    """Yields the outputs of a faulty application in which the comparison found wrong or missing records."""
    for delivery in view.deliveries if view.faults else ():
        kind = "table" if delivery.is_table else "topic"
        counts = delivery.latest.shown_counts
        words = (name_effect(effect, is_proven=False) for effect in MISSING_EFFECTS)
        if effect := next(filter(counts.get, (*Effect, *words)), None):
            caption = f"{kind}: {counts[effect]:,} {effect}"
            yield Node(kind, sanitise(delivery.output), caption, _LEVELS[view.state])


def build_graph(views: Sequence[ApplicationView], faulty: Mapping[tuple[str, str], Node]) -> Graph:
    graph: Graph = {}
    for view in views:
        level = _LEVELS.get(view.state, "")
        application = Node("application", view.group_id, view.state_text, level)
        graph[application] = {}
        edges = [(node, application) for node in _list_nodes(view, view.inputs, faulty)]
        edges += [(application, node) for node in _list_nodes(view, view.outputs, faulty)]
        for source, target in edges:
            graph.setdefault(source, {})[target] = True
            graph.setdefault(target, {}).setdefault(source, False)
    return graph


def _list_nodes(
    view: ApplicationView, flows: Sequence[Flow], faulty: Mapping[tuple[str, str], Node]
) -> list[Node]:
    keys = (("table" if flow.is_table else "topic", sanitise(flow.topic)) for flow in flows)
    nodes = [faulty.get((kind, name), Node(kind, name, kind)) for kind, name in keys]
    nodes.sort(key=lambda node: not node.level)
    if len(nodes) <= MAX_FLOWS:
        return nodes
    rest = nodes[MAX_FLOWS - 1 :]
    side = "inputs" if flows[0].is_input else "outputs"
    more = Node("topic", f"{len(rest):,} more", side, rest[0].level, view.group_id)
    return [*nodes[: MAX_FLOWS - 1], more]


def lay_out(graph: Graph) -> Iterator[list[list[Node]]]:
    """Yields the columns of each connected part. Neighbours are in adjacent columns, so no arrow crosses a box."""
    placed: set[Node] = set()
    for start in graph:
        if start in placed:
            continue
        depths = _walk(graph, start, upstream_step=-1)
        if any(abs(depths[node] - depths[other]) > 1 for node in depths for other in graph[node]):
            # Applications alternate with topics, so the distances of two neighbours always differ by one.
            depths = _walk(graph, min(depths, key=depths.__getitem__), upstream_step=1)
        placed.update(depths)
        by_depth = group_rows(depths, depths.__getitem__)
        columns: list[list[Node]] = []
        for _, nodes in sorted(by_depth.items()):
            rows = {node: row for row, node in enumerate(columns[-1] if columns else ())}
            heights = {
                node: fmean([rows[other] for other in graph[node] if other in rows] or [len(rows)])
                for node in nodes
            }
            columns.append(sorted(nodes, key=heights.__getitem__))
        yield columns


def _walk(graph: Graph, start: Node, upstream_step: int) -> dict[Node, int]:
    """Gives each box a column, breadth first. A topic that an application writes and reads counts as its output."""
    depths = {start: 0}
    queue = [start]
    for node in queue:
        for other, is_target in graph[node].items():
            if other not in depths:
                is_after = is_target if node.kind == "application" else not graph[other][node]
                depths[other] = depths[node] + (1 if is_after else upstream_step)
                queue.append(other)
    return depths


def _draw(graph: Graph, columns: list[list[Node]]) -> Markup:
    row_count = max(map(len, columns))
    corners = {
        node: (1 + column * _COLUMN, 1 + (row + (row_count - len(nodes)) / 2) * _ROW)
        for column, nodes in enumerate(columns)
        for row, node in enumerate(nodes)
    }
    canvas = Canvas(
        (len(columns) - 1) * _COLUMN + _WIDTH + 2,
        (row_count - 1) * _ROW + _HEIGHT + 2,
        ", ".join(f"{node.name} ({node.caption})" for node in corners),
    )
    labels = clip_apart({node.name for node in corners}, 22)
    for node, (x, y) in corners.items():
        for target in filter(graph[node].get, graph[node]):
            _draw_arrow(canvas, corners[node], corners[target])
        stroke, fill = _COLOURS[node.level]
        canvas.rect(
            x, y, _WIDTH, _HEIGHT, fill, node.name, stroke=stroke, pointer_events="all",
            rx=16 if node.kind == "application" else 0, stroke_width=2 if node.level else 1, class_=node.level,
        )  # fmt: skip
        if node.kind == "table":
            canvas.line(x, y + 22, x + _WIDTH, y + 22, stroke)
        canvas.text(x + _WIDTH / 2, y + 17, labels[node.name], INK, "middle", font_size=12)
        canvas.text(x + _WIDTH / 2, y + 33, node.caption, SOFT, "middle")
    return canvas.markup()


def _draw_arrow(canvas: Canvas, source: tuple[float, float], target: tuple[float, float]) -> None:
    """An arrow to the left runs lower, so that it shares no end with one to the right."""
    (x, y) = source
    (tip_x, tip_y) = target
    (colour, _) = _COLOURS[""]
    if x < tip_x:
        x = x + _WIDTH
        y = y + 20
        tip_y = tip_y + 20
        head = -7
    else:
        tip_x = tip_x + _WIDTH
        y = y + 30
        tip_y = tip_y + 30
        head = 7
    canvas.polyline([(x, y), (x - head / 2, y), (tip_x + head, tip_y)], colour)
    canvas.polygon([(tip_x, tip_y), (tip_x + head, tip_y - 4), (tip_x + head, tip_y + 4)], colour)
