"""The answers of `show` about a transactional producer: what is open, and how its last transaction ended.

    question                  function             the answer is about
    show billing-3            answer_application   one transactional id
    show billing              answer_application   all transactional ids of an application or a group
    show producer 7           answer_producer      one producer id
    show billing-3 epoch 5    answer_epoch         only the transactions of that epoch

For example, `billing-3` has committed twice, and is in its third transaction. Its answer has these lines, shortened:

    OPEN     The records in invoices-0 offsets 8 to 9 belong to a transaction of billing-3 ...
    Last     The last ended transaction of billing-3 was committed at ...
    In all   Transactions of billing-3: 2 committed, 0 aborted.

The first source is the coordinator's log (`silver.transaction`). If compaction has removed a transaction there, its
batches and markers in the partitions (`silver.partition_txn`) still tell a part. `only` is always a filter for these
tables, such as `{"producer_id": [7]}`.
"""

from collections import Counter
from collections.abc import Collection, Iterator
from itertools import chain
from typing import Any

import pyarrow.compute as pc

from pipeline.answers.answer import Cause, Explanation, Fact, Part, Word, decide, weigh
from pipeline.answers.copy_tables import CopyTables
from pipeline.answers.expired_rows import EXPIRED, describe_expired_of_writers
from pipeline.answers.gaps import qualify_records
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
    name_open,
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


# A transactional id, an application or a group


def answer_application(copy: CopyTables, name: str) -> Iterator[Part]:
    """Answers for a transactional id, or for all ids of the application or group of that name."""
    ids, committing_ids = _find_transactional_ids(copy, name)
    if name in ids and committing_ids <= {name}:
        yield from _describe_transactions(copy, name, "transactional_id", {name})
        yield from total_timeouts(copy, [Writer(name)])
        yield from describe_id_history(copy, Writer(name))
        yield from describe_expired_of_writers(copy, "transactional_id", {name})
    elif ids:
        yield from total_timeouts(copy, [Writer(id_) for id_ in ids])
        yield from _describe_transactions(copy, name, "transactional_id", ids)
        yield _list_ids(name, ids, committing_ids)
        if name in ids:
            yield from describe_id_history(copy, Writer(name))
        yield from describe_expired_of_writers(copy, "transactional_id", ids)


def _find_transactional_ids(copy: CopyTables, name: str) -> tuple[set[str], set[str]]:
    """Returns the ids that a name stands for, and those of them that commit offsets of a group of that name."""
    is_group = name in copy.groups
    if not is_group and copy.ids.select([name]):
        return {name}, set()

    of_group = copy.ids.search_committers(name) if is_group else ()
    ids, committing_ids = set[str](), set[str]()
    for candidates in chain(of_group, copy.ids.search(name)):
        for id_, application in copy.ids.find_applications(set(candidates) - ids).items():
            if belongs_to(copy, id_, application, name):
                ids.add(id_)
            if name in application.group_ids:
                committing_ids.add(id_)
    return ids, committing_ids


def belongs_to(
    copy: CopyTables, transactional_id: str, application: IdentifiedApplication, name: str
) -> bool:
    """Whether an id is of that application, or of a source task in the Connect cluster of that name.

    `billing-3` also belongs to `billing` by its form alone, unless `billing` is a group to which it does not belong.
    """
    if name in (transactional_id, application.name, *application.group_ids):
        return True
    if application.framework is not Framework.CONNECT_SOURCE:
        return copy.ids.guess(transactional_id).name == name and name not in copy.groups
    clusters = (
        group for group in copy.ids.connect_groups if application.name.startswith(f"{group}-")
    )
    return name == max(clusters, key=len)


def _list_ids(name: str, ids: set[str], committing_ids: set[str]) -> Fact:
    clauses = []
    if committing_ids:
        clauses.append(f"that commit offsets of group {name}: {join_some(sorted(committing_ids))}")
    if other_ids := ids - committing_ids:
        clauses.append(f"that are named after {name}: {join_some(sorted(other_ids))}")
    return Fact(
        "Ids", f"This answer is about the transactional ids {'; and those '.join(clauses)}."
    )


# A producer id


def answer_producer(copy: CopyTables, producer_id: int) -> Iterator[Part]:
    """Answers for a producer id, even if no copied coordinator knows it."""
    if owner := next(copy.read(silver.OWNER, producer_id=[producer_id]), None):
        parts = [
            *_describe_transactions(copy, f"producer {producer_id}", "producer_id", {producer_id}),
            *total_timeouts(copy, [Writer(owner["transactional_id"], producer_id)]),
            *describe_id_history(copy, Writer(None, producer_id)),
        ]
    else:
        parts = list(_describe_producer_from_partitions(copy, producer_id))
    if parts:
        yield from parts
        yield from describe_expired_of_writers(copy, "producer_id", {producer_id})


def _describe_producer_from_partitions(copy: CopyTables, producer_id: int) -> Iterator[Part]:
    """Describes a producer without a known transactional id, such as one that is only idempotent."""
    record_counts = copy.count_records(producer_id)
    if not record_counts:
        return
    records = format_count(record_counts.total(), "record")
    partitions = [f"{topic}-{partition}" for topic, partition in sorted(record_counts)]
    wrote = f"Producer {producer_id} has {records} in {join_some(partitions)}."

    only = {"producer_id": [producer_id]}
    is_transactional = pc.field("is_transactional") | pc.field("marker_offset").is_valid()
    if not any(copy.scan(silver.PARTITION_TXN, is_transactional, **only)):
        text = f"{wrote} It used no transactions there, so it blocks no consumer. {_NOT_ABOUT_LOSS}"
        yield Fact(Word.WRITTEN, text)
        return
    yield from _describe_open_records(copy, "producer_id", {producer_id})
    yield Fact("Records", f"{wrote} No coordinator in the copy knows its transactional id.")
    ended = {"is_open": [False], "is_transactional": [True]}
    for row in copy.read_last(silver.PARTITION_TXN, ["marker_ms"], MAX_NAMED, **ended, **only):
        yield Fact("Recent", f"{name_offsets(row)}: {summarise_end(copy, row)}")


# One epoch


def answer_epoch(copy: CopyTables, writer: Writer) -> Iterator[Part]:
    """Answers for the named producer id and epoch alone. Other transactions of the id are only counted."""
    only = select_writer(writer)
    id_column = "producer_id" if writer.transactional_id is None else "transactional_id"
    any_epoch = {id_column: only[id_column]}

    open_rows = _select_open_records(copy, only)
    for row in open_rows[:MAX_NAMED]:
        text = f"The records of {writer} in {name_offsets(row)} belong to"
        yield Fact(name_open(copy, row), f"{text} {describe_open(copy, row)}")
    yield from advise_on_open(copy, open_rows)

    outcomes = copy.count_values(silver.TRANSACTION, "outcome", **only)
    yield from _describe_epoch_from_coordinator(
        copy, writer, outcomes, has_open_records=bool(open_rows)
    )
    if not outcomes and not open_rows:
        yield from _describe_epoch_from_partitions(copy, writer, any_epoch)

    if others := copy.count_values(silver.TRANSACTION, "outcome", **any_epoch) - outcomes:
        yield Fact(
            "Others",
            f"The id has {format_count(others.total(), 'other transaction')} ({others[None]:,} open), which this "
            f"answer is not about. To see the most recent one, ask for {only[id_column][0]} without an epoch.",
        )
    yield from describe_id_history(copy, writer)
    if outcomes or open_rows or any(copy.scan(silver.OWNER, None, **any_epoch)):
        yield from describe_expired_of_writers(copy, id_column, only[id_column])


def _select_open_records(copy: CopyTables, only: dict[str, list[Any]]) -> list[Row]:
    """Returns the open rows of `silver.partition_txn` that fit a filter of `silver.transaction`."""
    wanted = {name.replace("producer_epoch", "max_epoch"): values for name, values in only.items()}
    return [
        row
        for row in copy.open_transactions
        if all(row[column] in values for column, values in wanted.items())
    ]


def _describe_epoch_from_coordinator(
    copy: CopyTables, writer: Writer, outcomes: Counter[Any], *, has_open_records: bool
) -> Iterator[Part]:
    """Describes the newest transactions of an epoch. Before transaction version 2, it can have many."""
    has_several = outcomes.total() > 1
    if has_several:
        yield Fact(
            "Several",
            f"{outcomes.total():,} transactions fit {writer}: {outcomes[ControlType.COMMIT]:,} committed, "
            f"{outcomes[ControlType.ABORT]:,} aborted. To select one, ask for the offset of one of its records. "
            "The most recent are:",
        )
    only = select_writer(writer)
    for row in copy.read_last(silver.TRANSACTION, ["first_step_offset"], MAX_NAMED, **only):
        if row["is_ended"]:
            lead = f"With producer {row['producer_id']} and epoch {row['producer_epoch']}, a transaction"
            if has_several:
                yield Fact(name_outcome(row, "outcome"), f"{lead} of {_summarise_ended(copy, row)}")
            else:
                yield from _explain_ended(copy, row, lead)
        elif not has_open_records:
            text = f"The transaction of {writer} is open. {describe_unfinished(copy, row)}"
            yield Fact(Word.OPEN, text)


def _describe_epoch_from_partitions(
    copy: CopyTables, writer: Writer, any_epoch: dict[str, list[Any]]
) -> Iterator[Part]:
    """Compaction soon removes an epoch from the coordinator's log, but its markers stay in the partitions."""
    owners = list(copy.read(silver.OWNER, None, **any_epoch))
    if writer.producer_id is None:
        only = {"producer_id": [row["producer_id"] for row in owners]}
    else:
        only = {"producer_id": [writer.producer_id]}
    is_known = bool(owners) or any(copy.scan(silver.PARTITION_TXN, None, **only))

    if writer.producer_epoch is not None:
        only["max_epoch"] = [writer.producer_epoch]
    rows = copy.read_last(silver.PARTITION_TXN, ["marker_ms"], MAX_NAMED, **only)
    if writer.transactional_id is not None:
        rows = [row for row in rows if row["transactional_id"] in (None, writer.transactional_id)]

    for row in rows:
        yield from _describe_write(copy, row, is_in_list=len(rows) > 1)
    if len(rows) == MAX_NAMED:
        yield Fact("", "These are the most recent. All are in silver.partition_txn.")
    if is_known and not rows:
        source = "kept runs" if copy.expired_partitions else "logs"
        yield Fact(Word.UNKNOWN, f"The {source} hold no transaction of {writer}.")
        yield weigh("there is none", _NO_TRANSACTION_CAUSES, copy)


def _describe_write(copy: CopyTables, row: Row, *, is_in_list: bool) -> Iterator[Part]:
    """Describes one row of `silver.partition_txn`. In a list, its causes are shortened to fit into its line."""
    text = f"Producer {row['producer_id']} wrote {name_offsets(row)} with epoch {row['max_epoch']}"
    if row["is_open"]:
        yield Fact(name_open(copy, row), f"{text} in {describe_open(copy, row)}")
    elif row["is_transactional"]:
        end = summarise_end(copy, row) if is_in_list else describe_end(row)
        yield Fact(name_outcome(row, "marker_type"), f"{text}. That transaction was {end}")
        if not is_in_list:
            yield from explain_marker(copy, row)
    elif row["record_count"]:
        yield Fact(Word.WRITTEN, f"{text}, without a transaction.")


# The transactions of some ids. `id_column` says whether `ids` are transactional ids or producer ids.


def _describe_transactions(
    copy: CopyTables, name: str, id_column: str, ids: Collection[Any]
) -> Iterator[Part]:
    """Yields what is open, the last ended transaction, the totals, and the latest aborts."""
    open_lines = _describe_open_records(copy, id_column, ids)
    open_lines = open_lines or _describe_open_at_coordinator(copy, id_column, ids)
    yield from open_lines

    only = {id_column: ids}
    ended = {"is_ended": [True], **only}
    # The records of one id are in one log, whose order is more reliable than clocks.
    order = ["first_step_offset"] if len(ids) == 1 else ["complete_ms", "first_step_offset"]
    newest = copy.read_last(silver.TRANSACTION, order, 1, **ended)
    if not newest:
        if not open_lines:
            yield _describe_idle(copy, name, only)
        return
    yield from _describe_last_ended(copy, name, newest[0], is_another_open=bool(open_lines))

    counts = copy.count_values(silver.TRANSACTION, "outcome", **ended)
    scope = " in the kept runs" if _has_expired_history(copy, only) else ""
    yield Fact(
        "In all",
        f"Transactions of {name}{scope}: {counts[ControlType.COMMIT]:,} committed, "
        f"{counts[ControlType.ABORT]:,} aborted{'' if open_lines else ', none open'}.",
    )
    aborted = {"outcome": [ControlType.ABORT], **ended}
    for row in copy.read_last(silver.TRANSACTION, order, MAX_NAMED, **aborted):
        if row != newest[0]:
            yield Fact("Aborted", f"A transaction of {_summarise_ended(copy, row)}")


def _describe_open_records(copy: CopyTables, id_column: str, ids: Collection[Any]) -> list[Part]:
    rows = [row for row in copy.open_transactions if row[id_column] in ids]
    if not rows:
        return []
    first, *others = rows
    text = f"The records in {name_offsets(first)} belong to {describe_open(copy, first)}"
    if others:
        text += f" Records are also open in {join_some([name_offsets(row) for row in others])}."
    return [Fact(name_open(copy, first), text), *advise_on_open(copy, rows)]


def _describe_open_at_coordinator(
    copy: CopyTables, id_column: str, ids: Collection[Any]
) -> list[Part]:
    """A transaction can be open without any record in the partitions that were read."""
    rows = [row for row in copy.unfinished_transactions.values() if row[id_column] in ids]
    return [
        Fact(
            Word.OPEN,
            f"A transaction of {name_owner(copy, row)} is open. {describe_unfinished(copy, row)}",
        )
        for row in rows[:MAX_NAMED]
    ]


def _describe_idle(copy: CopyTables, name: str, only: dict[str, Collection[Any]]) -> Fact:
    if _has_expired_history(copy, only):
        text = f"No transaction of {name} is open, and none has ended during the runs that are still kept."
        return Fact(Word.IDLE, text, EXPIRED)
    return Fact(Word.IDLE, f"The coordinator knows {name}, but its log holds no transaction of it.")


def _describe_last_ended(
    copy: CopyTables, name: str, transaction: Row, *, is_another_open: bool
) -> Iterator[Part]:
    lead = "The last ended transaction"
    if is_another_open:
        yield Fact("Last", f"{lead} of {describe_ended(copy, transaction)}")
        yield from explain_decision(transaction, "the last ended transaction, not the open one,")
    elif transaction["outcome"] == ControlType.COMMIT and name not in copy.groups:
        text = f"{lead} of {describe_ended(copy, transaction)} {_NOT_ABOUT_LOSS}"
        yield Fact(Word.COMMITTED, text)
    else:
        yield from _explain_ended(copy, transaction, lead)


def _has_expired_history(copy: CopyTables, only: dict[str, Collection[Any]]) -> bool:
    """Whether `keep_runs` has removed a run that had read the start of their coordinator's log."""
    owners = copy.read(silver.OWNER, None, **only) if copy.expired_partitions else ()
    return any(copy.get_kept_offset((TXN_TOPIC, row["coordinator_partition"])) for row in owners)


# One ended transaction


def _explain_ended(copy: CopyTables, transaction: Row, lead: str) -> Iterator[Part]:
    """Yields how a transaction ended, and then why."""
    outcome = name_outcome(transaction, "outcome")
    yield Fact(outcome, f"{lead} of {describe_ended(copy, transaction)}")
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
    return " ".join([text, *qualify_records(copy, rows)])
