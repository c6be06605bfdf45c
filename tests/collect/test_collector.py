"""The collector on a broker's host: one file, the order, later runs, and what goes wrong."""

import ast
import errno
import os
import random
import shutil
import subprocess
import sys
import tarfile
from pathlib import Path
from unittest.mock import Mock

import pytest

from jobs import cli
from pipeline import collect
from pipeline.bronze.inputs.plan import build_plan
from tests.collect.collecting import (
    LOG,
    collect_segment,
    copy_recording,
    read_batches,
    run,
    write_log_dir,
)
from tests.support import builders
from tests.support.recordings import recording
from tests.support.texts import find_numbers

SCRIPT = Path(collect.__file__).read_bytes()


def build_log(offsets, leader_epoch=0):
    records = [builders.Rec(None, random.Random(1).randbytes(16_000))]
    return b"".join(
        builders.batch(at, records, partition_leader_epoch=leader_epoch) for at in offsets
    )


def read_files(copy):
    files = (path for path in copy.rglob("*") if path.is_file() and path.name != "copy.json")
    return {path.relative_to(copy): path.read_bytes() for path in files}


def count_read_bytes(capsys):
    """The summary counts the bytes that were read, the bytes of the copy, and its files."""
    lines = map(find_numbers, capsys.readouterr().err.replace(",", "").splitlines())
    return int([numbers for numbers in lines if len(numbers) == 3][-1][0])


def call_before_writing(monkeypatch, action):
    write = collect._Folder.write
    monkeypatch.setattr(collect._Folder, "write", lambda *given: (action(given[1]), write(*given)))


def test_from_standard_input_to_standard_output_in_order(tmp_path):
    ast.parse(SCRIPT, feature_version=(3, 8))
    logs, archive = recording("14a") / "logs", tmp_path / "copy.tar"
    python = os.environ.get("OLDEST_PYTHON", sys.executable)
    command = [python, "-I", "-S", "-", logs, "--output", "-"]
    archive.write_bytes(subprocess.check_output(command, input=SCRIPT))
    with tarfile.open(archive) as tar:
        names = [name for name in tar.getnames() if not name.endswith(("json", "shutdown"))]
    steps = [name.count("/") + ("__transaction_state" in name) for name in names]
    assert steps == sorted(steps)
    assert set(steps) == {1, 2, 3}
    plan = build_plan([str(archive)])
    assert (len(plan.files), plan.unread) == (len(build_plan([str(logs)]).files), ())


def test_no_method_is_newer_than_the_oldest_python():
    """These came with Python 3.9 and 3.10. The grammar does not show them."""
    nodes = ast.walk(ast.parse(SCRIPT))
    used = {node.attr for node in nodes if isinstance(node, ast.Attribute)}
    assert not used & {"removeprefix", "removesuffix", "is_relative_to", "with_stem", "bit_count"}


def test_a_hundredth_and_then_only_what_is_new(tmp_path, capsys):
    data = build_log(range(200))
    index = b"".join(at.to_bytes(4) + (at * len(data) // 200).to_bytes(4) for at in range(1, 200))
    write_log_dir(tmp_path, {f"orders-0/{0:020d}.index": index.ljust(10 << 20, b"\0")})
    log, copy = collect_segment(tmp_path, "orders", data + build_log([200])[:99])
    assert sum(map(len, read_files(tmp_path / "copy").values())) < len(data) / 100
    assert count_read_bytes(capsys) > len(data) * 0.9
    collect_segment(tmp_path, "orders", build_log(range(202)))
    assert count_read_bytes(capsys) < len(data) / 40
    assert read_batches(copy) == read_batches(log)


@pytest.mark.parametrize("end", [3, 5, 8])
def test_a_truncated_log_is_collected_again(end, tmp_path):
    collect_segment(tmp_path, "orders", build_log(range(5)))
    log, copy = collect_segment(
        tmp_path, "orders", build_log(range(3)) + build_log(range(3, end), 1)
    )
    assert read_batches(copy) == read_batches(log)


def test_a_later_run_equals_a_first_one(tmp_path):
    logs = copy_recording("10a", tmp_path)
    copy = run(logs, tmp_path / "copy")
    shutil.rmtree(min(logs.glob("*/__transaction_state-*")))
    max(logs.rglob("*.log")).unlink()
    (logs / "broker-1/.kafka_cleanshutdown").unlink()
    min(copy.rglob("*.headers")).write_bytes(b"damaged")
    assert read_files(run(logs, copy)) == read_files(run(logs, tmp_path / "first"))


def test_an_interrupted_run_does_not_pass_and_is_continued(tmp_path, monkeypatch):
    def fill_disk(name):
        if "__transaction_state" in name:
            raise OSError(errno.ENOSPC, "No space left on device")

    logs = recording("02") / "logs"
    before = read_files(run(logs, tmp_path))
    call_before_writing(monkeypatch, fill_disk)
    plan = build_plan([str(run(logs, tmp_path, code=4))])
    assert plan.unread[0].name.endswith("copy.json")
    assert plan.log_dirs[0].manifest.finished_ms is None
    assert not plan.log_dirs[0].is_clean_shutdown
    monkeypatch.undo()
    run(logs, tmp_path, "--only-coordinators", code=2)
    assert read_files(run(logs, tmp_path)) == before


def test_a_broker_that_starts_and_deletes_a_topic_meanwhile(tmp_path, monkeypatch):
    def start_broker(name):
        if "/a-0/" in name:
            shutil.rmtree(logs / "a-0")
            (logs / ".kafka_cleanshutdown").unlink()

    names = (f"a-0/{LOG}", f"a-0/{5:020d}.log", f"b-0/{LOG}", ".kafka_cleanshutdown")
    logs = write_log_dir(tmp_path, dict.fromkeys(names, b""))
    call_before_writing(monkeypatch, start_broker)
    copy = run(logs, tmp_path / "copy") / "broker-1"
    assert sorted(os.listdir(copy)) == ["b-0", "copy.json", "meta.properties"]


def test_only_coordinators(tmp_path):
    names = (f"__transaction_state-0/{LOG}", f"orders-0/{LOG}")
    copy = run(write_log_dir(tmp_path, dict.fromkeys(names, builders.batch())), tmp_path / "copy")
    started_ms = build_plan([str(copy)]).log_dirs[0].manifest.started_ms
    logs = write_log_dir(tmp_path, dict.fromkeys(names, builders.batch() + builders.batch(1)))
    plan = build_plan([str(run(logs, copy, "--only-coordinators"))])
    assert [len(read_batches(file.path)) for file in plan.files] == [2, 1]
    assert (plan.log_dirs[0].manifest.started_ms, plan.unread) == (started_ms, ())


def test_a_file_that_cannot_be_read_is_named(tmp_path, capsys):
    logs = write_log_dir(tmp_path, {f"orders-0/{5:020d}.log": builders.batch(5)})
    os.mkfifo(logs / "orders-0" / LOG)
    (unread,) = build_plan([str(run(logs, tmp_path / "copy", code=3))]).unread
    assert (unread.name, unread.detail) == (f"broker-1/orders-0/{LOG}", collect.NOT_REGULAR)
    assert LOG in capsys.readouterr().err


def test_one_disk_does_not_replace_another_of_the_same_broker(tmp_path, capsys):
    first, second = (
        write_log_dir(tmp_path / "disks" / name, {f"{name}-0/{LOG}": b""}) for name in "ab"
    )
    for source in (second, tmp_path / "disks"):
        run(source, run(first, tmp_path / "copy"), code=2)
        assert ascii(str(tmp_path / "copy")) in capsys.readouterr().err
    assert len(build_plan([str(run(tmp_path / "disks", tmp_path / "both"))]).replicas) == 2


def test_the_rate(tmp_path, monkeypatch):
    waits = []
    # Only the collector gets this clock. Other threads sleep too, such as that of Py4J.
    clock = Mock(wraps=collect.time, sleep=waits.append, monotonic=lambda: sum(waits))
    monkeypatch.setattr(collect, "time", clock)
    logs = write_log_dir(tmp_path, {f"orders-0/{LOG}": build_log(range(200))})
    run(logs, tmp_path / "copy", "--max-bytes-per-second", "100k")
    assert sum(waits) == pytest.approx(32, abs=1)


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux can read past the page cache")
def test_an_older_kernel_reads_sealed_segments_directly(tmp_path, monkeypatch):
    direct_sizes, preadv = [], os.preadv

    def refuse_flags(descriptor, buffers, position, flags):
        if flags:
            raise OSError(errno.EOPNOTSUPP, "Operation not supported")
        assert collect.fcntl.fcntl(descriptor, collect.fcntl.F_GETFL) & os.O_DIRECT
        direct_sizes.append(os.fstat(descriptor).st_size)
        return preadv(descriptor, buffers, position)

    write_log_dir(tmp_path, {f"orders-0/{99:020d}.log": builders.batch(99)})
    try:
        os.close(os.open(tmp_path / "logs/meta.properties", os.O_DIRECT))
    except OSError:
        pytest.skip("the temporary folder does not support O_DIRECT")
    monkeypatch.setattr(os, "preadv", refuse_flags)
    log, copy = collect_segment(tmp_path, "orders", build_log(range(99)))
    assert set(direct_sizes) == {log.stat().st_size}
    assert read_batches(copy) == read_batches(log)


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ("absent --output copy", "absent"),
        ("logs/broker-1/__transaction_state-0 --output copy", "__transaction_state-0"),
        ("logs --output logs/broker-1/copy", "log.dirs"),
        ("logs/broker-1 --output logs", "'logs/broker-1'"),
        ("logs --output copy --max-bytes-per-second fast", "50M"),
        ("logs", "--output"),
    ],
)
def test_wrong_usage_changes_nothing(arguments, message, tmp_path, monkeypatch, capsys):
    copy_recording("06", tmp_path)
    before = read_files(tmp_path)
    monkeypatch.chdir(tmp_path)
    assert cli.run(["collect", *arguments.split()]) == 2
    (line,) = capsys.readouterr().err.splitlines()
    assert message in line
    assert read_files(tmp_path) == before


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        ('"version": 2', '"version": 3', "format 3"),
        ('"files"', '"fales"', "copy.json"),
    ],
)
def test_a_newer_or_garbled_copy_is_left_alone(old, new, message, tmp_path, capsys):
    logs = write_log_dir(tmp_path, {f"orders-0/{LOG}": builders.batch()})
    manifest = run(logs, tmp_path / "copy") / "broker-1/copy.json"
    manifest.write_text(manifest.read_text().replace(old, new))
    run(logs, tmp_path / "copy", "--only-coordinators", code=2)
    assert message in capsys.readouterr().err
    assert new in manifest.read_text()
