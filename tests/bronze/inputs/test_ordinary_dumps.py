"""A dump that was recorded, joined, repeated or packed gives the rows of the clean text, or names the cause."""

import gzip
import io
import lzma
import tarfile
import zipfile
from dataclasses import replace

import google_crc32c
import pytest

from pipeline.bronze.coverage.certainty_limits import find_edited_copies, list_unread
from pipeline.bronze.ingest.tasks import balance_tasks, list_tasks
from pipeline.bronze.inputs import text_input, text_stream
from pipeline.bronze.inputs.text_flaws import WRAPPED
from pipeline.wire.dump_text import marker as marker_module
from pipeline.wire.dump_text import reader
from pipeline.wire.dump_text.marker import recover_marker
from pipeline.wire.dump_text.section import EDITED, LOST_LETTERS, NO_DECODER
from tests.bronze.inputs.reading import DUMPS, LOG, plan_inputs, read_tasks, write_files
from tests.bronze.inputs.test_large_texts import ingest, print_batch, print_heading
from tests.support import builders
from tests.support.dump_sections import parse
from tests.support.log_layout import segment_name
from tests.support.segments import read_and_split

TXN_LOG = "__transaction_state-0"


def print_segment(first, end, partition="a-0", payload=None, crc=1):
    batches = (
        print_batch(offset, payload)
        .replace(b"position: %d" % (offset * 100), b"position: %d" % ((offset - first) * 100))
        .replace(b"crc: 1", b"crc: %d" % crc)
        for offset in range(first, end)
    )
    start = b"Log starting offset: %d\n" % first
    return print_heading(partition, segment_name(first)) + start + b"".join(batches)


def read_logs(folder, files):
    """Returns the topic and the offsets of each replica of an input without a flaw."""
    plan, ingested, batches = ingest(write_files(folder, files))
    assert not [*plan.unread, *ingested.text_flaws, *ingested.unreadable]
    return sorted(
        (log.topic, sorted(b["base_offset"] for b in batches if b["replica_id"] == log.replica_id))
        for log in plan.replicas
    )


def explain(folder, text, name="a.txt"):
    return " ".join(
        doubt.message for doubt in list_unread(plan_inputs(write_files(folder, {name: text})))
    )


A, B, EMPTY = print_segment(0, 2), print_segment(0, 3, "b-0"), print_segment(0, 0, "c-0")
CLEAN = [("a", [0, 1]), ("b", [0, 1, 2]), ("c", [])]


@pytest.mark.parametrize(
    ("before", "end"),
    [
        (b"\x1b[?2004h$ dump\r\n\x1b[?2004l\r", b"\r\n"),
        (b"\x1b]0;root@broker\x07\x1b]133;C\x1b\\\x1b(B\x1b>", b"\n"),
        (b"waiting 100%\r", b"\n"),
        (b"sh-5.2$ ", b"\n"),
        (b"", b""),
        (b"```", b"```\n"),
        (b"{code:java}", b"{code}\n"),
        (b"{noformat}\n", b"{noformat}\nThanks\n"),
        (b"", b"\nNon-consecutive offsets in x\n  -1 is followed by 50\n"),
    ],
)
@pytest.mark.parametrize("payload", [None, b"v", "ä".encode() * 50 + b"\xff"])
def test_what_surrounds_a_dump_changes_nothing(before, end, payload, tmp_path):
    dumps = (print_segment(0, 2, payload=payload), B, EMPTY)
    text = b"".join(before + dump.removesuffix(b"\n") + end for dump in dumps)
    assert read_logs(tmp_path, {"dump.txt": text}) == CLEAN


@pytest.mark.parametrize("payload", [print_heading("x-0").strip(), b"```"])
def test_a_payload_may_end_like_a_heading_or_a_fence(payload, tmp_path):
    assert read_logs(tmp_path, {"a.txt": print_segment(0, 2, payload=payload)}) == CLEAN[:1]


@pytest.mark.parametrize(
    "ranges",
    [
        [(0, 1), (0, 3), (3, 8)],
        [(0, 3), (3, 8), (0, 1)],
        [(0, 3), (3, 3), (3, 6), (6, 8)],
        [(0, 1), (0, 3), (3, 4), (3, 8)],
        [(0, 3), (0, 3), (3, 8)],
    ],
)
@pytest.mark.parametrize("name", ["dump.txt", "dump.gz", "{}.txt", "a-0/{}.txt"])
def test_a_segment_that_was_dumped_again_counts_once(ranges, name, tmp_path):
    files = {}
    for number, (first, end) in enumerate(ranges):
        text = print_segment(first, end, payload=b"v" if number else None)
        pack = gzip.compress if name.endswith(".gz") else bytes
        files[name.format(number)] = files.get(name.format(number), b"") + pack(text)
    assert read_logs(tmp_path, files) == [("a", list(range(8)))]


@pytest.mark.parametrize(
    ("dumps", "ends"),
    [
        ([print_segment(0, 1, crc=2), print_segment(0, 3), print_segment(3, 5)], [1, 5]),
        (
            [print_segment(0, 2), print_segment(2, 5), print_segment(0, 3), print_segment(3, 6)],
            [5, 6],
        ),
        (
            [print_segment(0, 2), print_segment(2, 4), print_segment(0, 2), print_segment(2, 5)],
            [4, 5],
        ),
    ],
    ids=["other batches", "other segments", "a follower"],
)
def test_two_brokers_in_one_text_stay_two_replicas(dumps, ends, tmp_path):
    logs = read_logs(tmp_path, {"dump.txt": b"".join(dumps)})
    assert logs == [("a", list(range(end))) for end in ends]


def pack_archive(name, files):
    packed = io.BytesIO()
    if name.endswith(".zip"):
        with zipfile.ZipFile(packed, "w", zipfile.ZIP_DEFLATED) as archive:
            for member, data in files.items():
                archive.writestr(member, data)
    else:
        with tarfile.open(fileobj=packed, mode="w:gz" if "gz" in name else "w") as archive:
            for member, data in files.items():
                info = tarfile.TarInfo(member)
                info.size = len(data)
                archive.addfile(info, io.BytesIO(data))
    return {name: packed.getvalue()}


@pytest.mark.parametrize("name", ["x.zip", "x.tar", "x.tar.gz"])
def test_texts_in_an_archive_are_read(name, tmp_path):
    files = {f"a-0_{LOG}.txt": A, "d/rest.txt.gz": gzip.compress(B + EMPTY), "README": b"notes"}
    assert read_logs(tmp_path / "whole", pack_archive(name, files)) == CLEAN
    failed = write_files(tmp_path / "failed", pack_archive(name, files | {"c.txt": b"Killed\n"}))
    assert [file.name for file in plan_inputs(failed).unread] == [f"{name}/c.txt"]


def test_a_compressed_archive_is_not_unpacked_again_for_each_text(tmp_path, monkeypatch):
    files = {
        f"{number}.txt": print_segment(0, 9 - number, f"a-{number}")
        + print_segment(0, 2, f"b-{number}")
        for number in reversed(range(8))
    }
    # Otherwise the whole archive would fit into the buffer of gzip.
    reader = io.BufferedReader
    monkeypatch.setattr(io, "BufferedReader", lambda raw, size=8192: reader(raw, size))
    rewinds = []
    rewind = gzip._GzipReader._rewind
    monkeypatch.setattr(gzip._GzipReader, "_rewind", lambda self: rewinds.append(rewind(self)))
    (tasks,) = balance_tasks(
        list_tasks(plan_inputs(write_files(tmp_path, pack_archive("x.tgz", files)))), 4
    )
    assert (len(read_tasks(*tasks)["batch"]), len(rewinds)) == (60, 1)


def test_gzip_is_recognised_by_its_content(tmp_path):
    assert read_logs(tmp_path, {"a.gz": A, "b.txt": gzip.compress(B + EMPTY)}) == CLEAN


def print_keyed(offset, key, key_size, value):
    text = print_batch(offset).decode().replace("keySize: -1", f"keySize: {key_size}")
    return text.replace("[]", f"[] key: {key} payload: {value}")


def print_state(offset, name, producer_id):
    value = (
        f"producerId:{producer_id},producerEpoch:0,state=Empty,partitions=[],"
        "txnLastUpdateTimestamp=7,txnTimeoutMs=60000"
    )
    key = f"transaction_metadata::transactionalId={name}"
    return print_keyed(offset, key, 4 + len(name.encode()), value)


def list_flaws(folder, text):
    plan, ingested, _ = ingest(write_files(folder, {"a.txt": text}))
    plan = replace(plan, unread=plan.unread + ingested.text_flaws)
    assert len(find_edited_copies(plan)) == len(plan.unread)
    return [file.reason for file in plan.unread]


@pytest.mark.parametrize("encoding", ["ascii", "latin-1", "utf-8"])
@pytest.mark.parametrize(
    ("second", "is_alike"), [(("köln", 1), False), (("東京", 2), False), (("käln", 2), True)]
)
def test_lost_letters_matter_only_if_two_ids_look_alike(encoding, second, is_alike, tmp_path):
    states = (print_state(0, "köln", 1), print_state(0, *second))
    text = b"".join(
        print_heading(TXN_LOG, segment_name(number)) + state.encode(encoding, "replace")
        for number, state in enumerate(states)
    )
    assert list_flaws(tmp_path, text) == [LOST_LETTERS] * (is_alike and encoding != "utf-8")


@pytest.mark.parametrize(
    ("group", "reasons"), [("köln", []), ("k?ln", [LOST_LETTERS]), ("koln", [EDITED])]
)
def test_a_group_with_lost_letters_is_no_edit(group, reasons, tmp_path):
    commit = print_keyed(0, f"offset_commit::group={group},partition=t-0", 16, "offset=5")
    assert list_flaws(tmp_path, print_heading("__consumer_offsets-0") + commit.encode()) == reasons


@pytest.mark.parametrize("outcome", [0, 1])
@pytest.mark.parametrize(
    ("delay_ms", "is_found"), [(0, True), (1, True), (2000, True), (2001, False)]
)
def test_a_marker_with_append_time_gets_its_type(outcome, delay_ms, is_found):
    marker = bytearray(builders.marker(0, outcome, coordinator_epoch=3))
    marker[22] |= 8  # LogAppendTime
    marker[35:43] = (int.from_bytes(marker[27:35]) + delay_ms).to_bytes(8)
    marker[17:21] = google_crc32c.value(bytes(marker[21:])).to_bytes(4)
    (batch,), _ = read_and_split(bytes(marker))
    assert recover_marker(batch) == ((outcome, 3) if is_found else None)


def test_no_other_time_of_a_marker_fits_another_type_or_epoch():
    """Two times within the limit differ in their lowest 11 bits, and in a run of bits above them."""
    assert marker_module.MAX_APPEND_DELAY_MS < 1 << 11
    changes = marker_module._tabulate_changes()

    def checksum(bits):
        return google_crc32c.value(bits.to_bytes(8) + bytes(43))

    differences = {(1 << top) - 2048 | low for top in range(11, 45) for low in range(2048)} - {0}
    assert not any(checksum(bits) ^ checksum(0) in changes for bits in differences)
    assert checksum(43_139) ^ checksum(0) in changes


def wrap(text, width):
    rows = text.split(b"\n")
    return b"\n".join(row[at : at + width] for row in rows for at in range(0, len(row), width))


CAUSES = {
    "pdsh": (b"".join(b"broker1: " + row for row in A.splitlines(True)), "prefix"),
    "xz": (lzma.compress(A), "Unpack it"),
    "spoiled gzip": (gzip.compress(A)[:20] + b"\r" + gzip.compress(A)[20:], "damaged"),
    "wide terminal": (wrap(B, len(B.splitlines()[2]) - 6), WRAPPED),
    "header": (A.replace(b"[]", b"[a\nb]"), ".log files"),
    "id": (print_heading(TXN_LOG) + print_state(0, "a\nb", 1).encode(), ".log files"),
    "raw": (
        print_heading(TXN_LOG) + print_keyed(0, "\0\0\0\1a", 5, "\0").encode(),
        "--transaction-log-decoder",
    ),
}


@pytest.mark.parametrize("case", CAUSES)
def test_the_message_names_the_cause(case, tmp_path):
    text, cause = CAUSES[case]
    assert cause in explain(tmp_path, text)


def test_only_raw_bytes_suggest_a_decoder():
    for case, is_raw in (("raw", True), ("id", False)):
        (section,) = parse(CAUSES[case][0])
        assert (NO_DECODER in {line.reason for line in section.not_read}) == is_raw


def test_a_cut_line_counts_once(tmp_path):
    text = (DUMPS / "09-txnstate-abort-state.txt").read_bytes().rstrip()
    number = text.count(b"\n") + 1
    assert f"(line {number})" in explain(tmp_path, text[: text.rindex(b" payload: ")])


@pytest.mark.parametrize(
    ("module", "limit", "line"),
    [
        (text_input, "MAX_FOREIGN_HEADINGS", b"Dumping x\n"),
        (text_stream, "RATIO_FROM_BYTES", b" " * 9999),
    ],
)
def test_a_text_past_a_limit_is_refused(module, limit, line, tmp_path, monkeypatch):
    monkeypatch.setattr(module, limit, 50)
    write_files(tmp_path, {"a.gz": gzip.compress(A + line * 60)})
    assert [file.reason for file in plan_inputs(tmp_path).unread] == ["too_large"]


def test_planning_does_not_skip_foreign_lines_after_a_log(tmp_path):
    write_files(tmp_path, {"a.txt": A + b"\n" * 2 * reader.MAX_FOREIGN_LINES})
    assert [file.reason for file in plan_inputs(tmp_path).unread] == ["too_large"]
