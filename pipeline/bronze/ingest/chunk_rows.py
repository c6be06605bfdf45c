"""Decides which bronze rows a chunk of batches becomes, whether it is from a log, a dump text or an export.

A data partition gives one row for each batch header. The coordinators' topics give one for each record
(`record_rows.py`). `pipeline/run/stages/ingest.py` stores the rows, and the replays in `pipeline/silver` read them.
"""

from typing import Any

import pyarrow as pa

from pipeline.bronze.ingest import record_rows
from pipeline.bronze.ingest.entry import Entries, build_entry_batch, list_details, list_headers
from pipeline.bronze.ingest.formats import Formats
from pipeline.bronze.ingest.tasks import Task
from pipeline.storage.arrow_arrays import to_batch
from pipeline.wire.arrays import BatchArrays, Chunk
from pipeline.wire.batch import Damage
from pipeline.wire.internal_topics.keyed import Decoded
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC


def build_chunk_rows(
    task: Task,
    chunk: Chunk,
    formats: Formats,
    records: Decoded[Any] | None = None,
    *,
    headers_only: bool = False,
) -> tuple[list[Entries], list[Damage]]:
    """Returns the rows of a chunk, and the batches whose records could not be decoded.

    Args:
        formats: Takes note of the formats of the records.
        records: The decoded records of a text or an export. By default they are decoded from the chunk's bytes.
        headers_only: Every batch becomes a row, and no record is decoded. Otherwise the batches of the coordinators'
            topics become rows only if the history of a producer needs them.
    """
    headers = chunk.arrays
    if headers_only or task.topic not in (TXN_TOPIC, OFFSETS_TOPIC):
        return [list_headers(task, headers)], []
    damages: list[Damage] = []
    rows: list[Entries]
    if task.topic == TXN_TOPIC:
        if records is None:
            states, damages = record_rows.read_txn_rows(chunk)
        else:
            states = [record_rows.build_txn_rows(chunk, records)] if records else []
        rows = [build_entry_batch(task, "txn_state", formats.note_values(part)) for part in states]
        is_needed = headers.is_control
    else:
        commits: list[record_rows.Columns] = []
        if records is None:
            commits, records, damages = record_rows.read_commit_rows(chunk)
        if other_commits := record_rows.build_commit_rows(chunk, records):
            commits.append(other_commits)
        rows = [
            build_entry_batch(task, "offset_commit", formats.note_values(part)) for part in commits
        ]
        if other_commits and len(rows) > 1:
            rows = [to_batch(pa.Table.from_batches(rows).sort_by("position"))]
        if groups := record_rows.build_group_rows(chunk, records):
            rows.append(list_details(task, "group_metadata", formats.note_groups(groups)))
        is_needed = headers.is_control | (headers.producer_id >= 0)
    if is_needed.any():
        needed = BatchArrays._make(column[is_needed] for column in headers)
        rows.append(list_headers(task, needed))
    return rows, damages
