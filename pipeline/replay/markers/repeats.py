"""Finds the markers that may only repeat an earlier one.

A coordinator whose request timed out sends its markers again (Kafka:
`TransactionMarkerRequestCompletionHandler.onComplete`), and the first request can still arrive afterwards, at any time.
If such a marker ends no records, it changes nothing for any consumer.

Tests: `tests/replay/test_late_markers.py`.
"""

import numpy as np

from pipeline.replay.columns import Longs, Mask
from pipeline.replay.markers.intervals import NONE, Markers


def find_originals(markers: Markers, ends_nothing: Mask, history_start_offset: int) -> Longs:
    """Returns for each marker that ends no records the last equal marker before it, and -1 for all others.

    Equal markers have the same producer id, epoch and outcome. Only those of the complete history count, because the
    cleaner may have removed the records between two older ones.
    """
    originals = np.full(len(markers.offset), -1, np.int64)
    if not ends_nothing.any():
        return originals
    rows = np.flatnonzero((markers.offset >= history_start_offset) & (markers.type != NONE))
    rows = rows[np.lexsort(markers.get_keys(rows))]
    is_equal = np.logical_and.reduce([key[1:] == key[:-1] for key in markers.get_keys(rows)])
    is_repeat = is_equal & ends_nothing[rows[1:]]
    originals[rows[1:][is_repeat]] = rows[:-1][is_repeat]
    return originals
