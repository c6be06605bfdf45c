"""Brings each commit to the replay of its input partition.

There are several commits for each transaction, and Spark would take longer to shuffle them one by one than the replay
takes. So those of one partition travel together in a few rows, as the expected markers do.
"""

from collections.abc import Iterable, Iterator
from itertools import accumulate, pairwise

import numpy as np
import pyarrow as pa
from pyspark.sql import DataFrame

from pipeline.applications.by_count.ledger.commits import DESCRIBED
from pipeline.replay.columns import LOW, group_row_numbers
from pipeline.storage.arrow import parse_ddl
from pipeline.storage.arrow_arrays import build_batch, to_longs

_ADDRESS = ["copy", "topic", "partition", "offsets_partition"]
_ADDRESS_DDL = "copy int, topic string, partition int, offsets_partition int"
_COMMITS_PER_ROW = 4096
_CODEC = pa.Codec("lz4_raw")

TASKS = f"{_ADDRESS_DDL}, replica_id bigint"
COMBINED = f"{_ADDRESS_DDL}, commits binary, commit_bytes bigint"
"""`commits` is a compressed Arrow batch of `commits.DESCRIBED`, and `commit_bytes` is its size without compression."""


def combine_by_partition(described: Iterable[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
    """Turns the result of `commits.describe_commits` into `COMBINED` rows."""
    for commits in described:
        topics = to_longs(commits["topic"].dictionary_encode().indices, LOW)
        groups = [
            rows[start : start + _COMMITS_PER_ROW]
            for rows in group_row_numbers(topics, to_longs(commits["partition"], LOW))
            for start in range(0, len(rows), _COMMITS_PER_ROW)
        ]
        first_rows = [rows[0] for rows in groups]
        columns = {name: commits[name].take(first_rows) for name in _ADDRESS}
        ordered = commits.take(np.concatenate(groups))
        bounds = pairwise(accumulate(map(len, groups), initial=0))
        packed = [_pack(ordered[start:end]) for start, end in bounds]
        columns["commits"], columns["commit_bytes"] = zip(*packed, strict=True)
        yield build_batch(parse_ddl(COMBINED), columns, len(groups))


def _pack(commits: pa.RecordBatch) -> tuple[bytes, int]:
    message = commits.serialize()
    return _CODEC.compress(message, asbytes=True), len(message)


def address_to_replicas(combined: DataFrame, tasks: DataFrame) -> DataFrame:
    """Adds the `replica_id` that the rows of `TASKS` give each partition."""
    return combined.join(tasks.hint("broadcast"), _ADDRESS)


def unpack(logs: Iterable[pa.Table]) -> tuple[pa.RecordBatch, list[int]]:
    """Takes the `COMBINED` rows of some logs. Returns their commits, log after log, and the number of each log's."""
    batches = []
    counts = []
    for combined in logs:
        own = [
            pa.ipc.read_record_batch(_CODEC.decompress(commits.as_buffer(), size), DESCRIBED)
            for commits, size in zip(
                combined["commits"], combined["commit_bytes"].to_pylist(), strict=True
            )
        ]
        batches += own
        counts.append(sum(map(len, own)))
    return pa.concat_batches(batches), counts
