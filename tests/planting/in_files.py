"""Plants damage in segment files (`damaged_log`)."""

from tests.planting.copied import split


def _find_longest_log(logs):
    return max(logs.read_user_logs(), key=lambda log: len(log.segments))


def overwrite_middle_batch(log, change):
    """Writes `change(bytes)` over a data batch in the middle of the first segment. Returns the original batch."""
    data = log.segments[0].read_bytes()
    rows = split(data)
    row = next(row for row in rows[len(rows) // 2 :] if not row.is_marker)
    with log.segments[0].open("r+b") as file:
        file.seek(data.index(row.data))
        file.write(change(row.data))
    return row


def flip_bits(data, position, mask):
    return data[:position] + bytes([data[position] ^ mask]) + data[position + 1 :]


def crc(logs):
    """One bit of a batch's records is flipped."""
    log = _find_longest_log(logs)
    overwrite_middle_batch(log, lambda data: flip_bits(data, -3, 0x10))
    return log.expect("damaged_log/crc")


def _crash_with_tail(log, label, tail):
    with log.segments[-1].open("ab") as file:
        file.write(tail)
    (log.folder.parent / ".kafka_cleanshutdown").unlink()
    return log.expect(f"damaged_log/{label}", severity="info")


def torn_tail(logs):
    """The active segment ends inside a batch."""
    log = _find_longest_log(logs)
    return _crash_with_tail(log, "torn_tail", log[-1].data[:40])


def zero_tail(logs):
    """The active segment ends with zeros, as a preallocated one does."""
    return _crash_with_tail(_find_longest_log(logs), "zero_tail", bytes(4096))


def zeroed_block(logs):
    """512 bytes in the middle of a segment are zero, as after a lost disk write."""
    log = _find_longest_log(logs)
    overwrite_middle_batch(log, lambda data: data[:4] + bytes(512))
    return log.expect("damaged_log/crc|unreadable", "damaged_log")


def unreadable(logs):
    """A segment is not a Kafka log at all."""
    log = _find_longest_log(logs)
    log.segments[0].write_bytes(bytes(range(256)) * 80)
    return log.expect("damaged_log/unreadable", "damaged_log", "duplicate_batch")


def segment_overlap(logs):
    """An old segment lies beside the merged one that replaced it."""
    log = _find_longest_log(logs)
    for suffix in (".log", ".txnindex"):
        files = [segment.with_suffix(suffix) for segment in log.segments[:2]]
        files[0].write_bytes(b"".join(file.read_bytes() for file in files if file.exists()))
    for suffix in (".index", ".timeindex"):
        log.segments[0].with_suffix(suffix).unlink(missing_ok=True)
    return log.expect("damaged_log/segment_overlap", severity="info")


def gap_between_segments(logs):
    """A segment in the middle is missing."""
    log = _find_longest_log(logs)
    log.remove_segment(1)
    return log.expect("damaged_log/gap_between_segments", "sequence_gap", "marker_audit")
