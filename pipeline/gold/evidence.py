"""Finds the files and byte positions of the offsets that findings cite."""

from collections import defaultdict
from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import NamedTuple

from pipeline.gold.finding_ids import compute_finding_id
from pipeline.model.finding import Evidence, Finding
from pipeline.model.grouping import group_rows
from pipeline.model.query import Query, Span
from pipeline.model.text import sanitise
from pipeline.silver.facts import Facts
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC

Position = tuple[int | None, str | None, int | None]
"""A broker, its file, and a byte position in it."""


class _CitedBatch(NamedTuple):
    replica_id: int
    base_offset: int
    segment_id: int
    position: int


_ENTRIES = Query(
    _CitedBatch,
    " UNION ALL ".join(
        f"""SELECT replica_id, base_offset, segment_id, position
        FROM {{{table}}} LEFT SEMI JOIN (SELECT * FROM {{places}} WHERE {condition}) USING (replica_id, base_offset)
        WHERE :places"""
        for table, condition in (
            ("batch", "true"),
            ("txn_state", f"topic = '{TXN_TOPIC}'"),
            ("offset_commit", f"topic = '{OFFSETS_TOPIC}'"),
        )
    ),
    needs=("places",),
    inputs={"places": "replica_id bigint, topic string, base_offset bigint"},
)


_ENTRIES_OF_EARLIER_NIGHTS = replace(_ENTRIES, span=Span.NIGHTS)


def locate_evidence(
    facts: Facts, findings: list[Finding], earlier_evidence: Mapping[str, Iterable[Evidence]]
) -> dict[tuple[object, ...], set[Position]]:
    """Returns the positions of each cited copy, topic, partition and offset, in all replicas that hold it."""
    positions: dict[tuple[object, ...], set[Position]] = defaultdict(set)
    offsets = defaultdict(set)
    for finding in findings:
        earlier = earlier_evidence.get(compute_finding_id(finding), ()) if earlier_evidence else ()
        for place in finding.places:
            key = finding.copy, place.topic, place.partition
            same = [
                (item.broker, item.file, item.position)
                for item in earlier
                if item.file and item.offset == place.offset and item.what == place.what
            ]
            if same:
                positions[*key, place.offset].update(same)
            else:
                offsets[key].add(place.offset)
    places = [
        (log.replica_id, log.topic, offset)
        for log in facts.replicas
        for offset in offsets.get((log.copy, log.topic, log.partition), ())
    ]
    is_old = group_rows(
        places, lambda place: (place[2] or 0) < facts.get_night_log(place[0]).start_offset
    )
    segments = {segment.segment_id: segment for segment in facts.segments}
    for query, own in ((_ENTRIES, is_old[False]), (_ENTRIES_OF_EARLIER_NIGHTS, is_old[True])):
        for entry in facts.select(query, places=own):
            segment = segments.get(entry.segment_id)
            log = facts.replica_by_id[entry.replica_id]
            # An earlier night may have stored the rows of another replica.
            holder = facts.replica_by_id.get(segment.replica_id, log) if segment else log
            position = holder.broker_id, segment and sanitise(segment.file), entry.position
            positions[log.copy, log.topic, log.partition, entry.base_offset].add(position)
    return positions
