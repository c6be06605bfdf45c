"""Describes how far each log was read, which decides whether a missing record is evidence.

An absence counts only where the file that would hold it was read to a point provably later than the event. Every rule
that reports a missing record uses the tuples of this module:

    Coverage                    all logs of a run, with the `Tolerances` of its settings
        PartitionCoverage       a data partition, with its `ProducerState`, `EarlierEnd` and `PartitionVisit`
        CoordinatorCoverage     a partition of `__transaction_state`, or all of them
    CoordinatorLog              what the replay of such a partition needs, before its coverage is known
"""

from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from pipeline.replay.coordinator_activity import CoordinatorActivity, compute_known_until_ms
from pipeline.replay.next_marker import Hole
from pipeline.wire.sidecars.producer_snapshot import SnapshotEntry
from pipeline.wire.sidecars.visit_file import OpenTransaction
from schemas.codes import LONG_SCAN_MS

NEVER = -(2**62)
"""A time before every event. As a start, it means "from the beginning", and as an end "not at all"."""
ALWAYS = 2**62
"""A time after every event: nothing can have followed, the broker was stopped."""
MAX_PAUSE_MS = 15_000
"""This is longer than the usual pause between commits, and half of the time that a marker may take by default."""
_OWN_CLOCK_ERROR_MS = 60_000
"""So far may the clock of a machine that reads the cluster be ahead of the brokers' clocks."""


class Tolerances(NamedTuple):
    """The configured time limits (`conf/audit.yaml`)."""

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

    def was_read_beyond(self, event_ms: int, *until_ms: int) -> bool:
        """Whether a file that reaches the latest of these times would hold what follows an event."""
        return event_ms + self.patience_ms <= max(until_ms)

    def is_overdue(self, deadline_ms: int, listed_ms: int) -> bool:
        """Whether a transaction should have been aborted by the time at which its coordinator still listed it.

        That time may come from the clock of whoever read the cluster. So this can raise a doubt, but proves nothing.
        """
        aborted_ms = deadline_ms + max(self.abort_scan_ms, LONG_SCAN_MS)
        return aborted_ms + _OWN_CLOCK_ERROR_MS < min(listed_ms, self.as_of_ms or ALWAYS)


class CoordinatorCoverage(NamedTuple):
    """One partition of `__transaction_state` (or all of them together, for an unknown owner).

    Attributes:
        read_until_ms: The time that the log certainly reaches, for rules that need the clock skew to pass after an
            event; `ALWAYS` for a copy of one instant.
        frontier_ms: Its history is complete from this time on; `NEVER` if it is complete from offset 0.
        alive: Coordinator epoch -> how long that coordinator provably lived.
        is_read: The newest replica of the partition, or of all partitions, was copied.
        settled_until_ms: Like `read_until_ms`, for rules that need grace and clock skew to pass.
        lacks_segment: A segment before `frontier_ms` is missing or damaged. The cleaner keeps the last record of each
            id, but such a segment may have held it.
        copied_ms: See `PartitionCoverage`, also for `is_current`.
        has_unread_records: A record could not be decoded, which leaves no hole in the offsets.
        begins_ms: The time of its first record.
        is_proven_incomplete: Of all partitions together: a marker shows that the copy lacks one of them.
        noted_offset: It had this end before a fetch took the ends of the logs with `follows_noted_ends`.
        earlier_offset: It had this end in an earlier copy.
        frontier_epoch: The coordinator epoch whose clock stamped `frontier_ms`, if that is known.
        may_be_former_leader: See `PartitionCoverage`.
        shown_until_ms: So far the brokers' own files show `settled_until_ms`, without the time of the copy.
    """

    read_until_ms: int
    frontier_ms: int
    alive: dict[int, CoordinatorActivity]
    is_read: bool
    settled_until_ms: int
    lacks_segment: bool = False
    copied_ms: int = NEVER
    is_current: bool = True
    has_unread_records: bool = False
    begins_ms: int = NEVER
    is_proven_incomplete: bool = False
    noted_offset: int = 0
    earlier_offset: int = 0
    frontier_epoch: int | None = None
    may_be_former_leader: bool = False
    shown_until_ms: int = ALWAYS


class EarlierEnd(NamedTuple):
    """Where a partition ended in an earlier copy: what lies below was written before that copy was done.

    Attributes:
        offset: All replicas had the data below this offset.
        copied_ms: Newest time that a broker stamped in that copy.
    """

    offset: int
    copied_ms: int


class ProducerState(NamedTuple):
    """What the brokers knew at an offset from which the log is unbroken.

    Attributes:
        entries: The producers whose open transaction begins below the complete history.
        disputed: The first offsets of those that only some replicas hold open.
    """

    offset: int
    entries: tuple[SnapshotEntry, ...] = ()
    disputed: frozenset[int] = frozenset()

    def holds_open(self, first_offset: int) -> bool:
        """Whether one of these producers has an open transaction that begins at this offset."""
        return any(entry.current_txn_first_offset == first_offset for entry in self.entries)


class PartitionVisit(NamedTuple):
    """What the running cluster said while a partition was fetched. All else below `end_offset` had ended by then."""

    end_offset: int
    open_transactions: tuple[OpenTransaction, ...]
    transaction_version: int

    def find_open(self, producer_id: int, offset: int) -> OpenTransaction | None:
        """Returns the open transaction to which a producer's batch belongs."""
        own = (txn for txn in self.open_transactions if txn.producer_id == producer_id)
        return next((txn for txn in own if txn.first_offset <= offset), None)


class PartitionCoverage(NamedTuple):
    """The replica that stands for a data partition. A time that is not known is `NEVER`.

    For example, a running broker is copied at 12:00. The last marker of a quiet partition is of 09:00, and its broker
    has stamped another log at 11:59. Then `read_until_ms` is 09:00, and `broker_until_ms` is 11:59. If the user says
    that the copy began at 12:00, and the replica is shown to be in sync, `copied_ms` is 12:00. Only that last time
    proves that a marker of 10:00 is missing.

    Which replica it is:
        is_copied: The copy has a replica of the partition.
        is_current: A copied replica is shown to have been in sync when the copy was taken.
        may_be_former_leader: It was fetched from a leader that its followers did not confirm afterwards.
        is_text: It was read from a dump text, which does not show where it was cut or when it was made.

    Where it begins:
        history_start_offset: Retention, cleaning or damage cut the history below it, which is therefore not judged.
        unbroken_offset: The files hold every batch from here on, also below the log start.
        state: Its newest producer snapshot, if its history is cut.
        gaps: The offsets that the copy has lost before its last batch (`next_marker.py`).

    Whether the copy has its end:
        is_one_instant: All brokers were stopped cleanly before the copy, and its broker was among the last. A fetch
            during which no transaction was active counts too.
        is_crash_image: Its broker died, whereas other brokers of the copy were stopped cleanly.
        may_end_early: The copy may lack the end of the log, so a late copy proves nothing.
        is_end_lost: The log went on after the last batch that was read, and that part is damaged or missing.
        open_at_stop: With `is_end_lost`, the first offsets of the transactions that were read whole, and that its
            producer snapshot held open when the whole cluster was stopped.
        earlier: Where it ended in an earlier copy, if that is known.
        visit: What the running cluster said about it during a fetch.
        follows_noted_ends: A fetch took its end from its current leader, after it had noted those of the coordinators.

    Until when it was read:
        read_until_ms: The latest time that a broker stamped in it, or after a clean stop in any log of its broker.
            `ALWAYS` for a copy of one instant.
        copied_ms: A replica that was current at this time was copied after it, so it counts as read until then.
        seen_ms: The log was probably copied after this time. That is enough for a doubt, but not for a finding.
        broker_until_ms: The newest time in any log of its broker.
        stamps: Times from the other logs of its broker, if that was stopped cleanly so that all its logs end together.
        quiet_since_ms: Its newest time by any clock, where a checkpoint shows that all of it was written before the
            copied logs of the coordinators end; else None.
        has_one_clock: The cluster has a single broker, which is therefore the leader and every coordinator.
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
    copied_ms: int = NEVER
    is_current: bool = True
    seen_ms: int = NEVER
    unbroken_offset: int = 0
    state: ProducerState | None = None
    visit: PartitionVisit | None = None
    is_end_lost: bool = False
    open_at_stop: frozenset[int] = frozenset()
    is_text: bool = False
    follows_noted_ends: bool = False
    has_one_clock: bool = False
    may_be_former_leader: bool = False
    gaps: tuple[Hole, ...] = ()

    @property
    def is_closed(self) -> bool:
        """Whether the copy has the whole end of a current replica, as its broker left it in a clean stop."""
        return (
            bool(self.stamps) and self.is_current and not (self.is_end_lost or self.may_end_early)
        )

    def may_have_lost_marker(self, first_offset: int | None) -> bool:
        """Whether the marker of an open transaction may be in a damaged or missing end of the log."""
        return self.is_end_lost and first_offset not in self.open_at_stop

    def has_clock_reached(self, time_ms: int) -> bool:
        """Takes a time of another machine, and says whether the logs of its broker go on until about then."""
        own_ms = NEVER if self.is_one_instant else self.read_until_ms
        return max(own_ms, self.broker_until_ms) + MAX_PAUSE_MS >= time_ms

    def find_renewed_ms(self, tolerances: Tolerances) -> int:
        """Returns how far a copy counts as read just because it follows an earlier one."""
        return self.earlier.copied_ms + tolerances.patience_ms if self.earlier else NEVER

    @property
    def is_seen_on_leader(self) -> bool:
        """Whether a fetch has asked the current leader and the coordinators what is open, which needs no clock."""
        return self.visit is not None and self.follows_noted_ends

    @property
    def observed_until_ms(self) -> int:
        """The latest time at which its broker certainly ran, and up to which the log was copied."""
        return (
            self.broker_until_ms if self.is_one_instant else max(self.read_until_ms, self.copied_ms)
        )


NOT_COPIED = PartitionCoverage(0, NEVER, False, False)
NO_COORDINATOR = CoordinatorCoverage(NEVER, ALWAYS, {}, False, NEVER)


class Coverage(NamedTuple):
    """How far all logs were read.

    Attributes:
        partitions: (copy, topic, partition) -> its replayed replica.
        coordinators: (copy, partition of `__transaction_state`) -> coverage.
        everything: copy -> all coordinator partitions together.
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
    """Returns the time that a file certainly reaches, allowing for one jump of its broker's clock.

    Args:
        until_ms: Newest time in it, or `ALWAYS`.
        times: The times of its records in offset order.
        stamps: Other times of its broker that count for it.
        margin_ms: So much time has to follow an event before the file counts as read beyond it.
    """
    if until_ms == ALWAYS:
        return ALWAYS
    if stamps:
        times = np.sort(np.concatenate((times, np.array(stamps, np.int64))))
    proven_ms = compute_known_until_ms(times, margin_ms)
    return NEVER if proven_ms is None else min(until_ms, proven_ms)
