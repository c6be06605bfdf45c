"""Unpacks the archives of the tests on every supported Python."""

import tarfile
from pathlib import Path


def unpack_archive(file: Path, folder: Path) -> None:
    """Unpacks a trusted tar file. Python has no filters before 3.11.4, and 3.12 warns if none is chosen."""
    with tarfile.open(file) as archive:
        archive.extraction_filter = getattr(tarfile, "data_filter", None)
        archive.extractall(folder)
