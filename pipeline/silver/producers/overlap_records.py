"""Reads the records of the batches that `epoch_overlaps.py` has chosen, and has them compared.

One task compares the overlaps of one log, so no hash leaves it. The rule is in `replay/producer/resends.py`.

Tests: `tests/detect/test_new_epochs.py`.
"""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing
from dataclasses import replace
from itertools import dropwhile, groupby
from operator import attrgetter
from typing import Any, NamedTuple

import numpy as np

from pipeline.bronze.ingest.shares import count_cores
from pipeline.bronze.ingest.tasks import Task, list_tasks
from pipeline.bronze.inputs.fetch_rate import count_payload_tasks, count_readers
from pipeline.bronze.inputs.text_stream import read_section
from pipeline.model.errors import AuditError
from pipeline.model.grouping import group_rows
from pipeline.replay.producer.resends import Resend, find_resend
from pipeline.silver.producers.epoch_overlaps import BatchHeader, Overlap, recall_harmless
from pipeline.silver.record_reader import make_hash_key, read_chunks
from pipeline.silver.run import ActiveRun
from pipeline.storage.places import PlaceKind, TextPlace, get_kind
from pipeline.storage.workers import Engine
from pipeline.wire.arrays import Chunk
from pipeline.wire.content import RecordHash, hash_records
from pipeline.wire.dump_text.contents import hash_printed_batches
from pipeline.wire.dump_text.window import TextWindow
from pipeline.wire.errors import WireError
from schemas import silver
from schemas.silver import OverlapResult

_MIN_RECORDS_WITHOUT_SIGN = 3
"""If timestamps often recur, as whole seconds do, one or two equal records can be chance."""

Row = tuple[Any, ...]
"""A row of `silver.epoch_overlap`."""
_Hashes = dict[tuple[int, int], list[RecordHash]]
"""The records of some batches, by first offset and checksum. The checksum shows that a batch has not changed."""


class _Log(NamedTuple):
    """The overlaps of one log, and its segments in the order of their offsets."""

    overlaps: list[Overlap]
    segments: list[Task]


def compare_overlaps(run: ActiveRun, overlaps: list[Overlap], engine: Engine) -> list[Row]:
    """Returns a row for each overlap. It starts tasks only for those that are to be compared, and can be."""
    harmless = {(row.replica_id, row.offset) for row in recall_harmless(run, overlaps)}
    segments = _list_segments(run, {row.replica_id for row in overlaps if row.near})
    rows = []
    readable = []
    for overlap in overlaps:
        if (overlap.replica_id, overlap.offset) in harmless:
            rows.append(_build_row(overlap, OverlapResult.NOT_REPEATED))
        elif overlap.near and overlap.replica_id in segments:
            readable.append(overlap)
        else:
            rows.append(_build_row(overlap, OverlapResult.NOT_COMPARED))
    by_replica = group_rows(readable, attrgetter("replica_id"))
    if logs := [_Log(of_log, segments[key]) for key, of_log in by_replica.items()]:
        for compared in engine.map(_compare_logs, _divide_logs(run, logs)):
            rows += compared
    return rows


def _list_segments(run: ActiveRun, replica_ids: set[int]) -> Mapping[int, list[Task]]:
    """Returns the segments that may hold records. A later step of a run does not know all paths."""
    plan = run.plan
    with_payloads = {replica.replica_id for replica in plan.replicas if replica.has_payloads}
    files = tuple(
        file
        for file in plan.files
        if file.replica_id in replica_ids
        and file.path
        and (file.replica_id in with_payloads or get_kind(file.path) is PlaceKind.TEXT)
    )
    whole = {file.segment_id for file in files}
    tasks = [
        task._replace(fetch_payloads=plan.payload_readers.get(task.path))
        for task in list_tasks(replace(plan, files=files), ("log",), whole=whole)
    ]
    return group_rows(sorted(tasks, key=attrgetter("base_offset")), attrgetter("replica_id"))


def _divide_logs(run: ActiveRun, logs: list[_Log]) -> list[list[_Log]]:
    """Gives each task some logs. Together, the tasks keep to the rate limit of a running cluster."""
    task_count = count_cores(run.spark)
    if run.plan.payload_readers and (rate := run.config.cluster.max_bytes_per_second):
        task_count = count_payload_tasks(rate, task_count)
    task_count = min(task_count, len(logs))
    reader_count = count_readers(task_count)
    logs = [
        log._replace(segments=[task._replace(reader_count=reader_count) for task in log.segments])
        for log in logs
    ]
    return [logs[number::task_count] for number in range(task_count)]


def _compare_logs(logs: list[_Log]) -> list[Row]:
    rows = []
    for overlaps, segments in logs:
        offsets = {batch.base_offset for row in overlaps for batch in _select_batches(row)}
        try:
            hashes = _hash_batches(segments, offsets)
        except OSError, WireError, AuditError:
            # The sign then has a finding, which says that the records could not be read.
            rows += [_build_row(overlap, OverlapResult.UNREADABLE) for overlap in overlaps]
        else:
            rows += [_compare(overlap, hashes) for overlap in overlaps]
    return rows


def _select_batches(overlap: Overlap) -> list[BatchHeader]:
    """Returns the batches from the first to the last one whose timestamps reach into the other epoch."""
    earlier = (
        batch
        for batch in overlap.near
        if batch.base_offset < overlap.offset and batch.producer_epoch < overlap.producer_epoch
    )
    reaching = dropwhile(lambda batch: batch.max_ms < overlap.first_ms, earlier)
    backwards = reversed(_select_new_epoch(overlap))
    new = dropwhile(lambda batch: batch.first_ms > overlap.previous_ms, backwards)
    return sorted([*reaching, *new])


def _select_new_epoch(overlap: Overlap) -> list[BatchHeader]:
    return [
        batch
        for batch in overlap.near
        if batch.base_offset >= overlap.offset and batch.producer_epoch == overlap.producer_epoch
    ]


def _hash_batches(segments: Sequence[Task], offsets: set[int]) -> _Hashes:
    """Reads only the segments that hold some batches, and each only as far as it has to."""
    key = make_hash_key()
    hashes: _Hashes = {}
    for task in reversed(segments):
        if in_segment := {offset for offset in offsets if offset >= task.base_offset}:
            is_text = get_kind(task.path) is PlaceKind.TEXT
            found = (_hash_text if is_text else _hash_segment)(task, in_segment, key)
            hashes |= found
            offsets = offsets - in_segment
    return hashes


def _hash_text(task: Task, offsets: set[int], key: bytes) -> _Hashes:
    with closing(read_section(TextPlace.decode(task.path), 0)) as blocks:
        printed = hash_printed_batches(TextWindow(blocks), offsets, key)
        return {(batch.base_offset, batch.crc): records for batch, records in printed}


def _hash_segment(task: Task, offsets: set[int], key: bytes) -> _Hashes:
    hashes = {}
    for chunk in _read_chunks_with(task, sorted(offsets)):
        headers = chunk.arrays
        for index in np.flatnonzero(np.isin(headers.base_offset, list(offsets))).tolist():
            place = int(headers.base_offset[index]), int(headers.crc[index])
            hashes[place] = list(hash_records(chunk.batch_bytes(index), key))
    return hashes


def _read_chunks_with(task: Task, offsets: list[int]) -> Iterator[Chunk]:
    """A file is read once from its start. A broker is asked for each offset that its last response did not reach."""
    while offsets:
        for chunk in read_chunks(task, offsets[0]):
            yield chunk
            last_offset = int(chunk.arrays.base_offset.max(initial=-1))
            has_advanced = last_offset >= offsets[0]
            offsets = [offset for offset in offsets if offset > last_offset]
            if not offsets or (task.fetch_payloads and has_advanced):
                break
        else:
            return


def _compare(overlap: Overlap, hashes: _Hashes) -> Row:
    batches = _select_batches(overlap)
    if any((batch.base_offset, batch.crc) not in hashes for batch in batches):
        return _build_row(overlap, OverlapResult.UNREADABLE)
    *earlier_epochs, new_epoch = (
        [record for batch in of_epoch for record in hashes[batch.base_offset, batch.crc]]
        for _, of_epoch in groupby(batches, attrgetter("producer_epoch"))
    )
    resend = find_resend(
        earlier_epochs,
        new_epoch,
        is_whole_epoch=batches[-1] == _select_new_epoch(overlap)[-1],
        min_records=1 if overlap.is_sign else _MIN_RECORDS_WITHOUT_SIGN,
    )
    if resend is None:
        return _build_row(overlap, OverlapResult.NOT_REPEATED)
    result = OverlapResult.REPEATED if resend.is_exact else OverlapResult.ALIKE
    return _build_row(overlap, result, resend)


def _build_row(overlap: Overlap, result: OverlapResult, resend: Resend | None = None) -> Row:
    values = overlap._asdict() | {
        "last_offset": _select_batches(overlap)[-1].last_offset if overlap.near else None,
        "result": result.value,
        "original_offset": resend.original_offset if resend else None,
        "repeated": _join_offsets(resend.offsets) if resend else [],
    }
    return tuple(values[name] for name in silver.EPOCH_OVERLAP.names)


def _join_offsets(offsets: list[int]) -> list[dict[str, int]]:
    """Returns rising offsets as ranges. The batches of other producers may lie between them."""
    ranges: list[dict[str, int]] = []
    for offset in offsets:
        if ranges and ranges[-1]["last_offset"] + 1 == offset:
            ranges[-1]["last_offset"] = offset
        else:
            ranges.append({"first_offset": offset, "last_offset": offset})
    return ranges
