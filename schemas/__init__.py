"""Declarations of every table: the single source of truth for columns, keys and their meaning."""

from schemas import bronze, delivery, gold, nights, positions, sends, silver, spark_jobs
from schemas.table import Table

TABLES = (
    *bronze.TABLES,
    *silver.TABLES,
    spark_jobs.SPARK_JOB,
    positions.GROUP_POSITION,
    *delivery.TABLES,
    sends.MISSING_SEND,
    nights.PROGRESS,
    *nights.STATE_TABLES,
    *gold.TABLES,
)
DOCUMENTED = {table.full_name: table for table in TABLES if table.is_documented}


def get_physical_table(table: Table) -> Table:
    """Returns the table whose files hold the rows of a logical one."""
    is_entry = table.layer == "bronze" and table.name in dict(bronze.ENTRY.parts)
    return bronze.ENTRY if is_entry else table
