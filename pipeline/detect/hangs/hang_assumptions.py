"""Decides what the proof of a hang still assumes, after the replay has judged its partition.

The audit applies these rules to findings (`registry/assumed_hangs.py`, `registry/clock_assumptions.py`), and the
DataFrame functions to rows (`transforms/partitions.py`).

Tests: `tests/registry/test_assumed_hangs.py`, `tests/transforms/test_hang_status.py`.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from pipeline.replay.log_coverage import PartitionCoverage
from pipeline.silver.facts import Facts


class MissingMarker(NamedTuple):
    """A marker that a producer lacks in a partition, with the time at which its transaction was complete."""

    complete_ms: int | None
    is_due_only_by_copy_time: bool


def would_end_records(complete_ms: int | None, began_ms: int | None) -> bool:
    """Takes the end of a transaction and the start of open records, and says whether its marker may have ended them."""
    return complete_ms is None or began_ms is None or complete_ms >= began_ms


def assumes_late_copy(
    log: PartitionCoverage, began_ms: int | None, missing: Iterable[MissingMarker]
) -> bool:
    """Whether hanging records lack markers, all of which may have come just after their partition was copied."""
    own = [marker for marker in missing if would_end_records(marker.complete_ms, began_ms)]
    if not own or log.is_seen_on_leader:
        return False
    return all(marker.is_due_only_by_copy_time for marker in own)


def assumes_equal_clocks(
    log: PartitionCoverage, *, is_running_copy: bool, is_past_deadline: bool
) -> bool:
    """Whether a wrong clock anywhere in the copy takes the proof from a hang. A deadline needs only one clock."""
    return is_running_copy and not is_past_deadline and not log.is_seen_on_leader


def find_running_copies(facts: Facts) -> set[int]:
    """Returns the copies whose logs do not all show the same instant."""
    return {log.copy for log in facts.replayed_logs.values() if not log.is_one_instant}
