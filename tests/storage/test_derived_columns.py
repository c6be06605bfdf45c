"""What a garbled dump puts into `detail` does not stop the writing of bronze."""

import json

import pytest

from pipeline.ingest.entry import RowOrigin, build_detail_batch
from pipeline.storage import parquet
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
    batch = build_detail_batch(RowOrigin(1, 1), kind, [{name: value} for value in values])
    (file,) = parquet.write([(bronze.ENTRY, batch)], {bronze.ENTRY.name: str(tmp_path)}, "run_id=a")
    with parquet.open_file(str(tmp_path / file.path)) as source:
        columns = source.read().to_pydict()
    assert columns[name] == expected
    assert [json.loads(text)[name] for text in columns["detail"]] == values
