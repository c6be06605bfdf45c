"""No part of a dump is left out without a doubt."""

import bz2
import gzip

import pytest

from pipeline.bronze.coverage.certainty_limits import list_unread
from pipeline.bronze.ingest.tasks import list_tasks
from pipeline.bronze.inputs import text_stream
from pipeline.wire.dump_text.lines import BATCH, MAX_LINE_BYTES, OTHER, RECORD, read_line
from tests.bronze.inputs.reading import plan_inputs, read_tasks, write_files
from tests.bronze.inputs.test_large_texts import print_batch, print_heading, print_log

FIRST = print_log("a-0", range(2))
SECOND = print_log("b-0", range(3))
PREFIXED = b"".join(b"INFO out - " + line for line in SECOND.splitlines(keepends=True))
WARNING = b"[2024-01-01 10:00:00,123] WARN something (kafka.utils)\n"
FAILURE = b'Exception in thread "main" org.apache.kafka.common.errors.CorruptRecordException\n'
INDEX = print_heading("a-0", f"{0:020}.index") + b"offset: 1 position: 100\n"


def list_messages(folder, files):
    return [doubt.message for doubt in list_unread(plan_inputs(write_files(folder, files)))]


SPOILED = {
    "exception.txt": (SECOND + FAILURE, "ended the dump early (line 8)"),
    "not-opened.txt": (print_heading("b-0") + FAILURE, "ended the dump early (line 2)"),
    "zeros.txt": (SECOND + bytes(500), "zeros (line 8)"),
    "later-prefix.txt": (SECOND + PREFIXED, "(line 9, 11, 13)"),
    "later-utf16.txt": (SECOND + FIRST.decode().encode("utf-16"), "encoding"),
    "later-utf8.txt": (SECOND.decode().encode("utf-16") + FIRST, "encoding"),
    "returns.txt": (SECOND.replace(b"\n", b"\r"), "line ending"),
    "prefix.txt": (PREFIXED, "line 2 shows a batch"),
    "late.txt": (WARNING * 1300 + SECOND, "line 1302 shows a batch"),
    "cut.gz": (gzip.compress(SECOND)[:30], "incomplete or damaged"),
    "empty.gz": (b"", "is empty"),
    "twice.gz": (gzip.compress(gzip.compress(SECOND)), "Unpack it"),
    "b.bz2": (bz2.compress(SECOND), "Unpack it"),
    "position.txt": (SECOND.replace(b"n: 100", b"n: %d" % (2**63 - 1)), "values (line 4)"),
    "epoch.txt": (
        print_heading("a-0", f"{2:020}.snapshot")
        + b"producerId: 1 producerEpoch: 32768 coordinatorEpoch: 0 currentTxnFirstOffset: None\n",
        "values (line 2)",
    ),
}


@pytest.mark.parametrize("name", SPOILED)
def test_a_spoiled_text_beside_a_good_one_is_a_doubt(name, tmp_path, monkeypatch):
    monkeypatch.setattr(text_stream, "_BLOCK_BYTES", 100)
    text, cause = SPOILED[name]
    (message,) = list_messages(tmp_path, {"a.txt": FIRST, name: text})
    assert message.startswith(name)
    assert cause in message


def test_notes_and_log_messages_are_no_doubt(tmp_path):
    files = {
        "a.txt": WARNING + FIRST + b"See baseOffset: 1 lastOffset: 1 above\n",
        "index.txt": INDEX + FAILURE,
        "server.log.gz": gzip.compress(WARNING),
        "stderr.txt": b"",
    }
    assert not list_messages(tmp_path, files)


def test_batches_after_the_heading_of_an_index_are_read(tmp_path):
    plan = plan_inputs(write_files(tmp_path, {"a.txt": FIRST + INDEX + print_batch(0)}))
    assert len(read_tasks(*list_tasks(plan))["batch"]) == 3


def test_a_log_without_heading_is_not_the_empty_log_before_it(tmp_path):
    text = print_heading("a-0") + b"Log starting offset: 0\n" * 2 + print_batch(0)
    plan = plan_inputs(write_files(tmp_path, {"dump.txt": text}))
    assert {log.topic: log.is_name_guessed for log in plan.replicas} == {"a": False, "dump": True}


@pytest.mark.parametrize(("name", "pack"), [("a.txt", bytes), ("a.gz", gzip.compress)])
def test_a_text_that_was_written_again_is_not_read(name, pack, tmp_path):
    plan = plan_inputs(write_files(tmp_path, {name: pack(FIRST)}))
    write_files(tmp_path, {name: pack(SECOND)})
    rows = read_tasks(*list_tasks(plan))
    assert not rows["batch"]
    assert "the text changed" in str(rows["unreadable"])


@pytest.mark.parametrize(
    ("start", "repeated", "kind"),
    [("[", "1,", OTHER), ("baseOffset: 1 ", "a", BATCH), ("| offset: 1", " headerKeys: [", RECORD)],
)
def test_a_long_line_is_classified(start, repeated, kind):
    """A pattern that starts again at each letter needs hours for it."""
    assert read_line(start + repeated * (MAX_LINE_BYTES // 4 // len(repeated))).kind == kind
