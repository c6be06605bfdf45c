"""Rows are packed by the tasks that read them, and unpacked by the tasks that replay them."""

from types import SimpleNamespace

import numpy as np
import pyarrow as pa
import pytest
from pyspark.sql import DataFrame

from pipeline.silver import arrow_shuffle
from pipeline.silver.arrow_shuffle import Job, Pack, Routed, Source
from pipeline.storage import stored
from pipeline.storage.workers import balance
from schemas.table import Column, Table

OFFSETS = Table("silver", "offsets", "Offsets.", (Column("base_offset", "long", "Offset."),), ())


@pytest.mark.spark
@pytest.mark.parametrize("has_repartition_by_id", [True, False], ids=["installed", "spark 4.0"])
def test_each_share_gets_its_data_and_its_rows_in_order(
    has_repartition_by_id, spark, tmp_path, monkeypatch
):
    if not has_repartition_by_id:
        for frame_class in (DataFrame, type(spark.range(0))):
            monkeypatch.delattr(frame_class, "repartitionById", raising=False)
    # This makes more reading tasks than cores.
    monkeypatch.setattr(stored, "SHARE_ROWS", 600 // (spark.sparkContext.defaultParallelism + 1))
    stored.replace_rows([(offset,) for offset in range(600)][::-1], OFFSETS, str(tmp_path), "r")

    def route(rows):
        offsets = rows["base_offset"].to_numpy()
        return Routed(rows, offsets % 3, offsets // 100 - 1, offsets, -(offsets // 10))

    def list_offsets(name, packs):
        offsets = [offset for pack in packs for offset in sorted(pack.rows[0].to_pylist())]
        yield pa.record_batch(
            {"name": [name], "offsets": pa.array([offsets], pa.list_(pa.int64()))}
        )

    sources = [
        Source(table, table.names, route) for table in (OFFSETS._replace(name="no"), OFFSETS)
    ]
    run = SimpleNamespace(spark=spark, output=str(tmp_path), run_id="r")
    packs, function = arrow_shuffle.shuffle(run, Job(sources, "abcd", list_offsets))
    rows = packs.mapInArrow(function, "name string, offsets array<bigint>").collect()
    expected = [(name, list(range(share, 600, 3))) for share, name in enumerate("abc")]
    assert sorted(rows) == [*expected, ("d", [])]


def test_segments_do_not_share_a_pack():
    offsets = np.array([2, 10, 20, 0, 12])
    routed = Routed(pa.table({"offset": offsets}), offsets * 0, 0, offsets, offsets // 10)
    packs = [pack for _, pack in arrow_shuffle.split_into_packs(routed)]
    assert [pack.rows[0].to_pylist() for pack in packs] == [[2, 0], [10, 12], [20]]
    assert [pack.first_offset for pack in packs] == [0, 10, 20]


def test_overlapping_packs_are_merged_in_small_steps(monkeypatch):
    monkeypatch.setattr(arrow_shuffle, "STEP_ROWS", 4)
    contents = [[0, 1, 90, 91], *(range(first, first + 4) for first in range(2, 90, 4)), [93, 92]]
    packs = [Pack(0, min(offsets), pa.table({"base_offset": offsets})) for offsets in contents]
    steps = [rows[0].to_pylist() for rows in arrow_shuffle.merge_packs(packs)]
    assert [offset for step in steps for offset in step] == list(range(94))
    assert max(map(len, steps)) <= 8


def test_a_huge_item_is_alone_in_the_first_share():
    assert balance("abcde", [1, 2, 99, 1, 2], 3) == [["c"], ["b", "a"], ["e", "d"]]
    assert balance("ab", [0, 0], 3) == [["a"], ["b"]]


def test_rows_that_an_earlier_segment_holds_are_dropped():
    rows = pa.table({"segment_id": [1, 1, 2, 2, 3], "base_offset": [0, 9, 5, 10, 2]})
    assert arrow_shuffle.drop_overlaps(rows, {2: 10, 3: 3})["base_offset"].to_pylist() == [0, 9, 10]
    assert arrow_shuffle.drop_overlaps(rows, {}) is rows


def test_equal_texts_go_to_equal_shares():
    shares = arrow_shuffle.hash_to_shares(pa.chunked_array([["a", "b", None], ["a", "é", ""]]), 5)
    assert (shares[0], shares[2]) == (shares[3], shares[5])
    assert set(shares.tolist()) <= set(range(5))
    assert len(arrow_shuffle.hash_to_shares(pa.chunked_array([], pa.string()), 5)) == 0


@pytest.mark.parametrize(("row_count", "expected"), [(0, 8), (1_600_000, 8), (1_600_001, 9)])
def test_tasks_grow_with_the_rows(row_count, expected):
    assert arrow_shuffle.count_shares(row_count, 8) == expected
