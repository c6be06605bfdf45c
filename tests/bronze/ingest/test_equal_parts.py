"""Replicas with the same bytes are decoded once, and give the same rows as if each was decoded."""

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from pipeline.bronze.coverage.files.segments import sum_digests
from pipeline.bronze.ingest import read_file
from pipeline.bronze.ingest.equal_parts import EqualParts
from pipeline.bronze.ingest.segment_stats import merge_parts
from pipeline.bronze.ingest.shares import pickle_share
from pipeline.bronze.ingest.tasks import PART_BYTES, balance_tasks, list_tasks
from pipeline.bronze.ingest.worker import decode_shares
from pipeline.model.replica_ids import is_further
from pipeline.storage import parquet
from pipeline.storage.tables.spark_reader import format_replica_filter
from schemas import bronze
from tests.bronze.inputs.reading import list_reasons, plan_inputs, read_tasks
from tests.support import builders
from tests.support.log_layout import LogDir, offset_index
from tests.support.recordings import recording

BATCHES = [builders.batch(offset, 1, producer_id=offset % 3) for offset in range(40)]
BATCH_BYTES = len(BATCHES[0])


def write_replicas(root, *logs):
    """Gives each broker an index with other entries, as real followers have."""
    for node_id, batches in enumerate(logs, 1):
        log_dir = LogDir(root, node_id)
        log_dir.segment("orders", 0, batches)
        entries = [(offset, offset * BATCH_BYTES) for offset in range(node_id, 40, node_id + 2)]
        log_dir.sidecar("orders", 0, 0, "index", offset_index(entries))


def list_in_order(root, part_bytes=PART_BYTES):
    (tasks,) = balance_tasks(list_tasks(plan_inputs(root), part_bytes=part_bytes), 1)
    return tasks


@pytest.fixture
def read_sharing(monkeypatch):
    """Returns the rows of some tasks, and the tasks that were decoded. The rows must not depend on the sharing."""

    def read(tasks):
        expected, decoded, decode = read_tasks(*tasks), [], read_file._decode_part
        monkeypatch.setattr(
            read_file,
            "_decode_part",
            lambda task, *rest: decoded.append(task) or decode(task, *rest),
        )
        rows = read_tasks(*tasks, equal=EqualParts(tasks))
        assert rows == expected
        return rows, decoded

    return read


def test_the_followers_of_a_real_cluster_are_not_decoded(read_sharing):
    tasks = list_in_order(recording("14a") / "logs")
    rows, decoded = read_sharing(tasks)
    assert rows["txn_state"]
    logs = [task for task in tasks if task.kind == "log" and task.topic == "__transaction_state"]
    assert len(logs) == 3 * len(set(logs) & set(decoded))


@pytest.mark.parametrize("part_bytes", [PART_BYTES, 10 * BATCH_BYTES])
def test_replicas_with_different_indexes_are_split_alike(tmp_path, read_sharing, part_bytes):
    write_replicas(tmp_path, BATCHES, BATCHES, BATCHES)
    tasks = list_in_order(tmp_path, part_bytes)
    assert (len(tasks) > 3) == (part_bytes < PART_BYTES)
    rows, decoded = read_sharing(tasks)
    assert (len(rows["batch"]), 3 * len(decoded)) == (120, len(tasks))


@pytest.mark.parametrize("broker", [0, 1, 2])
@pytest.mark.parametrize("position", [0, 7, 15, 10 * BATCH_BYTES + 7, 40 * BATCH_BYTES - 1])
def test_one_changed_byte_is_seen_in_any_replica(tmp_path, read_sharing, broker, position):
    write_replicas(tmp_path, BATCHES, BATCHES, BATCHES)
    path = sorted(tmp_path.rglob("*.log"))[broker]
    content = bytearray(path.read_bytes())
    content[position] ^= 2
    path.write_bytes(content)
    rows, _ = read_sharing(list_in_order(tmp_path, 10 * BATCH_BYTES))
    assert len(set(sum_digests(merge_parts(rows["scan"])).values())) == 2


def test_damage_that_all_replicas_have_is_reported_for_each(tmp_path, read_sharing):
    damaged = [*BATCHES[:-1], BATCHES[-1][:-1] + b"\xff"]
    write_replicas(tmp_path, damaged, damaged)
    rows, _ = read_sharing(list_in_order(tmp_path))
    assert list_reasons(rows) == ["crc", "crc"]
    assert len({row["file"] for row in rows["unreadable"]}) == 2


def test_a_file_that_changed_after_it_was_decoded_stands_for_no_other(tmp_path):
    later = [builders.batch(offset, 1, producer_id=9) for offset in range(40)]
    write_replicas(tmp_path, BATCHES, later)
    first, second = tasks = list_in_order(tmp_path)
    equal = EqualParts(tasks)
    read_tasks(first, equal=equal)
    replacement = tmp_path / "replacement"
    replacement.write_bytes(b"".join(later))
    replacement.replace(first.path)
    assert read_tasks(second, equal=equal) == read_tasks(second)


def test_further_replicas_have_files_of_their_own(tmp_path):
    write_replicas(tmp_path / "logs", BATCHES[:-1], BATCHES, BATCHES)
    plan = plan_inputs(tmp_path / "logs")
    assert [log.broker_id for log in plan.replicas if not is_further(log.replica_id)] == [2]
    shares = pa.record_batch({"packed": [pickle_share(([], list_in_order(tmp_path / "logs")))]})
    rows = decode_shares(iter([shares]), None, {})
    files = parquet.write(
        ((bronze.ENTRY, batch) for batch in rows), {bronze.ENTRY.name: str(tmp_path)}, "run"
    )
    signs = [
        set(map(is_further, pq.read_table(tmp_path / file.path)["replica_id"].to_pylist()))
        for file in files
        if file.kind == "batch"
    ]
    assert sorted(signs, key=max) == [{False}, {True}]


def test_a_segment_keeps_its_id_when_another_replica_becomes_the_longest(tmp_path):
    ids = []
    for name, logs in (("a", (BATCHES, BATCHES[:-1])), ("b", (BATCHES[:-1], BATCHES))):
        write_replicas(tmp_path / name, *logs)
        ids.append({file.segment_id for file in plan_inputs(tmp_path / name).files})
    assert ids[0] == ids[1]


@pytest.mark.parametrize(
    ("further", "condition"),
    [
        ([], "replica_id >= 0"),
        ([-7], "(replica_id >= 0 OR replica_id IN (-7))"),
        (range(-999, 0), "true"),
    ],
)
def test_a_filter_for_many_replicas_keeps_the_further_ones_among_them(further, condition):
    assert format_replica_filter([*range(999), *further]) == condition
