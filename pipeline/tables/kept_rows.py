"""Keeps rows on the executors, so that several queries can use them without planning and computing them again."""

from __future__ import annotations

from pyspark.sql import DataFrame


def keep_rows(rows: DataFrame, *, is_repeatable: bool = True, is_lazy: bool = False) -> DataFrame:
    """Returns the same rows with a plan of one step.

    Args:
        is_repeatable: Computing the rows again gives the same rows. That is not so if they come straight from a
            user's table that has no version to pin.
        is_lazy: Leave the last stage of the work to the first query that needs the rows.
    """
    return rows.localCheckpoint(eager=not is_lazy)
