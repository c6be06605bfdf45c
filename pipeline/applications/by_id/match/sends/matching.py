"""What the join by the hashes of the ids says about one producer. `join.py` makes it for all producers.

Rows with one id are one send. It is acknowledged if any row is, otherwise unknown if any row is, and otherwise failed.
So a transaction that was aborted and repeated is right with one readable record, at any offset.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import NamedTuple

from pipeline.applications.by_id.match.matching import are_ids_shared
from pipeline.applications.by_id.match.sends.topic_records import TopicRecords
from pipeline.applications.by_id.read.sends.sources import SendOutcome, SourceFacts
from pipeline.settings.applications import DeclaredApplication

ID = ["hash_high", "hash_low"]
OWN_ID = ["reader", *ID]
"""The same id of two producers is two sends."""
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
"""An earlier night has found such a send right, and this one has not read its record."""
_MANY_MISPLACED = 10
"""A few sends may have been repaired by hand."""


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


@dataclass(frozen=True)
class SendMatch:
    """`JoinedRows` has the single rows."""

    records: TopicRecords
    source: SourceFacts
    totals: SendTotals

    @property
    def entry(self) -> DeclaredApplication:
        return self.records.read.entry

    @property
    def settled_times(self) -> range:
        """Is empty if the whole topics were read."""
        return self.records.read.settled_times

    @property
    def has_offsets(self) -> bool:
        assert self.entry.sent
        return "offset" in self.entry.sent.columns

    @property
    def may_share_ids(self) -> bool:
        """Whether offsets can show that one of several events with the same id is missing."""
        return self.has_offsets and not self.entry.deduplicates

    @property
    def may_lack_copies(self) -> bool:
        return self.may_share_ids and self.count("lacking_copies") > 0

    @property
    def has_shared_ids(self) -> bool:
        """With `deduplicates`, the source may have several rows for one event."""
        send_count = self.count("arrived") + self.count("missing")
        return are_ids_shared(self.count("shared"), send_count) and not self.entry.deduplicates

    @property
    def has_wrong_offsets(self) -> bool:
        """Whether the sends that have arrived refute the offsets of the source."""
        count = self.count("misplaced")
        return count >= _MANY_MISPLACED and 2 * count > self.count("arrived")

    def count(self, name: str) -> int:
        """Adds up a count of `IdTotals`."""
        return sum(getattr(total, name) for total in self.totals.ids)

    def list_times(self, name: str) -> Sequence[int]:
        """Returns the known values of a time of `IdTotals`."""
        return [value for total in self.totals.ids if (value := getattr(total, name)) is not None]
