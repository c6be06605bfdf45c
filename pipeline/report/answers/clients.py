"""What a transactional id, an application, a producer id or a consumer group did last."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from typing import Any

import pyarrow.compute as pc

from pipeline.report.answers.copy_tables import CopyTables
from pipeline.report.answers.partitions import MAX_PARTITIONS, find_data_ends, is_partly_read
from pipeline.report.answers.timeouts import total_timeouts
from pipeline.report.answers.transactions import (
    OUTCOMES,
    describe_cause,
    describe_end,
    describe_open,
    describe_timeout_effect,
    describe_unfinished,
    format_at,
    name_offsets,
    name_owner,
)
from pipeline.report.words import MAX_NAMED, Line, Row, join_some, name_partition
from pipeline.storage.grouping import Grouping
from pipeline.text import format_count
from schemas import silver
from schemas.codes import INTERNAL_TOPICS, OFFSETS_TOPIC, ControlType


def answer_application(copy: CopyTables, name: str) -> Iterator[Line]:
    """Answers for a transactional id, or for all ids of the application of that name."""
    if name in copy.transactional_ids:
        yield from _describe_writer(copy, name, "transactional_id", {name})
        if all(row["state"] is None for row in copy.read(silver.OWNER, transactional_id=[name])):
            yield Line("Expired", "The coordinator has removed this transactional id.")
    elif ids := {id_ for id_ in copy.transactional_ids if _belongs_to(copy, id_, name)}:
        yield from total_timeouts(copy, ids)
        yield from _describe_writer(copy, name, "transactional_id", ids)


def _belongs_to(copy: CopyTables, transactional_id: str, name: str) -> bool:
    """Whether an id is of that application, or of a source task in the Connect cluster of that name."""
    application = copy.find_application(transactional_id)
    if application.framework != "Connect source":
        return application.name == name
    clusters = (group for group in copy.connect_groups if application.name.startswith(f"{group}-"))
    return name in (application.name, max(clusters, key=len))


def answer_producer(copy: CopyTables, producer_id: int) -> Iterator[Line]:
    """Answers for a producer id, even if no copied coordinator knows it."""
    name, only = f"producer {producer_id}", {"producer_id": [producer_id]}
    if next(copy.read(silver.OWNER, **only), None):
        yield from _describe_writer(copy, name, "producer_id", {producer_id})
        return
    by_partition = Grouping(["topic", "partition"], sum=["record_count"])
    partitions = copy.group(silver.PARTITION_TXN, by_partition, **only).to_pylist()
    if not partitions:
        return
    records = format_count(sum(row["record_count_sum"] for row in partitions), "record")
    wrote = f"Producer {producer_id} has {records} in {join_some(list(map(name_partition, partitions)))}."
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


def _describe_open_records(copy: CopyTables, column: str, values: Collection[Any]) -> list[Line]:
    rows = [row for row in copy.open_transactions if row[column] in values]
    if not rows:
        return []
    text = f"Records in {name_offsets(rows[0])} belong to {describe_open(copy, rows[0])}"
    if rows[1:]:
        text += f" Also open: {join_some([name_offsets(row) for row in rows[1:]])}."
    return [Line("OPEN", text)]


def _describe_writer(
    copy: CopyTables, name: str, column: str, values: Collection[Any]
) -> Iterator[Line]:
    only = {column: values}
    # The records of one id are in one log, whose order is more reliable than clocks.
    order = ["first_step_offset"] if len(values) == 1 else ["complete_ms", "first_step_offset"]
    open_lines = _describe_open_records(copy, column, values) or [
        Line(
            "OPEN",
            f"A transaction of {name_owner(copy, row)} is open. {describe_unfinished(copy, row)}",
        )
        for row in copy.unfinished_transactions.values()
        if row[column] in values
    ]
    yield from open_lines[:MAX_NAMED]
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


def answer_group(copy: CopyTables, group: str) -> Iterator[Line]:
    """Says whether a transaction blocks a group, and what its lag consists of in each partition."""
    if group not in copy.groups:
        return
    commits = _find_commits(copy, group)
    pending = list(copy.read(silver.COMMITTED_OFFSET, group_id=[group], outcome=["pending"]))
    blocked = sorted(commits.keys() & copy.blockers.keys())
    own_logs = {(OFFSETS_TOPIC, row["offsets_partition"]) for row in commits.values()}
    unread = [
        f"{key[0]}-{key[1]}"
        for key in sorted(commits.keys() | own_logs)
        if key not in copy.partitions or is_partly_read(copy, copy.partitions[key])
    ]
    if pending:
        yield Line("BLOCKED", _describe_pending(copy, group, pending))
    if blocked:
        blocker = copy.blockers[blocked[0]]
        yield Line(
            "BLOCKED",
            f"With read_committed, group {group} cannot pass offset {blocker['last_stable_offset']} of "
            f"{name_partition(blocker)} because of {describe_open(copy, blocker)}",
        )
    if unread:
        yield Line(
            "UNKNOWN",
            f"Group {group} depends on {join_some(unread)}, which the copy lacks in whole or in part.",
        )
    if not (pending or blocked or unread):
        yield (
            Line("CLEAR", f"No transaction blocks group {group} where it has committed offsets.")
            if commits
            else Line("IDLE", f"Group {group} has no committed offset in this copy.")
        )
    keys = sorted(commits, key=lambda key: (key not in copy.blockers, key))[:MAX_PARTITIONS]
    data_ends = find_data_ends(
        copy, [copy.partitions[key] for key in keys if key in copy.partitions]
    )
    for key in keys:
        yield Line("Partition", _describe_lag(copy, commits[key], data_ends))
    if len(commits) > len(keys):
        yield Line("", f"... and {len(commits) - len(keys):,} more in silver.committed_offset.")
    outcomes = copy.count_values(silver.COMMITTED_OFFSET, "outcome", group_id=[group])
    if outcomes["aborted"]:
        yield Line(
            "Aborted",
            f"Aborted transactions discarded {format_count(outcomes['aborted'], 'offset commit')}.",
        )
    if outcomes["undecided"]:
        yield Line(
            "Warning",
            f"The outcome of {format_count(outcomes['undecided'], 'offset commit')} is unknown.",
        )


def _find_commits(copy: CopyTables, group: str) -> dict[tuple[str, int], Row]:
    """Returns the offset commit that is in force for each partition."""
    columns = ["outcome", "committed_offset", "offsets_partition"]
    newest = Grouping(["topic", "partition"], order=["-record_offset"], first=columns)
    rows = copy.group(
        silver.COMMITTED_OFFSET, newest, group_id=[group], outcome=["materialised", "deleted"]
    ).to_pylist()
    return {(row["topic"], row["partition"]): row for row in rows if row["outcome"] != "deleted"}


def _describe_pending(copy: CopyTables, group: str, pending: list[Row]) -> str:
    places = join_some(sorted({name_partition(row) for row in pending}))
    text = f"A consumer of group {group} that starts cannot fetch its offset of {places}."
    writer = (OFFSETS_TOPIC, pending[0]["offsets_partition"], pending[0]["producer_id"])
    for row in copy.open_transactions:
        if (row["topic"], row["partition"], row["producer_id"]) == writer:
            return f"{text} An offset commit is pending in {describe_open(copy, row)}"
    return text


def _describe_lag(copy: CopyTables, commit: Row, data_ends: dict[int, int]) -> str:
    key, offset = (commit["topic"], commit["partition"]), commit["committed_offset"]
    text = f"{name_partition(commit)}: committed offset {offset}"
    if key not in copy.partitions:
        return f"{text}; the partition is not in the copy"
    replica = copy.partitions[key]
    end = replica["log_end_offset"]
    if offset > end:
        return f"{text}, beyond the copied log's end ({end})"
    text += f", log end {end}, lag {end - offset:,}"
    if key in copy.blockers:
        return f"{text}; blocked at offset {copy.blockers[key]['last_stable_offset']}"
    if data_ends.get(replica["replica_id"], end) <= offset < end:
        return f"{text}; only markers or aborted records are left"
    data_end = data_ends.get(replica["replica_id"], 0)
    if data_end > max(offset, replica["history_start_offset"]):
        if data_end - offset == 1:
            return f"{text}; the record at offset {offset} is left to read"
        return f"{text}; records up to offset {data_end - 1} are left to read"
    return text
