"""For every recording, the decoded bytes equal the parsed text that Kafka's own tool printed for them."""

import gzip
import re

import pytest

from pipeline.wire.batch import Batch
from pipeline.wire.dump_text import lines
from pipeline.wire.dump_text.batch import parse_record
from pipeline.wire.internal_topics import group_offsets, txn_state
from pipeline.wire.record import decode_records
from pipeline.wire.sidecars import indexes, producer_snapshot, txn_index
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC
from tests.support.dump_sections import parse
from tests.support.recordings import all_recordings
from tests.support.segments import read_and_split

pytestmark = pytest.mark.slow

DECODERS = {TXN_TOPIC: txn_state.decode, OFFSETS_TOPIC: group_offsets.decode}
PRINTED_ONLY_AS_JSON = {
    "value_version",
    "start_ms",
    "previous_producer_id",
    "next_producer_id",
    "next_producer_epoch",
    "leader_epoch",
    "commit_timestamp_ms",
    "expire_timestamp_ms",
    "generation_or_epoch",
    "member_count",
    "protocol_type",
}


def read_dumps(folder):
    """Yields each dumped file of a recording with the tool's text."""
    for path in sorted((folder / "dump").rglob("*.txt*")):
        name = path.name.removesuffix(".gz").removesuffix(".txt").removesuffix(".shallow")
        source = folder / "logs" / path.parent.relative_to(folder / "dump") / name
        if source.exists():
            text = path.read_bytes()
            yield source, gzip.decompress(text) if path.suffix == ".gz" else text


@pytest.mark.parametrize("folder", all_recordings(), ids=lambda folder: folder.name)
def test_bytes_equal_their_dump(folder):
    batch_count = 0
    for source, text in read_dumps(folder):
        data = source.read_bytes()
        if source.suffix == ".index":
            printed = re.findall(rb"(?m)^offset: (\d+) position: ([1-9]\d*)$", text)
            index = indexes.read_index("index", data, int(source.stem))
            entries = list(zip(index.offset, index.value))
            assert entries == [(int(offset), int(position)) for offset, position in printed]
        # The tool itself fails on some indexes of a running broker.
        for section in () if b"\nEXCEPTION " in text else parse(text):
            assert not section.not_read, source
            assert all(hole.has_batches and not section.entries for hole in section.holes), source
            if source.suffix == ".txnindex":
                assert txn_index.read(data) == (section.aborted, 0)
            elif source.suffix == ".snapshot":
                check_snapshot(producer_snapshot.read(data), section.snapshots)
            elif source.suffix == ".log":
                check_log(data, text, section)
                batch_count += len(section.batches)
    assert batch_count or not list((folder / "dump").rglob("*.log.txt*"))


def check_snapshot(snapshot, printed_entries):
    for decoded, printed in zip(sorted(snapshot), sorted(printed_entries), strict=True):
        assert printed in (decoded, decoded._replace(timestamp_ms=-1))


def check_log(data, text, section):
    batches, damages = read_and_split(data)
    assert not damages
    records = [
        (batch, record)
        for batch in batches
        for record in decode_records(data[batch.position : batch.position + batch.size_bytes])
    ]
    record_lines = re.findall(
        r"(?m)^(?:\| )?offset: .* key[sS]ize: .*", text.decode(errors="replace")
    )
    # A deep dump prints the messages inside a compressed legacy entry, but not the entry.
    if not (record_lines and any(batch.magic < 2 and batch.codec for batch in batches)):
        for decoded, printed in zip(batches, section.batches, strict=True):
            check_batch(decoded, printed, has_records=bool(record_lines))
    if not record_lines:
        return
    for (_, record), line in zip(records, map(lines.read_line, record_lines), strict=True):
        sizes = [-1 if part is None else len(part) for part in (record.key, record.value)]
        assert sizes == [int(line.fields[name]) for name in ("keysize", "valuesize")]
        assert parse_record(line)[:2] == (record.offset, record.timestamp_ms)
        if line.rest.startswith(" key: ") and not section.topic.startswith("__"):
            assert line.rest.startswith(
                " key: " + record.key.decode(errors="replace").split("\n")[0]
            )
    if decode := DECODERS.get(section.topic):
        records = [record for batch, record in records if not batch.is_control]
        unprinted = set() if b' key: {"type"' in text else PRINTED_ONLY_AS_JSON
        for record, (_, offset, printed) in zip(records, section.entries, strict=True):
            decoded = decode(record.key, record.value)
            assert (offset, type(printed)) == (record.offset, type(decoded))
            assert (printed.value_version is None) == (record.value is None)
            assert find_differences(decoded, printed) <= unprinted


def check_batch(decoded: Batch, printed: Batch, has_records):
    unprinted = {"attributes", "base_timestamp_ms"}
    if not has_records and decoded.producer_id < 0:
        unprinted |= {"control_type", "coordinator_epoch"}
    if printed.crc == 0 or decoded.magic < 2:  # There is no line for the batch itself.
        unprinted |= {"base_offset", "records_count", "size_bytes", "partition_leader_epoch"}
    if printed.crc == 0:
        unprinted.add("crc")
    assert find_differences(decoded, printed) <= unprinted


def find_differences(decoded, printed):
    return {name for name in decoded._fields if getattr(decoded, name) != getattr(printed, name)}
