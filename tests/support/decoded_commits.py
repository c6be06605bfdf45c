"""Compares the two ways of decoding `__consumer_offsets`."""

from types import SimpleNamespace

from pipeline.bronze.ingest.chunk_rows import build_chunk_rows
from pipeline.bronze.ingest.entry import to_entry_batch
from pipeline.bronze.ingest.formats import Formats
from pipeline.wire.internal_topics import group_offsets
from pipeline.wire.internal_topics.commit_arrays import decode_commits
from pipeline.wire.internal_topics.keyed import decode_each, find_data_batches
from schemas.codes import OFFSETS_TOPIC

_TASK = SimpleNamespace(topic=OFFSETS_TOPIC, segment_id=1, replica_id=2)


def compare_decoders(chunk):
    """Asserts that both give the same for a small chunk. Returns the number of commits that arrays have decoded."""
    indices = find_data_batches(chunk)
    records, damages = decode_each(chunk, indices, group_offsets.decode)
    formats, expected_formats = Formats(), Formats()
    expected, _ = build_chunk_rows(_TASK, chunk, expected_formats, records)
    rows, found_damages = build_chunk_rows(_TASK, chunk, formats)
    assert list(map(to_entry_batch, rows)) == list(map(to_entry_batch, expected))
    assert found_damages == damages
    assert formats.list_first_records() == expected_formats.list_first_records()
    return sum(len(commits.indices) for commits in decode_commits(chunk, indices))
