"""Reads a small documented table with Arrow, so that a look at it needs no JVM."""

from collections.abc import Mapping

import pyarrow as pa
import pyarrow.compute as pc

from pipeline.model.query import Span
from pipeline.storage.arrow import build_arrow_schema
from pipeline.storage.derived_columns import name_codes
from pipeline.storage.parquet import KIND
from pipeline.storage.tables.run_tables import RunTables
from schemas.table import NAME_SUFFIX, DerivedFrom, Table


def read_small_table(
    table: Table, tables: RunTables, equal_to: Mapping[str, object], max_rows: int
) -> pa.Table | None:
    """Returns the rows of `silver.views.view` that have some values, or None if that takes Spark.

    It takes Spark if more than `max_rows` are stored, if the view computes more than the names of codes, or if a value
    has another type than its column.
    """
    schema = build_arrow_schema(table.add_code_names())
    if _is_computed(table, tables) or not all(_fits(schema, *pair) for pair in equal_to.items()):
        return None
    scan = tables.scan(table, Span.HISTORY)
    if sum(file.row_count for file in scan.files) > max_rows:
        return None
    rows = scan.read()
    for name in table.coded_names:
        rows = rows.append_column(name + NAME_SUFFIX, name_codes(name, rows[name]))
    for name, value in equal_to.items():
        rows = rows.filter(rows[name].is_null() if value is None else pc.equal(rows[name], value))
    return rows.select(schema.names)


def _is_computed(table: Table, tables: RunTables) -> bool:
    """The view of an incremental audit says which night stored a row, and early releases stored fewer tables."""
    if table.layer == "bronze" or tables.history.progress:
        return True
    if not isinstance(table.history, DerivedFrom):
        return False
    source_files = tables.allow_lost().scan(table.history.source).files
    return any(KIND in file.partition for file in source_files)


def _fits(schema: pa.Schema, name: str, value: object) -> bool:
    if name not in schema.names:
        return False
    kind = schema.field(name).type
    if isinstance(value, bool):
        return bool(pa.types.is_boolean(kind))
    if isinstance(value, int):
        return bool(pa.types.is_integer(kind)) and value.bit_length() < 64
    return value is None or (isinstance(value, str) and pa.types.is_string(kind))
