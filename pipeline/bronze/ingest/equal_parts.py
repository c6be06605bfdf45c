"""Lets the replicas of a partition share the work of decoding.

A follower appends the bytes of its leader and usually rolls its segments at the same offsets, so most log files of a
cluster exist several times. Every file is still read, and its indexes are checked. But if its bytes are the same as
those of the file that was just decoded, the rows are the same too, except for the ids of segment and replica.
"""

from collections.abc import Callable, Iterable, Iterator
from itertools import pairwise
from typing import NamedTuple

from pipeline.bronze.ingest.entry import Entries, replace_origin
from pipeline.bronze.ingest.formats import Formats
from pipeline.bronze.ingest.tasks import PART_BYTES, Task
from pipeline.storage import files
from pipeline.storage.places import PlaceKind, get_kind
from pipeline.wire.arrays import BatchArrays
from pipeline.wire.batch import Damage
from pipeline.wire.header import HEADER
from schemas.codes import METADATA_TOPIC

_COMPARED_BYTES = 1 << 20
_MAX_MEAN_BATCH_BYTES = 4096
"""Larger batches are decoded about as fast as they are compared."""


class DecodedChunk(NamedTuple):
    """The headers of a chunk, its rows of bronze, and the batches whose records could not be decoded."""

    headers: BatchArrays
    rows: list[Entries]
    damages: list[Damage]


Piece = DecodedChunk | Damage


class _Kept(NamedTuple):
    task: Task
    version: object
    chunks: list[DecodedChunk]
    formats: Formats


class EqualParts:
    """Keeps a decoded part of a log for as long as the next task may have the same bytes.

    Args:
        tasks: All tasks that will be read, in their order.
    """

    def __init__(self, tasks: Iterable[Task] = ()) -> None:
        logs = (task for task in tasks if task.kind == "log")
        self._followed = {task for task, later in pairwise(logs) if _may_be_equal(task, later)}
        self._kept: _Kept | None = None

    def decode(
        self,
        task: Task,
        file: files.Opened,
        formats: Formats,
        decode: Callable[[], Iterator[Piece]],
    ) -> Iterator[Piece]:
        """Yields what `decode` would yield for the open file of a task, and notes the same `formats`."""
        kept = self._kept
        self._kept = None
        if kept and _may_be_equal(kept.task, task) and _has_same_bytes(kept, file):
            self._kept = kept if task in self._followed else None
            formats.copy_from(kept.formats)
            for chunk in kept.chunks:
                yield chunk._replace(rows=[replace_origin(rows, task) for rows in chunk.rows])
            return
        del kept
        version = file.version
        is_wanted = task in self._followed
        chunks = []
        for piece in decode():
            if is_wanted and isinstance(piece, DecodedChunk) and not piece.damages:
                chunks.append(piece)
            else:
                is_wanted = False
                chunks = []
            yield piece
        if task.cost <= _MAX_MEAN_BATCH_BYTES * sum(len(chunk.headers.crc) for chunk in chunks):
            self._kept = _Kept(task, version, chunks, formats)


def _may_be_equal(task: Task, other: Task) -> bool:
    """Only local files are compared, because the earlier file has to be read a second time.

    A `.headers` file can only be compared as a whole, which would read the bytes that an incremental audit skips.
    """
    return (
        _get_shape(task) == _get_shape(other)
        and task.topic != METADATA_TOPIC
        and task.cost <= 2 * PART_BYTES
        and not (task.is_stripped and task.start)
        and all(
            get_kind(path) in (PlaceKind.LOCAL, PlaceKind.TAR) for path in (task.path, other.path)
        )
    )


def _get_shape(task: Task) -> tuple[object, ...]:
    """Returns all that the rows of an undamaged part depend on, except its bytes."""
    return task.topic, task.base_offset, task.size, task.start, task.end, task.is_stripped


def _has_same_bytes(kept: _Kept, file: files.Opened) -> bool:
    """Compares the part and the next header, by which the order of its last batch is judged."""
    task = kept.task
    end = task.size if task.end is None else task.end + HEADER.size
    try:
        with files.open_input(task.path) as earlier:
            return (
                file.size == earlier.size == task.size
                and all(
                    earlier.read_at(position, length) == file.read_at(position, length)
                    for position in range(task.start, end, _COMPARED_BYTES)
                    for length in [min(_COMPARED_BYTES, end - position)]
                )
                and earlier.version == kept.version
            )
    except OSError:
        return False  # The file is then decoded, which reports an error of its own.
