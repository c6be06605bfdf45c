"""Small tables that stand for large ones in totals, metrics and figures. `pipeline/silver/summaries.py` makes them."""

from schemas.table import Column, OneRun, Table

ROW_COUNT = Column(
    "row_count",
    "long",
    "The number of rows that this row stands for. Null counts as 1.",
    True,
)


def define_summary(name: str, source: Table) -> Table:
    """Takes a name and a large table, and returns its summary. That has the same columns, and `row_count`."""
    return Table(
        source.layer,
        name,
        f"A part of the rows of `{source.name}`. Each also stands for similar rows that were left out.",
        (*source.columns, ROW_COUNT),
        source.key,
        since=(1, 8),
        history=OneRun.INDEPENDENT,
        why_unchecked=f"The gate checks the same rows in `{source.name}`.",
        is_documented=False,
        summarises=source,
    )


def count_rows(condition: str) -> str:
    """Takes an SQL condition, and returns what `count_if` is for the rows that a summary stands for."""
    return f"sum(if({condition}, coalesce({ROW_COUNT.name}, 1L), 0L))"
