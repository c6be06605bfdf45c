"""What a garbled dump puts into `detail` does not stop the writing of bronze."""

import json

import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from pipeline.bronze.ingest.entry import RowOrigin, list_details, to_entry_batch
from pipeline.storage import parquet
from pipeline.storage.arrow_arrays import to_nullable
from pipeline.storage.derived_columns import derive_columns
from schemas import bronze


@pytest.mark.parametrize(
    ("kind", "name", "values", "expected"),
    [
        ("sidecar", "coordinator_epoch", [2**31, -(2**31), None], [None, -(2**31), None]),
        ("unreadable", "next_offset", [2**63, 7], [None, 7]),
        ("group_metadata", "group_id", ["é" * 400_000, "a"], ["é" * 400_000, "a"]),
    ],
)
def test_an_oversized_value(kind, name, values, expected, tmp_path):
    batch = to_entry_batch(list_details(RowOrigin(1, 1), kind, [{name: value} for value in values]))
    (file,) = parquet.write([(bronze.ENTRY, batch)], {bronze.ENTRY.name: str(tmp_path)}, "run_id=a")
    with pq.ParquetFile(tmp_path / file.path) as source:
        columns = source.read().to_pydict()
    assert columns[name] == expected
    assert [json.loads(text)[name] for text in columns["detail"]] == values


@pytest.mark.parametrize(("code", "name"), [(0, "ABORT"), (2, None), (-2, None), (-1, None)])
def test_only_a_known_code_has_a_name(code, name):
    codes = np.array([1, code], np.int32)
    schema = pa.schema({"control_type": pa.int32(), "control_type_name": pa.string()})
    rows = derive_columns(
        pa.table({"control_type": to_nullable(codes, codes == -1)}), "batch", schema
    )
    assert rows["control_type"].null_count == (code == -1)
    assert rows["control_type_name"].to_pylist() == ["COMMIT", name]
