"""Arrow schemas of the declared tables."""

from collections.abc import Sequence
from functools import cache
from typing import Any

import pyarrow as pa

from schemas.table import Table

_SCALARS = {
    "string": pa.string(),
    "binary": pa.binary(),
    "long": pa.int64(),
    "bigint": pa.int64(),
    "int": pa.int32(),
    "boolean": pa.bool_(),
    "double": pa.float64(),
}


@cache
def build_arrow_schema(table: Table) -> pa.Schema:
    """The table's columns in order; Spark reads Arrow batches by position."""
    return pa.schema([pa.field(column.name, _parse_type(column.type)) for column in table.columns])


@cache
def parse_ddl(ddl: str) -> pa.Schema:
    """Arrow schema of a DDL string of scalars and of arrays at its end, as `Table.ddl` makes it."""
    fields = [field.strip().split(" ", 1) for field in _split_fields(ddl)]
    return pa.schema([pa.field(name, _parse_type(kind)) for name, kind in fields])


def to_arrow(rows: Sequence[Sequence[Any]], schema: pa.Schema) -> pa.Table:
    """Makes a table of rows whose values are in the order of the schema."""
    columns = zip(*rows, strict=True) if rows else [()] * len(schema)
    arrays = [pa.array(values, field.type) for values, field in zip(columns, schema, strict=True)]
    return pa.Table.from_arrays(arrays, schema=schema)


def _split_fields(ddl: str) -> list[str]:
    """Splits at the commas that are not inside a nested type."""
    fields: list[str] = []
    for part in ddl.split(","):
        if fields and fields[-1].count("<") > fields[-1].count(">"):
            fields[-1] += "," + part
        else:
            fields.append(part)
    return fields


def _parse_type(ddl: str) -> pa.DataType:
    """Arrow type of the DDL subset that the declarations use: scalars, arrays, arrays of structs."""
    if ddl in _SCALARS:
        return _SCALARS[ddl]
    if ddl.startswith("array<") and ddl.endswith(">"):
        return pa.list_(_parse_type(ddl[6:-1]))
    if ddl.startswith("struct<") and ddl.endswith(">"):
        fields = (field.split(":", 1) for field in _split_fields(ddl[7:-1]))
        return pa.struct([pa.field(name, _parse_type(kind)) for name, kind in fields])
    raise ValueError(f"unknown type {ddl}")
