"""Parses the batch and record lines of a dump, and finds contradictions between them.

Source: `DefaultRecordBatch`; each version of `DumpLogSegments` prints different fields of it.
"""

from typing import Any, NamedTuple

from pipeline.wire.batch import Batch, increment_sequence
from pipeline.wire.dump_text.lines import DumpLine, get_number, parse_number
from pipeline.wire.errors import WireError
from pipeline.wire.header import MAX_OFFSET

CODECS = {"none": 0, "no": 0, "gzip": 1, "snappy": 2, "lz4": 3, "zstd": 4}
_CONTROL_TYPES = {"ABORT": 0, "COMMIT": 1}
_JSON_CONTROLS = ("LeaderChange", "SnapshotHeader", "SnapshotFooter", "KRaftVersion", "KRaftVoters")
_BOOLEANS = {"true": True, "false": False}


class TextRecord(NamedTuple):
    """A record line. What the tool did not print is None, or -1 for the time.

    `control` is the control type and coordinator epoch of a marker. `rest` is the printed key and payload.
    """

    offset: int | None
    timestamp_ms: int
    sequence: int | None
    control: tuple[int | None, int | None] | None
    rest: str
    key_size: int | None
    value_size: int | None


def parse_record(line: DumpLine) -> TextRecord:
    return TextRecord(
        parse_number(line.fields.get("offset")),
        _parse_timestamp(line.fields)[1],
        parse_number(line.fields.get("sequence")),
        _parse_control(line.rest),
        line.rest,
        parse_number(line.fields.get("keysize")),
        parse_number(line.fields.get("valuesize")),
    )


def parse_batch(fields: dict[str, str]) -> Batch:
    """Parses a batch line of Kafka 0.11 or later.

    Raises:
        WireError: `crc` if the tool found the checksum wrong, `bad_record` for an incomplete or contradictory line.
    """
    base = _require_number(fields, "baseoffset")
    last = _require_number(fields, "lastoffset")
    producer_id = _require_number(fields, "producerid")
    epoch = _require_number(fields, "producerepoch")
    sequence = _require_number(fields, "basesequence")
    position = _require_number(fields, "position")
    size = _require_number(fields, "size")
    transactional = _parse_flag(fields, "istransactional")
    crc = _require_number(fields, "crc")
    _check_valid(fields)
    if "iscontrol" in fields:
        control = _parse_flag(fields, "iscontrol")
    else:  # Kafka 0.11 and 1.x do not print it. Only a marker has a producer but no sequence.
        control = producer_id >= 0 and transactional and sequence == -1
    count = parse_number(fields.get("count"))
    last_sequence = -1 if sequence == -1 else increment_sequence(sequence, max(last - base, 0))
    printed = parse_number(fields.get("lastsequence"))
    if last < base or base < 0:
        raise WireError("the base offset is negative or above the last offset")
    if count is not None and not 0 <= count <= last - base + 1:
        raise WireError(f"offsets {base} to {last} cannot hold {count} records")
    if printed is not None and printed != last_sequence:
        raise WireError("the last sequence does not match the offsets")
    horizon = parse_number(fields.get("deletehorizonms"))
    return Batch(
        position,
        size,
        base,
        last,
        partition_leader_epoch=get_number(fields, "partitionleaderepoch"),
        crc=crc,
        base_timestamp_ms=-1 if horizon is None else horizon,
        producer_id=producer_id,
        producer_epoch=epoch,
        base_sequence=sequence,
        last_sequence=last_sequence,
        records_count=last - base + 1 if count is None else count,
        **_parse_attributes(fields, transactional, control, horizon),
    )


def parse_bare_batch(fields: dict[str, str], record: TextRecord) -> Batch:
    """Parses a line that is both batch and record, as in message formats 0 and 1 and deep dumps of 0.11 to 2.1."""
    offset = _require_number(fields, "offset")
    position = _require_number(fields, "position")
    _check_valid(fields)
    sequence = get_number(fields, "sequence")
    is_transactional = fields.get("istransactional") == "true"
    control_type, coordinator_epoch = record.control or (None, None)
    return Batch(
        position,
        size_bytes=0,
        base_offset=offset,
        last_offset=offset,
        crc=get_number(fields, "crc", 0),
        base_timestamp_ms=record.timestamp_ms,
        producer_id=get_number(fields, "producerid"),
        producer_epoch=get_number(fields, "producerepoch"),
        base_sequence=sequence,
        last_sequence=sequence,
        control_type=control_type,
        coordinator_epoch=coordinator_epoch,
        **_parse_attributes(fields, is_transactional, record.control is not None, None),
    )


def _parse_attributes(
    fields: dict[str, str], is_transactional: bool, is_control: bool, horizon_ms: int | None
) -> dict[str, Any]:
    """Returns the fields of `Batch` that both kinds of line print alike."""
    codec = _parse_codec(fields)
    timestamp_type, timestamp_ms = _parse_timestamp(fields)
    flags = is_transactional << 4 | is_control << 5 | (horizon_ms is not None) << 6
    return {
        "magic": _require_number(fields, "magic"),
        "attributes": codec | timestamp_type << 3 | flags,
        "codec": codec,
        "timestamp_type": timestamp_type,
        "is_transactional": is_transactional,
        "is_control": is_control,
        "delete_horizon_ms": horizon_ms,
        "max_timestamp_ms": timestamp_ms,
    }


def continues(before: Batch, batch: Batch) -> bool:
    """Whether a batch begins in the file where another one ends."""
    is_adjacent = 0 < before.size_bytes == batch.position - before.position
    return is_adjacent and before.last_offset < batch.base_offset


def join_batches(batch: Batch, more: Batch) -> Batch:
    """Adds a record to a batch whose own line was not printed."""
    return batch._replace(
        last_offset=more.last_offset,
        max_timestamp_ms=max(batch.max_timestamp_ms, more.max_timestamp_ms),
        last_sequence=more.last_sequence,
        records_count=batch.records_count + 1,
    )


def add_record_fields(batch: Batch, records: list[TextRecord]) -> Batch:
    """Adds what only the record lines show: the marker and the first timestamp."""
    if not records:
        return batch
    if batch.is_control and records[0].control is not None:
        control_type, epoch = records[0].control
        batch = batch._replace(control_type=control_type, coordinator_epoch=epoch)
    is_first = records[0].offset in (None, batch.base_offset)
    if batch.delete_horizon_ms is None and is_first and batch.timestamp_type == 0:
        batch = batch._replace(base_timestamp_ms=records[0].timestamp_ms)
    return batch


_BITS = {
    "size_bytes": 31, "partition_leader_epoch": 31, "crc": 32, "producer_epoch": 15,
    "base_sequence": 31, "last_sequence": 31, "records_count": 31, "control_type": 15,
    "coordinator_epoch": 31, "position": 62,
}  # fmt: skip


def is_in_range(batch: Batch) -> bool:
    """Whether each value fits its field in the log."""
    values = batch._asdict()
    fits = all(
        values[name] is None or -1 <= values[name] < 1 << bits for name, bits in _BITS.items()
    )
    fits = fits and batch.last_offset <= MAX_OFFSET
    return fits and batch.magic in (0, 1, 2) and batch.position >= 0 and batch.base_offset >= 0


def find_contradiction(batch: Batch, records: list[TextRecord]) -> str | None:
    """Describes a contradiction between a batch and its records, which is a sign of editing."""
    offsets = [record.offset for record in records if record.offset is not None]
    if any(not batch.base_offset <= offset <= batch.last_offset for offset in offsets):
        return "the offset of a record is outside its batch"
    if offsets != sorted(set(offsets)):
        return "the records are out of order"
    if len(records) > batch.records_count:
        return "the batch has more record lines than its count"
    return _check_times(batch, records) or _check_sequences(batch, records)


def _check_times(batch: Batch, records: list[TextRecord]) -> str | None:
    times = [record.timestamp_ms for record in records if record.timestamp_ms >= 0]
    if times and batch.timestamp_type == 0 and batch.max_timestamp_ms >= 0:
        if max(times) > batch.max_timestamp_ms:
            return "a record is newer than its batch"
        if len(records) == batch.records_count and max(times) != batch.max_timestamp_ms:
            return "no record has the time of its batch"
    return None


def _check_sequences(batch: Batch, records: list[TextRecord]) -> str | None:
    for record in records:
        if record.sequence is not None and batch.base_sequence >= 0 and record.offset is not None:
            delta = record.offset - batch.base_offset
            if record.sequence != increment_sequence(batch.base_sequence, delta):
                return "the sequence of a record does not match its batch"
    return None


def _require_number(fields: dict[str, str], name: str) -> int:
    value = parse_number(fields.get(name))
    if value is None:
        raise WireError(f"the line is incomplete: it has no {name}")
    return value


def _parse_flag(fields: dict[str, str], name: str) -> bool:
    value = _BOOLEANS.get(fields.get(name, ""))
    if value is None:
        raise WireError(f"the line is incomplete: it has no {name}")
    return value


def _check_valid(fields: dict[str, str]) -> None:
    if not _parse_flag(fields, "isvalid"):
        raise WireError("the dump reports a wrong checksum (isvalid: false)", "crc")


def _parse_codec(fields: dict[str, str]) -> int:
    name = fields.get("compresscodec", fields.get("compresstype", "none"))
    codec = CODECS.get(name.lower().removesuffix("compressioncodec"))
    if codec is None:
        raise WireError("the compression type is unknown", "codec")
    return codec


def _parse_timestamp(fields: dict[str, str]) -> tuple[int, int]:
    for kind, name in enumerate(("createtime", "logappendtime")):
        if name in fields:
            return kind, get_number(fields, name)
    return 0, -1


def _parse_control(rest: str) -> tuple[int | None, int | None] | None:
    """Returns the control type and coordinator epoch of a marker, or None for data."""
    text = rest.strip()
    for control_type, name in enumerate(_JSON_CONTROLS, 2):
        if text.startswith((f"{name}: ", f"{name} {{")):
            return control_type, None
    words = text.split(" ")
    if words[0] not in ("endTxnMarker:", "controlType:") or len(words) < 2:
        return None
    name, _, tail = words[1].partition("(")
    control = _CONTROL_TYPES.get(name, parse_number(tail.rstrip(")")) if tail else None)
    epoch = parse_number(words[3]) if len(words) > 3 and words[2] == "coordinatorEpoch:" else None
    return control, epoch
