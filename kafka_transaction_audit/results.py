"""How results show themselves in a notebook. Clients choose ids, so no text is taken for HTML, TeX or an escape."""

from __future__ import annotations

import html
import io
import re
import sys
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any, cast

import pandas as pd
import pyarrow as pa
from markupsafe import Markup

from jobs.sql import format_cell, format_to_width
from pipeline.model.finding import Finding
from pipeline.model.text import format_count, sanitise
from pipeline.report import charts, finding_text, screen
from pipeline.report.applications.deliveries import OUTCOMES
from pipeline.report.applications.terminal import print_view
from pipeline.report.applications.view import ApplicationView, Flow, format_total
from pipeline.report.page import load_template
from pipeline.report.problems import ProblemRow
from pipeline.report.timeline.build import Timeline
from schemas import gold

if TYPE_CHECKING:
    from pyspark.sql import DataFrame

MAX_SHOWN = 200
_WIDTH = 120
_UNBROKEN, _LONGEST = 48, 200
"""In characters: the longest value that stays on one line of a table, and the longest that is not cut."""
_TIMES_MS = range(10**11, 10**13)
"""Milliseconds since 1970 that are taken for times: the years 1973 to 2286. A duration is shorter."""
_TIME_NAME = re.compile(r"(.*_)?(ms|millis|time|timestamp|ts|at|since|date)", re.IGNORECASE)
_MAX_DOTS = 300
_PROBLEM_NAMES = pa.schema(
    {
        "code": pa.string(),
        "topic": pa.string(),
        "partition": pa.int32(),
        "producer_id": pa.int64(),
        "transactional_id": pa.string(),
        "group_id": pa.string(),
    }
)
_NULLABLE = {
    pa.int32(): pd.Int32Dtype(),
    pa.int64(): pd.Int64Dtype(),
    pa.bool_(): pd.BooleanDtype(),
}
"""By default a null turns a column into floats, which cannot hold ids of 64 bits."""


class _WithShortHelp(type):
    """Keeps the inherited methods out of `help`. For a DataFrame, they fill 20,000 lines."""

    def __dir__(cls) -> list[str]:
        return list(vars(cls))


class Rows(pd.DataFrame, metaclass=_WithShortHelp):  # type: ignore[misc]  # pandas has no types
    """A pandas DataFrame that shows times as times, and rows with all columns of findings as findings."""

    @property
    def _constructor(self) -> type[Rows]:
        return Rows

    def __repr__(self) -> str:
        return "\n".join(map(sanitise, super().__repr__().split("\n")))

    def _repr_html_(self) -> str:
        shown = self.head(MAX_SHOWN)
        rows = _list_first_rows(self)
        counts = {"shown": len(shown), "total": len(self), "verdict": self.attrs.get("verdict")}
        counts["has_more"] = self.attrs.get("has_more", False)
        counts["is_to_review"] = self.attrs.get("needs_review", False)
        if (
            tuple(self.columns) == tuple(gold.FINDING.names)
            and self["severity"].isin(gold.SEVERITIES).all()
        ):
            findings = [Finding.from_row(dict(zip(self.columns, row))) for row in rows]
            return render(findings=findings, **counts)
        cells = [
            [format_cell(label), *map(_format_value, self.columns, row)]
            for label, row in zip(shown.index, rows)
        ]
        names = list(map(format_cell, (self.index.name, *self.columns)))
        return render(names=names, cells=cells, unbroken=_UNBROKEN, longest=_LONGEST, **counts)


def _format_value(column: object, value: object) -> str:
    is_time = str(column).endswith("_ms") and isinstance(value, int) and value in _TIMES_MS
    return format_cell(pd.Timestamp(value, unit="ms", tz="UTC") if is_time else value)


def convert_rows(table: pa.Table) -> Rows:
    frame = table.to_pandas(types_mapper=_NULLABLE.get, integer_object_nulls=True)
    for position, column in enumerate(table.columns):
        if isinstance(frame.dtypes.iloc[position], pd.StringDtype):
            # pandas 3 would give NaN for a missing text, which is true in a condition.
            frame.isetitem(position, pd.Series(column.to_numpy(), dtype=object))
    return Rows(frame)


def _list_first_rows(rows: Rows) -> list[list[Any]]:
    first = rows.head(MAX_SHOWN).astype(object)
    return [list(map(_to_python, row)) for row in first.itertuples(index=False, name=None)]


def _to_python(value: Any) -> Any:
    if hasattr(value, "tolist"):
        value = value.tolist()
    return None if pd.isna(value) is True else value


@dataclass(frozen=True, repr=False)
class Answer:
    """The result of `Run.show`: its words, and the timelines that follow them."""

    text: str
    timelines: Sequence[Timeline]
    folded_title: str | None = None

    def fold(self, title: str) -> Answer:
        """Returns the same answer, of which a notebook shows only a title until the reader clicks it."""
        return replace(self, folded_title=title)

    def __repr__(self) -> str:
        events = io.StringIO()
        for timeline in self.timelines:
            finding_text.print_timeline(screen.make_console(events), timeline)
        return self.text + events.getvalue()

    def _repr_html_(self) -> str:
        page = render(text=self.text, timelines=self.timelines)
        if self.folded_title is None:
            return page
        return f"<details><summary>{html.escape(self.folded_title)}</summary>{page}</details>"


@dataclass(frozen=True, repr=False)
class Application:
    """The result of `Run.application`. `view` holds the values that it shows."""

    view: ApplicationView

    def __repr__(self) -> str:
        text = io.StringIO()
        print_view(screen.make_console(text), self.view, 'run.show("{}")'.format)
        return text.getvalue()

    def _repr_html_(self) -> str:
        findings = [*self.view.findings, *self.view.topic_findings]
        counts = {"shown": MAX_SHOWN, "total": len(findings)} if findings[MAX_SHOWN:] else {}
        return render("", view=self.view, findings=findings[:MAX_SHOWN], **counts)


def tabulate_applications(views: Sequence[ApplicationView]) -> Rows:
    """Returns a row for each application. `input` and `output` are texts, because some counts are only bounds."""
    rows = [
        (
            view.group_id,
            view.state.value,
            len(view.faults),
            format_total(view.inputs) if view.inputs else "unknown",
            format_total(view.outputs) if view.outputs else "unknown",
            len(view.stores),
            len(view.unchecked),
        )
        for view in views
    ]
    names = ["group_id", "state", "findings", "input", "output", "stores", "unchecked"]
    numbers = {
        "input_records": [_count_exactly(view.inputs) for view in views],
        "output_records": [_count_exactly(view.outputs) for view in views],
        "most_affected_records": [_count_most_affected(view) for view in views],
    }
    columns = {name: pd.array(values, "Int64") for name, values in numbers.items()}
    return Rows(pd.DataFrame(rows, columns=names).assign(**columns))


def _count_exactly(flows: Sequence[Flow]) -> int | None:
    """Leaves out the records before a group's first commit, which it may or may not have consumed."""
    if not flows or not all(flow.is_certain for flow in flows):
        return None
    return sum(flow.record_count or 0 for flow in flows)


def _count_most_affected(view: ApplicationView) -> int | None:
    """Several findings can be about the same records, so their counts cannot be added."""
    counts = (finding.record_count for finding in view.faults)
    return max((count for count in counts if count is not None), default=None)


def tabulate_problems(problems: Sequence[ProblemRow]) -> Rows:
    """Returns a row for each problem, with the names of its first finding."""
    rows = [
        {
            "finding_id": row.problem.first.finding_id[:12],
            "severity": row.problem.severity,
            "certainty": row.problem.first.certainty,
            "fails": row.problem.is_failing,
            "problem": row.title,
            "records": row.records,
            **{name: getattr(row.problem.first, name) for name in _PROBLEM_NAMES.names},
        }
        for row in problems
    ]
    texts = [(name, pa.string()) for name in ("finding_id", "severity", "certainty")]
    others = [("fails", pa.bool_()), ("problem", pa.string()), ("records", pa.string())]
    return convert_rows(pa.Table.from_pylist(rows, pa.schema([*texts, *others, *_PROBLEM_NAMES])))


def tabulate_deliveries(views: Sequence[ApplicationView]) -> Rows:
    """Returns a row for each pipeline and kept run, the oldest run first. An unknown count is null."""
    rows = [
        {"group_id": view.group_id, "output": delivery.output, "time": run.copied_ms}
        | {**run._asdict(), **run.counts}
        for view in views
        for delivery in view.deliveries
        for run in delivery.runs
    ]
    types = {
        **dict.fromkeys(("group_id", "output", "run_id"), pa.string()),
        "time": pa.timestamp("ms", "UTC"),
        **dict.fromkeys(OUTCOMES, pa.int64()),
        "is_complete": pa.bool_(),
        "table_version": pa.int64(),
    }
    return convert_rows(pa.Table.from_pylist(rows, pa.schema(types)))


@dataclass(frozen=True, repr=False)
class Plot:
    """Lines over times or other numbers. Without a point, `svg` is None."""

    title: str
    svg: Markup | None
    axis: str = "time (UTC)"

    def __repr__(self) -> str:
        return f"Plot: {sanitise(self.title)}"

    def _repr_html_(self) -> str:
        return render(chart=self)


def plot(
    rows: pd.DataFrame, x: str, y: str, *, title: str, by: str | None = None, is_level: bool = False
) -> Plot:
    """Draws the column `y` over `x`, with a line for each value of `by`.

    Numbers in `x` are ms since 1970 if its name is that of a time, such as `append_ms`, or if they look like that.
    With `is_level`, a value holds until the next one. Rows that lack `x` or `y` are left out.
    """
    series: dict[str, list[tuple[float, float]]] = {}
    for row in rows.dropna(subset=[x, y]).sort_values(x, kind="stable").to_dict("records"):
        time_ms = row[x].timestamp() * 1000 if isinstance(row[x], pd.Timestamp) else row[x]
        series.setdefault(str(row[by]) if by else y, []).append((float(time_ms), float(row[y])))
    places = [place for points in series.values() for place, _ in points]
    is_time = (
        bool(_TIME_NAME.fullmatch(str(x)))
        or any(isinstance(value, pd.Timestamp) for value in rows[x].dropna().head(1))
        or any(_TIMES_MS.start <= place < _TIMES_MS.stop for place in places)
    )
    with_dots = len(places) <= _MAX_DOTS
    svg = charts.lines(
        title, y, series, is_level=is_level, is_over_time=is_time, with_dots=with_dots
    )
    return Plot(title, svg) if is_time else Plot(title, svg, str(x))


def display(result: object) -> None:
    """Shows a result in a notebook's cell, or prints it in a script. Of a Spark DataFrame, it shows the first rows."""
    if hasattr(type(result), "sparkSession"):
        result = _take_first_rows(cast("DataFrame", result))
    if (ipython := sys.modules.get("IPython")) and ipython.get_ipython():
        ipython.display.display(result)
    elif hasattr(type(result), "to_plotly_json"):
        title = cast(Any, result).layout.meta or {}
        sys.stdout.write(f"Figure: {title.get('title', '')}\n")
    elif isinstance(result, Rows):
        cells = [list(map(format_cell, result.columns))]
        cells += [list(map(_format_value, result.columns, row)) for row in _list_first_rows(result)]
        lines = [
            *format_to_width(cells, _WIDTH),
            f"(only the first {MAX_SHOWN} rows)"
            if result.attrs.get("has_more")
            else f"({len(cells) - 1} of {format_count(len(result), 'row')})",
        ]
        sys.stdout.write("\n".join(lines) + "\n\n")
    else:
        sys.stdout.write(f"{result}\n")


def _take_first_rows(frame: DataFrame) -> Rows:
    """Counting all rows would take a second job."""
    table = frame.limit(MAX_SHOWN + 1).toArrow()
    rows = convert_rows(table[:MAX_SHOWN])
    rows.attrs["has_more"] = len(table) > MAX_SHOWN
    return rows


def render(text: str = "", **parts: object) -> str:
    """Returns the HTML of a cell. `text` is what a terminal would show."""
    return load_template("cell.html.j2").render(
        lines=list(_split_labels(text)), colours=screen.COLOURS, **parts
    )


def _split_labels(text: str) -> Iterator[tuple[str, str]]:
    for line in text.splitlines():
        label = re.match(r"[A-Z]+(?=[: ])|[A-Z][a-z]+(?: [a-z]+)?(?= +(?<=^.{10})\S)", line)
        yield (label[0], line[label.end() :]) if label else ("", line)
