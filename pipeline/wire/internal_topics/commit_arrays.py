"""Decodes many offset commits at once. They are nearly all of a usual `__consumer_offsets`.

Brokers write the value versions 3 and 4 since Kafka 2.1:

    version   offset   leader epoch   metadata              commit time   tags
    3         int64    int32          int16 length, bytes   int64
    4         int64    int32          varint length, bytes  int64         none, or the topic id

A batch with any other record is left to `group_offsets.decode`, which also reports all errors.
"""

from collections.abc import Iterator
from typing import NamedTuple

import numpy as np
import pyarrow as pa

from pipeline.wire.arrays import Array, Chunk, build_dtype, gather
from pipeline.wire.errors import WireError
from pipeline.wire.internal_topics import group_offsets
from pipeline.wire.internal_topics.group_offsets import TAG_TOPIC_ID, TOPIC_ID_BYTES, OffsetCommit
from pipeline.wire.record_arrays import RecordArrays, locate_records

_HEAD = build_dtype({"value_version": "h", "offset": "q", "leader_epoch": "i"})
_LENGTH = np.dtype(">h")
_TIME = np.dtype(">q")
_SHORTEST_VALUE = _HEAD.itemsize + _LENGTH.itemsize + _TIME.itemsize
_TOPIC_ID_TAG = (1, TAG_TOPIC_ID, TOPIC_ID_BYTES)
"""The bytes before a topic id: the number of tags, the tag, and its size."""
_KEY = pa.struct([("group_id", pa.string()), ("topic", pa.string()), ("partition", pa.int32())])


class Commits(NamedTuple):
    """The commits of some whole batches, in file order.

    Attributes:
        indices: The batch of each commit.
        fields: The fields of `OffsetCommit`, except for the expiry, which these versions lack.
    """

    indices: Array
    record_offsets: Array
    fields: dict[str, Array | pa.Array]


def decode_commits(chunk: Chunk, indices: Array) -> Iterator[Commits]:
    """Decodes those of some batches that hold nothing but usual commits."""
    starts, sizes = chunk.locate(indices)
    places = zip(indices.tolist(), starts.tolist(), (starts + sizes).tolist(), strict=True)
    batches = ((index, chunk.data[start:end]) for index, start, end in places)
    for located in locate_records(batches):
        records = located.select(_is_in_usual_batch(located, _has_usual_frame(chunk, located)))
        if not len(records.batch):
            continue
        heads = gather(records.data, _HEAD, records.value_at)
        time_at, has_usual_value = _locate_times(records, heads["value_version"])
        keys = _decode_keys(records)
        has_commit_key = keys.is_valid().to_numpy(zero_copy_only=False)
        is_usual = _is_in_usual_batch(records, has_usual_value & has_commit_key)
        if not is_usual.any():
            continue

        fields = dict(zip((field.name for field in _KEY), keys.filter(is_usual).flatten()))
        fields |= {name: heads[name].astype(np.int64)[is_usual] for name in _HEAD.names or ()}
        fields["commit_timestamp_ms"] = gather(records.data, _TIME, time_at[is_usual])
        record_offsets = chunk.arrays.base_offset[records.batch] + records.offset_delta
        yield Commits(records.batch[is_usual], record_offsets[is_usual], fields)


def _is_in_usual_batch(records: RecordArrays, is_usual: Array) -> Array:
    return ~np.isin(records.batch, records.batch[~is_usual])


def _has_usual_frame(chunk: Chunk, records: RecordArrays) -> Array:
    """Flags the records that are in order, and have a key, room for a commit and no header."""
    last_deltas = chunk.arrays.last_offset - chunk.arrays.base_offset
    is_first = np.diff(records.batch, prepend=-1) != 0
    is_in_order = is_first | (np.diff(records.offset_delta, prepend=0) > 0)
    is_in_order &= records.offset_delta <= last_deltas[records.batch]
    header_counts = np.frombuffer(records.data, np.uint8)[records.headers_at]
    has_no_header = (header_counts == 0) & (records.headers_at + 1 == records.end)
    has_room = (records.key_size > 0) & (records.value_size >= _SHORTEST_VALUE)
    return np.asarray(is_in_order & has_no_header & has_room)


def _locate_times(records: RecordArrays, versions: Array) -> tuple[Array, Array]:
    """Returns the position of each commit time, and whether the value has one of the two layouts."""
    octets = np.frombuffer(records.data, np.uint8)
    length_at = records.value_at + _HEAD.itemsize
    classic_length = gather(records.data, _LENGTH, length_at).astype(np.int64)
    compact_length = octets[length_at].astype(np.int64) - 1
    is_classic = (versions == 3) & (classic_length >= 0)
    is_flexible = (versions == 4) & (compact_length >= 0) & (octets[length_at] <= 0x7F)
    time_at = length_at + np.where(
        is_classic, _LENGTH.itemsize + classic_length, 1 + compact_length
    )

    tags_at = time_at + _TIME.itemsize
    tags_bytes = records.headers_at - tags_at
    has_no_tag = (tags_bytes == 1) & (octets.take(tags_at, mode="clip") == 0)
    has_topic_id = tags_bytes == len(_TOPIC_ID_TAG) + TOPIC_ID_BYTES
    for distance, expected in enumerate(_TOPIC_ID_TAG):
        has_topic_id &= octets.take(tags_at + distance, mode="clip") == expected
    return time_at, (is_classic & (tags_bytes == 0)) | (is_flexible & (has_no_tag | has_topic_id))


def _decode_keys(records: RecordArrays) -> pa.StructArray:
    """Decodes each distinct key once. The result is null for a key that is not that of a commit."""
    bounds = np.column_stack((records.key_at, records.key_at + records.key_size)).ravel()
    buffers = [None, pa.py_buffer(bounds), pa.py_buffer(records.data)]
    keys_and_gaps = pa.Array.from_buffers(pa.large_binary(), len(bounds) - 1, buffers)
    distinct = keys_and_gaps[::2].dictionary_encode()
    decoded = [_try_decode_key(key) for key in distinct.dictionary.to_pylist()]
    return pa.array(decoded, _KEY).take(distinct.indices)


def _try_decode_key(key: bytes) -> tuple[str, str, int] | None:
    try:
        entry = group_offsets.decode(key, None)
    except WireError:
        return None
    if not isinstance(entry, OffsetCommit):
        return None
    return entry.group_id, entry.topic, entry.partition
