"""Turns rows of the run's tables into the events of a timeline."""

from bisect import bisect_left
from collections.abc import Sequence
from typing import NamedTuple

from pipeline.model.finding import Coordinates
from pipeline.model.text import format_count
from pipeline.report.words import Row, name_partition
from pipeline.wire.batch import LOG_APPEND_TIME
from schemas.codes import OFFSETS_TOPIC, STATE_NAMES, TXN_TOPIC, ControlType

_MARKERS = {ControlType.ABORT: "abort", ControlType.COMMIT: "commit"}
_FENCES = {"fence": "fence", "timeout": "timeout", "init_again": "new epoch"}
"""The labels of the steps that end an epoch without its producer, by their causes."""


class Event(NamedTuple):
    """A batch or record on a timeline.

    Attributes:
        kind: data, state, offset, election, or the type of a marker: commit, abort or unknown.
        lane: The partition, transactional id or group in whose line it is drawn.
        is_subject: Whether the finding is about this event.
        is_cited: Whether the finding names it among its evidence.
        label: What stands beside it in a picture, if that is not its offset.
        state: The number of the coordinator's state.
        broker_id: The leader that an election chose.
        shift_ms: How far a batch is moved from its own time, to stand between the same markers as in its log.
    """

    kind: str
    time_ms: int
    lane: str
    text: str
    offset: int
    is_subject: bool = False
    is_client_time: bool = False
    state: int | None = None
    producer_epoch: int | None = None
    broker_id: int | None = None
    shift_ms: int = 0
    is_cited: bool = False
    label: str = ""

    @property
    def placed_ms(self) -> int:
        """The time at which it is listed and drawn."""
        return self.time_ms + self.shift_ms

    @property
    def is_marker(self) -> bool:
        return self.kind in ("commit", "abort", "unknown")


def describe_batch(row: Row, lane: str, focus: Coordinates) -> Event:
    """Describes a data batch of the finding's producer."""
    is_client_time = row["timestamp_type"] != LOG_APPEND_TIME
    clock = "client's clock" if is_client_time else "LogAppendTime"
    return Event(
        "data",
        row["max_timestamp_ms"],
        lane,
        f"data {lane} {_name_offsets(row)}, {_name_producer(row)} ({clock})",
        row["base_offset"],
        is_subject=_is_subject(focus, lane, row["base_offset"]),
        is_client_time=is_client_time,
        producer_epoch=row["producer_epoch"],
    )


def describe_marker(row: Row, focus: Coordinates) -> Event:
    """Describes the marker of a partition transaction."""
    kind = _MARKERS.get(row["marker_type"], "unknown")
    lane = name_partition(row)
    offset = row["marker_offset"]
    return Event(
        kind,
        row["marker_ms"],
        lane,
        f"{kind.upper()} marker {lane} offset {offset}, producer {row['producer_id']} epoch {row['marker_epoch']}",
        offset,
        is_subject=_is_subject(focus, lane, offset),
        producer_epoch=row["marker_epoch"],
    )


def describe_step(row: Row, focus: Coordinates) -> Event:
    """Describes a record of a transaction coordinator."""
    state = row["state"]
    lane = row["transactional_id"]
    name = "tombstone" if state is None else STATE_NAMES.get(state, f"state {state}")
    partition = f"{TXN_TOPIC}-{row['coordinator_partition']}"
    return Event(
        "state",
        row["append_ms"],
        lane,
        f"{lane}: {name} ({row['cause']}), {_name_producer(row)}, {partition} offset {row['offset']}",
        row["offset"],
        is_subject=_is_subject(focus, partition, row["offset"]),
        state=state,
        label=_FENCES.get(row["cause"], ""),
        producer_epoch=row["producer_epoch"],
    )


def describe_commit(row: Row, focus: Coordinates, generations: Sequence[Row]) -> Event:
    """Describes an offset commit. Its record holds no generation, so the group's generation at that time is named."""
    offset = row["record_offset"]
    partition = name_partition(row)
    text = f"{row['group_id']} commits {partition} at {row['committed_offset']} ({row['outcome']}), record {offset}"
    if row["producer_id"] in (None, -1) and row["committed_offset"] is not None:
        text += ", outside a transaction"
    if earlier := bisect_left(generations, offset, key=lambda record: record["base_offset"]):
        text += f", in generation {generations[earlier - 1]['generation_or_epoch']}"
    lane = f"commits of {row['group_id']}"
    if focus.group_id is None:
        lane = partition = f"{OFFSETS_TOPIC}-{row['offsets_partition']}"
    is_subject = _is_subject(focus, partition, offset)
    label = "deleted" if row["committed_offset"] is None else f"at {row['committed_offset']}"
    return Event("offset", row["append_ms"], lane, text, offset, is_subject, label=label)


def describe_generation(row: Row) -> Event:
    group = row["group_id"]
    offset = row["base_offset"]
    count = row["member_count"]
    members = "" if count is None else f", {format_count(count, 'member')}"
    text = f"{group}: generation {row['generation_or_epoch']}{members}, record {offset}"
    lane = f"generations of {group}"
    label = str(row["generation_or_epoch"])
    return Event("offset", row["max_timestamp_ms"], lane, text, offset, label=label)


def describe_neighbour(row: Row, lane: str, offset: int) -> Event:
    """Describes a batch of any producer near an offset, with its leader epoch."""
    first = row["base_offset"]
    last = row["last_offset"]
    kind = "data"
    text = f"data {lane} {_name_offsets(row)}"
    if row["is_control"]:
        kind = _MARKERS.get(row["control_type"], "unknown")
        text = f"{kind.upper()} marker {lane} offset {first}"
    if row["producer_id"] is not None and row["producer_id"] >= 0:
        text += f", {_name_producer(row)}"
    text += f", leader epoch {row['partition_leader_epoch']}"
    if is_client_time := kind == "data" and row["timestamp_type"] != LOG_APPEND_TIME:
        text += " (client's clock)"
    event = Event(kind, row["max_timestamp_ms"], lane, text, first)
    return event._replace(is_subject=first <= offset <= last, is_client_time=is_client_time)


def _name_offsets(row: Row) -> str:
    first = row["base_offset"]
    last = row["last_offset"]
    return f"offset {first}" if first == last else f"offsets {first} to {last}"


def _name_producer(row: Row) -> str:
    return f"producer {row['producer_id']} epoch {row['producer_epoch']}"


def _is_subject(focus: Coordinates, partition: str, offset: int) -> bool:
    return offset == focus.first_offset and partition == focus.partition_name
