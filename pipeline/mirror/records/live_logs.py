"""Lets a task read the batches of a running cluster that lie before or after those of the fetch."""

from collections.abc import Iterator
from typing import NamedTuple

from pipeline.bronze.cluster.client import Client
from pipeline.bronze.cluster.fetch.audit_input import fetch_payloads
from pipeline.bronze.cluster.fetch.batches import BatchReader, NotFetched
from pipeline.bronze.cluster.fetch.cluster import Source
from pipeline.bronze.cluster.messages import PartitionInfo
from pipeline.model.errors import AuditError
from pipeline.wire.arrays import Chunk
from pipeline.wire.examine import read_from
from pipeline.wire.scan import scan


class LiveLog(NamedTuple):
    """`LogTask` explains the fields. The methods raise `AuditError`."""

    cluster: Source
    partition: PartitionInfo
    readable_offset: int
    may_be_compacted: bool

    def read(self, offsets: range) -> Iterator[Chunk]:
        for data in fetch_payloads(self.cluster, self.partition, offsets):
            for piece in scan(read_from(data), len(data)):
                if not isinstance(piece, Chunk):
                    raise AuditError(f"a batch of {self.partition.key} is damaged: {piece.detail}")
                yield piece

    def read_to_end(self, offset: int) -> Iterator[Chunk]:
        """Catches up once more, because the cleaner can remove a record for one beyond the first end."""
        for _ in range(2):
            end = self._ask_end()
            if end <= offset:
                return
            yield from self.read(range(offset, end))
            offset = end

    def _ask_end(self) -> int:
        key = self.partition.key
        with Client(self.cluster.connection, self.cluster.brokers) as client:
            try:
                return BatchReader(client).find_end(self.partition)
            except NotFetched as error:
                raise AuditError(f"the present end of {key} is unknown: {error.cause}") from None
