"""Lists log directories in remote storage with `pyarrow.fs`.

Options are part of the address: `s3://bucket/prefix?endpoint_override=host:port&scheme=http&region=r`. Credentials come
from the environment, a profile or the instance. Credentials in an address work too, and are never shown.
"""

import posixpath
import re

from pyarrow import ArrowException, fs

from pipeline.model.address import Store, parse_address
from pipeline.model.credentials import redact
from pipeline.model.errors import StorageError, UsageError
from pipeline.model.text import sanitise
from pipeline.storage.clients import NO_HDFS_CLIENT
from pipeline.storage.failures import FailureCause, find_cause
from pipeline.storage.files import list_entries, open_file_system
from pipeline.storage.places import RemotePlace
from pipeline.storage.store import is_remote as is_remote

MAX_FILES = 1_000_000
NOT_FOUND = "the bucket or folder does not exist, or it is empty. Check the address."
RemoteFile = tuple[str, str, str, int]
"""The folder below the root, the name in it, the place for `pipeline.storage.files`, and the size in bytes."""


def format_address(url: str) -> str:
    """Returns an address as a path, without credentials and options."""
    address = parse_address(redact(url))
    return f"{address.authority}{address.path}".rpartition("@")[2].rstrip("/")


def list_files(url: str) -> list[RemoteFile]:
    """Lists all files below an address, sorted by path.

    Raises:
        UsageError: The address cannot be listed, is empty, or holds too many files. The message holds no secret.
        StorageError: The storage is overloaded.
    """
    failed = f"the input {sanitise(redact(url))} cannot be read"
    try:
        system, root = open_file_system(url)
    except (ArrowException, OSError, ValueError) as error:
        raise UsageError(f"{failed}: {_explain_missing_client(url, error)}") from None
    try:
        entries = list_entries(system, root, is_recursive=True)
        if not entries:
            entries = [system.get_file_info(root)]
    except (ArrowException, OSError) as error:
        cause = find_cause(str(error))
        if cause in (FailureCause.THROTTLED, FailureCause.SERVER_ERROR, FailureCause.TIMED_OUT):
            raise StorageError(f"{failed}: {cause.explain(url)}", is_transient=True) from None
        raise UsageError(f"{failed}: {_explain_error(url, str(error))}") from None
    files = [entry for entry in entries if entry.type == fs.FileType.File]
    if not files:
        raise UsageError(f"{failed}: {NOT_FOUND}")
    if len(files) > MAX_FILES:
        raise UsageError(
            f"{failed}: it contains more than {MAX_FILES:,} files. Pass one of its subfolders instead."
        )
    return sorted(_describe_file(url, root, entry) for entry in files)


def _describe_file(url: str, root: str, info: fs.FileInfo) -> RemoteFile:
    inside = posixpath.relpath(info.path, root)
    folder, name = ("", info.base_name) if inside == "." else posixpath.split(inside)
    changed = f"{info.size}-{info.mtime_ns}"
    return folder, name, RemotePlace(changed, url, info.path).encode(), info.size


def _explain_missing_client(url: str, error: Exception) -> str:
    address = parse_address(url)
    if address.store is Store.OTHER:
        return f"the scheme {address.scheme}:/ is not supported. {address.suggest_other_scheme()}"
    if not isinstance(error, OSError):
        return (
            f"pyarrow.fs does not accept this form of {address.scheme}://, or one of the options."
        )
    return NO_HDFS_CLIENT if address.store is Store.HDFS else _explain_error(url, str(error))


def _explain_error(url: str, message: str) -> str:
    """Returns advice for an error of the storage. The error's own text is not shown, because it may hold secrets."""
    cause = find_cause(message)
    address = parse_address(url)
    if cause is FailureCause.UNREACHABLE and address.store is Store.S3 and address.options:
        return f"{cause.value} (the options endpoint_override and region in the address)"
    if cause and cause is not FailureCause.NO_BUCKET:
        return cause.explain(url)
    if cause or re.search(r"\b404\b|Bucket .* not found", message):
        return NOT_FOUND
    if re.search("(?i)access.?key|denied|forbidden|credential|signature|token", message):
        return FailureCause.DENIED.explain(url)
    return "the request to the storage failed. Its own message is not shown, because it may contain credentials."
