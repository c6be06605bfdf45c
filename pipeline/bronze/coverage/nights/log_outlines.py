"""Describes a log by its leader epochs and its high watermark. That is enough to notice a later truncation."""

from collections.abc import Iterable, Iterator, Sequence
from itertools import pairwise
from typing import NamedTuple

from pipeline.bronze.coverage.files.segments import Segment
from pipeline.bronze.coverage.replicas.replica_facts import ReplicaFacts
from pipeline.replay.leader_epochs import EpochSpan, find_divergence, is_in_order, join_spans
from schemas.codes import METADATA_TOPIC

LogKey = tuple[str, str | None, int]
"""Topic, topic id and partition."""


class LogOutline(NamedTuple):
    """A row of `silver.log_outline`."""

    topic: str
    topic_id: str | None
    partition: int
    read_by: str
    copied_ms: int
    start_offset: int
    end_offset: int
    high_watermark: int
    replicated_offset: int
    has_markers: bool
    epochs: list[EpochSpan]

    @property
    def key(self) -> LogKey:
        return self.topic, self.topic_id, self.partition

    @property
    def leader_epoch(self) -> int:
        """The newest epoch that the log knows, even if nothing was written in it."""
        return self.epochs[-1].leader_epoch


class OutlinedReplica(NamedTuple):
    replica: ReplicaFacts
    outline: LogOutline


def outline_log(
    replica: ReplicaFacts,
    segments: Sequence[Segment],
    *,
    run_id: str,
    copied_ms: int,
    start_offset: int,
    epoch_starts: Iterable[tuple[int, int]] = (),
) -> LogOutline | None:
    """Returns None if the log has no leader epochs, or damaged ones.

    Args:
        epoch_starts: Leader epochs with their first offsets, from another source than the batches.
    """
    of_batches = join_spans(_list_spans(replica, segments))
    epochs = join_spans([*of_batches, *(EpochSpan(*start, None) for start in epoch_starts)])
    if not is_in_order(epochs):
        epochs = of_batches  # The leader changed during the copy.
    if not epochs or not is_in_order(epochs) or replica.topic == METADATA_TOPIC:
        return None
    end = replica.log_end_offset
    high_watermark = end if replica.high_watermark is None else min(replica.high_watermark, end)
    return LogOutline(
        topic=replica.topic,
        topic_id=replica.topic_id,
        partition=replica.partition,
        read_by=run_id,
        copied_ms=copied_ms,
        start_offset=start_offset,
        end_offset=end,
        high_watermark=high_watermark,
        # A checkpoint beyond the end is newer than the log, which a new leader may have truncated in between.
        replicated_offset=high_watermark if high_watermark == replica.high_watermark else 0,
        has_markers=not segments or any(segment.marker_count for segment in segments),
        epochs=epochs,
    )


def _list_spans(replica: ReplicaFacts, segments: Sequence[Segment]) -> Iterator[EpochSpan]:
    if not segments and replica.max_leader_epoch is not None:
        last_offset = replica.log_end_offset - 1
        yield EpochSpan(replica.max_leader_epoch, last_offset, last_offset)
    for segment in segments:
        if segment.is_superseded or not segment.epoch_starts:
            continue
        for (epoch, first), (_, following) in pairwise(segment.epoch_starts):
            # A hole before the next epoch may have held batches of either.
            is_adjacent = following > (segment.hole_end_offset or 0)
            yield EpochSpan(epoch, first, following - 1 if is_adjacent else first)
        yield EpochSpan(*segment.epoch_starts[-1], segment.last_offset)


def choose_newest(replicas: Sequence[OutlinedReplica]) -> OutlinedReplica:
    """Returns the replica of a partition that knows the newest leader. Those that agree with it add to its outline.

    It need not be the replayed one, because a new leader may not have written anything yet.
    """
    newest = max(replicas, key=lambda row: (row.outline.leader_epoch, row.replica.is_replayed))
    outline = newest.outline
    for _, other in replicas:
        if other != outline and find_divergence(outline.epochs, other.epochs) is None:
            outline = _unite(other, outline)
    return OutlinedReplica(newest.replica, outline)


def add_outline(known: Sequence[LogOutline], later: LogOutline) -> list[LogOutline]:
    """Adds the outline of a later run to those of its partition. Only logs that have diverged stay apart."""
    diverged = []
    for earlier in reversed(known):
        if find_divergence(earlier.epochs, later.epochs) is not None:
            diverged.append(earlier)
            continue
        if later.end_offset > earlier.end_offset:
            # The records have outlived the earlier copy, so its checkpoint was about them.
            confirmed = min(earlier.high_watermark, later.high_watermark)
            later = later._replace(replicated_offset=max(later.replicated_offset, confirmed))
        later = _unite(earlier, later)
    return [*reversed(diverged), later]


def _unite(earlier: LogOutline, later: LogOutline) -> LogOutline:
    """Takes the batches of only one outline, because the two logs may have diverged where one of them has none."""
    other, longer = sorted((earlier, later), key=_find_last_offset)
    if other.end_offset <= longer.end_offset:
        longer = longer._replace(
            high_watermark=max(other.high_watermark, longer.high_watermark),
            replicated_offset=max(other.replicated_offset, longer.replicated_offset),
        )
    newer_epochs = [span for span in other.epochs[-1:] if span.leader_epoch > longer.leader_epoch]
    return longer._replace(
        start_offset=max(other.start_offset, longer.start_offset),
        has_markers=other.has_markers or longer.has_markers,
        epochs=[*longer.epochs, *newer_epochs],
    )


def _find_last_offset(outline: LogOutline) -> int:
    offsets = (span.last_offset for span in outline.epochs if span.last_offset is not None)
    return max(offsets, default=-1)
