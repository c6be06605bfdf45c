"""Indexes, snapshots, checkpoints and names."""

import struct
from pathlib import Path

import pytest

from pipeline.wire import log_dir
from pipeline.wire.errors import WireError
from pipeline.wire.sidecars import checkpoints, indexes, producer_snapshot, txn_index
from tests.bronze.inputs.reading import plan_inputs
from tests.support import log_layout
from tests.support.recordings import all_recordings


def test_snapshot() -> None:
    entries = [(7, 1, 5, 9, 0, 1000, 3, 8), (8, 0, -1, -1, 0, 1000, 3, -1)]
    data = log_layout.snapshot(entries)
    assert producer_snapshot.read(data) == entries
    broken = {data[:size]: "torn_tail" for size in range(len(data))}
    broken[data[:-1] + b"\0"] = "crc"
    broken[data[:6] + struct.pack(">i", -1)] = "bad_record"
    broken[log_layout.snapshot([], version=2)] = "bad_version"
    for content, reason in broken.items():
        with pytest.raises(WireError) as raised:
            producer_snapshot.read(content)
        assert raised.value.reason == reason


def test_txn_index() -> None:
    data = log_layout.txn_index([(7, 1, 5, 6), (8, 2, 9, 10)])
    entries, trailing = txn_index.read(data)
    assert entries[1] == txn_index.AbortedTxn(0, 8, 2, 9, 10)
    assert trailing == 0
    assert txn_index.read(data[:-1]) == (entries[:1], 33)
    assert txn_index.read(data + bytes(100)) == (entries, 100)
    with pytest.raises(WireError):
        txn_index.read(log_layout.txn_index([(7, 1, 5, 6)], version=1))


def test_an_index_ends_at_its_zero_tail() -> None:
    data = log_layout.offset_index([(105, 4096), (109, 8192)], 100, zero_bytes=801)
    index = indexes.read_index("index", data, 100)
    assert list(zip(index.offset, index.value)) == [(105, 4096), (109, 8192)]
    assert not len(indexes.read_index("index", bytes(4096), 5).offset)


def test_checkpoints() -> None:
    data = log_layout.offset_checkpoint({("a-b", 0): 5, ("t", 11): -1})
    assert checkpoints.read_offset_checkpoint(data) == {("a-b", 0): 5, ("t", 11): -1}
    assert checkpoints.read_offset_checkpoint(b"") == {}
    data = log_layout.leader_epoch_checkpoint([(0, 0), (4, 17)])
    assert checkpoints.read_leader_epoch_checkpoint(data) == [(0, 0), (4, 17)]
    metadata = log_layout.partition_metadata("t")
    assert checkpoints.read_partition_metadata(metadata) == log_layout.topic_id("t")
    properties = checkpoints.read_meta_properties(b"#x\nnode.id=3\ncluster.id=c\nsecret=s\n")
    assert properties == {"node.id": "3", "cluster.id": "c"}
    assert checkpoints.read_clean_shutdown(b"") is None
    assert checkpoints.read_clean_shutdown(b'{"version":0,"brokerEpoch":9}') == 9


@pytest.mark.parametrize(
    "data",
    [
        b"0",
        b"1\n0\n",
        b"0\n2\nt 0 1\n",
        b"0\n1\nt 0\n",
        b"0\n1\nt 0 x\n",
        b"0\n1\nt 0 99999999999999999999\n",
        b"0\n1\nt/../x 0 1\n",
        b"0\n1\n\x1b[31m 0 1\n",
        "0\n1\nt 0 \u0663\n".encode(),
        b"\xff\xfe",
    ],
)
def test_bad_offset_checkpoints(data: bytes) -> None:
    with pytest.raises(WireError):
        checkpoints.read_offset_checkpoint(data)


@pytest.mark.parametrize("data", [b"", b"version: 1\ntopic_id: x", b"version: 0\ntopic_id: short"])
def test_bad_partition_metadata(data: bytes) -> None:
    with pytest.raises(WireError):
        checkpoints.read_partition_metadata(data)


@pytest.mark.parametrize("data", [b"x", b"[]", b"{}", b'{"version":"0"}', b"[" * 100_000])
def test_bad_clean_shutdown(data: bytes) -> None:
    with pytest.raises(WireError):
        checkpoints.read_clean_shutdown(data)


@pytest.mark.parametrize("folder", all_recordings(), ids=lambda folder: folder.name)
def test_every_checkpoint_of_the_recordings_is_read(folder: Path) -> None:
    plan = plan_inputs(folder / "logs")
    assert not plan.unread
    assert {file.replica_id for file in plan.files} <= {log.replica_id for log in plan.replicas}
    for directory in plan.log_dirs:
        assert (directory.broker_id is not None) == Path(directory.path, "meta.properties").exists()


def test_directory_names() -> None:
    assert log_dir.parse_name("a-b-12") == log_dir.PartitionDir("a-b", 12, "")
    code = "0123456789abcdef" * 2
    for suffix in ("future", "delete", "stray"):
        parsed = log_dir.parse_name(f"t-0.{code}-{suffix}")
        assert parsed == log_dir.PartitionDir("t", 0, suffix)
    for name in (
        "t",
        "t-",
        "-1",
        "t-01",
        "t-9999999999",
        "t-1\n",
        "t\x1b-1",
        "..-x",
        ".-1x",
        "é-1",
    ):
        assert log_dir.parse_name(name) is None


def test_file_names() -> None:
    stem = "00000000000000000042"
    for kind in ("log", "index", "timeindex", "snapshot", "txnindex"):
        assert log_dir.parse_file(f"{stem}.{kind}") == log_dir.SegmentFile(42, kind, "")
        for suffix in ("deleted", "cleaned", "swap"):
            parsed = log_dir.parse_file(f"{stem}.{kind}.{suffix}")
            assert parsed == log_dir.SegmentFile(42, kind, suffix)
    parsed = log_dir.parse_file(f"{stem}-0000000001.checkpoint")
    assert parsed == log_dir.SegmentFile(42, "checkpoint", "")
    for name in (
        f"{stem}.log\n",
        f"{stem}.txt",
        "42.log",
        f"{stem}-0000000001.log",
        f"{'9' * 20}.log",
    ):
        assert log_dir.parse_file(name) is None


def list_swap_states() -> list[dict[str, str]]:
    """Returns which file each name stands for, before and after each rename that merges segments 0 and 10."""
    kinds = ("log", "index", "timeindex", "txnindex")
    names = {f"{base:020d}.{kind}": f"{base:020d}.{kind}" for base in (0, 10, 20) for kind in kinds}
    names |= {f"new {kind}": f"{0:020d}.{kind}.cleaned" for kind in kinds}
    states = [dict(names)]

    def rename(file: str, name: str) -> None:
        names[file] = name
        states.append(dict(names))

    for kind in kinds:
        rename(f"new {kind}", f"{0:020d}.{kind}.swap")
    for base in (0, 10):
        for kind in kinds:
            rename(f"{base:020d}.{kind}", f"{base:020d}.{kind}.deleted")
    for kind in kinds:
        rename(f"new {kind}", f"{0:020d}.{kind}")
    return [{name: file for file, name in state.items()} for state in states]


def test_a_swap_that_was_interrupted_loses_nothing() -> None:
    for state in list_swap_states():
        current = log_dir.complete_swaps(state)
        assert {file.suffix for file in current.values()} == {""}
        assert len(set(current.values())) == len(current), "one file of each kind and offset"
        used = {state[name] for name in current}
        logs = {file for file in used if file.endswith("log")}
        old, new = {f"{0:020d}.log", f"{10:020d}.log"}, {"new log"}
        assert old <= logs or new <= logs, state
        assert f"{20:020d}.log" in logs
        assert new <= logs or "new txnindex" not in used, "an index of another segment"
        assert old <= logs or "new txnindex" in used


def test_a_split_that_was_not_finished_is_dropped() -> None:
    names = [f"{0:020d}.log", f"{0:020d}.log.cleaned", f"{5:020d}.log.swap", f"{9:020d}.log"]
    assert sorted(log_dir.complete_swaps(names)) == [names[0], names[3]]


def test_partition_of_an_id() -> None:
    assert log_dir.partition_for("kafka-txn-0", 50) == 30
    assert log_dir.partition_for("my-group", 50) == 12
    assert log_dir.compute_java_hash("kafka-txn-0") == -1469191130
    assert log_dir.compute_java_hash("my-group") == -1906497762
    assert log_dir.compute_java_hash("polygenelubricants") == -(2**31)
    assert log_dir.partition_for("polygenelubricants", 50) == 0
    assert log_dir.compute_java_hash("\U0001f600") == 0xD83D * 31 + 0xDE00
