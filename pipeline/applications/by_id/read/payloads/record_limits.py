"""Checks a key or a value against the limits of decoding, before a library builds it in memory.

A few bytes can stand for gigabytes of objects, or nest them so deeply that the process crashes. The libraries have
no limit on the number of values. Most records are too short to exceed a limit, and are not looked at.
"""

from collections.abc import Iterator
from functools import lru_cache
from itertools import repeat
from typing import Any

from pipeline.wire.cursor import read_uvarint, read_varint
from pipeline.wire.errors import WireError

MAX_VALUES = 1_000_000
MAX_DEPTH = 200
"""The parser of JSON has the same limit. That of Protobuf is 100."""
MAX_AVRO_DEPTH = 64
"""fastavro stops at 200 steps, and a level can take three: a union, the name of a type, and its record."""
MAX_EMPTY_ITEMS = 1_000
"""The items of Avro arrays that take no bytes, such as nulls."""
TOO_MANY = f"it has more than {MAX_VALUES:,} values, which is the limit of the audit"
TOO_LONG_SET = f"its message set is so long that it may have more than {MAX_VALUES:,} values, the limit of the audit"
TOO_DEEP = "it is nested more deeply than the audit can decode"
TOO_MANY_EMPTY = (
    f"its arrays have more than {MAX_EMPTY_ITEMS:,} empty items, which is the limit of the audit"
)

_AVRO_SIZES = {"null": 0, "boolean": 1, "float": 4, "double": 8}
_AVRO_RECORDS = ("record", "error")
_AVRO_PRIMITIVES = (*_AVRO_SIZES, "int", "long", "bytes", "string")
_AVRO_TYPES = (*_AVRO_PRIMITIVES, *_AVRO_RECORDS, "array", "map", "enum", "fixed")
_MAP_KEY = "string"
_PROTOBUF_SIZES = {1: 8, 5: 4}
"""The bytes of each fixed wire type."""
_VARINT, _SIZED, _GROUP_START, _GROUP_END = 0, 2, 3, 4
_FIELDS_PER_VALUE = 8
"""So many fields of a message, or bytes of a packed list, take about as much memory as one value in Python."""


class LimitExceeded(Exception):
    """Names the limit that a record exceeds."""


def check_json(data: bytes) -> None:
    """Raises `LimitExceeded` for too many values. Commas and brackets inside strings count too."""
    if len(data) > MAX_VALUES and sum(map(data.count, (b",", b"[", b"{"))) > MAX_VALUES:
        raise LimitExceeded(TOO_MANY)


class AvroLimits:
    """Checks the records of one schema, which fastavro has parsed."""

    def __init__(self, schema: Any) -> None:
        self._schema = schema
        self._named: dict[str, Any] = schema["__named_schemas"]
        self._is_unbounded = False
        self._free_counts: dict[str, tuple[int, bool]] = {}
        self._empty_arrays: set[int] = set()
        self._most_free = 0
        self._count_free_values(schema, ())
        # Each byte begins at most one value and one item, and each of them brings its free values.
        self._safe_bytes = -1 if self._is_unbounded else MAX_VALUES // (2 + 2 * self._most_free) - 1

    def check(self, data: bytes, at: int) -> None:
        """Takes a record that begins at an index.

        Raises:
            LimitExceeded: It exceeds a limit.
            WireError: It does not match the schema.
        """
        if len(data) > self._safe_bytes:
            self._walk(data, at)

    def _resolve(self, schema: Any) -> tuple[str, Any]:
        """Returns the name of a schema's type, and its definition.

        A schema may have a record named `map` or `string`. As in fastavro, such a name still means Avro's own type.
        """
        if isinstance(schema, str):
            if schema in _AVRO_PRIMITIVES or schema not in self._named:
                return schema, None
            schema = self._named[schema]
        if isinstance(schema, list):
            return "union", schema
        if schema["type"] not in _AVRO_TYPES and schema["type"] in self._named:
            return self._resolve(schema["type"])
        return schema["type"], schema

    def _count_free_values(self, schema: Any, parents: tuple[str, ...]) -> tuple[int, bool]:
        """Returns how many values of a type take no bytes of their own, and whether the whole type takes none."""
        kind, definition = self._resolve(schema)
        if kind in _AVRO_RECORDS:
            return self._count_free_fields(definition, parents)
        if kind == "null" or (kind == "fixed" and not definition["size"]):
            self._most_free = max(self._most_free, 1)
            return 1, True
        if kind == "union":
            for branch in definition:
                self._count_free_values(branch, parents)
        elif kind == "map":
            self._count_free_values(definition["values"], parents)
        elif kind == "array" and self._count_free_values(definition["items"], parents)[1]:
            self._is_unbounded = True
            self._empty_arrays.add(id(definition))
        return 0, False

    def _count_free_fields(self, record: Any, parents: tuple[str, ...]) -> tuple[int, bool]:
        name = record["name"]
        if name in parents:
            self._is_unbounded = True
            return 0, False
        if name not in self._free_counts:
            inside = (*parents, name)
            fields = [self._count_free_values(field["type"], inside) for field in record["fields"]]
            count = 1 + sum(count for count, _ in fields)
            self._free_counts[name] = count, all(is_empty for _, is_empty in fields)
            self._most_free = max(self._most_free, count)
        return self._free_counts[name]

    def _walk(self, data: bytes, at: int) -> None:
        """Follows the encoding without building a value, and without recursion."""
        empty_count = 0

        def read_number() -> int:
            nonlocal at
            number, at = read_varint(data, at, 64)
            return number

        def list_items(collection: Any) -> Iterator[Any]:
            nonlocal empty_count
            while count := read_number():
                if count < 0:
                    read_number()  # The size of the block.
                count = abs(count)
                empty_count += count if id(collection) in self._empty_arrays else 0
                if empty_count > MAX_EMPTY_ITEMS:
                    raise LimitExceeded(TOO_MANY_EMPTY)
                if collection["type"] == "array":
                    yield from repeat(collection["items"], min(count, MAX_VALUES + 1))
                    continue
                for _ in range(count):
                    yield from (_MAP_KEY, collection["values"])

        stack: list[Iterator[Any]] = [(field["type"] for field in self._schema["fields"])]
        value_count = 0
        while stack:
            if (schema := next(stack[-1], None)) is None:
                stack.pop()
                continue
            kind, definition = self._resolve(schema)
            while kind == "union":
                if not 0 <= (index := read_number()) < len(definition):
                    raise WireError("a union has no such branch")
                kind, definition = self._resolve(definition[index])
            if kind in _AVRO_RECORDS:
                stack.append(field["type"] for field in definition["fields"])
            elif kind in ("array", "map"):
                stack.append(list_items(definition))
            elif kind in ("string", "bytes"):
                size = read_number()
                at += size if size >= 0 else len(data)
            elif kind == "fixed":
                at += definition["size"]
            elif kind in _AVRO_SIZES:
                at += _AVRO_SIZES[kind]
            else:
                read_number()
            if at > len(data):
                raise WireError("the data ends inside a value")
            if (value_count := value_count + 1) > MAX_VALUES:
                raise LimitExceeded(TOO_MANY)
            if len(stack) > MAX_AVRO_DEPTH + 1:
                raise LimitExceeded(TOO_DEEP)


def check_protobuf(message_type: Any, data: bytes, at: int) -> None:
    """Takes the descriptor of a message that begins at an index.

    Raises:
        LimitExceeded: It has too many values, or is nested too deeply.
        WireError: It is not a message.
    """
    heaviest = _find_heaviest(message_type)
    if len(data) * heaviest <= MAX_VALUES:
        return
    stack = [(message_type, len(data))]
    value_count = 0
    while stack:
        parent, end = stack[-1]
        if at >= end:
            stack.pop()
            continue
        tag, at = read_uvarint(data, at)
        number, wire_type = divmod(tag, 8)
        field = _list_fields(parent).get(number) if parent else None
        child = field.message_type if field else None
        value_count += _weigh(child) if child else 1
        if wire_type == _SIZED:
            size, at = read_uvarint(data, at)
            if child:
                stack.append((child, min(at + size, end)))
            else:
                value_count += _weigh_packed(field, min(size, end - at))
                at += size
        elif wire_type == _GROUP_START and _is_message_set(parent):
            # Such a group can name its type after its bytes. So every two bytes of the set count as the heaviest type.
            value_count += (end - at) // 2 * heaviest
            at = end
            if value_count > MAX_VALUES:
                raise LimitExceeded(TOO_LONG_SET)
        elif wire_type == _GROUP_START:
            stack.append((child, end))
        elif wire_type == _GROUP_END:
            stack.pop()
        else:
            at = _skip_number(data, at, wire_type)
        if value_count > MAX_VALUES:
            raise LimitExceeded(TOO_MANY)
        if len(stack) > MAX_DEPTH:
            raise LimitExceeded(TOO_DEEP)


def _skip_number(data: bytes, at: int, wire_type: int) -> int:
    """Takes the index of a varint or of a number with a fixed size, and returns the index after it."""
    if wire_type == _VARINT:
        return read_uvarint(data, at, 64)[1]
    if wire_type not in _PROTOBUF_SIZES:
        raise WireError("a field has an unknown wire type")
    return at + _PROTOBUF_SIZES[wire_type]


def _is_message_set(message_type: Any) -> bool:
    return bool(message_type and message_type.GetOptions().message_set_wire_format)


def _weigh_packed(field: Any, size_bytes: int) -> int:
    """Returns the weight of the numbers in a packed list. A string, bytes and an unknown field add none."""
    is_packed = field and field.type not in (field.TYPE_STRING, field.TYPE_BYTES)
    return size_bytes // _FIELDS_PER_VALUE if is_packed else 0


@lru_cache(maxsize=1024)
def _list_fields(message_type: Any) -> dict[int, Any]:
    """Returns the fields of a message by number, with the extensions that the schema declares for it."""
    extensions = message_type.file.pool.FindAllExtensions(message_type)
    return {field.number: field for field in (*message_type.fields, *extensions)}


def _weigh(message_type: Any) -> int:
    """A message takes memory for all its fields, also for those that are not set."""
    return 1 + len(message_type.fields) // _FIELDS_PER_VALUE


@lru_cache(maxsize=1024)
def _find_heaviest(message_type: Any) -> int:
    """Returns the highest weight of the types that a message can contain."""
    found = {message_type}
    pending = [message_type]
    while pending:
        fields = _list_fields(pending.pop()).values()
        children = {field.message_type for field in fields} - {None} - found
        found |= children
        pending += children
    return max(map(_weigh, found))
