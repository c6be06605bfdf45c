"""Gives the rows of any source the same columns, and replaces their ids with hashes. Spark's tasks do this."""

from typing import NamedTuple

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from pipeline.applications.by_id.read.parcels import Batches
from pipeline.applications.by_id.read.payloads.field_hashes import FIELD_HASHES, hash_field_columns
from pipeline.applications.by_id.read.payloads.identity import HASH_COLUMNS, Written, hash_columns
from pipeline.applications.by_id.read.sends.file_values import ACKNOWLEDGED
from pipeline.settings.applications import DeclaredApplication

SEND = pa.schema(
    {
        "hash_high": pa.int64(),
        "hash_low": pa.int64(),
        "hash_written": pa.int64(),
        "sent_ms": pa.int64(),
        "topic": pa.string(),
        "partition": pa.int32(),
        "offset": pa.int64(),
        "outcome": pa.string(),
        "line": pa.int64(),
        "is_of_output": pa.bool_(),
        "field_hashes": FIELD_HASHES,
    }
)
"""The hashes are null if a row has no id. `is_of_output` is false if it names another topic than the declared ones."""
KEPT_COLUMNS = ("row", "event_id")
"""The user's own row and id, which only the tools for a repair ask for."""
WITH_SPACES = "_with_spaces"
"""After the name of a column of ids, it names the cells of a CSV file before they were trimmed."""
_MAX_PARTITION = 2**31 - 1


def list_id_columns(entry: DeclaredApplication) -> list[str]:
    """Returns the columns of `OpenedSends.rows` that hold the parts of an id."""
    assert entry.by
    return [f"id{number}" for number in range(entry.by.input.count(",") + 1)]


class SendHasher(NamedTuple):
    """Holds only what a task needs of a declaration, which may have SQL and secrets too."""

    id_columns: list[str]
    identity: str
    topics: list[str]
    hash_key: bytes

    @classmethod
    def for_producer(cls, entry: DeclaredApplication, hash_key: bytes) -> SendHasher:
        assert entry.by
        return cls(list_id_columns(entry), entry.by.output, list(entry.output_topics), hash_key)

    def read_rows(self, batches: Batches) -> Batches:
        """Maps `OpenedSends.rows` to rows of `SEND`. They keep those of `KEPT_COLUMNS` that they have."""
        for batch in batches:
            columns = self._hash_ids(batch) | self._complete(batch)
            columns["field_hashes"] = hash_field_columns(batch, self.hash_key)
            sends = pa.record_batch([columns[name] for name in SEND.names], schema=SEND)
            for name in KEPT_COLUMNS:
                if name in batch.schema.names:
                    sends = sends.append_column(name, batch[name])
            yield sends

    def _hash_ids(self, batch: pa.RecordBatch) -> dict[str, pa.Array]:
        ids = [batch[name].to_pylist() for name in self.id_columns]
        written = [_find_spaces(batch, name) for name in self.id_columns]
        hashes, reasons = hash_columns(ids, self.identity, self.hash_key, written)
        lacks_id = np.zeros(len(batch), np.bool_)
        lacks_id[list(reasons)] = True
        return {
            name: pa.array(hashes[:, at], mask=lacks_id) for at, name in enumerate(HASH_COLUMNS)
        }

    def _complete(self, batch: pa.RecordBatch) -> dict[str, pa.Array]:
        """A place counts only if its topic, partition and offset are all known."""
        topic = _get_column(batch, "topic", pa.string())
        if len(self.topics) == 1:
            topic = topic.fill_null(self.topics[0])
        partition = _get_column(batch, "partition", pa.int64())
        offset = _get_column(batch, "offset", pa.int64())
        is_partition = pc.and_(
            pc.greater_equal(partition, 0), pc.less_equal(partition, _MAX_PARTITION)
        )
        is_placed = pc.and_(pc.and_(topic.is_valid(), is_partition), pc.greater_equal(offset, 0))
        outcome = _get_column(batch, "outcome", pa.string(), ACKNOWLEDGED)
        return {
            "sent_ms": _get_column(batch, "sent_ms", pa.int64()),
            "topic": topic,
            "partition": pc.if_else(is_placed, partition, None).cast(pa.int32()),
            "offset": pc.if_else(is_placed, offset, None),
            "outcome": pc.ascii_lower(pc.ascii_trim(outcome, " ")),
            "line": _get_column(batch, "line", pa.int64()),
            "is_of_output": pc.is_in(topic, pa.array([None, *self.topics], pa.string())),
        }


def _find_spaces(batch: pa.RecordBatch, name: str) -> Written:
    if name + WITH_SPACES not in batch.schema.names:
        return {}
    cells = batch[name + WITH_SPACES]
    rows = pc.indices_nonzero(pc.not_equal(cells, batch[name]))
    return dict(zip(rows.to_pylist(), cells.take(rows).cast(pa.binary()).to_pylist(), strict=True))


def _get_column(
    batch: pa.RecordBatch, name: str, kind: pa.DataType, default: str | None = None
) -> pa.Array:
    if name in batch.schema.names:
        return batch[name].cast(kind)
    return pa.repeat(pa.scalar(default, kind), len(batch))
