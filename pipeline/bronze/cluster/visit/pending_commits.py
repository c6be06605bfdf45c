"""Reads which consumer groups an open transaction of `__consumer_offsets` holds up."""

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from pipeline.bronze.cluster.client import Client
from pipeline.bronze.cluster.messages import Fetched, PartitionInfo, TopicPartition, Unreachable
from pipeline.wire.batch import CONTROL_MASK
from pipeline.wire.errors import WireError
from pipeline.wire.header import HEADER, LOG_OVERHEAD, Header, read_header
from pipeline.wire.internal_topics import group_offsets
from pipeline.wire.internal_topics.group_offsets import OffsetCommit
from pipeline.wire.record import decode_records
from pipeline.wire.sidecars.visit_file import OpenTransaction
from schemas.codes import OFFSETS_TOPIC

MOST_FETCHES = 8
"""Behind an old hang lie gigabytes, but its own commits are near its first offset."""


class PendingCommits(NamedTuple):
    """The offset commits of one transaction by the offsets of their records, and whether these are all."""

    commits: dict[int, OffsetCommit]
    is_complete: bool


def read_pending_commits(
    client: Client, transactions: Iterable[OpenTransaction]
) -> dict[OpenTransaction, PendingCommits]:
    """Returns what can be read of each transaction in `__consumer_offsets`."""
    wanted = [txn for txn in transactions if txn.topic == OFFSETS_TOPIC]
    partitions = client.read_metadata([OFFSETS_TOPIC]).partitions if wanted else {}
    return {
        txn: _read_commits(client, partition, txn)
        for txn in wanted
        if (partition := partitions.get(TopicPartition(txn.topic, txn.partition)))
    }


def _read_commits(client: Client, partition: PartitionInfo, txn: OpenTransaction) -> PendingCommits:
    commits: dict[int, OffsetCommit] = {}
    offset = txn.first_offset
    has_last_batch = False
    try:
        for _ in range(MOST_FETCHES):
            fetched = client.fetch(txn.broker, {partition: offset}).get(partition.key)
            for header, batch in split_batches(
                fetched.records if isinstance(fetched, Fetched) else b""
            ):
                offset = header.base_offset + header.last_offset_delta + 1
                if header.producer_id != txn.producer_id:
                    continue
                if header.attributes & CONTROL_MASK:
                    return PendingCommits(commits, is_complete=True)
                has_last_batch |= header.max_timestamp_ms == txn.last_timestamp_ms
                commits |= decode_commits(batch)
            if has_last_batch or offset >= txn.high_watermark:
                break
    except Unreachable, WireError:
        return PendingCommits(commits, is_complete=False)
    return PendingCommits(commits, is_complete=has_last_batch)


def decode_commits(batch: bytes) -> dict[int, OffsetCommit]:
    """Returns the offset commits of a data batch by the offsets of their records."""
    commits = {}
    for record in decode_records(batch):
        entry = group_offsets.decode(record.key, record.value)
        if isinstance(entry, OffsetCommit):
            commits[record.offset] = entry
    return commits


def split_batches(records: bytes) -> Iterator[tuple[Header, bytes]]:
    position = 0
    while position + HEADER.size <= len(records):
        header = read_header(records[position : position + HEADER.size])
        end = position + LOG_OVERHEAD + header.batch_length
        if not position < end <= len(records):
            return
        yield header, records[position:end]
        position = end
