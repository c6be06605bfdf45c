"""A dump gives the same rows however it was saved, quoted or logged, and whatever text surrounds it."""

import codecs
import gzip
import json
import re

import pytest

from pipeline.bronze.ingest.tasks import list_tasks
from tests.bronze.inputs.reading import DUMPS, plan_inputs, read_tasks, write_files

pytestmark = pytest.mark.slow

STAMP = "2026-11-27T23:53:22.403112233Z "


def with_prefix(prefix):
    """Puts the same text in front of each line."""
    return lambda text: "".join(prefix + row for row in text.splitlines(keepends=True)).encode()


CHANGES = {
    "byte order mark": lambda text: codecs.BOM_UTF8 + text.encode(),
    "PowerShell": lambda text: text.replace("\n", "\r\n").encode("utf-16"),
    "UTF-16, big-endian": lambda text: codecs.BOM_UTF16_BE + text.encode("utf-16-be"),
    "CRLF": lambda text: text.replace("\n", "\r\n").encode(),
    "Markdown": lambda text: f"Hello,\n\n```text\n{text}\n```\nWhat is wrong?\n".encode(),
    "quoted": with_prefix("> "),
    "quoted twice": with_prefix(">> "),
    "quoted Markdown": lambda text: with_prefix("> ")(f"```\n{text}\n```\n"),
    "kubectl logs --timestamps": with_prefix(STAMP),
    "containerd": with_prefix(f"{STAMP}stdout F "),
    "docker compose": with_prefix("kafka-1  | "),
    "docker compose --timestamps": with_prefix(f"kafka-1  | {STAMP}"),
    "journald": with_prefix("Nov 27 23:53:22 broker-1 kafka[812]: "),
    "UTF-16 without a mark": lambda text: text.encode("utf-16-le"),
    "no-break spaces": lambda text: text.replace(" ", "\xa0").encode(),
    "no-break spaces after names": lambda text: text.replace(": ", ":\xa0").encode(),
    "tabs": lambda text: text.replace(" ", "\t").encode(),
    "two spaces": lambda text: text.replace(" ", "  ").encode(),
    "spreadsheet": lambda text: re.sub(
        r"(?<=l: )(true|false)", lambda word: word[0].upper(), text
    ).encode(),
    "grep --color": lambda text: text.replace(
        "ffset", "\x1b[01;31m\x1b[Kffset\x1b[m\x1b[K"
    ).encode(),
    "grep -H": with_prefix("dumps/orders.txt:"),
    "grep -Hn": with_prefix("orders.txt:12:"),
    "diff": with_prefix("+"),
    "kubectl logs --prefix": with_prefix("[pod/kafka-0/kafka] "),
    "CSV": lambda text: "\r\n".join(
        '"' + row.replace('"', '""') + '"' for row in text.split("\n")
    ).encode(),
    "Docker's json-file": lambda text: "\n".join(
        json.dumps({"log": f"{row}\n", "stream": "stdout"}) for row in text.split("\n")
    ).encode(),
    "grep -n": lambda text: "".join(
        f"{number}:{row}" for number, row in enumerate(text.splitlines(keepends=True), 1)
    ).encode(),
}


def read_ticket(folder, data, name="ticket.txt"):
    """Returns the rows of a text except its unusable lines, and the reasons that prevent a verdict."""
    plan = plan_inputs(write_files(folder, {name: data}) / name)
    rows = read_tasks(*list_tasks(plan))
    rows.pop("unreadable", None)
    for scan in rows.get("scan", ()):
        del scan["flawed_lines"]
    return rows, [file.reason for file in plan.unread]


@pytest.mark.parametrize("ticket", sorted(path.stem for path in DUMPS.glob("*.txt")))
def test_every_way_of_pasting_gives_the_same_rows(ticket, tmp_path):
    text = (DUMPS / f"{ticket}.txt").read_text(encoding="utf-8")
    plain = read_ticket(tmp_path / "plain", text.encode())
    for name, change in CHANGES.items():
        rows, doubts = read_ticket(tmp_path / name, change(text))
        # Lines of a console consumer are never judged; where they are altered, the doubt has another name.
        is_console = "::TransactionMetadata(" in text
        assert rows == plain[0], name
        assert bool(doubts) if is_console else doubts == plain[1], name


def print_batch(offset, record=""):
    return (
        f"baseOffset: {offset} lastOffset: {offset} count: 1 baseSequence: -1 lastSequence: -1 producerId: -1 "
        "producerEpoch: -1 partitionLeaderEpoch: 0 isTransactional: false isControl: false "
        f"position: {91 * offset} CreateTime: 1795823440000 size: 91 magic: 2 compresscodec: none crc: 1 "
        f"isvalid: true\n{record}"
    )


def test_a_packed_text_is_read_and_a_cut_one_is_named(tmp_path):
    packed = gzip.compress("".join(map(print_batch, range(500))).encode())
    rows, doubts = read_ticket(tmp_path / "whole", packed, "ticket.txt.gz")
    assert (len(rows["batch"]), doubts) == (500, [])
    assert read_ticket(tmp_path / "cut", packed[:-100], "ticket.txt.gz") == ({}, ["io"])


def test_lines_that_grep_took_from_two_files_are_not_one_log(tmp_path):
    rows, _ = read_ticket(
        tmp_path / "grep", f"a.txt:{print_batch(0)}b.txt:{print_batch(1)}".encode()
    )
    assert len({row["replica_id"] for row in rows["batch"]}) == 2


@pytest.mark.parametrize(
    "key", ["Unknown record type 24 at offset 0, skipping.", "unknown::version=24"]
)
@pytest.mark.parametrize(
    ("topic", "count"), [("__consumer_offsets", 1), ("__transaction_state", 0)]
)
def test_a_newer_record_type_raises_no_doubt(key, topic, count, tmp_path):
    record = f"| offset: 0 CreateTime: 1795823440000 keySize: 15 valueSize: 8 sequence: -1 headerKeys: [] key: {key}\n"
    text = f"Dumping /data/{topic}-0/{0:020}.log\n{print_batch(0, record)}"
    rows, doubts = read_ticket(tmp_path / "newer", text.encode())
    assert (len(rows["group_metadata"]), doubts) == (count, [])
