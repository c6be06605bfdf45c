"""Follows an event from one application to the next, also where they know it by different ids.

A record joins two ids. If `orders` has a record with the event id 7 and the order id A, then its producer is asked
about 7, and a pipeline that compares orders is asked about A. Each further id needs a search of its own.
"""

from collections import deque
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from pyspark.sql import SparkSession

from pipeline.repair.trace.fields import FieldRows, search_columns
from pipeline.repair.trace.logs import EventKey, FoundRecord
from pipeline.repair.trace.search import Sightings, Sources, search
from pipeline.settings.applications import DeclaredApplication
from pipeline.spark.databases import attach_databases

MAX_IDS = 20


class Lead(NamedTuple):
    """An application, and the id by which it knows the event."""

    event_key: EventKey
    entry: DeclaredApplication


class Trail(NamedTuple):
    """What was found from one value.

    Attributes:
        sightings: By id. The first is the value that the user gave.
        leads: Those of the further ids.
        unfollowed: The ids beyond `MAX_IDS`.
    """

    sightings: dict[EventKey, Sightings]
    leads: Sequence[Lead]
    unfollowed: Sequence[EventKey]
    field_rows: FieldRows

    @property
    def start(self) -> Sightings:
        return next(iter(self.sightings.values()))


def follow(spark: SparkSession, sources: Sources, wanted: EventKey, fields: Sequence[str]) -> Trail:
    """`fields` are the parts of a record in which the value is looked for, besides the declared ids."""
    attach_databases(spark, sources.config.databases)
    start = search(spark, sources, wanted, fields)
    field_rows = search_columns(spark, sources, wanted, fields)
    waiting = deque(Lead(wanted, entry) for entry in sources.declarations)
    waiting += map(Lead._make, field_rows.ids)
    for field in fields:
        for record in start.list_records(sources.identities, field):
            waiting += _list_leads(sources, start, record)
    sightings = {wanted: start}
    leads: list[Lead] = []
    unfollowed: list[EventKey] = []
    while waiting:
        lead = waiting.popleft()
        if lead in leads or lead.event_key in unfollowed:
            continue
        if lead.event_key not in sightings:
            if len(sightings) > MAX_IDS:
                unfollowed.append(lead.event_key)
                continue
            sightings[lead.event_key] = search(spark, sources, lead.event_key)
        leads.append(lead)
        found = sightings[lead.event_key]
        for record in _list_passed(sources, found, lead.entry):
            waiting += _list_leads(sources, found, record)
    further = [lead for lead in leads if lead.event_key != wanted]
    return Trail(sightings, further, unfollowed, field_rows)


def _list_passed(
    sources: Sources, found: Sightings, entry: DeclaredApplication
) -> list[FoundRecord]:
    """Returns the records that an application has read or written for an id.

    The key of an upserted row leads to all events that it ever had, and those are not the event that was asked for.
    """
    if entry.by is None or entry.upserts:
        return []
    outputs = found.list_records(entry.output_topics, entry.by.output)
    if entry.producer:
        return outputs
    inputs = found.list_records(sources.list_inputs(entry), entry.by.input)
    excluded = found.exclusions[entry.key].places
    return [*(record for record in inputs if record.place not in excluded), *outputs]


def _list_leads(sources: Sources, found: Sightings, record: FoundRecord) -> Iterator[Lead]:
    """Yields the applications that write or read a record. One that needs no id for it keeps the present id."""
    for entry in sources.declarations:
        if record.topic in entry.output_topics:
            identity = entry.by and entry.by.output
        elif not entry.producer and record.topic in sources.list_inputs(entry):
            is_excluded = record.place in found.exclusions[entry.key].places
            identity = None if is_excluded or entry.upserts else entry.by and entry.by.input
        else:
            continue
        yield Lead(record.ids.get(identity or "", found.wanted), entry)
