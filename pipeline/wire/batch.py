"""The results of reading a segment: batches, their records, and damage.

Source: `DefaultRecordBatch` (magic 2) and `AbstractLegacyRecordBatch` (magic 0 and 1).
"""

from typing import NamedTuple

NO_PRODUCER_ID = -1
NO_SEQUENCE = -1
NO_TIMESTAMP = -1
MAX_SEQUENCE = 2**31 - 1

CODEC_NONE, CODEC_GZIP, CODEC_SNAPPY, CODEC_LZ4, CODEC_ZSTD = range(5)
CREATE_TIME, LOG_APPEND_TIME = range(2)
CONTROL_ABORT, CONTROL_COMMIT = range(2)

CODEC_MASK = 0x07
TIMESTAMP_TYPE_MASK = 0x08
TRANSACTIONAL_MASK = 0x10
CONTROL_MASK = 0x20
DELETE_HORIZON_MASK = 0x40
ATTRIBUTES_MASK = 0x7F

MISSING_LINES = "missing_lines"
"""A dump text lacks the lines for these bytes of the log."""
NOT_JUDGED = ("too_large", "bad_version", MISSING_LINES)
"""A healthy broker's files can have these reasons: they are too large or too new, or were only partly dumped."""
PASSED_OVER = "unknown_type"


def is_not_judged(reason: str) -> bool:
    """Whether bytes were left unread because of a limit of this reader, not because they are damaged."""
    return reason.removeprefix("sidecar_") in NOT_JUDGED


def is_read_failure(reason: str) -> bool:
    """Whether the audit could not read a file, or not in one state. That says nothing about the broker's file."""
    return reason.removeprefix("sidecar_") in ("io", "changed")


def is_damage(reason: str) -> bool:
    """Whether this reason for unread bytes points to damage on the broker."""
    return reason != PASSED_OVER and not is_not_judged(reason) and not is_read_failure(reason)


class Batch(NamedTuple):
    """One verified batch. An epoch, id, sequence or time that the batch lacks is -1.

    Attributes:
        position: The byte position in the file.
        size_bytes: Includes the 12 bytes of offset and length.
        last_offset: Inclusive. Compaction changes neither it nor `base_offset`.
        delete_horizon_ms: The cleaner stores it in place of the base timestamp, so the two are then equal.
        records_count: 0 if compaction has emptied the batch.
        control_type: None if there is no control record.
        coordinator_epoch: None unless an ABORT or COMMIT marker has one other than -1.
    """

    position: int
    size_bytes: int
    base_offset: int
    last_offset: int
    partition_leader_epoch: int = -1
    magic: int = 2
    crc: int = 0
    attributes: int = 0
    codec: int = CODEC_NONE
    timestamp_type: int = CREATE_TIME
    is_transactional: bool = False
    is_control: bool = False
    delete_horizon_ms: int | None = None
    base_timestamp_ms: int = NO_TIMESTAMP
    max_timestamp_ms: int = NO_TIMESTAMP
    producer_id: int = NO_PRODUCER_ID
    producer_epoch: int = -1
    base_sequence: int = NO_SEQUENCE
    last_sequence: int = NO_SEQUENCE
    records_count: int = 1
    control_type: int | None = None
    coordinator_epoch: int | None = None


class Record(NamedTuple):
    """One record without its headers. Its time is the batch's append time where the broker has set one."""

    offset: int
    timestamp_ms: int
    key: bytes | None
    value: bytes | None


class Damage(NamedTuple):
    """Bytes that were skipped.

    Attributes:
        reason: One of the following.
            `crc`: the checksum differs from the bytes.
            `torn_tail`: the file ends inside a batch.
            `zero_tail`: only zeros follow, because the file is preallocated or a crash lost its end.
            `bad_length`: no batch can have this length, or it leads to no next batch.
            `bad_magic`: the message format is invalid.
            `bad_record`: the header or the records contradict themselves although the checksum is right.
            `offset_regression`: the base offset is at or below the end of an earlier batch.
            `too_large`: a limit of `wire.limits` is exceeded.
            `codec`: the compressed data is broken.
            `bad_version`: a version, message format, compression or state is unknown.
            `unknown_type`: the type of a record is unknown; brokers skip such records too.
            `io`: the file could not be read.
            `altered`: the file was converted, packed or replaced after it left the broker.
        detail: A short explanation that never holds user data.
        next_offset_hint: The base offset of the next readable batch, if there is one.
        batch_offset: For `offset_regression`, the base offset of the first skipped batch.
    """

    position: int
    size_bytes: int
    reason: str
    detail: str
    next_offset_hint: int | None = None
    batch_offset: int | None = None


def increment_sequence(sequence: int, increment: int) -> int:
    """Adds as `DefaultRecordBatch.incrementSequence` does: 0 follows 2147483647."""
    if sequence > MAX_SEQUENCE - increment:
        return increment - (MAX_SEQUENCE - sequence) - 1
    return sequence + increment
