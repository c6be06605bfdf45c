"""Dump texts in pieces: holes, payloads that look like lines, folders of texts, and bounded memory."""

import gzip
import random
import tracemalloc
from itertools import chain, repeat

import pytest

from pipeline.bronze.coverage.certainty_limits import list_unread
from pipeline.bronze.coverage.doubts import DoubtKind
from pipeline.bronze.ingest import read_text
from pipeline.bronze.ingest.bronze import read_segments
from pipeline.bronze.ingest.entry import WHOLE_LOG_DIR, get_row_kind, parse_details
from pipeline.bronze.ingest.read_file import read_task
from pipeline.bronze.ingest.tasks import balance_tasks, list_tasks
from pipeline.bronze.inputs import missed_texts, text_input, text_stream
from pipeline.storage import workers
from pipeline.wire.batch import MISSING_LINES
from pipeline.wire.dump_text import outline, reader, section_reader
from pipeline.wire.dump_text.marker import recover_marker
from pipeline.wire.dump_text.reader import parse_pieces
from pipeline.wire.dump_text.section_reader import SectionReader
from pipeline.wire.dump_text.window import TextWindow
from pipeline.wire.limits import MIB
from tests.bronze.inputs.reading import DUMPS, LOG, plan_inputs, read_tasks, write_files
from tests.support import builders
from tests.support.counts import choose_count
from tests.support.dump_sections import parse
from tests.support.segments import read_and_split

FORGER = 666


def print_batch(offset, payload=None, *, producer_id=1):
    """Prints as the tool does, which replaces bytes that are not UTF-8."""
    content = "" if payload is None else f" payload: {payload.decode('utf-8', 'replace')}"
    return (
        f"baseOffset: {offset} lastOffset: {offset} count: 1 baseSequence: {offset} lastSequence: {offset} "
        f"producerId: {producer_id} producerEpoch: 0 partitionLeaderEpoch: 0 isTransactional: true isControl: false "
        f"position: {offset * 100} CreateTime: 7 size: 100 magic: 2 compresscodec: none crc: 1 isvalid: true\n"
        f"| offset: {offset} CreateTime: 7 keySize: -1 valueSize: {len(payload or b'')} sequence: {offset} "
        f"headerKeys: []{content}\n"
    ).encode()


def print_heading(partition, name=LOG):
    return f"Dumping {partition}/{name}\n".encode()


def print_log(partition, offsets):
    return print_heading(partition) + b"".join(map(print_batch, offsets))


def make_payload(rng, offset):
    """Forged lines may even continue the real ones."""
    first = rng.choice([0, offset + 1, offset + 5])
    forged = b"".join(print_batch(first + at, b"x", producer_id=FORGER) for at in range(3))
    payloads = [b"plain", rng.randbytes(300), b"\n" + forged, b"\xff" * 500 + b"\n" + forged]
    return rng.choices([*payloads, b"\n" + print_heading("x-0") + forged], [20, 5, 1, 1, 0.3])[0]


def make_text(rng, count):
    has_payloads = rng.random() < 0.6
    return b"".join(
        (b"" if offset else print_heading(partition))
        + print_batch(offset, make_payload(rng, offset) if has_payloads else None)
        for partition in ("a-0", "b-0")
        for offset in range(count)
    )


def spoil(rng, text):
    rows = text.split(b"\n")
    for _ in range(rng.randrange(4)):
        at = rng.randrange(2, len(rows))
        changed = rows[at].replace(rng.choice([b": 1", b": 7", b": 0"]), b": 9", 1)
        rows[at : at + 1] = rng.choice(
            [[], [b"..."], [changed], [rows[at][:70]], rows[at - 2 : at + 1]]
        )
    return b"\n".join(rows)


def ingest(path):
    """Returns the plan, what the driver learns, and the batches."""
    plan = plan_inputs(path)
    rows = []

    def list_details(kind):
        details = (
            row for part in rows if get_row_kind(part) == kind for row in parse_details(part)
        )
        return [row for row in details if row["replica_id"] != WHOLE_LOG_DIR]

    def decode(whole):
        rows[:] = chain.from_iterable(map(read_task, list_tasks(plan, whole=whole)))
        return list_details("scan"), list_details("unreadable")

    ingested = read_segments(plan, decode)
    return (
        plan,
        ingested,
        [row for part in rows if get_row_kind(part) == "batch" for row in part.to_pylist()],
    )


def describe(path):
    plan, ingested, batches = ingest(path)
    # Each part names the leader epoch with which it begins, as for log files.
    segments = [row._replace(epoch_starts=()) for row in ingested.segments]
    reasons = {file.reason for file in plan.unread + ingested.text_flaws}
    return segments, ingested.unreadable, reasons, batches


def use_small_pieces(monkeypatch, rng):
    monkeypatch.setattr(outline, "STEP_BYTES", rng.randrange(500, 2000))
    monkeypatch.setattr(outline, "PART_BYTES", rng.randrange(2000, 9000))
    monkeypatch.setattr(outline, "MAX_LINE_BYTES", 4000)
    monkeypatch.setattr(read_text, "PIECE_BYTES", rng.randrange(1000, 9000))
    monkeypatch.setattr(text_stream, "_BLOCK_BYTES", rng.randrange(100, 9000))


@pytest.mark.parametrize("seed", range(choose_count(usual=20, large=400)))
def test_the_result_does_not_depend_on_the_cuts(seed, tmp_path, monkeypatch):
    rng = random.Random(seed)
    write_files(tmp_path, {"dump.txt": spoil(rng, make_text(rng, 90))})
    whole = describe(tmp_path)
    use_small_pieces(monkeypatch, rng)
    assert describe(tmp_path) == whole


@pytest.mark.parametrize("seed", range(choose_count(usual=20, large=400)))
def test_no_payload_becomes_a_batch_or_a_flaw(seed):
    sections = list(parse(make_text(random.Random(seed), 40)))
    assert [(part.topic, len(part.batches)) for part in sections] == [("a", 40), ("b", 40)]
    assert {batch.producer_id for part in sections for batch in part.batches} == {1}
    assert not any(part.not_read or part.holes for part in sections)


@pytest.mark.parametrize("start", [b"\n", b"\xff\n", "ää\n".encode()])
@pytest.mark.parametrize("cut", [0, 20])
def test_the_last_payload_cannot_add_batches(start, cut):
    forged = print_batch(5, producer_id=FORGER) + print_batch(6, producer_id=FORGER)
    text = print_batch(0, start + forged).replace("ä".encode(), b"?")
    (section,) = parse(text[: len(text) - cut])
    assert [batch.producer_id for batch in section.batches] == [1]


def test_the_shortcut_gives_what_the_lines_give(monkeypatch):
    rng = random.Random(1)
    texts = [path.read_bytes() for path in sorted(DUMPS.glob("*.txt"))]
    texts += [make_text(rng, 8) for _ in range(20)]
    texts += [spoil(rng, text) for text in texts * choose_count(usual=2, large=50)]
    quick = [list(parse(text)) for text in texts]
    monkeypatch.setattr(SectionReader, "add_plain_batches", lambda *_: False)
    for text, sections in zip(texts, quick):
        assert list(parse(text)) == sections


def test_tasks_share_a_long_log_and_report_its_flaws(tmp_path, monkeypatch):
    text = print_log("a-0", range(200)).replace(b" sequence: 100 ", b" sequence: 3 ")
    use_small_pieces(monkeypatch, random.Random(1))
    plan, ingested, batches = ingest(write_files(tmp_path, {"dump.txt": text}))
    assert len(balance_tasks(list_tasks(plan), 4)) == 4
    assert (len(batches), ingested.whole, plan.unread) == (200, (), ())
    (flaw,) = ingested.text_flaws
    assert (flaw.reason, "line 202" in flaw.detail) == ("edited", True)
    assert plan.list_replicas_of_text(flaw.name) == list(plan.replicas)


def test_the_driver_does_not_open_a_large_text(tmp_path, monkeypatch):
    class Elsewhere:
        def map(self, function, shares):
            return ([{file.path: None for file in unit} for unit in share] for share in shares)

    monkeypatch.setattr(text_input, "_SHARE_BYTES", 1000)
    for module in (text_input, text_stream, missed_texts):
        monkeypatch.delattr(module, "open_input")
    with workers.use_engine(Elsewhere()):
        assert not plan_inputs(write_files(tmp_path, {"a.txt": print_log("a-0", range(9))})).files


@pytest.mark.parametrize(
    ("name", "pack"),
    [("a.gz", gzip.compress), ("a.txt", lambda text: text.decode().encode("utf-16"))],
)
def test_a_packed_text_is_unpacked_once_for_all_sections(name, pack, tmp_path, monkeypatch):
    text = b"".join(print_log(f"t-{number}", range(30)) for number in range(5))
    use_small_pieces(monkeypatch, random.Random(2))
    (tasks,) = balance_tasks(list_tasks(plan_inputs(write_files(tmp_path, {name: pack(text)}))), 4)
    only_stream = [text_stream.read_blocks(str(tmp_path / name))]
    monkeypatch.setattr(text_stream, "read_blocks", lambda _: only_stream.pop())
    rows = read_tasks(*tasks)
    assert (len(rows["batch"]), rows["unreadable"]) == (150, [])


def test_an_endless_line_needs_bounded_memory():
    line = repeat(b"x" * MIB, 200)
    blocks = chain([print_batch(0, b"x")[:-1]], line, [b"\n", print_batch(1, b"x")])
    tracemalloc.start()
    try:
        count = sum(len(piece.batches) for piece in parse_pieces(TextWindow(blocks), MIB))
        peak = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    assert (count, peak < 100 * MIB) == (2, True)


@pytest.mark.parametrize(
    ("module", "limit", "line"),
    [
        (reader, "MAX_FOREIGN_LINES", b"\n"),
        (section_reader, "MAX_HELD_BYTES", print_batch(0).partition(b"\n")[2]),
        (text_input, "MAX_SECTIONS", print_heading("a-0")),
    ],
    ids=["blank lines", "records", "sections"],
)
def test_a_gzip_bomb_is_refused(module, limit, line, tmp_path, monkeypatch):
    monkeypatch.setattr(module, limit, 600)
    write_files(tmp_path, {"a.gz": gzip.compress(print_batch(0) + line * 700)})
    assert [file.reason for file in plan_inputs(tmp_path).unread] == ["too_large"]


@pytest.mark.parametrize(
    ("partition", "offsets", "hole"),
    [
        ("a-0", [0, 1, 4], (1, 4)),
        ("a-0", [2, 3], (None, 2)),
        ("__transaction_state-0", [0, 1], (None, 2)),
    ],
)
def test_missing_lines_are_a_hole(partition, offsets, hole, tmp_path):
    plan, ingested, _ = ingest(write_files(tmp_path, {"a.txt": print_log(partition, offsets)}))
    (row,) = ingested.unreadable
    assert (row.reason, row.after_offset, row.next_offset) == (MISSING_LINES, *hole)
    assert ingested.segments[0].hole_end_offset == hole[1]
    assert [doubt.kind for doubt in list_unread(plan, [row])] == [DoubtKind.NEEDS_DUMP]


def test_invalid_bytes_at_the_end_are_a_torn_tail(tmp_path):
    text = print_log("a-0", range(2)) + f"Found 30 invalid bytes at the end of {LOG}\n".encode()
    (row,) = ingest(write_files(tmp_path, {"a.txt": text}))[1].unreadable
    assert (row.reason, row.position, row.size_bytes, row.after_offset) == ("torn_tail", 200, 30, 1)


def test_a_folder_of_texts_is_one_dump(tmp_path):
    snapshot = print_heading("a-0", f"{3:020}.snapshot") + (
        b"producerId: 1 producerEpoch: 0 coordinatorEpoch: 0 currentTxnFirstOffset: Some(0)\n"
    )
    log = print_log("a-0", range(3))
    texts = {"one/a-0/log": log, "one/a-0/snapshot": snapshot, "one/b-0/log": print_heading("b-0")}
    texts |= {"flat/log": log, "flat/snapshot": snapshot, "mixed/x": log, "mixed/y": log}
    plan = plan_inputs(write_files(tmp_path, texts))
    assert not plan.unread
    assert {log.name: log.snapshot_offset for log in plan.replicas} == {
        "one/a-0": 3, "one/b-0": None, "flat/a-0": 3, "mixed/x": None, "mixed/y": None,
    }  # fmt: skip
    assert len(plan.log_dirs) == 4


@pytest.mark.parametrize("outcome", [0, 1])
@pytest.mark.parametrize("epoch", [0, 300, 65_535, 65_536])
@pytest.mark.parametrize("horizon_ms", [None, builders.NOW_MS + 86_400_000])
def test_the_checksum_shows_the_type_of_a_marker(outcome, epoch, horizon_ms):
    marker = builders.marker(0, outcome, coordinator_epoch=epoch, delete_horizon_ms=horizon_ms)
    (batch,), _ = read_and_split(marker)
    assert recover_marker(batch) == ((outcome, epoch) if epoch < 65_536 else None)


def test_a_marker_that_contradicts_its_checksum_was_edited():
    text = (DUMPS / "01-commit.txt").read_bytes().replace(b"Marker: COMMIT", b"Marker: ABORT")
    assert "edited" in {row.reason for section in parse(text) for row in section.not_read}
