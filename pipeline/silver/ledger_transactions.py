"""Brings the inputs and the outputs of each transaction together into `silver.transaction_ledger`.

Nearly every row has a key of its own, so an aggregate could not reduce them before a shuffle, and there may be nearly
as many as batches. So the tasks that read them pack them by a hash of the transaction, as `ledger_commits` does. Spark
shuffles the packed rows, and one task gets all rows of a bucket.

Reasons and outcomes travel as their positions in their enumeration, where the first one counts.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from enum import StrEnum

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from pipeline.replay.columns import Longs, Mask
from pipeline.replay.combined import number_combinations
from pipeline.replay.producer.arrays import HIGH, LOW
from pipeline.silver.ledger_links import IS_OF_THIS_NIGHT, choose_codes, has_value, to_nullable
from pipeline.silver.ledger_packing import PACKED, pack_by_number, unpack
from pipeline.silver.stateful import group_sorted
from pipeline.storage.arrow import build_arrow_schema, parse_ddl, to_arrow
from pipeline.storage.arrow_arrays import build_batch, to_batch, to_longs
from pipeline.tables.search import Search
from schemas.applications import (
    TRANSACTION_INPUT,
    TRANSACTION_LEDGER,
    TRANSACTION_OUTPUT,
    InputReason,
    LedgerOutcome,
    Link,
    OutputReason,
)
from schemas.codes import OFFSETS_TOPIC

BUCKETS = f"bucket int, {PACKED}"
ROWS_PER_BUCKET = 200_000

_KEY = ("copy", "producer_id", "transaction_key")
_SHARED = (
    *_KEY,
    "producer_epoch",
    "transactional_id",
    "marker_ms",
    "marker_epoch",
    "record_count",
    "is_provisional",
)
_OF_COMMIT = (
    "group_id",
    "record_offset",
    "append_ms",
    "is_new_owner",
    "retained_count",
    "deleted_offset_count",
)
_CODES = ("outcome", "count_reason")
_INPUT = build_arrow_schema(TRANSACTION_INPUT)
_RANKS = ("outcome_rank", "input_rank", "output_rank")
_PART = pa.schema(
    [
        *map(_INPUT.field, (*_SHARED, *_OF_COMMIT)),
        *(pa.field(name, pa.int8()) for name in _RANKS),
        pa.field("unlinked_marker", pa.int64()),
    ]
)
"""A commit, or an output, which has no `group_id`."""
_LEDGER = build_arrow_schema(TRANSACTION_LEDGER)
_NEUTRAL: dict[np.ufunc, int] = {np.add: 0, np.minimum: HIGH, np.maximum: LOW}
_HASH_FACTOR = np.uint64(0x9E3779B97F4A7C15)

INPUTS = Search(
    TRANSACTION_INPUT,
    (*_SHARED, *_OF_COMMIT, *_CODES, "marker_offset", "is_carried"),
    {"is_transactional": [True]},
    IS_OF_THIS_NIGHT,
)
OUTPUTS = Search(
    TRANSACTION_OUTPUT,
    (*_SHARED, *_CODES, "topic"),
    where=pc.field("transaction_key").is_valid(),
)


def pack_parts(bucket_count: int, pieces: Iterable[pa.Table]) -> Iterator[pa.RecordBatch]:
    """Turns rows of `INPUTS` or `OUTPUTS` into `BUCKETS` rows."""
    for rows in map(to_batch, pieces):
        columns = dict(zip(rows.schema.names, rows.columns, strict=True))
        columns["outcome_rank"] = _rank(rows["outcome"], LedgerOutcome)
        columns |= _rank_input(rows) if "group_id" in columns else _rank_output(rows)
        keys = to_longs(rows["producer_id"], 0) + to_longs(rows["transaction_key"], 0)
        buckets = ((keys.astype(np.uint64) * _HASH_FACTOR) >> np.uint64(32)).astype(np.int64)
        packed = pack_by_number(build_batch(_PART, columns, len(rows)), buckets % bucket_count)
        yield from to_arrow(list(packed), parse_ddl(BUCKETS)).to_batches()


def _rank(texts: pa.Array, codes: type[StrEnum]) -> pa.Array:
    return pc.index_in(texts, pa.array(map(str, codes), pa.string()))


def _get_rank(code: StrEnum) -> int:
    return list(type(code)).index(code)


def _name(ranks: Longs, codes: type[StrEnum]) -> pa.Array:
    """Undoes `_rank`. `HIGH` stands for null."""
    return pa.array(map(str, codes), pa.string()).take(to_nullable(ranks, ranks != HIGH))


def _rank_input(commits: pa.RecordBatch) -> dict[str, pa.Array]:
    """Commits that are not linked to a transaction belong together if one marker ended them."""
    is_unlinked = commits["transaction_key"].is_null()
    return {
        "input_rank": _rank(commits["count_reason"], InputReason),
        "unlinked_marker": pc.if_else(is_unlinked, commits["marker_offset"], None),
    }


def _rank_output(outputs: pa.RecordBatch) -> dict[str, pa.Array]:
    """A row of `__consumer_offsets` says that some of the transaction's commits may not have been read."""
    is_offsets = has_value(outputs["topic"], OFFSETS_TOPIC)
    is_cut = has_value(outputs["count_reason"], OutputReason.HISTORY_CUT)
    reasons = {
        InputReason.COMMITS_COMPACTED: is_offsets & is_cut,
        InputReason.COMMITS_MISSING: is_offsets,
    }
    return {
        "input_rank": _rank(choose_codes(reasons), InputReason),
        "output_rank": pc.if_else(is_offsets, None, _rank(outputs["count_reason"], OutputReason)),
    }


def sum_buckets(batches: Iterator[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
    """Turns `BUCKETS` rows, sorted by their bucket, into rows of `silver.transaction_ledger`."""
    for _, slices in group_sorted(batches, "bucket"):
        yield _Bucket(to_batch(unpack(pa.Table.from_batches(slices), _PART))).build_rows()


class _Bucket:
    """The parts of some transactions. An entry is the commits of one group in one transaction, or its outputs."""

    def __init__(self, parts: pa.RecordBatch) -> None:
        self._parts = parts
        groups = to_longs(parts["group_id"].dictionary_encode().indices, -1)
        keys = (to_longs(parts[name], LOW) for name in (*_KEY, "unlinked_marker"))
        self._txns = number_combinations(*keys)
        self._entries = number_combinations(self._txns.number, groups)
        self._is_commit = groups >= 0
        txn_of_entry = self._txns.number[self._entries.first]
        has_group = self._is_commit[self._entries.first]
        self._group_counts = np.bincount(txn_of_entry[has_group], minlength=len(self._txns.first))
        self._kept = np.flatnonzero(has_group | (self._group_counts[txn_of_entry] == 0))
        self._kept_txns, self._has_group = txn_of_entry[self._kept], has_group[self._kept]

    def build_rows(self) -> pa.RecordBatch:
        firsts = self._entries.first[self._kept]
        columns = {
            name: self._parts[name].take(firsts) for name in (*_KEY, "transactional_id", "group_id")
        }
        keys = to_longs(columns["transaction_key"], LOW)
        links = {Link.COORDINATOR: keys >= 0, Link.UNKNOWN: keys == LOW, Link.EPOCH: keys < 0}
        is_by_epoch = links[Link.EPOCH] & ~links[Link.UNKNOWN]
        outcomes = self._reduce_txns(np.minimum, self._get("outcome_rank", HIGH))
        outcomes = np.minimum(outcomes, _get_rank(LedgerOutcome.COMMITTED))
        for name in ("producer_epoch", "marker_ms", "marker_epoch"):
            columns[name] = to_nullable(self._reduce_txns(np.maximum, self._get(name, LOW)))
        if self._parts["is_provisional"].null_count < len(self._parts):
            columns["is_provisional"] = (
                self._reduce_txns(np.minimum, self._get("is_provisional", 0)) > 0
            )
        columns |= self._sum_inputs(is_by_epoch)
        columns |= self._sum_outputs(
            {
                OutputReason.UNDECIDED: outcomes == _get_rank(LedgerOutcome.UNDECIDED),
                OutputReason.NOT_LINKED: links[Link.UNKNOWN],
                OutputReason.PARTITIONS_UNKNOWN: is_by_epoch,
            }
        )
        columns |= {
            "transaction_offset": to_nullable(keys, keys >= 0),
            "link": choose_codes(links),
            "group_count": self._group_counts[self._kept_txns],
            "outcome": _name(outcomes, LedgerOutcome),
            "is_exact": pc.and_(
                *(columns[f"{side}_reason"].is_null() for side in ("input", "output"))
            ),
        }
        return build_batch(_LEDGER, columns, len(keys))

    def _sum_inputs(self, is_by_epoch: Mask) -> dict[str, pa.Array]:
        def add_up(values: Longs | Mask) -> Longs:
            return self._reduce_entries(
                np.add, np.where(self._is_commit, values, 0).astype(np.int64)
            )

        ranks, retained = self._get("input_rank", HIGH), self._get("retained_count", -1)
        unread = self._reduce_txns(np.minimum, np.where(self._is_commit, HIGH, ranks))
        # Without the coordinator's list of partitions, nothing shows that a transaction had no offsets.
        unread[is_by_epoch & ~self._has_group] = _get_rank(InputReason.COMMITS_MISSING)
        reasons = np.minimum(unread, self._reduce_entries(np.minimum, ranks))
        sums = {
            "range_count": self._is_commit,
            "first_commit_count": ranks == _get_rank(InputReason.FIRST_COMMIT),
            "new_owner_count": self._get("is_new_owner", 0),
            "deleted_offset_count": self._get("deleted_offset_count", 0),
        }
        columns = {name: pa.array(add_up(values)) for name, values in sums.items()}
        for name in ("record_offset", "append_ms"):
            first = self._reduce_entries(np.minimum, self._get(name, HIGH))
            columns[name] = to_nullable(first, first != HIGH)
        return columns | {
            "input_records": to_nullable(add_up(self._get("record_count", 0)), reasons == HIGH),
            "input_reason": _name(reasons, InputReason),
            "retained_input_records": to_nullable(
                add_up(retained), (add_up(retained < 0) == 0) & (unread == HIGH)
            ),
        }

    def _sum_outputs(self, further_reasons: dict[OutputReason, Mask]) -> dict[str, pa.Array]:
        counts = self._reduce_txns(np.add, self._get("record_count", 0) * ~self._is_commit)
        reasons = self._reduce_txns(np.minimum, self._get("output_rank", HIGH))
        for reason, holds in further_reasons.items():
            reasons = np.minimum(reasons, np.where(holds, _get_rank(reason), HIGH))
        return {
            "output_records": to_nullable(counts, reasons == HIGH),
            "output_reason": _name(reasons, OutputReason),
            "found_output_records": pa.array(counts),
        }

    def _get(self, name: str, null: int) -> Longs:
        return to_longs(self._parts[name], null)

    def _reduce_txns(self, function: np.ufunc, values: Longs) -> Longs:
        """Returns for each row of the result the aggregate over all parts of its transaction."""
        return _reduce(function, values, self._txns.number, len(self._txns.first))[self._kept_txns]

    def _reduce_entries(self, function: np.ufunc, values: Longs) -> Longs:
        """Returns for each row of the result the aggregate over its own entry."""
        return _reduce(function, values, self._entries.number, len(self._entries.first))[self._kept]


def _reduce(function: np.ufunc, values: Longs, numbers: Longs, count: int) -> Longs:
    results = np.full(count, _NEUTRAL[function], np.int64)
    function.at(results, numbers, values)
    return results
