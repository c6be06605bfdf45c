"""The statistics of a file never make a reader skip rows that match its filter."""

import pyarrow.compute as pc
import pytest
from deltalake import DeltaTable

from pipeline.storage.tables import stored
from tests.storage.test_expiry import THING
from tests.support import stored_output


@pytest.mark.parametrize(
    "texts",
    [["a" * 300, "é" * 300], ["a", "z" * 5000], ["a" * 5000, "z"], ["a" * 256 + "\U0010ffffz"]],
)
def test_long_texts_have_short_bounds(tmp_path, texts):
    stored.replace_rows([(text,) for text in texts], THING, str(tmp_path), "night")
    table = DeltaTable(stored.locate(THING, str(tmp_path)))
    for text in texts:
        assert table.to_pyarrow_dataset().count_rows(pc.field("name") == text) == 1
    files = table.get_add_actions(flatten=True)
    assert all(len(files[name][0].as_py()) < 300 for name in ("min.name", "max.name"))


@pytest.mark.slow
def test_filters_on_null_find_all_rows(tmp_path):
    tables = stored_output.tables([stored_output.finding(advice="x" * 300)])
    stored_output.write(tmp_path, tables, stored_output.summary())
    for folder in ("bronze/entry", "gold/finding"):
        dataset = DeltaTable(tmp_path / folder).to_pyarrow_dataset()
        rows = dataset.to_table()
        for name in rows.column_names:
            for condition in (pc.field(name).is_null(), pc.field(name).is_valid()):
                assert len(dataset.to_table(filter=condition)) == len(rows.filter(condition)), (
                    condition
                )
