"""Opens the Parquet files that the log of a table lists.

A request to a remote store takes as long as the transfer of some megabytes. So a remote file is read in large blocks,
which `cache` keeps. Most files are a single block. Blocks are kept for one command only, so a later `gate` in the same
process sees what was deleted.
"""

import io
from bisect import bisect_right
from collections.abc import Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from functools import partial
from itertools import accumulate

import pyarrow as pa
import pyarrow.parquet as pq

from pipeline.model.errors import StorageError
from pipeline.model.text import sanitise
from pipeline.storage import cache, store, threads
from pipeline.storage.commits import DataFile
from pipeline.storage.failures import postpone_damage

BLOCK_BYTES = 2 << 20
_CHECKED_ROWS = 256
"""`are_readable` holds so many rows at once. One row of a saved state can be large."""


@contextmanager
def open_file(file: DataFile, footer: pq.FileMetaData | None = None) -> Iterator[pq.ParquetFile]:
    """Opens a file, to be read with `use_threads=False`. Damage that the block meets is a `StorageError`."""
    with _explain_damage(file), ExitStack() as stack:
        if store.is_remote(file.address):
            source = stack.enter_context(_RemoteFile(file))
        else:
            system, path = store.locate(file.address)
            source = stack.enter_context(system.open_input_file(path))
        yield pq.ParquetFile(
            source, metadata=footer, pre_buffer=False, page_checksum_verification=True
        )


def read_ahead(files: Iterable[DataFile]) -> Iterator[DataFile]:
    """Yields files that the caller is going to open. Meanwhile, threads fetch the last blocks of the next ones."""
    listed = list(files)
    if len(listed) > 1 and store.is_remote(listed[0].address):
        return threads.map_in_threads(_fetch_last_block, listed)
    return iter(listed)


def fetch_early(files: Sequence[DataFile]) -> None:
    """Fetches the first of some remote files side by side, for a caller that may then read them one by one."""

    def fetch(file: DataFile) -> None:
        with postpone_damage():
            _fetch_last_block(file)

    if files and store.is_remote(files[0].address):
        totals = list(accumulate(min(file.size_bytes, BLOCK_BYTES) for file in files))
        fitting_count = bisect_right(totals, cache.MAX_BYTES // 2)
        threads.map_requests(fetch, files[:fitting_count], files[0].address)


def are_readable(files: Iterable[DataFile]) -> bool:
    """Whether all files exist, can be decoded, and match their checksums. A store that is down raises its error."""
    try:
        return all(map(_has_all_rows, read_ahead(files)))
    except StorageError as error:
        if error.is_transient:
            raise
        return False


def are_present(files: Sequence[DataFile]) -> bool:
    """Whether all files exist. Only their folders are listed."""
    addresses = {file.address for file in files}
    return addresses <= store.list_addresses(set(map(store.parent, addresses)))


def _has_all_rows(file: DataFile) -> bool:
    with open_file(file) as source:
        row_count = sum(map(len, source.iter_batches(_CHECKED_ROWS, use_threads=False)))
        return bool(row_count == source.metadata.num_rows)


def _fetch_last_block(file: DataFile) -> DataFile:
    with _explain_damage(file), _RemoteFile(file) as source:
        source.read_block(0)
    return file


@contextmanager
def _explain_damage(file: DataFile) -> Iterator[None]:
    try:
        yield
    except (pa.ArrowInvalid, OSError) as error:
        cause = "it is missing" if isinstance(error, FileNotFoundError) else str(error)[:200]
        raise StorageError(
            sanitise(
                f"{file.address} cannot be read ({cause}). Restore the file, or run the audit again. "
                "An incremental audit then needs --read-all"
            )
        ) from error


class _RemoteFile(io.RawIOBase):
    """Its blocks are numbered from the end, so that block 0 holds the footer."""

    def __init__(self, file: DataFile) -> None:
        self._file = file
        self._position = 0
        self._source: pa.NativeFile | None = None

    def readable(self) -> bool:
        return True

    def seek(self, offset: int, whence: int = io.SEEK_SET) -> int:
        origins = {io.SEEK_SET: 0, io.SEEK_CUR: self._position, io.SEEK_END: self._file.size_bytes}
        self._position = origins[whence] + offset
        return self._position

    def read(self, size: int = -1) -> bytes:
        file_end = self._file.size_bytes
        end = file_end if size < 0 else min(self._position + size, file_end)
        pieces = []
        while self._position < end:
            number = (file_end - 1 - self._position) // BLOCK_BYTES
            block_start, block_end = self._locate_block(number)
            pieces.append(self.read_block(number)[self._position - block_start : end - block_start])
            self._position = min(end, block_end)
        return b"".join(pieces)

    def read_block(self, number: int) -> bytes:
        key = self._file.command_id, self._file.address, number
        return cache.read_once(key, partial(self._fetch_block, number), len)

    def close(self) -> None:
        if self._source is not None:
            self._source.close()
        super().close()

    def _locate_block(self, number: int) -> tuple[int, int]:
        end = self._file.size_bytes - number * BLOCK_BYTES
        return max(end - BLOCK_BYTES, 0), end

    def _fetch_block(self, number: int) -> bytes:
        start, end = self._locate_block(number)
        with store.reach(self._file.address) as (system, path):
            if self._source is None:
                self._source = system.open_input_file(path)
            if (size_bytes := self._source.size()) != self._file.size_bytes:
                raise pa.ArrowInvalid(
                    f"it has {size_bytes:,} bytes instead of {self._file.size_bytes:,}"
                )
            return bytes(self._source.read_at(end - start, start))
