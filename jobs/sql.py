"""`sql`: answers a query, or a numbered question of docs/guides/sql.md, from the tables of an output."""

from __future__ import annotations

import atexit
import re
import shutil
import sys
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from datetime import UTC, datetime
from pathlib import Path
from textwrap import TextWrapper
from typing import TYPE_CHECKING, NamedTuple

from jobs import self_check
from pipeline.answers.expired_rows import READ_AGAIN
from pipeline.model.errors import UsageError
from pipeline.model.installation import DOCS
from pipeline.model.manual import cite_page
from pipeline.model.text import sanitise
from pipeline.report.screen import make_console
from pipeline.spark.tuning import override_settings
from pipeline.spark_compat import PARAMETER_SETTINGS, silence_query_log
from pipeline.storage import commits, mirror_output, unfinished
from pipeline.storage.tables import stored
from pipeline.storage.tables.run_tables import RunTables
from schemas import TABLES
from schemas.table import Table

if TYPE_CHECKING:
    from pyspark.sql import DataFrame, SparkSession

PAGE = DOCS / "guides/sql.md"
MAX_ROWS = 1_000_000
_SAMPLE_ID = "payment-service-2"
_QUERY = re.compile(r"^## (\d+)\. .*?^```sql\n(.*?)^```", re.MULTILINE | re.DOTALL)
_TITLE = re.compile(r"^## (\d+)\. (.+)", re.MULTILINE)
QUESTION_DEFAULTS: dict[int, dict[str, object]] = {
    10: {"transactional_id": _SAMPLE_ID},
    13: {"at": "2100-01-01 00:00:00Z"},
    18: {
        "transactional_id": _SAMPLE_ID,
        "since": "1970-01-01 00:00:00Z",
        "until": "2100-01-01 00:00:00Z",
    },
}
"""The values of a question's `:name` if the user gives none."""
_HINTS = {
    "42P01": 'To list the tables, run the query "show views".',
    "42703": 'To list the columns of a table, run a query such as "describe gold_finding".',
}
"""By the SQLSTATE of an unknown table and of an unknown column."""
_OPEN_ENDED = frozenset(("show", "identifier", "execute"))
"""With one of these words, a query can use a view without naming it."""


class ChosenRun(NamedTuple):
    root: str
    run_id: str
    warning: str


@commits.remember_listings()
def run(
    question: str, output: str, run_id: str | None = None, spark_options: Sequence[str] = ()
) -> int:
    """Prints the rows. What can be checked without Spark is checked first."""
    query = resolve_question(question)
    chosen = choose_run(output, run_id)
    if chosen.warning:
        print(f"warning: {chosen.warning}", file=sys.stderr)
    if warning := check_views(query, RunTables(chosen.root, chosen.run_id)):
        print(f"warning: {warning}", file=sys.stderr)
    from pipeline import catalog

    spark = start_spark(spark_options, with_delta="delta" in query.lower())
    is_open_ended = not _OPEN_ENDED.isdisjoint(_list_words(query))
    needed = None if is_open_ended else _list_named_tables(query)
    catalog.register_views(spark, chosen.root, chosen.run_id, only=needed)
    cells = collect_cells(spark, query, run_id=chosen.run_id, **get_defaults(question))
    print("\n".join(format_to_width(cells, make_console().width)))
    if not cells[1:] and (warning := warn_of_sample_id(question)):
        print(
            f"warning: {warning} Copy the query from {cite_page('guides/sql.md')}, and put your id into it.",
            file=sys.stderr,
        )
    return 0


def list_questions() -> list[str]:
    """Returns a line for each ready-made question, with its number."""
    titles = _TITLE.findall(PAGE.read_text(encoding="utf-8"))
    return [f"{number:>2}  {title}" for number, title in titles]


def _list_words(query: str) -> set[str]:
    return set(re.findall(r"\w+", query.lower()))


def _list_named_tables(query: str) -> list[Table]:
    words = _list_words(query)
    return [table for table in TABLES if table.view_name in words]


def check_views(query: str, tables: RunTables) -> str:
    """Returns a warning if a query names a view whose oldest rows have expired. Raises `LostTable` for a lost one."""
    named = _list_named_tables(query)
    for table in named:
        tables.require(table)
    names = [table.view_name for table in named if tables.history.has_expired(table)]
    if not names:
        return ""
    return (
        f"earlier runs of this incremental audit have expired, so the oldest rows of {', '.join(names)} are missing. "
        f"{READ_AGAIN}"
    )


def read_queries() -> dict[int, str]:
    return {int(number): text for number, text in _QUERY.findall(PAGE.read_text(encoding="utf-8"))}


def resolve_question(question: str) -> str:
    """Returns the query that a number stands for, or the question itself."""
    if not question.isdecimal():
        return question
    queries = read_queries()
    if question.lstrip("0") not in map(str, queries):
        raise UsageError(
            f"the questions have the numbers 1 to {max(queries)}. To list them, run `sql` without a question."
        )
    return queries[int(question)]


def get_defaults(question: str) -> dict[str, object]:
    """Returns the default values of a numbered question. A query of the user has none."""
    return QUESTION_DEFAULTS.get(int(question), {}) if question.isdecimal() else {}


def warn_of_sample_id(question: str) -> str:
    """Takes a question that got no id and no rows. Returns a warning if it has asked about the sample's id."""
    if "transactional_id" not in get_defaults(question):
        return ""
    return (
        f"question {question} is about one transactional id. It has asked about {_SAMPLE_ID}, an id of the sample, "
        "so the empty result says nothing about your producers."
    )


def list_parameters(query: str) -> list[str]:
    """Returns the names that a query has as `:name`."""
    return list(dict.fromkeys(re.findall(r"(?<!:):([^\W\d]\w*)", query)))


def choose_run(output: str, run_id: str | None, if_none: str = "Run an audit first.") -> ChosenRun:
    """Returns the named or the newest completed run. An output without one stands for its self-check.

    `if_none` is the advice of the error if there is no run.
    """
    mirror_output.refuse(output)
    for root in (output, *self_check.list_roots(output)):
        runs = [row["run_id"] for row in stored.read_completed_runs(root)]
        if not runs:
            continue
        if run_id is not None and run_id not in runs:
            newest = ", ".join(runs[-5:])
            raise UsageError(
                sanitise(f"{root} has no run {run_id}. Its newest completed runs are: {newest}")
            )
        warning = ""
        if self_check.is_root(root):
            warning = "these results are from the bundled sample, not from your cluster"
        elif run_id is None and unfinished.is_marked(root):
            warning = f"a later audit has not finished, so these results are from the earlier run {runs[-1]}"
        return ChosenRun(root, run_id or runs[-1], warning)
    raise UsageError(f"there is no completed run in {sanitise(output)}. {if_none}")


def start_spark(options: Sequence[str] = (), *, with_delta: bool = False) -> SparkSession:
    """Returns the running session, or starts one whose log is kept only if it does not start. Delta slows it."""
    from pipeline.spark import session

    if running := session.find_running():
        return running
    folder = tempfile.mkdtemp(prefix="audit-sql-")
    spark = session.build(options=options, with_delta=with_delta, log=Path(folder, "spark.log"))
    atexit.register(shutil.rmtree, folder, ignore_errors=True)
    return spark


@contextmanager
def explain_errors() -> Iterator[None]:
    """Turns a mistake in a query into one line, without the plan and the trace that Spark would also log."""
    from pyspark import errors

    try:
        with silence_query_log():
            yield
    except errors.PySparkException as error:
        # The classes of SQLSTATE for bad values and bad syntax.
        is_mistake = (error.getSqlState() or "").startswith(("21", "22", "42"))
        if not is_mistake and not isinstance(error, errors.AnalysisException):
            raise
        message = sanitise(str(error).strip().partition("\n")[0])
        if hint := _HINTS.get(error.getSqlState() or ""):
            message = f"{message.rstrip(';.')}. {hint}"
        raise UsageError(message) from None


@contextmanager
def open_query(
    spark: SparkSession, query: str, values: Mapping[str, object]
) -> Iterator[DataFrame]:
    """Yields the rows of a user's query, in which `:name` stands for a value. Collect them inside the block."""
    # Commands such as CREATE VIEW take no values.
    used = {name: value for name, value in values.items() if name in list_parameters(query)}
    with explain_errors(), override_settings(spark, PARAMETER_SETTINGS):
        yield spark.sql(query, used)


def collect_cells(spark: SparkSession, query: str, **values: object) -> list[list[str]]:
    """Returns the names of the columns, then the rows as texts."""
    with open_query(spark, query, values) as frame:
        try:
            rows = frame.limit(MAX_ROWS + 1).collect()
            check_row_count(len(rows))
            return [list(map(format_cell, row)) for row in (frame.columns, *rows)]
        except (ValueError, OverflowError) as error:  # Spark's dates reach further than Python's.
            raise UsageError(
                f"a value of the result cannot be printed: {sanitise(str(error))}. Cast its column to a string. "
                "If you convert a number to a time, check its unit."
            ) from None


def check_row_count(count: int) -> None:
    """Refuses a result that is too large for the driver's memory."""
    if count > MAX_ROWS:
        raise UsageError(
            f"the result has more than {MAX_ROWS:,} rows. Select fewer rows, or use run.spark.sql(...) in Python to "
            "get a Spark DataFrame."
        )


def format_table(cells: list[list[str]]) -> list[str]:
    """Rows as lines with aligned columns."""
    wide = [max(map(len, column)) for column in zip(*cells, strict=True)]
    lines = ["  ".join(map(str.ljust, row, wide)).rstrip() for row in cells]
    return lines if len(lines) > 1 else [*lines, "(no row)"]


def format_to_width(cells: list[list[str]], width: int) -> list[str]:
    """Rows as a table where it fits, else each row by itself, a line for each column.

    Args:
        cells: Rows of texts, the names of the columns first.
        width: Of the terminal, in characters; only a word that is longer passes it.
    """
    lines = format_table(cells)
    if max(map(len, lines)) <= width:
        return lines
    names, *rows = cells
    indent = max(map(len, names)) + 2
    fold = TextWrapper(
        width, subsequent_indent=" " * indent, break_long_words=False, break_on_hyphens=False
    )
    lines = []
    for row in rows:
        for name, value in zip(names, row, strict=True):
            fold.initial_indent = name.ljust(indent)
            lines += fold.wrap(value) or [name]
        lines.append("")
    return lines[:-1] or ["(no row)"]


def format_cell(value: object) -> str:
    if isinstance(value, datetime):
        instant = datetime.fromtimestamp(value.timestamp(), UTC)
        return f"{instant:%Y-%m-%d %H:%M:%S.%f}"[:-3] + "Z"
    if isinstance(value, float):
        return str(value).removesuffix(".0")
    if isinstance(value, list):
        return ", ".join(map(format_cell, value))
    return "" if value is None else sanitise(str(value))
