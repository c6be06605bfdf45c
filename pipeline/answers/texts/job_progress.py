"""Says what the logs hold at the offsets of a pasted progress report of a Spark job."""

from collections.abc import Iterator, Sequence

from pipeline.answers.answer import Fact, Word
from pipeline.answers.copy_tables import CopyTables
from pipeline.answers.logs.contents import Content, count_contents, describe_contents
from pipeline.answers.logs.partitions import MAX_PARTITIONS, find_stable_range, is_partly_read
from pipeline.answers.paste.progress import ReportedBatch

INCOMPLETE_REPORT = Fact(
    Word.UNKNOWN,
    "In the progress report, an offset is cut off or is no valid number, or a partition has a startOffset but no "
    "endOffset. Paste the whole report, or declare the job's checkpoint.",
    "incomplete_report",
)


def describe_batches(copy: CopyTables, batches: Sequence[ReportedBatch]) -> Iterator[Fact]:
    """Yields a fact for each batch in a copied partition."""
    copied = [batch for batch in batches if (batch.topic, batch.partition) in copy.partitions]
    for batch in copied[:MAX_PARTITIONS]:
        yield _describe_batch(copy, batch)
    if rest := copied[MAX_PARTITIONS:]:
        yield Fact("More", f"This leaves out {len(rest):,} more of the reported ranges.")


def _describe_batch(copy: CopyTables, batch: ReportedBatch) -> Fact:
    topic, partition, start, end = batch
    lead = f"In {topic}-{partition}, the reported batch"
    if start is None:
        return Fact("Batch", f"{lead} ended before offset {end}, and has no start.", "no_start")
    if start == end:
        return Fact("Batch", f"{lead} stayed at offset {end}.", "unmoved")
    if end < start:
        return Fact(Word.WARNING, f"{lead} went back from offset {start} to {end}.", "went_back")
    text = f"{lead} began at offset {start}, and ended before offset {end}."
    replica = copy.partitions[topic, partition]
    replica_id = replica["replica_id"]
    is_copied = copy.find_start(replica) <= start and end <= replica["log_end_offset"]
    if is_copied and not is_partly_read(copy, replica):
        from_start, from_end = (
            count_contents(copy, {replica_id: find_stable_range(copy, replica, offset)})[replica_id]
            for offset in (start, end)
        )
        if not (from_start.counts[Content.UNCOUNTED] or from_end.counts[Content.UNCOUNTED]):
            contents = describe_contents(from_start.counts - from_end.counts)
            return Fact("Batch", f"{text} The log has {contents} there.", "counted")
    return Fact("Batch", f"{text} The copy does not show how many records that is.", "uncounted")
