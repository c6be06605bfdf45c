"""Notices whether a file of the input was cut, replaced or removed between its listing and a later read."""

from collections.abc import Iterable
from typing import NamedTuple

from pipeline.bronze.inputs.file_tasks import estimate_cost, map_files
from pipeline.bronze.inputs.inventory import SourceFile
from pipeline.storage.files import open_input
from pipeline.storage.places import (
    ArchivePlace,
    ExportPlace,
    PlaceKind,
    TextPlace,
    decode_place,
    get_kind,
)

_COMPARED_BYTES = 128


class FileMark(NamedTuple):
    """How a stored file ended when it was listed.

    Attributes:
        path: The place of the file. For a file in an archive or a dump text, it is the place of that.
        size: The length that counts, if the file may grow. An archive or a text must stay as it is, and has None.
        end: Its length and its last bytes, or None if it could not be read.
    """

    path: str
    size: int | None
    end: tuple[int, bytes] | None

    @property
    def is_preallocated(self) -> bool:
        """Whether it ends in zeros, which a broker can fill without changing the length (`log.preallocate`)."""
        return self.end is not None and self.end[1] == bytes(_COMPARED_BYTES)


def mark_files(files: Iterable[SourceFile]) -> dict[int, FileMark]:
    """Returns the marks of some files by segment id. An export is a folder, and has none."""
    stored = {file.segment_id: pair for file in files if (pair := _locate(file.path, file.size))}
    distinct = list(set(stored.values()))
    marks = map_files(lambda pair: _mark(*pair), distinct, lambda pair: estimate_cost(pair[0]))
    by_place = dict(zip(distinct, marks, strict=True))
    return {segment_id: by_place[pair] for segment_id, pair in stored.items()}


def is_unchanged(mark: FileMark | None) -> bool:
    """Takes the mark of a file, and returns whether the file still has the bytes that were listed."""
    return mark is None or _read_end(mark.path, mark.size) == mark.end


def _locate(path: str, size: int | None) -> tuple[str, int | None] | None:
    """Takes the place and the size of a file, and returns `path` and `size` of its mark."""
    place = decode_place(path)
    if isinstance(place, ExportPlace):
        return None
    if isinstance(place, TextPlace):
        return _locate(place.source, None)
    return (place.archive, None) if isinstance(place, ArchivePlace) else (path, size)


def _mark(path: str, size: int | None) -> FileMark:
    if size is not None and get_kind(path) is PlaceKind.REMOTE:
        return FileMark(path, size, (size, b""))  # The listing has this, which saves a request.
    return FileMark(path, size, _read_end(path, size))


def _read_end(path: str, size: int | None) -> tuple[int, bytes] | None:
    """Returns `FileMark.end` as it is now. Of a remote file, only the length is compared."""
    try:
        with open_input(path) as file:
            end = file.size if size is None else min(size, file.size)
            count = 0 if get_kind(path) is PlaceKind.REMOTE else min(end, _COMPARED_BYTES)
            return end, file.read_at(end - count, count)
    except OSError:
        return None  # The reader of the file reports this error, if it was already there at the listing.
