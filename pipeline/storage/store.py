"""Plain files of an output, in a local folder, on an object store or in HDFS.

An address is a local path or a URI such as `s3://bucket/audits`. Endpoint, region and credentials come from the
environment, never from the address, because addresses are printed in pages and commands.

Every store keeps the same contract, which `tests/storage/test_contract.py` checks:

* A file is written whole or not at all, and its folders need not exist. It may be empty.
* A missing folder is empty, and removing something that is missing does nothing.
* Reading a missing file raises `FileNotFoundError`.
* A store that fails never looks empty. Local failures are `OSError`, and others are `StorageError`.
"""

from __future__ import annotations

import errno
import io
import os
import posixpath
import re
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from functools import lru_cache
from pathlib import Path, PurePosixPath
from typing import TYPE_CHECKING, NamedTuple

from pipeline.model.address import Address, Store, parse_address
from pipeline.model.errors import UsageError
from pipeline.model.manual import cite_page
from pipeline.model.text import sanitise
from pipeline.storage import azure, clients, threads
from pipeline.storage.failures import describe_failure

if TYPE_CHECKING:
    from deltalake._internal import DeltaFileSystemHandler
    from pyarrow import fs

_FOLDERS = re.compile(r"(/(?!\.\.?(/|\Z))[\w.=-]+)*/?", re.ASCII)
_AUTHORITY = re.compile(r"[\w.:-]+", re.ASCII)
_UNUSABLE = re.compile("[\0\ud800-\udfff]")
"""Python reads the bytes of a path that are not UTF-8 as such surrogates."""
_STAGED = re.compile(r"(?<![^/])\.([^/]+)\.tmp\Z")
"""Matches the name under which `_write_locally` prepares a file."""
_AUTHORITY_FORMS = {Store.AZURE: azure.FORM, Store.HDFS: "NAMENODE"}

write_guards: list[Callable[[], None]] = []
"""Called before anything is published or removed. A lock that can expire raises here once it is lost."""


class ListedFile(NamedTuple):
    """A file or folder in a listing. Folders of an object store have the time 0."""

    name: str
    is_folder: bool
    modified_ns: int
    size_bytes: int


def is_remote(address: str) -> bool:
    """Whether an address names something outside this machine's file system."""
    return parse_address(address).is_remote


def normalise(address: str) -> str:
    """Spells an address as the libraries want it: Hadoop's `s3a://` as `s3://`, and `file:` as a path."""
    return parse_address(address).format()


def join(address: str, *names: str) -> str:
    """Returns the address of something below a folder."""
    check_address(address)
    address = normalise(address)
    return posixpath.join(address, *names) if is_remote(address) else str(Path(address, *names))


def parent(address: str) -> str:
    """Returns the folder that holds a file or folder."""
    return posixpath.dirname(address) if is_remote(address) else str(Path(address).parent)


def check_address(text: str, option: str = "--output") -> None:
    """Raises `UsageError` for an address that cannot be an output. The message repeats no secret."""
    address = parse_address(text)
    if not address.is_remote:
        _check_local_path(address.path, text, option)
        return
    if address.store is Store.OTHER:
        raise UsageError(
            f"{option}: the audit cannot write to {address.scheme}:/. {address.suggest_other_scheme()}"
        )
    # In Azure's addresses, the name before the @ is the container.
    login = r":.*@" if address.store is Store.AZURE else "@"
    if address.options or re.search(login, address.authority + address.path):
        raise UsageError(
            f"{option}: the address must not contain credentials or options, because reports print it. Put "
            f"them into the environment variables that {cite_page('guides/storage.md')} lists"
        )
    if not _has_valid_authority(address) or not _FOLDERS.fullmatch(address.path):
        form = f"{address.scheme}://{_AUTHORITY_FORMS.get(address.store, 'BUCKET')}/FOLDER"
        problem = "The names may contain only letters, digits, '_', '.', '=' and '-'"
        if address.store is Store.AZURE and not _has_valid_authority(address):
            problem += f". {azure.OTHER_HOST}"
        raise UsageError(
            f"{option} {sanitise(text)}: the address must have the form {form}. {problem}"
        )


@lru_cache(maxsize=256)
def _check_local_path(path: str, text: str, option: str) -> None:
    """A fetch joins each of thousands of folders a dozen times. Only a path that has passed is remembered."""
    if _UNUSABLE.search(path) or _UNUSABLE.search(os.path.realpath(path)):
        raise UsageError(
            f"{option} {sanitise(text)}: Delta tables need a path that is valid UTF-8 without a NUL character, "
            "also after links are followed. Choose another folder"
        )


def _has_valid_authority(address: Address) -> bool:
    if address.store is Store.AZURE:
        return azure.find_container(address) is not None
    if address.store is Store.HDFS and not address.authority:
        return bool(address.path.strip("/"))
    return _AUTHORITY.fullmatch(address.authority) is not None


def locate(text: str) -> tuple[fs.FileSystem, str]:
    """Returns Arrow's file system for an address, and the path in it."""
    from pyarrow import fs  # Imported late, so that `--help` does not wait for Arrow.

    address = parse_address(text)
    if not address.is_remote:
        return fs.LocalFileSystem(), os.path.abspath(address.path)
    check_address(text)
    return clients.connect(address)


@contextmanager
def reach(address: str) -> Iterator[tuple[fs.FileSystem, str]]:
    """Like `locate`, and explains what fails on a remote store while the block runs."""
    try:
        with _name_full_disk(address):
            yield locate(address)
    except OSError as error:
        if isinstance(error, FileNotFoundError) or not is_remote(address):
            raise
        raise describe_failure(address, error) from None


@contextmanager
def _name_full_disk(address: str) -> Iterator[None]:
    """The error of a write to an open file lacks the path."""
    try:
        yield
    except OSError as error:
        if error.errno in (errno.ENOSPC, errno.EDQUOT) and error.filename is None:
            raise OSError(error.errno, os.strerror(error.errno), address) from error
        raise


@contextmanager
def _reach_with_delta(address: str) -> Iterator[tuple[DeltaFileSystemHandler, str]]:
    """Like `reach`, for the operations in which Arrow's client breaks the contract."""
    from deltalake.exceptions import DeltaError

    check_address(address)
    try:
        yield clients.connect_delta(parse_address(address))
    except (DeltaError, OSError) as error:
        raise describe_failure(address, error) from None


def check_guards() -> None:
    """Raises if this process may no longer write to its output."""
    for guard in write_guards:
        guard()


def exists(address: str) -> bool:
    """Whether there is a file or folder at an address."""
    with reach(address) as (system, path):
        if system.get_file_info(path).type.name != "NotFound":
            return True
    # On HDFS, Arrow takes every failure for a missing file. A listing tells them apart.
    return parse_address(address).store is Store.HDFS and bool(list_folder(address))


def list_folder(folder: str) -> list[ListedFile]:
    """Lists a folder by name. A missing folder is empty."""
    return sorted(
        ListedFile(info.base_name, not info.is_file, info.mtime_ns or 0, info.size or 0)
        for info in _list_entries(folder)
    )


def list_addresses(folders: Collection[str]) -> set[str]:
    """Returns the addresses of all entries in some folders of one store."""
    listings = threads.map_requests(list_folder, folders, min(folders)) if folders else []
    return {
        join(folder, entry.name)
        for folder, entries in zip(folders, listings, strict=True)
        for entry in entries
    }


def _list_entries(folder: str) -> list[fs.FileInfo]:
    from pyarrow import fs

    # For Google, Arrow leaves out the folders that it has not made itself. For HDFS, it hides the cause of a failure.
    kind = parse_address(folder).store
    if kind in (Store.GOOGLE, Store.HDFS):
        with _reach_with_delta(folder) as (client, path):
            # Google has no folders, so there "not found" means that the bucket is missing.
            entries = client.get_file_info_selector(path, allow_not_found=kind is Store.HDFS)
        return [entry for entry in entries if entry.path != path]
    with reach(folder) as (system, path):
        try:
            return list(system.get_file_info(fs.FileSelector(path)))
        except FileNotFoundError, NotADirectoryError:
            return []


def read_bytes(address: str) -> bytes:
    """Reads a whole file; raises `FileNotFoundError` if there is none."""
    # libhdfs prints a Java trace if it opens a missing file.
    if parse_address(address).store is Store.HDFS and not exists(address):
        raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), address)
    with reach(address) as (system, path), system.open_input_file(path) as file:
        return bytes(file.read())


def read_text(address: str) -> str:
    """Reads a whole file as UTF-8."""
    return read_bytes(address).decode("utf-8")


def read_lines(address: str) -> Iterator[str]:
    """Reads a file as UTF-8, line by line."""
    with reach(address) as (system, path):
        stream = system.open_input_stream(path, compression=None, buffer_size=4 << 20)
        with io.TextIOWrapper(stream, encoding="utf-8") as lines:
            yield from lines


def write_bytes(address: str, content: bytes) -> None:
    """Writes a file whole or not at all."""
    _write_all(parent(address), {posixpath.basename(address): [content]})


def write_files(folder: str | Path, files: Mapping[str, Iterable[str]]) -> None:
    """Writes text files in UTF-8, each whole or not at all.

    All of them are prepared before the first replaces its earlier version. So a disk that fills up leaves the earlier
    files, which fit together. The last one appears after all others.

    Args:
        folder: It is made if it does not exist.
        files: The text of each file in pieces, by name.
    """
    encoded = {
        name: (piece.encode("utf-8", "backslashreplace") for piece in pieces)
        for name, pieces in files.items()
    }
    _write_all(str(folder), encoded)


def _write_all(folder: str, files: Mapping[str, Iterable[bytes]]) -> None:
    check_guards()
    if not is_remote(folder):
        with _name_full_disk(folder):
            _write_locally(Path(normalise(folder)), files)
        return
    contents = {join(folder, name): b"".join(pieces) for name, pieces in files.items()}
    uploads = list(contents.items())
    threads.map_requests(lambda upload: _upload(*upload), uploads[:-1], folder)
    if uploads:
        _upload(*uploads[-1])


def _upload(address: str, content: bytes) -> None:
    # On these two, Arrow empties a file before it writes, so a killed process would leave it empty.
    if parse_address(address).store in (Store.AZURE, Store.HDFS):
        with _reach_with_delta(address) as (client, path):
            upload = client.open_output_stream(path)
            upload.write(content)
            upload.close()  # type: ignore[attr-defined]  # The stub lacks it.
    else:
        with reach(address) as (system, path), system.open_output_stream(path, None) as stream:
            stream.write(content)


def _write_locally(folder: Path, files: Mapping[str, Iterable[bytes]]) -> None:
    folder.mkdir(parents=True, exist_ok=True)
    staged = {folder / f".{name}.tmp": folder / name for name in files}
    try:
        for temporary, pieces in zip(staged, files.values(), strict=True):
            with open(temporary, "wb") as stream:
                stream.writelines(pieces)
                stream.flush()
                os.fsync(stream.fileno())
        for temporary, target in staged.items():
            os.replace(temporary, target)
    finally:
        for temporary in staged:
            temporary.unlink(missing_ok=True)
    descriptor = os.open(folder, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


def copy_file(address: str, target: str) -> None:
    """Copies a file within one store, whole or not at all. S3 and Google do that on their servers."""
    if parse_address(target).store not in (Store.S3, Store.GOOGLE):
        write_bytes(target, read_bytes(address))
        return
    check_guards()
    with reach(target) as (system, path):
        system.copy_file(locate(address)[1], path)


def remove(address: str) -> None:
    """Removes a file if it exists."""
    check_guards()
    # For a missing file, libhdfs reports an I/O error. Arrow asks Azure for a lease on it, and its client
    # loses the refusal if that arrives together with "100 Continue".
    if parse_address(address).store in (Store.HDFS, Store.AZURE) and not exists(address):
        return
    with reach(address) as (system, path), suppress(FileNotFoundError):
        system.delete_file(path)


def is_link(address: str) -> bool:
    """The audit makes no links, so a link is always the user's."""
    return not is_remote(address) and os.path.islink(normalise(address))


def list_tree(folder: str) -> list[str]:
    """Lists the files and links below a folder by their relative paths, without following a link below it."""
    if not is_remote(folder):
        root = Path(normalise(folder))
        paths = (
            Path(parent, name)
            for parent, folders, files in os.walk(root)
            for name in (*folders, *files)
        )
        return sorted(
            str(path.relative_to(root)) for path in paths if path.is_symlink() or not path.is_dir()
        )
    names = []
    for entry in list_folder(folder):
        if entry.is_folder:
            names += [f"{entry.name}/{name}" for name in list_tree(join(folder, entry.name))]
        else:
            names.append(entry.name)
    return names


def is_own_file(folder: str, name: str, own_names: re.Pattern[str]) -> bool:
    """Whether a file has one of these names, or is left from a killed write of such a file. A link never is."""
    if not own_names.fullmatch(_STAGED.sub(r"\1", name)):
        return False
    path = PurePosixPath(name)
    return not any(is_link(join(folder, str(part))) for part in (path, *path.parents[:-1]))


def remove_files(folder: str, own_names: re.Pattern[str]) -> None:
    """Removes the files whose relative paths match. The folder goes too, unless it holds something else."""
    if is_link(folder):
        return
    names = list_tree(folder)
    own = [name for name in names if is_own_file(folder, name, own_names)]
    if own == names:
        remove_folder(folder)
    else:
        threads.map_requests(remove, [join(folder, name) for name in own], folder)


def remove_folder(folder: str) -> None:
    """Removes a folder with all that it holds, if it exists. If users know its name, call `remove_files`."""
    check_guards()
    if not exists(folder):
        return
    with reach(folder) as (system, path), suppress(FileNotFoundError):
        system.delete_dir(path)
