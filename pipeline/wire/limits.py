"""Bounds on everything that a file may claim about its own size.

They lie above what healthy clusters write. Anything larger is not read, and counts as "not judged", not as damage.
"""

from __future__ import annotations

from typing import NamedTuple

from pipeline.wire.errors import WireError

MIB = 1 << 20


class DecodeLimits(NamedTuple):
    """Upper bounds.

    Attributes:
        chunk_bytes: log bytes held at once by a scan.
        max_batch_bytes: one batch as stored (`max.message.bytes` is 1 MiB unless raised, up to 2 GiB).
        max_records_per_batch: records of one batch that are held together.
        max_decompressed_bytes: one batch after decompression.
        max_segment_bytes: `segment.bytes` is an int32, so no segment exceeds 2 GiB plus one batch.
        max_sidecar_bytes: one index, snapshot or checkpoint file; a snapshot has 46 bytes for each producer.
        max_partitions: topic partitions in one `__transaction_state` record.
        max_members: members in one group metadata record.
    """

    chunk_bytes: int = 4 * MIB
    max_batch_bytes: int = 512 * MIB
    max_records_per_batch: int = 4_000_000
    max_decompressed_bytes: int = 256 * MIB
    max_segment_bytes: int = 2048 * MIB + 512 * MIB
    max_sidecar_bytes: int = 512 * MIB
    max_partitions: int = 2_000_000
    max_members: int = 5_000_000


DEFAULT_LIMITS = DecodeLimits()


def describe_excess(what: str, limit: int) -> str:
    return f"{what}, the limit is {limit:,}"


def check_sidecar_size(data: bytes, limits: DecodeLimits = DEFAULT_LIMITS) -> None:
    if len(data) > limits.max_sidecar_bytes:
        message = describe_excess(f"a file of {len(data):,} bytes", limits.max_sidecar_bytes)
        raise WireError(message, "too_large")
