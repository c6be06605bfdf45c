"""Says where a file of the input is: on a disk, in an archive, in remote storage, in a dump text or in an export.

A place travels to the tasks as a text, the `path` of a file, and is stored like that between the steps of a run. Only
this module knows the text. The path of a local file is its own text. Other texts are a `PlaceKind` and these fields,
joined with NUL, which no path contains:

| Type            | Fields                                        |
|-----------------|-----------------------------------------------|
| `ArchivePlace`  | position, size, digest, archive               |
| `RemotePlace`   | digest, address, key                          |
| `ExportPlace`   | TOPIC-PARTITION, size, digest, folder         |
| `TextPlace`     | start, size, digest, file_size, lines, source |

`files.open_input` opens a place.
"""

from enum import StrEnum
from typing import NamedTuple

_SEPARATOR = "\0"


class PlaceKind(StrEnum):
    LOCAL = "local"
    TAR = "tar"
    TAR_GZ = "tar.gz"
    ZIP = "zip"
    REMOTE = "remote"
    TEXT = "text"
    PACKED_TEXT = "packed text"
    EXPORT = "export"


TEXT_KINDS = (PlaceKind.TEXT, PlaceKind.PACKED_TEXT)
"""The sections of dump texts, which only `pipeline.bronze.inputs.text_stream` reads."""


class LocalPlace(NamedTuple):
    """A file on a disk."""

    path: str

    def encode(self) -> str:
        return self.path


class ArchivePlace(NamedTuple):
    """A member of a local archive.

    Attributes:
        position: In a tar archive, where its bytes begin after unpacking. In a zip archive, its number.
        digest: Its CRC-32 in hexadecimal. It is not computed for a plain tar archive.
    """

    kind: PlaceKind
    position: int
    size: int
    digest: str
    archive: str

    def encode(self) -> str:
        """Returns its text. Those of one tar archive sort in the order of the archive."""
        position = str(self.position) if self.kind is PlaceKind.ZIP else f"{self.position:020d}"
        return _join(self.kind, position, self.size, self.digest, self.archive)

    @classmethod
    def decode(cls, path: str) -> ArchivePlace:
        kind, position, size, digest, archive = path.split(_SEPARATOR)
        return cls(PlaceKind(kind), int(position), int(size), digest, archive)


class RemotePlace(NamedTuple):
    """A file in an object store or in HDFS.

    Attributes:
        digest: Its size and time in the listing, which change when it is written again.
        address: The input as the user gave it. It may hold a secret.
        key: Its path in the file system of that address.
    """

    digest: str
    address: str
    key: str

    def encode(self) -> str:
        return _join(PlaceKind.REMOTE, self.digest, self.address, self.key)

    @classmethod
    def decode(cls, path: str) -> RemotePlace:
        _, digest, address, key = path.split(_SEPARATOR)
        return cls(digest, address, key)


class ExportPlace(NamedTuple):
    """One partition of the exported records in a local folder. `size` and `digest` are those of the whole export."""

    topic: str
    partition: int
    size: int
    digest: str
    folder: str

    def encode(self) -> str:
        name = f"{self.topic}-{self.partition}"
        return _join(PlaceKind.EXPORT, name, self.size, self.digest, self.folder)

    @classmethod
    def decode(cls, path: str) -> ExportPlace:
        _, name, size, digest, folder = path.split(_SEPARATOR)
        topic, _, partition = name.rpartition("-")
        return cls(topic, int(partition), int(size), digest, folder)


class TextPlace(NamedTuple):
    """A section of the dump text at the place `source`.

    Attributes:
        is_packed: The text is compressed or in UTF-16, so it can only be read from its beginning.
        digest: The checksum of the whole text.
        file_size: The stored size of the whole text when its sections were found.
        lines: The line number at each position where a task can begin. They count from `start`, and include 0.
    """

    is_packed: bool
    start: int
    size: int
    digest: int
    file_size: int
    lines: dict[int, int]
    source: str

    def encode(self) -> str:
        """Returns its text. Those of one dump text sort by their position."""
        lines = ",".join(f"{position}:{line}" for position, line in self.lines.items())
        kind = PlaceKind.PACKED_TEXT if self.is_packed else PlaceKind.TEXT
        return _join(
            kind, f"{self.start:020d}", self.size, self.digest, self.file_size, lines, self.source
        )

    @classmethod
    def decode(cls, path: str) -> TextPlace:
        kind, start, size, digest, file_size, listed, source = path.split(_SEPARATOR, 6)
        pairs = (pair.split(":") for pair in listed.split(","))
        lines = {int(position): int(line) for position, line in pairs}
        return cls(
            kind == PlaceKind.PACKED_TEXT,
            int(start),
            int(size),
            int(digest),
            int(file_size),
            lines,
            source,
        )


FilePlace = LocalPlace | ArchivePlace | RemotePlace | ExportPlace | TextPlace


def _join(kind: PlaceKind, *fields: object) -> str:
    return _SEPARATOR.join((kind, *map(str, fields)))


def get_kind(path: str) -> PlaceKind:
    """Takes the text of a place, and returns its kind without decoding the rest."""
    kind, separator, _ = path.partition(_SEPARATOR)
    return PlaceKind(kind) if separator else PlaceKind.LOCAL


def decode_place(path: str) -> FilePlace:
    """Takes the text of a place, and returns the place."""
    match get_kind(path):
        case PlaceKind.LOCAL:
            return LocalPlace(path)
        case PlaceKind.TAR | PlaceKind.TAR_GZ | PlaceKind.ZIP:
            return ArchivePlace.decode(path)
        case PlaceKind.REMOTE:
            return RemotePlace.decode(path)
        case PlaceKind.EXPORT:
            return ExportPlace.decode(path)
        case PlaceKind.TEXT | PlaceKind.PACKED_TEXT:
            return TextPlace.decode(path)


def is_forward_only(path: str) -> bool:
    """Returns whether a file is compressed, so that only reading from its beginning is cheap."""
    return get_kind(path) in (PlaceKind.TAR_GZ, PlaceKind.ZIP)


def get_stream(path: str) -> str | None:
    """Returns the archive of a file if its files must be read together and in order to unpack it only once."""
    kind = get_kind(path)
    if kind is PlaceKind.TAR_GZ:
        return ArchivePlace.decode(path).archive
    if kind is PlaceKind.PACKED_TEXT:
        source = TextPlace.decode(path).source
        return get_stream(source) or source
    return None


def get_reading_order(path: str) -> tuple[str, str]:
    """Returns a key that sorts the files of one stream by their position. A section sorts with its text."""
    return TextPlace.decode(path).source if get_kind(path) in TEXT_KINDS else path, path


def get_digest(path: str) -> str | None:
    """Returns the checksum from the archive or the listing, for a file that is expensive to open."""
    place = decode_place(path)
    if isinstance(place, LocalPlace) or get_kind(path) is PlaceKind.TAR:
        return None
    return str(place.digest)
