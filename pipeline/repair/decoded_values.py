"""Adds the values of records as JSON, if the settings have their schema.

Tests: `tests/repair/test_decoded_values.py`.
"""

from collections.abc import Collection, Iterator, Sequence
from functools import partial

import pyarrow as pa
from google.protobuf import json_format
from google.protobuf.message import Message
from pydantic_core import to_json
from pyspark.sql import DataFrame
from pyspark.sql.types import StringType, StructField, StructType

from pipeline.applications.by_id.read.payloads.formats import (
    Decode,
    Decoder,
    Undecodable,
    decode_json,
    load_decoder,
)
from pipeline.applications.by_id.read.topics.events import choose_decoder
from pipeline.settings.record_rules import Format

_COLUMNS = ("decoded_value", "decode_error")
_NO_JSON_FORM = "a field has no form in JSON, such as a time after the year 9999 or an unknown Any"


def add_decoded_values(
    records: DataFrame, topics: Collection[str], formats: Sequence[Format]
) -> DataFrame:
    """Adds two columns, unless no entry of `formats` applies to the values of `topics`. Raises `ConfigError`."""
    decoders = list(map(load_decoder, formats))
    if all(choose_decoder(decoders, topic, "value") is decode_json for topic in topics):
        return records
    added = [StructField(name, StringType()) for name in _COLUMNS]
    schema = StructType([*records.schema, *added])
    return records.mapInArrow(partial(_decode_batches, decoders), schema)


def _decode_batches(
    decoders: Sequence[Decoder], batches: Iterator[pa.RecordBatch]
) -> Iterator[pa.RecordBatch]:
    for batch in batches:
        results = [
            decode_value(choose_decoder(decoders, row["topic"], "value"), row["value"])
            for row in batch.select(["topic", "value"]).to_pylist()
        ]
        for index, name in enumerate(_COLUMNS):
            texts = pa.array([result[index] for result in results], pa.string())
            batch = batch.append_column(name, texts)
        yield batch


def decode_value(decode: Decode, value: bytes | None) -> tuple[str | None, str | None]:
    """Returns the JSON, or else the reason why there is none. A tombstone has neither."""
    if value is None:
        return None, None
    try:
        return _to_json(decode(value)), None
    except Undecodable as error:
        return None, str(error)


def _to_json(decoded: object) -> str:
    try:
        if isinstance(decoded, Message):
            decoded = json_format.MessageToDict(
                decoded,
                always_print_fields_with_no_presence=True,
                preserving_proto_field_name=True,
                descriptor_pool=decoded.DESCRIPTOR.file.pool,
            )
        return to_json(decoded, bytes_mode="base64").decode()
    except json_format.Error, TypeError, ValueError:
        raise Undecodable(_NO_JSON_FORM) from None
