"""Reads some columns of a CSV, JSON lines or Parquet file in pieces, with the line of each row."""

import csv
import io
import json
import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Any, NamedTuple

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.csv as arrow_csv
import pyarrow.json as arrow_json
import pyarrow.parquet as pq
from pyarrow import fs

from pipeline.applications.by_id.read.column_names import SEPARATORS, find_columns
from pipeline.applications.by_id.read.sends.file_values import (
    ACKNOWLEDGED,
    UNKNOWN,
    BadValue,
    decode_texts,
)
from pipeline.model.text import format_count
from pipeline.wire.arrays import Array
from pipeline.wire.dump_text.encoding import HEAD_BYTES, UTF_8, detect_encoding

WHOLE_LINE = "_json"
_PIECE_BYTES = 8 << 20
_HEAD_CHARACTERS = 1 << 16
_TAIL_BYTES = 4
"""Enough for a line end in any encoding."""
_MAX_TITLE_LINES = 50
_SAMPLED_LINES = 200
_MAX_DEPTH = 500
_DECORATION = r"\s*(\(\d+ rows?\)|```\w*)?\s*"
"""A line that is no row: it is empty, the count below a result of psql, or a fence of Markdown."""
_VERIFIABLE_EVENT = '"producer_send_'
_VERIFIABLE_SCHEMA = pa.schema(
    {
        "name": pa.string(),
        "timestamp": pa.int64(),
        "value": pa.string(),
        "topic": pa.string(),
        "partition": pa.int64(),
        "offset": pa.int64(),
    }
)


class FileProblem(Exception):
    """`problem` continues "the file NAME". `found` has the file's columns if a declared one is not among them."""

    def __init__(self, problem: str, found: Sequence[str] = ()) -> None:
        super().__init__(problem, found)
        self.problem = problem
        self.found = found


class File(NamedTuple):
    system: fs.FileSystem
    path: str

    def open_bytes(self) -> pa.NativeFile:
        """Unpacks a file that ends with .gz."""
        is_packed = self.path.lower().endswith(".gz")
        return self.system.open_input_stream(self.path, compression="gzip" if is_packed else None)

    def may_be_half_written(self) -> bool:
        """Whether the last line lacks its end. A packed file that is cut cannot be read at all."""
        if self.path.lower().endswith(".gz"):
            return False
        with self.system.open_input_file(self.path) as content:
            tail = content.read_at(_TAIL_BYTES, max(content.size() - _TAIL_BYTES, 0))
        return not tail.rstrip(b"\0").endswith((b"\n", b"\r"))

    def read_encoding(self) -> str:
        with self.open_bytes() as stream:
            return detect_encoding(stream.read(HEAD_BYTES))

    def open_text(self) -> io.TextIOWrapper:
        encoding = self.read_encoding()
        return io.TextIOWrapper(self.open_bytes(), encoding, "replace")


class Piece(NamedTuple):
    """Some rows. `cells` has the columns under their declared names, and `lines` count from 1."""

    cells: dict[str, pa.Array]
    lines: Array


def explain_value(error: BadValue, column: str, lines: Array) -> FileProblem:
    return FileProblem(
        f"cannot be read at line {lines[error.row]}: the column {column} holds {error.problem}"
    )


def _place_columns(names: Sequence[str], found: Sequence[str]) -> dict[str, int]:
    """Returns the position of each declared column."""
    places = {name: find_columns(name, found) for name in names}
    if missing := [name for name in names if not places[name]]:
        raise FileProblem(f"has no column {', '.join(missing)}", found)
    if repeated := [name for name in names if len(places[name]) > 1]:
        raise FileProblem(f"has more than one column {', '.join(repeated)}", found)
    return {name: places[name][0] for name in names}


class _Header(NamedTuple):
    line: int
    separator: str
    names: list[str]


def _read_head(file: File) -> list[str]:
    with file.open_text() as text:
        return text.read(_HEAD_CHARACTERS).removeprefix("\ufeff").split("\n")


def read_csv(file: File, names: Sequence[str]) -> Iterator[Piece]:
    head = _read_head(file)
    header = _find_header(head[:_MAX_TITLE_LINES], names)
    places = _place_columns(names, header.names)
    if not any(head[header.line :]):
        return
    for batch, lines in _read_csv_batches(file, header):
        cells = {name: _unquote(texts) for name, texts in _decode_columns(batch, places, lines)}
        yield _drop_decorations(Piece(cells, lines), [header.names[at] for at in places.values()])


def read_rest_of_csv(file: File, names: Sequence[str]) -> Iterator[Piece]:
    """Reads the columns that are not declared, as text with all its spaces."""
    header = _find_header(_read_head(file)[:_MAX_TITLE_LINES], names)
    declared = _place_columns(names, header.names).values()
    places = {name.strip(): at for at, name in enumerate(header.names) if at not in declared}
    places.pop("", None)
    for batch, lines in _read_csv_batches(file, header):
        yield Piece(dict(_decode_columns(batch, places, lines)), lines)


def _decode_columns(
    batch: pa.RecordBatch, places: Mapping[str, int], lines: Array
) -> Iterator[tuple[str, pa.Array]]:
    for name, place in places.items():
        try:
            yield name, decode_texts(batch.column(place))
        except BadValue as error:
            raise explain_value(error, name, lines) from None


def _find_header(lines: Sequence[str], names: Sequence[str]) -> _Header:
    """Returns the first line with the most declared columns. A line without any may be a row, so none is quoted."""
    candidates = [
        _Header(
            number, separator, next(csv.reader([line], delimiter=separator, skipinitialspace=True))
        )
        for number, line in enumerate(lines, 1)
        for separator in SEPARATORS
        if line.strip()
    ]
    if not candidates:
        raise FileProblem("is empty")

    def count_declared(header: _Header) -> int:
        return sum(bool(find_columns(name, header.names)) for name in names)

    best = max(candidates, key=count_declared)
    if not count_declared(best):
        raise FileProblem(
            f"has no column {', '.join(names)}. If it has no header, add one. Otherwise declare the names in its header"
        )
    return best


def _read_csv_batches(file: File, header: _Header) -> Iterator[tuple[pa.RecordBatch, Array]]:
    """Yields all columns as bytes, because a line break in any of them moves the later rows."""
    odd_rows: list[arrow_csv.InvalidRow] = []

    def note_odd_row(row: arrow_csv.InvalidRow) -> str:
        odd_rows.append(row)
        return "skip"

    columns = [str(at) for at in range(len(header.names))]
    encoding = file.read_encoding()
    options = {
        "read_options": arrow_csv.ReadOptions(
            use_threads=False,  # With threads, Arrow does not number the rows.
            block_size=_PIECE_BYTES,
            skip_rows=header.line,
            column_names=columns,
            encoding="utf8" if encoding == UTF_8 else encoding,
        ),
        "parse_options": arrow_csv.ParseOptions(
            delimiter=header.separator,
            newlines_in_values=True,
            ignore_empty_lines=False,
            invalid_row_handler=note_odd_row,
        ),
        "convert_options": arrow_csv.ConvertOptions(
            column_types=dict.fromkeys(columns, pa.binary())
        ),
    }
    next_row = header.line + 1
    breaks = 0
    with file.open_bytes() as stream:
        for batch in arrow_csv.open_csv(stream, **options):
            if not len(batch):
                continue
            skipped = [row.number for row in odd_rows if row.number >= next_row]
            rows = np.arange(next_row, next_row + len(batch) + len(skipped))
            rows = rows[~np.isin(rows, skipped)][: len(batch)]
            breaks_in_row = _count_line_breaks(batch)
            lines = rows + breaks + breaks_in_row.cumsum() - breaks_in_row
            for odd_row in odd_rows:
                if next_row <= odd_row.number < rows[-1]:
                    earlier_breaks = breaks + breaks_in_row[rows < odd_row.number].sum()
                    _check_odd_row(odd_row, header, odd_row.number + earlier_breaks)
            if breaks_in_row.any():
                _check_quotes(batch, header, lines)
            yield batch, lines
            next_row = int(rows[-1]) + 1
            breaks += breaks_in_row.sum()
    for odd_row in odd_rows:
        if odd_row.number >= next_row:
            _check_odd_row(odd_row, header, odd_row.number + breaks)


def _count_line_breaks(batch: pa.RecordBatch) -> Array:
    counts = np.zeros(len(batch), np.int64)
    for column in batch.columns:
        if b"\n" in column.buffers()[2].to_pybytes():
            counts += pc.count_substring(column, "\n").to_numpy()
    return counts


def _check_odd_row(row: arrow_csv.InvalidRow, header: _Header, line: int) -> None:
    """A row with another number of cells may be a send, so it must not be left out."""
    if not re.fullmatch(_DECORATION, row.text.replace(header.separator, "")):
        raise FileProblem(
            f"has {format_count(row.actual_columns, 'value')} in line {line}, but its header in line "
            f"{header.line} has {format_count(row.expected_columns, 'column')}. Check whether the "
            "line is cut off, or whether a value needs quotes"
        )


def _check_quotes(batch: pa.RecordBatch, header: _Header, lines: Array) -> None:
    """Arrow takes all from a stray quote to the next one as one value, so the sends between would go unchecked."""
    separator = header.separator.encode()
    for place, column in enumerate(batch.columns):
        for row in pc.indices_nonzero(pc.match_substring(column, "\n")).to_pylist():
            _, *later_lines = column[row].as_py().split(b"\n")
            counts = [line.count(separator) for line in later_lines if line.strip()]
            has_whole_rows = set(counts[:-1]) <= {len(header.names) - 1}
            # A value with two lines, such as an address, often has a comma or two by chance.
            is_long = len(counts) > 1 or sum(counts) > 2 or row == len(batch) - 1
            if counts and has_whole_rows and counts[-1] == place and is_long:
                raise FileProblem(
                    f"has a quote in line {lines[row]} that is not closed in that line, and the next lines look "
                    "like rows. Remove that quote. If the value really has several lines, save the file as JSON "
                    "lines or Parquet"
                )


def _unquote(texts: pa.Array) -> pa.Array:
    """Arrow keeps the quotes of a value that follows a space."""
    if not pc.any(pc.starts_with(texts, ' "')).as_py():
        return texts
    return pc.replace_substring_regex(texts, r'^ "(.*)"\s*$', r"\1")


def _drop_decorations(piece: Piece, header_names: Sequence[str]) -> Piece:
    """Files that were joined repeat their header. In a file with one column, any line passes for a row."""
    first = pc.utf8_trim(next(iter(piece.cells.values())), "\ufeff ")
    is_dropped = pc.equal(first, header_names[0].strip())
    if len(piece.cells) == 1:
        is_dropped = pc.or_(is_dropped, pc.match_substring_regex(first, f"^{_DECORATION}$"))
    return keep_rows_of_piece(piece, pc.invert(is_dropped))


def keep_rows_of_piece(piece: Piece, is_kept: pa.Array) -> Piece:
    if pc.all(is_kept, min_count=0).as_py():
        return piece
    cells = {name: column.filter(is_kept) for name, column in piece.cells.items()}
    return Piece(cells, piece.lines[is_kept.to_numpy(zero_copy_only=False)])


def read_json_lines(file: File, names: Sequence[str]) -> Iterator[Piece]:
    """A dot in a name leads into an object. A line may lack a field, but not all lines may."""
    found: dict[str, None] = {}
    for texts, lines in _read_lines(file):
        is_row = pc.invert(pc.match_substring_regex(texts, f"^{_DECORATION}$"))
        piece = keep_rows_of_piece(Piece({"text": texts}, lines), is_row)
        if not len(piece.lines):
            continue
        fields = _parse_alike(piece, names) or _parse_each(piece, names)
        found |= dict.fromkeys(fields.found)
        yield Piece(fields.cells, piece.lines)
    if not found:
        raise FileProblem("is empty")
    if missing := [name for name in names if not find_columns(name, list(found))]:
        raise FileProblem(f"has no column {', '.join(missing)}", list(found))


def read_rest_of_json_lines(file: File, _names: Sequence[str]) -> Iterator[Piece]:
    """Reads each line as it is, because parsing could change a number, and lines may have different fields."""
    return (Piece({WHOLE_LINE: texts}, lines) for texts, lines in _read_lines(file))


class _Fields(NamedTuple):
    cells: dict[str, pa.Array]
    found: list[str]


def _parse_alike(piece: Piece, names: Sequence[str]) -> _Fields | None:
    """Lets Arrow parse the lines, if the declared fields keep the spelling and the type of the first lines."""
    texts = piece.cells["text"]
    sample: dict[str, tuple[tuple[str, ...], Any]] = {}
    for text, line in zip(texts[:_SAMPLED_LINES].to_pylist(), piece.lines):
        for path, value in _flatten(_parse_object(text, line, parse_number=None), line):
            if value is not None:
                sample[".".join(path)] = (path, value)
    found = list(sample)
    if any(len(find_columns(name, found)) != 1 for name in names):
        return None
    chosen = {name: found[find_columns(name, found)[0]] for name in names}
    example: dict[str, Any] = {}
    for path, value in map(sample.__getitem__, chosen.values()):
        if type(value) not in (str, int):
            return None
        parent = example
        for key in path[:-1]:
            parent = parent.setdefault(key, {})
        parent[path[-1]] = type(value)()
    table = _parse_with_arrow(texts, pa.Table.from_pylist([example]).schema)
    if table is None:
        return None
    table = _flatten_table(table)
    cells = {
        name: table[field].combine_chunks().cast(pa.string()) for name, field in chosen.items()
    }
    return _Fields(cells, found)


def _parse_with_arrow(texts: pa.Array, schema: pa.Schema) -> pa.Table | None:
    """Returns None unless each text is one object that fits the schema."""
    content = pc.binary_join(pa.ListArray.from_arrays([0, len(texts)], texts), "\n")[0].as_buffer()
    with suppress(pa.ArrowInvalid):
        table = arrow_json.read_json(
            pa.BufferReader(content),
            parse_options=arrow_json.ParseOptions(schema, unexpected_field_behavior="ignore"),
        )
        if len(table) == len(texts):
            return table
    return None


def _parse_each(piece: Piece, names: Sequence[str]) -> _Fields:
    """Takes any mix of types, and finds the line that is no JSON. Numbers keep their digits."""
    values: dict[str, list[str | None]] = {name: [] for name in names}
    meanings: dict[str, list[str]] = {}
    for text, line in zip(piece.cells["text"].to_pylist(), piece.lines):
        for column in values.values():
            column.append(None)
        for path, value in _flatten(_parse_object(text, line, parse_number=str), line):
            field = ".".join(path)
            if field not in meanings:
                meanings[field] = [name for name in names if find_columns(name, [field])]
            for name in meanings[field]:
                if isinstance(value, list):
                    raise FileProblem(f"has a list in line {line}, where {name} needs one value")
                if field == name or values[name][-1] is None:
                    values[name][-1] = json.dumps(value) if isinstance(value, bool) else value
    cells = {name: pa.array(column, pa.string()) for name, column in values.items()}
    return _Fields(cells, list(meanings))


def _parse_object(text: str, line: int, *, parse_number: type[str] | None) -> dict[str, Any]:
    with suppress(ValueError, RecursionError):
        value = json.loads(
            text, parse_int=parse_number, parse_float=parse_number, parse_constant=str
        )
        if isinstance(value, dict):
            return value
    raise FileProblem(
        f"has no complete JSON object in line {line}. Each send needs one line. To convert a JSON "
        "array, use: jq -c '.[]'"
    )


def _flatten(
    fields: Mapping[str, Any], line: int, path: tuple[str, ...] = ()
) -> Iterator[tuple[tuple[str, ...], Any]]:
    if len(path) >= _MAX_DEPTH:
        raise FileProblem(f"has more than {_MAX_DEPTH} levels of objects in line {line}")
    for key, value in fields.items():
        if isinstance(value, dict):
            yield from _flatten(value, line, (*path, key))
        else:
            yield (*path, key), value


def _flatten_table(table: pa.Table) -> pa.Table:
    while any(pa.types.is_struct(field.type) for field in table.schema):
        table = table.flatten()
    return table


def _read_lines(file: File) -> Iterator[tuple[pa.Array, Array]]:
    next_line = 1
    with file.open_text() as stream:
        while text := stream.read(_PIECE_BYTES) + stream.readline():
            texts = pc.split_pattern(pa.array([text.removesuffix("\n")]), "\n").flatten()
            yield pc.utf8_ltrim(texts, "\ufeff"), np.arange(next_line, next_line + len(texts))
            next_line += len(texts)


def read_verifiable_producer(file: File) -> Iterator[Piece]:
    """Reads the sends among the tool's other events and its log (Kafka: `VerifiableProducer`)."""
    has_sends = False
    for texts, lines in _read_lines(file):
        is_send = pc.match_substring_regex(texts, _VERIFIABLE_EVENT)
        piece = keep_rows_of_piece(Piece({"text": texts}, lines), is_send)
        if not len(piece.lines):
            continue
        has_sends = True
        events = _parse_events(piece)
        cells = {name: events[name].combine_chunks() for name in events.column_names}
        is_success = pc.equal(cells.pop("name"), "producer_send_success")
        cells["outcome"] = pc.if_else(is_success, ACKNOWLEDGED, UNKNOWN)
        cells["time"] = cells.pop("timestamp")
        yield Piece(cells, piece.lines)
    if not has_sends:
        raise FileProblem(
            "has no line with producer_send_success or producer_send_error. Save the standard "
            "output of kafka-verifiable-producer.sh, or leave out the setting format"
        )


def _parse_events(piece: Piece) -> pa.Table:
    texts = piece.cells["text"]
    if not pc.all(pc.starts_with(texts, "{")).as_py():
        # `docker compose logs` and `kubectl logs --timestamps` write a prefix.
        texts = pc.replace_substring_regex(texts, r"^[^{]*\{", "{")
    events = _parse_with_arrow(texts, _VERIFIABLE_SCHEMA)
    if events is not None:
        return events
    wrong_line = next(
        line
        for row, line in enumerate(piece.lines)
        if _parse_with_arrow(texts[row : row + 1], _VERIFIABLE_SCHEMA) is None
    )
    raise FileProblem(
        f"has no complete event of kafka-verifiable-producer.sh in line {wrong_line}. If the tool "
        "was still writing, remove that line"
    )


def read_parquet(file: File, names: Sequence[str]) -> Iterator[Piece]:
    """Also takes a folder, as Spark writes it. The number of a row stands for its line."""
    dataset = pq.ParquetDataset(file.path, filesystem=file.system)
    found = _flatten_table(dataset.schema.empty_table()).column_names
    fields = {name: found[place] for name, place in _place_columns(names, found).items()}
    read = [
        column
        for column in dataset.schema.names
        if any(f"{field}.".startswith(f"{column}.") for field in fields.values())
    ]
    next_row = 1
    for stored in _read_parquet_batches(dataset, read):
        (batch,) = _flatten_table(pa.table(stored)).to_batches()
        cells = {name: _decode_dictionary(batch[field]) for name, field in fields.items()}
        yield Piece(cells, np.arange(next_row, next_row + len(batch)))
        next_row += len(batch)


def read_rest_of_parquet(file: File, names: Sequence[str]) -> Iterator[Piece]:
    """Reads the columns that are not declared, with their own types."""
    dataset = pq.ParquetDataset(file.path, filesystem=file.system)
    others = [column for column in dataset.schema.names if not find_columns(column, names)]
    next_row = 1
    for batch in _read_parquet_batches(dataset, others) if others else ():
        cells = {name: _decode_dictionary(batch[name]) for name in others}
        yield Piece(cells, np.arange(next_row, next_row + len(batch)))
        next_row += len(batch)


def _read_parquet_batches(
    dataset: pq.ParquetDataset, columns: list[str]
) -> Iterator[pa.RecordBatch]:
    """A scan of a whole file would read ahead without a limit."""
    for fragment in dataset.fragments:
        for row_group in fragment.split_by_row_group():
            yield from filter(len, row_group.to_batches(schema=dataset.schema, columns=columns))


def _decode_dictionary(cells: pa.Array) -> pa.Array:
    return cells.dictionary_decode() if pa.types.is_dictionary(cells.type) else cells
