"""Says what an incremental audit took over from the previous run, and why it read partitions in full."""

from collections.abc import Iterator

from pipeline.bronze.coverage.nights.night import EXPLANATIONS, FullRead
from pipeline.model.summary import NightFacts
from pipeline.model.text import format_count
from pipeline.report.words import join_some

_UNUSUAL = (FullRead.OTHER_KEY, FullRead.TABLES_LOST, FullRead.SHORTER)
_GAP_REASONS = {
    True: "That is normal: Kafka Streams purges a repartition topic after it has consumed the records.",
    False: "The setting accept_gaps allows this.",
}


def describe_night(night: NightFacts) -> Iterator[str]:
    """Yields one sentence for the continued partitions, and one for each reason for a full read or a gap."""
    if previous_id := night["continued_from"]:
        yield (
            f"The audit continued from run {previous_id} in "
            f"{format_count(night['continued_partitions'], 'partition')}. It read "
            f"{_count_batches(night)}, and skipped those that earlier runs had read."
        )
    yield from (_describe_full_read(night, reason) for reason in night["full_reads"])
    for is_purged, reason in _GAP_REASONS.items():
        if places := [
            f"offsets {gap['first_offset']} to {gap['last_offset']} of {gap['topic']}-{gap['partition']}"
            for gap in night.get("accepted_gaps", ())
            if (gap["purged_by"] is not None) == is_purged
        ]:
            yield f"No run has read {join_some(places)}. {reason}"


def list_night_warnings(night: NightFacts) -> Iterator[str]:
    """Yields the full reads that point to a fault, and counts the gaps."""
    yield from (
        _describe_full_read(night, reason) for reason in night["full_reads"] if reason in _UNUSUAL
    )
    if gaps := night.get("accepted_gaps"):
        are_purged = all(gap["purged_by"] is not None for gap in gaps)
        reason = "that Kafka Streams purged" if are_purged else "(accepted gaps)"
        yield f"No run has read {format_count(len(gaps), 'range')} of offsets {reason}."


def _describe_full_read(night: NightFacts, reason: str) -> str:
    reads = night["full_reads"][reason]
    is_everything = not night["continued_from"] and len(night["full_reads"]) == 1
    names = "every partition" if is_everything else join_some(reads["named"], total=reads["count"])
    return f"The audit read {names} in full. Reason: {EXPLANATIONS[FullRead(reason)]}."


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
