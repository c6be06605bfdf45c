"""Tries what an audit needs of its output, in a folder that is removed again."""

import uuid
from collections.abc import Iterator
from contextlib import contextmanager, suppress

from pipeline.model.errors import StorageError, UnsupportedEnvironment
from pipeline.storage import store


def try_files(output: str) -> None:
    """Writes, replaces, lists, reads and removes a file. Raises `StorageError`, or `OSError` for a local folder."""
    # Some stores answer a write to a missing bucket by making it, or with "access denied".
    store.list_folder(output)
    with make_folder(output) as folder:
        file = store.join(folder, "file")
        store.write_bytes(file, b"")
        store.write_bytes(file, b"replaced")
        is_listed = [entry.name for entry in store.list_folder(folder)] == ["file"]
        is_replaced = is_listed and store.read_bytes(file) == b"replaced"
        store.remove(file)
        if not is_replaced or store.exists(file):
            raise StorageError(
                f"{output}: the storage does not show changes of a file at once. Use another --output"
            )


def try_commits(output: str) -> None:
    """Commits one version of a table twice. Raises `UnsupportedEnvironment` if a remote store allows that."""
    # A clone installs `deltalake` for `doctor` only if the output is remote.
    from pipeline.storage import commits

    with make_folder(output) as folder:
        if not commits.refuses_second_commit(folder):
            raise UnsupportedEnvironment(
                f"{output} cannot be an output, because its storage let one commit overwrite another. So the "
                "lock could not keep two audits apart. Use a shared folder, or a store that supports "
                "conditional writes (If-None-Match)"
            )


@contextmanager
def make_folder(output: str) -> Iterator[str]:
    folder = store.join(output, f".probe-{uuid.uuid4().hex}")
    try:
        yield folder
    except BaseException:
        with suppress(StorageError, OSError):  # The first error says what is wrong.
            store.remove_folder(folder)
        raise
    store.remove_folder(folder)
