"""Keeps what an earlier night decided about settled markers, and about missing ones.

Before transaction version 2, markers are matched by an estimate of the brokers' clocks. That estimate was best in the
night that had all markers around. A later night has forgotten the ordinary ones, so the rest looks more irregular.

`nightly.py` stores the results of the `list_` functions, and gives them to the `restore_` functions in the next night.
Open records are not kept here: each night judges them again (`replay/markers/txn_judgement.py`).

Tests: `tests/nights/test_series_replays.py`.
"""

from __future__ import annotations

import numpy as np
import pyarrow as pa

from pipeline.replay.columns import Longs, Mask, is_one_of
from pipeline.replay.combined import find_rows
from pipeline.replay.markers.labels import MarkerAlignment, MarkerStatus
from pipeline.replay.markers.partition import PartitionHistory
from pipeline.replay.markers.reasons import Reason
from pipeline.replay.markers.txn_judgement import Judgement
from pipeline.silver.array_rows import Columns, count_rows, take_rows, to_arrow_array, to_columns
from pipeline.silver.totals import UNJUDGED_ALIGNMENTS
from pipeline.storage.arrow import build_arrow_schema
from schemas import silver

_MATCH = ("alignment", "transactional_id", "transaction_offset", "transaction_epoch")
_VERDICT = pa.schema(
    map(
        build_arrow_schema(silver.PARTITION_TXN).field,
        ("marker_offset", *_MATCH, *Judgement._fields),
    )
)
_FOREIGN = (Reason.LATE_COPY, Reason.SKIPPED, Reason.ABORTED_BY_HAND)
"""Only the producer's next transaction shows these, so they may come or change in a later night."""
_UNCHECKED = (
    MarkerAlignment.IN_FLIGHT,
    MarkerAlignment.CONTEXT,
    MarkerAlignment.NOT_COPIED,
    *UNJUDGED_ALIGNMENTS,
)


def list_verdicts(txns: Columns, columns: Columns, is_settled: Mask) -> pa.Table:
    """Returns the verdicts on some checked markers, for the next run. `columns` are `Judged.txn_columns`."""
    verdicts = _build_verdicts(txns, columns)
    verdicts = take_rows(verdicts, is_settled & ~is_one_of(verdicts["alignment"], _UNCHECKED))
    arrays = [to_arrow_array(verdicts[field.name], field) for field in _VERDICT]
    return pa.Table.from_arrays(arrays, schema=_VERDICT)


def restore_verdicts(txns: Columns, columns: Columns, saved: pa.Table) -> Columns:
    """Returns `Judged.txn_columns` with the result of `list_verdicts` in the place of this night's verdicts."""
    tonight = _build_verdicts(txns, columns)
    earlier = to_columns(saved, _MATCH) | {
        name: np.array(saved[name].to_pylist(), object) for name in Judgement._fields
    }
    rows = find_rows(saved["marker_offset"].to_numpy(), tonight["marker_offset"])
    is_restored = (rows >= 0) & ~is_one_of(tonight["reason_code"], _FOREIGN)
    return columns | {
        name: np.where(is_restored, values[rows], tonight[name]) for name, values in earlier.items()
    }


def list_missing(expected: Columns, partition: PartitionHistory) -> pa.Table:
    """Returns the transactions whose marker is missing, for the next run."""
    is_missing = (partition.statuses == MarkerStatus.MISSING) & ~partition.signs.astype(bool)
    reasons = pa.array(partition.reasons[is_missing], pa.string())
    return pa.table({"id": identify_transactions(expected)[is_missing], "reason": reasons})


def restore_missing(expected: Columns, partition: PartitionHistory, saved: pa.Table) -> None:
    """Lets the markers of `list_missing` stay missing if they only look ambiguous now."""
    reasons = dict(zip(*saved.to_pydict().values()))
    ids = identify_transactions(expected)
    for row in np.flatnonzero(
        (partition.statuses == MarkerStatus.AMBIGUOUS) & np.isin(ids, list(reasons))
    ):
        partition.statuses[row] = MarkerStatus.MISSING
        partition.reasons[row] = reasons[ids[row]]
        partition.signs[row] = None


def identify_transactions(expected: Columns) -> Longs:
    """Returns one number for the coordinator partition and the offset at which each transaction began."""
    return expected["transaction_offset"] << 20 | expected["coordinator_partition"]


def _build_verdicts(txns: Columns, columns: Columns) -> Columns:
    """Returns the columns of `_VERDICT`. `columns` are `Judged.txn_columns`, which may lack those of `Judgement`."""
    rows = {name: np.full(count_rows(txns), None) for name in Judgement._fields} | txns | columns
    return {name: rows[name] for name in _VERDICT.names}
