"""Bounds on everything that a file may claim about its own size.

They lie above what healthy clusters write. Anything larger is not read, and counts as "not judged", not as damage.
"""

from typing import NamedTuple

MIB = 1 << 20


class DecodeLimits(NamedTuple):
    """The upper bounds of the decoders.

    Attributes:
        chunk_bytes: The number of bytes of a log that a scan holds in memory.
        max_batch_bytes: A batch as it is stored. `max.message.bytes` is 1 MiB by default, and at most 2 GiB.
        max_decompressed_bytes: A batch after decompression.
        max_segment_bytes: `segment.bytes` is an int32, so no segment exceeds 2 GiB plus one batch.
        max_sidecar_bytes: An index, snapshot or checkpoint file. A snapshot has 46 bytes for each producer.
        max_partitions: The partitions in one record of `__transaction_state`.
        max_members: The members in one record of group metadata.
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
    return f"{what}, and the audit's limit is {limit:,}"
