"""What the join by the hashes of the ids says about one producer. `join.py` makes it for all producers.

Rows with one id are one send. It is acknowledged if any row is, otherwise unknown if any row is, and otherwise failed.
So a transaction that was aborted and repeated is right with one readable record, at any offset.
"""

from collections.abc import Sequence
from functools import cached_property
from typing import NamedTuple

from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from pipeline.applications.by_id.match.sends.topic_records import TopicRecords
from pipeline.applications.by_id.read.parcels import unpack_candidates
from pipeline.applications.by_id.read.sends.hashing import SEND
from pipeline.applications.by_id.read.sends.sources import SendOutcome, SourceFacts
from pipeline.storage.tables.spark_reader import make_local_frame

ID = ["hash_high", "hash_low"]
IS_ACKNOWLEDGED = f"outcome = '{SendOutcome.ACKNOWLEDGED}'"
IS_MISSING = "acknowledged_rows > 0 AND copies = 0"
LACKS_COPIES = "acknowledged_rows > copies AND copies > 0 AND open_copies = 0"
IS_REPEATED = "acknowledged_rows + unknown_rows > 0 AND certain_copies > 1"
IS_FAILED_BUT_READABLE = (
    "acknowledged_rows + unknown_rows = 0 AND failed_rows > 0 AND certain_copies > 0"
)
HAS_ROW = "acknowledged_rows + unknown_rows + failed_rows > 0"
IS_EARLIER = """settled_rows > 0 AND settled_rows = acknowledged_rows + unknown_rows + failed_rows
    AND copies + open_copies = 0"""
"""An earlier night has found such a send in order, and this one has not read its record."""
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
        reopened: Settled sends that have got another row or record.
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
    reopened: int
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

    all: int = 0
    of_other_topics: int = 0
    without_outcome: int = 0
    without_id: int = 0
    in_other_case: int = 0
    first_line_without_id: int | None = None


class SendTotals(NamedTuple):
    """All counts of one producer, with what the sieve has dropped. `ids` leaves out the sends of `IS_EARLIER`."""

    rows: RowTotals
    ids: list[IdTotals]
    earlier_acknowledged: int
    earlier_unacknowledged: int


class JoinedRows(NamedTuple):
    """The rows of all producers, each with its `reader`. See `SendMatch`."""

    send_parcels: DataFrame
    sends: DataFrame
    ids: DataFrame


class SendMatch:
    """Both sides of one producer, and their join. It plans no query until one of its frames is needed.

    Spark takes rows from parcels for few, however many they are. So a join of two such frames needs the hint `merge`.
    """

    def __init__(
        self, records: TopicRecords, source: SourceFacts, totals: SendTotals, rows: JoinedRows
    ) -> None:
        self.entry = records.entry
        self.records = records
        self.source = source
        self.totals = totals
        self._rows = rows

    def _select_own(self, rows: DataFrame) -> DataFrame:
        return rows.where(f"reader = {self.records.reader:d}").drop("reader")

    @cached_property
    def sends(self) -> DataFrame:
        """The rows of `SEND` that have passed the sieve, and can be compared."""
        return self._select_own(self._rows.sends)

    @cached_property
    def ids(self) -> DataFrame:
        """One row for each id that has passed the sieve. `join.py` has the columns."""
        return self._select_own(self._rows.ids)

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
        rows = unpack_candidates(self._select_own(self._rows.send_parcels), SEND, wanted)
        return rows.where("is_of_output AND hash_high IS NOT NULL")

    def count(self, name: str) -> int:
        """Adds up a count of `IdTotals`."""
        return sum(getattr(total, name) for total in self.totals.ids)

    def list_times(self, name: str) -> Sequence[int]:
        """Returns the known values of a time of `IdTotals`."""
        return [value for total in self.totals.ids if (value := getattr(total, name)) is not None]
