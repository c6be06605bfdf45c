"""Points findings at records of `__cluster_metadata`."""

from collections.abc import Mapping
from typing import NamedTuple

from pipeline.model.finding import Place
from pipeline.model.query import Query, Span
from pipeline.silver.facts import Facts
from schemas.codes import METADATA_TOPIC


class _Record(NamedTuple):
    copy: int
    offset: int
    base_offset: int


_BATCHES_OF_RECORDS = Query(
    _Record,
    """SELECT copy, `offset`, base_offset FROM {batch} JOIN {records} USING (replica_id)
    WHERE :records AND base_offset < `offset` AND `offset` <= last_offset""",
    needs=("records",),
    inputs={"records": "copy int, replica_id bigint, offset bigint"},
    span=Span.NIGHTS,
)


def cite_metadata(facts: Facts, copy: int, records: Mapping[int, str]) -> dict[int, Place]:
    """Takes what the records at some offsets are, and returns the place of each one's batch."""
    wanted = (
        (copy, log.replica_id, offset)
        for log in facts.replicas
        if (log.copy, log.topic) == (copy, METADATA_TOPIC)
        for offset in records
    )
    rows = sorted(facts.select(_BATCHES_OF_RECORDS, records=wanted))
    bases = {row.offset: row.base_offset for row in rows}
    return {
        offset: Place(
            METADATA_TOPIC,
            0,
            bases.get(offset, offset),
            f"{what}, record {offset} of {METADATA_TOPIC}",
        )
        for offset, what in records.items()
    }
