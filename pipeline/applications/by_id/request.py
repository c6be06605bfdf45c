"""What a caller asks of the comparison, and the rows that it gets back."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from enum import StrEnum
from itertools import pairwise
from typing import TYPE_CHECKING, NamedTuple

from pipeline.applications.by_id.fates import ComparisonSign
from pipeline.model.keys import Partition

if TYPE_CHECKING:
    from pyspark.sql import DataFrame


class LogWindow(NamedTuple):
    """The offsets of one partition that take part in a comparison.

    Attributes:
        read: The offsets that are read. They may have holes only below `whole_from`.
        due: The part of `read` that is decided. The other records only explain records of the other side. It must end
            at or before the last stable offset.
        by: What identifies an event. Empty if offsets are compared.
        started_by: The application is known to have begun at or before this offset of its input. An earlier record is
            lost only if a record before it was delivered.
        counted_below: An earlier run has counted the input below this offset, which may be 0. If it is None, the result
            leaves out the fates that only serve the totals: `InputFate.DROPPED`, `AWAITED` and all of `Recount`.
        decided_below, seen_below: An earlier run has decided the log below the first, and seen it below the second.
        uncut_from: The output of an earlier input record may have been removed.
        needs_first_output: That also holds for a later record, unless one before it was delivered.
        older_below: An output below this offset may belong to input that retention has deleted.
        watched: The input of which the result names each record that has its output.
        fields: This side's parts of `same`.
    """

    replica_id: int
    topic: str
    partition: int
    read: range
    due: range
    by: str = ""
    started_by: int = 0
    counted_below: int | None = None
    whole_from: int = 0
    decided_below: int = 0
    seen_below: int = 0
    uncut_from: int = 0
    needs_first_output: bool = False
    older_below: int = 0
    watched: range = range(0)
    fields: tuple[str, ...] = ()

    @property
    def key(self) -> Partition:
        return Partition(self.topic, self.partition)

    @property
    def hole_sign(self) -> ComparisonSign | None:
        """For a part from `split`, what an offset without a record means. None if it must have none."""
        if self.read.start >= self.whole_from:
            return None
        if self.read.start < self.decided_below:
            return ComparisonSign.DECIDED_HOLE
        is_seen = self.read.start < self.seen_below
        return ComparisonSign.SEEN_HOLE if is_seen else ComparisonSign.UNSEEN_HOLE

    def split(self) -> Iterator[LogWindow]:
        """Yields the parts whose offsets are counted separately: those with holes if there are any, and the rest."""
        whole_from = max(self.read.start, self.whole_from)
        borders = {self.read.start, self.decided_below, self.seen_below, whole_from}
        for start, stop in pairwise(sorted(borders)):
            if self.read.start <= start and stop <= whole_from:
                yield self._replace(read=range(start, stop))
        yield self._replace(read=range(whole_from, self.read.stop))


class Request(NamedTuple):
    """One pipeline to compare. It has either `outputs`, `row_hashes` or `offset_blocks`.

    Attributes:
        bounds: The least and the most outputs for one input record. None: no limit.
        row_hashes: `hash_high`, `hash_low`, `hash_written`, `remark` and `field_hashes` of a table's rows.
        offset_blocks: The offsets that a table holds.
        needs: The `topic`, `partition`, `offset` and `need` of the readable input, unless all of it needs an output.
            If offsets are compared, a record that it leaves out is unchecked.
        deduplicates: Of the input records with one id, only the first needs an output.
        dead_letters: The `topic`, `partition` and `offset` of input records that may lack their output.
        repeats: The same columns for the input records that are known to repeat another, and so need no output.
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
    repeats: DataFrame | None = None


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

RESPELLED = "respelled"
"""The remark of a loss if an output without an input has nearly the same id."""

RESULT = (
    "request int, fate string, is_output boolean, topic string, partition int, first_offset bigint, "
    "last_offset bigint, record_count bigint, is_exact boolean, remark string, field int"
)
"""A row for each run of consecutive offsets with a `RecordFault` or a `FaultCandidate`, and one for each partition
and other fate (`fates.py`).

`request` is the position in the list of requests. Rows of a table that is compared by id have no topic or offsets.
`is_exact` is false if other records with the same id may be the affected ones. `remark` says why the first undecoded
record has no id, or is `RESENT`, `MAYBE_DELETED` or `RESPELLED`. `field` is the position of a field in `same`.
"""
