"""Writes a copy of the model's cluster as log directories.

A copy has a moment for each broker and partition: one for all after a clean stop or a crash, as
many as there are files when it is taken while the brokers run.
"""

import random
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import pairwise
from pathlib import Path

from pipeline.wire.batch import increment_sequence
from tests.property.broker_model import Model
from tests.property.model_types import Entry, TopicPartition
from tests.support import builders, log_layout

Place = tuple[int, TopicPartition]


@dataclass(frozen=True)
class Copy:
    """Moments (model time, ms) at which each broker's partitions were read.

    `is_clean` after an orderly stop of all brokers.
    """

    moments: dict[Place, int]
    is_clean: bool


def list_places(model: Model) -> list[Place]:
    """Return every replica in a stable order."""
    return sorted(
        (broker, name) for name, part in model.partitions.items() for broker in part.replicas
    )


def at_once(model: Model, when: int | None = None, *, is_clean: bool = True) -> Copy:
    """Return a copy of one instant, by default the present. If it is not clean, it is a crash image."""
    return Copy(dict.fromkeys(list_places(model), when or model.now), is_clean)


def while_running(
    model: Model, rng: random.Random, spread_ms: int = 60_000, until_ms: int | None = None
) -> Copy:
    """Return a copy whose files were read at random moments up to `spread_ms` apart. It begins by `until_ms`."""
    first = min((p.entries[0].true_ms for p in model.partitions.values() if p.entries), default=0)
    start = rng.randint(first, max(first, until_ms or model.now - 1))
    moments = {
        place: min(model.now, start + rng.randint(0, spread_ms)) for place in list_places(model)
    }
    return Copy(moments, is_clean=False)


def list_entries(model: Model, copy: Copy, place: Place) -> list[tuple[int, Entry]]:
    """Return (base offset, entry) of what a replica's copy holds."""
    part = model.partitions[place[1]]
    copied, offset, rows = [], part.base, part.entries
    if place[0] in part.tails:
        count, lost = part.tails[place[0]]
        rows = [*rows[:count], *lost]
    for entry in rows:
        if entry.true_ms > copy.moments[place]:
            break
        copied.append((offset, entry))
        offset += entry.count
    return copied


def encode(offset: int, entry: Entry) -> bytes:
    """Return the batch's bytes; the codec follows from the producer id."""
    if entry.kind == "marker":
        return builders.marker(
            offset, entry.outcome, producer_id=entry.producer_id, producer_epoch=entry.epoch,
            coordinator_epoch=entry.coordinator_epoch, timestamp_ms=entry.time_ms,
            partition_leader_epoch=entry.leader_epoch,
        )  # fmt: skip
    has_producer = entry.kind in ("data", "commit")
    records: list[builders.Rec]
    if entry.is_emptied:
        records = []
    elif entry.key is not None:
        records = [builders.Rec(entry.key, entry.value)]
    else:
        name = f"{entry.producer_id}/{entry.true_ms}/".encode()
        records = [builders.Rec(b"k%d" % at, name + b"%d" % at) for at in range(entry.count)]
    return builders.batch(
        offset, records, producer_id=entry.producer_id if has_producer else -1,
        producer_epoch=entry.epoch if has_producer else -1, base_sequence=entry.sequence,
        transactional=has_producer and entry.transactional, timestamp_ms=entry.time_ms,
        codec=entry.producer_id % 5 if entry.kind == "data" else builders.NONE,
        partition_leader_epoch=entry.leader_epoch,
        last_offset_delta=entry.count - 1 if entry.is_emptied else None,
    )  # fmt: skip


def producer_state(rows: list[tuple[int, Entry]]) -> tuple[list[tuple], list[tuple]]:
    """Returns the snapshot entries at the end of `rows`, and the `.txnindex` entries within them."""
    last_entries, last_data, coordinator_epochs, open_offsets, aborted = {}, {}, {}, {}, []
    for offset, entry in rows:
        producer_id, delta = entry.producer_id, entry.count - 1
        if producer_id < 0 or entry.kind == "txn":
            continue
        if last_entries.get(producer_id, entry).epoch != entry.epoch:
            last_data.pop(producer_id, None)
        last_entries[producer_id] = entry
        if entry.kind == "marker":
            coordinator_epochs[producer_id] = entry.coordinator_epoch
            first_offset = open_offsets.pop(producer_id, None)
            if first_offset is not None and entry.outcome == builders.ABORT:
                stable_offset = min(open_offsets.values(), default=offset + 1)
                aborted.append((producer_id, first_offset, offset, stable_offset))
            continue
        last_data[producer_id] = increment_sequence(entry.sequence, delta), offset + delta, delta
        if entry.transactional:
            open_offsets.setdefault(producer_id, offset)
    snapshot = [
        (
            producer_id,
            entry.epoch,
            *last_data.get(producer_id, (-1, -1, 0)),
            entry.time_ms,
            coordinator_epochs.get(producer_id, -1),
            open_offsets.get(producer_id, -1),
        )
        for producer_id, entry in last_entries.items()
    ]
    return snapshot, aborted


def write(model: Model, copy: Copy, root: Path, *, rng: random.Random) -> Path:
    """Write the copy's log directories under `root`.

    Segments roll at random places, those of the internal topics often shortly before their end. A copy that is not
    clean gets torn tails and old checkpoints.
    """
    dirs = {number: log_layout.LogDir(root, number) for number in range(1, model.brokers + 1)}
    for place in list_places(model):
        rows = list_entries(model, copy, place)
        log_dir, (topic, partition) = dirs[place[0]], place[1]
        log_dir.partition(topic, partition)
        log_dir.log_ends.setdefault((topic, partition), 0)
        rolls = [0, len(rows)]
        if len(rows) > 8:
            rolls[1:1] = sorted(rng.sample(range(1, len(rows)), k=rng.randint(0, 2)))
            if topic.startswith("__") and rng.random() < 0.3:
                rolls = sorted({*rolls, max(1, len(rows) - rng.randint(2, 12))})
        _write_segments(model, log_dir, place, rows, rolls, is_live=not copy.is_clean)
        if copy.is_clean and rows:
            data = log_layout.snapshot(producer_state(rows)[0])
            end_offset = rows[-1][0] + rows[-1][1].count
            log_dir.sidecar(topic, partition, end_offset, "snapshot", data)
        if not copy.is_clean and rows and rng.random() < 0.5:
            _tear(log_dir, place[1], rows[rolls[-2]][0], encode(*rows[-1]), rng)
    for log_dir in dirs.values():
        old = {} if copy.is_clean else {
            name: rng.randint(0, end) for name, end in log_dir.log_ends.items()
        }  # fmt: skip
        acknowledged = {
            place[1]: _find_shared_end(model, place)
            for place in list_places(model)
            if dirs[place[0]] is log_dir and place[0] in model.partitions[place[1]].tails
        }
        log_dir.finish(clean=copy.is_clean, high_watermarks=old | acknowledged)
    return root


def _find_shared_end(model: Model, place: Place) -> int:
    """Returns the offset after the last batch that a dead leader's followers had as well."""
    part = model.partitions[place[1]]
    return part.base + sum(entry.count for entry in part.entries[: part.tails[place[0]][0]])


def _write_segments(
    model: Model,
    log_dir: log_layout.LogDir,
    place: Place,
    rows: list[tuple[int, Entry]],
    rolls: list[int],
    *,
    is_live: bool,
) -> None:
    """Write what cleaner and retention left of the rows, in the segments that begin at `rolls`.

    A live copy may hold the first segment as it was, while the cleaner merged the next ones into it and removed them.
    """
    (topic, partition), closed = place[1], rolls[-2]
    rng = random.Random(f"{place}{len(rows)}")
    kept, lost = dict(rows), range(0)
    if topic.startswith("__") and rng.random() < model.cleaning:
        dirty = min(closed, count_stable(rows))
        if is_live and dirty == closed and len(rolls) > 3 and rng.random() < 0.4:
            dirty, lost = rolls[1], range(rolls[1], closed)
        kept = dict([*compact(rows[:dirty]), *rows[dirty:]])
        if dirty:
            first_dirty = rng.choice([dirty, lost.stop or dirty])
            log_dir.cleaner_offsets[topic, partition] = rows[first_dirty][0]
    elif closed and not topic.startswith("__") and rng.random() < model.deleting:
        log_dir.log_starts[topic, partition] = rows[rng.randint(1, closed)][0]
    for start, end in pairwise(rolls):
        if start in lost:
            continue
        base = rows[start][0] if rows else 0
        batches = [encode(offset, kept[offset]) for offset, _ in rows[start:end] if offset in kept]
        log_dir.segment(topic, partition, batches, base_offset=base)
        if start:
            snapshot = log_layout.snapshot(producer_state(rows[:start])[0])
            log_dir.sidecar(topic, partition, base, "snapshot", snapshot)
        if aborted := [entry for entry in producer_state(rows[:end])[1] if entry[2] >= base]:
            log_dir.sidecar(topic, partition, base, "txnindex", log_layout.txn_index(aborted))


def count_stable(rows: list[tuple[int, Entry]]) -> int:
    """Return how many rows lie before the last stable offset."""
    open_offsets = [first for *_, first in producer_state(rows)[0] if first >= 0]
    return sum(all(offset < first for first in open_offsets) for offset, _ in rows)


def compact(rows: list[tuple[int, Entry]]) -> Iterator[tuple[int, Entry]]:
    """Yield what the cleaner leaves of rows of an internal topic (`Cleaner.cleanInto`).

    Aborted data are removed. Markers and the newest record of each key stay. A producer's last batch stays, emptied.
    """
    aborted = {
        (producer_id, offset)
        for producer_id, first, last, _ in producer_state(rows)[1]
        for offset in range(first, last)
    }
    newest = {
        entry.key: offset for offset, entry in rows if (entry.producer_id, offset) not in aborted
    }
    last_commits = {entry.producer_id: offset for offset, entry in rows if entry.kind == "commit"}
    for offset, entry in rows:
        if entry.kind == "marker" or newest.get(entry.key) == offset:
            yield offset, entry
        elif entry.producer_id >= 0 and last_commits.get(entry.producer_id) == offset:
            yield offset, entry._replace(is_emptied=True)


def _tear(
    log_dir: log_layout.LogDir, name: TopicPartition, base: int, last: bytes, rng: random.Random
) -> None:
    file = log_dir.partition(*name) / log_layout.segment_name(base)
    with file.open("ab") as log:
        log.write(last[: rng.randint(1, len(last) - 1)])
