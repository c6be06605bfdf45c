"""Says how far the clocks of a copy's brokers differ, and which `clock_skew_ms` would be enough."""

from typing import NamedTuple

from pipeline.model.text import format_span
from pipeline.silver.facts import Facts, once_per_input
from pipeline.silver.totals import PARTITION_TOTALS
from schemas.codes import MAX_CLOCK_SKEW_MS

_MARGIN_MS = 1_000
"""Clocks drift, and a marker shows their difference only to within the time that it took."""


class ClockDifference(NamedTuple):
    """The largest difference that the markers of a copy show, and a partition whose leader had one of the clocks."""

    partition_name: str
    ahead_ms: int

    @property
    def sufficient_skew_ms(self) -> int:
        """The difference with a margin, in whole seconds."""
        seconds = -(-(abs(self.ahead_ms) + _MARGIN_MS) // 1_000)
        return min(1_000 * seconds, MAX_CLOCK_SKEW_MS)

    def describe(self) -> str:
        direction = "ahead of" if self.ahead_ms > 0 else "behind"
        return (
            f"the clock of a leader of {self.partition_name} was {format_span(abs(self.ahead_ms))} {direction} "
            "that of another broker"
        )

    def advise(self) -> str:
        return f"Set clock_skew_ms to {self.sufficient_skew_ms}, and run the audit again"


@once_per_input
def find_clock_differences(facts: Facts) -> dict[int, ClockDifference]:
    """Returns the difference for each copy in which it exceeds `clock_skew_ms`."""
    shown = [
        (abs(ahead_ms), totals.name, ahead_ms, totals.copy)
        for totals in facts.select(PARTITION_TOTALS)
        for ahead_ms in totals.clock_ahead_ms
        if ahead_ms is not None and abs(ahead_ms) <= MAX_CLOCK_SKEW_MS
    ]
    return {copy: ClockDifference(name, ahead_ms) for _, name, ahead_ms, copy in sorted(shown)}


def find_obstructing_difference(facts: Facts, copy: int, name: str) -> ClockDifference | None:
    """Returns the difference of a copy, if it has left markers of the partition with this name unchecked."""
    if (copy, name) not in _find_obstructed(facts):
        return None
    return find_clock_differences(facts).get(copy)


@once_per_input
def _find_obstructed(facts: Facts) -> set[tuple[int, str]]:
    return {
        (totals.copy, totals.name)
        for totals in facts.select(PARTITION_TOTALS)
        if totals.has_unjudged_markers and any(totals.clock_ahead_ms)
    }
