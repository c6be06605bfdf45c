"""Joins small segments of a fetched copy, so that the number of its files follows its size.

The first segment keeps its name and the positions of its batches. To an incremental audit, it has only grown.
"""

from collections.abc import Iterable
from typing import NamedTuple

from pipeline.collect import Unreadable, read_blocks
from pipeline.wire.examine import read_from
from pipeline.wire.limits import MIB

SMALL_BYTES = MIB
"""Only a smaller file takes more batches. An object store cannot append, so the whole file is written again."""
MAX_LOG_BYTES = 1024 * MIB
"""A segment ends when the batches that it describes have this size. One task may have to fetch them all again."""


class JoinedSegments(NamedTuple):
    content: bytes
    segment_count: int


def join_segments(contents: Iterable[bytes], *, has_payloads: bool) -> JoinedSegments:
    """Takes consecutive segments until the result is large enough. It stops before a file that is damaged."""
    joined = bytearray()
    log_bytes = 0
    count = 0
    for content in contents:
        if has_payloads:
            joined += content
        else:
            try:
                blocks = list(read_blocks(read_from(content), len(content)))
            except Unreadable:
                break  # The file stays as it is, and the audit reports it.
            start = log_bytes
            for block in blocks:
                log_bytes = start + block.end
                joined += block._replace(
                    position=start + block.position,
                    end=log_bytes,
                    last_position=start + block.last_position,
                ).encode()
        count += 1
        if len(joined) >= SMALL_BYTES or log_bytes >= MAX_LOG_BYTES:
            break
    return JoinedSegments(bytes(joined), count)
