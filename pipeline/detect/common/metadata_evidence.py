"""Points findings at records of `__cluster_metadata`."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Mapping

from pyarrow.compute import field

from pipeline.detect.common.finding import Place
from pipeline.silver.facts import Facts
from schemas import bronze
from schemas.codes import METADATA_TOPIC


def cite_metadata(facts: Facts, copy: int, records: Mapping[int, str]) -> dict[int, Place]:
    """Takes what the records at some offsets are, and returns the place of each one's batch."""
    offsets = sorted(records)
    if not offsets:
        return {}
    logs = [
        log.replica_id for log in facts.replicas if (log.copy, log.topic) == (copy, METADATA_TOPIC)
    ]
    first, last = field("base_offset"), field("last_offset")
    may_hold = (first < last) & (first <= offsets[-1]) & (last >= offsets[0])
    bases: dict[int, int] = {}
    for batch in facts.read_rows(
        bronze.BATCH, ("base_offset", "last_offset"), may_hold, replica_id=logs
    ):
        start, end = (
            bisect_left(offsets, batch["base_offset"]),
            bisect_right(offsets, batch["last_offset"]),
        )
        bases |= dict.fromkeys(offsets[start:end], int(batch["base_offset"]))
    return {
        offset: Place(
            METADATA_TOPIC,
            0,
            bases.get(offset, offset),
            f"{what}, record {offset} of {METADATA_TOPIC}",
        )
        for offset, what in records.items()
    }
