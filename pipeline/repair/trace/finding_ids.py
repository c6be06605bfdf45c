"""Reads the ids of the records that a finding is about."""

from collections.abc import Iterator
from operator import attrgetter

from pyspark.sql import SparkSession

from pipeline.model.finding import Finding
from pipeline.model.grouping import group_rows
from pipeline.model.text import sanitise
from pipeline.repair.records import plan_shares, to_record_frame
from pipeline.repair.trace.logs import EventKey, to_id_frame
from pipeline.repair.trace.search import Sources

_PLACE = ["topic", "partition", "offset"]


def read_finding_ids(
    spark: SparkSession, sources: Sources, finding: Finding
) -> Iterator[EventKey | None]:
    """Yields the id of each affected record in the order of the logs, or None if it has none.

    As for `affected_records`, reading fails if the logs no longer have the records.
    """
    ranges = group_rows(finding.ranges, attrgetter("topic", "partition"))
    identities = {topic: [choose_identity(sources, finding, topic)] for topic, _ in ranges}
    windows = [
        (
            log,
            range(
                min(span.first_offset for span in spans),
                max(span.last_offset for span in spans) + 1,
            ),
        )
        for log, spans in zip(sources.open_logs(ranges, identities), ranges.values(), strict=True)
    ]
    shares = plan_shares(sources.tables, finding, sources.config, sources.summary["cluster_id"])
    affected = to_record_frame(spark, shares).select(_PLACE).distinct()
    rows = affected.join(to_id_frame(spark, windows), _PLACE, "left").orderBy(_PLACE)
    for row in rows.select("id").toLocalIterator():
        yield row.id and tuple(map(bytes, row.id))


def choose_identity(sources: Sources, finding: Finding, topic: str) -> str:
    """Prefers the id by which the finding's own pipeline was compared."""
    for entry in sources.declarations:
        if entry.by and sanitise(entry.name) == finding.group_id:
            if topic in entry.output_topics:
                return entry.by.output
            if topic in sources.list_inputs(entry):
                return entry.by.input
    return sources.identities.get(topic, [sources.by])[0]
