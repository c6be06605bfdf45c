"""The progress in a checkpoint of Structured Streaming."""

import shutil

import pytest

from pipeline.bronze.inputs.spark_checkpoint import (
    CheckpointProblem,
    UnreadableCheckpoint,
    read_checkpoint,
)
from tests.support.spark_checkpoints import QUERY_ID, write_checkpoint

ORDERS = ("orders", 0)
DELTA_SOURCE = '{"sourceVersion":1,"reservoirId":"a","reservoirVersion":3,"index":-1}'


@pytest.fixture
def folder(tmp_path):
    batches = [(1000 * step, {"orders": {0: 10 * step}}) for step in (1, 2, 3, 4)]
    return write_checkpoint(tmp_path / "job", {"orders": {0: 5}}, batches, is_finished=False)


def find_problem(location):
    with pytest.raises(UnreadableCheckpoint) as raised:
        read_checkpoint(str(location))
    return raised.value.problem


@pytest.mark.parametrize("scheme", ["", "file:", "file://"])
def test_the_position_is_that_of_the_last_commit(folder, scheme):
    (folder / "offsets/.4.a1b2.tmp").write_text("v")
    checkpoint = read_checkpoint(f"{scheme}{folder}/")
    assert (checkpoint.query_id, checkpoint.start_offsets) == (QUERY_ID, {ORDERS: 5})
    assert checkpoint.position == {ORDERS: 30}
    assert [batch.committed_ms for batch in checkpoint.committed] == [1001, 2001, 3001]
    assert checkpoint.unfinished == (3, {ORDERS: 40}, 4000, 4000, None, False)


def test_a_copied_commit_is_dated_by_the_next_batch(folder):
    (folder / "commits/2").touch()
    assert read_checkpoint(str(folder)).committed[-1].committed_ms == 4000


def test_a_query_without_a_commit_is_at_its_start_unless_it_has_planned_a_second_batch(folder):
    shutil.rmtree(folder / "commits")
    assert find_problem(folder) is CheckpointProblem.INCOMPLETE
    for number in (1, 2, 3):
        (folder / f"offsets/{number}").unlink()
    assert read_checkpoint(str(folder)).position == {ORDERS: 5}


@pytest.mark.parametrize(
    "text",
    [
        f'v1\n\n-\n{DELTA_SOURCE}\n7\n{{"orders":{{"0":31}}}}',
        f'v2\n{{}}\n0:-\nlake:{DELTA_SOURCE}\n2:{{"orders":{{"0":31}}}}',
    ],
)
def test_other_sources_are_left_out(folder, text):
    (folder / "offsets/2").write_text(text)
    assert read_checkpoint(str(folder)).position == {ORDERS: 31}


@pytest.mark.parametrize("name", ["metadata", "sources/0/0", "offsets/2", "offsets/3", "commits/2"])
def test_a_file_that_is_cut_anywhere_is_not_checked(folder, name):
    content = (folder / name).read_bytes()
    for length in range(len(content)):
        (folder / name).write_bytes(content[:length])
        assert find_problem(folder) is CheckpointProblem.INCOMPLETE


@pytest.mark.parametrize(
    ("name", "text", "problem"),
    [
        ("offsets/2", 'v3\n{}\n{"orders":{"0":1}}', CheckpointProblem.UNKNOWN_VERSION),
        ("commits/2", "v9\n{}", CheckpointProblem.UNKNOWN_VERSION),
        ("commits/7", "v1\n{}", CheckpointProblem.ASYNCHRONOUS),
        ("offsets/2", f"v1\n\n{DELTA_SOURCE}", CheckpointProblem.NO_KAFKA_SOURCE),
        ("offsets/2", 'v1\n\n{"a":{"0":1}}\n{"a":{"0":2}}', CheckpointProblem.SHARED_PARTITION),
    ],
)
def test_unknown_progress_is_not_checked(folder, name, text, problem):
    (folder / name).write_text(text)
    assert find_problem(folder) is problem


@pytest.mark.parametrize("offset", ["-2", "20.0", str(2**63)])
@pytest.mark.parametrize("batch_id", [1, 2, 3])
def test_an_invalid_offset_is_damage_and_not_another_kind_of_source(folder, batch_id, offset):
    (folder / f"offsets/{batch_id}").write_text(f'v1\n{{}}\n{{"orders":{{"0":{offset}}}}}')
    with pytest.raises(UnreadableCheckpoint, match=f"offsets/{batch_id}"):
        read_checkpoint(str(folder))


def test_a_batch_before_the_last_commit_counts_without_its_own(folder):
    (folder / "commits/0").unlink()
    ends = [batch.end_offsets[ORDERS] for batch in read_checkpoint(str(folder)).committed]
    assert ends == [10, 20, 30]


def test_a_file_that_is_cut_between_two_sources_is_not_checked(folder):
    (folder / "sources/1").mkdir()
    (folder / "sources/1/0").write_text('\0v1\n{"refunds":{"0":0}}')
    assert find_problem(folder) is CheckpointProblem.INCOMPLETE


def test_a_wrong_place_is_not_checked(folder):
    assert find_problem(folder.parent) is CheckpointProblem.NOT_FOUND
    assert find_problem(folder / "absent") is CheckpointProblem.NOT_FOUND
    assert not (folder / "absent").exists()


def test_equal_lines_are_one_source_unless_each_has_its_own_start(folder):
    for file in (folder / "offsets").iterdir():
        text = file.read_text()
        file.write_text(f"{text}\n{text.splitlines()[-1]}")
    assert read_checkpoint(str(folder)).position == {ORDERS: 30}
    shutil.copytree(folder / "sources/0", folder / "sources/1")
    assert find_problem(folder) is CheckpointProblem.SHARED_PARTITION


def test_a_renamed_source_keeps_its_first_start(folder):
    for number, name in enumerate(["old", "old", "new", "new"]):
        file = folder / f"offsets/{number}"
        _, header, offsets = file.read_text().splitlines()
        file.write_text(f"v2\n{header}\n{name}:{offsets}")
    (folder / "sources/0").rename(folder / "sources/old")
    (folder / "sources/new").mkdir()
    (folder / "sources/new/0").write_text('\0v1\n{"orders":{"0":20}}')
    checkpoint = read_checkpoint(str(folder))
    assert (checkpoint.start_offsets, checkpoint.position) == ({ORDERS: 5}, {ORDERS: 30})


def test_a_file_that_was_saved_with_crlf_is_read(folder):
    file = folder / "offsets/2"
    file.write_bytes(file.read_bytes().replace(b"\n", b"\r\n") + b"\r\n")
    assert read_checkpoint(str(folder)).position == {ORDERS: 30}


def test_a_huge_file_is_named_as_the_cause(folder):
    with (folder / "offsets/2").open("r+b") as file:
        file.truncate(17 << 20)
    assert find_problem(folder) is CheckpointProblem.TOO_LARGE
