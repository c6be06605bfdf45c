"""Reads a RocksDB database of Kafka Streams without changing its folder.

`rocksdict` writes a file into every database that it opens, even to read it. So it only ever sees a copy. RocksDB never
changes a table file once it is written, so the copy has links to those, and its size does not depend on the store.
The messages of RocksDB can quote keys, so none of them leaves this module.
"""

import errno
import hashlib
import os
import re
import shutil
import struct
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from pipeline.storage import failed_reads
from pipeline.wire.cursor import read_uvarint
from pipeline.wire.errors import WireError
from schemas.streams import StoreStatus

PLAIN, TIMESTAMPED, OFFSETS = "default", "keyValueWithTimestamp", "offsets"
"""The column families of a key-value store (Kafka: `RocksDBStore`, `RocksDBTimestampedStore`)."""
_TIMESTAMP_BYTES = 8
_LINKED = re.compile(r"\d+\.(sst|blob)")
_COPIED = re.compile(r"CURRENT|IDENTITY|MANIFEST-\d+|\d+\.log")
_MAX_OPEN_FILES = 200
"""RocksDB holds the index of each open file in memory."""
_LOG_BLOCK_BYTES = 32_768
_LOG_HEADER = struct.Struct("<IHB")  # checksum, length, type
_ZLIB_FAILURE = re.compile(r"compress[a-z ]+: Zlib")
"""`rocksdict` cannot decompress zlib. RocksDB verifies a block's checksum first, so this message shows no damage."""
_CREATION_TIME = b"file.creation.time"
_PROPERTIES_BYTES = 65_536
"""The properties of a table file lie this close to its end."""


class StoreError(Exception):
    """A store cannot be read. It has no text of its own."""

    def __init__(self, status: StoreStatus) -> None:
        super().__init__(status)
        self.status = status


class Database:
    """An open copy of a database. Its methods raise `StoreError`."""

    def __init__(self, handle: Any, families: list[str]) -> None:
        self._handle = handle
        self.families = families

    def read_family(self, family: str) -> Iterator[tuple[bytes, bytes]]:
        """Yields the keys and values of a column family, one at a time. A family that does not exist is empty."""
        if family not in self.families:
            return
        with _hide_messages():
            cursor = self._handle.get_column_family(family).iter()
            cursor.seek_to_first()
            while cursor.valid():
                yield cursor.key(), cursor.value()
                cursor.next()
            cursor.status()  # A damaged block ends the loop as if it were the last one.

    def read_entries(self) -> Iterator[tuple[bytes, bytes]]:
        """Yields the keys and values of a key-value store as its changelog has them, without timestamps."""
        yield from self.read_family(PLAIN)
        for key, value in self.read_family(TIMESTAMPED):
            yield key, value[_TIMESTAMP_BYTES:]


@contextmanager
def open_copy(folder: str) -> Iterator[Database]:
    """Opens a copy of a database. Raises `StoreError` if that fails, or if the folder changes during the block."""
    from rocksdict import AccessType, Options, Rdict

    def make_options() -> Any:
        options = Options(raw_mode=True)
        options.create_if_missing(False)
        options.set_max_open_files(_MAX_OPEN_FILES)
        return options

    files = list_files(folder)
    with tempfile.TemporaryDirectory(prefix="audit-store-") as copy:
        _copy_files(folder, files, copy)
        with _hide_messages():
            families = Rdict.list_cf(copy, make_options())
            by_family = {family: make_options() for family in families}
            handle = Rdict(copy, make_options(), by_family, AccessType.read_only(False))
            live = [file["name"].lstrip("/") for file in handle.live_files()]
        # With a manifest that is older than the table files, RocksDB silently shows an earlier state.
        if _find_last_table(files) > _find_last_table(live):
            raise StoreError(StoreStatus.HALF_COPIED)
        yield Database(handle, families)
    if list_files(folder) != files:
        raise StoreError(StoreStatus.CHANGED)


def list_files(folder: str) -> dict[str, int]:
    """Returns the size of each file that RocksDB needs. Raises `StoreError`."""
    try:
        with os.scandir(folder) as entries:
            return {
                entry.name: entry.stat().st_size
                for entry in entries
                if entry.is_file()
                and (_LINKED.fullmatch(entry.name) or _COPIED.fullmatch(entry.name))
            }
    except OSError:
        failed_reads.note_tree(folder)
        raise StoreError(StoreStatus.UNREADABLE) from None


def compute_version(folder: str) -> str:
    """Returns a hash that changes with every flush and compaction. Raises `StoreError`."""
    return hashlib.sha256(repr(sorted(list_files(folder).items())).encode()).hexdigest()[:16]


def read_write_times(folder: str) -> list[int | None]:
    """Returns when each table file was written, in ms. Unlike the time of the file, that survives a copy."""
    try:
        tables = [name for name in list_files(folder) if name.endswith(".sst")]
        return [_read_creation_ms(os.path.join(folder, name)) for name in tables]
    except OSError:
        failed_reads.note_tree(folder)
        raise StoreError(StoreStatus.UNREADABLE) from None
    except WireError:
        raise StoreError(StoreStatus.DAMAGED) from None


def _read_creation_ms(path: str) -> int | None:
    """Reads the property `rocksdb.file.creation.time`, whose name is stored without the common prefix."""
    with open(path, "rb") as file:
        file.seek(max(os.fstat(file.fileno()).st_size - _PROPERTIES_BYTES, 0))
        end = file.read()
    position = end.rfind(_CREATION_TIME)
    if position < 0:
        return None
    seconds, _ = read_uvarint(end, position + len(_CREATION_TIME))
    return seconds * 1000 or None


def _copy_files(folder: str, files: dict[str, int], copy: str) -> None:
    if "CURRENT" not in files:
        raise StoreError(StoreStatus.HALF_COPIED)
    try:
        for name in files:
            source, target = os.path.join(folder, name), os.path.join(copy, name)
            if _LINKED.fullmatch(name):
                os.symlink(os.path.abspath(source), target)
            else:
                shutil.copyfile(source, target)
            if name.startswith("MANIFEST") and _ends_inside_record(target):
                raise StoreError(StoreStatus.HALF_COPIED)
    except OSError as error:
        if error.errno in (errno.ENOSPC, errno.EDQUOT):  # That says nothing about the store.
            raise OSError(error.errno, error.strerror, copy) from None
        failed_reads.note_tree(folder)
        raise StoreError(StoreStatus.UNREADABLE) from None


def _ends_inside_record(manifest: str) -> bool:
    """RocksDB ignores a last record that is cut. No record crosses the end of a block (RocksDB: `log::Writer`)."""
    with open(manifest, "rb") as file:
        file.seek(os.fstat(file.fileno()).st_size // _LOG_BLOCK_BYTES * _LOG_BLOCK_BYTES)
        block = file.read()
    position = 0
    while position + _LOG_HEADER.size <= len(block):
        position += _LOG_HEADER.size + _LOG_HEADER.unpack_from(block, position)[1]
    return position != len(block)


def _find_last_table(names: dict[str, int] | list[str]) -> int:
    return max((int(name[:-4]) for name in names if name.endswith(".sst")), default=-1)


@contextmanager
def _hide_messages() -> Iterator[None]:
    try:
        yield
    except Exception as error:  # `rocksdict` raises nothing more specific.
        is_zlib = _ZLIB_FAILURE.search(str(error))
        raise StoreError(StoreStatus.ZLIB_COMPRESSED if is_zlib else StoreStatus.DAMAGED) from None
