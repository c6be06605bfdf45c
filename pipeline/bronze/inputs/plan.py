"""Builds the plan: the log directories, replicas and files of the input, and the history of its cluster."""

import os
import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace

from pipeline.bronze.inputs import backups, copies, disk_moves, input_check, metadata, remote
from pipeline.bronze.inputs.input_scanner import InputScanner, ListedPartition, add_label
from pipeline.bronze.inputs.inventory import (
    LOG,
    UNKNOWN_CLUSTER,
    LogDir,
    Plan,
    Replica,
    Skipped,
    SourceFile,
    compute_stable_id,
)
from pipeline.bronze.inputs.manifest import Manifest
from pipeline.bronze.inputs.metadata import (
    CLEAN_SHUTDOWN,
    HIGH_WATERMARKS,
    RECOVERY_POINTS,
    read_metadata,
)
from pipeline.bronze.inputs.metadata_log import read_histories
from pipeline.collect import HEADERS_SUFFIX, MANIFEST
from pipeline.earlier_releases.unverified_fetches import verify_fetches
from pipeline.model.credentials import redact
from pipeline.model.errors import UsageError
from pipeline.model.replica_ids import combine_hashes, drop_sign, mark_further
from pipeline.model.text import sanitise
from pipeline.wire.log_dir import MAX_INT32, complete_swaps, parse_file
from pipeline.wire.sidecars.visit_file import VISIT_FILE

__all__ = ["UNKNOWN_CLUSTER", "Plan", "build_plan"]


def build_plan(inputs: Sequence[str], *, cluster_id: str | None = None) -> Plan:
    """Finds everything below the inputs.

    Args:
        inputs: Trees with log directories at any depth, partition directories, single files, archives or dump texts.
            Each is a local path, a `file:` address or an address of remote storage.
        cluster_id: The cluster of an input that does not name it.

    Raises:
        UsageError: An input does not exist or cannot be listed, or the inputs do not belong together.
    """
    scanner = _scan_inputs(inputs)
    _refuse_misnamed_folders(scanner)
    _keep_only_logs(scanner, inputs)
    partitions = scanner.partitions.values()
    topic_ids = scanner.read_each(partitions, metadata.PARTITION_METADATA)
    log_dirs = {log_dir.path: log_dir for log_dir in _read_log_dirs(scanner)}
    for partition in partitions:
        if partition.log_dir not in log_dirs:
            name = add_label(partition.label, partition.log_dir_name)
            log_dirs[partition.log_dir] = LogDir(partition.log_dir, name=name)
    verify_fetches(scanner, log_dirs)
    _skip_earlier_fetches(scanner, log_dirs)
    epochs = scanner.read_each(partitions, metadata.LEADER_EPOCHS)
    disk_moves.skip_stale_partitions(scanner, log_dirs, topic_ids, epochs)
    for path, copy in copies.assign_numbers(partitions, log_dirs, topic_ids).items():
        log_dirs[path] = replace(log_dirs[path], copy=copy)
    backups.refuse_backups(scanner, log_dirs, topic_ids)
    cluster_id = _choose_cluster_id(log_dirs.values(), cluster_id)
    replicas = [
        _build_replica(folder, log_dirs[folder.log_dir], cluster_id, topic_ids[path], epochs[path])
        for path, folder in scanner.partitions.items()
    ]
    replicas = _mark_further_replicas(replicas, list(partitions))
    files = []
    sizes = [0] * len(inputs)
    for partition, replica in zip(partitions, replicas, strict=True):
        for file in _list_current_files(scanner, partition, replica):
            files.append(file)
            sizes[partition.root] += file.size
    histories = read_histories(replicas, files, scanner.skipped)
    return Plan(
        roots=tuple(map(redact, inputs)),
        cluster_id=cluster_id,
        log_dirs=tuple(log_dirs[path] for path in sorted(log_dirs)),
        replicas=tuple(replicas),
        files=tuple(files),
        skipped=tuple(scanner.skipped),
        unread=tuple(scanner.unread),
        input_bytes=tuple(sizes),
        histories=histories,
        working_folder=os.getcwd() if any(map(input_check.is_relative, inputs)) else None,
    )


def _scan_inputs(inputs: Sequence[str]) -> InputScanner:
    scanner = InputScanner()
    roots = [
        remote.format_address(path)
        if remote.is_remote(path)
        else input_check.resolve_local_path(path)
        for path in inputs
    ]
    for number, (path, root, label) in enumerate(zip(inputs, roots, _choose_labels(roots))):
        if remote.is_remote(path):
            scanner.scan_remote(path, number, label)
            continue
        input_check.check(path)
        try:
            scanner.scan_local(root, number, label)
        except OSError as error:
            raise UsageError(
                f"the input {sanitise(path)} cannot be read: {error.strerror}"
            ) from None
    scanner.scan_texts()
    return scanner


def _choose_labels(roots: Sequence[str]) -> list[str]:
    """Labels each input with the shortest unique end of its folder's path. A single folder needs no label."""
    folders = [root if os.path.isdir(root) else os.path.dirname(root) for root in roots]
    paths = [folder.strip(os.sep).split(os.sep) for folder in folders]
    count = 0
    labels = [""] * len(roots)
    while len(set(labels)) < len(set(folders)) and count < max(map(len, paths)):
        count += 1
        labels = [sanitise(os.path.join(*parts[-count:])) for parts in paths]
    return labels


def _keep_only_logs(scanner: InputScanner, inputs: Sequence[str]) -> None:
    """Skips texts and exports beside log directories, because they would be taken for further replicas."""
    partitions = scanner.partitions.values()
    roots_with_logs = {partition.root for partition in partitions if partition.source == LOG}
    if not roots_with_logs:
        return
    others = [partition for partition in partitions if partition.source != LOG]
    for partition in others:
        if partition.root not in roots_with_logs:
            shown_input = sanitise(redact(inputs[partition.root]))
            raise UsageError(
                f"the input {shown_input} is a dump text or an export, but another input contains log "
                "directories. They cannot be audited together. Run a separate audit for each."
            )
    why = "that lies next to log directories, which are more complete. To audit it, pass it as the only input"
    scanner.skip_partitions(others, why, "foreign")
    scanner.skip_texts(why)


def _refuse_misnamed_folders(scanner: InputScanner) -> None:
    """Refuses a folder like `orders-0.bak` beside partitions. As a topic of its own, it would raise false alarms."""
    # A folder without the name of a partition is its own log directory.
    named = {path for path, folder in scanner.partitions.items() if folder.log_dir != path}
    log_dirs = {scanner.partitions[path].log_dir for path in named}
    for path, partition in list(scanner.partitions.items()):
        if partition.source == LOG and path not in named and os.path.dirname(path) in log_dirs:
            scanner.refuse_folder(
                partition,
                "it contains segments, but its name does not have the form TOPIC-PARTITION",
            )


def _skip_earlier_fetches(scanner: InputScanner, log_dirs: dict[str, LogDir]) -> None:
    """Skips the folders that the last fetch did not bring up to date. They would seem to lack markers."""
    outdated = [
        folder
        for folder in scanner.partitions.values()
        if (notes := log_dirs[folder.log_dir].fetch)
        and not notes.get_log(folder.topic, folder.partition)
    ]
    scanner.skip_partitions(outdated, "that the last fetch did not complete", "not_replayed")


def _choose_cluster_id(log_dirs: Iterable[LogDir], configured_id: str | None) -> str:
    ids = sorted({sanitise(log_dir.cluster_id) for log_dir in log_dirs if log_dir.cluster_id})
    if len(ids) > 1:
        raise UsageError(
            f"the input contains logs of different clusters: {ids[0]} and "
            f"{ids[1]}. Run a separate audit for each cluster."
        )
    return configured_id or (ids[0] if ids else UNKNOWN_CLUSTER)


def _read_log_dirs(scanner: InputScanner) -> Iterator[LogDir]:
    names = [
        *metadata.CHECKPOINTS,
        CLEAN_SHUTDOWN,
        VISIT_FILE,
        metadata.META_PROPERTIES,
        MANIFEST,
    ]
    directories = (files for _, files in scanner.log_dirs.values())
    for path, contents in zip(scanner.log_dirs, read_metadata(directories, names, scanner.unread)):
        name, files = scanner.log_dirs[path]
        if files.keys() == {".lock"}:
            continue  # The root of a fetched copy has a lock too.
        is_stopped = CLEAN_SHUTDOWN in files
        if is_stopped and RECOVERY_POINTS not in files and HIGH_WATERMARKS not in files:
            is_stopped = False
            why = (
                f"it marks a clean shutdown, but without {RECOVERY_POINTS} the audit cannot "
                "tell whether the logs are complete. Copy that file too"
            )
            scanner.unread.append(Skipped(files[CLEAN_SHUTDOWN].name, "io", why))
        properties = contents.get(metadata.META_PROPERTIES, {})
        broker = properties.get("node.id", properties.get("broker.id", ""))
        is_number = re.fullmatch(r"[0-9]{1,10}", broker) and int(broker) <= MAX_INT32
        yield LogDir(
            path=path,
            name=name,
            broker_id=int(broker) if is_number else None,
            cluster_id=properties.get("cluster.id"),
            directory_id=properties.get("directory.id"),
            is_clean_shutdown=is_stopped,
            has_checkpoints=HIGH_WATERMARKS in contents,
            high_watermarks=contents.get(HIGH_WATERMARKS, {}),
            log_starts=contents.get(metadata.LOG_STARTS, {}),
            cleaner_offsets=contents.get(metadata.CLEANER_OFFSETS, {}),
            recovery_points=contents.get(RECOVERY_POINTS, {}),
            stop_epoch=contents.get(CLEAN_SHUTDOWN),
            visit=contents.get(VISIT_FILE),
            manifest=_check_manifest(scanner, path, contents.get(MANIFEST)),
        )


def _check_manifest(scanner: InputScanner, path: str, manifest: Manifest | None) -> Manifest | None:
    """Lists as unread the files that differ from the manifest. If any do, the time of the copy is not evidence."""
    if manifest is None:
        return None
    name, files = scanner.log_dirs[path]
    sizes = {base_name: file.size for base_name, file in files.items()} | {
        f"{os.path.basename(folder.path)}/{base_name}{HEADERS_SUFFIX if file.is_stripped else ''}": file.size
        for folder in scanner.partitions.values()
        if folder.log_dir == path
        for base_name, file in folder.files.items()
    }
    flaws = [
        Skipped(add_label(name, file.removesuffix(HEADERS_SUFFIX)), "io", why)
        for file, why in manifest.list_flaws(sizes)
    ]
    scanner.unread += flaws
    is_live = manifest.is_live and not flaws
    return manifest.model_copy(update={"files": {}, "problems": [], "is_live": is_live})


def _build_replica(
    folder: ListedPartition,
    log_dir: LogDir,
    cluster_id: str,
    topic_id: str | None,
    leader_epochs: list[tuple[int, int]] | None,
) -> Replica:
    # A broker without an id is identified by its path below the input, so that a moved copy keeps its ids.
    broker = [folder.root, folder.log_dir_name] if log_dir.broker_id is None else log_dir.broker_id
    place = [folder.root, folder.name] if folder.suffix else []
    if folder.source != LOG:
        place = [folder.root, folder.name, folder.log_dir.rpartition("!")[2]]
    identity = (log_dir.copy, cluster_id, broker, folder.topic, topic_id, folder.partition, place)
    partition_hash = compute_stable_id(cluster_id, folder.topic, topic_id, folder.partition)
    # A log with a suffix is not lost: it is renamed before its indexes (Kafka: `LogSegment.changeFileSuffixes`).
    offsets: dict[str, set[int]] = defaultdict(set)
    for segment in map(parse_file, folder.files):
        if segment is not None and (segment.kind == "log" or not segment.suffix):
            offsets[segment.kind].add(segment.base_offset)
    lost = (offsets["index"] | offsets["timeindex"]) - offsets["log"]
    lost |= {offset for offset in sorted(offsets["log"])[:-1] if _is_emptied(folder, offset)}
    return Replica(
        replica_id=combine_hashes(partition_hash, compute_stable_id(*identity)),
        copy=log_dir.copy,
        cluster_id=cluster_id,
        broker_id=log_dir.broker_id,
        log_dir_path=log_dir.path,
        topic=folder.topic,
        topic_id=topic_id,
        partition=folder.partition,
        suffix=folder.suffix,
        leader_epochs=tuple(leader_epochs or ()),
        name=add_label(folder.label, folder.name),
        source=folder.source,
        is_name_guessed=folder.is_name_guessed,
        has_log=bool(offsets["log"]),
        has_payloads=folder.source == LOG
        and not any(file.is_stripped for file in folder.files.values()),
        lost_segments=tuple(sorted(lost)),
        snapshot_offset=max([*offsets["snapshot"], *folder.empty_snapshots], default=None),
    )


def _mark_further_replicas(
    replicas: list[Replica], folders: list[ListedPartition]
) -> list[Replica]:
    """Guesses from the listing which replica of each partition will be the most complete one."""

    def rank(number: int) -> tuple[object, ...]:
        replica = replicas[number]
        files = folders[number].files
        logs = [(name, file.size) for name, file in files.items() if name.endswith(".log")]
        return not replica.suffix, max(logs, default=("", 0)), -(replica.broker_id or 0)

    best = {
        (replica.copy, replica.topic, replica.partition): number
        for number in sorted(range(len(replicas)), key=rank)
        for replica in [replicas[number]]
    }
    chosen = set(best.values())
    return [
        replica
        if number in chosen
        else replace(replica, replica_id=mark_further(replica.replica_id))
        for number, replica in enumerate(replicas)
    ]


def _is_emptied(folder: ListedPartition, base_offset: int) -> bool:
    """Whether the copy lost all bytes of a closed segment. If the cleaner empties one, its time index is empty too."""
    log, index = (folder.files.get(f"{base_offset:020d}.{kind}") for kind in ("log", "timeindex"))
    return bool(log and index and index.size and not log.size)


def _list_current_files(
    scanner: InputScanner, partition: ListedPartition, replica: Replica
) -> Iterator[SourceFile]:
    """Yields the files that a starting broker would use, and notes the other files of segments as skipped."""
    current = {} if replica.suffix else complete_swaps(partition.files)
    for base_name, file in partition.files.items():
        if segment := current.get(base_name):
            yield SourceFile(
                path=file.path,
                name=file.name,
                kind=segment.kind,
                base_offset=segment.base_offset,
                size=file.size,
                replica_id=replica.replica_id,
                segment_id=compute_stable_id(
                    drop_sign(replica.replica_id), segment.kind, segment.base_offset
                ),
                topic=replica.topic,
                is_stripped=file.is_stripped,
                text_name=file.text_name,
            )
        elif segment := parse_file(base_name):
            state = replica.suffix or segment.suffix or "replaced"
            why = f"a file that is not part of the current log ({state})"
            scanner.skipped.append(Skipped(file.name, "not_replayed", why, file.size))
