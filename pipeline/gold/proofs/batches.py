"""Asks Spark for the checksums that identify the batches of a proof."""

from collections.abc import Iterable
from dataclasses import replace
from typing import NamedTuple

from pipeline.model.grouping import group_rows
from pipeline.model.query import Query, Span
from pipeline.silver.facts import Facts


class FirstBatch(NamedTuple):
    replica_id: int
    first_offset: int
    producer_id: int | None
    crc: int | None


class ProducerRange(NamedTuple):
    """The offsets in which to look for the batches of a producer."""

    replica_id: int
    first_offset: int
    last_offset: int
    producer_id: int


class BatchTotals(NamedTuple):
    """The data batches of one producer in a range of offsets."""

    replica_id: int
    first_offset: int
    batch_count: int
    checksum: int | None
    last_timestamp_ms: int | None


_FIRST_BATCHES = Query(
    FirstBatch,
    """SELECT replica_id, base_offset AS first_offset, producer_id, crc
    FROM {batch} LEFT SEMI JOIN {places} USING (replica_id, base_offset) WHERE :places""",
    needs=("places",),
    inputs={"places": "replica_id bigint, base_offset bigint"},
)
_TOTALS = Query(
    BatchTotals,
    """SELECT replica_id, low AS first_offset, count(*) AS batch_count, sum(crc) AS checksum,
        max_by(max_timestamp_ms, base_offset) AS last_timestamp_ms
    FROM (SELECT * FROM {batch} WHERE :places AND records_count > 0 AND is_control IS NOT TRUE)
        JOIN {places} USING (replica_id, producer_id)
    WHERE base_offset BETWEEN low AND high GROUP BY replica_id, low""",
    needs=("places",),
    inputs={"places": "replica_id bigint, low bigint, high bigint, producer_id bigint"},
)
_OLD_FIRST_BATCHES = replace(_FIRST_BATCHES, span=Span.NIGHTS)
_OLD_TOTALS = replace(_TOTALS, span=Span.NIGHTS)


def read_first_batches(
    facts: Facts, places: Iterable[tuple[int, int]]
) -> dict[tuple[int, int], FirstBatch]:
    """Returns the batch that begins at each replica id and offset, if there is one."""
    return _select(facts, _FIRST_BATCHES, _OLD_FIRST_BATCHES, places)


def sum_batches(
    facts: Facts, ranges: Iterable[tuple[int, int, int, int]]
) -> dict[tuple[int, int], BatchTotals]:
    """Takes replica ids with a first offset, a last offset and a producer id. A range without batches is left out."""
    return _select(facts, _TOTALS, _OLD_TOTALS, ranges)


def _select[Row: FirstBatch | BatchTotals](
    facts: Facts, of_run: Query[Row], of_nights: Query[Row], places: Iterable[tuple[int, ...]]
) -> dict[tuple[int, int], Row]:
    is_old = group_rows(
        sorted(set(places)), lambda place: place[1] < facts.get_night_log(place[0]).start_offset
    )
    rows = (
        *facts.select(of_run, places=is_old[False]),
        *facts.select(of_nights, places=is_old[True]),
    )
    return {(row.replica_id, row.first_offset): row for row in rows}
