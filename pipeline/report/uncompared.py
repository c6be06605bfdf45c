"""Pipelines that had records due, none of which could be compared. Their "0 lost" says nothing."""

from collections.abc import Iterator, Sequence

from pipeline.model.delivery import Delivery
from pipeline.model.grouping import group_rows
from pipeline.model.summary import Summary, UncomparedPipeline
from pipeline.model.text import sanitise
from pipeline.report.words import Line, join_some
from pipeline.settings.applications import name_stored_application
from pipeline.settings.patterns import fits
from pipeline.storage.tables.run_tables import RunTables
from schemas.delivery import DELIVERY

HOW_TO_COMPARE = (
    "Both sides must keep each record, with a usable id, until an audit has compared it. If retention.ms, or "
    "min.compaction.lag.ms of a compacted topic, is less than the time between two audits plus max_delay, raise it."
)


def is_uncompared(rows: Sequence[Delivery]) -> bool:
    """Takes the partitions of one pipeline. What earlier nights have compared does not cover tonight's records."""
    if any(map(_has_decided_records, rows)):
        return False
    if any(row.input_unchecked_count for row in rows):
        return True
    # Only the totals count input that has left Kafka.
    return any(row.unchecked_count for row in rows) and not any(row.has_result for row in rows)


def _has_decided_records(row: Delivery) -> bool:
    needs_no_output = row.input_dead_letter_count or (
        row.input_dropped_count and not row.is_producer
    )
    return bool(row.input_arrived_count or row.input_missing_count or needs_no_output)


def find_uncompared_pipelines(tables: RunTables) -> list[UncomparedPipeline]:
    """Returns `uncompared_pipelines` of the summary, whatever the selection."""
    stored = (Delivery(**row) for row in tables.allow_lost().read(DELIVERY).to_pylist())
    pipelines = group_rows(stored, lambda row: (row.group_id, row.output))
    return [
        {
            "group_id": sanitise(group_id),
            "output": sanitise(output),
            "has_obstacle": any(row.obstacle for row in rows),
        }
        for (group_id, output), rows in sorted(pipelines.items())
        if is_uncompared(rows)
    ]


def name_uncompared(summary: Summary) -> list[str]:
    """Names those that the verdict covers. An application with several pipelines is named with the output."""
    entries = summary.get("declared_applications", ())
    declared = list(map(name_stored_application, entries))
    return [
        row["group_id"] + (f" to {row['output']}" if declared.count(row["group_id"]) > 1 else "")
        for row in _select_judged(summary)
    ]


def list_remedies(summary: Summary) -> Iterator[Line]:
    """Says what would work. A pipeline with an obstacle has a doubt that says so."""
    outputs = {row["output"] for row in _select_judged(summary) if not row["has_obstacle"]}
    if outputs:
        names = join_some(sorted(outputs))
        yield Line("Note", f"Nothing could be compared with {names}. {HOW_TO_COMPARE}")


def _select_judged(summary: Summary) -> list[UncomparedPipeline]:
    patterns = summary.get("selection", {}).get("group")
    pipelines = summary.get("uncompared_pipelines", ())
    return [row for row in pipelines if patterns is None or fits(row["group_id"], patterns)]
