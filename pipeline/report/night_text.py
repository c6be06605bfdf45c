"""Says what an incremental audit took over from the previous run, and why it read partitions in full."""

from __future__ import annotations

from collections.abc import Iterator

from pipeline.coverage.night import EXPLANATIONS, FullRead
from pipeline.model.summary import NightFacts
from pipeline.model.text import format_count
from pipeline.report.words import join_some


def describe_night(night: NightFacts) -> Iterator[str]:
    """Yields one sentence for the continued partitions, and one for each reason to read others in full."""
    if previous_id := night["continued_from"]:
        yield (
            f"The audit continued from run {previous_id} in "
            f"{format_count(night['continued_partitions'], 'partition')}. It read "
            f"{_count_batches(night)}, and skipped those that earlier runs had read."
        )
    for reason, reads in night["full_reads"].items():
        is_everything = not previous_id and len(night["full_reads"]) == 1
        names = (
            "every partition" if is_everything else join_some(reads["named"], total=reads["count"])
        )
        yield f"The audit read {names} in full. Reason: {EXPLANATIONS[FullRead(reason)]}."


def summarise_night(night: NightFacts) -> str:
    """Says in a few words how much a night read, for a row of the trend."""
    if not night["continued_from"]:
        return f"Read in full: {_count_batches(night)}"
    text = f"Incremental: {_count_batches(night)}"
    if count := sum(reads["count"] for reads in night["full_reads"].values()):
        text += f", with {format_count(count, 'partition')} read in full"
    return text


def _count_batches(night: NightFacts) -> str:
    return format_count(night["new_batches"], "batch", "batches")
