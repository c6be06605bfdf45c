"""What the driver knows of each segment file, and of the bytes in it that could not be used."""

from collections import Counter
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from pipeline.replay.index_check import IndexProblem
from pipeline.replay.version_times import Level


class Segment(NamedTuple):
    """A row of `bronze.segment`, and further facts that are not stored.

    Attributes:
        last_timestamp_ms: The time in its last batch, by any clock.
        kept_bytes: The bytes that were not read, because an earlier run had read them.
        digest: The sum of a hash of each batch: of its offset, its leader epoch and its checksum.
        epoch_starts: Each leader epoch with its first offset.
        formats: The leader epoch, the format, the offset and the time in ms of the first record in each format.
    """

    segment_id: int
    replica_id: int
    file: str
    base_offset: int
    size_bytes: int = 0
    readable_bytes: int = 0
    first_offset: int | None = None
    last_offset: int | None = None
    batch_count: int = 0
    record_count: int = 0
    first_crc: int | None = None
    last_crc: int | None = None
    max_leader_epoch: int | None = None
    hole_end_offset: int | None = None
    shortened_end_offset: int | None = None
    first_broker_ms: int | None = None
    last_broker_ms: int | None = None
    marker_count: int = 0
    is_superseded: bool = False
    earlier_batch_count: int = 0
    earlier_record_count: int = 0
    earlier_marker_count: int = 0
    last_timestamp_ms: int | None = None
    kept_bytes: int = 0
    digest: int = 0
    epoch_starts: Sequence[tuple[int, int]] = ()
    index_problems: Sequence[IndexProblem] = ()
    formats: Sequence[tuple[int, str, int, int]] = ()
    feature_levels: Sequence[Level] = ()


def sum_digests(segments: Iterable[Segment]) -> Counter[int]:
    """Returns the digest of each replica's whole log. Logs with the same digest have the same batches."""
    digests: Counter[int] = Counter()
    for segment in segments:
        digests[segment.replica_id] += segment.digest
    return digests


class Unreadable(NamedTuple):
    """A row of `bronze.unreadable`. `place_count` includes the similar rows before it that the limit left out."""

    segment_id: int
    replica_id: int
    position: int
    file: str
    size_bytes: int
    reason: str
    explanation: str
    after_offset: int | None
    next_offset: int | None
    is_tail: bool
    batch_offset: int | None = None
    place_count: int = 1
