"""Declarations of every table: the single source of truth for columns, keys and their meaning."""

from schemas import bronze, gold, nights, silver

TABLES = (*bronze.TABLES, *silver.TABLES, nights.PROGRESS, *nights.STATE_TABLES, *gold.TABLES)
DOCUMENTED = {table.full_name: table for table in TABLES if table.is_documented}
