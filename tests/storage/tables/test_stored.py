"""Rows straight from Parquet files."""

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.parquet as pq
import pytest

from pipeline.storage import commits
from pipeline.storage.commits import DataFile
from pipeline.storage.tables import stored
from pipeline.storage.tables.history import Progress, read_progress
from pipeline.storage.tables.search import PIECE_ROWS, Search
from schemas import nights
from schemas.table import Column

GROUP_ROWS = PIECE_ROWS + 1_000
NUMBERS = [Column(name, "long", "") for name in ("a", "offset", "position", "added_later")]
THING = nights.PROGRESS._replace(columns=(*NUMBERS, Column("cause", "string", "")))


def write_and_read(path, groups):
    """Writes row groups of numbers that cannot be compressed, and returns the pieces in which they are read."""
    rows = pa.table({"a": np.random.default_rng(1).integers(0, 1 << 60, groups * GROUP_ROWS)})
    pq.write_table(rows, path, row_group_size=GROUP_ROWS)
    return Search(THING, ["a"]).read([DataFile(str(path), {}, None, len(rows))])


def test_every_row_comes_once_in_its_order(tmp_path):
    pieces = list(write_and_read(tmp_path / "a", 3))
    assert max(map(len, pieces)) <= PIECE_ROWS
    assert pa.concat_tables(pieces).equals(pq.read_table(tmp_path / "a"))


def test_memory_does_not_grow_with_the_row_groups(tmp_path):
    def measure_peak(groups):
        pieces = write_and_read(tmp_path / str(groups), groups)
        before = pa.total_allocated_bytes()
        return max(pa.total_allocated_bytes() - before for _ in pieces)

    assert measure_peak(20) < 1.2 * measure_peak(2)


@pytest.mark.parametrize(
    ("only", "where", "offsets"),
    [
        ({"offset": [0, 14, 55, 56, 99]}, None, [0, 14, 56, 99]),
        ({}, pc.field("offset") > 96, [97, 98, 99]),
        ({"offset": [55, 71]}, pc.field("added_later").is_null(), [71]),
        ({"run_id": ["another"]}, None, []),
    ],
)
def test_search_skips_row_groups_and_deleted_rows(tmp_path, only, where, offsets):
    rows = pa.table({"offset": range(100), "position": range(100, 200)})
    pq.write_table(rows, tmp_path / "a", row_group_size=10)
    is_live = pa.array([offset != 55 for offset in range(100)])
    file = DataFile(str(tmp_path / "a"), {"run_id": "r"}, is_live, 100)
    schema = pa.schema([*rows.schema, ("added_later", pa.int64()), ("run_id", pa.string())])
    pieces = Search(THING, schema.names, only, where).read([file])
    assert [row for piece in pieces for row in piece.to_pylist()] == [
        {"offset": offset, "position": offset + 100, "added_later": None, "run_id": "r"}
        for offset in offsets
    ]


@pytest.mark.parametrize(
    ("causes", "read_groups", "count"),
    [
        (["timeout"], {2}, 1),
        (["fence", "timeout"], {2}, 1),
        (["client_commit"], {0, 2}, 3),
        (["timeout", None], {0, 1, 2}, 3),
    ],
)
def test_statistics_rule_out_row_groups(tmp_path, monkeypatch, causes, read_groups, count):
    rows = pa.table({"cause": ["client_commit"] * 2 + [None] * 2 + ["client_commit", "timeout"]})
    pq.write_table(rows, tmp_path / "a", row_group_size=2)
    groups, read_group = set(), Search._read_group

    def note_group(search, file, source, group, names):
        groups.add(group)
        return read_group(search, file, source, group, names)

    monkeypatch.setattr(Search, "_read_group", note_group)
    search = Search(THING, ["cause"], {"cause": causes})
    pieces = search.read([DataFile(str(tmp_path / "a"), {}, None, len(rows))])
    assert (sum(map(len, pieces)), groups) == (count, read_groups)


def test_a_remembered_table_is_read_again_after_a_commit(tmp_path):
    def write_and_read(end_offset):
        row = Progress("orders", 0, None, 1, None, None, 0, end_offset, None, 0, 0, None)
        stored.replace_rows([row], nights.PROGRESS, str(tmp_path), "r")
        return [read_progress(str(tmp_path), "r")["orders", 0].end_offset for _ in range(2)]

    with commits.remember_listings():
        assert (write_and_read(5), write_and_read(9)) == ([5, 5], [9, 9])
