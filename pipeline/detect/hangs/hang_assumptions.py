"""Says whether a hang rests on the time at which its partition was copied, after the replay has judged it.

A log may end just before a marker, and then only the time of the copy makes that marker look overdue. That happens if
the brokers' clocks are behind that time, which no log shows, or if the replica is a lagging follower.

The audit asks this about findings (`gold/certainty/signs.py`), and the DataFrame functions about rows
(`transforms/partitions.py`). `gold/certainty/decision.py` says what follows from it.

Tests: `tests/gold/certainty/test_assumed_hangs.py`, `tests/transforms/test_hang_status.py`.
"""

from collections import defaultdict
from collections.abc import Iterable
from operator import attrgetter
from typing import NamedTuple

from pipeline.detect.markers.classes import MISSING
from pipeline.model.assumptions import Assumption
from pipeline.model.finding import Finding
from pipeline.replay.log_coverage import PartitionCoverage
from pipeline.silver.facts import Facts

_get_writer = attrgetter("copy", "topic", "partition", "producer_id")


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


def group_missing_markers(
    findings: Iterable[Finding],
) -> dict[tuple[int, str, int, int], list[MissingMarker]]:
    """Takes the findings of a run, and returns their missing markers by copy, topic, partition and producer id."""
    markers = defaultdict(list)
    for row in findings:
        if row.is_of(MISSING):
            is_assumed = Assumption.COPY_FOLLOWED_MARKER in row.assumes
            markers[_get_writer(row)].append(MissingMarker(row.last_timestamp_ms, is_assumed))
    return markers


def find_running_copies(facts: Facts) -> set[int]:
    """Returns the copies whose logs do not all show the same instant."""
    return {log.copy for log in facts.replayed_logs.values() if not log.is_one_instant}
