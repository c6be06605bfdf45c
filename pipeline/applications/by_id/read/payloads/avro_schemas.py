"""Prepares Avro schemas so that a field which no rule uses cannot keep a record from being read."""

import json
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

import fastavro
from fastavro.read import LOGICAL_READERS

FIELD = "value"
"""The one field of the record that `parse_texts` returns."""
_LENIENT = "audit:"
"""Begins the names of our logical types. The library's own stay unchanged, because the user's code may use them."""
_MAX_DECIMAL_BYTES = 1024
"""The time to convert a decimal grows with the square of its size."""


class OutOfRange:
    """Stands for a value that its logical type cannot hold in Python, such as a time after the year 9999."""


def parse_texts(texts: Sequence[str]) -> Any:
    """Parses the schemas that a schema refers to, and then its own, as the only field of a record.

    That record has the same encoding. The library needs it, because it keeps referenced types only with a record,
    and not with a union or a name.
    """
    named: dict[str, Any] = {}
    *references, schema = (_relax(json.loads(text)) for text in texts)
    for reference in references:
        fastavro.parse_schema(reference, named)
    fields = [{"name": FIELD, "type": schema}]
    return fastavro.parse_schema({"type": "record", "name": "_Audited", "fields": fields}, named)


def _relax(schema: Any) -> Any:
    """Makes logical types lenient. Drops defaults, which reading does not need and a registry does not check."""
    if isinstance(schema, list):
        return list(map(_relax, schema))
    if not isinstance(schema, dict):
        return schema
    relaxed = {
        key: _relax(value) if key in ("type", "fields", "items", "values") else value
        for key, value in schema.items()
        if key != "default"
    }
    if logical_type := schema.get("logicalType"):
        relaxed["logicalType"] = f"{_LENIENT}{logical_type}"
        if convert := LOGICAL_READERS.get(f"{schema['type']}-{logical_type}"):
            name = f"{schema['type']}-{relaxed['logicalType']}"
            LOGICAL_READERS[name] = partial(_convert_leniently, convert)
    return relaxed


def _convert_leniently(convert: Callable[..., object], value: object, *schemas: object) -> object:
    """A text that is no UUID is still an id. A bare number is not, as it would be compared with converted times."""
    if isinstance(value, bytes) and len(value) > _MAX_DECIMAL_BYTES:
        return OutOfRange()
    try:
        return convert(value, *schemas)
    except ArithmeticError, KeyError, TypeError, ValueError:
        return value if isinstance(value, str) else OutOfRange()
