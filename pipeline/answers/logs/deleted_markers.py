"""Asks the earlier runs of an output whether offsets that are deleted by now held only markers."""

from collections import defaultdict
from collections.abc import Mapping

import pyarrow.compute as pc

from pipeline.answers.copy_tables import CopyTables
from pipeline.report.words import Row
from pipeline.storage.tables.history import TopicPartition
from schemas import bronze


def select_only_markers(
    copy: CopyTables, offsets: Mapping[TopicPartition, int]
) -> set[TopicPartition]:
    """Returns the partitions whose log starts after the given offset, with nothing but markers in between."""
    unseen = {
        key: deleted
        for key, offset in offsets.items()
        if (deleted := range(offset, copy.find_deleted_below(copy.partitions[key])))
        and offset >= 0
        and copy.shows_log_start(copy.partitions[key])
    }
    selected = set()
    for earlier in copy.open_earlier_copies() if unseen else ():
        seen = {
            key: deleted
            for key, deleted in unseen.items()
            if key in earlier.partitions
            and _has_read(earlier, earlier.partitions[key], copy.partitions[key], deleted)
        }
        selected |= _select_filled_by_markers(earlier, seen)
        unseen = {key: deleted for key, deleted in unseen.items() if key not in seen}
        if not unseen:
            break
    return selected


def _has_read(earlier: CopyTables, replica: Row, present: Row, offsets: range) -> bool:
    """Above the high watermark, a new leader may have written something else at the same offsets."""
    is_same_topic = present["topic_id"] is not None and replica["topic_id"] == present["topic_id"]
    is_replicated = offsets.stop <= (replica["high_watermark"] or 0)
    return is_same_topic and is_replicated and earlier.find_start(replica) <= offsets.start


def _select_filled_by_markers(
    copy: CopyTables, wanted: Mapping[TopicPartition, range]
) -> set[TopicPartition]:
    keys = {copy.partitions[key]["replica_id"]: key for key in wanted}
    lowest = min((offsets.start for offsets in wanted.values()), default=0)
    is_wanted = pc.field("is_control") & (pc.field("base_offset") >= lowest)
    markers = defaultdict[TopicPartition, set[int]](set)
    for piece in copy.scan(bronze.BATCH, is_wanted, replica_id=list(keys)):
        for replica_id, offset in zip(
            piece["replica_id"].to_pylist(), piece["base_offset"].to_pylist(), strict=True
        ):
            if offset in wanted[keys[replica_id]]:
                markers[keys[replica_id]].add(offset)
    return {key for key, offsets in markers.items() if len(offsets) == len(wanted[key])}
