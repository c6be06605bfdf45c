"""The rows of any source get the same columns."""

import pyarrow as pa
import pytest

from pipeline.applications.by_id.read.sends.hashing import SendHasher


def read_send(topics, **cells):
    hasher = SendHasher(["id0"], "value.id", topics, b"key")
    (batch,) = hasher.read_rows(iter([pa.RecordBatch.from_pylist([{"id0": "a", **cells}])]))
    return batch.to_pylist()[0]


@pytest.mark.parametrize(
    ("topics", "cells", "place"),
    [
        (["a"], {"partition": 1, "offset": 2}, ("a", 1, 2)),
        (["a", "b"], {"topic": "b", "partition": 0, "offset": 0}, ("b", 0, 0)),
        (["a", "b"], {"partition": 1, "offset": 2}, (None, None, None)),
        (["a"], {"partition": 1, "offset": -1}, ("a", None, None)),
        (["a"], {"partition": -1, "offset": 2}, ("a", None, None)),
        (["a"], {"partition": 2**31, "offset": 2}, ("a", None, None)),
        (["a"], {"partition": None, "offset": 2}, ("a", None, None)),
        (["a"], {}, ("a", None, None)),
    ],
)
def test_a_place_counts_only_if_it_is_whole(topics, cells, place):
    send = read_send(topics, **cells)
    assert (send["topic"], send["partition"], send["offset"]) == place
    assert send["is_of_output"]


def test_a_row_of_another_topic_is_marked():
    assert not read_send(["a"], topic="b")["is_of_output"]


@pytest.mark.parametrize(
    ("cells", "outcome"),
    [({}, "acknowledged"), ({"outcome": " Failed "}, "failed"), ({"outcome": None}, None)],
)
def test_without_a_column_for_the_outcome_each_row_has_to_arrive(cells, outcome):
    assert read_send(["a"], **cells)["outcome"] == outcome


def test_a_row_without_an_id_has_no_hash():
    assert read_send(["a"], id0=None)["hash_high"] is None
