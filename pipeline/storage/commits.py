"""The log of a Delta table, read and written by `deltalake` without a JVM.

Tasks write the Parquet files (`parquet`), and one commit replaces the files of a run with them. Readers see the table's
newest version, whoever made it: users may run `OPTIMIZE`, `DELETE` and `VACUUM`.
"""

import json
import os
import re
import tempfile
import threading
import time
import uuid
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from itertools import repeat
from pathlib import Path
from typing import NamedTuple
from urllib.parse import unquote

import pyarrow as pa
import pyarrow.parquet as pq
from deltalake import (
    CommitProperties,
    DeltaTable,
    Field,
    PostCommitHookProperties,
    Schema,
    write_deltalake,
)
from deltalake.exceptions import CommitFailedError, DeltaError
from deltalake.schema import PrimitiveType
from deltalake.transaction import AddAction, create_table_with_add_actions

from pipeline.earlier_releases.layouts import INDEXED_COLUMNS, lacks_statistics
from pipeline.model.address import parse_address
from pipeline.model.attempts import retry
from pipeline.model.errors import OutputConflict, StorageError
from pipeline.model.text import sanitise
from pipeline.storage import cache, clients, delta_environment, ownership, retention, store, threads
from pipeline.storage.arrow import build_arrow_schema
from pipeline.storage.failures import describe_failure, postpone_damage
from pipeline.storage.ownership import RUN_FOLDER, TableIdentity
from pipeline.storage.parquet import KIND, RUN, File, with_run
from schemas.table import Table

LOG = "_delta_log"
NO_RETRY = CommitProperties(max_commit_retries=0)
_ALL_STATISTICS = {INDEXED_COLUMNS: "-1"}
_PROPERTIES = {**_ALL_STATISTICS, "delta.checkpointInterval": "10"}
_NO_CLEANUP = PostCommitHookProperties(create_checkpoint=False, cleanup_expired_logs=False)
_LISTED = ("path", "partition", "num_records", "size_bytes")
_MAX_OPEN_FILES = 2_000
"""A table with more files is not kept open, because `deltalake` holds the statistics of each."""
_REPEAT_FOR_S = 8
_PAUSE_S = 1
_DATA_FILE = re.compile(rf"{RUN_FOLDER}/part-[^/]+\.parquet")
"""Matches the files that tasks write, and those that `OPTIMIZE` and `DELETE` make of them."""
_MISREAD_IN_PATHS = re.compile(r"%[0-9A-Fa-f]{2}|[\\\x00-\x1f\x7f]")

COMMIT_HOOK: Callable[[str], None] | None = None
"""Called with `before <table>` before a table's files are written and with `after <table>` after they were committed;
tests inject failures here."""


class DataFile(NamedTuple):
    """A Parquet file of a table's newest version.

    Attributes:
        address: Where it is.
        partition: The values of `run_id` and, in a table with parts, of `kind`.
        live_rows: For each row, whether it still counts; None if the file has no deletion vector.
        row_count: Its rows according to the log, or to its footer if the log has no statistics.
        replica_bounds: Its lowest and its highest `replica_id`; None where the log does not say.
        size_bytes: Its size according to the log.
        command_id: Names the block of `remember_listings` that listed it, or else the listing. Kept bytes count only
            for the same id, so a later command in the same processes notices that a file was removed or damaged.
    """

    address: str
    partition: dict[str, str]
    live_rows: pa.BooleanArray | None
    row_count: int
    replica_bounds: tuple[int | None, ...] = (None, None)
    size_bytes: int = 0
    command_id: str = ""

    @property
    def live_count(self) -> int:
        return self.row_count - (0 if self.live_rows is None else int(self.live_rows.false_count))


@dataclass
class _KnownTable:
    """What a command has learnt of a table. None stands for what it has not asked yet."""

    lock: threading.RLock
    exists: bool | None = None
    files: list[DataFile] | None = None
    delta: DeltaTable | None = None
    identity: TableIdentity | None = None

    def forget(self) -> None:
        self.exists = self.files = self.delta = self.identity = None


_lock = threading.RLock()
"""Local tables share this lock. Each remote table has its own, so that their requests overlap."""
_command_id: str | None = None
_known: dict[str, _KnownTable] = {}


@contextmanager
def remember_listings() -> Iterator[None]:
    """Inside the block a table's log is read once, and again only for a commit of this process."""
    global _command_id
    if _command_id is not None:  # An outer block already does that.
        yield
        return
    _command_id = uuid.uuid4().hex
    try:
        yield
    finally:
        _command_id = None
        _known.clear()
        cache.clear()


@contextmanager
def _hold_table(folder: str) -> Iterator[_KnownTable]:
    known = _KnownTable(threading.RLock() if store.is_remote(folder) else _lock)
    if _command_id is not None:
        known = _known.setdefault(folder, known)
    with known.lock:
        try:
            yield known
        except BaseException:
            known.forget()  # A commit that failed may have arrived.
            raise


def remember_content(
    files: Sequence[DataFile], read: Callable[[Sequence[DataFile]], Iterable[pa.Table]]
) -> Iterable[pa.Table]:
    """Inside `remember_listings`, `cache` keeps the rows of these files. Every caller must ask for the same columns."""
    if _command_id is None or not files:
        return read(files)
    return cache.read_once(
        (_command_id, *(file.address for file in files)),
        lambda: list(read(files)),
        lambda pieces: sum(piece.get_total_buffer_size() for piece in pieces),
    )


def has_commit(folder: str) -> bool:
    """Asks the store whether a table was ever committed. A killed first write leaves a log folder without a commit."""
    entries = store.list_folder(store.join(folder, LOG))
    return any(entry.name.endswith((".json", ".parquet")) for entry in entries)


def is_table(folder: str) -> bool:
    """Like `has_commit`, but `remember_listings` keeps the answer."""
    with _hold_table(folder) as known:
        if known.exists is None:
            known.exists = has_commit(folder)
        return known.exists


def repeat_after_break[Result](change: Callable[[], Result]) -> Result:
    """Repeats a change for some seconds while the store fails. It must do no harm if it has already taken effect.

    `deltalake` repeats other requests itself, but not a commit whose connection was reset.
    """
    return retry(
        change,
        may_pass=lambda error: isinstance(error, StorageError) and error.is_transient,
        pauses_s=repeat(_PAUSE_S, clients.ATTEMPTS - 1),
        limit_s=_REPEAT_FOR_S,
    )


@contextmanager
def _open_newest(folder: str, known: _KnownTable, *, will_commit: bool) -> Iterator[DeltaTable]:
    """Like `open_table`, but of a table that is still open it reads only the new commits."""
    if known.delta is not None:
        with reach_table(folder):
            known.delta.update_incremental()
            yield known.delta
        return
    with open_table(folder, will_commit=will_commit) as delta:
        if store.is_remote(folder) and len(delta.file_uris()) <= _MAX_OPEN_FILES:
            known.delta = delta
        yield delta


@contextmanager
def open_table(folder: str, *, will_commit: bool = False) -> Iterator[DeltaTable]:
    """Opens the newest version of a table; what fails in the block is raised as `StorageError`."""
    with reach_table(folder) as address:
        yield DeltaTable(address, storage_options=_choose_options(folder, will_commit))


def create_empty(folder: str, properties: dict[str, str]) -> None:
    """Makes a table of which only the log is used. Raises `StorageError` if it exists."""
    with reach_table(folder) as address:
        create_table_with_add_actions(
            address,
            Schema([Field("unused", PrimitiveType("string"))]),
            [],
            configuration=properties,
            storage_options=_choose_options(folder, will_commit=True),
            commit_properties=NO_RETRY,
        )


def refuses_second_commit(folder: str) -> bool:
    """Lets two writers create a table in an empty folder, and returns whether the first commit survives.

    `deltalake` sends no commit that it knows to be late. So the first writer commits while the second reads its rows.
    """
    create_empty(folder, {})
    first_version = store.join(folder, LOG, f"{0:020}.json")
    first_commit = store.read_bytes(first_version)
    store.remove(first_version)

    def commit_first() -> Iterator[pa.RecordBatch]:
        # This runs in a thread of `deltalake`, where a call of that library could wait forever.
        system, path = store.locate(first_version)
        with system.open_output_stream(path) as stream:
            stream.write(first_commit)
        yield from ()

    rows = pa.RecordBatchReader.from_batches(pa.schema({"unused": pa.string()}), commit_first())
    with reach_table(folder) as address, suppress(CommitFailedError):
        write_deltalake(
            address,
            rows,
            storage_options=_choose_options(folder, will_commit=True),
            commit_properties=NO_RETRY,
        )
    return store.read_bytes(first_version) == first_commit


def _choose_options(folder: str, will_commit: bool) -> dict[str, str]:
    if will_commit and not store.is_remote(folder):
        return delta_environment.choose_commit_options(folder)
    return clients.make_delta_options(parse_address(folder))


@contextmanager
def reach_table(folder: str) -> Iterator[str]:
    """Yields the address under which `deltalake` finds a table, and explains the library's errors.

    The library misreads local paths such as `feature%2Fx`, which CI systems make of branch names. It gets a temporary
    folder of links in their place.
    """
    try:
        if store.is_remote(folder):
            with delta_environment.hide_unrelated_variables():
                yield clients.format_for_delta(parse_address(folder))
        elif not _MISREAD_IN_PATHS.search(path := os.path.realpath(folder)):
            yield path
        else:
            os.makedirs(os.path.join(path, LOG), exist_ok=True)
            with tempfile.TemporaryDirectory(prefix="audit-table-") as links:
                for entry in Path(path).iterdir():
                    Path(links, entry.name).symlink_to(entry)
                yield links
    except (DeltaError, OSError) as error:
        raise describe_failure(folder, error) from None


def list_files(folder: str) -> list[DataFile] | None:
    """Lists the files of a table's newest version; None if there is no table.

    Raises:
        StorageError: The log cannot be read.
        OutputConflict: The table's layout was changed.
    """
    with _hold_table(folder) as known:
        if known.files is not None or known.exists is False:
            return known.files
        # A remote table is opened without asking first, which saves a request.
        if store.is_remote(folder) or is_table(folder):
            try:
                with _open_newest(folder, known, will_commit=False) as delta:
                    known.identity = _identify(delta)
                    known.files = _read_files(delta, folder)
                known.exists = True
            except StorageError as error:
                if error.is_transient or is_table(folder):
                    raise
        return known.files


def check_owner(folder: str) -> None:
    """Raises `ForeignData` unless a folder holds one of the audit's tables, or is free for one."""
    with _hold_table(folder) as known:
        if known.identity is None and is_table(folder):
            with _open_newest(folder, known, will_commit=False) as delta:
                known.identity = _identify(delta)
        if known.identity is None:
            ownership.check_unused(folder)
        else:
            ownership.check_table(folder, known.identity)


def _identify(delta: DeltaTable) -> TableIdentity:
    columns = frozenset(field.name for field in delta.schema().fields)
    return TableIdentity(delta.metadata().name, columns)


@contextmanager
def _open_own(folder: str, known: _KnownTable) -> Iterator[DeltaTable]:
    """Opens a table in order to change it. Raises `ForeignData` if the audit did not write it."""
    with _open_newest(folder, known, will_commit=True) as delta:
        ownership.check_table(folder, _identify(delta))
        yield delta


def read_logs_ahead(folders: Sequence[str]) -> None:
    """Inside `remember_listings`, lists remote tables side by side, for a caller that is going to need them."""
    unread = [folder for folder in folders if store.is_remote(folder) and folder not in _known]
    if _command_id is None or not unread:
        return
    present = store.list_addresses({store.parent(folder) for folder in unread})

    def read_log(folder: str) -> None:
        if folder not in present:
            _known.setdefault(folder, _KnownTable(threading.RLock(), exists=False))
        with postpone_damage():
            list_files(folder)

    threads.map_requests(read_log, unread, unread[0])


def _read_files(delta: DeltaTable, folder: str) -> list[DataFile]:
    _check_layout(delta, folder)
    live_rows = {}
    if _has_deletion_vectors(delta):
        vectors = pa.table(delta.deletion_vectors())
        for uri, mask in zip(vectors["filepath"], vectors["selection_vector"], strict=True):
            live_rows[os.path.basename(uri.as_py())] = mask.values
    actions = pa.table(delta.get_add_actions())
    command_id = _command_id or uuid.uuid4().hex
    files = [
        DataFile(
            store.join(folder, unquote(action["path"])),
            action["partition"],
            live_rows.get(os.path.basename(action["path"])),
            action.get("num_records") or 0,
            tuple(bounds),
            size_bytes=action["size_bytes"],
            command_id=command_id,
        )
        for action, *bounds in zip(
            actions.select([name for name in _LISTED if name in actions.column_names]).to_pylist(),
            _list_replica_bounds(actions, "min"),
            _list_replica_bounds(actions, "max"),
        )
    ]
    # Statistics are optional in Delta, so a user's `OPTIMIZE` may leave them out.
    uncounted = [file.address for file in files if not file.row_count]
    counts = dict(zip(uncounted, threads.map_requests(_count_rows, uncounted, folder), strict=True))
    return [file._replace(row_count=counts.get(file.address, file.row_count)) for file in files]


def _count_rows(address: str) -> int:
    """A lost or damaged file has no rows. Whoever reads it then reports the cause."""
    try:
        with store.reach(address) as (system, path), system.open_input_file(path) as file:
            return int(pq.read_metadata(file).num_rows)
    except FileNotFoundError, pa.ArrowInvalid:
        return 0


def _list_replica_bounds(actions: pa.Table, side: str) -> list[int | None]:
    name = f"{side}.replica_id"
    columns = actions.flatten()
    return (
        list(columns[name].to_pylist()) if name in columns.column_names else [None] * len(actions)
    )


def _has_deletion_vectors(delta: DeltaTable) -> bool:
    return "deletionVectors" in (delta.protocol().reader_features or ())


def _check_layout(delta: DeltaTable, folder: str) -> None:
    """Refuses a table whose files would be misread: columns are found by name, and runs by partition."""
    metadata = delta.metadata()
    if metadata.configuration.get("delta.columnMapping.mode", "none") != "none":
        raise OutputConflict(
            f"the table {folder} uses column mapping, which the audit cannot write. Turn it off, or use "
            "another --output"
        )
    if metadata.partition_columns not in ([RUN], [RUN, KIND]):
        raise OutputConflict(
            f"the table {folder} is not partitioned by {RUN}, so the audit cannot write to it. Use another "
            "--output"
        )


def commit(table: Table, folder: str, run_id: str, files: Sequence[File]) -> None:
    """Replaces the files of a run in one commit, which also makes the table or adds the columns that it lacks.

    Args:
        table: The declaration.
        folder: The table's folder.
        run_id: The run that the files belong to.
        files: The new files.

    Raises:
        StorageError: The commit failed.
        OutputConflict: A column of the table has another type than the declaration.
    """
    repeat_after_break(lambda: _try_commit(table, folder, run_id, files))


def _try_commit(table: Table, folder: str, run_id: str, files: Sequence[File]) -> None:
    schema = _declare_schema(with_run(table.add_code_names()))
    partition_by = [RUN, KIND] if table.parts else [RUN]
    actions = [
        AddAction(
            path=file.path,
            size=file.size_bytes,
            partition_values=dict(zip(partition_by, (run_id, file.kind), strict=False)),
            modification_time=int(time.time() * 1000),
            data_change=True,
            stats=file.statistics,
        )
        for file in files
    ]
    added = [_describe_added(folder, action) for action in actions]
    mark = ownership.make_mark(folder)
    with _hold_table(folder) as known:
        store.check_guards()
        earlier: list[DataFile] = []
        if known.exists is not False and has_commit(folder):
            with _open_own(folder, known) as delta:
                earlier = _read_files(delta, folder)
                grown = _grow_schema(delta.schema(), schema, folder)
                _upgrade_table(delta, mark, table.history_note)
                has_arrived = added and added[0].address in (file.address for file in earlier)
                if not has_arrived:
                    _overwrite(delta, grown, [run_id], actions)
        else:
            known.forget()
            with reach_table(folder) as address:
                create_table_with_add_actions(
                    address,
                    schema,
                    actions,
                    partition_by=partition_by,
                    name=mark,
                    description=f"{table.doc} {table.history_note}".strip(),
                    configuration=_PROPERTIES,
                    storage_options=_choose_options(folder, will_commit=True),
                )
        known.exists = True
        known.files = added + [file for file in earlier if file.partition[RUN] != run_id]
        call_hook("after", table)


def _upgrade_table(delta: DeltaTable, mark: str, note: str) -> None:
    """Gives a table of an earlier release its mark, a note in its description, and the statistics that it lacks."""
    if delta.metadata().name is None:
        delta.alter.set_table_name(mark, post_commithook_properties=_secure_retention(delta))
    if note not in (description := delta.metadata().description or ""):
        cleanup = _secure_retention(delta)
        delta.alter.set_table_description(
            f"{description} {note}".strip(), post_commithook_properties=cleanup
        )
    if lacks_statistics(delta.metadata().configuration):
        cleanup = _secure_retention(delta)
        delta.alter.set_table_properties(_ALL_STATISTICS, post_commithook_properties=cleanup)


def _describe_added(folder: str, action: AddAction) -> DataFile:
    """Returns what the log will say of a file, so that it need not be read again after the commit."""
    statistics = json.loads(action.stats)
    return DataFile(
        address=store.join(folder, action.path),
        partition={name: str(value) for name, value in action.partition_values.items()},
        live_rows=None,
        row_count=statistics["numRecords"],
        replica_bounds=tuple(
            statistics.get(side, {}).get("replica_id") for side in ("minValues", "maxValues")
        ),
        size_bytes=action.size,
        command_id=_command_id or "",
    )


def _declare_schema(table: Table) -> Schema:
    fields = zip(Schema.from_arrow(build_arrow_schema(table)).fields, table.columns, strict=True)
    return Schema(
        [
            Field(field.name, field.type, metadata={"comment": column.doc})
            for field, column in fields
        ]
    )


def remove_runs(folder: str, runs: Collection[str]) -> None:
    """Removes the rows of some runs in one commit, if the table has any."""
    repeat_after_break(lambda: _try_removal(folder, runs))


def _try_removal(folder: str, runs: Collection[str]) -> None:
    with _hold_table(folder) as known:
        if any(file.partition[RUN] in runs for file in list_files(folder) or ()):
            store.check_guards()
            known.files = None
            with _open_own(folder, known) as delta:
                _overwrite(delta, delta.schema(), sorted(runs), [])


def _secure_retention(delta: DeltaTable) -> PostCommitHookProperties | None:
    """Makes `deltalake` understand the table's retention, and returns what may follow the next commit.

    If a duration is not known, a commit must neither write a checkpoint nor remove old versions.
    """
    properties = delta.metadata().configuration
    if retention.list_unreadable(properties):
        return _NO_CLEANUP
    if changes := retention.list_respelt(properties):
        delta.alter.set_table_properties(changes, post_commithook_properties=_NO_CLEANUP)
    return None


def _overwrite(
    delta: DeltaTable, schema: Schema, runs: Sequence[str], actions: list[AddAction]
) -> None:
    partition_by = delta.metadata().partition_columns
    cleanup = _secure_retention(delta)
    try:
        delta.create_write_transaction(
            [*actions],
            "overwrite",
            schema,
            partition_by,
            [(RUN, "in", list(runs))],
            post_commithook_properties=cleanup,
        )
    except CommitFailedError:
        # A commit whose answer was lost is sent again and conflicts with itself.
        delta.update_incremental()
        present = pa.table(delta.get_add_actions()).to_pylist()
        paths = {file["path"] for file in present if file["partition"][RUN] in runs}
        if paths != {action.path for action in actions}:
            raise


def _grow_schema(stored: Schema, declared: Schema, folder: str) -> Schema:
    """Appends the declared columns and comments that a table lacks. No column is ever removed."""
    types = {field.name: field.type for field in stored.fields}
    for field in declared.fields:
        if types.get(field.name, field.type).to_json() != field.type.to_json():
            raise OutputConflict(
                f"the column {field.name} of the table {folder} has another type than this version of the audit "
                "writes. Use another --output"
            )
    commented = {field.name: field for field in declared.fields}
    kept = [
        field if field.metadata or not field.nullable else commented.get(field.name, field)
        for field in stored.fields
    ]
    return Schema([*kept, *(new for new in declared.fields if new.name not in types)])


def vacuum(folder: str) -> str | None:
    """Removes the files that no version within the table's retention (seven days by default) needs.

    If the retention cannot be read, it removes nothing and returns a warning.
    """
    return repeat_after_break(lambda: _try_vacuum(folder))


def _try_vacuum(folder: str) -> str | None:
    store.check_guards()
    with _hold_table(folder) as known, _open_own(folder, known) as delta:
        if unreadable := retention.list_unreadable(delta.metadata().configuration):
            values = " and ".join(f"{name} = {text!r}" for name, text in unreadable.items())
            return sanitise(
                f"no old file of the table {folder} was deleted, because the audit cannot read its "
                f"property {values}. Set a value such as 'interval 90 days'."
            )
        _secure_retention(delta)
        if unused := delta.vacuum(dry_run=True, full=True):
            # A full vacuum also removes what killed tasks left. But it takes any other file too, even behind a link,
            # and it is not trusted with files of deletion vectors.
            are_own = all(store.is_own_file(folder, name, _DATA_FILE) for name in unused)
            delta.vacuum(dry_run=False, full=are_own and not _has_deletion_vectors(delta))
    if not store.is_remote(folder):
        for path, _, _ in os.walk(folder, topdown=False):
            if re.fullmatch(RUN_FOLDER, os.path.relpath(path, folder)) and not os.listdir(path):
                os.rmdir(path)
    return None


def call_hook(moment: str, table: Table) -> None:
    """Calls `COMMIT_HOOK`, never while a commit to a local table is under way."""
    if COMMIT_HOOK is not None:
        with _lock:
            COMMIT_HOOK(f"{moment} {table.layer}.{table.name}")
