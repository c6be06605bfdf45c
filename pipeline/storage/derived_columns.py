"""Fills the columns that are stored for other readers: the names of codes, and the fields of bronze's `detail`."""

import json

import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.json

from schemas import bronze
from schemas.codes import NAMES_BY_COLUMN
from schemas.table import NAME_SUFFIX


def derive_columns(rows: pa.Table, kind: str, schema: pa.Schema) -> pa.Table:
    """Returns the rows of one kind with the columns of their file. Parquet takes the names as dictionaries."""
    columns = dict(zip(rows.column_names, rows.columns, strict=True))
    if names := bronze.IN_DETAIL.get(kind):
        fields = _parse_json(rows["detail"], pa.schema(map(schema.field, names)))
        columns.update(zip(names, fields.columns, strict=True))
    for name in set(schema.names) - set(columns):
        coded = name.removesuffix(NAME_SUFFIX)
        codes, labels = zip(*NAMES_BY_COLUMN[coded].items(), strict=True)
        numbers = _find_positions(columns[coded], codes)
        columns[name] = pa.DictionaryArray.from_arrays(numbers.combine_chunks(), labels, safe=False)
        schema = schema.set(schema.get_field_index(name), pa.field(name, columns[name].type))
    return pa.table({name: columns[name] for name in schema.names}).cast(schema)


def name_codes(column: str, codes: pa.Array) -> pa.Array:
    """Returns the name of each code in a column such as `state`. An unknown code has none."""
    labels = NAMES_BY_COLUMN[column]
    return pa.array(labels.values()).take(pc.index_in(codes, pa.array(list(labels), codes.type)))


def _find_positions(column: pa.ChunkedArray, codes: tuple[int, ...]) -> pa.ChunkedArray:
    """Kafka's codes count from 0, so they are their own positions unless one is unknown."""
    lowest, highest = (bound or 0 for bound in pc.min_max(column).as_py().values())
    if codes == tuple(range(len(codes))) and lowest >= 0 and highest < len(codes):
        return column
    return pc.index_in(column, pa.array(codes, column.type))


def _parse_json(texts: pa.ChunkedArray, schema: pa.Schema) -> pa.Table:
    lines = texts.fill_null("{}").to_pylist()
    try:
        return pyarrow.json.read_json(
            pa.BufferReader("\n".join(lines).encode()),
            pyarrow.json.ReadOptions(use_threads=False),
            pyarrow.json.ParseOptions(explicit_schema=schema, unexpected_field_behavior="ignore"),
        )
    except pa.ArrowInvalid:  # A row is longer than Arrow's blocks, or a number is too large.
        rows = list(map(json.loads, lines))
        columns = [[_fit(row.get(field.name), field.type) for row in rows] for field in schema]
        return pa.table(columns, schema=schema)


def _fit(value: object, data_type: pa.DataType) -> object:
    """A garbled text may hold any number. One that its column cannot hold stays in `detail` alone."""
    if isinstance(value, int) and pa.types.is_integer(data_type):
        limit = 1 << data_type.bit_width - 1
        return value if -limit <= value < limit else None
    return value
