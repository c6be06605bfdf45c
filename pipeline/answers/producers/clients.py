"""What a transactional id, an application, or a producer id did last, or did in one epoch."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from itertools import chain
from typing import Any

import pyarrow.compute as pc

from pipeline.answers.answer import Cause, Explanation, Fact, Part, Word, decide, weigh
from pipeline.answers.copy_tables import CopyTables
from pipeline.answers.expired_rows import EXPIRED, describe_expired_of_writers
from pipeline.answers.producers.endings import (
    OUTCOMES,
    describe_end,
    explain_decision,
    explain_marker,
    name_outcome,
    summarise_end,
)
from pipeline.answers.producers.id_history import describe_id_history, select_writer
from pipeline.answers.producers.timeouts import total_timeouts
from pipeline.answers.producers.transactions import (
    advise_on_open,
    describe_open,
    describe_unfinished,
    format_at,
    name_offsets,
    name_owner,
)
from pipeline.answers.texts.absent_names import is_whole
from pipeline.answers.texts.mentions import Writer
from pipeline.model.text import format_count
from pipeline.replay.application import Framework, IdentifiedApplication
from pipeline.report.words import MAX_NAMED, Row, join_some, name_partition
from schemas import silver
from schemas.codes import INTERNAL_TOPICS, TXN_TOPIC, ControlType

_NOT_ABOUT_LOSS = "That does not show whether the application has lost or repeated records."
_NO_TRANSACTION_CAUSES: tuple[Cause[CopyTables], ...] = (
    Cause("wrote_nothing", "The producer began no transaction with this id and epoch."),
    Cause("newer_than_copy", "The transaction began after the logs were copied.", "Audit again."),
    Cause(
        "removed",
        "Compaction or retention has removed the transaction from the logs, or its logs were not copied.",
        condition=lambda copy: decide(
            refuted=is_whole(copy, TXN_TOPIC)
            and all(row["is_complete"] for row in copy.partitions.values())
        ),
    ),
    Cause(
        EXPIRED,
        "The transaction was stored by a run that has expired.",
        condition=lambda copy: decide(refuted=not copy.expired_partitions),
    ),
)


def answer_application(copy: CopyTables, name: str) -> Iterator[Part]:
    """Answers for a transactional id, or for all ids of the application or group of that name."""
    ids = set[str]()
    committers = set[str]()
    of_group = copy.ids.search_committers(name) if name in copy.groups else ()
    if name not in copy.groups:
        ids = copy.ids.select([name])
    for names in () if ids else chain(of_group, copy.ids.search(name)):
        for id_, application in copy.ids.find_applications(set(names).difference(ids)).items():
            if belongs_to(copy, id_, application, name):
                ids.add(id_)
            if name in application.group_ids:
                committers.add(id_)
    if name in ids and committers <= {name}:
        yield from _describe_writer(copy, name, "transactional_id", {name})
        yield from total_timeouts(copy, [Writer(name)])
        yield from describe_id_history(copy, Writer(name))
        yield from describe_expired_of_writers(copy, "transactional_id", {name})
    elif ids:
        yield from total_timeouts(copy, [Writer(id_) for id_ in ids])
        yield from _describe_writer(copy, name, "transactional_id", ids)
        kinds = {"commit offsets of group": committers, "are named after": ids - committers}
        lists = (
            f"that {link} {name}: {join_some(sorted(own))}" for link, own in kinds.items() if own
        )
        yield Fact(
            "Ids", f"This answer is about the transactional ids {'; and those '.join(lists)}."
        )
        if name in ids:
            yield from describe_id_history(copy, Writer(name))
        yield from describe_expired_of_writers(copy, "transactional_id", ids)


def belongs_to(
    copy: CopyTables, transactional_id: str, application: IdentifiedApplication, name: str
) -> bool:
    """Whether an id is of that application, or of a source task in the Connect cluster of that name.

    The beginning of an id is a name for it too, unless that is the name of a group to which the id does not belong.
    """
    if name in (transactional_id, application.name, *application.group_ids):
        return True
    if application.framework is not Framework.CONNECT_SOURCE:
        return copy.ids.guess(transactional_id).name == name and name not in copy.groups
    clusters = (
        group for group in copy.ids.connect_groups if application.name.startswith(f"{group}-")
    )
    return name == max(clusters, key=len)


def answer_producer(copy: CopyTables, producer_id: int) -> Iterator[Part]:
    """Answers for a producer id, even if no copied coordinator knows it."""
    if parts := list(_describe_producer(copy, producer_id)):
        yield from parts
        yield from describe_expired_of_writers(copy, "producer_id", {producer_id})


def _describe_producer(copy: CopyTables, producer_id: int) -> Iterator[Part]:
    name = f"producer {producer_id}"
    only = {"producer_id": [producer_id]}
    if owner := next(copy.read(silver.OWNER, **only), None):
        yield from _describe_writer(copy, name, "producer_id", {producer_id})
        yield from total_timeouts(copy, [Writer(owner["transactional_id"], producer_id)])
        yield from describe_id_history(copy, Writer(None, producer_id))
        return
    partitions = copy.count_records(producer_id)
    if not partitions:
        return
    records = format_count(partitions.total(), "record")
    names = [f"{topic}-{partition}" for topic, partition in sorted(partitions)]
    wrote = f"Producer {producer_id} has {records} in {join_some(names)}."
    is_transactional = pc.field("is_transactional") | pc.field("marker_offset").is_valid()
    if not any(copy.scan(silver.PARTITION_TXN, is_transactional, **only)):
        text = f"{wrote} It used no transactions there, so it blocks no consumer. {_NOT_ABOUT_LOSS}"
        yield Fact(Word.WRITTEN, text)
        return
    yield from _describe_open_records(copy, "producer_id", {producer_id})
    yield Fact("Records", f"{wrote} No coordinator in the copy knows its transactional id.")
    for row in copy.read_last(
        silver.PARTITION_TXN,
        ["marker_ms"],
        MAX_NAMED,
        is_open=[False],
        is_transactional=[True],
        **only,
    ):
        yield Fact("Recent", f"{name_offsets(row)}: {summarise_end(copy, row)}")


def _select_open(copy: CopyTables, named: dict[str, list[Any]]) -> list[Row]:
    """Returns the open partition transactions that fit a filter of `silver.transaction`."""
    in_partitions = {
        name.replace("producer_epoch", "max_epoch"): value for name, value in named.items()
    }
    return [
        row
        for row in copy.open_transactions
        if all([row[name]] == value for name, value in in_partitions.items())
    ]


def answer_epoch(copy: CopyTables, writer: Writer) -> Iterator[Part]:
    """Answers for the named producer id and epoch alone. Other transactions of the id are only counted."""
    writer_filter = select_writer(writer)
    column = "producer_id" if writer.transactional_id is None else "transactional_id"
    owner = {column: writer_filter[column]}
    open_rows = _select_open(copy, writer_filter)
    for row in open_rows[:MAX_NAMED]:
        yield Fact(
            Word.OPEN,
            f"The records of {writer} in {name_offsets(row)} belong to {describe_open(copy, row)}",
        )
    yield from advise_on_open(copy, open_rows)
    outcomes = copy.count_values(silver.TRANSACTION, "outcome", **writer_filter)
    if outcomes.total() > 1:
        yield Fact(
            "Several",
            f"{outcomes.total():,} transactions fit {writer}: {outcomes[ControlType.COMMIT]:,} committed, "
            f"{outcomes[ControlType.ABORT]:,} aborted. To select one, ask for the offset of one of its records. "
            "The most recent are:",
        )
    for row in copy.read_last(
        silver.TRANSACTION, ["first_step_offset"], MAX_NAMED, **writer_filter
    ):
        if row["is_ended"]:
            lead = f"With producer {row['producer_id']} and epoch {row['producer_epoch']}, a transaction"
            if outcomes.total() > 1:
                yield Fact(name_outcome(row, "outcome"), f"{lead} of {_summarise_ended(copy, row)}")
            else:
                yield from _answer_ended(copy, row, name_outcome(row, "outcome"), lead)
        elif not open_rows:
            yield Fact(
                Word.OPEN, f"The transaction of {writer} is open. {describe_unfinished(copy, row)}"
            )
    if not outcomes and not open_rows:
        yield from _describe_without_coordinator(copy, writer, owner)
    others = copy.count_values(silver.TRANSACTION, "outcome", **owner) - outcomes
    if others:
        yield Fact(
            "Others",
            f"The id has {format_count(others.total(), 'other transaction')} ({others[None]:,} open), which this "
            f"answer is not about. To see the most recent one, ask for {writer_filter[column][0]} without an epoch.",
        )
    yield from describe_id_history(copy, writer)
    if outcomes or open_rows or any(copy.scan(silver.OWNER, None, **owner)):
        yield from describe_expired_of_writers(copy, column, writer_filter[column])


def _describe_without_coordinator(
    copy: CopyTables, writer: Writer, owner: dict[str, list[Any]]
) -> Iterator[Part]:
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
            yield Fact(Word.OPEN, f"{text} in {describe_open(copy, row)}")
        elif row["is_transactional"]:
            yield Fact(
                name_outcome(row, "marker_type"),
                f"{text}. That transaction was {summarise_end(copy, row) if rows[1:] else describe_end(row)}",
            )
            yield from [] if rows[1:] else explain_marker(copy, row)
        elif row["record_count"]:
            yield Fact(Word.WRITTEN, f"{text}, without a transaction.")
    if len(rows) == MAX_NAMED:
        yield Fact("", "These are the most recent. All are in silver.partition_txn.")
    if is_known and not rows:
        holder = "kept runs" if copy.expired_partitions else "logs"
        yield Fact(Word.UNKNOWN, f"The {holder} hold no transaction of {writer}.")
        yield weigh("there is none", _NO_TRANSACTION_CAUSES, copy)


def _describe_open_records(copy: CopyTables, column: str, values: Collection[Any]) -> list[Part]:
    rows = [row for row in copy.open_transactions if row[column] in values]
    if not rows:
        return []
    text = f"The records in {name_offsets(rows[0])} belong to {describe_open(copy, rows[0])}"
    if rows[1:]:
        text += f" Records are also open in {join_some([name_offsets(row) for row in rows[1:]])}."
    return [Fact(Word.OPEN, text), *advise_on_open(copy, rows)]


def _describe_writer(
    copy: CopyTables, name: str, column: str, values: Collection[Any]
) -> Iterator[Part]:
    only = {column: values}
    # The records of one id are in one log, whose order is more reliable than clocks.
    order = ["first_step_offset"] if len(values) == 1 else ["complete_ms", "first_step_offset"]
    open_lines = (
        _describe_open_records(copy, column, values)
        or [
            Fact(
                Word.OPEN,
                f"A transaction of {name_owner(copy, row)} is open. {describe_unfinished(copy, row)}",
            )
            for row in copy.unfinished_transactions.values()
            if row[column] in values
        ][:MAX_NAMED]
    )
    yield from open_lines
    last = copy.read_last(silver.TRANSACTION, order, 1, is_ended=[True], **only)
    if not last:
        if not open_lines and _is_history_cut(copy, only):
            text = f"No transaction of {name} is open, and none has ended during the runs that are still kept."
            yield Fact(Word.IDLE, text, EXPIRED)
        elif not open_lines:
            yield Fact(
                Word.IDLE, f"The coordinator knows {name}, but its log holds no transaction of it."
            )
        return
    lead = "The last ended transaction"
    if open_lines:
        yield Fact("Last", f"{lead} of {describe_ended(copy, last[0])}")
        yield from explain_decision(last[0], "the last ended transaction, not the open one,")
    elif last[0]["outcome"] == ControlType.COMMIT and name not in copy.groups:
        yield Fact(Word.COMMITTED, f"{lead} of {describe_ended(copy, last[0])} {_NOT_ABOUT_LOSS}")
    else:
        yield from _answer_ended(copy, last[0], name_outcome(last[0], "outcome"), lead)
    counts = copy.count_values(silver.TRANSACTION, "outcome", is_ended=[True], **only)
    scope = " in the kept runs" if _is_history_cut(copy, only) else ""
    yield Fact(
        "In all",
        f"Transactions of {name}{scope}: {counts[ControlType.COMMIT]:,} committed, "
        f"{counts[ControlType.ABORT]:,} aborted{'' if open_lines else ', none open'}.",
    )
    for row in copy.read_last(
        silver.TRANSACTION, order, MAX_NAMED, is_ended=[True], outcome=[ControlType.ABORT], **only
    ):
        if row != last[0]:
            yield Fact("Aborted", f"A transaction of {_summarise_ended(copy, row)}")


def _is_history_cut(copy: CopyTables, only: dict[str, Collection[Any]]) -> bool:
    owners = copy.read(silver.OWNER, None, **only) if copy.expired_partitions else ()
    return any(copy.get_kept_offset((TXN_TOPIC, row["coordinator_partition"])) for row in owners)


def _answer_ended(copy: CopyTables, transaction: Row, label: Word, lead: str) -> Iterator[Part]:
    yield Fact(label, f"{lead} of {describe_ended(copy, transaction)}")
    yield from explain_decision(transaction)


def _summarise_ended(copy: CopyTables, transaction: Row) -> str:
    """Works like `describe_ended` and adds the proven cause, for an entry of a list."""
    causes = map(Explanation.summarise, explain_decision(transaction))
    return " ".join([describe_ended(copy, transaction), *causes])


def describe_ended(copy: CopyTables, transaction: Row) -> str:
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
        f"{format_at(transaction['prepare_ms'] or transaction['complete_ms'])}."
    )
    if not rows:
        return f"{text} No records in the partitions that were read could be linked to it."
    records = format_count(sum(row["record_count"] for row in rows), "record")
    text += f" It has {records} within {join_some(sorted(map(name_offsets, rows)))}."
    if torn := [row for row in rows if row["marker_type"] not in (None, transaction["outcome"])]:
        text += f" The marker in {join_some(sorted(map(name_partition, torn)))} says the opposite."
    return text
