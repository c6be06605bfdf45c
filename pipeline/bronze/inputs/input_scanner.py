"""Lists the folders and files below the inputs. Nothing is written, and only regular files are opened."""

import os
import posixpath
import stat
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator
from contextlib import contextmanager
from typing import Any, NamedTuple

from pipeline.bronze.inputs import exports, remote, text_input
from pipeline.bronze.inputs.inventory import EXPORT, LOG, TEXT, ListedFile, Skipped
from pipeline.bronze.inputs.metadata import LOG_DIR_FILES, PARTITION_FILES, read_metadata
from pipeline.bronze.inputs.missed_texts import DumpedLogs, UnusedFile, find_missed_texts
from pipeline.bronze.inputs.text_flaws import Flaw, describe_missing_log
from pipeline.bronze.inputs.text_folders import (
    DumpedDir,
    DumpedFile,
    assign_log_dirs,
    climb,
    identify_log,
)
from pipeline.collect import HEADERS_SUFFIX
from pipeline.model.text import sanitise
from pipeline.storage import archives
from pipeline.storage.files import describe_error
from pipeline.storage.places import PlaceKind, get_kind
from pipeline.wire.altered import ALTERED, find_cause_in_name
from pipeline.wire.errors import WireError
from pipeline.wire.log_dir import is_of_remote_storage, parse_file, parse_name
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC

MAX_DEPTH = 64
NOT_OF_A_LOG = "not a file of a Kafka log"
OF_TIERED_STORAGE = "an internal file of tiered storage"
TEMPORARY = "a temporary file that was still being written"
_SOURCE_NAMES = {LOG: "a log", TEXT: "a dump text", EXPORT: "an export"}


class ListedPartition(NamedTuple):
    """A directory that holds files of a log.

    `name` and `log_dir_name` are paths below the input with the number `root`. Where there are several inputs, `label`
    is shown in front of them. `empty_snapshots` are the offsets of the snapshots of which a dump has only the heading.
    """

    path: str
    name: str
    root: int
    log_dir: str
    log_dir_name: str
    topic: str
    partition: int
    suffix: str
    files: dict[str, ListedFile]
    label: str
    source: str
    is_name_guessed: bool = False
    empty_snapshots: tuple[int, ...] = ()

    def find_newest_log(self) -> tuple[int, ListedFile] | None:
        """Returns the base offset and the file of the newest segment."""
        for name in sorted(self.files, reverse=True):
            if name.endswith(".log") and (segment := parse_file(name)):
                return segment.base_offset, self.files[name]
        return None


class _OtherFile(NamedTuple):
    """A file that may be a dump text.

    Attributes:
        name: Its path below the input with the number `root`, without the `label`.
        alteration: What its name suggests if it is no text.
    """

    file: ListedFile
    name: str
    root: int
    label: str
    alteration: str | None


def add_label(label: str, name: str) -> str:
    """Puts the label of an input in front of a path below it."""
    return os.path.normpath(os.path.join(label, name))


class InputScanner:
    """Collects directories. Each is entered once, however many symbolic links lead to it.

    Attributes:
        partitions: The directories with files of a segment, by path, in the order in which they were found.
        log_dirs: The name and the files of each directory that has files of a whole log directory, by path.
        skipped: Becomes `Plan.skipped`.
        unread: Becomes `Plan.unread`.
    """

    def __init__(self) -> None:
        self.partitions: dict[str, ListedPartition] = {}
        self.log_dirs: dict[str, tuple[str, dict[str, ListedFile]]] = {}
        self.skipped: list[Skipped] = []
        self.unread: list[Skipped] = []
        self._others: dict[str, _OtherFile] = {}
        self._unused: list[UnusedFile] = []
        self._unopened: list[Skipped] = []
        self._texts: set[str] = set()
        self._entered: set[tuple[int, int]] = set()
        self._base = ""
        self._root = 0
        self._label = ""

    def scan_local(self, path: str, number: int, label: str) -> None:
        """Walks one input: a tree, a partition directory, or a single file."""
        self._root = number
        self._label = label
        self._base = path if os.path.isdir(path) else os.path.dirname(path)
        if self._base == path:
            self._scan_directory(path, 0)
        elif _read_inode(self._base) not in self._entered:
            files, _ = self._classify(self._base, [os.path.basename(path)])
            self._add_directory(self._base, files)

    def scan_remote(self, address: str, number: int, label: str) -> None:
        """Lists one input in remote storage as if it were a local tree."""
        self._root = number
        self._label = label
        self._base = ""
        base = address.partition("?")[0].rstrip("/").rpartition("/")[2] or "remote"
        folders: dict[str, dict[str, ListedFile]] = defaultdict(dict)
        for folder, base_name, path, size in remote.list_files(address):
            name = add_label(label, sanitise(posixpath.join(folder, base_name)))
            folders[folder][base_name] = ListedFile(path, name, size)
        for folder, files in folders.items():
            path = f"{address.partition(':')[0]}!{number}/{base}/{folder}".rstrip("/")
            self._add_directory(path, files, sanitise(folder or base))

    def read_each(self, partitions: Collection[ListedPartition], name: str) -> dict[str, Any]:
        """Returns the content of one metadata file, or None, for the path of each partition."""
        results = read_metadata((folder.files for folder in partitions), [name], self.unread)
        return {folder.path: contents.get(name) for folder, contents in zip(partitions, results)}

    def refuse_folder(self, partition: ListedPartition, why: str) -> None:
        """Leaves a folder out of the audit and lists it as unread, so that the run cannot pass."""
        del self.partitions[partition.path]
        size = sum(file.size for file in partition.files.values())
        detail = f"{why}. Move this folder out of the copy, or audit it separately"
        self.unread.append(Skipped(add_label(partition.label, partition.name), "io", detail, size))

    def skip_partitions(self, partitions: Iterable[ListedPartition], why: str, reason: str) -> None:
        """Lists the files of partitions that the audit does not need."""
        for partition in partitions:
            del self.partitions[partition.path]
            for file in partition.files.values():
                self._skip(file, f"{_SOURCE_NAMES[partition.source]} {why}", reason)

    def skip_texts(self, why: str) -> None:
        """Lists all dump texts as skipped, so that their flaws no longer count against the run."""
        sizes = {file.name: file.size for file in self.unread if file.name in self._texts}
        self.unread = [file for file in self.unread if file.name not in sizes]
        listed = {file.name.partition(": ")[0] for file in self.skipped}
        for name, size in sizes.items():
            if name not in listed:
                self.skipped.append(Skipped(name, "foreign", f"{_SOURCE_NAMES[TEXT]} {why}", size))

    def _scan_directory(self, path: str, depth: int) -> None:
        try:
            identity = _read_inode(path)
            with os.scandir(path) as listing:
                names = sorted(entry.name for entry in listing)
        except OSError as error:
            self._note_unread(path, *describe_error(error))
            return
        if identity in self._entered:
            return
        self._entered.add(identity)
        files, folders = self._classify(path, names)
        if "_delta_log" in names and self._scan_delta_export(path):
            return
        self._add_directory(path, files)
        for folder in folders:
            if depth == MAX_DEPTH:
                self._note_unread(
                    folder,
                    "too_deep",
                    f"it is more than {MAX_DEPTH} folders deep. Pass a folder closer to it as the input",
                )
            elif os.path.basename(folder) != "_delta_log":
                self._scan_directory(folder, depth + 1)

    def _classify(self, parent: str, names: list[str]) -> tuple[dict[str, ListedFile], list[str]]:
        """Returns the regular files and the paths of the folders among some names, following symbolic links."""
        files = {}
        folders = []
        path_prefix = os.path.join(parent, "")
        shown_prefix = f"{self._format_name(parent)}/".removeprefix("./")
        for name in names:
            path = path_prefix + name
            try:
                status = os.stat(path)
            except OSError as error:
                self._note_unread(path, *describe_error(error))
                continue
            if stat.S_ISDIR(status.st_mode):
                folders.append(path)
            elif stat.S_ISREG(status.st_mode):
                files[name] = ListedFile(path, shown_prefix + sanitise(name), status.st_size)
            else:
                self._note_irregular(self._format_name(path), name, "not a regular file", 0)
        return files, folders

    def _add_directory(self, path: str, files: dict[str, ListedFile], name: str = "") -> None:
        """Sorts the files of a directory. It is a partition if one of them belongs to a segment."""
        partition_files = {}
        for base_name in [base_name for base_name in files if base_name.startswith("._")]:
            self._skip(
                files.pop(base_name), "a file in which macOS stores file attributes", "not_replayed"
            )
        is_export = self._scan_parquet_export(path, files)
        for base_name, file in files.items():
            if base_name in PARTITION_FILES or parse_file(base_name):
                partition_files[base_name] = file
            elif parse_file(original := base_name.removesuffix(HEADERS_SUFFIX)):
                if original in files:
                    self._skip(
                        file,
                        "the headers of a segment whose complete file is also in the input",
                        "not_replayed",
                    )
                else:
                    shown = file.name.removesuffix(HEADERS_SUFFIX)
                    partition_files[original] = file._replace(name=shown, is_stripped=True)
            elif base_name in LOG_DIR_FILES:
                shown = add_label(self._label, name or self._make_relative(path))
                self.log_dirs.setdefault(path, (shown, {}))[1][base_name] = file
            elif not (is_export and base_name.endswith(".parquet")):
                self._add_other_file(path, base_name, file, files)
        if partition_files.keys() - PARTITION_FILES:
            self._add_partition(path, partition_files, name, LOG)

    def _add_partition(
        self, path: str, files: dict[str, ListedFile], name: str, source: str
    ) -> None:
        parent, base_name = os.path.split(path)
        parsed = parse_name(base_name)
        log_dir = parent if parsed else path
        if name:
            log_dir_name = (os.path.dirname(name) or ".") if parsed else name
        else:
            name = self._make_relative(path)
            log_dir_name = self._make_relative(log_dir)
        existing = self.partitions.get(path)
        self.partitions[path] = ListedPartition(
            path=path,
            name=name,
            root=self._root,
            log_dir=log_dir,
            log_dir_name=log_dir_name,
            topic=parsed.topic if parsed else sanitise(base_name) or "unknown",
            partition=parsed.partition if parsed else 0,
            suffix=parsed.suffix if parsed else "",
            files=existing.files | files if existing else files,
            label=self._label,
            source=source,
        )

    def _add_other_file(
        self, folder: str, base_name: str, file: ListedFile, siblings: Collection[str]
    ) -> None:
        """Handles a file that is not named like a part of a log. It may be an archive or a dump text."""
        finished = base_name.removesuffix(".tmp")  # Kafka: `CheckpointFile` renames it when done.
        is_local = get_kind(file.path) is PlaceKind.LOCAL
        if is_of_remote_storage(os.path.basename(folder), finished):
            self._skip(file, OF_TIERED_STORAGE, "not_replayed")
        elif finished in LOG_DIR_FILES | PARTITION_FILES or parse_file(finished):
            self._skip(file, TEMPORARY, "not_replayed")
        elif archives.is_archive(base_name) and is_local:
            self._scan_archive(file)
        elif archives.is_archive(base_name):
            self._skip(
                file,
                "an archive inside another archive or in remote storage, where the audit does not open archives",
            )
            self._unopened.append(self.skipped[-1])
        else:
            name = os.path.relpath(file.name, self._label) if self._label else file.name
            alteration = find_cause_in_name(base_name, siblings)
            other = _OtherFile(file, name, self._root, self._label, alteration)
            self._others.setdefault(os.path.join(folder, base_name), other)

    def _note_unknown(self, other: _OtherFile) -> None:
        self._unused.append(UnusedFile(other.file))
        if other.alteration:
            self.unread.append(Skipped(other.file.name, ALTERED, other.alteration, other.file.size))
        else:
            self._skip(other.file, NOT_OF_A_LOG)

    def _scan_archive(self, file: ListedFile) -> None:
        folders: dict[str, dict[str, ListedFile]] = defaultdict(dict)
        with self._note_errors(file.name, file.size):
            for member in archives.list_members(file.path):
                name = f"{file.name}/{sanitise(member.name)}"
                folder, base_name = posixpath.split(member.name)
                files = folders[folder]
                if member.why is None:
                    files[base_name] = ListedFile(member.path, name, member.size, member.data)
                else:
                    self._note_irregular(name, base_name, member.why, member.size)
            if not folders:
                raise WireError("the archive contains no files. Create it again", "io")
        # Segments at the top of an archive count as a partition that is named like the archive.
        stem = os.path.basename(file.path)
        for suffix in archives.SUFFIXES:
            stem = stem.removesuffix(suffix)
        archive_name = self._make_relative(file.path)
        for folder, files in folders.items():
            name = f"{archive_name}/{sanitise(folder)}" if folder else archive_name
            has_segment = any(parse_file(base.removesuffix(HEADERS_SUFFIX)) for base in files)
            inside = folder or (stem if has_segment else "")
            self._add_directory(f"{file.path}!/{inside}".rstrip("/"), files, name)

    def scan_texts(self) -> None:
        """Adds the dumps in all texts as partitions. It comes last, because several inputs can be one dump."""
        texts = dict(self._read_texts())
        files = [DumpedFile(path, dump) for path, text in texts.items() for dump in text.dumps]
        logs = DumpedLogs(files)
        if all(file.dump.is_empty for file in files):
            files = []
        folders: dict[tuple[str, str, str], set[str]] = defaultdict(set)
        for file, log_dir in assign_log_dirs(files):
            key = identify_log(file.path, file.dump.printed_dir, file.dump.partition)
            folders[key].add(self._add_dump(file, log_dir))
        self._add_empty_snapshots(texts, folders)
        logged = {dump.partition for _, dump in files if dump.is_log and not dump.is_empty}
        for path, text in texts.items():
            _, name, size, *_ = self._others[path].file
            logs.add_text(name, {dump.partition for dump in text.dumps})
            doubts = [*text.doubts, *logs.list_failures(text.failed_indexes)]
            alone = [dump for dump in text.dumps if dump.partition not in logged]
            if count := sum(dump.open_count for dump in alone):
                open_txns = [txn for dump in alone for txn in dump.open_txns]
                doubts.append(describe_missing_log(open_txns, count))
            if not doubts and not (files and text.dumps):
                self.skipped.append(Skipped(name, "foreign", text.instead, size, text.text_kind))
                self._unused.append(UnusedFile(self._others[path].file, text.is_parsed))
            self._texts.add(name)
            self.unread += [Skipped(name, reason, why, size, kind) for reason, why, kind in doubts]
        if {folder.source for folder in self.partitions.values()} <= {TEXT}:
            self._note_missed_texts(logs)

    def _add_empty_snapshots(
        self, texts: dict[str, text_input.Sections], folders: dict[tuple[str, str, str], set[str]]
    ) -> None:
        """Gives each to the folder of its log. If the log was dumped from several replicas, that is not known."""
        for path, text in texts.items():
            for snapshot in text.empty_snapshots:
                candidates = folders[identify_log(path, snapshot.printed_dir, snapshot.partition)]
                if len(candidates) == 1:
                    folder = self.partitions[min(candidates)]
                    offsets = (*folder.empty_snapshots, snapshot.offset)
                    self.partitions[folder.path] = folder._replace(empty_snapshots=offsets)

    def _note_missed_texts(self, logs: DumpedLogs) -> None:
        missed = {
            file.name: Skipped(file.name, flaw.reason, flaw.detail, file.size)
            for file, flaw in find_missed_texts(self._unused, logs)
        }
        for file in self._unopened if logs else ():
            detail = f"{file.detail}. It may hold a part of the dump. Unpack it, or remove it from the input"
            missed[file.name] = Skipped(file.name, "io", detail, file.size)
        self.skipped = [file for file in self.skipped if file.name not in missed]
        self.unread = [file for file in self.unread if file.name not in missed]
        self.unread += missed.values()

    def _read_texts(self) -> Iterator[tuple[str, text_input.Sections]]:
        """Texts beside log directories are not audited, so they are not downloaded or unpacked either."""
        with_logs = {folder.root for folder in self.partitions.values() if folder.source == LOG}
        others = {}
        for path, other in self._others.items():
            if other.root in with_logs and get_kind(other.file.path) is not PlaceKind.LOCAL:
                self._note_unknown(other)
            else:
                others[path] = other
        contents = text_input.read_texts([other.file for other in others.values()])
        for (path, other), content in zip(others.items(), contents, strict=True):
            if content is None:
                self._note_unknown(other)
            elif isinstance(content, Flaw):
                self.unread.append(Skipped(other.file.name, content.reason, content.detail))
            else:
                yield path, content

    def _add_dump(self, file: DumpedFile, log_dir: DumpedDir) -> str:
        """Returns the path of the partition."""
        text = self._others[file.path]
        dump = file.dump
        folder = f"{climb(file.path, log_dir.depth)}!{log_dir.number}"
        path = f"{folder}/{dump.partition}"
        if path not in self.partitions:
            self._root = text.root
            self._label = text.label
            name = text.name
            if log_dir.depth:
                name = os.path.join(climb(name, log_dir.depth), dump.partition)
            self._add_partition(path, {}, name, TEXT)
        if dump.is_name_guessed:
            self.partitions[path] = self.partitions[path]._replace(is_name_guessed=True)
        self.partitions[path].files[dump.base_name] = ListedFile(
            dump.place.encode(),
            f"{text.file.name}: {dump.partition}/{dump.base_name}",
            dump.place.size,
            text_name=text.file.name,
        )
        return path

    def _scan_parquet_export(self, path: str, files: dict[str, ListedFile]) -> bool:
        """Adds a local folder of Parquet files. Returns False if it is not an export."""
        paths = [file.path for name, file in files.items() if name.endswith(".parquet")]
        if (
            not paths
            or get_kind(paths[0]) is not PlaceKind.LOCAL
            or not exports.is_export(min(paths))
        ):
            return False
        with self._note_errors(self._format_name(path)):
            if not set(exports.list_parquet_files(path)) <= set(files):
                return False  # The user named only one of its files.
            self._add_exported_partitions(path)
        return True

    def _scan_delta_export(self, path: str) -> bool:
        """Adds a Delta table with all its folders, or notes it as unread. Returns False if it is not an export."""
        with self._note_errors(self._format_name(path)):
            if not exports.is_delta_export(path):
                return False
            self._add_exported_partitions(path)
        return True

    def _add_exported_partitions(self, path: str) -> None:
        export_name = self._make_relative(path)
        for topic, number, place, size in exports.list_partitions(path):
            name = add_label(self._label, f"{export_name}/{sanitise(topic)}-{number}")
            if topic in (TXN_TOPIC, OFFSETS_TOPIC):
                files = {f"{0:020d}.log": ListedFile(place, name, size)}
                self._add_partition(f"{path}!/{topic}-{number}", files, export_name, EXPORT)
            else:
                why = "an export of a user topic, which cannot be audited because it has no batch headers"
                self.skipped.append(Skipped(name, "foreign", why))

    def _format_name(self, path: str) -> str:
        return add_label(self._label, self._make_relative(path))

    def _make_relative(self, path: str) -> str:
        if path == self._base:
            return "."
        below = path.removeprefix(self._base + os.sep)  # This is many times faster than `relpath`.
        return sanitise(os.path.relpath(path, self._base) if below == path else below)

    def _skip(self, file: ListedFile, why: str, reason: str = "foreign") -> None:
        self.skipped.append(Skipped(file.name, reason, why, file.size))

    def _note_unread(self, path: str, reason: str, detail: str) -> None:
        self.unread.append(Skipped(self._format_name(path), reason, detail))

    def _note_irregular(self, name: str, base_name: str, why: str, size: int) -> None:
        """Lists an entry that must not be opened. If it is named like a segment, the run lacks its content."""
        if base_name.endswith(".log") and parse_file(base_name):
            self.unread.append(Skipped(name, "io", why, size))
        else:
            self.skipped.append(Skipped(name, "foreign", why, size))
            if size and not base_name.startswith("._"):
                self._unopened.append(self.skipped[-1])

    @contextmanager
    def _note_errors(self, name: str, size: int = 0) -> Iterator[None]:
        """Lists a file or folder as unread if the block fails, and continues after the block."""
        try:
            yield
        except WireError as error:
            self.unread.append(Skipped(name, *describe_error(error), size))
        except OSError as error:
            self.unread.append(Skipped(name, *describe_error(error)))


def _read_inode(path: str) -> tuple[int, int]:
    status = os.stat(path)
    return status.st_dev, status.st_ino
