"""What a caller asks of the comparison, and the rows that it gets back."""

from __future__ import annotations

from collections.abc import Sequence
from enum import StrEnum
from typing import TYPE_CHECKING, NamedTuple

from pipeline.model.keys import Partition

if TYPE_CHECKING:
    from pyspark.sql import DataFrame


class LogWindow(NamedTuple):
    """The offsets of one partition that take part in a comparison.

    Attributes:
        read: The offsets that are read. They must begin after the last hole of the log.
        due: The part of `read` that is decided. The other records only explain records of the other side. It must end
            at or before the last stable offset.
        by: What identifies an event. Empty if offsets are compared.
        started_by: The application is known to have begun at or before this offset of its input. An earlier record is
            lost only if a record before it was delivered.
        counted_below: An earlier run has counted the input below this offset, which may be 0. If it is None, the result
            leaves out the fates that only serve the totals: `InputFate.DROPPED` and all of `Recount`.
    """

    replica_id: int
    topic: str
    partition: int
    read: range
    due: range
    by: str = ""
    started_by: int = 0
    counted_below: int | None = None

    @property
    def key(self) -> Partition:
        return Partition(self.topic, self.partition)


class Request(NamedTuple):
    """One pipeline to compare. It has either `outputs`, `row_hashes` or `offset_blocks`.

    Attributes:
        bounds: The least and the most outputs for one input record. None: no limit.
        row_hashes: `hash_high`, `hash_low`, `hash_written` and `remark` of a table's rows.
        offset_blocks: The offsets that a table holds.
        needs: The `topic`, `partition`, `offset` and `need` of the readable input, unless all of it needs an output.
            If offsets are compared, a record that it leaves out is unchecked.
        deduplicates: Of the input records with one id, only the first needs an output.
        dead_letters: The `topic`, `partition` and `offset` of input records that may lack their output.
    """

    inputs: Sequence[LogWindow]
    bounds: tuple[int, int | None] = (1, 1)
    outputs: Sequence[LogWindow] = ()
    row_hashes: DataFrame | None = None
    offset_blocks: DataFrame | None = None
    ignores_tombstones: bool = False
    needs: DataFrame | None = None
    deduplicates: bool = False
    dead_letters: DataFrame | None = None


class RecordNeed(StrEnum):
    """What a declaration asks for an input record."""

    OUTPUT = "output"
    OUTPUT_UNLESS_DELETED = "output_unless_deleted"
    """A tombstone that the copy lacks may have removed its row."""
    SUPERSEDED = "superseded"
    """A later record of its key has taken its place."""
    EXCLUDED = "excluded"
    """The pipeline drops it."""
    UNKNOWN = "unknown"
    """Its key cannot be compared."""


RESENT = "resent"
"""The remark of a repeat that may instead be the delivery of an aborted record with the same id, and of that record."""
MAYBE_DELETED = "maybe_deleted"
"""The remark of a loss of records with `RecordNeed.OUTPUT_UNLESS_DELETED`."""

RESULT = (
    "request int, fate string, is_output boolean, topic string, partition int, first_offset bigint, "
    "last_offset bigint, record_count bigint, is_exact boolean, remark string"
)
"""A row for each run of consecutive offsets with a `RecordFault` or a `FaultCandidate`, and one for each partition
and other fate (`fates.py`).

`request` is the position in the list of requests. Rows of a table that is compared by id have no topic or offsets.
`is_exact` is false if other records with the same id may be the affected ones. `remark` says why the first undecoded
record has no id, or is `RESENT` or `MAYBE_DELETED`.
"""
