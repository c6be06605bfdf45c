"""Uses markers to find out that a copy lacks partitions of `__transaction_state`.

One broker of several does not show how many partitions there are, so the first ones may look like the whole topic. But
a coordinator logs a transaction before it sends the COMMIT (Kafka: `TransactionCoordinator.endTransaction`). If no
copied partition names the producer, its partition is elsewhere, and so may be the owners of other transactions.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from functools import reduce

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from pipeline.replay.coverage import ALWAYS, Coverage
from pipeline.storage import stored
from pipeline.wire.arrays import Array
from pipeline.wire.batch import CONTROL_COMMIT
from schemas import bronze

_PRODUCER_COLUMNS = ("producer_id", "previous_producer_id", "next_producer_id")


def mark_absent_coordinators(
    coverage: Coverage, output: str, run_id: str, copies: Mapping[int, int]
) -> Coverage:
    """Marks the coordinators of a copy as incompletely read if a COMMIT marker proves that one is missing.

    Args:
        copies: The copy of each replica, for copies whose number of coordinator partitions is not proven.
    """
    everything = dict(coverage.everything)
    for copy in set(copies.values()):
        only = {"replica_id": [replica_id for replica_id in copies if copies[replica_id] == copy]}
        # The cleaner may have removed the coordinator's records of older markers.
        since_ms = min(everything[copy].frontier_ms + coverage.tolerances.clock_skew_ms, ALWAYS)
        is_commit = pc.field("control_type") == CONTROL_COMMIT
        is_evidence = is_commit & (pc.field("max_timestamp_ms") > since_ms)
        columns = ("producer_id", "control_type", "max_timestamp_ms")
        committed = stored.aggregate(
            _collect_producers, bronze.BATCH, output, run_id, columns, only, is_evidence
        )
        unknown = reduce(np.union1d, committed, np.empty(0, np.int64))
        for logged in stored.aggregate(
            _collect_producers, bronze.TXN_STATE, output, run_id, _PRODUCER_COLUMNS, only
        ):
            unknown = np.setdiff1d(unknown, logged)
        if len(unknown):
            everything[copy] = everything[copy]._replace(is_read=False)
    return coverage._replace(everything=everything)


def _collect_producers(pieces: Iterable[pa.Table]) -> Array:
    """Returns the distinct values of all columns that hold producer ids."""
    ids = [
        pc.unique(piece[name]).drop_null()
        for piece in pieces
        for name in _PRODUCER_COLUMNS
        if name in piece.column_names
    ]
    return np.asarray(pc.unique(pa.chunked_array(ids, pa.int64())))
