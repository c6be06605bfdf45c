"""Reads the entries of producer snapshots, transaction indexes and fetched lists of aborts as rows."""

import json
from collections.abc import Iterator, Sequence
from itertools import batched

from pipeline.bronze.ingest.entry import EntryRows, Row, build_unreadable_row, list_details
from pipeline.bronze.ingest.tasks import Task
from pipeline.storage.files import describe_error, read_bounded
from pipeline.wire.altered import ALTERED, find_cause_in_sidecar
from pipeline.wire.errors import WireError
from pipeline.wire.sidecars import abort_lists, producer_snapshot, txn_index
from pipeline.wire.sidecars.producer_snapshot import SnapshotEntry
from pipeline.wire.sidecars.txn_index import AbortedTxn

FileEntries = Sequence[SnapshotEntry | AbortedTxn]
_ROWS_AT_ONCE = 50_000


def read_sidecar_rows(task: Task) -> Iterator[EntryRows]:
    """Yields the rows of a `.snapshot` or `.txnindex`, or one row that says why it cannot be read."""
    data = None
    try:
        data = _read_bytes(task)
        entries = _decode_entries(task, data)
    except (WireError, OSError) as error:
        cause = None if data is None else find_cause_in_sidecar(data)
        reason, detail = (ALTERED, cause) if cause else describe_error(error)
        row = build_unreadable_row(task.name, f"sidecar_{reason}", detail, is_tail=True)
        yield list_details(task, "unreadable", [row])
        return
    if entries:
        yield list_sidecar_entries(task, entries)


def read_abort_list_rows(task: Task) -> Iterator[EntryRows]:
    """Yields the rows of an `.aborts` file, or one row that says why it cannot be read."""
    try:
        lists = abort_lists.read(_read_bytes(task), task.noted_checksum)
    except (WireError, OSError) as error:
        reason, detail = describe_error(error)
        row = build_unreadable_row(task.name, f"sidecar_{reason}", detail, is_tail=True)
        yield list_details(task, "unreadable", [row])
        return
    rows = (
        row
        for response in lists
        if response.last_offset >= task.stored_offset
        for row in _describe_response(task, response)
    )
    for some in batched(rows, _ROWS_AT_ONCE, strict=False):
        yield list_details(task, "sidecar", list(some))


def _read_bytes(task: Task) -> bytes:
    data = read_bounded(task.path)
    return data[: task.size] if task.has_fixed_size else data


def _describe_response(task: Task, response: abort_lists.AbortList) -> Iterator[Row]:
    shared = {
        "file": task.name,
        "end_offset": task.base_offset,
        "last_offset": response.last_offset,
    }
    yield shared | {
        "entry_kind": "no_abort_list" if response.entries is None else "abort_list",
        "first_offset": response.first_offset,
        "broker_id": response.broker_id,
        "timestamp_ms": response.fetched_ms,
    }
    for producer_id, first_offset in response.entries or ():
        yield shared | {
            "entry_kind": "listed_abort",
            "producer_id": producer_id,
            "first_offset": first_offset,
            "offset": response.first_offset,
        }


def _decode_entries(task: Task, data: bytes) -> FileEntries:
    if task.kind == "txnindex":
        aborted, trailing_bytes = txn_index.read(data, task.stored_offset)
        if trailing_bytes and find_cause_in_sidecar(data) is not None:
            raise WireError("more bytes than entries")
        return aborted
    return producer_snapshot.read(data)


def list_sidecar_entries(task: Task, entries: FileEntries) -> EntryRows:
    """Returns the rows of one file, which has at least one entry.

    A fleet has millions of entries. They hold only integers, so a template writes their JSON several times faster than
    `json.dumps` does.
    """
    columns = dict(zip(entries[0]._fields, zip(*entries)))
    if isinstance(entries[0], SnapshotEntry):
        kind = "producer_snapshot"
        name = "current_txn_first_offset"
        columns[name] = tuple("null" if offset < 0 else offset for offset in columns[name])
    else:
        kind = "aborted_txn"
        columns.pop("version", None)
    head = json.dumps({"file": task.name, "entry_kind": kind, "end_offset": task.base_offset})[:-1]
    template = "".join(f', "{name}": %s' for name in columns) + "}"
    details = [head + template % values for values in zip(*columns.values())]
    nulls = [None] * len(details)
    rows = {"position": [0] * len(details), "base_offset": nulls, "max_timestamp_ms": nulls}
    return EntryRows(task, "sidecar", rows | {"detail": details})
