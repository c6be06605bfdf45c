"""A task gets the rows of a replica in the order of their offsets, however they are stored."""

import random

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from pipeline.silver.producers import listed_transactions
from pipeline.silver.stateful import divide_replicas, group_sorted
from pipeline.storage.arrow import build_arrow_schema
from pipeline.storage.commits import DataFile
from pipeline.storage.tables import log_reader
from pipeline.storage.tables.log_reader import BronzeFile, LogReader
from pipeline.storage.tables.search import Search
from schemas import bronze, silver

ROWS = [
    {"replica_id": replica_id, "segment_id": replica_id * 10 + segment, "base_offset": offset}
    for replica_id in (-5, 1, 2, 3)
    for segment, offsets in enumerate((range(40), range(30, 90)))
    for offset in offsets
]
KEEP_FROM = {-49: 40, 11: 40, 21: 35}


def read_offsets(folder, rows, *, is_live=None, **options):
    files = []
    for number, start in enumerate(range(0, len(rows), 130)):
        part, path = pa.Table.from_pylist(rows[start : start + 130]), f"{folder}/{number}.parquet"
        pq.write_table(part, path, row_group_size=25, **options)
        live_rows = is_live and pa.array(map(is_live, part["base_offset"].to_pylist()))
        files.append(DataFile(path, {}, live_rows, len(part)))
    search = Search(bronze.BATCH, part.column_names)
    places = pa.Table.from_batches(log_reader.find_places([-5, 2], enumerate(files)))
    reader = LogReader([BronzeFile(file, search) for file in files], KEEP_FROM)
    return {
        key: [
            offset
            for step in reader.read(key, places.filter(places["replica_id"].to_numpy() == key))
            for offset in step["base_offset"].to_pylist()
        ]
        for key in set(places["replica_id"].to_pylist())
    }


@pytest.mark.parametrize("write_statistics", [True, False])
@pytest.mark.parametrize(
    "rows",
    [ROWS, ROWS[::-1], random.Random(1).sample(ROWS, len(ROWS))],
    ids=["as written", "reversed", "shuffled"],
)
def test_the_stored_order_does_not_matter(tmp_path, monkeypatch, rows, write_statistics):
    monkeypatch.setattr(log_reader, "STEP_ROWS", 20)
    assert read_offsets(tmp_path, rows, write_statistics=write_statistics) == {
        -5: list(range(90)),
        2: sorted([*range(40), *range(35, 90)]),
    }


def test_deleted_rows_are_left_out(tmp_path):
    assert read_offsets(tmp_path, ROWS, is_live=lambda offset: offset > 87)[-5] == [88, 89]


def test_a_log_in_order_is_not_held_in_memory():
    pieces = iter(
        [(start, pa.table({"base_offset": [start, start + 1]})) for start in (0, 2, 4, 6)]
    )
    assert next(log_reader.merge_by_offset(pieces))["base_offset"].to_pylist() == [0, 1]
    assert len(list(pieces)) == 2


def test_a_huge_replica_is_alone_in_the_first_share():
    assert divide_replicas({-9: 1, 0: 2, 4: 99, 7: 2, 8: 2}, 3) == [(-9, 2), (4, 0), (7, 1)]


def test_a_group_goes_on_in_the_next_batch():
    batches = (pa.record_batch({"key": keys}) for keys in ([-(2**63), 1], [], [1], [1, 2**63 - 1]))
    sizes = [(key, list(map(len, slices))) for key, slices in group_sorted(batches, "key")]
    assert sizes == [(-(2**63), [1]), (1, [1, 1, 1]), (2**63 - 1, [1])]


def test_wide_rows_come_in_short_steps(monkeypatch):
    monkeypatch.setattr(log_reader, "_STEP_BYTES", 10_000)
    steps = list(log_reader.join_into_steps([pa.table({"partitions": ["p" * 996] * 95})]))
    assert sum(map(len, steps)) == 95
    assert max(map(len, steps)) <= 10


def test_wide_transactions_are_combined_a_few_at_a_time(monkeypatch):
    monkeypatch.setattr(listed_transactions, "_MARKERS_AT_ONCE", 100)
    transactions = [
        {"copy": 0, "transactional_id": f"id-{offset}", "first_step_offset": offset}
        | {"coordinator_partition": 0, "partition_count": 50}
        | {"partitions": [{"topic": "t", "partition": n, "added_ms": offset} for n in range(50)]}
        for offset in range(20)
    ]
    rows = pa.Table.from_pylist(transactions, build_arrow_schema(silver.TRANSACTION))
    batches = list(listed_transactions.combine_by_partition([rows]))
    assert max(len(batch["transactional_ids"].flatten()) for batch in batches) <= 150
    combined = pa.Table.from_batches(batches)
    markers = listed_transactions.unpack(combined.filter(combined["partition"].to_numpy() == 7))
    assert markers["added_ms"].tolist() == list(range(20))
    assert markers["transactional_id"].tolist() == [f"id-{offset}" for offset in range(20)]
