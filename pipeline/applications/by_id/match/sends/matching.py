"""Joins the sends of a producer with the records of its topics, by the hashes of their ids.

Rows with one id are one send. It is acknowledged if any row is, otherwise unknown if any row is, and otherwise failed.
So a transaction that was aborted and repeated is right with one readable record, at any offset.
"""

from collections.abc import Sequence
from functools import cached_property
from typing import Any, NamedTuple

from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from pipeline.applications.by_id.match.sends.sieve import IS_RECORD, IS_SEND, RECORD, sift_sends
from pipeline.applications.by_id.match.sends.topic_records import (
    PackedRecords,
    describe_topic_records,
)
from pipeline.applications.by_id.read.parcels import unpack_candidates
from pipeline.applications.by_id.read.sends.hashing import SEND
from pipeline.applications.by_id.read.sends.sources import OpenedSends, SendOutcome, pack_sends
from pipeline.applications.by_id.read.tables.tables import explain_failure
from pipeline.bronze.ingest.shares import count_cores
from pipeline.settings.applications import DeclaredApplication
from pipeline.silver.run import ActiveRun
from pipeline.storage.tables.kept_rows import keep_rows
from pipeline.storage.tables.spark_reader import make_local_frame

ID = ["hash_high", "hash_low"]
IS_ACKNOWLEDGED = f"outcome = '{SendOutcome.ACKNOWLEDGED}'"
IS_MISSING = "acknowledged_rows > 0 AND copies = 0"
LACKS_COPIES = "acknowledged_rows > copies AND copies > 0 AND open_copies = 0"
IS_REPEATED = "acknowledged_rows + unknown_rows > 0 AND certain_copies > 1"
IS_FAILED_BUT_READABLE = (
    "acknowledged_rows + unknown_rows = 0 AND failed_rows > 0 AND certain_copies > 0"
)

_OF_ID = {
    "acknowledged_rows": f"count_if({IS_ACKNOWLEDGED})",
    "unknown_rows": f"count_if(outcome = '{SendOutcome.UNKNOWN}')",
    "failed_rows": f"count_if(outcome = '{SendOutcome.FAILED}')",
    "placed_rows": "count(told_offset)",
    "told_offset": "max(told_offset)",
    "first_ms": f"min(if({IS_ACKNOWLEDGED}, sent_ms, NULL))",
    "last_ms": "max(sent_ms)",
    "copies": "count_if(is_readable)",
    "certain_copies": "count_if(is_certain)",
    "open_copies": "count_if(is_open)",
    "aborted_copies": "count_if(is_aborted)",
    "new_copies": "count_if(is_new AND (is_readable OR is_open))",
    "copy_log": "min(if(is_readable, log, NULL))",
    "copy_offset": "min(if(is_readable, offset, NULL))",
}
"""The last two are the place of its record if it has exactly one."""
HAS_ROW = "acknowledged_rows + unknown_rows + failed_rows > 0"
_HAS_ARRIVED = "acknowledged_rows > 0 AND copies > 0"
_TOTALS = {
    "arrived": f"count_if({_HAS_ARRIVED})",
    "missing": f"count_if({IS_MISSING})",
    "unacknowledged": f"count_if({HAS_ROW} AND acknowledged_rows = 0 AND copies > 0)",
    "dropped": f"count_if({HAS_ROW} AND acknowledged_rows = 0 AND copies = 0)",
    "repeated": f"count_if({IS_REPEATED})",
    "lacking_copies": f"count_if({LACKS_COPIES})",
    "failed_but_readable": f"count_if({IS_FAILED_BUT_READABLE})",
    "shared": "count_if(acknowledged_rows > 1 AND copies > 1)",
    "misplaced": "count_if(acknowledged_rows = 1 AND copies = 1 AND told_offset != copy_offset)",
    "matched": f"count_if({HAS_ROW} AND copies + open_copies + aborted_copies > 0)",
    "own_records": f"sum(if({HAS_ROW}, copies, 0))",
    "other_records": f"sum(if({HAS_ROW}, 0, copies))",
    "new_other_records": f"sum(if({HAS_ROW}, 0, new_copies))",
    "first_arrived_ms": "min(if(copies > 0, first_ms, NULL))",
    "last_arrived_ms": "max(if(copies > 0, first_ms, NULL))",
    "last_ms": "max(last_ms)",
    "first_offset": f"min(if({_HAS_ARRIVED}, copy_offset, NULL))",
    "last_offset": f"max(if({_HAS_ARRIVED}, copy_offset, NULL))",
    "first_offset_ms": f"min_by(first_ms, if({_HAS_ARRIVED}, copy_offset, NULL))",
}
_MANY_MISPLACED = 10
"""A few sends may have been repaired by hand."""
_LOGS = "log int, topic string, partition int, replica_id bigint"


class IdTotals(NamedTuple):
    """Counts the ids whose only record is in one log. If `log` is None, they have no record or several.

    Attributes:
        unacknowledged: The sends that are readable although they timed out or failed.
        dropped: Those that are not.
        lacking_copies: Ids with a record, but with more acknowledged rows.
        shared: Ids with several acknowledged rows and several records.
        misplaced: Sends whose only record is not at their acknowledged offset.
        matched: Sends with a record, even an aborted one.
        new_other_records: The records of no send, also open ones, after those that the earlier run has decided.
        last_ms: The time of the newest row.
        first_offset, last_offset: Those of the sends that have arrived. The first was sent at `first_offset_ms`.
    """

    log: int | None
    arrived: int
    missing: int
    unacknowledged: int
    dropped: int
    repeated: int
    lacking_copies: int
    failed_but_readable: int
    shared: int
    misplaced: int
    matched: int
    own_records: int
    other_records: int
    new_other_records: int
    first_arrived_ms: int | None
    last_arrived_ms: int | None
    last_ms: int | None
    first_offset: int | None
    last_offset: int | None
    first_offset_ms: int | None


class RowTotals(NamedTuple):
    """Counts the rows of the source. Each row that is not compared is in one of the next three counts.

    Attributes:
        in_other_case: Those of `of_other_topics` whose topic differs from an output only in its letter case.
        first_line_without_id: Where a file has the first such row. A table has no lines.
    """

    all: int
    of_other_topics: int
    without_outcome: int
    without_id: int
    in_other_case: int
    first_line_without_id: int | None


class SendMatch:
    """Both sides, and their join. It reads the source when it is made, and raises `WrongTable`.

    Spark takes rows from parcels for few, however many they are. So a join of two such frames needs the hint `merge`.

    Attributes:
        sends: The rows of `SEND` that have passed the sieve, and can be compared.
        ids: One row for each id that has passed the sieve, with the columns of `_OF_ID`.
        totals: They also count what the sieve has dropped.
    """

    def __init__(
        self,
        run: ActiveRun,
        entry: DeclaredApplication,
        source: OpenedSends,
        packed: PackedRecords,
        hash_key: bytes,
    ) -> None:
        assert entry.sent
        self.entry = entry
        self.source = source
        is_own = F.col("is_of_output")
        has_outcome = F.coalesce(F.col("outcome").isin(*map(str, SendOutcome)), F.lit(False))
        has_id = F.col("hash_high").isNotNull()
        with explain_failure(entry.sent.location):
            parcels = pack_sends(source, entry, hash_key, packed.task_count)
            parcels = keep_rows(parcels, is_repeatable=source.is_pinned)
        # A large file comes in many small pieces, and each task of Python has a fixed cost.
        self._parcels = parcels.coalesce(count_cores(run.spark))
        sifted = keep_rows(sift_sends(self._parcels.union(packed.parcels), packed.task_count))
        sifted = sifted.coalesce(count_cores(run.spark))
        events = sifted.where(IS_RECORD).select(RECORD.names)
        self.records = describe_topic_records(run, entry, packed, events)
        self.sends = sifted.where(IS_SEND).where(is_own & has_outcome & has_id).select(SEND.names)
        self.ids = keep_rows(join_ids(self.sends, self.records.rows), is_lazy=True)
        lacks_id = is_own & has_outcome & ~has_id
        kinds = (
            F.lit(True),
            ~is_own,
            is_own & ~has_outcome,
            lacks_id,
            ~is_own & F.lower("topic").isin([topic.lower() for topic in entry.output_topics]),
        )
        ((arrived_count, other_count, new_count, row_count, *uncompared),) = sifted.select(
            F.sum("dropped_sends"),
            F.sum("dropped_others"),
            F.sum("dropped_new_others"),
            *(F.count_if(F.expr(IS_SEND) & is_kind) for is_kind in kinds),
            F.min(F.when(F.expr(IS_SEND) & lacks_id, F.col("line"))),
        ).collect()
        dropped = _total_dropped(arrived_count or 0, other_count or 0, new_count or 0)
        self.row_totals = RowTotals(row_count + dropped.arrived, *uncompared)
        self.totals = [*_collect_totals(self.ids), dropped]

    @cached_property
    def log_names(self) -> DataFrame:
        """The `topic`, `partition` and `replica_id` of each `log`."""
        rows = [(number, *log.key, log.replica_id) for number, log in enumerate(self.records.logs)]
        return F.broadcast(make_local_frame(self.sends.sparkSession, rows, _LOGS))

    @property
    def may_lack_copies(self) -> bool:
        """Whether offsets can show that one of several events with the same id is missing."""
        assert self.entry.sent
        has_offsets = "offset" in self.entry.sent.columns
        return has_offsets and not self.entry.deduplicates and self.count("lacking_copies") > 0

    @property
    def has_wrong_offsets(self) -> bool:
        """Whether the sends that have arrived refute the offsets of the source."""
        count = self.count("misplaced")
        return count >= _MANY_MISPLACED and 2 * count > self.count("arrived")

    def may_end_in_cut_id(self) -> bool:
        """Whether the unfinished last row of a file has the id of another, as if 120 had been cut to 12."""
        line = self.source.unfinished_line
        if line is None or not (self.count("lacking_copies") or self.count("shared")):
            return False
        lines = self.sends.groupBy(ID).agg(
            F.min("line").alias("first"), F.max("line").alias("last")
        )
        return not lines.where(f"first < {line:d} AND last = {line:d}").isEmpty()

    def read_candidates(self, wanted: DataFrame) -> DataFrame:
        """Returns at least the rows with some values, even those that the sieve has dropped."""
        rows = unpack_candidates(self._parcels, SEND, wanted)
        return rows.where("is_of_output AND hash_high IS NOT NULL")

    def count(self, name: str) -> int:
        """Adds up a count of `IdTotals`."""
        return sum(getattr(total, name) for total in self.totals)

    def list_times(self, name: str) -> Sequence[int]:
        """Returns the known values of a time of `IdTotals`."""
        return [value for total in self.totals if (value := getattr(total, name)) is not None]


def join_ids(sends: DataFrame, records: DataFrame) -> DataFrame:
    """A full outer join that counts both sides. As a union with one aggregate, it needs no sort."""
    sides = sends.selectExpr(*ID, "outcome", "sent_ms", "offset AS told_offset").unionByName(
        records.where("hash_high IS NOT NULL"), allowMissingColumns=True
    )
    return sides.groupBy(ID).agg(*(F.expr(sql).alias(name) for name, sql in _OF_ID.items()))


def _total_dropped(arrived_count: int, other_count: int, new_other_count: int) -> IdTotals:
    """They set no first or last time or offset, because the sieve keeps those ids."""
    counts = dict.fromkeys(("arrived", "matched", "own_records"), arrived_count)
    counts |= {"other_records": other_count, "new_other_records": new_other_count}
    columns: dict[str, Any] = {
        name: None if name.startswith(("first_", "last_")) else counts.get(name, 0)
        for name in _TOTALS
    }
    return IdTotals(log=None, **columns)


def _collect_totals(ids: DataFrame) -> list[IdTotals]:
    log = F.expr("if(copies = 1, copy_log, NULL)").alias("log")
    totals = ids.groupBy(log).agg(*(F.expr(sql).alias(name) for name, sql in _TOTALS.items()))
    return [IdTotals(**row.asDict()) for row in totals.collect()]
