"""Limits how many faulty rows become findings. A broken client can fill a whole log with faulty batches."""

from bisect import bisect_right
from collections.abc import Sequence
from typing import NamedTuple

MAX_ROWS = 50_000
"""How many rows of one list reach the driver."""


class RowLimit(NamedTuple):
    """Says how a query is cut if it has more than `MAX_ROWS` rows.

    Its rows need `copy`, `topic` and `partition`, or else `replica_id`. Each partition keeps the first rows of each
    kind, so that a frequent fault cannot hide a rare one.

    Attributes:
        subject: What the rows are, in the plural.
        kinds: SQL expressions, each of which names what is unusual about a row, or is null.
        order: The SQL by which the rows of a partition are sorted.
        unless: An SQL condition for the rows that are always kept, and do not count.
        only_findings: The code and severity of the findings, if a row that is left out can have no other effect.
            Then the run can still pass, unless such a finding could fail it.
    """

    subject: str
    kinds: str
    order: str
    unless: str = "false"
    only_findings: tuple[str, str] | None = None


class RowCount(NamedTuple):
    """How many rows of the same kinds a partition has in a list that was cut, and how many were left out."""

    copy: int
    topic: str
    partition: int
    kinds: list[str]
    total: int
    omitted: int


def choose_quota(totals: Sequence[int]) -> int:
    """Returns how many rows each group may keep so that all fit the limit. It is at least 1."""
    quotas = range(2, MAX_ROWS + 1)
    return 1 + bisect_right(
        quotas, MAX_ROWS, key=lambda quota: sum(min(total, quota) for total in totals)
    )
