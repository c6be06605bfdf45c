"""Reads what a record does to the row of its key. It knows Debezium's change events, with or without Connect's schema.

    {"op": "u", "before": ..., "after": ..., "source": {"lsn": 7}, "ts_ms": ...}     an envelope
    {"id": 3, "__deleted": "true", "__lsn": 7}                                       after ExtractNewRecordState

After a crash, Debezium sends changes again with a new `ts_ms`. Their `source` still has the same place in the database.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from enum import StrEnum
from hashlib import blake2b
from typing import Any, NamedTuple

import pyarrow as pa

from pipeline.records.events import choose_decoder
from pipeline.records.formats import Decode, Decoder, Undecodable, decode_json
from pipeline.records.identity import Values, hash_columns, pick_field, rank_column
from pipeline.wire.content import DIGEST_BYTES

CHANGE = pa.schema(
    {
        "change_id": pa.string(),
        "change_version": pa.int64(),
        "change_kind": pa.string(),
        "change_content": pa.binary(),
        "change_has_source": pa.bool_(),
        "change_problem": pa.string(),
    }
)
"""The id and the content are hashes. Records with a source and the same content are one change of the database."""
_FLAT_POSITIONS = {"__lsn", "__source_lsn", "__source_pos", "__source_scn", "__source_change_lsn"}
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


class ChangeReader(NamedTuple):
    """`by` and `version` are parts of a record, or empty. A topic without a format gets that of `input_topic`."""

    by: str
    version: str
    decoders: Sequence[Decoder]
    hash_key: bytes
    input_topic: str | None = None

    @property
    def needs_headers(self) -> bool:
        return any(part.startswith("header.") for part in self._parts)

    @property
    def _parts(self) -> list[str]:
        return list(filter(None, (*self.by.split(","), self.version)))

    def read(self, records: Sequence[Mapping[str, Any]]) -> pa.RecordBatch:
        """Returns a row of `CHANGE` for each record, which has the columns of Spark's Kafka source."""
        topics = {record["topic"] for record in records}
        decoders = {topic: self._choose_decoders(topic) for topic in topics}
        fields: dict[str, list[object]] = {part: [] for part in self._parts}
        rows = []
        for record in records:
            payload = _Payload(record, decoders[record["topic"]])
            for part, values in fields.items():
                values.append(payload.read_part(part))
            rows.append(self._describe(payload))
        if self.version:
            _add_column(rows, "change_version", rank_column(fields[self.version], self.version))
        if self.by:
            columns = [fields[part] for part in self.by.split(",")]
            _add_column(rows, "change_id", hash_ids(columns, self.by, self.hash_key))
        return pa.RecordBatch.from_pylist(rows, CHANGE)

    def _choose_decoders(self, topic: str) -> dict[str, Decode]:
        chosen = {}
        for place in ("key", "value"):
            chosen[place] = choose_decoder(self.decoders, topic, place)
            if chosen[place] is decode_json and self.input_topic:
                chosen[place] = choose_decoder(self.decoders, self.input_topic, place)
        return chosen

    def _describe(self, payload: _Payload) -> dict[str, object]:
        problem = payload.problem  # A value of which no field is declared may have any format.
        value = payload.record.get("value")
        kind, change = ChangeKind.DELETE, None
        if value is not None:
            kind, change = classify_change(payload.decode("value"))
        content = (value or b"") if change is None else change.encode()
        return {
            "change_kind": kind.value,
            "change_content": blake2b(self.hash_key + content, digest_size=DIGEST_BYTES).digest(),
            "change_has_source": change is not None,
            "change_problem": problem,
        }


class _Payload:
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

    def read_part(self, part: str) -> object:
        place, _, name = part.partition(".")
        if place == "header":
            return dict(self.record.get("headers") or ()).get(name)
        return pick_field([self.decode(place)], part)[0] if name else self.record.get(place)


def _add_column(rows: list[dict[str, object]], name: str, column: Values) -> None:
    for number, (row, value) in enumerate(zip(rows, column.values, strict=True)):
        row[name] = value
        row["change_problem"] = row["change_problem"] or column.reasons.get(number)


def hash_ids(columns: Sequence[Sequence[object]], identity: str, hash_key: bytes) -> Values:
    """Returns a text for each id, which is the same for a record and a row. It is None if a part is missing."""
    hashes, reasons = hash_columns(columns, identity, hash_key)
    texts = [None if row in reasons else pair.tobytes().hex() for row, pair in enumerate(hashes)]
    return Values(texts, reasons)


def classify_change(document: object) -> tuple[ChangeKind, str | None]:
    """Returns the kind of a decoded value, and for a change of Debezium, what stays the same if it is sent again."""
    fields = _list_fields(document)
    if "payload" in fields and fields.keys() <= {"schema", "payload"}:
        if fields["payload"] is None and "schema" in fields:
            return ChangeKind.MARK, None
        fields = _list_fields(fields["payload"])
    source = _list_fields(fields.get("source"))
    if isinstance(fields.get("op"), str) and (source or fields.keys() & {"before", "after"}):
        # The sequence also has the last commit that the connector has seen since its start.
        place = [(name, value) for name, value in source.items() if name != "sequence"]
        change = ascii((fields["op"], fields.get("after"), place)) if place else None
        return _OPERATIONS.get(fields["op"], ChangeKind.WRITE), change
    kind = ChangeKind.SNAPSHOT if fields.get("__op") == "r" else ChangeKind.WRITE
    if fields.get("__deleted") in ("true", True) or fields.get("__op") == "d":
        kind = ChangeKind.MARK
    if _FLAT_POSITIONS.isdisjoint(fields):
        return kind, None
    return kind, ascii([item for item in fields.items() if item[0] not in _FLAT_SEND_TIMES])


def _list_fields(document: object) -> Mapping[str, Any]:
    if isinstance(document, dict):
        return document
    if hasattr(document, "ListFields"):  # a Protobuf message
        return {field.name: value for field, value in document.ListFields()}
    return {}
