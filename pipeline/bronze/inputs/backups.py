"""Finds partition folders that somebody copied or renamed, because auditing them would raise false alarms."""

import re
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence

from pipeline.bronze.inputs.file_tasks import estimate_cost, map_files
from pipeline.bronze.inputs.input_scanner import InputScanner, ListedPartition
from pipeline.bronze.inputs.inventory import LogDir
from pipeline.bronze.inputs.stripped import scan_file
from pipeline.storage.files import open_input
from pipeline.wire.arrays import Chunk
from pipeline.wire.log_dir import parse_file
from schemas.codes import METADATA_TOPIC

Folders = Sequence[ListedPartition]
TopicIds = Mapping[str, str | None]


def refuse_backups(
    scanner: InputScanner, log_dirs: Mapping[str, LogDir], topic_ids: TopicIds
) -> None:
    """Refuses each folder that the broker's checkpoint does not list and that looks like a listed partition.

    Any other unlisted folder may be a partition that the broker received after the checkpoint was copied.
    """
    listed = []
    unlisted = []
    for folder in scanner.partitions.values():
        log_dir = log_dirs[folder.log_dir]
        if (folder.topic, folder.partition) in log_dir.high_watermarks:
            listed.append(folder)
        elif log_dir.has_checkpoints and not folder.suffix and folder.topic != METADATA_TOPIC:
            unlisted.append(folder)
    if not unlisted:
        return
    for folders, why in (
        (
            _find_dated(unlisted, listed, topic_ids),
            "its broker does not list it, and its name suggests a backup of a partition in the same directory",
        ),
        (
            _find_copied(unlisted, listed, topic_ids),
            "its broker does not list it, and its newest segment begins "
            "with the same batch as another partition",
        ),
        (
            _find_renumbered(unlisted, listed, log_dirs),
            "its broker does not list it, while a listed partition of the same "
            "topic is missing, so it may have been renamed",
        ),
    ):
        for folder in folders:
            if folder.path in scanner.partitions:
                scanner.refuse_folder(folder, why)


def _find_dated(
    unlisted: Folders, listed: Folders, topic_ids: TopicIds
) -> Iterator[ListedPartition]:
    """Finds a folder like `orders-0-20261224` beside `orders-0` with the same topic id."""
    originals = {
        (folder.log_dir, _format_name(folder), topic_ids[folder.path]) for folder in listed
    }
    for folder in unlisted:
        names = (folder.topic[: number.end()] for number in re.finditer(r"-[0-9]+", folder.topic))
        if any((folder.log_dir, name, topic_ids[folder.path]) in originals for name in names):
            yield folder


def _find_copied(
    unlisted: Folders, listed: Folders, topic_ids: TopicIds
) -> Iterator[ListedPartition]:
    """Finds a folder whose newest segment begins like that of another partition, and unlike its own replicas."""

    def list_segments(folder: ListedPartition) -> Iterator[tuple[tuple[str, int], str]]:
        for name, file in folder.files.items():
            if file.size and (segment := parse_file(name)) and segment.kind == "log":
                yield (topic_ids[folder.path] or folder.topic, segment.base_offset), file.path

    suspects = [(folder, *max(logs)) for folder in unlisted if (logs := [*list_segments(folder)])]
    keys = {key for _, key, _ in suspects}
    originals = [
        (folder, key, path)
        for folder in listed
        for key, path in list_segments(folder)
        if key in keys
    ]
    paths = sorted(path for _, _, path in suspects + originals) if originals else []
    batches = dict(zip(paths, map_files(_identify_first_batch, paths, _estimate_scan_cost, str)))
    names = defaultdict(set)
    for folder, key, path in originals:
        names[key, batches[path]].add(_format_name(folder))
    for folder, key, path in suspects:
        batch = batches.get(path)
        if batch and names[key, batch] and _format_name(folder) not in names[key, batch]:
            yield folder


def _find_renumbered(
    unlisted: Folders, listed: Folders, log_dirs: Mapping[str, LogDir]
) -> Iterator[ListedPartition]:
    """Finds a folder in the place of an absent one. Only running brokers can exchange partitions during a copy."""
    folders = [*listed, *unlisted]
    in_dir = {(folder.log_dir, folder.topic, folder.partition) for folder in folders}
    anywhere = {(folder.topic, folder.partition) for folder in folders}
    incomplete = {
        (path, topic)
        for path, log_dir in log_dirs.items()
        for (topic, partition), high_watermark in log_dir.high_watermarks.items()
        if high_watermark
        and (path, topic, partition) not in in_dir
        and (log_dir.is_clean_shutdown or (topic, partition) not in anywhere)
    }
    return (folder for folder in unlisted if (folder.log_dir, folder.topic) in incomplete)


def _identify_first_batch(path: str) -> tuple[int, ...] | None:
    try:
        with open_input(path) as file:
            piece = next(scan_file(file), None)
    except OSError:
        return None  # The ingest reports that the file is unreadable.
    return tuple(int(column[0]) for column in piece.arrays) if isinstance(piece, Chunk) else None


def _estimate_scan_cost(path: str) -> int:
    return estimate_cost(path, 40)


def _format_name(folder: ListedPartition) -> str:
    return f"{folder.topic}-{folder.partition}"
