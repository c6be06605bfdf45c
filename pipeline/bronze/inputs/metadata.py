"""Reads the small text files that a broker keeps in its log directories and partition directories."""

from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any

from pipeline.bronze.inputs.fetch_notes import LOG_STATE, read_noted_end
from pipeline.bronze.inputs.file_tasks import estimate_cost, map_files
from pipeline.bronze.inputs.inventory import ListedFile, Skipped
from pipeline.bronze.inputs.manifest import read_manifest
from pipeline.collect import MANIFEST
from pipeline.storage.files import describe_error, read_bounded
from pipeline.wire.altered import ALTERED, find_cause_in_text
from pipeline.wire.errors import WireError
from pipeline.wire.sidecars import checkpoints
from pipeline.wire.sidecars.visit_file import VISIT_FILE, read_visit

HIGH_WATERMARKS = "replication-offset-checkpoint"
LOG_STARTS = "log-start-offset-checkpoint"
CLEANER_OFFSETS = "cleaner-offset-checkpoint"
RECOVERY_POINTS = "recovery-point-offset-checkpoint"
CHECKPOINTS = (HIGH_WATERMARKS, LOG_STARTS, CLEANER_OFFSETS, RECOVERY_POINTS)
META_PROPERTIES = "meta.properties"
CLEAN_SHUTDOWN = ".kafka_cleanshutdown"
PARTITION_METADATA = "partition.metadata"
LEADER_EPOCHS = "leader-epoch-checkpoint"

LOG_DIR_FILES = {
    *CHECKPOINTS,
    META_PROPERTIES,
    CLEAN_SHUTDOWN,
    MANIFEST,
    VISIT_FILE,
    ".lock",
    "bootstrap.checkpoint",
}
PARTITION_FILES = {PARTITION_METADATA, LEADER_EPOCHS, LOG_STATE, "quorum-state"}

Files = Mapping[str, ListedFile]
"""The files of one directory, by name."""

_DECODERS: dict[str, Callable[[bytes], Any]] = {
    **dict.fromkeys(CHECKPOINTS, checkpoints.read_offset_checkpoint),
    MANIFEST: read_manifest,
    META_PROPERTIES: checkpoints.read_meta_properties,
    CLEAN_SHUTDOWN: checkpoints.read_clean_shutdown,
    VISIT_FILE: read_visit,
    LOG_STATE: read_noted_end,
    PARTITION_METADATA: checkpoints.read_partition_metadata,
    LEADER_EPOCHS: checkpoints.read_leader_epoch_checkpoint,
}


def read_metadata(
    directories: Iterable[Files], names: list[str], unread: list[Skipped]
) -> Iterator[dict[str, Any]]:
    """Yields the decoded content of the named files for each directory.

    Files that are absent or still empty are left out. So are files that cannot be read, which are added to `unread`.
    """
    wanted = ({name: files[name] for name in names if name in files} for files in directories)
    for contents, failures in map_files(
        _read_directory, wanted, _estimate_directory_cost, _get_any_path
    ):
        unread.extend(failures)
        yield contents


def _get_any_path(files: Files) -> str:
    return next((file.path for file in files.values()), "")


def _estimate_directory_cost(files: Files) -> int:
    return sum(estimate_cost(file.path) for file in files.values() if file.data is None)


def _read_directory(files: Files) -> tuple[dict[str, Any], list[Skipped]]:
    contents = {}
    failures = []
    for name, file in files.items():
        data = b""
        try:
            data = read_bounded(file.path) if file.data is None else file.data
            if data or name == MANIFEST:  # Only a broker leaves files empty.
                contents[name] = _DECODERS[name](data)
        except (WireError, OSError) as error:
            cause = find_cause_in_text(data) if data else None
            reason, detail = (ALTERED, cause) if cause else describe_error(error)
            failures.append(Skipped(file.name, reason, detail))
    return contents, failures
