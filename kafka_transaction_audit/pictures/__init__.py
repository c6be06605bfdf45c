"""Five pictures of what happened, as figures of Plotly. Each takes a `Run`, or the result of `read_logs`.

from kafka_transaction_audit import pictures
pictures.draw_producer(run, 7)

`run.draw(finding_id)` chooses the picture of a finding. A subject that is None gives an empty figure, and one that the
logs do not have raises `UsageError`.
"""

from __future__ import annotations

from datetime import datetime
from typing import TYPE_CHECKING

import pandas as pd

from kafka_transaction_audit.audited_logs import AuditedLogs
from kafka_transaction_audit.pictures import style
from kafka_transaction_audit.pictures.drawer import Drawer
from kafka_transaction_audit.pictures.marks import mark_findings
from kafka_transaction_audit.pictures.rows import Mark
from pipeline.model.errors import UsageError
from pipeline.model.text import sanitise
from pipeline.transforms.logs import Logs
from schemas.codes import OFFSETS_TOPIC

if TYPE_CHECKING:
    from plotly.graph_objects import Figure

__all__ = [
    "draw_coordinator",
    "draw_group",
    "draw_partition",
    "draw_producer",
    "draw_transactional_id",
]


def __dir__() -> list[str]:
    return __all__


def draw_producer(
    source: AuditedLogs | Logs,
    producer_id: int | None,
    *,
    topic: str | None = None,
    copy: int | None = None,
) -> Figure:
    """Draws a producer's sequence numbers over its offsets, coloured by epoch, with a panel for each partition.

    Args:
        topic: Draws only the partitions of this topic.
        copy: Chooses among several copies of the cluster. By default it is the last one that has the producer.
    """
    if producer_id is None:
        return style.draw_nothing("There is no producer to draw")
    return _open(source, copy).draw_producer(_parse_number(producer_id, "producer_id"), topic)


def draw_transactional_id(
    source: AuditedLogs | Logs,
    transactional_id: str | None,
    *,
    at: datetime | str | None = None,
    copy: int | None = None,
) -> Figure:
    """Draws the events of a transactional id in their order, with lanes for its coordinator and its partitions.

    Args:
        at: The time to open at, in UTC unless it has a zone. By default it is the first fault, or else the end.
        copy: As for `draw_producer`.
    """
    if transactional_id is None:
        return style.draw_nothing("There is no transactional id to draw")
    focus = None if at is None else Mark("", time_ms=_parse_time_ms(at), is_fault=False)
    return _open(source, copy, focus).draw_transactional_id(str(transactional_id))


def draw_coordinator(
    source: AuditedLogs | Logs, transactional_id: str | None = None, *, copy: int | None = None
) -> Figure:
    """Draws the coordinator's states and transitions with their counts and times, for all ids or for one."""
    name = None if transactional_id is None else str(transactional_id)
    return _open(source, copy).draw_coordinator(name)


def draw_partition(
    source: AuditedLogs | Logs,
    topic: str | None,
    partition: int | None,
    *,
    offset: int | None = None,
    copy: int | None = None,
) -> Figure:
    """Draws the end and the last stable offset of a partition over time, and who held that back.

    Args:
        offset: The offset to open at. By default it is that of the first fault.
        copy: As for `draw_producer`.
    """
    if topic is None or partition is None:
        return style.draw_nothing("There is no partition to draw")
    partition = _parse_number(partition, "partition")
    focus = None
    if offset is not None:
        offset = _parse_number(offset, "offset")
        focus = Mark(f"offset {offset}", topic, offset, topic, partition, is_fault=False)
    return _open(source, copy, focus).draw_partition(topic, partition)


def draw_group(
    source: AuditedLogs | Logs,
    group_id: str | None,
    *,
    offset: int | None = None,
    copy: int | None = None,
) -> Figure:
    """Draws a group's committed and pending offsets, its rebalances, and the windows of KAFKA-17507.

    Args:
        offset: The offset of a commit in `__consumer_offsets` to open at. By default it is that of the first fault.
        copy: As for `draw_producer`.
    """
    if group_id is None:
        return style.draw_nothing("There is no group to draw")
    focus = None
    if offset is not None:
        offset = _parse_number(offset, "offset")
        focus = Mark(f"offset {offset}", OFFSETS_TOPIC, offset, is_fault=False)
    return _open(source, copy, focus).draw_group(str(group_id))


def _open(source: AuditedLogs | Logs, copy: int | None, focus: Mark | None = None) -> Drawer:
    style.require_plotly()
    if isinstance(source, AuditedLogs):
        marks = mark_findings(source._read_drawn_findings())
        return Drawer(source.logs, marks, focus, copy, source._read_replayed)
    if isinstance(source, Logs):
        return Drawer(source, None, focus, copy)
    raise UsageError(
        f"a picture takes a run or the result of kta.read_logs, not a {type(source).__name__}."
    )


def _parse_number(value: int, name: str) -> int:
    """Takes an argument and its name, and returns it as an integer. A row of pandas may hold it as a float, or NaN."""
    try:
        if 0 <= int(value) < 2**63:
            return int(value)
    except TypeError, ValueError, OverflowError:
        pass
    raise UsageError(sanitise(f"{name} must be a number from 0 to 2**63 - 1, but is {value!r}."))


def _parse_time_ms(at: datetime | str) -> int:
    try:
        if isinstance(at, datetime | str):
            return int(pd.Timestamp(at).timestamp() * 1000)
    except ValueError:
        pass
    raise UsageError(sanitise(f"at={at!r} is no time. Write it as '2026-11-26 02:10:00'."))
