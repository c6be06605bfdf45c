"""Reads batches that stand exactly as Kafka 2.2 or later prints them, with one pattern for each line.

This is only a shortcut. It declines a batch with anything unusual in it, and `section_reader` then goes line by line.
"""

import re

from pipeline.wire.batch import MAX_SEQUENCE, Batch
from pipeline.wire.dump_text.batch import CODECS, continues
from pipeline.wire.dump_text.lines import add_printed_sizes
from pipeline.wire.dump_text.payload import RecordPlace, find_payload_end

BATCH_START = b"baseOffset: "
_BATCH = re.compile(
    rb"baseOffset: (\d{1,18}) lastOffset: (\d{1,18}) count: (\d{1,9}) baseSequence: (-1|\d{1,10}) "
    rb"lastSequence: (-1|\d{1,10}) producerId: (-1|\d{1,18}) producerEpoch: (-1|\d{1,5}) "
    rb"partitionLeaderEpoch: (-1|\d{1,9}) isTransactional: (?:false|(true)) isControl: (?:false|(true)) "
    rb"(?:deleteHorizonMs: OptionalLong(?:\.empty|\[(\d{1,18})\]) )?position: (\d{1,18}) "
    rb"(?:CreateTime|(LogAppendTime)): (-1|\d{1,18}) size: (\d{1,9}) magic: 2 "
    rb"compresscodec: (\w{1,6}) crc: (\d{1,10}) isvalid: true\r?\n"
)
_RECORD = re.compile(
    rb"\| offset: (\d{1,18}) (?:CreateTime|LogAppendTime): (-1|\d{1,18}) key[sS]ize: (-1|\d{1,9}) "
    rb"value[sS]ize: (-1|\d{1,9}) sequence: (-1|\d{1,10}) headerKeys: \[[!-\\^-~]*\]"
    rb"(?:\r?| endTxnMarker: (?:ABORT|(COMMIT)) coordinatorEpoch: (-1|\d{1,9})\r?|( (?:key|payload): .*))\n"
)
_CODECS = {spell(name).encode(): CODECS[name] for name in CODECS for spell in (str, str.upper)}
_MAX_EPOCH = 2**15 - 1
_BASE_TIME = Batch._fields.index("base_timestamp_ms")
assert Batch._fields[-2:] == ("control_type", "coordinator_epoch")

Content = tuple[int, str, int, int]
"""The offset of a record, its printed key and payload, and their two sizes."""


def read_batch_line(data: bytes, at: int) -> tuple[Batch, int] | None:
    """Returns the batch at an index, and the index of the next line."""
    match = _BATCH.match(data, at)
    if match is None:
        return None
    base, last, count, sequence, last_sequence, producer_id, epoch, leader_epoch = map(
        int, match.group(1, 2, 3, 4, 5, 6, 7, 8)
    )
    position, time_ms, size, crc = map(int, match.group(12, 14, 15, 17))
    codec = _CODECS.get(match[16])
    if (
        codec is None
        or last < base
        or count > last - base + 1
        or last_sequence != (-1 if sequence < 0 else sequence + last - base)
        or last_sequence > MAX_SEQUENCE
        or epoch > _MAX_EPOCH
        or crc >> 32
    ):
        return None
    is_transactional = match[9] is not None
    is_control = match[10] is not None
    horizon_ms = int(match[11]) if match[11] else None
    time_type = 1 if match[13] else 0
    flags = time_type << 3 | is_transactional << 4 | is_control << 5 | (horizon_ms is not None) << 6
    # By position, because keywords would take as long as all the rest.
    values = (
        position, size, base, last, leader_epoch, 2, crc, codec | flags, codec, time_type,
        is_transactional, is_control, horizon_ms, -1 if horizon_ms is None else horizon_ms, time_ms,
        producer_id, epoch, sequence, last_sequence, count, None, None,
    )  # fmt: skip
    return Batch._make(values), match.end()


def read_record_lines(
    data: bytes, at: int, batch: Batch, contents: list[Content] | None
) -> tuple[Batch, int] | None:
    """Returns the batch with what its records add, and the index of the line after them.

    The records of an internal topic are appended to `contents`. Without that list, payloads are skipped.
    """
    base = batch.base_offset
    sequence = batch.base_sequence
    if batch.is_control != (batch.is_transactional and sequence < 0):
        return None
    before = base - 1
    newest_ms = -1
    base_ms = batch.base_timestamp_ms
    marker: tuple[int | None, int | None] = (None, None)
    for number in range(1, batch.records_count + 1):
        if (match := _RECORD.match(data, at)) is None:
            return None
        at = match.end()
        offset = int(match[1])
        time_ms = int(match[2])
        if offset <= before or (sequence >= 0 and int(match[5]) != sequence + offset - base):
            return None
        before = offset
        newest_ms = time_ms if time_ms > newest_ms else newest_ms
        if offset == base and batch.delete_horizon_ms is None and not batch.timestamp_type:
            base_ms = time_ms
        if batch.is_control:
            if number > 1 or match[7] is None:
                return None
            marker = (1 if match[6] else 0, int(match[7]))
        elif match[8] is None:
            continue
        elif b"\x1b[m" in match[8]:
            return None
        elif contents is not None:
            rest = match[8].decode("utf-8", "replace")
            contents.append((offset, rest, int(match[3]), int(match[4])))
        elif not (at := _skip_payload(match, RecordPlace(batch, offset, number))):
            return None
    if before > batch.last_offset or newest_ms != batch.max_timestamp_ms:
        return None
    return Batch._make((*batch[:_BASE_TIME], base_ms, *batch[_BASE_TIME + 1 : -2], *marker)), at


def _skip_payload(record: re.Match[bytes], place: RecordPlace) -> int:
    """Returns the index of the line after a record, or 0 if its payload is not whole."""
    rest = record[8].decode("utf-8", "replace")
    expected_size = add_printed_sizes(rest, int(record[3]), int(record[4]))
    end = find_payload_end(record.string, record.end(), rest, expected_size, place=place)
    return end.at if end.is_certain and end.size >= expected_size else 0


def find_seam(data: bytes, start: int, end: int) -> int | None:
    """Returns the index of a batch line that continues the one before it, so that a text can be divided there."""
    has_records = data.find(b"\n| ", start, end) >= 0
    before = None
    at = start
    while at := data.find(b"\n" + BATCH_START, at, end) + 1:
        batch, after = read_batch_line(data, at) or (None, at)
        is_seam = before and batch and continues(before, batch)
        if is_seam and data.startswith(b"| ", after) == has_records:
            return at
        before = batch
    return None
