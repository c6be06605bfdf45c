"""Where the recordings of real brokers are."""

from pathlib import Path

import pytest

_HERE = Path(__file__).resolve().parents[1]
_PLACES = (_HERE / "recordings", _HERE.parent.parent / "shared" / "recordings")
_OPTIONAL = ("10c", "20b", "25a", "40b", "46b", "48a", "50a")
"""Tests name these as further cases, and the repository does not hold them."""


def all_recordings() -> list[Path]:
    """Returns the folders of all recordings, sorted by name. The repository's own take precedence."""
    folders: dict[str, Path] = {}
    for place in _PLACES:
        if place.is_dir():
            for folder in place.iterdir():
                if (folder / "logs").is_dir():
                    folders.setdefault(folder.name, folder)
    return [folders[name] for name in sorted(folders)]


def recording(name: str) -> Path:
    """Returns the folder of a recording by name or number ("15a"). An unknown one fails the test."""
    for folder in all_recordings():
        if folder.name == name or folder.name.split("-")[0] == name:
            return folder
    reason = f"recording {name} is neither in tests/recordings nor beside the repository"
    if name not in _OPTIONAL:
        pytest.fail(reason)
    print(reason)
    pytest.skip(reason)
