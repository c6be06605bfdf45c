"""A file that was altered in transit is reported with that cause, and not as damage."""

import base64
import gzip
import shutil
from pathlib import Path

import pytest

from pipeline.bronze.coverage.certainty_limits import list_unread
from pipeline.wire.altered import ONLY_ZEROS, OTHER_TEXT
from tests.bronze.inputs.reading import LOG, list_reasons, plan_inputs, read_input, write_files
from tests.support import builders
from tests.support.recordings import recording
from tests.support.texts import has_facts, has_parts

ALTERED = {
    "FTP in text mode": ("LF ... CR LF", lambda data: data.replace(b"\n", b"\r\n")),
    "FTP to an old Mac": ("LF ... CR)", lambda data: data.replace(b"\n", b"\r")),
    "saved as text": ("UTF-8", lambda data: data.decode("utf-8", "replace").encode()),
    "Latin-1 to UTF-8": ("Latin-1", lambda data: data.decode("latin-1").encode()),
    "PowerShell": ("UTF-16", lambda data: data.decode("cp437").encode("utf-16")),
    "7 bits": (" 7 ", lambda data: bytes(byte & 0x7F for byte in data)),
    "base64": ("base64 -d", base64.encodebytes),
    "hexadecimal": ("xxd -r -p", lambda data: data.hex().encode()),
    "gzip": ("gunzip", gzip.compress),
    "web page": ("HTML", lambda _: b"<!DOCTYPE html><html><body>404 Not Found</body></html>"),
    "Git LFS": ("git lfs pull", lambda _: b"version https://git-lfs.github.com/spec/v1\noid sha256:0\n"),
    "log of a program": (OTHER_TEXT, lambda _: b"[2026-11-27 23:53:22,403] INFO started\n" * 9),
}  # fmt: skip


def read_causes(root):
    rows = read_input(root)
    assert set(list_reasons(rows)) == {"altered"}
    return {row["file"]: row["explanation"] for row in rows["unreadable"]}


@pytest.fixture
def logs(tmp_path):
    """A sound copy of a real broker's logs."""
    return Path(shutil.copytree(recording("02") / "logs", tmp_path / "logs"))


@pytest.mark.slow
@pytest.mark.parametrize("way", ALTERED)
def test_the_cause_is_named_and_nothing_is_damage(way, logs):
    words, alter = ALTERED[way]
    changed = set()
    for log in logs.rglob("*.log"):
        data = log.read_bytes()
        if data and alter(data) != data:
            log.write_bytes(alter(data))
            changed.add(str(log.relative_to(logs)))
    causes = read_causes(logs)
    assert causes.keys() == changed
    assert all(has_parts(cause, words) for cause in causes.values())


def test_one_lost_cr_is_found_by_the_checksum(logs):
    (log,) = (log for log in logs.rglob("*.log") if b"\r\n" in log.read_bytes())
    log.write_bytes(log.read_bytes().replace(b"\r\n", b"\n"))
    (cause,) = read_causes(logs).values()
    assert has_parts(cause, "CR LF ... LF")


def test_damage_stays_damage(logs):
    largest = sorted(logs.rglob("*.log"), key=lambda log: log.stat().st_size)[-2:]
    data = bytearray(largest[0].read_bytes())
    data[len(data) // 2] ^= 1
    largest[0].write_bytes(data)
    largest[1].write_bytes(largest[1].read_bytes()[:-5])
    assert set(list_reasons(read_input(logs))) == {"crc", "torn_tail"}


@pytest.mark.parametrize("later_value", [b"\r\n", b"\r"])
def test_a_repeated_offset_is_no_conversion(tmp_path, later_value):
    first = builders.batch(0)
    assert b"\r" not in first
    content = first + first + builders.batch(1, [builders.Rec(value=later_value)])
    rows = read_input(write_files(tmp_path, {f"t-0/{LOG}": content}))
    assert list_reasons(rows) == ["offset_regression"]


def test_zeros_in_place_of_an_older_segment(logs):
    log = max(logs.rglob("*.log"), key=lambda log: log.stat().st_size)
    zeros = bytes(log.stat().st_size)
    log.write_bytes(zeros)
    assert set(list_reasons(read_input(logs))) == {"zero_tail"}, "it may be preallocated"
    log.with_name(f"{10**6:020d}.log").write_bytes(b"")
    (cause,) = read_causes(logs).values()
    assert cause == ONLY_ZEROS


@pytest.mark.parametrize(
    ("name", "advice"),
    [
        (f"{LOG}.txt", f" {LOG}"),
        (f"{0:020d} (1).log", f" {LOG}"),
        (LOG.upper(), f" {LOG}"),
        (f"{LOG}.gz", "gunzip"),
        (f".{LOG}.icloud", "iCloud"),
        (f"{LOG}.dvc", "dvc pull"),
        (f"{LOG}.filepart", ".filepart"),
        (f".{LOG}.headers.tmp", "Run that command again"),
    ],
)
def test_a_renamed_segment_is_reported_unless_the_original_is_there(tmp_path, name, advice):
    data = gzip.compress(b"\0\1") if name.endswith(".gz") else b"\0\1"
    (sentence,) = map(str, list_unread(plan_inputs(write_files(tmp_path, {f"t-0/{name}": data}))))
    assert name in sentence
    assert advice in sentence
    assert list_unread(plan_inputs(write_files(tmp_path, {f"t-0/{LOG}": b""}))) == []


def test_many_files_make_one_sentence(logs):
    for file in logs.rglob("*-checkpoint"):
        file.write_bytes(b"version https://git-lfs.github.com/spec/v1\noid sha256:0\n")
    (sentence,) = map(str, list_unread(plan_inputs(logs)))
    assert has_facts(sentence, len(list(logs.rglob("*-checkpoint"))))
    assert "git lfs pull" in sentence
