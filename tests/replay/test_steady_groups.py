"""Commits that are replayed as arrays give the same rows and state as those that are replayed one by one."""

import random
from collections import defaultdict
from types import SimpleNamespace
from unittest import mock

import pyarrow as pa
import pytest

from pipeline.replay.ownership import OffsetsLog, OwnerReplay
from pipeline.silver.offsets import offset_rows
from pipeline.storage.arrow import build_arrow_schema
from schemas import bronze

SCHEMA = pa.unify_schemas(
    [
        build_arrow_schema(table)
        for table in (bronze.OFFSET_COMMIT, bronze.BATCH, bronze.GROUP_METADATA)
    ]
)
WEIGHTS = {
    "plain": 150,
    "transactional": 4,
    "marker": 5,
    "tombstone": 2,
    "group": 8,
    "deletion": 2,
    "newer": 0.3,
}


def generate_row(chance, offset):
    (kind,) = chance.choices(list(WEIGHTS), list(WEIGHTS.values()))
    group = {"group_id": chance.choice("abcd")}
    if kind == "marker":
        return {"is_control": True, "control_type": chance.choice([0, 1, 1]), "producer_id": 7}
    if kind == "newer":
        return {"record_type": 2}
    if kind == "deletion":
        return group | {"record_type": 2}
    if kind == "group":
        member = {
            "member_id": chance.choice("xyz"),
            "assignment": [{"topic": "in", "partitions": [0, 1]}],
        }
        members = chance.choice([[], [member], [member]])
        return group | {
            "record_type": 2,
            "value_version": 3,
            "member_count": len(members),
            "members": members,
        }
    return group | {
        "topic": chance.choice(["in", "in", "other"]),
        "partition": chance.randrange(2),
        "committed_offset": None if kind == "tombstone" else chance.choice([offset] * 9 + [5, -1]),
        "commit_timestamp_ms": offset * 5000 - 1,
        "is_transactional": kind == "transactional",
        "producer_id": 7 if kind == "transactional" else -1,
        "producer_epoch": 0,
    }


def generate_log(chance):
    offsets = sorted(chance.sample(range(600), 600 - chance.randrange(3)))
    rows = [
        generate_row(chance, offset)
        | {
            "base_offset": offset,
            "max_timestamp_ms": offset * 5000 if offset % 11 else None,
            "partition_leader_epoch": offset // 70,
        }
        for offset in offsets
    ]
    return pa.Table.from_pylist(rows, SCHEMA)


def replay(rows, log, step):
    replay = offset_rows.CommittedOffsetReplay(SimpleNamespace(copy=0, partition=1), log)
    made = [made for at in range(0, len(rows), step) for made in replay.apply(rows.slice(at, step))]
    tables = defaultdict(list)
    for table, batch in (*made, *replay.finish()):
        tables[table.name] += batch.to_pylist()
    commits = tables.pop("committed_offset")
    history = {name: sorted(map(repr, rows)) for name, rows in tables.items()}
    return commits, history, sorted(map(repr, replay.save()))


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(20))
def test_both_ways_agree(seed):
    chance = random.Random(seed)
    rows = generate_log(chance)
    bounds = {("in", partition): range(100, 700) for partition in range(2)}
    log = OffsetsLog(chance.choice([0, 300]), bounds=bounds, until_ms=4_000_000)
    with mock.patch.object(OwnerReplay, "are_groups_independent", return_value=False):
        expected = replay(rows, log, len(rows))
    with mock.patch.object(offset_rows, "SteadyCommits", wraps=offset_rows.SteadyCommits) as arrays:
        assert replay(rows, log, chance.choice([15, 40])) == expected
    assert arrays.call_count > 3
