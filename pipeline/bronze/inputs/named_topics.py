"""Finds the topics that transactions and offset commits name. A cluster lists only those that the user may describe."""

import numpy as np

from pipeline.bronze.inputs.stripped import scan_file
from pipeline.storage.files import Opened
from pipeline.wire.arrays import Chunk
from pipeline.wire.internal_topics import group_offsets, txn_state
from pipeline.wire.internal_topics.keyed import decode_each, find_data_batches, slice_sole_records
from pipeline.wire.internal_topics.txn_patterns import match_patterns
from schemas.codes import TXN_TOPIC


def read_named_topics(internal_topic: str, file: Opened, first_offset: int = 0) -> set[str]:
    """Returns the topics in one segment of an internal topic. The audit reports what cannot be decoded.

    Records before `first_offset` may be left out.
    """
    find_topics = _find_listed_topics if internal_topic == TXN_TOPIC else _find_consumed_topics
    chunks = (
        piece
        for piece in scan_file(file)
        if isinstance(piece, Chunk) and piece.arrays.last_offset[-1] >= first_offset
    )
    return {topic for chunk in chunks for topic in find_topics(chunk)}


def _find_listed_topics(chunk: Chunk) -> set[str]:
    indices = find_data_batches(chunk)
    sole, _, values = slice_sole_records(chunk, indices)
    entries = []
    if len(sole):
        matches = match_patterns(values)
        entries = [matches.patterns[number] for number in np.unique(matches.pattern_numbers)]
        indices = np.setdiff1d(indices, sole[matches.rows])
    entries += [entry for _, _, entry in decode_each(chunk, indices, txn_state.decode)[0]]
    return {topic for entry in entries for topic, _ in entry.partitions}


def _find_consumed_topics(chunk: Chunk) -> set[str]:
    records, _ = decode_each(chunk, find_data_batches(chunk), _decode_key)
    return {entry.topic for _, _, entry in records if isinstance(entry, group_offsets.OffsetCommit)}


def _decode_key(key: bytes | None, _: bytes | None) -> group_offsets.Entry:
    return group_offsets.decode(key, None)
