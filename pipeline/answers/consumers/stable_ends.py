"""Says whether an open transaction explains why a Spark job found the end of a log below its own offset.

With read_committed, Spark takes the last stable offset for that end. For example:

    offset   21                  41
             first record of     the job, which got here
             a transaction       with read_uncommitted

The log had reached 41 when Spark found its end at 21. So the transaction at 21 explains that only if it is still open,
or if its marker is at 41 or later. That is no proof: a log that was cut at 21 can have got such a transaction since.
"""

from collections.abc import Iterator, Sequence
from typing import NamedTuple

import pyarrow.compute as pc

from pipeline.answers.answer import Fact, Part, Word
from pipeline.answers.copy_tables import CopyTables
from pipeline.applications.by_position.spark_jobs.spark_advice import (
    AFTER_LOWER_END,
    AFTER_STABLE_END,
)
from pipeline.report.words import MAX_NAMED, Row
from schemas import silver
from schemas.spark_jobs import JobStatus

STABLE_END = "stable_end"
"""The kind of the fact, and the name of the same cause in the catalogue of errors."""


class LowerEnd(NamedTuple):
    """A job had reached `job_offset` in a copied partition, and Spark then found the end of the log at `end_offset`."""

    topic: str
    partition: int
    job_offset: int
    end_offset: int


def find_spanning_transactions(
    copy: CopyTables, replica: Row, first_offset: int, end_offset: int
) -> list[Row]:
    """Returns the transactions that began by `first_offset`, and were open when the log reached `end_offset`."""
    is_spanning = (pc.field("first_offset") <= first_offset) & (
        pc.field("is_open") | (pc.field("marker_offset") >= end_offset)
    )
    rows = copy.read(
        silver.PARTITION_TXN,
        is_spanning,
        replica_id=[replica["replica_id"]],
        is_transactional=[True],
    )
    return sorted(rows, key=lambda row: row["first_offset"])


def describe_transaction(txn: Row) -> str:
    """Takes a row of `silver.partition_txn`, and returns a sentence with its writer, its start and its end."""
    writer = txn["transactional_id"] or f"producer {txn['producer_id']}"
    end = (
        "is still open in the copy"
        if txn["is_open"]
        else f"ended only at offset {txn['marker_offset']}"
    )
    return f"A transaction of {writer} began at offset {txn['first_offset']}, and {end}."


def describe_stable_end(copy: CopyTables, lower: LowerEnd) -> Fact | None:
    """Returns the fact that the lower end is or was the last stable offset, or None if the copy does not show that."""
    replica = copy.partitions[lower.topic, lower.partition]
    # The last stable offset is never below the start of the log.
    is_log_start = lower.end_offset == copy.find_start(replica)
    for txn in find_spanning_transactions(copy, replica, lower.end_offset, lower.job_offset):
        if is_log_start or txn["first_offset"] == lower.end_offset:
            text = (
                f"The Spark job was at offset {lower.job_offset} of {lower.topic}-{lower.partition}, and Spark found "
                f"the end of the log at {lower.end_offset}. {describe_transaction(txn)} With "
                "kafka.isolation.level=read_committed, Spark takes the last stable offset for the end of the log, "
                f"and such a transaction holds it at {lower.end_offset}. The copied log ends at "
                f"{replica['log_end_offset']}."
            )
            return Fact(Word.WARNING, text, STABLE_END)
    return None


def explain_backward_batch(copy: CopyTables, positions: Sequence[Row]) -> Iterator[Part]:
    """Takes a job's rows of `silver.spark_job`. If its planned batch goes back, yields the cause and the steps."""
    lower_ends = [
        LowerEnd(row["topic"], row["partition"], row["committed_offset"], row["planned_offset"])
        for row in positions
        if row["status"] == JobStatus.WENT_BACK
        and row["planned_offset"] is not None
        and row["planned_offset"] < row["committed_offset"]
    ]
    if not lower_ends:
        return
    facts = [describe_stable_end(copy, lower) for lower in lower_ends[:MAX_NAMED]]
    yield from filter(None, facts)
    has_other_log = any(
        row["status"] in (JobStatus.BEYOND_END, JobStatus.RECREATED) for row in positions
    )
    if not has_other_log:  # Otherwise the finding about that log has the steps.
        yield from AFTER_STABLE_END if all(facts) else AFTER_LOWER_END
