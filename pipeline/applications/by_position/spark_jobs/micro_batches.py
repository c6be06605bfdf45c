"""Compares the finished batches of a checkpoint with each other, for one partition at a time.

A checkpoint has only the end of each batch. Its start is the end of the batch before it:

    batch   end    step
    0       21     From the start of the query to 21.
    1       41     From 21 to 41.
    2       21     From 41 back to 21. It reads nothing, and the next batch begins at 21.
    3       none   From 21 to no offset.
    4       50     From no offset to 50. Spark reads a partition without an offset from the start of its log.

Tests: `tests/applications/by_position/test_micro_batches.py`.
"""

from collections.abc import Iterator, Sequence
from itertools import pairwise
from typing import NamedTuple

from pipeline.bronze.inputs.spark_checkpoint import SparkCheckpoint


class BatchStep(NamedTuple):
    """How a batch moved the job's offset in one partition. An element of `silver.spark_job.steps`.

    Attributes:
        first_batch_id: It is lower than `batch_id` if the checkpoint lacks the batches between the two.
        from_offset: None if the job had no offset before the batch.
        to_offset: None if it had none after it.
        is_from_other_log: The log was truncated or created again after the job had reached `from_offset`.
    """

    first_batch_id: int
    batch_id: int
    from_offset: int | None
    to_offset: int | None
    is_from_other_log: bool = False

    @property
    def offsets(self) -> range:
        """The offsets that it passed."""
        return range(self.from_offset or 0, self.to_offset or 0)

    @property
    def is_rewind(self) -> bool:
        """Whether the next batch begins at a lower offset than this one did."""
        return (self.to_offset or 0) < (self.from_offset or 0)

    @property
    def batch_name(self) -> str:
        if self.first_batch_id == self.batch_id:
            return f"batch {self.batch_id}"
        return f"batches {self.first_batch_id} to {self.batch_id}"

    def describe_rewind(self, partition_name: str) -> str:
        if self.to_offset is None:
            return f"In {self.batch_name}, the job lost its offset {self.from_offset} of {partition_name}."
        return (
            f"In {self.batch_name}, the job's offset of {partition_name} went back from {self.from_offset} to "
            f"{self.to_offset}."
        )


class DroppedPartition(NamedTuple):
    """A partition that `batch_id` and all later batches lack. The job had reached `offset` there."""

    topic: str
    partition: int
    batch_id: int
    offset: int


def list_steps(checkpoint: SparkCheckpoint, key: tuple[str, int]) -> list[BatchStep]:
    """Returns the finished batches that changed the offset of a partition, as far as their starts are known."""
    ends = [(batch.batch_id, batch.end_offsets.get(key)) for batch in checkpoint.committed]
    if ends and ends[0][0] == 0 and checkpoint.start_offsets:
        start = checkpoint.start_offsets.get(key)
        # The job has not read what lies below its start, so a lower end of the first batch repeats nothing.
        if (start or 0) <= (ends[0][1] or 0):
            ends.insert(0, (-1, start))
    return [
        BatchStep(earlier_id + 1, batch_id, start, end)
        for (earlier_id, start), (batch_id, end) in pairwise(ends)
        if start != end
    ]


def list_dropped(checkpoint: SparkCheckpoint) -> Iterator[DroppedPartition]:
    """Yields the partitions that an earlier batch has, but the last finished one does not."""
    later_keys = set(checkpoint.position)
    for earlier, batch in reversed(list(pairwise(checkpoint.committed))):
        for key in sorted(earlier.end_offsets.keys() - later_keys):
            later_keys.add(key)
            yield DroppedPartition(*key, batch.batch_id, earlier.end_offsets[key])


def find_highest_offset(steps: Sequence[BatchStep]) -> int:
    """Returns the highest offset of the present log from which the job has gone back, or 0."""
    rewinds = (step for step in steps if step.is_rewind and not step.is_from_other_log)
    return max((step.from_offset or 0 for step in rewinds), default=0)
