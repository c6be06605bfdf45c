"""Opens files of the input, whether they are local, inside an archive, or in remote storage.

A file is named by the text of its place (`places.py`). A compressed file is read forwards through a window of
bounded size.

A failure that may pass is retried. After that, a local or removed file raises `OSError`, which becomes a row. Any other
failure of an object store raises `InputReadError`, which fails the task, because the next file would fare no better.
"""

import errno
import gzip
import os
import re
import zipfile
import zlib
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import lru_cache
from typing import IO, Protocol, cast
from urllib.parse import unquote

from pyarrow import ArrowException, NativeFile, fs

from pipeline.model.address import Address, Store, parse_address
from pipeline.model.attempts import pace_attempts, retry
from pipeline.model.errors import InputReadError
from pipeline.model.text import sanitise
from pipeline.storage import azure, clients, failed_reads
from pipeline.storage.failures import TRANSIENT, FailureCause, find_cause
from pipeline.storage.places import (
    ExportPlace,
    LocalPlace,
    PlaceKind,
    RemotePlace,
    TextPlace,
    decode_place,
)
from pipeline.wire.errors import WireError
from pipeline.wire.limits import DEFAULT_LIMITS, MIB, describe_excess

UNPACK_ERRORS = (EOFError, zlib.error, gzip.BadGzipFile, zipfile.BadZipFile, NotImplementedError)
_DAMAGED = "the archive is damaged here"
_READ_AHEAD_BYTES = 64 << 10
_WINDOW_BYTES = 32 * MIB
_STEP_BYTES = 4 * MIB
_PASSING_ERRORS = (errno.EIO, errno.EAGAIN, errno.ESTALE, errno.ETIMEDOUT, errno.EBUSY)
_LOCAL_PAUSES_S = (0.05, 0.2)
_REMOTE_PAUSES_S = (0.5, 2.0, 5.0)
_REPEAT_FOR_S = 8


class Opened(Protocol):
    """A file that can be read at any position. `version` changes when a local file is written to."""

    size: int

    @property
    def version(self) -> object: ...
    def read_at(self, position: int, length: int) -> bytes:
        """Returns the bytes at a position, fewer only at the end, or raises `OSError`."""


@contextmanager
def open_input(path: str) -> Iterator[Opened]:
    """Opens a file. Raises `OSError` if it cannot be read or is not what its place says."""
    place = decode_place(path)
    if isinstance(place, LocalPlace):
        with _open_local(place.path) as stream:
            yield _Local(stream, place.path, 0, None)
    elif isinstance(place, RemotePlace):
        with _open_remote(place) as source:
            yield _Remote(source, place.address, place.key)
    elif isinstance(place, TextPlace):
        raise OSError(errno.EINVAL, "a dump text does not hold the bytes of its log")
    elif isinstance(place, ExportPlace):
        raise OSError(errno.EINVAL, "an export does not hold the bytes of its log")
    elif place.kind is PlaceKind.TAR:
        with _open_local(place.archive) as stream:
            yield _Local(stream, place.archive, place.position, place.size)
    elif place.kind is PlaceKind.TAR_GZ:
        unpacked = _open_gzip(place.archive, _read_archive_version(place.archive))
        yield _Forward(cast(IO[bytes], unpacked), place.position, place.size)
    else:
        with _open_member(place.archive, place.position) as member:
            yield _Forward(member, 0, place.size)


def _open_remote(place: RemotePlace) -> NativeFile:
    def open_file() -> NativeFile:
        system, _ = open_file_system(place.address)
        return system.open_input_file(place.key)

    return _request(open_file, place.address, place.key)


def _open_local(path: str) -> IO[bytes]:
    return _read_locally(lambda: open(path, "rb", buffering=0), path)


def _open_member(archive: str, number: int) -> IO[bytes]:
    """Opens a member of a zip archive. Its local header may contradict the directory at the end."""
    try:
        opened = _open_zip(archive, _read_archive_version(archive))
        return opened.open(opened.infolist()[number])
    except (*UNPACK_ERRORS, IndexError, RuntimeError):
        raise OSError(errno.EIO, _DAMAGED) from None


def _read_archive_version(archive: str) -> object:
    with _open_local(archive) as stream:
        return _read_version(stream.fileno())


def _read_version(descriptor: int) -> object:
    """Returns a value that changes when a local file is written to or replaced."""
    status = os.fstat(descriptor)
    return status.st_ino, status.st_size, status.st_mtime_ns


def read_bounded(path: str) -> bytes:
    """Reads a small file completely. Raises `OSError`, or `WireError` before reading if it is too large."""
    limit = DEFAULT_LIMITS.max_sidecar_bytes
    with open_input(path) as file:
        if file.size > limit:
            raise WireError(describe_excess(f"a file of {file.size:,} bytes", limit), "too_large")
        return file.read_at(0, file.size)


def describe_error(error: WireError | OSError) -> tuple[str, str]:
    """Returns the reason and the explanation for a file that could not be read. Neither holds its path."""
    if isinstance(error, WireError):
        return error.reason, str(error)
    return "io", error.strerror or "cannot be read"


class _Local:
    def __init__(self, stream: IO[bytes], path: str, start: int, size: int | None) -> None:
        self._descriptor = stream.fileno()
        self._path = path
        self._start = start
        self.size = os.fstat(self._descriptor).st_size if size is None else size

    @property
    def version(self) -> object:
        return _read_version(self._descriptor)

    def read_at(self, position: int, length: int) -> bytes:
        length = max(min(length, self.size - position), 0)
        at = self._start + position
        return _read_locally(lambda: os.pread(self._descriptor, length, at), self._path, at, length)


class _Remote:
    """Reads ahead, because a `.headers` file that many fetches have extended has hundreds of small blocks."""

    version = None

    def __init__(self, source: NativeFile, address: str, key: str) -> None:
        self._address = address
        self._key = key
        self._source = source
        self.size = source.size()
        self._window = b""
        self._window_at = 0

    def read_at(self, position: int, length: int) -> bytes:
        length = max(min(length, self.size - position), 0)
        if not length:  # HTTP has no empty range.
            return b""
        is_in_window = 0 <= position - self._window_at <= len(self._window) - length
        if not is_in_window:
            wanted = min(max(length, _READ_AHEAD_BYTES), self.size - position)
            self._window = _request(
                lambda: self._source.read_at(wanted, position), self._address, self._key
            )
            self._window_at = position
        at = position - self._window_at
        return self._window[at : at + length]


class _Forward:
    """A window over decompressed bytes. Reading before the window starts again, which is slow but correct."""

    version = None

    def __init__(self, stream: IO[bytes], start: int, size: int) -> None:
        self._stream = stream
        self._start = start
        self.size = size
        self._window = bytearray()
        self._window_at = 0

    def read_at(self, position: int, length: int) -> bytes:
        end = min(position + length, self.size)
        try:
            if position < self._window_at or position > self._window_at + len(self._window):
                self._window.clear()
                self._window_at = position
            self._fill(position, end)
        except UNPACK_ERRORS:
            raise OSError(errno.EIO, _DAMAGED) from None
        at = position - self._window_at
        return bytes(self._window[at : at + max(end - position, 0)])

    def _fill(self, position: int, end: int) -> None:
        while (reached := self._window_at + len(self._window)) < end:
            if self._stream.tell() != self._start + reached:
                self._stream.seek(self._start + reached)
            more = self._stream.read(min(_STEP_BYTES, self.size - reached))
            if not more:
                break
            self._window += more
            surplus = min(len(self._window) - _WINDOW_BYTES, position - self._window_at)
            if surplus > 0:
                del self._window[:surplus]
                self._window_at += surplus


@lru_cache(maxsize=2)
def _open_gzip(path: str, _version: object) -> gzip.GzipFile:
    """Returns the one stream of an archive, from which its files are read in order. A new version is opened again."""
    return gzip.GzipFile(path)


@lru_cache(maxsize=2)
def _open_zip(path: str, _version: object) -> zipfile.ZipFile:
    return zipfile.ZipFile(path)


@lru_cache(maxsize=8)
def open_file_system(text: str) -> tuple[fs.FileSystem, str]:
    """Returns the file system of an address and the path in it. An unknown scheme is an `ArrowException`."""
    address = parse_address(text)
    if not address.is_remote:
        return fs.LocalFileSystem(), os.path.abspath(address.path)
    if _can_use_client_of_outputs(address):
        system, path = clients.connect(address)
        return system, unquote(path)
    system, path = fs.FileSystem.from_uri(address.format())
    # An address cannot set timeouts, so the client is made again. Its pickled options lack some of TLS.
    if address.store is Store.S3 and not re.search("[?&]tls_(verify|ca_dir)", address.options):
        rebuild, (options,) = system.__reduce__()
        system = rebuild(options | clients.make_s3_limits())
    return system, path


def list_entries(system: fs.FileSystem, folder: str, *, is_recursive: bool) -> list[fs.FileInfo]:
    """Lists a folder of an input. A missing one is empty."""
    # On HDFS, this option would also hide a NameNode that is down, and a missing permission.
    allow_not_found = system.type_name != "hdfs"
    try:
        return list(system.get_file_info(fs.FileSelector(folder, allow_not_found, is_recursive)))
    except FileNotFoundError:
        return []


def _can_use_client_of_outputs(address: Address) -> bool:
    """Only Arrow reads options and logins. It also looks up the region of an S3 bucket."""
    if address.options:
        return False
    if address.store is Store.AZURE:
        return azure.find_container(address) is not None
    return address.store in (Store.GOOGLE, Store.HDFS) and "@" not in address.authority


def _read_locally[Result](
    read: Callable[[], Result], path: str, position: int = 0, length: int = 1
) -> Result:
    def may_pass(error: Exception) -> bool:
        return isinstance(error, OSError) and error.errno in _PASSING_ERRORS

    try:
        return retry(read, may_pass, _LOCAL_PAUSES_S)
    except OSError as error:
        failed_reads.note(path, error, position, length)
        raise


def _request[Result](send: Callable[[], Result], address: str, key: str) -> Result:
    """Retries where the client gave up early, and drops Arrow's text, which may hold a secret or a private path."""
    for _ in pace_attempts(_REMOTE_PAUSES_S, _REPEAT_FOR_S):
        try:
            return send()
        except FileNotFoundError:
            raise OSError(errno.ENOENT, os.strerror(errno.ENOENT)) from None
        except (ArrowException, OSError) as error:
            cause = find_cause(str(error))
        if cause is FailureCause.TIMED_OUT:
            break
    message = cause.explain(address) if cause else "the request to the remote storage failed"
    raise InputReadError(message, sanitise(key), is_transient=cause in TRANSIENT)
