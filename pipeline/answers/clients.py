"""What a transactional id, an application, or a producer id did last, or did in one epoch."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from typing import Any

import pyarrow.compute as pc

from pipeline.answers.copy_tables import CopyTables
from pipeline.answers.mentions import Writer
from pipeline.answers.timeouts import total_timeouts
from pipeline.answers.transactions import (
    OUTCOMES,
    describe_cause,
    describe_end,
    describe_open,
    describe_timeout_effect,
    describe_unfinished,
    format_at,
    list_ways_out,
    name_offsets,
    name_owner,
)
from pipeline.model.text import format_count
from pipeline.replay.application import Framework
from pipeline.report.words import MAX_NAMED, Line, Row, join_some, name_partition
from schemas import silver
from schemas.codes import INTERNAL_TOPICS, ControlType


def answer_application(copy: CopyTables, name: str) -> Iterator[Line]:
    """Answers for a transactional id, or for all ids of the application of that name."""
    if name in copy.transactional_ids:
        yield from _describe_writer(copy, name, "transactional_id", {name})
        if all(row["state"] is None for row in copy.read(silver.OWNER, transactional_id=[name])):
            yield Line("Expired", "The coordinator has removed this transactional id.")
    elif ids := {id_ for id_ in copy.transactional_ids if _belongs_to(copy, id_, name)}:
        yield from total_timeouts(copy, [Writer(id_) for id_ in ids])
        yield from _describe_writer(copy, name, "transactional_id", ids)


def _belongs_to(copy: CopyTables, transactional_id: str, name: str) -> bool:
    """Whether an id is of that application, or of a source task in the Connect cluster of that name."""
    application = copy.find_application(transactional_id)
    if application.framework is not Framework.CONNECT_SOURCE:
        return application.name == name
    clusters = (group for group in copy.connect_groups if application.name.startswith(f"{group}-"))
    return name in (application.name, max(clusters, key=len))


def answer_producer(copy: CopyTables, producer_id: int) -> Iterator[Line]:
    """Answers for a producer id, even if no copied coordinator knows it."""
    name, only = f"producer {producer_id}", {"producer_id": [producer_id]}
    if next(copy.read(silver.OWNER, **only), None):
        yield from _describe_writer(copy, name, "producer_id", {producer_id})
        return
    partitions = copy.count_records(producer_id)
    if not partitions:
        return
    records = format_count(partitions.total(), "record")
    names = [f"{topic}-{partition}" for topic, partition in sorted(partitions)]
    wrote = f"Producer {producer_id} has {records} in {join_some(names)}."
    is_transactional = pc.field("is_transactional") | pc.field("marker_offset").is_valid()
    if not any(copy.scan(silver.PARTITION_TXN, is_transactional, **only)):
        yield Line("WRITTEN", f"{wrote} It used no transactions there and blocks nobody.")
        return
    yield from _describe_open_records(copy, "producer_id", {producer_id})
    yield Line("Records", f"{wrote} No coordinator in the copy knows its transactional id.")
    for row in copy.read_last(
        silver.PARTITION_TXN,
        ["marker_ms"],
        MAX_NAMED,
        is_open=[False],
        is_transactional=[True],
        **only,
    ):
        yield Line("Recent", f"{name_offsets(row)}: {describe_end(copy, row)}")


def answer_epoch(copy: CopyTables, writer: Writer) -> Iterator[Line]:
    """Answers for the named producer id and epoch alone. Other transactions of the id are only counted."""
    named = {column: [value] for column, value in writer._asdict().items() if value is not None}
    column = "producer_id" if writer.transactional_id is None else "transactional_id"
    owner = {column: named[column]}
    in_partitions = {
        name.replace("producer_epoch", "max_epoch"): value for name, value in named.items()
    }
    open_rows = [
        row
        for row in copy.open_transactions
        if all([row[name]] == value for name, value in in_partitions.items())
    ]
    for row in open_rows[:MAX_NAMED]:
        yield Line(
            "OPEN",
            f"For {writer}: records in {name_offsets(row)} belong to {describe_open(copy, row)}",
        )
    yield from list_ways_out(copy, open_rows)
    outcomes = copy.count_values(silver.TRANSACTION, "outcome", **named)
    if outcomes.total() > 1:
        yield Line(
            "Several",
            f"{outcomes.total():,} transactions fit {writer}: {outcomes[ControlType.COMMIT]:,} committed, "
            f"{outcomes[ControlType.ABORT]:,} aborted. An offset would name one. Most recent first:",
        )
    for row in copy.read_last(silver.TRANSACTION, ["first_step_offset"], MAX_NAMED, **named):
        if row["is_ended"]:
            label = OUTCOMES.get(row["outcome"], "unknown").upper()
            yield Line(
                label,
                f"With producer {row['producer_id']} and epoch {row['producer_epoch']}, "
                f"a transaction of {_describe_ended(copy, row)}",
            )
        elif not open_rows:
            yield Line(
                "OPEN", f"The transaction of {writer} is open. {describe_unfinished(copy, row)}"
            )
    if not outcomes and not open_rows:
        yield from _describe_without_coordinator(copy, writer, owner)
    others = copy.count_values(silver.TRANSACTION, "outcome", **owner) - outcomes
    if others:
        yield Line(
            "Others",
            f"The id has {format_count(others.total(), 'other transaction')} ({others[None]:,} open), which this "
            f"answer is not about. Ask for {named[column][0]} alone to see the last.",
        )


def _describe_without_coordinator(
    copy: CopyTables, writer: Writer, owner: dict[str, list[Any]]
) -> Iterator[Line]:
    """Compaction soon removes an epoch from the coordinator's log, but its markers stay in the partitions."""
    owners = list(copy.read(silver.OWNER, None, **owner))
    only: dict[str, list[Any]] = {
        "producer_id": [row["producer_id"] for row in owners]
        if writer.producer_id is None
        else [writer.producer_id]
    }
    is_known = bool(owners) or any(copy.scan(silver.PARTITION_TXN, None, **only))
    if writer.producer_epoch is not None:
        only["max_epoch"] = [writer.producer_epoch]
    rows = [
        row
        for row in copy.read_last(silver.PARTITION_TXN, ["marker_ms"], MAX_NAMED, **only)
        if writer.transactional_id is None
        or row["transactional_id"] in (None, writer.transactional_id)
    ]
    for row in rows:
        text = (
            f"Producer {row['producer_id']} wrote {name_offsets(row)} with epoch {row['max_epoch']}"
        )
        if row["is_open"]:
            yield Line("OPEN", f"{text} in {describe_open(copy, row)}")
        elif row["is_transactional"]:
            yield Line(
                OUTCOMES.get(row["marker_type"], "unknown").upper(),
                f"{text}. That was {describe_end(copy, row)}",
            )
        elif row["record_count"]:
            yield Line("WRITTEN", f"{text}, without a transaction.")
    if len(rows) == MAX_NAMED:
        yield Line("", "These are the most recent. All are in silver.partition_txn.")
    if is_known and not rows:
        yield Line(
            "UNKNOWN",
            f"The copy holds no transaction of {writer}. It wrote nothing, is newer than the copy, or was removed "
            "by compaction or retention.",
        )


def _describe_open_records(copy: CopyTables, column: str, values: Collection[Any]) -> list[Line]:
    rows = [row for row in copy.open_transactions if row[column] in values]
    if not rows:
        return []
    text = f"Records in {name_offsets(rows[0])} belong to {describe_open(copy, rows[0])}"
    if rows[1:]:
        text += f" Also open: {join_some([name_offsets(row) for row in rows[1:]])}."
    return [Line("OPEN", text), *list_ways_out(copy, rows)]


def _describe_writer(
    copy: CopyTables, name: str, column: str, values: Collection[Any]
) -> Iterator[Line]:
    only = {column: values}
    # The records of one id are in one log, whose order is more reliable than clocks.
    order = ["first_step_offset"] if len(values) == 1 else ["complete_ms", "first_step_offset"]
    open_lines = (
        _describe_open_records(copy, column, values)
        or [
            Line(
                "OPEN",
                f"A transaction of {name_owner(copy, row)} is open. {describe_unfinished(copy, row)}",
            )
            for row in copy.unfinished_transactions.values()
            if row[column] in values
        ][:MAX_NAMED]
    )
    yield from open_lines
    last = copy.read_last(silver.TRANSACTION, order, 1, is_ended=[True], **only)
    if not last:
        if not open_lines:
            yield Line(
                "IDLE", f"The coordinator knows {name}, but its log holds no transaction of it."
            )
        return
    label = "Last" if open_lines else OUTCOMES.get(last[0]["outcome"], "unknown").upper()
    yield Line(
        label, f"In this copy, the last ended transaction of {_describe_ended(copy, last[0])}"
    )
    counts = copy.count_values(silver.TRANSACTION, "outcome", is_ended=[True], **only)
    yield Line(
        "In all",
        f"Transactions of {name}: {counts[ControlType.COMMIT]:,} committed, "
        f"{counts[ControlType.ABORT]:,} aborted{'' if open_lines else ', none open'}.",
    )
    for row in copy.read_last(
        silver.TRANSACTION, order, MAX_NAMED, is_ended=[True], outcome=[ControlType.ABORT], **only
    ):
        if row != last[0]:
            yield Line("Aborted", f"A transaction of {_describe_ended(copy, row)}")


def _describe_ended(copy: CopyTables, transaction: Row) -> str:
    """Says how a transaction ended and where its records are; the text begins with its id."""
    partition_txns = copy.read(
        silver.PARTITION_TXN,
        transactional_id=[transaction["transactional_id"]],
        transaction_offset=[transaction["first_step_offset"]],
        is_transactional=[True],
    )
    rows = [row for row in partition_txns if row["topic"] not in INTERNAL_TOPICS]
    text = (
        f"{name_owner(copy, transaction)} was {OUTCOMES.get(transaction['outcome'], 'ended')}"
        f"{format_at(transaction['prepare_ms'] or transaction['complete_ms'])} {describe_cause(transaction)}."
    )
    if not rows:
        return f"{text} No copied record was matched with it."
    records = format_count(sum(row["record_count"] for row in rows), "record")
    text += f" It has {records} within {join_some(sorted(map(name_offsets, rows)))}."
    if torn := [row for row in rows if row["marker_type"] not in (None, transaction["outcome"])]:
        text += f" The marker in {join_some(sorted(map(name_partition, torn)))} says the opposite."
    if transaction["cause"] == "timeout":
        text += describe_timeout_effect(copy.find_application(transaction["transactional_id"]))
    return text
