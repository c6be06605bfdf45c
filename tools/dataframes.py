"""The page about `read_logs` and the DataFrame functions, from their docstrings and their declared columns."""

import inspect
import re
from collections.abc import Callable
from typing import Any

import kafka_transaction_audit as kta
from kafka_transaction_audit import transforms
from pipeline.transforms import columns, result_columns
from pipeline.transforms.layout import Field, Layout

_INPUTS = (
    columns.BATCHES,
    columns.TRANSACTION_STATE,
    columns.OFFSET_COMMITS,
    columns.GROUP_RECORDS,
)
_RESULTS = (
    result_columns.PRODUCER_HISTORY,
    result_columns.DUPLICATES,
    result_columns.COORDINATOR_HISTORY,
    result_columns.TRANSACTIONS,
    result_columns.OPEN_TRANSACTIONS,
    result_columns.ZOMBIE_WRITES,
    result_columns.OFFSET_HISTORY,
    result_columns.OFFSET_RACES,
)
_INTRODUCTION = """# DataFrames and their functions

This page lists the DataFrames of `kta.read_logs`, and the functions of `kafka_transaction_audit.transforms`
with their columns. [Use the rules on Spark DataFrames](../guides/dataframes.md) shows how to use them.

No DataFrame has its rows in a particular order.
A time is null if the log has none, or if it is outside the years 1970 to 9999.
"""
_LOGS = """The result is a `kta.Logs`, and so is `run.logs` of [a stored run](python.md#open-a-stored-run).
Its attributes follow.

Your own DataFrames need only the columns that are not marked as optional. Any type of whole number will do for `int`
and `bigint`. If a required column is missing, or if a column has another type, the function
raises `kta.UsageError`. A null in a column that is marked as never null fails the Spark job that needs this column.
"""


def render_page() -> str:
    """Returns the content of `docs/reference/dataframes.md`."""
    parts = [_INTRODUCTION, _describe(kta.read_logs), _LOGS]
    for layout in (*_INPUTS, columns.GAPS, columns.UNREADABLE, columns.REPLICAS):
        parts += [f"### logs.{layout.name}\n", _tabulate(layout, is_input=layout in _INPUTS)]
    parts += ["### logs.extent\n", f"{inspect.getdoc(kta.Logs.extent)}\n"]
    results = {layout.name: layout for layout in _RESULTS}
    for name in dict.fromkeys([*results, *transforms.__all__]):
        parts.append(_describe(getattr(transforms, name)))
        if name in results:
            parts.append(_tabulate(results[name], is_input=False))
    return "\n".join(parts)


def _describe(function: Callable[..., Any]) -> str:
    """Returns the heading, the signature without its types, and the docstring with its sections as lists."""
    signature = inspect.signature(function)
    parameters = [item.replace(annotation=item.empty) for item in signature.parameters.values()]
    call = f"{function.__name__}{inspect.Signature(parameters)}"
    text = re.sub(r"\n {8}", " ", inspect.getdoc(function) or "")
    text = re.sub(r"^    (\w+):", r"* `\1`:", text, flags=re.M)
    text = text.replace("Args:\n", "").replace("Raises:\n", "It raises:\n\n")
    return f"## {function.__name__}\n\n```text\n{call}\n```\n\n{text}\n"


def _tabulate(layout: Layout, *, is_input: bool) -> str:
    def format_row(field: Field) -> str:
        optional = " Optional." if is_input and field.default is not None else ""
        never_null = " Never null." if field.name in layout.never_null else ""
        return f"| `{field.name}` | `{field.type}` | {field.doc}{optional}{never_null} |\n"

    subject = layout.doc[0].lower() + layout.doc[1:]
    rows = "".join(map(format_row, layout.fields))
    return f"There is one row for {subject}\n\n| Column | Type | Meaning |\n|---|---|---|\n{rows}"
