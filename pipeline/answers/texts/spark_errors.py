"""Reads a job's offsets from the data-loss messages of Spark's Kafka source, and compares them with the logs."""

import re
from collections.abc import Iterator
from typing import NamedTuple

from pipeline.answers.answer import Fact, Part, Word, weigh
from pipeline.answers.consumers.offset_causes import BELOW_START_CAUSES, JOB_AHEAD_CAUSES
from pipeline.answers.consumers.stable_ends import (
    LowerEnd,
    describe_stable_end,
    describe_transaction,
    find_spanning_transactions,
)
from pipeline.answers.copy_tables import CopyTables
from pipeline.answers.paste.events import Paste
from pipeline.applications.by_position.consumers.skips import divide_offsets
from pipeline.applications.by_position.spark_jobs.spark_advice import (
    AFTER_BLOCKED_BATCH,
    AFTER_LOWER_END,
    AFTER_REMOVAL,
    AFTER_STABLE_END,
)
from pipeline.model.advice import Step
from pipeline.report.words import Row

_PARTITION = r"(?P<topic>[\w.-]{1,249})-(?P<partition>\d{1,9})\b"
_OFFSET = r"(?P<offset>\d{1,18})\b"
_RANGE = rf"\[{_OFFSET}, (?P<batch_end>\d{{1,18}})[)\]]"
_READER = rf"\(GroupId: [^,]{{1,300}}, TopicPartition: {_PARTITION}"
_MESSAGES = (
    rf"Partition {_PARTITION}(?:'s)? offset was changed from {_OFFSET} to (?P<seen_end>\d{{1,18}})\b",
    rf"previous offset, fetched offset\): \w+\(\({_PARTITION}, ?{_OFFSET}, ?(?P<seen_end>\d{{1,18}})\)",
    rf"Could not read records in offset {_RANGE} for topic partition {_PARTITION}",
    rf"records in {_RANGE} (?:will be skipped )?{_READER}",
    rf"Cannot fetch offset {_OFFSET} {_READER}",
    rf"(?:Starting offset|startingOffsets) for {_PARTITION} was {_OFFSET} but consumer reset",
    rf"Added partition {_PARTITION} starts from (?P<batch_end>\d{{1,18}}) instead of {_OFFSET}",
)
"""The conditions `KAFKA_DATA_LOSS` of Spark 4, and the texts of `KafkaDataConsumer` in Spark 3."""
_TWO_ENDS = re.compile(
    r"(?:pre-fetched|latest) offset: \w*Map\(([^()]*)\), end offset: \w*Map\(([^()]*)\)"
)
"""With Trigger.AvailableNow, Spark compares the ends of the logs with those of the batch, and prints all of them."""
_MAP_ENTRY = re.compile(rf"{_PARTITION} -> {_OFFSET}", re.ASCII)
_COMMITTED = re.compile(r"Current Committed Offsets: (.*?)(?:Current Available|$)", re.MULTILINE)
_TOPIC = re.compile(r'"([\w.-]{1,249})": ?\{([^{}]*)\}')
_ENTRY = re.compile(r'"(\d{1,9})": ?(\d{1,18})\b')


class JobOffset(NamedTuple):
    """The offset that a job wanted to read next.

    Attributes:
        is_failed: The error is about this partition. Otherwise it only lists the offset.
        seen_end: Spark found that the log ended here, below `offset`.
        batch_end: The end of the offsets that the message is about.
    """

    topic: str
    partition: int
    offset: int
    is_failed: bool = True
    seen_end: int | None = None
    batch_end: int | None = None


def find_job_offsets(paste: Paste) -> list[JobOffset]:
    """Spark stops at the first partition with a loss, so the committed offsets of the others count too."""
    offsets: dict[tuple[str, int, int], JobOffset] = {}
    for pattern in _MESSAGES:
        for match in re.finditer(pattern, paste.text, re.ASCII):
            key = match["topic"], int(match["partition"]), int(match["offset"])
            ends = map(match.groupdict().get, ("seen_end", "batch_end"))
            seen_end, batch_end = (int(end) if end else None for end in ends)
            offsets.setdefault(key, JobOffset(*key, seen_end=seen_end, batch_end=batch_end))
    for job in _find_batch_beyond_end(paste.text):
        offsets.setdefault((job.topic, job.partition, job.offset), job)
    failed = {(job.topic, job.partition) for job in offsets.values()}
    for sources in _COMMITTED.findall(paste.text) if failed else ():
        listed = [
            JobOffset(topic, int(partition), int(offset), is_failed=False)
            for topic, entries in _TOPIC.findall(sources)
            for partition, offset in _ENTRY.findall(entries)
        ]
        others = [job for job in listed if (job.topic, job.partition) not in failed]
        lists_failed_partition = len(others) < len(listed)
        if lists_failed_partition:
            offsets |= {(job.topic, job.partition, job.offset): job for job in others}
    return list(offsets.values())


def _find_batch_beyond_end(text: str) -> Iterator[JobOffset]:
    """Yields for each message the first partition in which the batch ends beyond the log, as Spark's others do."""
    for log_text, batch_text in _TWO_ENDS.findall(text):
        log_ends = _parse_map(log_text)
        for key, batch_end in _parse_map(batch_text).items():
            if log_ends.get(key, batch_end) < batch_end:
                yield JobOffset(*key, batch_end, seen_end=log_ends[key])
                break


def _parse_map(text: str) -> dict[tuple[str, int], int]:
    entries = _MAP_ENTRY.findall(text)
    return {(topic, int(partition)): int(offset) for topic, partition, offset in entries}


def describe_job_offset(copy: CopyTables, job: JobOffset) -> Iterator[Part]:
    """The text may be older or newer than the copy."""
    if (replica := copy.partitions.get((job.topic, job.partition))) is None:
        return
    start = copy.find_deleted_below(replica)
    end = replica["log_end_offset"]
    lead = f"The Spark job was at offset {job.offset} of {job.topic}-{job.partition}"
    if job.seen_end is not None:
        yield from _describe_lower_end(
            copy, LowerEnd(job.topic, job.partition, job.offset, job.seen_end), lead
        )
    elif job.offset < start:
        text = (
            f"{lead}, but the log starts at {start}. {divide_offsets(job.offset, start, start)} "
            "Unless the job has read some of them since this message, it has lost their records."
        )
        if job.batch_end is not None and job.batch_end < start:
            text += f" The message itself is only about the offsets below {job.batch_end}."
        yield Fact(Word.REMOVED, text, "below_start")
        yield weigh("the older offsets are gone", BELOW_START_CAUSES, evidence=True)
        yield from AFTER_REMOVAL
    elif job.is_failed and job.offset < copy.find_start(replica):
        text = (
            f"{lead}, but the copied log starts at {copy.find_start(replica)}. The older offsets may be deleted, in "
            "tiered storage, or in segments that were not copied."
        )
        yield Fact(Word.UNKNOWN, text, "before_copy")
    elif job.offset > end:
        text = (
            f"{lead}, but the copied log ends at {end}. If the copy is newer than this message, the job is beyond "
            "the end of the log. Otherwise, audit the cluster again."
        )
        yield Fact(Word.UNKNOWN, text, "beyond_copy")
        if job.is_failed:
            yield from _describe_blocked_batch(copy, replica, job)
    elif job.is_failed:
        text = (
            f"{lead}. That is within the copied log, which starts at {start} and ends at {end}. If the copy is "
            "older than this message, audit the cluster again."
        )
        yield Fact(Word.UNKNOWN, text, "within_log")
        yield from _describe_blocked_batch(copy, replica, job)
        place = f"{job.topic}-{job.partition}@{job.offset}"
        yield Step("See what that offset holds:", question=place, kind="ask_record")


def _describe_lower_end(copy: CopyTables, lower: LowerEnd, lead: str) -> Iterator[Part]:
    if stable_end := describe_stable_end(copy, lower):
        yield stable_end
        yield from AFTER_STABLE_END
        return
    end = copy.partitions[lower.topic, lower.partition]["log_end_offset"]
    text = (
        f"{lead}. That was beyond the end of the log, which Spark found at {lower.end_offset}. The copied log ends "
        f"at {end}."
    )
    if end >= lower.job_offset:
        text += (
            " Either the copy is older than the error, the log has grown again, or a broker gave Spark an outdated "
            "end."
        )
    yield Fact(Word.WARNING, text, "beyond_end")
    if end < lower.job_offset:
        is_after_copy = lower.end_offset >= end
        yield weigh(
            "the job's offset is beyond the end of the log", JOB_AHEAD_CAUSES, is_after_copy
        )
    yield from AFTER_LOWER_END


def _describe_blocked_batch(copy: CopyTables, replica: Row, job: JobOffset) -> Iterator[Part]:
    """Spark reports a loss if its poll times out at or beyond the last stable offset (`InternalKafkaConsumer`)."""
    # A message without the end of the batch fits only a transaction that is still open.
    batch_end = job.batch_end or replica["log_end_offset"]
    for txn in find_spanning_transactions(copy, replica, job.offset, batch_end)[:1]:
        text = (
            f"{describe_transaction(txn)} While it is open, a job with kafka.isolation.level=read_committed cannot "
            f"read offset {job.offset}. If its batch was planned with read_uncommitted, Spark then reports a loss, "
            "although the records are still in the log."
        )
        yield Fact(Word.WARNING, text, "blocked_batch")
        yield from AFTER_BLOCKED_BATCH
