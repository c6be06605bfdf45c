"""The setting `sent`: where a producer keeps its own record of what it has sent."""

from collections.abc import Callable
from dataclasses import replace
from typing import Annotated, Literal, Self

from pydantic import model_validator

from pipeline.settings.locations import FolderLocation, Location, SqlQuery, TableLocation
from pipeline.settings.record_rules import default_to
from pipeline.settings.validation import WithoutBlanks
from pipeline.settings.values import ANY_CASE, Text, Time

_COLUMN_SETTINGS = ("time", "topic", "partition", "offset", "outcome")


class SendSource(WithoutBlanks):
    """The sends of a [declared producer](../guides/producers.md), with one row for each.

    Attributes:
        table: the path of a Delta table, or the name of a table or view in Spark's catalog. The Python API also takes
            a DataFrame.
        query: instead of `table`, a `SELECT` statement in Spark SQL. The output holds only a hash of it.
        file: instead of `table`, a file of CSV with a header, JSON lines or Parquet.
        format: `verifiable-producer` for the output of `kafka-verifiable-producer.sh`. It needs no columns and no `by`.
        time: the column with the time of the row or of its acknowledgement.
        topic: the column with its topic. Rows of topics that are not in `outputs` are left out.
        partition: the column with the partition that the broker has answered.
        offset: the column with the offset that the broker has answered. A negative one counts as null.
        outcome: a column with `acknowledged`, `failed` or `unknown`. Without it, each row has to arrive.
        before: for rows without a time or an offset, a time before which they were all acknowledged.
    """

    table: TableLocation | None = default_to(None)
    query: SqlQuery | None = default_to(None)
    file: FolderLocation | None = default_to(None)
    format: Annotated[Literal["verifiable-producer"], ANY_CASE] | None = default_to(None)
    time: Text | None = default_to(None)
    topic: Text | None = default_to(None)
    partition: Text | None = default_to(None)
    offset: Text | None = default_to(None)
    outcome: Text | None = default_to(None)
    before: Time | None = default_to(None)

    @model_validator(mode="after")
    def _check_columns(self) -> Self:
        if sum(place is not None for place in (self.table, self.query, self.file)) != 1:
            raise ValueError("set exactly one of table, query and file")
        if (self.partition is None) != (self.offset is None):
            raise ValueError("name the columns for both partition and offset, or for neither")
        if self.format and not self.file:
            raise ValueError("format needs the setting file")
        named = [setting for setting in _COLUMN_SETTINGS if getattr(self, setting)]
        if self.format and named:
            raise ValueError(f"this format has fixed columns, so leave out {named[0]}")
        return self

    @property
    def location(self) -> Location:
        location = self.table or self.query or self.file
        assert location is not None
        return location

    @property
    def columns(self) -> dict[str, str]:
        """The name of the column for each setting that has one."""
        if self.format:
            return {setting: setting for setting in _COLUMN_SETTINGS}
        return {setting: name for setting in _COLUMN_SETTINGS if (name := getattr(self, setting))}

    def redact(self, make_pseudonym: Callable[[str], str]) -> SendSource:
        changes = {
            "table": self.table and self.table.redact(make_pseudonym),
            "query": self.query and replace(self.query, is_private=True),
            "file": self.file and self.file.redact(make_pseudonym),
        }
        return self.model_copy(update=changes)
