"""Finds the files that a dump text shows. For a large text, a task does that, and the driver reads nothing of it."""

import os
import posixpath
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import NamedTuple

import google_crc32c

from pipeline.bronze.inputs.file_tasks import SHARE_COST, estimate_cost, map_files
from pipeline.bronze.inputs.inventory import ListedFile, TextKind
from pipeline.bronze.inputs.text_flaws import (
    DECODERS,
    SHOWN_TRANSACTIONS,
    Flaw,
    FlawedLines,
    describe_flaws,
    merge_flaws,
    read_line_starts,
    tally_flaws,
)
from pipeline.bronze.inputs.text_stream import has_gzip_name, is_gzip, read_head, unpack_blocks
from pipeline.model.grouping import group_rows
from pipeline.model.text import sanitise
from pipeline.storage.files import Opened, describe_error, open_input
from pipeline.storage.places import (
    PlaceKind,
    TextPlace,
    get_kind,
    get_reading_order,
    get_stream,
    is_forward_only,
)
from pipeline.wire.dump_text.encoding import UTF_8, detect_encoding, to_utf8
from pipeline.wire.dump_text.outline import outline_text
from pipeline.wire.dump_text.reader import is_dump
from pipeline.wire.dump_text.section import NOT_UNDERSTOOD, Section
from pipeline.wire.dump_text.tools import CONSUMER_GROUPS, EMPTY_DUMP, describe_non_dump
from pipeline.wire.dump_text.window import TextWindow
from pipeline.wire.errors import WireError
from pipeline.wire.limits import MIB
from pipeline.wire.log_dir import parse_file, parse_name

MAX_SECTIONS = 200_000
MAX_FOREIGN_HEADINGS = 10_000
"""The most lines `Dumping` that name no file of a segment, and have no dump after them."""
_SHARE_BYTES = 16 * MIB
"""So much text is worth a task."""
_GZIP_RATIO = 32
_QUOTED_BYTES = MIB
"""Up to this size, a message about a flawed text also says what the text shows."""


class Dump(NamedTuple):
    """A section of a text that stands for the file `printed_dir/partition/base_name`.

    Attributes:
        is_empty: It is a log without batches.
        last_offset: That of its last batch, or -1.
        open_txns: The first of the `open_count` open transactions in a producer snapshot.
    """

    printed_dir: str
    partition: str
    base_name: str
    is_name_guessed: bool
    place: TextPlace
    is_log: bool
    is_empty: bool
    last_offset: int
    open_txns: list[str]
    open_count: int


class FailedIndex(NamedTuple):
    """An index whose dump ended with an exception in this `line`. `partition` is None if the text does not name it.

    If it `follows_log`, the text shows the log of its segment before the exception, and not again after it.
    """

    partition: str | None
    log_name: str
    line: int
    follows_log: bool = False


class EmptySnapshot(NamedTuple):
    """The heading of a producer snapshot without entries. Its name still shows that the log has reached `offset`."""

    printed_dir: str
    partition: str
    offset: int


class Sections(NamedTuple):
    """The content of a text. If it has neither dumps nor doubts, `instead` says what it is.

    `doubts` lacks the flaws of long logs, which only the ingest parses. Unless `is_parsed`, only the first lines
    were read.
    """

    dumps: list[Dump]
    doubts: list[Flaw]
    instead: str = EMPTY_DUMP
    text_kind: TextKind | None = None
    is_parsed: bool = True
    failed_indexes: Sequence[FailedIndex] = ()
    empty_snapshots: Sequence[EmptySnapshot] = ()


def read_texts(files: Sequence[ListedFile]) -> list[Sections | Flaw | None]:
    """Returns for each file what `read_sections` returns, or why the file could not be read."""
    return map_texts(_try_read_sections, files)


def map_texts[Result](
    read: Callable[[ListedFile], Result], files: Sequence[ListedFile]
) -> list[Result]:
    """Returns `read(file)` for each text or section. One task reads all of a compressed stream, in their order."""

    def read_unit(unit: list[ListedFile]) -> dict[str, Result]:
        return {file.path: read(file) for file in unit}

    in_order = sorted(files, key=lambda file: get_reading_order(file.path))
    units = group_rows(in_order, lambda file: get_stream(file.path) or file.path).values()
    results: dict[str, Result] = {}
    for of_unit in map_files(read_unit, units, _estimate_cost, lambda unit: unit[0].path):
        results |= of_unit
    return [results[file.path] for file in files]


def _estimate_cost(files: list[ListedFile]) -> int:
    size = sum(file.size * (_GZIP_RATIO if has_gzip_name(file.name) else 1) for file in files)
    return estimate_cost(files[0].path, 2 * len(files)) + size * SHARE_COST // _SHARE_BYTES


def _try_read_sections(file: ListedFile) -> Sections | Flaw | None:
    is_in_archive = get_kind(file.path) not in (PlaceKind.LOCAL, PlaceKind.REMOTE)
    try:
        return read_sections(file.path, file.name if is_in_archive else "")
    except (WireError, OSError) as error:
        return Flaw(*describe_error(error))


def read_sections(path: str, name: str = "") -> Sections | None:
    """Returns the content of the text at a place, or None for a file that is not recognised.

    `name` is the text's path in its archive. It is empty for any other text, whose place ends with its name.

    Raises:
        WireError: The text exceeds a limit.
        OSError: The file cannot be read.
    """
    with open_input(path) as file:
        head = read_head(file)
        encoding = detect_encoding(head)
        beginning = to_utf8(head, encoding)
        if not is_dump(beginning):
            instead = describe_non_dump(read_line_starts(beginning))
            if instead is None:
                return None
            if not instead.has_heading:
                kind = TextKind.TOOL_TABLE if instead.tool == CONSUMER_GROUPS else None
                return Sections([], [], instead.description, kind, is_parsed=False)
        is_packed = is_forward_only(path) or is_gzip(file) or encoding != UTF_8
        return _scan_text(file, path, name or path, is_packed=is_packed)


class _SectionTotals:
    """What the pieces of one section have shown so far. `Dump` explains the attributes."""

    def __init__(self) -> None:
        self.last_offset = -1
        self.open_txns: list[str] = []
        self.open_count = 0

    def add(self, piece: Section) -> None:
        if piece.batches:
            self.last_offset = piece.batches[-1].last_offset
        open_txns = [
            f"producer {entry.producer_id} from offset {entry.current_txn_first_offset}"
            for entry in piece.snapshots
            if entry.current_txn_first_offset >= 0
        ]
        self.open_txns = [*self.open_txns, *open_txns][:SHOWN_TRANSACTIONS]
        self.open_count += len(open_txns)


def _scan_text(file: Opened, path: str, name: str, *, is_packed: bool) -> Sections:
    digest = 0

    def read_and_digest() -> Iterator[bytes]:
        nonlocal digest
        for block in unpack_blocks(file):
            digest = google_crc32c.extend(digest, block)
            yield block

    window = TextWindow(read_and_digest())
    make_place = partial(TextPlace, is_packed, digest=0, file_size=file.size, source=path)
    dumps: list[Dump] = []
    failed_indexes = []
    empty_snapshots = []
    tallies: list[FlawedLines] = []
    console_counts: Counter[str] = Counter()
    totals = _SectionTotals()
    foreign_count = 0
    for section, lines, is_skimmed in outline_text(window):
        if section.kind == "console" and section.entries:
            console_counts[str(section.topic)] += len(section.entries)
        totals.add(section)
        if not section.is_finished:
            continue
        if not is_skimmed:
            tallies = merge_flaws([*tallies, *tally_flaws(section.not_read)])
        if section.index_failure:
            failed_indexes.append(_describe_index(section, section.index_failure))
        is_empty = _is_empty_log(section)
        if is_empty or section.kind in ("log", "snapshot", "txnindex"):
            starts = {0: section.line} if is_packed else lines
            dump = Dump(
                *_choose_names(section, name),
                place=make_place(section.position, section.end - section.position, lines=starts),
                is_log=is_empty or section.kind == "log",
                is_empty=is_empty,
                last_offset=totals.last_offset,
                open_txns=totals.open_txns,
                open_count=totals.open_count,
            )
            dumps.append(dump)
        elif section.kind is None:
            if (segment := parse_file(_split_path(section)[-1])) is None:
                foreign_count += 1
            elif segment.kind == "snapshot" and not segment.suffix:
                printed_dir, partition, *_ = _choose_names(section, name)
                empty_snapshots.append(EmptySnapshot(printed_dir, partition, segment.base_offset))
        totals = _SectionTotals()
        _check_counts(len(dumps) + len(empty_snapshots), foreign_count, section.line)
    doubts = describe_flaws(
        tallies,
        window.data if window.position <= _QUOTED_BYTES else b"",
        console_counts=console_counts.items(),
        has_dump=not all(dump.is_empty for dump in dumps),
    )
    dumps = [dump._replace(place=dump.place._replace(digest=digest)) for dump in dumps]
    failed_indexes = list(_locate_logs(failed_indexes, dumps))
    return Sections(dumps, doubts, failed_indexes=failed_indexes, empty_snapshots=empty_snapshots)


def _locate_logs(indexes: list[FailedIndex], dumps: list[Dump]) -> Iterator[FailedIndex]:
    """Yields the indexes with `follows_log`."""
    log_lines = {
        (partition, dump.base_name): dump.place.lines[0]
        for dump in dumps
        for partition in (dump.partition, None)
    }
    for index in indexes:
        log_line = log_lines.get((index.partition, index.log_name))
        yield index._replace(follows_log=log_line is not None and log_line < index.line)


def _check_counts(dump_count: int, foreign_count: int, line: int) -> None:
    if dump_count > MAX_SECTIONS:
        raise WireError(
            f"the text shows more than {MAX_SECTIONS:,} files. Split it before line {line}",
            "too_large",
        )
    if foreign_count > MAX_FOREIGN_HEADINGS:
        raise WireError(
            f"more than {MAX_FOREIGN_HEADINGS:,} lines up to line {line} begin with `Dumping`, but name no file of a "
            "Kafka log. Remove them",
            "too_large",
        )


def _describe_index(section: Section, line: int) -> FailedIndex:
    *folders, base_name = _split_path(section)
    partition = sanitise(folders[-1]) if folders and parse_name(folders[-1]) else None
    return FailedIndex(partition, f"{base_name.partition('.')[0]}.log", line)


def _is_empty_log(section: Section) -> bool:
    """Notes and prompts may follow an empty log, but no error and no line that may be a batch."""
    if section.kind or not section.topic:
        return False
    if any(line.reason != NOT_UNDERSTOOD for line in section.not_read):
        return False
    segment = parse_file(_split_path(section)[-1])
    return segment is not None and segment.kind == "log"


def _split_path(section: Section) -> list[str]:
    return posixpath.normpath((section.path or "").replace("\\", "/")).split("/")


def _choose_names(section: Section, path: str) -> tuple[str, str, str, bool]:
    """Returns the log directory, the partition and the file that a section shows, and whether they are a guess.

    If the tool ran inside the partition's directory, only the path of the text can name the partition.
    """
    *folders, base_name = _split_path(section)
    if parse_file(base_name) is None:
        base_name = f"{0:020d}.{section.kind}"
    if folders and parse_name(folders[-1]) is not None:
        return "/".join(folders[:-1]), sanitise(folders[-1]), base_name, False
    folder = os.path.basename(os.path.dirname(path))
    if os.path.basename(path).startswith(base_name) and (parsed := parse_name(folder)):
        decoded_topic = parsed.topic if parsed.topic in DECODERS and section.kind == "log" else None
        if section.topic == decoded_topic:
            return "", sanitise(folder), base_name, True
    stem = os.path.splitext(os.path.basename(path))[0]
    topic = section.topic if section.topic in DECODERS else sanitise(stem)
    # Nothing shows that another text means the same partition, so the text stands for the directory.
    return path, f"{topic}-0", base_name, True
