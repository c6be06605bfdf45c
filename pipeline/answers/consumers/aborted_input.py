"""Says that a group has passed aborted records. The logs do not show the isolation level of its consumers."""

from collections.abc import Iterator, Mapping

import pyarrow as pa
import pyarrow.compute as pc

from pipeline.answers.answer import Fact
from pipeline.answers.consumers.group_history import Key
from pipeline.answers.copy_tables import CopyTables
from pipeline.model.text import format_count
from pipeline.report.words import join_some
from schemas import silver
from schemas.codes import ControlType


def describe_aborted_input(copy: CopyTables, offsets: Mapping[Key, int]) -> Iterator[Fact]:
    """Takes the committed offsets of a group in partitions that the copy has."""
    by_replica = {copy.partitions[key]["replica_id"]: offset for key, offset in offsets.items()}
    is_aborted = (pc.field("marker_type") == ControlType.ABORT.value) & (
        pc.field("record_count") > 0
    )
    replica_ids = pa.array(list(by_replica), pa.int64())
    positions = pa.array(list(by_replica.values()), pa.int64())
    count = 0
    partly_passed_count = 0
    topics = set()
    for piece in copy.scan(silver.PARTITION_TXN, is_aborted, replica_id=list(by_replica)):
        position = positions.take(pc.index_in(piece["replica_id"], replica_ids))
        reached = piece.filter(pc.less(piece["first_offset"], position))
        passed = piece.filter(pc.less(piece["last_offset"], position))
        count += pc.sum(passed["record_count"], min_count=0).as_py()
        partly_passed_count += len(reached) - len(passed)
        topics.update(reached["topic"].unique().to_pylist())
    if topics:
        records = format_count(count + partly_passed_count, "aborted record")
        text = (
            f"The group has passed {'at least ' if partly_passed_count else ''}{records} of "
            f"{join_some(sorted(topics))}. If it read those offsets, it received the aborted records, unless it uses "
            "isolation.level=read_committed. The default of the Java client is read_uncommitted."
        )
        yield Fact("Isolation", text, "aborted_input")
