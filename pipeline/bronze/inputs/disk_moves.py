"""Finds partitions that moved from one log directory of their broker to another while the broker was copied.

A copy made in passes, or disk by disk, holds such a partition twice: in an old and in a new state. If the disks were
taken for two copies of the broker, each would lack half of its partitions.
"""

from collections import defaultdict
from collections.abc import Mapping
from itertools import combinations

from pipeline.bronze.inputs.copies import find_duplicates
from pipeline.bronze.inputs.file_tasks import estimate_cost, map_files
from pipeline.bronze.inputs.input_scanner import InputScanner
from pipeline.bronze.inputs.inventory import ListedFile, LogDir
from pipeline.bronze.inputs.log_ends import read_last_offset
from pipeline.wire.limits import MIB

PartitionsByDir = Mapping[str, set[tuple[str, int]]]


def skip_stale_partitions(
    scanner: InputScanner,
    log_dirs: Mapping[str, LogDir],
    topic_ids: Mapping[str, str | None],
    leader_epochs: Mapping[str, list[tuple[int, int]] | None],
) -> None:
    """Skips each partition that another disk of its broker holds with a later leader epoch or log end."""
    brokers = _find_multi_disk_brokers(scanner, log_dirs)
    duplicates = find_duplicates(scanner.partitions.values(), log_dirs, topic_ids)
    groups = [group for group in duplicates if log_dirs[group[0].log_dir].broker_id in brokers]
    folders = [folder for group in groups for folder in group]
    epochs = {path: max(entries)[0] if entries else -1 for path, entries in leader_epochs.items()}
    logs = {folder.path: log for folder in folders if (log := folder.find_newest_log())}
    offsets = map_files(_read_log_end, logs.values(), _estimate_log_cost, lambda log: log[1].path)
    ends = dict(zip(logs, offsets))
    why = "of which another log directory of the same broker has a newer state"
    for group in groups:
        group.sort(key=lambda folder: (epochs[folder.path], ends.get(folder.path, -1), folder.path))
        scanner.skip_partitions(group[:-1], why, "not_replayed")


def _read_log_end(newest_log: tuple[int, ListedFile]) -> int:
    """Returns the end offset of a log. Base offsets cannot be compared, because the cleaner merges segments."""
    base_offset, file = newest_log
    last_offset = read_last_offset(file.path, base_offset)
    return base_offset if last_offset is None else last_offset + 1


def _estimate_log_cost(newest_log: tuple[int, ListedFile]) -> int:
    _, file = newest_log
    return estimate_cost(file.path, 10 * (1 + file.size // MIB))


def _find_multi_disk_brokers(scanner: InputScanner, log_dirs: Mapping[str, LogDir]) -> set[int]:
    """Returns the brokers whose log directories are all different disks.

    If one broker was certainly copied twice, so were the others, and their partitions may differ by a reassignment.
    Then only `directory.id` proves that directories are disks.
    """
    dirs_by_broker = defaultdict(list)
    partitions = {}
    for path, log_dir in log_dirs.items():
        partitions[path] = log_dir.high_watermarks.keys() | log_dir.recovery_points.keys()
        if log_dir.broker_id is not None:
            dirs_by_broker[log_dir.broker_id].append(log_dir)
    for folder in scanner.partitions.values():
        if not folder.suffix:
            partitions[folder.log_dir].add((folder.topic, folder.partition))
    brokers = {
        broker
        for broker, dirs in dirs_by_broker.items()
        if all(_are_disks(*pair, partitions) for pair in combinations(dirs, 2))
    }
    without_ids = {log_dir.broker_id for log_dir in log_dirs.values() if not log_dir.directory_id}
    return brokers if len(brokers) == len(dirs_by_broker) else brokers - without_ids


def _are_disks(log_dir: LogDir, other: LogDir, partitions: PartitionsByDir) -> bool:
    """Returns whether two log directories of a broker are two of its `log.dirs`, and not one of them copied twice.

    `directory.id` decides that (KIP-858, Kafka 3.7). Without it, they are disks if they have few partitions in common,
    or if each holds partitions of the same topic that the other lacks.
    """
    if log_dir.directory_id is not None and other.directory_id is not None:
        return log_dir.directory_id != other.directory_id
    first = partitions[log_dir.path]
    second = partitions[other.path]
    if len(first & second) * 2 < min(len(first), len(second)):
        return True
    # The partitions of a topic come to a broker and leave it together, unless all brokers are reassigned.
    spread_topics = {topic for topic, _ in first - second} & {topic for topic, _ in second - first}
    return log_dir.has_checkpoints and other.has_checkpoints and bool(spread_topics)
