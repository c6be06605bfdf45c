"""Decodes keys and values with libraries, by schemas from files or from a registry.

A Confluent-framed record begins with a zero byte and a schema id of four bytes. For Protobuf, the indexes of the
message in its file follow. Neither JSON nor Protobuf can begin with a zero byte, so only Avro is ambiguous.

Apicurio's `ProtobufSerializer` writes the name of the message instead of the indexes, or before them. Its schema id has
four bytes, or eight, or is in a header.
"""

import io
import json
import os
import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, NamedTuple
from urllib.parse import quote

from pydantic_core import from_json

from pipeline.applications.by_id.read.payloads.proto_files import (
    Texts,
    compile_texts,
    is_descriptor,
    read_texts,
)
from pipeline.applications.by_id.read.payloads.record_limits import (
    MAX_DEPTH,
    TOO_DEEP,
    AvroLimits,
    LimitExceeded,
    check_json,
    check_protobuf,
)
from pipeline.model.errors import ConfigError
from pipeline.model.text import sanitise
from pipeline.settings.record_rules import Format
from pipeline.wire.cursor import read_varint
from pipeline.wire.errors import WireError

AUTH_VARIABLE = "AUDIT_REGISTRY_AUTH"
_FRAME_BYTES = 5
_BEFORE_LONG_ID = bytes(_FRAME_BYTES)
"""No registry gives the id 0, so these zeros begin an id of eight bytes."""
_MESSAGE_NAME = re.compile(rb"([\x03-\x7f])\x0a([\x01-\x7d])")
"""The length of Apicurio's message `Ref`, the tag of its only field, and the length of the name in that field."""
_LOWEST_TAG = 8
"""A message cannot begin with a lower byte, because Protobuf has no field 0."""
_TIMEOUT_S = 10
_MAX_UNKNOWN_IDS = 20
"""A record that only looks framed has an arbitrary schema id. After this many unknown ids, a task stops asking."""
NOT_JSON = "it is not JSON. For Avro or Protobuf, add an entry to gate.records.formats"
NOT_AVRO = "it does not match its Avro schema"
NOT_PROTOBUF = "it does not match its Protobuf schema"
OTHER_MESSAGE = (
    "its message indexes lead to another type than the setting `message` names. Take the schema from the registry. "
    "If the file is the registered schema, leave out `message`"
)
NO_SCHEMA_ID = "it does not begin with a schema id"
_DEPTH_ERROR = re.compile("recursion limit exceeded|MaxDepth|too many levels of nesting")
"""The parsers of JSON and Protobuf have no error class for their limits on depth."""
_SUFFIXES = (".avsc", ".proto", ".desc", ".json")

Decode = Callable[[bytes], object]


class Undecodable(Exception):
    """Says why a record has no id. The message never holds a part of the record, a path or an address."""


def decode_json(data: bytes) -> object:
    try:
        check_json(data)
        return from_json(data[_FRAME_BYTES:] if data[:1] == b"\0" else data, cache_strings="keys")
    except LimitExceeded as error:
        raise Undecodable(str(error)) from None
    except ValueError as error:
        raise Undecodable(TOO_DEEP if _DEPTH_ERROR.search(str(error)) else NOT_JSON) from None


class JsonNumber(float):
    """A number with a fraction or an exponent. `text` has the characters with which it was written."""

    def __init__(self, text: str) -> None:
        self.text = text


def decode_json_with_digits(data: bytes) -> object:
    """Decodes a record again, more slowly, with a `JsonNumber` for each float. Returns None unless it is JSON."""
    try:
        return json.loads(
            data[_FRAME_BYTES:] if data[:1] == b"\0" else data, parse_float=JsonNumber
        )
    except ValueError, RecursionError:
        return None


class JsonSchema:
    """JSON needs no schema to be decoded."""

    def build_decoder(self, settings: Format, has_id: bool) -> Decode:
        return decode_json


class AvroSchema(NamedTuple):
    """The texts of the schemas that a schema refers to, and then its own."""

    texts: Sequence[str]

    def build_decoder(self, settings: Format, has_id: bool) -> Decode:
        import fastavro

        from pipeline.applications.by_id.read.payloads import avro_schemas

        is_framed = has_id or settings.framing == "confluent"
        try:
            schema = avro_schemas.parse_texts(self.texts)
            limits = AvroLimits(schema)
        except Exception as error:
            raise ValueError(f"it is not a valid Avro schema: {error}") from None

        def suggest_framing(data: bytes) -> str:
            may_be_framed = not is_framed and data[:1] == b"\0"
            return ". If it begins with a schema id, set `framing: confluent`" * may_be_framed

        def decode(data: bytes) -> object:
            stream = io.BytesIO(data)
            if is_framed:
                _read_schema_id(data)
                stream.seek(_FRAME_BYTES)
            try:
                limits.check(data, stream.tell())
                decoded: Any = fastavro.schemaless_reader(stream, schema)
                if stream.tell() != len(data):
                    raise ValueError("bytes are left")
            except LimitExceeded as error:
                raise Undecodable(str(error) + suggest_framing(data)) from None
            except RecursionError:  # The schema itself has that many levels.
                raise Undecodable(TOO_DEEP) from None
            except Exception:  # The library raises whatever the wrong bytes lead to.
                raise Undecodable(NOT_AVRO + suggest_framing(data)) from None
            return decoded[avro_schemas.FIELD]

        return decode


class ProtobufSchema(NamedTuple):
    """A `FileDescriptorSet` whose last file is the schema.

    Attributes:
        is_registered_text: It was compiled from the text that a registry holds. Message indexes then count only the
            messages in that text (Confluent: `ProtobufSchema.toMessageName`), and not those that protoc adds for maps.
    """

    descriptors: bytes
    is_registered_text: bool = False

    def build_decoder(self, settings: Format, has_id: bool) -> Decode:
        """Without `has_id`, the file may have its messages in another order than the schema of a record."""
        from google.protobuf import descriptor_pb2, descriptor_pool, message_factory
        from google.protobuf.message import DecodeError

        pool = descriptor_pool.DescriptorPool()
        try:
            files = descriptor_pb2.FileDescriptorSet.FromString(self.descriptors).file
            *_, file = (pool.AddSerializedFile(file.SerializeToString()) for file in files)
        except (DecodeError, TypeError, ValueError) as error:
            raise ValueError(
                f"it is not a descriptor set that includes its imports: {error}"
            ) from None
        types = list(file.message_types_by_name.values())
        types_by_name = dict(file.message_types_by_name)
        declared = None
        if (name := settings.message) and not has_id:
            try:
                declared = types_by_name.get(name) or pool.FindMessageTypeByName(name)
            except KeyError:
                raise ValueError(f"it has no message {name}") from None
            types_by_name[declared.name] = declared
        plain_type = declared or (types[0] if len(types) == 1 else None)

        def find_type(data: bytes) -> tuple[Any, int]:
            if named := _read_message_name(data):
                name, at = named
                if at < len(data) and data[at] < _LOWEST_TAG:
                    _, at = _read_indexes(data, at)
                return types_by_name[name], at
            if data[:1] != b"\0":
                if plain_type is None:
                    raise Undecodable(
                        "its schema has several message types. Choose one with the setting `message`"
                    )
                return plain_type, 0
            indexes, at = _read_indexes(data, _FRAME_BYTES)
            candidates = types
            for index in indexes:
                message_type = self._choose_message(candidates, index)
                candidates = message_type.nested_types
            if declared and message_type is not declared:
                raise Undecodable(OTHER_MESSAGE)
            return message_type, at

        def decode(data: bytes) -> object:
            try:
                message_type, at = find_type(data)
                check_protobuf(message_type, data, at)
                return message_factory.GetMessageClass(message_type).FromString(data[at:])
            except LimitExceeded as error:
                raise Undecodable(str(error)) from None
            except (DecodeError, WireError, LookupError) as error:
                is_too_deep = _DEPTH_ERROR.search(str(error))
                raise Undecodable(TOO_DEEP if is_too_deep else NOT_PROTOBUF) from None

        return decode

    def _choose_message(self, candidates: Sequence[Any], index: int) -> Any:
        """Clients that number a generated class count the entries of maps too. No record is such an entry."""
        declared = [message for message in candidates if not message.GetOptions().map_entry]
        numberings = (declared, candidates) if self.is_registered_text else (candidates, declared)
        for messages in numberings:
            if 0 <= index < len(messages) and messages[index] in declared:
                return messages[index]
        raise IndexError(index)


def _read_message_name(data: bytes) -> tuple[str, int] | None:
    """Returns the name that Apicurio writes before a message, and the index after it."""
    start = _FRAME_BYTES if data[:1] == b"\0" else 0
    if data.startswith(_BEFORE_LONG_ID):
        start += 4
    match = _MESSAGE_NAME.match(data, start)
    if match is None or ord(match[1]) != ord(match[2]) + 2:
        return None
    end = match.end() + ord(match[2])
    name = data[match.end() : end].decode("latin-1")
    return (name, end) if end <= len(data) and name.isascii() and name.isidentifier() else None


def _read_indexes(data: bytes, at: int) -> tuple[list[int], int]:
    """Returns Confluent's message indexes, and the index after them. An empty list stands for the first message."""
    depth, at = read_varint(data, at)
    if not 0 <= depth <= MAX_DEPTH:
        raise Undecodable(NOT_PROTOBUF)
    indexes = []
    for _ in range(depth):
        index, at = read_varint(data, at)
        indexes.append(index)
    return indexes or [0], at


Schema = JsonSchema | AvroSchema | ProtobufSchema


@dataclass
class Decoder:
    """Decodes by one entry of `formats`. The driver reads its files, so that tasks need none.

    Attributes:
        schemas: By schema id. A single file applies to all records, and has the id None.
        auth: `USER:PASSWORD` for the registry.
    """

    settings: Format
    schemas: Mapping[int | None, Schema]
    auth: str = field(default="", repr=False)
    _decoders: dict[int | None, Decode] = field(default_factory=dict)
    _failures: dict[int | None, str] = field(default_factory=dict)
    _outage: str = ""

    def decode(self, data: bytes) -> object:
        """Returns a mapping or a Protobuf message. Raises `Undecodable`."""
        if None in self.schemas:
            schema_id = None
        elif data[:1] == b"{":
            return decode_json(data)
        else:
            schema_id = _read_schema_id(data)
        if schema_id not in self._decoders:
            self._add_decoder(schema_id)
        return self._decoders[schema_id](data)

    def _add_decoder(self, schema_id: int | None) -> None:
        if schema_id in self._failures:
            raise Undecodable(self._failures[schema_id])
        if schema_id not in self.schemas and len(self._failures) >= _MAX_UNKNOWN_IDS:
            raise Undecodable("too many schema ids are unknown")
        try:
            schema = self.schemas.get(schema_id) or self._fetch_schema(schema_id)
            self._decoders[schema_id] = schema.build_decoder(self.settings, schema_id is not None)
        except ValueError as error:
            self._failures[schema_id] = f"schema {schema_id}: {error}"[:300]
            raise Undecodable(self._failures[schema_id]) from None

    def _fetch_schema(self, schema_id: int | None) -> Schema:
        if self.settings.registry is None:
            raise ValueError("the schema folder has no file that is named after this id")
        texts: dict[str, str] = {}

        def add(name: str, path: str) -> str:
            answer = self._ask_registry(path)
            texts[name] = ""  # ends a circle of references
            for reference in answer.get("references") or ():
                if reference["name"] not in texts:
                    subject = quote(reference["subject"], safe="")
                    add(reference["name"], f"subjects/{subject}/versions/{reference['version']:d}")
            del texts[name]
            texts[name] = answer["schema"]
            return str(answer.get("schemaType", "AVRO"))

        try:
            kind = add(f"{schema_id}.proto", f"schemas/ids/{schema_id}")
        except AttributeError, KeyError, TypeError:
            raise ValueError("the answer of the registry is not a schema") from None
        if kind == "PROTOBUF":
            return _compile_protobuf(tuple(texts.items()), is_registered=True)
        return AvroSchema(list(texts.values())) if kind == "AVRO" else JsonSchema()

    def _ask_registry(self, path: str) -> Any:
        import requests

        from pipeline.bronze.cluster.login import https

        if self._outage:
            raise ValueError(self._outage)
        user, _, password = self.auth.partition(":")
        try:
            with https.open_session(https.WHILE_BUSY) as session:
                answer = session.get(
                    f"{str(self.settings.registry).rstrip('/')}/{path}",
                    auth=(user.encode(), password.encode()) if self.auth else None,  # type: ignore[arg-type]  # requests would send text as Latin-1
                    timeout=_TIMEOUT_S,
                    allow_redirects=False,
                )
            if answer.status_code == requests.codes.ok:
                return answer.json()
        except requests.exceptions.SSLError as error:
            self._outage = f"the TLS connection to the registry {https.describe_tls_failure(error)}"
            raise ValueError(self._outage) from None
        except requests.RequestException as error:
            self._outage = f"the registry cannot be read ({type(error).__name__})"
            raise ValueError(self._outage) from None
        hint = f". Check {AUTH_VARIABLE}" if answer.status_code in (401, 403) else ""
        failure = f"the registry answers HTTP {answer.status_code}{hint}"
        if answer.status_code in https.BUSY_STATUSES:
            self._outage = failure  # Otherwise each further schema id would wait as long.
        raise ValueError(failure)


def load_decoder(settings: Format) -> Decoder:
    """Reads the files of an entry. Raises `ConfigError` if one is missing or is no schema."""
    if settings.path is None:
        return Decoder(settings, {}, os.environ.get(AUTH_VARIABLE, ""))
    file = Path(settings.path)
    files: dict[int | None, Path] = {None: file}
    schemas = {}
    try:
        if file.is_dir():
            files = {
                int(path.stem): path
                for path in sorted(file.iterdir())
                if path.stem.isdecimal() and path.suffix in _SUFFIXES
            }
        if not files:
            raise ValueError("no file in this folder is named after a schema id, such as 1.avsc")
        for schema_id, file in files.items():
            schemas[schema_id] = _read_schema(file, has_id=schema_id is not None)
            schemas[schema_id].build_decoder(settings, has_id=schema_id is not None)
    except (OSError, ValueError) as error:
        reason = getattr(error, "strerror", None) or error
        raise ConfigError(sanitise(f"gate.records.formats: {file}: {reason}")) from None
    return Decoder(settings, schemas)


def _read_schema(file: Path, *, has_id: bool) -> Schema:
    content = file.read_bytes()
    match file.suffix:
        case ".avsc":
            return AvroSchema([content.decode("utf-8-sig")])
        case ".proto":
            return _compile_protobuf(read_texts(file), is_registered=has_id)
        case ".desc":
            return ProtobufSchema(content)
        case ".json":
            return JsonSchema()
    raise ValueError(f"the name of a schema file must end in one of {', '.join(_SUFFIXES)}")


def _compile_protobuf(texts: Texts, *, is_registered: bool) -> ProtobufSchema:
    _, own_text = texts[-1]
    return ProtobufSchema(compile_texts(texts), is_registered and not is_descriptor(own_text))


def _read_schema_id(data: bytes) -> int:
    if len(data) < _FRAME_BYTES or data[0]:
        raise Undecodable(NO_SCHEMA_ID)
    return int.from_bytes(data[1:_FRAME_BYTES])
