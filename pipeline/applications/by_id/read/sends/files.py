"""Reads a producer's file of sends, as people save it. The driver does this, without Spark.

No message holds a value of the file, because messages are stored and a value may be an id.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import partial, reduce
from pathlib import PurePosixPath
from typing import NamedTuple

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
from pyarrow import fs

from pipeline.applications.by_id.read.column_names import describe_columns
from pipeline.applications.by_id.read.sends import file_formats, file_values
from pipeline.applications.by_id.read.sends.file_formats import File, FileProblem, Piece
from pipeline.model.credentials import redact
from pipeline.model.errors import ConfigError
from pipeline.model.text import sanitise
from pipeline.storage.failures import find_cause
from pipeline.storage.files import open_file_system

LINE = "_line"
"""The column with the line of each row, from 1. In Parquet, it is the number of the row."""
MAX_ZONE_AHEAD_MS = 14 * 3_600_000
"""A time without a zone may really be so much earlier than it reads in UTC."""
MAX_ZONE_BEHIND_MS = 12 * 3_600_000
"""A time without a zone may really be so much later than it reads in UTC."""


class _Reader(NamedTuple):
    read_declared: Callable[[File, Sequence[str]], Iterator[Piece]]
    read_rest: Callable[[File, Sequence[str]], Iterator[Piece]]


_CSV = _Reader(file_formats.read_csv, file_formats.read_rest_of_csv)
_JSON_LINES = _Reader(file_formats.read_json_lines, file_formats.read_rest_of_json_lines)
_READERS = {
    **dict.fromkeys((".csv", ".tsv", ".txt"), _CSV),
    **dict.fromkeys((".jsonl", ".ndjson", ".json"), _JSON_LINES),
    ".parquet": _Reader(file_formats.read_parquet, file_formats.read_rest_of_parquet),
}
_Convert = Callable[[pa.Array], pa.Array]


class UnreadableSends(ConfigError):
    """A file of sends cannot be compared. That says nothing about lost records.

    Attributes:
        problem: The message after the name of the file.
        problem_without_columns: The same without the names of the file's own columns.
    """

    def __init__(self, path: str, problem: str, found: Sequence[str] = ()) -> None:
        self.problem_without_columns = sanitise(problem)
        self.problem = sanitise(f"{problem}. {describe_columns(found)}" if found else problem)
        super().__init__(f"the file {sanitise(redact(path))} {self.problem}")


class SendsPiece(NamedTuple):
    """Some sends of a file.

    Attributes:
        rows: The declared columns under their declared names, and `LINE`. Times are milliseconds since 1970.
        with_spaces: The ids as the file has them. In CSV, spaces may only align the columns, so `rows` lacks them.
        has_time_zone: Each time says its zone. Otherwise some were read as if they were in UTC.
        unfinished_line: The last row of a CSV file that has no line end, so that its last value may be cut.
    """

    rows: pa.Table
    with_spaces: pa.Table
    has_time_zone: bool
    unfinished_line: int | None = None


def read_sends_file(
    path: str,
    *,
    columns: Sequence[str],
    time_column: str | None,
    is_verifiable_producer: bool,
    number_columns: Sequence[str] = (),
    outcome_column: str | None = None,
    topic_column: str | None = None,
    field_columns: Sequence[str] = (),
) -> Iterator[SendsPiece]:
    """Reads CSV, JSON lines or Parquet, by the ending of the path. Raises `UnreadableSends`.

    The last piece has no rows, and only that one can have an `unfinished_line`.

    Args:
        columns: Those with ids. A text of only spaces is null.
        is_verifiable_producer: The file is the output of `kafka-verifiable-producer.sh`. Its columns are then
            `value`, `topic`, `partition`, `offset`, `time` and `outcome`, whatever the other arguments say.
        number_columns: Those with partitions and offsets. A negative number becomes null.
        outcome_column: The one that says `acknowledged`, `failed` or `unknown`.
        field_columns: Those that `same` names.
    """
    if is_verifiable_producer:
        columns, number_columns = ("value",), ("partition", "offset")
        time_column, outcome_column, topic_column = "time", "outcome", "topic"
    if time_column and time_column in (*columns, topic_column):
        raise UnreadableSends(
            path, f"cannot give both an id and the time in its column {time_column}. Use query"
        )
    converters: dict[str, _Convert] = dict.fromkeys(columns, file_values.read_ids)
    if topic_column:
        converters[topic_column] = file_values.read_ids
    converters |= dict.fromkeys(number_columns, file_values.read_numbers)
    if outcome_column:
        converters[outcome_column] = file_values.read_outcomes
    for name in field_columns:
        if name != time_column:
            converters.setdefault(name, file_values.read_fields)
    names = [*converters, time_column] if time_column else list(converters)
    with _name_file(path):
        file = File(*open_file_system(path))
        pieces = _read_pieces(file, names, is_verifiable_producer)
        is_csv = not is_verifiable_producer and _READERS[_get_ending(file)] is _CSV
        convert = partial(_convert_piece, converters, columns, time_column, trims_ids=is_csv)
        # The producer may still be writing. So the end is looked at before and after the rows.
        was_unfinished = is_csv and file.may_be_half_written()
        last_line = None
        for piece in pieces:
            sends = convert(piece)
            last_line = pc.max(sends.rows[LINE]).as_py() or last_line
            yield sends
        is_unfinished = was_unfinished or (is_csv and file.may_be_half_written())
    nothing = Piece(dict.fromkeys(names, pa.array([], pa.string())), np.empty(0, np.int64))
    yield convert(nothing)._replace(unfinished_line=last_line if is_unfinished else None)


def read_other_columns(path: str, declared: Sequence[str], lines: Sequence[int]) -> pa.Table | None:
    """Returns `LINE` and what `read_sends_file` has left out of some rows, if anything. Raises `UnreadableSends`."""
    with _name_file(path):
        file = File(*open_file_system(path))
        parts = [
            pa.table({**cells, LINE: own_lines}).filter(np.isin(own_lines, lines))
            for cells, own_lines in _READERS[_get_ending(file)].read_rest(file, declared)
            if cells
        ]
    return pa.concat_tables(parts) if parts else None


@contextmanager
def _name_file(path: str) -> Iterator[None]:
    try:
        yield
    except FileProblem as error:
        raise UnreadableSends(path, error.problem, error.found) from None
    except (pa.ArrowException, OSError, ValueError) as error:
        raise UnreadableSends(path, _explain_failure(path, error)) from None


def _get_ending(file: File) -> str:
    return PurePosixPath(file.path.lower().removesuffix(".gz")).suffix


def _read_pieces(file: File, names: Sequence[str], is_verifiable_producer: bool) -> Iterator[Piece]:
    kind = file.system.get_file_info(file.path).type
    if kind == fs.FileType.NotFound:
        raise FileProblem("does not exist")
    ending = _get_ending(file)
    if kind == fs.FileType.Directory and ending != ".parquet":
        raise FileProblem("is a folder. Name one file, or read the folder with query")
    if is_verifiable_producer:
        return file_formats.read_verifiable_producer(file)
    if ending not in _READERS:
        raise FileProblem(
            "has an ending that does not show its format. Save it as .csv, .jsonl or .parquet. For "
            "the output of kafka-verifiable-producer.sh, add format: verifiable-producer"
        )
    return _READERS[ending].read_declared(file, names)


def _convert_piece(
    converters: Mapping[str, _Convert],
    id_columns: Sequence[str],
    time_column: str | None,
    piece: Piece,
    *,
    trims_ids: bool,
) -> SendsPiece:
    cells = {name: file_values.read_texts(column) for name, column in piece.cells.items()}
    has_value = reduce(pc.or_, map(pc.is_valid, cells.values()))
    cells, lines = file_formats.keep_rows_of_piece(Piece(cells, piece.lines), has_value)
    has_time_zone = True
    for name, column in cells.items():
        try:
            if name == time_column:
                cells[name], has_time_zone = file_values.read_times(column)
            else:
                cells[name] = converters[name](column)
        except file_values.BadValue as error:
            raise file_formats.explain_value(error, name, lines) from None
        except pa.ArrowNotImplementedError:
            raise FileProblem(f"has the type {column.type} in its column {name}") from None
    untrimmed = file_formats.keep_rows_of_piece(piece, has_value).cells
    ids = {name: file_values.restore_spaces(cells[name], untrimmed[name]) for name in id_columns}
    if not trims_ids:
        cells |= ids
    return SendsPiece(pa.table({**cells, LINE: lines}), pa.table(ids), has_time_zone)


def _explain_failure(path: str, error: Exception) -> str:
    """Arrow's text may quote a row or a secret of the address."""
    if isinstance(error, PermissionError):
        return "cannot be read: permission denied"
    if isinstance(error, OSError) and (cause := find_cause(str(error))):
        return f"cannot be read: {cause.explain(path)}"
    if "straddles two block boundaries" in str(error):
        return "has a row of more than 8 MiB, or a quote that is never closed"
    return "cannot be read. It may be damaged, or have another format than its ending says"
