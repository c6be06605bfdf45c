"""Changes a file of suppressions, so that every reader sees either all new entries or none."""

import fcntl
import os
import shutil
import stat
from collections.abc import Collection, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from json import detect_encoding
from pathlib import Path

from pipeline.model.errors import ConfigError
from pipeline.model.text import sanitise
from pipeline.settings import suppressions
from pipeline.settings.suppression_text import NewEntry, Terms, insert_entries
from pipeline.settings.suppressions import Suppression


@contextmanager
def open_file(name: str, codes: Collection[str]) -> Iterator[SuppressionFile]:
    """Opens a file, which may be missing, after waiting for other writers. Raises `ConfigError`.

    The lock is on the folder, because the file itself is replaced. A symbolic link keeps leading to the file.
    """
    path = Path(os.path.realpath(os.path.expanduser(name)))
    with ExitStack() as stack:
        try:
            folder = os.open(path.parent, os.O_RDONLY | os.O_DIRECTORY)
            stack.callback(os.close, folder)
            fcntl.flock(folder, fcntl.LOCK_EX)
            file = SuppressionFile(path, codes)
        except OSError as error:
            raise _refuse(path, f"its folder cannot be used ({error.strerror})") from None
        yield file


class SuppressionFile:
    """A locked file and its entries."""

    def __init__(self, path: Path, codes: Collection[str]) -> None:
        self._path = path
        self._codes = codes
        if os.path.lexists(path) and not path.is_file():
            raise _refuse(path, "it is not a regular file")
        self.entries = suppressions.load(str(path), codes) if path.exists() else ()

    def add(self, entries: Sequence[NewEntry], terms: Terms) -> None:
        """Writes a draft beside the file, reads it back, and only then replaces the file."""
        path = self._path
        if path.exists() and not os.access(path, os.W_OK):
            raise _refuse(path, "you have no permission to write it")
        draft = path.with_name(f".{path.name}.tmp")
        try:
            with ExitStack() as stack:
                draft.unlink(missing_ok=True)  # A killed process can leave one.
                stack.callback(draft.unlink, missing_ok=True)
                self._write_draft(draft, self._extend_content(entries, terms))
                written = self._read_back(draft, entries, terms)
                draft.replace(path)
        except OSError as error:
            reason = f"its new version cannot be written into its folder ({error.strerror})"
            raise _refuse(path, reason) from None
        self.entries = written

    def _extend_content(self, entries: Sequence[NewEntry], terms: Terms) -> bytes:
        content = self._path.read_bytes() if self._path.exists() else b""
        encoding = detect_encoding(content)
        content = insert_entries(content.decode(encoding), entries, terms).encode(encoding)
        if len(content) > suppressions.MAX_BYTES:
            reason = f"it would exceed {suppressions.MAX_BYTES:,} bytes. Remove the entries that have no effect"
            raise _refuse(self._path, reason)
        return content

    def _write_draft(self, draft: Path, content: bytes) -> None:
        with draft.open("xb") as stream:
            if self._path.exists():
                self._copy_owners(draft)
                shutil.copystat(self._path, draft)
            stream.write(content)
            stream.flush()
            os.fsync(stream.fileno())

    def _copy_owners(self, draft: Path) -> None:
        """Only root can give a file to another user, or to a group that the user is not in."""
        status = self._path.stat()
        try:
            os.chown(draft, status.st_uid if os.geteuid() == 0 else -1, status.st_gid)
        except PermissionError:
            # If the group may do the same as everyone else, another group changes nobody's access.
            if (status.st_mode & stat.S_IRWXG) >> 3 != status.st_mode & stat.S_IRWXO:
                reason = (
                    f"you are not in its group (id {status.st_gid}), so a new version would change who can use it. "
                    "Join that group, or give the file one of your groups with chgrp"
                )
                raise _refuse(self._path, reason) from None

    def _read_back(
        self, draft: Path, entries: Sequence[NewEntry], terms: Terms
    ) -> tuple[Suppression, ...]:
        reason = "its style of YAML cannot be extended. Add the entries that `show` prints"
        try:
            written = suppressions.load(str(draft), self._codes)
        except ConfigError as error:
            raise _refuse(self._path, f"{reason} ({error})") from None
        count = len(self.entries)
        added = [entry.model_copy(update={"line": 0}) for entry in written[count:]]
        if written[:count] != self.entries or added != [row.complete(terms) for row in entries]:
            raise _refuse(self._path, reason)
        return written


def _refuse(path: Path, reason: str) -> ConfigError:
    return ConfigError(f"nothing was added to {sanitise(str(path))}, because {reason}.")
