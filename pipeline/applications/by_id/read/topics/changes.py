"""Reads what a record does to the row of its key. It knows Debezium's change events, with or without Connect's schema.

    {"op": "u", "before": ..., "after": ..., "source": {"lsn": 7}, "ts_ms": ...}     an envelope
    {"id": 3, "__deleted": "true", "__lsn": 7}                                       after ExtractNewRecordState

After a crash, Debezium sends changes again with a new `ts_ms`. Their `source` still has the same place in the database.
"""

import re
from collections.abc import Mapping, Sequence
from decimal import Decimal
from enum import StrEnum
from hashlib import blake2b
from typing import Any, NamedTuple

import pyarrow as pa

from pipeline.applications.by_id.read.payloads.formats import (
    Decode,
    Decoder,
    Undecodable,
    decode_json,
)
from pipeline.applications.by_id.read.payloads.identity import (
    Values,
    hash_columns,
    pick_field,
    rank_column,
    spell_number,
)
from pipeline.applications.by_id.read.topics.events import choose_decoder
from pipeline.wire.content import DIGEST_BYTES

VERSION = pa.list_(pa.int64())
CHANGE = pa.schema(
    {
        "change_id": pa.string(),
        "change_version": VERSION,
        "change_kind": pa.string(),
        "change_content": pa.binary(),
        "change_data": pa.binary(),
        "change_has_source": pa.bool_(),
        "change_source_table": pa.string(),
        "change_problem": pa.string(),
    }
)
"""The id, the content and the data are hashes, and only Debezium's changes have data (see `Change`).

Records with a source and the same content are one change of the database.
"""
_FLAT_POSITIONS = {
    "__lsn",
    "__pos",
    "__source_lsn",
    "__source_pos",
    "__source_scn",
    "__source_change_lsn",
}
_FLAT_FIELDS = {
    *_FLAT_POSITIONS,
    *("__op", "__deleted", "__snapshot", "__source_snapshot"),
    *("__source_ts_ms", "__source_ts_us", "__source_ts_ns"),
}
"""A record with any of these is a flattened change."""
_OF_CONNECTOR = ("sequence", "version")
"""These fields of `source` can differ after a restart: the last commit that the connector has seen, and its release."""
_BINLOG_FILE = re.compile(r"[^:]+\.([0-9]{6,})")
_FRACTION = re.compile(rb"-?(0|[1-9][0-9]*)\.[0-9]+")
_FLAT_SEND_TIMES = {"__ts_ms", "__ts_us", "__ts_ns"}


class ChangeKind(StrEnum):
    WRITE = "write"
    SNAPSHOT = "snapshot"
    DELETE = "delete"
    """A tombstone or a delete event."""
    MARK = "mark"
    """It says that its row is deleted, but sinks often store it like any other record."""
    TRUNCATE = "truncate"


_OPERATIONS = {"r": ChangeKind.SNAPSHOT, "d": ChangeKind.DELETE, "t": ChangeKind.TRUNCATE}


class KeyForm(StrEnum):
    """How a column of a table holds a part of its key. That decides whether `1.10` is a text or a number."""

    TEXT = "text"
    FRACTION = "fraction"
    OTHER = "other"


class Change(NamedTuple):
    """Only Debezium's changes have more than a kind.

    Attributes:
        identity: What stays the same if it is sent again. It needs a place in the database.
        data: The row after the change.
        source_table: Several tables can share a topic.
    """

    kind: ChangeKind
    identity: str | None = None
    data: str | None = None
    source_table: str | None = None


class ChangeReader(NamedTuple):
    """`by` and `version` are parts of a record, or empty. A topic without a format gets that of `input_topic`.

    If the ids are joined with those of a table, `key_forms` has one entry for each part of `by`.
    """

    by: str
    version: str
    decoders: Sequence[Decoder]
    hash_key: bytes
    input_topic: str | None = None
    key_forms: Sequence[KeyForm] = ()

    @property
    def needs_headers(self) -> bool:
        return any(part.startswith("header.") for part in self._parts)

    @property
    def _parts(self) -> list[str]:
        return list(filter(None, (*self.by.split(","), *self.version.split(","))))

    def read(self, records: Sequence[Mapping[str, Any]]) -> pa.RecordBatch:
        """Returns a row of `CHANGE` for each record, which has the columns of Spark's Kafka source."""
        topics = {record["topic"] for record in records}
        decoders = {topic: self._choose_decoders(topic) for topic in topics}
        fields: dict[str, list[object]] = {part: [] for part in self._parts}
        rows = []
        needs_headers = self.needs_headers
        for record in records:
            payload = Payload(record, decoders[record["topic"]])
            for part, values in fields.items():
                values.append(payload.read_part(part))
            rows.append(
                self._describe(payload, payload.read_flat_headers() if needs_headers else {})
            )
        if self.version:
            versions = rank_versions([(part, fields[part]) for part in self.version.split(",")])
            _add_column(rows, "change_version", versions)
        if self.by:
            columns = [fields[part] for part in self.by.split(",")]
            for at, form in enumerate(self.key_forms):
                columns[at] = [_convert_key(value, form) for value in columns[at]]
            _add_column(rows, "change_id", hash_ids(columns, self.by, self.hash_key))
        return pa.RecordBatch.from_pylist(rows, CHANGE)

    def _choose_decoders(self, topic: str) -> dict[str, Decode]:
        chosen = {}
        for place in ("key", "value"):
            chosen[place] = choose_decoder(self.decoders, topic, place)
            if chosen[place] is decode_json and self.input_topic:
                chosen[place] = choose_decoder(self.decoders, self.input_topic, place)
        return chosen

    def _describe(self, payload: Payload, headers: Mapping[str, str]) -> dict[str, object]:
        problem = payload.problem  # A value of which no field is declared may have any format.
        value = payload.record.get("value")
        change = Change(ChangeKind.DELETE)
        if value is not None:
            change = classify_change(payload.decode("value"), headers)
        content = (value or b"") if change.identity is None else change.identity.encode()
        return {
            "change_kind": change.kind.value,
            "change_content": self._hash(content),
            "change_data": None if change.data is None else self._hash(change.data.encode()),
            "change_has_source": change.identity is not None,
            "change_source_table": change.source_table,
            "change_problem": problem,
        }

    def _hash(self, content: bytes) -> bytes:
        return blake2b(self.hash_key + content, digest_size=DIGEST_BYTES).digest()


class Payload:
    """Decodes the key and the value of a record at most once. What cannot be read is None."""

    def __init__(self, record: Mapping[str, Any], decoders: Mapping[str, Decode]) -> None:
        self.record = record
        self.problem: str | None = None
        self._decoders = decoders
        self._documents: dict[str, object] = {}

    def decode(self, place: str) -> object:
        if place not in self._documents:
            data = self.record.get(place)
            try:
                self._documents[place] = None if data is None else self._decoders[place](data)
            except Undecodable as error:
                self._documents[place] = None
                self.problem = str(error)
        return self._documents[place]

    def read_flat_headers(self) -> dict[str, str]:
        """Returns what `add.headers` of ExtractNewRecordState has added."""
        return {
            name: value.decode(errors="replace")
            for name, value in self.record.get("headers") or ()
            if name in _FLAT_FIELDS and value is not None
        }

    def read_part(self, part: str) -> object:
        place, _, name = part.partition(".")
        if place == "header":
            return dict(self.record.get("headers") or ()).get(name)
        data = self.record.get(place)
        return pick_field([self.decode(place)], [data], part)[0] if name else data


def _convert_key(value: object, form: KeyForm) -> object:
    """Returns a part of a record's id as the table would hold it. Keys are joined by one hash, without a sieve."""
    if form is KeyForm.TEXT and isinstance(value, float | Decimal):
        return spell_number(value)
    text = value.encode() if isinstance(value, str) else value
    if form is KeyForm.FRACTION and isinstance(text, bytes) and _FRACTION.fullmatch(text):
        return Decimal(text.decode())
    return value


def _add_column(rows: list[dict[str, object]], name: str, column: Values) -> None:
    for number, (row, value) in enumerate(zip(rows, column.values, strict=True)):
        row[name] = value
        row["change_problem"] = row["change_problem"] or column.reasons.get(number)


def hash_ids(columns: Sequence[Sequence[object]], identity: str, hash_key: bytes) -> Values:
    """Returns a text for each id, which is the same for a record and a row. It is None if a part is missing."""
    hashes, reasons = hash_columns(columns, identity, hash_key)
    pairs = enumerate(hashes[:, :2])
    texts = [None if row in reasons else pair.tobytes().hex() for row, pair in pairs]
    return Values(texts, reasons)


def rank_versions(fields: Sequence[tuple[str, Sequence[object]]]) -> Values:
    """Takes the name and the values of each field. Returns a list of numbers for each version, or None."""
    if len(fields) > 1:
        fields = [(name, list(map(_number_binlog_file, values))) for name, values in fields]
    columns = [rank_column(values, name) for name, values in fields]
    reasons = {row: reason for column in columns for row, reason in column.reasons.items()}
    versions = enumerate(zip(*(column.values for column in columns), strict=True))
    return Values([None if row in reasons else list(parts) for row, parts in versions], reasons)


def _number_binlog_file(value: object) -> object:
    """As a text, `binlog.1000000` would come before `binlog.999999`."""
    text = value.decode(errors="replace") if isinstance(value, bytes) else value
    match = _BINLOG_FILE.fullmatch(text) if isinstance(text, str) else None
    return match[1] if match else value


def classify_change(document: object, headers: Mapping[str, str] | None = None) -> Change:
    """Takes a decoded value. The `headers` count as fields of a flattened change."""
    fields = list_fields(document)
    if "payload" in fields and fields.keys() <= {"schema", "payload"}:
        if fields["payload"] is None and "schema" in fields:
            return Change(ChangeKind.MARK)
        fields = list_fields(fields["payload"])
    source = list_fields(fields.get("source"))
    if isinstance(fields.get("op"), str) and (source or fields.keys() & {"before", "after"}):
        return _read_envelope(fields, source)
    return _read_flattened({**headers, **fields} if headers else fields)


def _read_envelope(fields: Mapping[str, Any], source: Mapping[str, Any]) -> Change:
    kind = _OPERATIONS.get(fields["op"], ChangeKind.WRITE)
    table = ascii([source.get(name) for name in ("db", "schema", "table")])
    place = [item for item in source.items() if item[0] not in _OF_CONNECTOR]
    if not place:
        return Change(kind, source_table=table)
    data = ascii(fields.get("after"))
    return Change(kind, ascii((fields["op"], place)) + data, data, table)


def _read_flattened(fields: Mapping[str, Any]) -> Change:
    if _FLAT_FIELDS.isdisjoint(fields):
        return Change(ChangeKind.WRITE)
    snapshot = fields.get("__snapshot") or fields.get("__source_snapshot") or "false"
    kind = ChangeKind.WRITE
    if fields.get("__deleted") in ("true", True) or fields.get("__op") == "d":
        kind = ChangeKind.MARK
    elif fields.get("__op") == "r" or str(snapshot).lower() != "false":
        kind = ChangeKind.SNAPSHOT
    columns = [item for item in fields.items() if not item[0].startswith("__")]
    data = ascii(None if kind is ChangeKind.MARK else columns)
    if _FLAT_POSITIONS.isdisjoint(fields):
        return Change(kind, data=data)
    identity = ascii([item for item in fields.items() if item[0] not in _FLAT_SEND_TIMES])
    return Change(kind, identity, data)


def list_fields(document: object) -> Mapping[str, Any]:
    """Takes a decoded key or value, or a part of one. Only an object or a message has fields."""
    if isinstance(document, dict):
        return document
    if hasattr(document, "ListFields"):  # a Protobuf message
        return {field.name: value for field, value in document.ListFields()}
    return {}
