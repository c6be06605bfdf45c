"""Writes the nightly copies of a simulated cluster. A segment keeps its name and its bytes from night to night."""

from collections.abc import Collection, Mapping
from functools import lru_cache
from itertools import pairwise
from pathlib import Path
from typing import NamedTuple

from tests.property import model_output
from tests.property.broker_model import START_MS, Model
from tests.property.model_types import Entry, TopicPartition
from tests.support import log_layout

Rows = list[tuple[int, Entry]]
_encode = lru_cache(20_000)(model_output.encode)


class Log(NamedTuple):
    """One partition in one copy. The times are those of the model's clock.

    Attributes:
        rows: Each batch that was written until the log was copied, with its offset.
        deleted_ms: Retention has removed the closed segments that ended before this time.
        compacted_ms: The cleaner has compacted the closed segments that ended before this time.
        incarnation: How often the topic was deleted and created again.
    """

    rows: Rows
    brokers: list[int]
    deleted_ms: int = 0
    compacted_ms: int = 0
    incarnation: int = 0


def cut_log(model: Model, name: TopicPartition, moment_ms: int) -> Log:
    """Returns a partition as it was at one moment."""
    partition = model.partitions[name]
    place = partition.replicas[0], name
    copy = model_output.Copy({place: moment_ms}, is_clean=False)
    return Log(model_output.list_entries(model, copy, place), partition.replicas)


def write_copy(
    root: Path,
    logs: Mapping[TopicPartition, Log],
    *,
    segment_ms: int,
    is_clean: bool = False,
    without_brokers: Collection[int] = (),
) -> Path:
    """Writes log directories whose segments roll every `segment_ms`."""
    brokers = {broker for log in logs.values() for broker in log.brokers} - set(without_brokers)
    for broker in sorted(brokers):
        log_dir = log_layout.LogDir(root, broker)
        for name, log in logs.items():
            if broker in log.brokers:
                _write_log(log_dir, name, log, segment_ms)
        log_dir.finish(clean=is_clean)
    return root


def _write_log(log_dir: log_layout.LogDir, name: TopicPartition, log: Log, segment_ms: int) -> None:
    metadata = log_layout.partition_metadata(name[0], log.incarnation)
    (log_dir.partition(*name) / "partition.metadata").write_bytes(metadata)
    if not (rows := log.rows):
        log_dir.segment(*name, [])
        return
    periods = [(entry.true_ms - START_MS) // segment_ms for _, entry in rows]
    starts = [0, *(row for row in range(1, len(rows)) if periods[row] > periods[row - 1])]

    def find_roll(until_ms: int, limit: int) -> int:
        return max(
            row
            for row in starts
            if row <= limit and (not row or rows[row - 1][1].true_ms < until_ms)
        )

    first = find_roll(log.deleted_ms, len(rows))
    dirty = find_roll(log.compacted_ms, model_output.count_stable(rows) if log.compacted_ms else 0)
    kept = dict([*model_output.compact(rows[:dirty]), *rows[dirty:]])
    if first:
        log_dir.log_starts[name] = rows[first][0]
    if dirty:
        log_dir.cleaner_offsets[name] = rows[dirty][0]
    aborted = model_output.producer_state(rows)[1]
    # The cleaner merges the segments that it has compacted.
    rolls = [row for row in starts if row == first or row >= max(first, dirty)]
    for start, end in pairwise([*rolls, len(rows)]):
        base, last = rows[start][0], rows[end - 1][0]
        batches = [_encode(offset, kept[offset]) for offset, _ in rows[start:end] if offset in kept]
        log_dir.segment(*name, batches, base_offset=base)
        if start and end == len(rows):
            entries = model_output.producer_state(rows[:start])[0]
            log_dir.sidecar(*name, base, "snapshot", log_layout.snapshot(entries))
        if own := [entry for entry in aborted if base <= entry[2] <= last]:
            log_dir.sidecar(*name, base, "txnindex", log_layout.txn_index(own))
