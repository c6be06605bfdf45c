"""Looks for a value in other columns than those of the declared ids, and returns the ids of the rows that have it."""

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from pyspark.sql import DataFrame, SparkSession

from pipeline.applications.by_id.obstacles import NotComparable
from pipeline.applications.by_id.read.payloads.field_hashes import name_field_column
from pipeline.applications.by_id.read.payloads.identity import format_row
from pipeline.applications.by_id.read.sends.sources import open_sends
from pipeline.applications.by_id.read.tables import tables as lake
from pipeline.repair.trace.logs import MAX_COPIES, EventKey
from pipeline.repair.trace.search import Sources
from pipeline.settings.applications import DeclaredApplication, EventId, TableOutput
from pipeline.settings.record_rules import read_identity


class FieldRows(NamedTuple):
    """The id and the application of each row that has the value. `places` names the columns that were searched."""

    ids: Sequence[tuple[EventKey, DeclaredApplication]]
    places: Sequence[str]


def read_field(text: str) -> str:
    """Returns a part of a record. As in `by`, `value.order_id` also names the column `order_id`."""
    if "," in text:
        raise ValueError("name one field. To look in several, repeat the option")
    is_part = text.partition(".")[0].lower() in ("key", "value", "header", "headers")
    return read_identity(text if is_part else f"value.{text}")


def search_columns(
    spark: SparkSession, sources: Sources, wanted: EventKey, fields: Sequence[str]
) -> FieldRows:
    """A table or a file that lacks such a column is left out, and so is one that is compared by its offsets."""
    ids: list[tuple[EventKey, DeclaredApplication]] = []
    places = []
    for entry, table, field in _list_columns(sources, fields):
        location = table.location if table else entry.locations[0]
        try:
            with lake.explain_failure(location):
                rows = _open(spark, entry, table, field)
                ids += [(key, entry) for key in _read_ids(entry, rows, wanted)]
        except lake.WrongTable, NotComparable:
            continue  # The search by id reports a table that cannot be read at all.
        places.append(f"the column {field.output} of {location.name}")
    return FieldRows(ids, places)


def _list_columns(
    sources: Sources, fields: Sequence[str]
) -> Iterator[tuple[DeclaredApplication, TableOutput | None, EventId]]:
    """Without a table, the column is one of a producer's source."""
    for part in fields:
        field = EventId(part, part.partition(".")[2] or part)
        for entry in sources.declarations:
            if entry.sent and not entry.sent.format:
                yield entry, None, field
            elif entry.by:
                yield from ((entry, table, field) for table in entry.tables)


def _open(
    spark: SparkSession, entry: DeclaredApplication, table: TableOutput | None, field: EventId
) -> DataFrame:
    """Opens the column as if it were the only one of the setting `same`."""
    if table:
        return lake.open_table(spark, table, entry.by, same=[field]).rows
    same = (EventId(field.output, field.input),)
    return open_sends(spark, entry.model_copy(update={"same": same})).rows


def _read_ids(entry: DeclaredApplication, rows: DataFrame, wanted: EventKey) -> list[EventKey]:
    assert entry.by
    columns = [f"id{number}" for number in range(entry.by.input.count(",") + 1)]
    found = (
        rows.where(lake.has_text(name_field_column(0), wanted)).select(columns).dropna().distinct()
    )
    return [format_row(row, entry.by.input) for row in found.orderBy(*columns).take(MAX_COPIES)]
