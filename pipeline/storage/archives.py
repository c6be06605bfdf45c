"""Lists the members of `.tar`, `.tar.gz` and `.zip` archives. The readers stream them; nothing is extracted.

Only regular files are read. Links, devices and names that leave the archive are reported. The number of members, their
size and the compression ratio are limited.
"""

import gzip
import os
import posixpath
import stat
import tarfile
import zipfile
import zlib
from collections.abc import Iterator
from typing import IO, NamedTuple, cast

from pipeline.storage.files import UNPACK_ERRORS
from pipeline.storage.places import ArchivePlace, PlaceKind
from pipeline.wire.errors import WireError
from pipeline.wire.limits import MIB

SUFFIXES = (".tar", ".tar.gz", ".tgz", ".zip")
NOT_REGULAR = "not a regular file"
MAX_MEMBERS = 1_000_000
MAX_BYTES = 4 << 40
MAX_RATIO, RATIO_FROM_BYTES = 200, 16 << 30
"""An archive beyond this size must not unpack to more than this many times its own size."""
_HEADER_BYTES = MIB
_STEP_BYTES = MIB
_ZIP_METHODS = (zipfile.ZIP_STORED, zipfile.ZIP_DEFLATED)
_ENCRYPTED = 0x1
_TEXTS = ("meta.properties", "partition.metadata")


class Member(NamedTuple):
    """A member of an archive.

    Attributes:
        path: The place for `pipeline.storage.files`; empty if the member is not read.
        why: The reason why it is not read, or None.
        data: The content of a small text file. It is kept while listing, because going back is expensive.
    """

    name: str
    path: str
    size: int
    why: str | None
    data: bytes | None = None


def is_archive(name: str) -> bool:
    return name.lower().endswith(SUFFIXES)


def list_members(path: str) -> Iterator[Member]:
    """Yields all members except directories, in the order of the archive.

    Raises:
        WireError: The archive exceeds a limit or is damaged. The members before that point are valid.
        OSError: The file cannot be read.
    """
    lower = path.lower()
    members = (
        _list_zip(path) if lower.endswith(".zip") else _list_tar(path, not lower.endswith(".tar"))
    )
    total = 0
    packed = os.path.getsize(path)
    try:
        for count, member in enumerate(members, 1):
            total += member.size
            if count > MAX_MEMBERS:
                raise WireError(
                    f"the archive has more than {MAX_MEMBERS} members, which is the limit of the audit",
                    "too_large",
                )
            if total > MAX_BYTES or (total > RATIO_FROM_BYTES and total > packed * MAX_RATIO):
                raise WireError(
                    f"the archive unpacks to {total:,} bytes or more, which is more than the audit allows for an "
                    "archive of its size",
                    "too_large",
                )
            yield member
    except (*UNPACK_ERRORS, tarfile.TarError, OverflowError, UnicodeError):
        raise WireError(
            "the archive is incomplete or damaged. Copy it again", "bad_length"
        ) from None


class _Info(tarfile.TarInfo):
    """A tar header that is read more strictly.

    `tarfile` takes a missing or broken header for the end of the archive, and reads long names into memory whole.
    """

    @classmethod
    def fromtarfile(cls, archive: tarfile.TarFile) -> _Info:
        try:
            return super().fromtarfile(archive)
        except tarfile.EOFHeaderError:  # type: ignore[attr-defined]  # The stubs lack this class.
            raise  # A block of zeros is the regular end.
        except tarfile.HeaderError as error:
            raise tarfile.ReadError from error

    def _proc_member(self, archive: tarfile.TarFile) -> _Info:
        """`tarfile` offers this method to subclasses. It gets each header before the data after it is read."""
        is_extension = self.type in (
            tarfile.XHDTYPE,
            tarfile.XGLTYPE,
            tarfile.SOLARIS_XHDTYPE,
            tarfile.GNUTYPE_LONGNAME,
            tarfile.GNUTYPE_LONGLINK,
        )
        if is_extension and self.size > _HEADER_BYTES:
            raise WireError("the archive has a header of more than 1 MiB", "too_large")
        return cast(_Info, super()._proc_member(archive))  # type: ignore[misc]  # The stubs lack it.


def _list_tar(path: str, is_packed: bool) -> Iterator[Member]:
    with open(path, "rb") as raw:
        source = cast(IO[bytes], gzip.GzipFile(fileobj=raw)) if is_packed else raw
        mode = "r|" if is_packed else "r:"
        with tarfile.open(fileobj=source, mode=mode, tarinfo=_Info) as archive:  # type: ignore[call-overload]  # one of two literals
            while (info := archive.next()) is not None:
                archive.members = []
                if info.isdir():
                    continue
                name, why = _check_name(info.name)
                if why is None and (not info.isreg() or info.issparse()):
                    why = NOT_REGULAR
                if why is not None:
                    yield Member(name, "", info.size, why)
                    continue
                crc, data = _scan_member(archive, info) if is_packed else (0, None)
                kind = PlaceKind.TAR_GZ if is_packed else PlaceKind.TAR
                place = ArchivePlace(kind, info.offset_data, info.size, f"{crc:08x}", path).encode()
                yield Member(name, place, info.size, None, data)
        # gzip verifies its checksum only at the end, which follows the padding of the tar.
        source.read(_STEP_BYTES)


def _scan_member(archive: tarfile.TarFile, info: tarfile.TarInfo) -> tuple[int, bytes | None]:
    """Returns the CRC-32 of a member, and its bytes if it is one of the small text files of a log directory."""
    crc = 0
    is_text = "." not in posixpath.basename(info.name)[1:] or info.name.endswith(_TEXTS)
    kept = b"" if is_text and info.size <= _HEADER_BYTES else None
    with cast(IO[bytes], archive.extractfile(info)) as stream:
        while data := stream.read(_STEP_BYTES):
            crc = zlib.crc32(data, crc)
            if kept is not None:
                kept += data
    return crc, kept


def _list_zip(path: str) -> Iterator[Member]:
    with zipfile.ZipFile(path) as archive:
        for number, info in enumerate(archive.infolist()):
            if info.is_dir():
                continue
            name, why = _check_name(info.filename)
            mode = info.external_attr >> 16
            if why is None and stat.S_IFMT(mode) and not stat.S_ISREG(mode):
                why = NOT_REGULAR
            if why is None and info.flag_bits & _ENCRYPTED:
                why = "encrypted"
            if why is None and info.compress_type not in _ZIP_METHODS:
                why = "not compressed with deflate, so unpack the archive first"
            place = ArchivePlace(
                PlaceKind.ZIP, number, info.file_size, f"{info.CRC:08x}", path
            ).encode()
            yield Member(name, "" if why else place, info.file_size, why)


def _check_name(name: str) -> tuple[str, str | None]:
    """Returns the name without `./`, and the reason if it must not be used."""
    if name.startswith("/") or "\\" in name or ":" in name.split("/", 1)[0]:
        return name, "its name is an absolute path or a Windows path"
    if "\0" in name or ".." in name.split("/"):
        return name, "its name points outside the archive"
    return posixpath.normpath(name), None
