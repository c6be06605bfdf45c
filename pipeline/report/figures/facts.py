"""What the pictures and the health checklist of the page have in common."""

from __future__ import annotations

from functools import cached_property
from typing import Any, NamedTuple

import numpy as np
import pyarrow as pa
from markupsafe import Markup
from pyarrow.compute import field

from pipeline.storage import stored
from pipeline.storage.grouping import Grouping, make_grouper
from schemas import silver

Array = np.ndarray[Any, Any]
MAX_LINES = 8
"""A picture shows at most this many partitions or ids."""


class Picture(NamedTuple):
    """One picture of the page with its caption. `svg` is None if there is nothing to draw."""

    title: str
    svg: Markup | None
    words: str


class ReportTables:
    """The tables of one run. `group` is `group_table` for them; large tables are never read whole."""

    def __init__(self, output: str, run_id: str) -> None:
        self.output, self.run_id = output, run_id
        self.group = make_grouper(output, run_id)
        self.replicas = stored.read_rows(silver.REPLICA, output, run_id).to_pylist()

    @cached_property
    def ids(self) -> pa.Table:
        """Each `transactional_id` with the `count` of its transactions, of which `fences_sum` were fenced."""
        is_fenced = field("cause").isin(["fence"])
        by_id = Grouping(["transactional_id"], computed={"fences": is_fenced}, sum=["fences"])
        return self.group(silver.TRANSACTION, ("transactional_id", "cause"), by_id)[0]


def thin_points(times: Array, values: Array, limit: int = 240) -> list[tuple[float, float]]:
    """Returns at most `limit` points in the order of time, keeping the highest of each stretch."""
    order = np.argsort(times, kind="stable")
    times, values = times[order], values[order]
    if len(times) > limit:
        size = -(-len(times) // limit)
        chosen = [
            start + values[start : start + size].argmax() for start in range(0, len(times), size)
        ]
        times, values = times[chosen], values[chosen]
    return list(zip(times.astype(float).tolist(), values.astype(float).tolist(), strict=True))
