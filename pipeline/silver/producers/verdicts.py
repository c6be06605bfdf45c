"""Keeps what one incremental audit (a *night*) decided about markers, so that the next night does not undo it.

Before transaction version 2, a marker is matched to its transaction by time. That needs an estimate of the brokers'
clocks, which comes from the markers around it. A later night has forgotten most of those, so its estimate is worse.

For example, Monday reads 60 commits of a producer. It finds that number 20 has an ABORT marker, and that number 40 has
none. Tuesday restores only these two and their neighbours (`settled.py`), and might conclude less:

    commit   Monday          Tuesday alone   Monday saves it with   Tuesday takes it back with
    20       wrong_outcome   ambiguous       list_verdicts          restore_verdicts
    40       missing         ambiguous       list_missing_markers   restore_missing_markers

A *verdict* here is the transaction that a marker belongs to, and the `Judgement` of the records that it ends. Open
records have none, because each night judges them again (`replay/markers/txn_judgement.py`).

`nightly.py` calls these functions. As there, `txns` are the rows of `silver.partition_txn`, and `txn_columns` what the
rules computed for them. `expected` are the markers that the coordinators' logs call for.

Tests: `tests/nights/test_series_replays.py`.
"""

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

_MATCH_COLUMNS = ("alignment", "transactional_id", "transaction_offset", "transaction_epoch")
_VERDICT_SCHEMA = pa.schema(
    build_arrow_schema(silver.PARTITION_TXN).field(name)
    for name in ("marker_offset", *_MATCH_COLUMNS, *Judgement._fields)
)
_UNCHECKED_ALIGNMENTS = (
    MarkerAlignment.IN_FLIGHT,
    MarkerAlignment.CONTEXT,
    MarkerAlignment.NOT_COPIED,
    *UNJUDGED_ALIGNMENTS,
)
"""Nothing was decided about such a marker, so the next night tries again."""
_REASONS_FROM_NEXT_TRANSACTION = (Reason.LATE_COPY, Reason.SKIPPED, Reason.ABORTED_BY_HAND)
"""Only the producer's next transaction shows these. So a later night knows more, and its own verdict counts."""


def list_verdicts(txns: Columns, txn_columns: Columns, is_settled: Mask) -> pa.Table:
    """Returns the verdicts to save. A marker is settled if it is too old to belong to a transaction of a later copy."""
    verdicts = _select_verdict_columns(txns, txn_columns)
    is_checked = ~is_one_of(verdicts["alignment"], _UNCHECKED_ALIGNMENTS)
    kept = take_rows(verdicts, is_settled & is_checked)
    arrays = [to_arrow_array(kept[field.name], field) for field in _VERDICT_SCHEMA]
    return pa.Table.from_arrays(arrays, schema=_VERDICT_SCHEMA)


def restore_verdicts(txns: Columns, txn_columns: Columns, saved: pa.Table) -> Columns:
    """Returns `txn_columns`, in which each marker that has a saved verdict gets that instead of tonight's."""
    tonight = _select_verdict_columns(txns, txn_columns)
    earlier = to_columns(saved, _MATCH_COLUMNS)
    earlier |= {name: np.array(saved[name].to_pylist(), object) for name in Judgement._fields}

    saved_rows = find_rows(saved["marker_offset"].to_numpy(), tonight["marker_offset"])
    has_newer_evidence = is_one_of(tonight["reason_code"], _REASONS_FROM_NEXT_TRANSACTION)
    is_restored = (saved_rows >= 0) & ~has_newer_evidence
    return txn_columns | {
        name: np.where(is_restored, values[saved_rows], tonight[name])
        for name, values in earlier.items()
    }


def _select_verdict_columns(txns: Columns, txn_columns: Columns) -> Columns:
    """Returns the columns of `_VERDICT_SCHEMA`. Those of `Judgement` are null if `txn_columns` lacks them."""
    nulls = {name: np.full(count_rows(txns), None) for name in Judgement._fields}
    columns = nulls | txns | txn_columns
    return {name: columns[name] for name in _VERDICT_SCHEMA.names}


def list_missing_markers(expected: Columns, partition: PartitionHistory) -> pa.Table:
    """Returns the transactions to save, whose marker is proven to be missing."""
    is_only_suspected = partition.signs.astype(bool)
    is_missing = (partition.statuses == MarkerStatus.MISSING) & ~is_only_suspected
    reasons = pa.array(partition.reasons[is_missing], pa.string())
    return pa.table({"id": identify_transactions(expected)[is_missing], "reason": reasons})


def restore_missing_markers(
    expected: Columns, partition: PartitionHistory, saved: pa.Table
) -> None:
    """Marks the markers of the saved transactions in `partition` as missing again, unless tonight has found them."""
    reason_by_id = dict(zip(saved["id"].to_pylist(), saved["reason"].to_pylist()))
    ids = identify_transactions(expected)
    has_no_marker = is_one_of(partition.statuses, (MarkerStatus.AMBIGUOUS, MarkerStatus.MISSING))
    for row in np.flatnonzero(has_no_marker & np.isin(ids, list(reason_by_id))):
        partition.statuses[row] = MarkerStatus.MISSING
        partition.reasons[row] = reason_by_id[ids[row]]
        partition.signs[row] = None  # It is proven, and not only suspected.


def identify_transactions(expected: Columns) -> Longs:
    """Returns an id for each transaction: its first offset in `__transaction_state`, then 20 bits for the partition."""
    return expected["transaction_offset"] << 20 | expected["coordinator_partition"]
