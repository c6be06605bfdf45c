"""Unpacks the archives of the tests on every supported Python."""

import tarfile
from pathlib import Path


def unpack_archive(file: Path, folder: Path) -> None:
    """Unpacks a trusted tar file. Python has no filters before 3.11.4, and 3.12 warns if none is chosen."""
    with tarfile.open(file) as archive:
        archive.extraction_filter = getattr(tarfile, "data_filter", None)
        archive.extractall(folder, map(_make_writable, archive))


def _make_writable(member: tarfile.TarInfo) -> tarfile.TarInfo:
    """Tests change the files. Only the filter would give their owner that permission."""
    member.mode |= 0o600
    return member
