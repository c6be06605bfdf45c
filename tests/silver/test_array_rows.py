"""The rows of many partitions become Arrow batches together, and each keeps its own values."""

import numpy as np
import pyarrow as pa
import pytest

from pipeline.replay.markers.intervals import NONE
from pipeline.silver import array_rows
from pipeline.silver.array_rows import ArrayRows, build_batches, to_columns
from pipeline.storage.arrow_arrays import to_longs
from schemas import silver


def make_rows(partition, **columns):
    arrays = {name: np.array(values) for name, values in columns.items()}
    return ArrayRows(silver.PARTITION_TXN, arrays, {"topic": "orders", "partition": partition})


def test_a_column_that_one_partition_lacks_is_null_for_its_rows():
    parts = [
        make_rows(0, marker_type=[1, NONE], is_open=[False, True]),
        make_rows(1, marker_type=[]),
        make_rows(2, marker_type=[0], judgement=np.array(["open"], object)),
    ]
    ((_, rows),) = build_batches(parts)
    assert rows.select(["partition", "marker_type", "is_open", "judgement"]).to_pydict() == {
        "partition": [0, 0, 2],
        "marker_type": [1, None, 0],
        "is_open": [False, True, None],
        "judgement": [None, None, "open"],
    }


def test_a_large_partition_is_cut_and_keeps_its_order(monkeypatch):
    monkeypatch.setattr(array_rows, "_ROWS_AT_ONCE", 4)
    parts = [make_rows(0, run_number=[0]), make_rows(1, run_number=range(1, 11))]
    batches = [rows["run_number"].to_pylist() for _, rows in build_batches(parts)]
    assert batches == [[0, 1, 2, 3, 4], [5, 6, 7, 8], [9, 10]]


def test_a_producer_id_is_never_taken_for_null():
    ((_, rows),) = build_batches([make_rows(0, producer_id=[NONE])])
    assert rows["producer_id"].to_pylist() == [NONE]


def test_null_is_none_in_strings_and_a_number_elsewhere():
    columns = to_columns(pa.table({"id": ["a", None], "epoch": [None, 3], "flag": [True, None]}))
    assert {name: values.tolist() for name, values in columns.items()} == {
        "id": ["a", None],
        "epoch": [NONE, 3],
        "flag": [1, NONE],
    }


@pytest.mark.parametrize("data_type", [pa.int32(), pa.int64(), pa.bool_()])
@pytest.mark.parametrize("start", [0, 1, 9])
def test_a_slice_with_nulls_becomes_numbers(data_type, start):
    values = [1, None, 0] * 5
    column = pa.array(values).cast(data_type)
    expected = [NONE if value is None else value for value in values[start:]]
    assert to_longs(column[start:], NONE).tolist() == expected
    assert to_longs(pa.chunked_array([column[:2], column[2:]])[start:], NONE).tolist() == expected
