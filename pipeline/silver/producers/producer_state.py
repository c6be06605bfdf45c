"""Makes `silver.lso` and `silver.producer_epoch` from the partition transactions of one replica.

The task that replays a replica holds all of these rows. A shuffle would only bring them back together.
The table `silver.producer_state` is something else: the state that `nightly.py` saves.
"""

from __future__ import annotations

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from pipeline.replay.markers.intervals import NONE, OPEN_END
from pipeline.storage.arrow_arrays import to_longs
from schemas import silver

_OF_EPOCH = {
    "first_offset": ("first_offset", "min"),
    "last_offset": ("last_offset", "max"),
    "record_count": ("record_count", "sum"),
    "run_count": ("run_number", "count"),
    "last_marker_offset": ("marker_offset", "max"),
}


def derive_lso(txns: pa.Table) -> pa.Table:
    """Derives which transactions held the last stable offset, each from the end of all earlier ones to its marker."""
    rows = np.flatnonzero(to_longs(txns["is_transactional"], 0))
    first_offsets = to_longs(txns["first_offset"], NONE)
    rows = rows[np.argsort(first_offsets[rows], kind="stable")]
    end_offsets = to_longs(txns["marker_offset"], OPEN_END)[rows]
    earlier_ends = np.maximum.accumulate(np.append(NONE, end_offsets))[:-1]
    pinned_from = np.maximum(first_offsets[rows], earlier_ends)
    is_oldest = pinned_from < end_offsets
    names = {"first_offset": "last_stable_offset", "marker_offset": "pinned_to_offset"}
    pins = txns.select(["replica_id", "producer_id", "run_number", *names]).take(rows[is_oldest])
    return pins.rename_columns(names).append_column("pinned_from_offset", [pinned_from[is_oldest]])


def derive_producer_epoch(txns: pa.Table) -> pa.Table:
    """Sums up the partition transactions of each producer epoch."""
    epochs = pc.coalesce(txns["max_epoch"], txns["marker_epoch"])
    groups = txns.append_column("producer_epoch", epochs).group_by(
        ["replica_id", "producer_id", "producer_epoch"], use_threads=False
    )
    names = {"_".join(aggregate): name for name, aggregate in _OF_EPOCH.items()}
    return groups.aggregate(list(_OF_EPOCH.values())).rename_columns(names)


DERIVED = {silver.LSO: derive_lso, silver.PRODUCER_EPOCH: derive_producer_epoch}
"""The functions return all columns of their table except copy, topic and partition."""
