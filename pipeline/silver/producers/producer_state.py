"""Makes `silver.lso` and `silver.producer_epoch` from the partition transactions of one replica.

The task that replays a replica holds all of these rows. A shuffle would only bring them back together.
The table `silver.producer_state` is something else: the state that `nightly.py` saves.
"""

import numpy as np

from pipeline.replay.columns import HIGH
from pipeline.replay.markers.intervals import NONE, OPEN_END
from pipeline.silver.array_rows import Columns
from schemas import silver


def derive_lso(txns: Columns) -> Columns:
    """Derives which transactions held the last stable offset, each from the end of all earlier ones to its marker."""
    rows = np.flatnonzero(txns["is_transactional"] > 0)
    rows = rows[np.argsort(txns["first_offset"][rows], kind="stable")]
    marker_offsets = txns["marker_offset"][rows]
    end_offsets = np.where(marker_offsets == NONE, OPEN_END, marker_offsets)
    earlier_ends = np.maximum.accumulate(np.append(NONE, end_offsets))[:-1]
    pinned_from = np.maximum(txns["first_offset"][rows], earlier_ends)
    is_oldest = pinned_from < end_offsets
    oldest = rows[is_oldest]
    return {
        "producer_id": txns["producer_id"][oldest],
        "run_number": txns["run_number"][oldest],
        "last_stable_offset": txns["first_offset"][oldest],
        "pinned_from_offset": pinned_from[is_oldest],
        "pinned_to_offset": txns["marker_offset"][oldest],
    }


def derive_producer_epoch(txns: Columns) -> Columns:
    """Takes at least one partition transaction, and sums up those of each producer epoch."""
    epochs = np.where(txns["max_epoch"] == NONE, txns["marker_epoch"], txns["max_epoch"])
    order = np.lexsort((epochs, txns["producer_id"]))
    producer_ids = txns["producer_id"][order]
    epochs = epochs[order]
    is_new = (producer_ids[1:] != producer_ids[:-1]) | (epochs[1:] != epochs[:-1])
    starts = np.flatnonzero(np.append(True, is_new))
    first_offsets = np.where(txns["first_offset"] == NONE, HIGH, txns["first_offset"])
    first_offsets = np.minimum.reduceat(first_offsets[order], starts)
    return {
        "producer_id": producer_ids[starts],
        "producer_epoch": epochs[starts],
        "first_offset": np.where(first_offsets == HIGH, NONE, first_offsets),
        "last_offset": np.maximum.reduceat(txns["last_offset"][order], starts),
        "record_count": np.add.reduceat(txns["record_count"][order], starts),
        "run_count": np.append(starts[1:], len(order)) - starts,
        "last_marker_offset": np.maximum.reduceat(txns["marker_offset"][order], starts),
    }


DERIVED = {silver.LSO: derive_lso, silver.PRODUCER_EPOCH: derive_producer_epoch}
"""The functions return all columns of their table except those that name the replica."""
DERIVED_FROM = (
    "producer_id", "run_number", "is_transactional", "first_offset", "last_offset", "record_count", "max_epoch",
    "marker_offset", "marker_epoch",
)  # fmt: skip
"""The columns that they need."""
