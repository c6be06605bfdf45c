"""A list of files for the closure of a Spark job, of which each task needs only a few."""

from __future__ import annotations

import pickle
import zlib
from collections.abc import Sequence

from pipeline.storage.commits import DataFile

_PAGE_FILES = 64


class PackedFiles:
    """Holds the files in compressed pages, so that a task unpacks only the pages with its own."""

    def __init__(self, files: Sequence[DataFile]) -> None:
        self._pages = [
            zlib.compress(pickle.dumps(files[start : start + _PAGE_FILES]), 1)
            for start in range(0, len(files), _PAGE_FILES)
        ]
        self._unpacked: dict[int, Sequence[DataFile]] = {}

    def __getitem__(self, number: int) -> DataFile:
        page, position = divmod(number, _PAGE_FILES)
        if page not in self._unpacked:
            self._unpacked[page] = pickle.loads(zlib.decompress(self._pages[page]))
        return self._unpacked[page][position]
