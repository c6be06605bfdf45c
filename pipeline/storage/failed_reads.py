"""Tells a file of the input that nobody can read from one that only an executor cannot read.

The first is a fact about the input, and becomes a row. The second is a fault of a node. A task cannot tell them apart.
So it notes each local read that fails, and the driver repeats that read (`nodes`).
Outside of `collect`, nothing is noted.
"""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from typing import NamedTuple


class FailedRead(NamedTuple):
    """A file or folder, and the bytes of it that could not be read."""

    path: str
    cause: str
    position: int = 0
    length: int = 1

    def succeeds_here(self) -> bool:
        try:
            _read(self.path, self.position, self.length)
        except OSError:
            return False
        return True


_collected: list[FailedRead] | None = None


@contextmanager
def collect() -> Iterator[list[FailedRead]]:
    """Yields a list that receives the failed reads of all threads."""
    global _collected
    outer = _collected
    _collected = []
    try:
        yield _collected
    finally:
        _collected = outer


def note(path: str, error: OSError, position: int = 0, length: int = 1) -> None:
    """Notes that a local file could not be opened, or read at a position."""
    if _collected is not None:
        cause = error.strerror or type(error).__name__
        _collected.append(FailedRead(path, cause, position, length))


def note_tree(path: str) -> None:
    """Notes all that cannot be read at or below a path. Call it if a library has failed, and does not say where."""
    if _collected is None:
        return
    paths = [path]
    for parent, folders, files in os.walk(path):
        paths += [os.path.join(parent, name) for name in (*folders, *files)]
    for candidate in paths:
        try:
            _read(candidate, 0, 1)
        except OSError as error:
            note(candidate, error)


def _read(path: str, position: int, length: int) -> None:
    descriptor = os.open(path, os.O_RDONLY | os.O_NONBLOCK)  # A named pipe would block.
    try:
        if not os.path.isdir(path):
            os.pread(descriptor, length, position)
    finally:
        os.close(descriptor)
