"""A finding as a detector makes it, before it gets its id, its status and the file positions of its evidence."""

from __future__ import annotations

import re
import shlex
import string
from collections.abc import Iterable
from typing import Any, NamedTuple

from pipeline.silver.facts import Row
from schemas import gold
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC

Ranges = list[tuple[int, int]]
"""First and last offsets, in order."""
_TEMPLATES = ("title", "explanation", "advice")
_PRODUCER = ("topic", "partition", "producer_id")
_COLUMNS = frozenset(gold.FINDING.names)


class Place(NamedTuple):
    """A batch, marker or record that proves a finding. One without an offset is left out."""

    topic: str
    partition: int
    offset: int | None
    what: str


class Finding:
    """Each column of `gold.finding` is a keyword and an attribute; one that is not set is null.

    Args:
        copy: Copy of the cluster.
        label: The class of the finding.
        places: What proves it.
        **columns: The other columns.
    """

    def __init__(
        self, *, copy: int, label: str, places: Iterable[Place] = (), **columns: Any
    ) -> None:
        if unknown := columns.keys() - _COLUMNS:
            raise ValueError(f"no such finding columns: {sorted(unknown)}")
        self.copy, self.label, self.columns = copy, label, columns
        self.places = tuple(place for place in places if place.offset is not None)

    def __getattr__(self, name: str) -> Any:
        if name not in _COLUMNS:
            raise AttributeError(name)
        return self.columns.get(name)


def describe(row: Row, **columns: Any) -> Finding:
    """Makes a finding about a row. Title, explanation and advice are templates for `fill`: names belong in the row."""
    texts = {name: fill(columns[name], row) for name in _TEMPLATES if name in columns}
    return Finding(copy=row["copy"], **columns | texts)


def fill(template: str, row: Row) -> str:
    """Puts the values of a row into a text.

    `{topic}` is the value of that column, or `none`. `{count:batch|batches}` adds the word that fits the number.
    `{topic:shell}` is a word of a command that people paste: it is quoted wherever a shell would act on it. A value
    with a leading dash is joined to its option by `=`, because Kafka's tools would take it for another option.
    """
    parts = []
    for literal, name, form, _ in string.Formatter().parse(template):
        parts.append(literal)
        if name:
            value = "none" if row[name] is None else str(row[name])
            if form == "shell":
                if value.startswith("-"):
                    parts[-1] = re.sub(r"(--[a-z-]+) \Z", r"\1=", literal)
                value = shlex.quote(value)
            elif form:
                value += " " + form.split("|")[row[name] != 1]
            parts.append(value)
    return "".join(parts)


def is_one_offset(ranges: Ranges) -> bool:
    return len(ranges) == 1 and ranges[0][0] == ranges[0][1]


def format_offsets(ranges: Ranges) -> str:
    """Returns for example `offset 3`, or `offsets 3..5, 9`."""
    parts = (str(first) if first == last else f"{first}..{last}" for first, last in ranges)
    return ("offset " if is_one_offset(ranges) else "offsets ") + ", ".join(parts)


def pick(row: Row, *names: str, **renamed: str) -> Row:
    """Takes columns of a finding from a row: those of the same name, and `finding_column="row_column"`."""
    return {name: row[name] for name in names} | {
        name: row[source] for name, source in renamed.items()
    }


def pick_marker(row: Row) -> Row:
    """Returns the columns of a finding about the marker of a row of `silver.partition_txn`."""
    return pick(
        row,
        *_PRODUCER,
        producer_epoch="marker_epoch",
        transactional_id="transactional_id",
        first_offset="marker_offset",
        last_offset="marker_offset",
        first_timestamp_ms="marker_ms",
        last_timestamp_ms="marker_ms",
    )


def pick_batch(row: Row) -> Row:
    """Returns the columns of a finding about the batch of a row of `silver.sequence_event`."""
    return pick(
        row,
        *_PRODUCER,
        producer_epoch="producer_epoch",
        first_offset="offset",
        last_offset="last_offset",
        first_timestamp_ms="timestamp_ms",
        last_timestamp_ms="timestamp_ms",
    )


def pick_commit(row: Row) -> Row:
    """Returns the columns of a finding about a row of `silver.committed_offset`. They name the consumed partition."""
    return pick(
        row,
        *_PRODUCER,
        producer_epoch="producer_epoch",
        group_id="group_id",
        first_offset="record_offset",
        last_offset="record_offset",
        first_timestamp_ms="commit_timestamp_ms",
        last_timestamp_ms="append_ms",
    )


def pick_transaction(row: Row) -> Row:
    """Returns the columns of a finding about the data of a row of `silver.partition_txn`."""
    return pick(
        row,
        *_PRODUCER,
        "transactional_id",
        "first_offset",
        "last_offset",
        first_timestamp_ms="before_ms",
    )


def pick_record(row: Row, offset: str) -> Row:
    """Returns the columns of a finding about the record of `__transaction_state` at the offset in this column."""
    return {"topic": TXN_TOPIC} | pick(
        row,
        "producer_id",
        "transactional_id",
        partition="coordinator_partition",
        first_offset=offset,
        last_offset=offset,
    )


def cite(row: Row, offset: str, what: str) -> Place:
    """Points at the batch at the offset in this column, in the row's own partition."""
    return Place(row["topic"], row["partition"], row[offset], what)


def cite_coordinator(row: Row, offset: str, what: str) -> Place:
    """Points at the record of `__transaction_state` at the offset in this column."""
    return Place(TXN_TOPIC, row["coordinator_partition"], row[offset], what)


def cite_offsets(row: Row, offset: str, what: str) -> Place:
    """Points at the record of `__consumer_offsets` at the offset in this column."""
    return Place(OFFSETS_TOPIC, row["offsets_partition"], row[offset], what)
