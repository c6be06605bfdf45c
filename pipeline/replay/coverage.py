"""How far each file was read: what may be concluded from something that is not there.

An absence counts only where the file that would hold it was read to a point provably later than the event. Every rule
that reports a missing record uses the tuples of this module.
"""

from __future__ import annotations

from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from pipeline.replay.coordinator.activity import CoordinatorActivity, compute_known_until_ms
from pipeline.replay.version_bounds import LONG_SCAN_MS

NEVER = -(2**62)
"""A time before every event: history is complete."""
ALWAYS = 2**62
"""A time after every event: nothing can have followed, the broker was stopped."""


class Tolerances(NamedTuple):
    """Configured patience, in ms (`conf/audit.yaml`)."""

    marker_grace_ms: int = 30_000
    clock_skew_ms: int = 1_000
    transaction_max_timeout_ms: int = 900_000
    late_buffer_ms: int = 300_000
    abort_scan_ms: int = LONG_SCAN_MS
    copy_started_ms: int | None = None
    as_of_ms: int | None = None

    @property
    def patience_ms(self) -> int:
        """Grace plus clock skew: how much later a file has to reach before an absence in it counts."""
        return self.marker_grace_ms + self.clock_skew_ms

    def was_read_beyond(self, event_ms: int, read_until_ms: int) -> bool:
        """Whether a file was read so far, or copied so late, that it would hold what follows an event."""
        copied_ms = NEVER if self.copy_started_ms is None else self.copy_started_ms
        return event_ms + self.patience_ms <= max(read_until_ms, copied_ms)


class CoordinatorCoverage(NamedTuple):
    """One partition of `__transaction_state` (or all of them together, for an unknown owner).

    Attributes:
        read_until_ms: So far it goes for certain, where a margin of the clock skew has to follow an event; `ALWAYS` for
            a copy of one instant.
        frontier_ms: Time from which its history is complete; `NEVER` when complete from offset 0.
        alive: By coordinator epoch: how long that coordinator provably lived.
        is_read: The partition (all partitions) was copied, the newest replica of it.
        settled_until_ms: As `read_until_ms`, where grace and clock skew have to follow.
        lacks_segment: A segment before `frontier_ms` is not in the copy. The cleaner keeps the last record of each id,
            but such a segment may have held it.
    """

    read_until_ms: int
    frontier_ms: int
    alive: dict[int, CoordinatorActivity]
    is_read: bool
    settled_until_ms: int
    lacks_segment: bool = False


class EarlierEnd(NamedTuple):
    """Where a partition ended in an earlier copy: what lies below was written before that copy was done.

    Attributes:
        offset: Below it all replicas had the data.
        copied_ms: Newest time that a broker stamped in that copy.
    """

    offset: int
    copied_ms: int


class PartitionCoverage(NamedTuple):
    """The replica that stands for a data partition.

    Attributes:
        history_start_offset: Below it history was cut by retention, cleaning or damage: context only.
        read_until_ms: Latest broker-stamped time in it; `ALWAYS` for a copy of one instant.
        is_one_instant: Every broker of the copy was stopped cleanly before it was taken, this one with the last.
        is_copied: A replica of the partition is in the copy at all.
        is_crash_image: Its broker was not stopped cleanly, others of the copy were: what a dead broker left.
        stamps: Other times of its broker, where that was stopped cleanly and all its files end with it.
        may_end_early: The copy may lack the end of its log: that it was copied late proves nothing.
        broker_until_ms: Newest time in any log of its broker.
        earlier: Where it ended in an earlier copy; None where none is known.
        quiet_since_ms: Its newest time by any clock, where a checkpoint shows that all of it was written before the
            copied logs of the coordinators end; else None.
    """

    history_start_offset: int
    read_until_ms: int
    is_one_instant: bool
    is_copied: bool = True
    is_crash_image: bool = False
    stamps: tuple[int, ...] = ()
    may_end_early: bool = False
    broker_until_ms: int = NEVER
    earlier: EarlierEnd | None = None
    quiet_since_ms: int | None = None


NOT_COPIED = PartitionCoverage(0, NEVER, False, False)
NO_COORDINATOR = CoordinatorCoverage(NEVER, ALWAYS, {}, False, NEVER)


class Coverage(NamedTuple):
    """How far everything was read; small, and sent to every task.

    Attributes:
        partitions: (copy, topic, partition) -> its replayed replica.
        coordinators: (copy, partition of `__transaction_state`) -> coverage.
        everything: copy -> all coordinator partitions together.
        tolerances: Configured patience.
    """

    partitions: dict[tuple[int, str, int], PartitionCoverage]
    coordinators: dict[tuple[int, int], CoordinatorCoverage]
    everything: dict[int, CoordinatorCoverage]
    tolerances: Tolerances


class CoordinatorLog(NamedTuple):
    """What the replay has to know of one replica of `__transaction_state`."""

    copy: int
    partition: int
    partition_count: int | None
    frontier_offset: int
    is_complete: bool


def compute_certain_until(
    until_ms: int, times: NDArray[np.int64], stamps: tuple[int, ...], margin_ms: int
) -> int:
    """Return the time that a file certainly reaches, allowing for one jump of its broker's clock.

    Args:
        until_ms: Newest time in it, or `ALWAYS`.
        times: Of its records, in the order of their offsets.
        stamps: Other times of its broker that count for it.
        margin_ms: So much time has to follow an event before the file counts as read beyond it.
    """
    if until_ms == ALWAYS:
        return ALWAYS
    if stamps:
        times = np.sort(np.concatenate((times, np.array(stamps, np.int64))))
    proven_ms = compute_known_until_ms(times, margin_ms)
    return NEVER if proven_ms is None else min(until_ms, proven_ms)


def is_behind(
    until_ms: int | None,
    partition: PartitionCoverage,
    coordinator: CoordinatorCoverage,
    tolerances: Tolerances,
) -> bool:
    """The coordinators were read beyond the end of a partition's file: what they do not own there, nobody does.

    Args:
        until_ms: Latest broker-stamped time in the partition's file; None without one.
        partition: Coverage of the partition.
        coordinator: Coverage of all coordinator partitions together.
        tolerances: Configured patience.
    """
    if not coordinator.is_read:
        return False
    if partition.is_one_instant and coordinator.read_until_ms == ALWAYS:
        return True
    return (
        until_ms is not None and coordinator.settled_until_ms >= until_ms + tolerances.patience_ms
    )
