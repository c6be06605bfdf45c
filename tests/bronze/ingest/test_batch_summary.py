"""The summary of a task's batches answers questions about producers as all of the batches do."""

import random
from bisect import bisect_right
from collections import Counter

import pyarrow as pa
import pytest

from pipeline.bronze.ingest.batch_summary import add_summary
from pipeline.bronze.ingest.entry import RowOrigin, build_entry_batch

SNAPSHOTS = [300, 301, 750]


def make_batch(rng, offset, record_count):
    is_control = rng.random() < 0.3
    control_type = rng.choice([0, 1, 1, None]) if is_control else None
    return {
        "position": offset,
        "base_offset": offset,
        "producer_id": rng.choice([-1, 4, 2**40]),
        "is_control": is_control,
        "is_transactional": is_control or rng.random() < 0.8,
        "control_type": control_type,
        "coordinator_epoch": None if control_type is None else rng.choice([-1, 0, 3]),
        "max_timestamp_ms": offset + 5000 * (rng.random() < 0.02),
        "records_count": rng.randrange(record_count),
    }


def answer_questions(rows):
    last_offsets, commit_times, records = Counter(), Counter(), Counter()
    for row in rows:
        producer, offset = row["producer_id"], row["base_offset"]
        records[producer, row["is_control"], row["is_transactional"]] += row["records_count"]
        if not row["is_control"] or row["coordinator_epoch"] in (0, 3):
            key = producer, row["is_control"], bisect_right(SNAPSHOTS, offset)
            last_offsets[key] = max(last_offsets[key], offset)
        if row["control_type"] == 1:
            commit_times[producer] = max(commit_times[producer], row["max_timestamp_ms"])
    return last_offsets, commit_times, records


@pytest.mark.parametrize("seed", range(5))
@pytest.mark.parametrize(("record_count", "most_rows"), [(9, 100), (2**31, 1000)])
def test_few_rows_give_the_same_answers(seed, record_count, most_rows):
    rng, origin = random.Random(seed), RowOrigin(1, 2)
    batches = [make_batch(rng, offset, record_count) for offset in range(1000)]
    columns = {name: [row[name] for row in batches] for name in batches[0]}
    rows = build_entry_batch(origin, "batch", columns)
    unchanged, summary = add_summary([rows], {origin.replica_id: SNAPSHOTS})
    assert unchanged == rows
    assert len(summary) <= most_rows
    assert answer_questions(summary.to_pylist()) == answer_questions(batches)


def test_each_segment_of_a_joined_batch_gets_its_own_summary():
    rng, snapshots = random.Random(1), {2: SNAPSHOTS, 5: [20]}
    parts = []
    for origin in map(RowOrigin._make, [(1, 2), (3, 2), (4, 5), (6, 7)]):
        batches = [make_batch(rng, offset, 9) for offset in range(400)]
        columns = {name: [row[name] for row in batches] for name in batches[0]}
        parts.append(build_entry_batch(origin, "batch", columns))
    _, together = add_summary([pa.concat_batches(parts)], snapshots)
    assert together == pa.concat_batches(list(add_summary(parts, snapshots))[1::2])
