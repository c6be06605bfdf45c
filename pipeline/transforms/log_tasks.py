"""What the Spark tasks of `read_logs` run: the survey of some files, and the decoding of their rows.

Both can run long after the files were listed. They read a file only up to its listed length, and fail if that part
has changed.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, NamedTuple

import pyarrow as pa
import pyarrow.compute as pc

from pipeline.bronze.ingest.entry import (
    Entries,
    EntryRows,
    Row,
    get_row_kind,
    parse_details,
    to_entry_batch,
    to_logical_schema,
)
from pipeline.bronze.ingest.equal_parts import EqualParts
from pipeline.bronze.ingest.read_file import read_entries
from pipeline.bronze.ingest.shares import unpickle_share
from pipeline.bronze.ingest.tasks import Task
from pipeline.bronze.inputs.file_marks import FileMark, is_unchanged
from pipeline.model.errors import UsageError
from pipeline.model.text import sanitise
from pipeline.storage.tables.log_reader import drop_overlaps
from schemas import bronze
from schemas.table import Table


class Content(NamedTuple):
    """The rows of one table in one part of a file."""

    row_count: int = 0
    last_offset: int = -1


class SurveyedPart(NamedTuple):
    """What the survey keeps of a file, or of a part of a large one. `contents` has the name of a table as its key."""

    scans: list[Row]
    unreadable: list[Row]
    contents: dict[str, Content]


class PartToDecode(NamedTuple):
    """The work of decoding one table from one part. Each row is followed by `added_values`."""

    task: Task
    mark: FileMark | None
    content: Content
    added_values: tuple[Any, ...]


def survey_share(share: Sequence[tuple[Task, FileMark | None]]) -> list[SurveyedPart]:
    """Takes some tasks with the marks of their files, and returns what each one holds."""
    equal_parts = EqualParts(task for task, _ in share)
    parts = []
    for task, mark in share:
        parts.append(_survey_part(task, equal_parts))
        if not is_unchanged(mark):
            raise _describe_change(task)
    return parts


def _survey_part(task: Task, equal_parts: EqualParts) -> SurveyedPart:
    part = SurveyedPart([], [], {})
    for kind, entries in _read_by_kind(task, equal_parts):
        if kind == "scan":
            part.scans.extend(parse_details(to_entry_batch(entries)))
        elif kind == bronze.UNREADABLE.name:
            part.unreadable.extend(parse_details(to_entry_batch(entries)))
        else:
            columns = entries.columns if isinstance(entries, EntryRows) else entries
            offsets = pa.array(columns["base_offset"], pa.int64())
            row_count, last_offset = part.contents.get(kind, Content())
            last_offset = max(last_offset, pc.max(offsets).as_py() or 0)
            part.contents[kind] = Content(row_count + len(offsets), last_offset)
    return part


def _read_by_kind(
    task: Task, equal_parts: EqualParts | None = None
) -> Iterator[tuple[str, Entries]]:
    """Yields the rows of a task with their kind. Making Arrow batches of them is left to those who need that."""
    for entries in read_entries(task, equal=equal_parts):
        if isinstance(entries, EntryRows):
            if len(entries.columns["position"]):
                yield entries.kind, entries
        elif len(entries):
            yield get_row_kind(entries), entries


def decode_shares(
    table: Table,
    schema: pa.Schema,
    shares: Sequence[bytes],
    keep_from: Mapping[int, int],
    numbers: Iterator[pa.RecordBatch],
) -> Iterator[pa.RecordBatch]:
    """Takes the numbers of some shares, each a pickled list of `PartToDecode`, and yields their rows.

    `schema` has some columns of the table, and then those of the added values.
    """
    names = [name for name in schema.names if name in table.names]
    added_types = schema.types[len(names) :]
    for number in (number for piece in numbers for number in piece["share"].to_pylist()):
        for part in unpickle_share(shares[number]):
            for decoded in _decode_as_surveyed(table, part):
                rows = drop_overlaps(pa.table(decoded), keep_from).select(names)
                added = (
                    pa.repeat(pa.scalar(*pair), len(rows))
                    for pair in zip(part.added_values, added_types)
                )
                yield from pa.table([*rows.columns, *added], schema=schema).to_batches()


def _decode_as_surveyed(table: Table, part: PartToDecode) -> Iterator[pa.RecordBatch]:
    """Yields the rows that the survey saw. A preallocated segment can gain more of them without growing."""
    row_count = 0
    for kind, entries in _read_by_kind(part.task._replace(skips_records=table is bronze.BATCH)):
        if kind == table.name:
            rows = to_logical_schema(to_entry_batch(entries), table)
            if "base_offset" in table.names:
                rows = rows.filter(pc.less_equal(rows["base_offset"], part.content.last_offset))
            row_count += len(rows)
            yield rows
    if row_count != part.content.row_count or not is_unchanged(part.mark):
        raise _describe_change(part.task)


def _describe_change(task: Task) -> UsageError:
    return UsageError(
        f"{sanitise(task.name)} has changed or become unreadable since read_logs listed it. Call read_logs again. "
        "On a cluster, the executors need the same files as the driver."
    )
