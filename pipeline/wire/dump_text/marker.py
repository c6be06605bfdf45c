"""Recovers the content of a transaction marker from the checksum in its batch line.

Source: `MemoryRecords.writeEndTransactionalMarker`. Of the bytes that the checksum covers, only the type and the
coordinator's epoch are neither printed nor constant. A CRC is linear: these two fields change it by an amount that does
not depend on the bytes before them. So one table serves all markers, and each try costs one checksum.
"""

import struct
from functools import cache

import google_crc32c

from pipeline.wire.batch import Batch
from pipeline.wire.header import CRC_COVERS_FROM

MAX_APPEND_DELAY_MS = 2_000
"""The longest time between building a marker and appending it that is tried."""
_EPOCH_BITS = 16
_COVERED_HEADER = struct.Struct(">hiqqqhii")
_RECORD_END = struct.Struct(">BBhhBhiB")


def recover_marker(batch: Batch) -> tuple[int, int] | None:
    """Returns the control type and the coordinator epoch that fit the checksum, if the epoch is below 65,536."""
    time_ms = batch.max_timestamp_ms
    if batch.delete_horizon_ms is not None:
        return _match_checksum(batch, batch.delete_horizon_ms, time_ms - batch.delete_horizon_ms)
    # With LogAppendTime, the broker replaces only the maximum timestamp. The base timestamp, which is not printed,
    # stays the time at which the marker was built (`DefaultRecordBatch.setMaxTimestamp`).
    max_delay_ms = MAX_APPEND_DELAY_MS if batch.timestamp_type and time_ms > 0 else 0
    for delay_ms in range(max_delay_ms + 1):
        if marker := _match_checksum(batch, time_ms - delay_ms, 0):
            return marker
    return None


def _match_checksum(batch: Batch, base_ms: int, delta_ms: int) -> tuple[int, int] | None:
    record = b"\0" + _encode_varlong(delta_ms) + _pack_record_end(0, 0)
    header = _COVERED_HEADER.pack(
        batch.attributes,
        0,
        base_ms,
        batch.max_timestamp_ms,
        batch.producer_id,
        batch.producer_epoch,
        batch.base_sequence,
        batch.records_count,
    )
    covered = header + _encode_varlong(len(record)) + record
    if CRC_COVERS_FROM + len(covered) != batch.size_bytes:
        return None
    number = _tabulate_changes().get(batch.crc ^ google_crc32c.value(covered))
    return None if number is None else divmod(number, 1 << _EPOCH_BITS)


def _pack_record_end(control_type: int, coordinator_epoch: int) -> bytes:
    """Packs the offset delta, the key of 4 bytes, the value of 6 bytes, and the count of headers."""
    return _RECORD_END.pack(0, 4 << 1, 0, control_type, 6 << 1, 0, coordinator_epoch, 0)


@cache
def _tabulate_changes() -> dict[int, int]:
    """Maps each change of the checksum to the bits of the type and the epoch that cause it."""
    unchanged = google_crc32c.value(_pack_record_end(0, 0))
    changes = [0]
    for bit in range(_EPOCH_BITS + 1):
        record_end = _pack_record_end(*divmod(1 << bit, 1 << _EPOCH_BITS))
        change = google_crc32c.value(record_end) ^ unchanged
        changes += [earlier ^ change for earlier in changes]
    table = {change: number for number, change in enumerate(changes)}
    assert len(table) == len(changes)  # So at most one marker fits a checksum.
    return table


def _encode_varlong(value: int) -> bytes:
    rest = value << 1 if value >= 0 else ~(value << 1)
    encoded = bytearray()
    while rest > 0x7F:
        encoded.append(rest & 0x7F | 0x80)
        rest >>= 7
    return bytes((*encoded, rest))
