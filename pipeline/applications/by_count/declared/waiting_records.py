"""Chooses for each night the moment at which a repartitioned application is counted, and finds what waited then.

Kafka Streams purges a repartition topic up to its committed offsets, so only the newest moments can be counted exactly.
The *cut* of a night therefore lies just before the first transaction of which the copy lacks a part:

    time   writes to the repartition topic   commits there   in the copy, whose log starts at offset 4
    10     offsets 0 to 2, marker at 3                       purged
    20     offsets 4 to 8, marker at 9       4               whole
    30     offsets 10 to 11, marker at 12    7               whole
    40     offset 13                         13              its output is missing

The cut is at time 39, and 4 records wait: 7, 8, 10 and 11. If the log started at offset 10, 2 to 5 would wait.
"""

from collections.abc import Sequence
from typing import NamedTuple

from pipeline.applications.by_count.declared.stretch_sums import STRETCH_SUMS
from pipeline.model.query import Query, Span

_UNBOUNDED = 1 << 62


class PartitionBacklog(NamedTuple):
    """One partition of a repartition topic at the cut of one night.

    Attributes:
        unfinished_ms: The first transaction of the group of which the night lacks a part.
        later_ms: The lowest time of the commits that only later nights have read.
        unread_offsets: Those beyond the group's position that were purged. None if the night lacks the partition.
    """

    copy: int
    group_id: str
    night: int
    cut_ms: int
    settled_ms: int
    unfinished_ms: int | None
    later_ms: int | None
    least_records: int
    most_records: int
    unread_offsets: int | None


class Waiting(NamedTuple):
    """The records in all repartition topics of a group at one cut.

    Attributes:
        is_in_flight: Compaction has forced the cut past transactions that ran while the logs were copied.
        is_ambiguous: A clock went back, so that later commits seem to lie before the cut.
    """

    least: int = 0
    most: int = _UNBOUNDED
    is_in_flight: bool = False
    is_ambiguous: bool = False

    @property
    def is_known(self) -> bool:
        return self.most < _UNBOUNDED

    @classmethod
    def from_partitions(cls, rows: Sequence[PartitionBacklog]) -> Waiting:
        cut = rows[0]
        if cut.later_ms is not None and cut.later_ms <= cut.cut_ms:
            return cls(is_ambiguous=True)
        least = sum(row.least_records for row in rows)
        if any(row.unread_offsets is None for row in rows):
            return cls(least)
        if cut.unfinished_ms is not None and cut.unfinished_ms <= cut.cut_ms:
            return cls(least, is_in_flight=cut.unfinished_ms > cut.settled_ms)
        return cls(least, sum(row.most_records + (row.unread_offsets or 0) for row in rows))


_SELECT_POSITIONS = """
    SELECT copy, group_id, topic, partition, record_offset, first_offset, committed_offset,
        coalesce(marker_ms, append_ms) AS at_ms
    FROM {transaction_input} LEFT SEMI JOIN {repartitions} USING (copy, group_id, topic)
    WHERE outcome = 'committed'"""

_FIND_PURGES = """
    SELECT copy, group_id, topic, partition, night, read_end, read_ms,
        min(CASE WHEN read_start = 0 THEN -1 WHEN committed_offset >= read_start THEN at_ms END) AS purged_ms
    FROM {read_offsets} LEFT JOIN {position} USING (copy, group_id, topic, partition)
    GROUP BY copy, group_id, topic, partition, night, read_end, read_ms"""
"""What was written after the group had reached the start of a copied log cannot have been purged from it."""

_LIST_UNFINISHED = """
    SELECT copy, group_id, night, at_ms FROM (
        SELECT copy, group_id, at_ms FROM {entry} WHERE is_unfinished
        UNION ALL
        SELECT copy, group_id, marker_ms FROM {assigned} WHERE entry IS NULL
    ) JOIN {nights} USING (copy, group_id)
    WHERE at_ms > settled_ms
    UNION ALL
    SELECT copy, group_id, night, at_ms
    FROM (
        SELECT copy, producer_id, transaction_key, topic, partition, min(marker_offset) AS marker_offset
        FROM {transaction_output} LEFT SEMI JOIN {repartitions} USING (copy, topic)
        GROUP BY copy, producer_id, transaction_key, topic, partition
    ) JOIN {entry} USING (copy, producer_id, transaction_key) JOIN {purge} USING (copy, group_id, topic, partition)
        JOIN {nights} USING (copy, group_id, night)
    WHERE at_ms >= purged_ms AND (marker_offset IS NULL OR marker_offset >= read_end)
        -- A marker below the log start may have been read without being matched to its transaction.
        AND (at_ms > settled_ms OR at_ms > read_ms + :clock_skew_ms)"""
"""The transactions of which a night may lack the input, the output, the commit, or the repartitioned records."""

_CHOOSE_CUTS = """
    SELECT copy, group_id, night, settled_ms, unfinished_ms, later_ms,
        max(greatest(until_ms, least(unfinished_ms - 1, end_ms)))
            OVER (PARTITION BY copy, group_id ORDER BY night) AS cut_ms
    FROM {period} JOIN {nights} USING (copy, group_id, night) LEFT JOIN (
        SELECT copy, group_id, night, min(at_ms) AS unfinished_ms FROM {unfinished} GROUP BY copy, group_id, night
    ) USING (copy, group_id, night) LEFT JOIN (
        SELECT copy, group_id, night, min(at_ms) AS later_ms FROM {entry} JOIN {nights} USING (copy, group_id)
        WHERE entry_offset >= end_offset GROUP BY copy, group_id, night
    ) USING (copy, group_id, night)"""

_FIND_POSITIONS_AT_CUTS = """
    SELECT copy, group_id, night, cut_ms, settled_ms, unfinished_ms, later_ms, topic, partition, coalesce(
        max_by(committed_offset, if(at_ms <= cut_ms, record_offset, NULL)), min_by(first_offset, record_offset), 0
    ) AS next_offset
    FROM {cut} JOIN (
        SELECT * FROM {position}
        UNION ALL
        SELECT DISTINCT copy, group_id, topic, partition, NULL, NULL, NULL, NULL FROM {read_offsets}
    ) USING (copy, group_id)
    GROUP BY copy, group_id, night, cut_ms, settled_ms, unfinished_ms, later_ms, topic, partition"""

_SELECT_WRITTEN = """
    SELECT DISTINCT copy, group_id, topic, partition, first_offset, last_offset, record_count,
        coalesce(entry.at_ms, marker_ms) AS written_ms
    FROM {assigned} LEFT SEMI JOIN {repartitions} USING (copy, group_id, topic)"""

BACKLOGS = Query(
    PartitionBacklog,
    """
    SELECT copy, group_id, night, cut_ms, settled_ms, unfinished_ms, later_ms,
        sum(if(is_waiting, greatest(record_count - greatest(next_offset - first_offset, 0), 1), 0)) AS least_records,
        sum(if(is_waiting, least(record_count, last_offset - next_offset + 1), 0)) AS most_records,
        max(read_start - least(next_offset, read_start)) AS unread_offsets
    FROM (
        SELECT *, written_ms <= cut_ms AND last_offset >= next_offset AS is_waiting
        FROM {position_at_cut} LEFT JOIN {read_offsets} USING (copy, group_id, topic, partition, night)
            LEFT JOIN {repartitioned} USING (copy, group_id, topic, partition)
    )
    GROUP BY copy, group_id, night, cut_ms, settled_ms, unfinished_ms, later_ms, topic, partition""",
    sources=STRETCH_SUMS.sources,
    views={
        **{
            name: STRETCH_SUMS.views[name]
            for name in ("commit", "period", "output", "with_neighbours", "assigned")
        },
        "position": _SELECT_POSITIONS,
        "purge": _FIND_PURGES,
        "unfinished": _LIST_UNFINISHED,
        "cut": _CHOOSE_CUTS,
        "position_at_cut": _FIND_POSITIONS_AT_CUTS,
        "repartitioned": _SELECT_WRITTEN,
    },
    needs=("nights", "repartitions"),
    inputs={
        **STRETCH_SUMS.inputs,
        "read_offsets": "copy int, group_id string, topic string, partition int, night int, read_start bigint, "
        "read_end bigint, read_ms bigint",
    },
    span=Span.LEDGER,
)
"""If the group stands among the records of one transaction, those of other producers between them leave a range."""
