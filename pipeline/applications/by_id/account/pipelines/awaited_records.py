"""Decides about the records that waited for their output in an earlier run, and that retention has deleted since.

For example, a pipeline stands at offset 30, and the 20 records up to offset 49 wait. By the next run, the log starts at
offset 50, and the pipeline has gone on from there. If each new output belongs to a later record, the 20 are lost.

A table with offsets shows this itself (`tables/table_zones.py` and `tables/awaited_rows.py`).
"""

from collections.abc import Collection
from functools import partial
from typing import NamedTuple

from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from pipeline.applications.by_id.account import accounting
from pipeline.applications.by_id.account.overlay import make_zones
from pipeline.applications.by_id.account.pipelines.excused_outputs import list_all_removed
from pipeline.applications.by_id.account.pipelines.judgement import PipelineJudgement
from pipeline.applications.by_id.account.stand_ins import label
from pipeline.applications.by_id.fates import (
    FaultCandidate,
    InputFate,
    OutputFate,
    RecordFault,
    Recount,
)
from pipeline.applications.by_id.read.topics.logs import Log
from pipeline.model.keys import Partition
from pipeline.silver.run import ActiveRun
from pipeline.spark.unions import unite
from schemas.delivery import MissingCause, OutputCount


class Awaited(NamedTuple):
    """At least `record_count` of the `offsets` are records without an output."""

    offsets: range = range(0)
    record_count: int = 0

    def select(self, start: int, stop: int) -> Awaited:
        """Each offset that is left out may have been one of the records."""
        offsets = range(max(start, self.offsets.start), min(stop, self.offsets.stop))
        count = self.record_count - (len(self.offsets) - len(offsets))
        return Awaited(offsets, count) if count > 0 else Awaited()

    def add(self, later: Awaited) -> Awaited:
        if not (self.record_count and later.record_count):
            return self if self.record_count else later
        offsets = range(self.offsets.start, later.offsets.stop)
        return Awaited(offsets, self.record_count + later.record_count)


def choose_cause(judgement: PipelineJudgement, keys: Collection[Partition]) -> MissingCause:
    """Takes the input partitions that have lost awaited records."""
    windows = judgement.windows
    if any(log.may_be_compacted for log in windows.inputs if log.key in keys):
        return MissingCause.MAYBE_COMPACTED
    if windows.entry.deduplicates:
        # A newer duplicate may now pass for the input of their output.
        return MissingCause.MAYBE_DUPLICATE
    # The rows of a table may have come and gone since the earlier run.
    return MissingCause.MAYBE_REMOVED if windows.entry.tables else MissingCause.LEFT_INPUT


class AwaitedRecords:
    """The records of one pipeline that have left the input without an output.

    Attributes:
        lost: Those that the pipeline has passed.
    """

    def __init__(self, judgement: PipelineJudgement, result: DataFrame) -> None:
        """Takes the pipeline's rows of the comparison."""
        self._judgement = judgement
        self.lost: dict[Partition, Awaited] = {}
        self._undecided: dict[Partition, Awaited] = {}
        self._candidates: dict[Partition, range] = {}
        self._is_each_lost = True
        self._unproven_cause: MissingCause | None = None
        windows = judgement.windows
        entry = windows.entry
        # A deleted row leaves no trace.
        if not entry.compares_ids or entry.deletes == "allowed":
            return
        expired = {
            log: own for log in windows.inputs if (own := self._find_expired(log)).record_count
        }
        if not expired:
            return
        gone_count = sum(own.record_count for own in expired.values())
        # The output that such an id had may be that of the waiting record, and the older one may lack its own.
        partly_count = sum(
            windows.earlier.inputs[log.key].partly_awaited_count or 0 for log in expired
        )
        count_unkept = partial(
            accounting.count_unkept, unpaired_count=self._count_new_unpaired(result)
        )
        proven_count = count_unkept(
            gone_count - partly_count, unread_count=self._count_unread(is_proof=True)
        )
        left_count = proven_count
        if not proven_count:
            left_count = count_unkept(gone_count, unread_count=self._count_unread(is_proof=False))
            self._unproven_cause = (
                MissingCause.MAYBE_DUPLICATE if partly_count else MissingCause.MAYBE_OUTPUT_REMOVED
            )
        self._is_each_lost = left_count == gone_count
        for log, own in expired.items():
            own = own._replace(record_count=min(own.record_count, left_count))
            left_count -= own.record_count
            passed = 0
            if judgement.can_prove_loss:
                passed = windows.timeline.find_passed(log, is_proven=True)
            self._candidates[log.key] = range(own.offsets.start, min(own.offsets.stop, passed))
            if (lost := own.select(0, passed)).record_count:
                self.lost[log.key] = lost
            rest = range(max(own.offsets.start, passed), own.offsets.stop)
            if proven_count:
                self._undecided[log.key] = Awaited(rest, own.record_count - lost.record_count)

    def get_awaited(self, key: Partition) -> Awaited:
        """Returns what the next run has to decide."""
        judgement = self._judgement
        totals = [
            total
            for fate in (InputFate.AWAITED, InputFate.MAYBE_AWAITED)
            for total in judgement.list_totals(fate, key)
        ]
        extent = range(
            min((total.first_offset for total in totals), default=0),
            max((total.last_offset + 1 for total in totals), default=0),
        )
        present = Awaited(extent, sum(total.record_count for total in totals))
        return self._undecided.get(key, Awaited()).add(present)

    def describe_losses(self, run: ActiveRun) -> DataFrame | None:
        """Returns `ranges.COLUMNS`."""
        if not self.lost:
            return None
        entry = self._judgement.windows.entry
        cause = self._unproven_cause or choose_cause(self._judgement, self.lost)
        exact = {
            key: own.offsets
            for key, own in self.lost.items()
            if self._is_each_lost and len(own.offsets) == own.record_count
        }
        others = {key: own for key, own in self.lost.items() if key not in exact}
        stand_ins = {key: own.offsets[: own.record_count] for key, own in others.items()}
        candidates = {key: own for key, own in self._candidates.items() if own and key not in exact}
        parts = [
            label(entry, make_zones(run.spark, {"": zone}), effect, why, is_exact=zone is exact)
            for zone, effect, why in (
                (exact, RecordFault.LOST, cause),
                (stand_ins, RecordFault.LOST, cause),
                (candidates, FaultCandidate.LOST, None),
            )
            if zone
        ]
        return unite(parts)

    def _find_expired(self, log: Log) -> Awaited:
        """Records before the start of the pipeline need no output, nor do those that only the cleaner has removed."""
        windows = self._judgement.windows
        row, start = windows.earlier.inputs.get(log.key), windows.find_start(log)
        if row is None or not row.awaited_count or start is None:
            return Awaited()
        offsets = range(row.first_awaited_offset or 0, (row.last_awaited_offset or 0) + 1)
        return Awaited(offsets, row.awaited_count).select(start, log.deleted_below)

    def _count_new_unpaired(self, result: DataFrame) -> int:
        """Counts the outputs and the dead letters that have come since the earlier run, and may be of such records."""
        judgement = self._judgement
        windows = judgement.windows
        fates = OutputFate.UNMATCHED, OutputFate.UNCHECKED, OutputFate.SURPLUS
        count = sum(map(judgement.count, fates))
        count -= self._count_older_rows() if windows.tables else self._count_older_unpaired(result)
        count = max(count, 0) + sum(log.end for log in windows.letter_logs)
        if windows.entry.deduplicates:
            # Each of these may have become the partner of the output of a waiting record.
            count += sum(row.input_replaced_count or 0 for row in windows.earlier.inputs.values())
        return count

    def _count_older_rows(self) -> int:
        """Counts the rows that the table had in the earlier run, and whose input has left Kafka."""
        windows = self._judgement.windows
        rows = windows.earlier.inputs
        most = windows.entry.outputs_per_input.max
        if most is None or windows.earlier.has_other_table:
            return 0
        kept_count = self._judgement.count(Recount.DUE)
        for log in windows.inputs:
            if row := rows.get(log.key):
                kept = range(max(row.due_offset or 0, log.deleted_below), row.end_offset or 0)
                kept_count += min(len(kept), row.pending_count or 0)
        row_count = sum(
            getattr(row, own.column) or 0 for row in rows.values() for own in OutputCount
        )
        return max(row_count - kept_count * most, 0)

    def _count_older_unpaired(self, result: DataFrame) -> int:
        """Counts the outputs without an input that the earlier run had read, and found to be of no waiting record."""
        earlier = self._judgement.windows.earlier
        read = {key: range(state.stable_end_offset or 0) for key, state in earlier.outputs.items()}
        if earlier.count_unread_outputs() is None or not any(read.values()):
            return 0
        ends = make_zones(result.sparkSession, {"": read}).selectExpr(
            "topic", "partition", "last_offset AS last_read"
        )
        ((count,),) = (
            result.where(F.col("fate") == RecordFault.UNEXPECTED.value)
            .join(F.broadcast(ends), ["topic", "partition"])
            .where("first_offset <= last_read")
            .selectExpr("sum(least(last_offset, last_read) - first_offset + 1)")
            .collect()
        )
        return count or 0

    def _count_unread(self, *, is_proof: bool) -> int:
        """Counts the removed offsets and the open records of the output that can be those of waiting records."""
        windows = self._judgement.windows
        # In what the earlier run has read, it found no output of a waiting record.
        removed = [
            own._replace(is_decided=own.is_seen) for own in list_all_removed(self._judgement)
        ]
        removed = accounting.leave_out_decided(
            removed, windows.earlier.count_unread_outputs(is_proof=is_proof)
        )
        open_count = sum(own.record_count for own in windows.timeline.open_transactions)
        return open_count + sum(own.offset_count for own in removed)
