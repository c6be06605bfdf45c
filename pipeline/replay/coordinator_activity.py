"""Measures how much time certainly passed on a coordinator after an event, from the times of its own records.

A clock can jump, as when NTP steps it or a virtual machine wakes up. So the longest gap between two records
is never counted: a single jump then adds nothing, wherever it lies. A record that is followed by an earlier time is
ignored, because the clock was ahead and has been put back.

Kafka looks for timed-out transactions every `transaction.abort.timed.out.transaction.cleanup.interval.ms` of elapsed
time (`TransactionCoordinator.startup`), but judges them by the clock (`TransactionStateManager.timedOutTransactions`).
After a jump past its deadline, a transaction may therefore stay open for up to that interval.

All functions take `times` in milliseconds and in the order of the records' offsets.

Tests: `tests/replay/test_activity.py`.
"""

from bisect import bisect_right
from itertools import pairwise
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

PULSE_MS = 1_000
"""One record is kept for each span of this length, so a wait may look shorter by this much."""
PULSES = 1_000
"""The number of records that are kept. They cover over 16 minutes of a busy coordinator."""
STUCK_MS = 60_000
"""Complete* is overdue when the coordinator's clock is this far past the last marker of the transaction."""
STUCK_LIFE_MS = 10_000
"""This much of it must certainly have passed. Complete* normally follows the last marker within milliseconds."""


class CoordinatorActivity(NamedTuple):
    """The record times of one leader epoch of a `__transaction_state` partition.

    Attributes:
        newest_ms: time of its newest record.
        pulse: times of its last records, ascending, one for each `PULSE_MS`.
        is_put_back: its clock was set to an earlier time, so its older timestamps cannot be compared.
    """

    newest_ms: int
    pulse: tuple[int, ...]
    is_put_back: bool = False


def measure_activity(times: NDArray[np.int64]) -> CoordinatorActivity:
    """Summarises the record times of one leader epoch, which has at least one record."""
    kept = times[_find_lasting_records(times)]
    is_put_back = bool(times.max() - times[-1] > PULSE_MS)
    return CoordinatorActivity(int(times[-1]), tuple(kept.tolist()), is_put_back)


def _find_lasting_records(times: NDArray[np.int64]) -> NDArray[np.int64]:
    """Returns the last records that no earlier time follows, one for each `PULSE_MS`."""
    lasting = np.flatnonzero(times == np.minimum.accumulate(times[::-1])[::-1])
    seconds = times[lasting] // PULSE_MS
    is_newest = np.append(seconds[1:] != seconds[:-1], True)
    return np.asarray(lasting[is_newest][-PULSES:])


def compute_known_until_ms(times: NDArray[np.int64], margin_ms: int) -> int | None:
    """Returns the time that a file certainly reaches, for rules that wait `margin_ms` after an event, or None."""
    settled = compute_settled_ms(measure_activity(times), margin_ms) if len(times) else None
    return None if settled is None else settled + margin_ms


def compute_waited_ms(
    activity: CoordinatorActivity, since_ms: int, until_ms: int | None = None
) -> int:
    """Returns the time that certainly passed between `since_ms` and the newest record up to `until_ms`."""
    end = len(activity.pulse) if until_ms is None else bisect_right(activity.pulse, until_ms)
    times = [since_ms, *activity.pulse[bisect_right(activity.pulse, since_ms) : end]]
    gaps = [later - earlier for earlier, later in pairwise(times)]
    return sum(gaps) - max(gaps, default=0)


def compute_settled_ms(activity: CoordinatorActivity, patience_ms: int) -> int | None:
    """Returns the latest time after which more than `patience_ms` certainly passed, or None."""
    longest_gap_ms = 0
    for number in range(len(activity.pulse) - 1, -1, -1):
        time_ms = activity.pulse[number]
        age_ms = activity.newest_ms - time_ms
        if age_ms > patience_ms:
            shortfall_ms = max(patience_ms - age_ms + longest_gap_ms + 1, 0)
            if number == 0 or time_ms - shortfall_ms > activity.pulse[number - 1]:
                return time_ms - shortfall_ms
        if number:
            longest_gap_ms = max(longest_gap_ms, time_ms - activity.pulse[number - 1])
    return None
