"""What the outputs of earlier releases store differently. Every later release has to open them.

Most differences need no code: a table that an output lacks is empty, and a column that a file lacks is null.
"""

from __future__ import annotations

from schemas import gold, silver
from schemas.table import Table

MADE_TOGETHER = {
    member: union
    for union in (silver.COORDINATOR, silver.PARTITION_HISTORY)
    for member in union.members
}
"""Output formats 1 and 2 store these tables together, in a Delta table with the name of their union."""

UNSTORED_TABLES = dict.fromkeys((silver.LSO, silver.PRODUCER_EPOCH), silver.PARTITION_HISTORY)
"""Output formats 1 and 2 do not store these tables, but only the union from whose rows they are computed."""

LATER_TABLES = frozenset({gold.FIGURE})
"""The tables that an output may lack although its runs are complete."""


def map_silver_tables(version: str | None) -> dict[Table, Table]:
    """Returns each silver table that a version of the audit offered, with the Delta table that it needs."""
    if version != "1.0.0":
        return {table: table for table in silver.TABLES if table not in LATER_TABLES}
    alone = {table: table for table in (silver.REPLICA, silver.COMMITTED_OFFSET)}
    return alone | MADE_TOGETHER | UNSTORED_TABLES
