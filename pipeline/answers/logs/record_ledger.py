"""Names the input that was committed with an output record, and the output that was committed with an input record.

A run without a ledger has no rows in its tables, so nothing is said about it.
"""

from collections.abc import Iterator, Sequence
from operator import itemgetter
from typing import Any

import pyarrow.compute as pc

from pipeline.answers.answer import Fact
from pipeline.answers.copy_tables import CopyTables
from pipeline.answers.producers.transactions import format_at, name_offsets, name_owner
from pipeline.model.grouping import group_rows
from pipeline.model.text import format_count
from pipeline.report.words import Row, name_partition
from schemas.applications import (
    INPUT_REASONS,
    OUTPUT_REASONS,
    TRANSACTION_INPUT,
    TRANSACTION_OUTPUT,
    InputReason,
    LedgerOutcome,
    Link,
    OutputReason,
)
from schemas.codes import OFFSETS_TOPIC
from schemas.table import Table

_MAX_LINES = 10
"""How many partitions of a transaction, or groups of a record, an answer names."""
_MAX_COMMITS = 3
"""How many commits of one group over the same record it names."""
_NOT_LINKED = (
    "The coordinator's records of this transaction were not read or do not fit its markers."
)
_WITHOUT_EFFECT = {
    LedgerOutcome.ABORTED: "The abort discarded this commit.",
    LedgerOutcome.UNDECIDED: "The commit has not taken effect, because no readable marker has ended the transaction.",
    LedgerOutcome.SUPERSEDED: "A later commit or a deletion replaced this commit before it took effect.",
}


def _read_transaction(copy: CopyTables, table: Table, row: Row) -> list[Row]:
    """Returns a table's rows of the transaction that a row belongs to."""
    key = {name: [row[name]] for name in ("producer_id", "transaction_key")}
    rows = (row for row in copy.read(table, None, **key) if not row.get("is_carried"))
    return sorted(rows, key=itemgetter("topic", "partition"))


def _explain(reason: str) -> str:
    """Returns an input's reason as the end of a sentence."""
    return INPUT_REASONS[InputReason(reason)].replace("`", "")


def _count_rest(label: str, rows: Sequence[Any], noun: str, table: Table) -> Iterator[Fact]:
    if (rest := len(rows) - _MAX_LINES) > 0:
        more = format_count(rest, f"more {noun}")
        yield Fact(label, f"See {table.layer}.{table.name} for {more}.")


def describe_inputs(copy: CopyTables, partition_txn: Row) -> Iterator[Fact]:
    """Names the input ranges of the transaction that wrote to an output partition, and who owned them."""
    if partition_txn["marker_offset"] is None:
        return
    names = ("topic", "partition", "producer_id", "marker_offset")
    only = {name: [partition_txn[name]] for name in names}
    if not (output := next(copy.read(TRANSACTION_OUTPUT, None, **only), None)):
        return
    is_linked = output["transaction_key"] is not None
    commits = _read_transaction(copy, TRANSACTION_INPUT, output) if is_linked else []
    if not commits and not copy.count_values(
        TRANSACTION_INPUT, "group_id", producer_id=[output["producer_id"]]
    ):
        return  # Nothing shows that this producer has an input.
    if not is_linked:
        yield Fact("Input", f"Its input is not known. {_NOT_LINKED}")
        return
    for commit in commits[:_MAX_LINES]:
        yield Fact("Input", _describe_range(commit) + _describe_owner(commit))
    yield from _count_rest("Input", commits, "partition", TRANSACTION_INPUT)
    others = _read_transaction(copy, TRANSACTION_OUTPUT, output)
    is_unsure = any(row["topic"] == OFFSETS_TOPIC for row in others)
    if is_unsure or (not commits and output["link"] != Link.COORDINATOR):
        yield Fact(
            "Input", f"The transaction may hold commits that were not read from {OFFSETS_TOPIC}."
        )
    elif not commits:
        yield Fact(
            "Input",
            "The transaction holds no offsets, although other transactions of its producer do.",
        )


def _describe_range(commit: Row) -> str:
    group = commit["group_id"]
    partition = name_partition(commit)
    first = commit["first_offset"]
    end = commit["committed_offset"]
    reason = commit["count_reason"]
    if commit["outcome"] != LedgerOutcome.COMMITTED:
        return (
            f"The transaction holds offset {end} of {partition} for group {group}. "
            f"{_WITHOUT_EFFECT[commit['outcome']]}"
        )
    if first == end:
        return f"Group {group} committed offset {end} of {partition} again, so it consumed nothing there."
    if reason == InputReason.REWIND:
        return f"Group {group} went back from offset {first} to offset {end} of {partition}."
    offsets = (
        f"{partition} below offset {end}"
        if first is None or end < first
        else name_offsets(commit | {"last_offset": end - 1})
    )
    if reason is None:
        count = format_count(commit["record_count"], "readable record")
        return f"Group {group} committed {offsets} ({count})."
    return f"Group {group} committed {offsets}. The records cannot be counted, because {_explain(reason)}."


def _describe_owner(commit: Row) -> str:
    """Returns a sentence that begins with a space."""
    if commit["ownership"] == "unowned":
        return (
            " The partition was not assigned to a member then, which is normal with manual assignment and during a "
            "cooperative rebalance."
        )
    if commit["owner_member_id"] is None:
        return " The copy does not show which member owned the partition."
    process = f" of process {commit['owner_process_id']}" if commit["owner_process_id"] else ""
    return f" Member {commit['owner_member_id']}{process} owned the partition then."


def describe_consumers(copy: CopyTables, replica: Row, offset: int) -> Iterator[Fact]:
    """Says for each group of a partition which commit passed an offset, and which output was committed with it."""
    first = pc.field("first_offset")
    end = pc.field("committed_offset")
    may_pass = (end > offset) & (first.is_null() | (first <= offset))
    commits = copy.read(
        TRANSACTION_INPUT,
        may_pass | pc.field("is_latest"),
        topic=[replica["topic"]],
        partition=[replica["partition"]],
        outcome=[str(LedgerOutcome.COMMITTED)],
    )
    present = [row for row in commits if row["count_reason"] != InputReason.TOPIC_RECREATED]
    present.sort(key=itemgetter("group_id", "record_offset", "is_latest"))
    groups = list(group_rows(present, itemgetter("group_id")).values())
    for own in groups[:_MAX_LINES]:
        yield from _describe_group(copy, own, offset)
    yield from _count_rest("Group", groups, "group", TRANSACTION_INPUT)


def _begins_by(commit: Row, offset: int) -> bool:
    """Whether the input of a commit may begin at or before an offset."""
    if commit["count_reason"] == InputReason.FIRST_COMMIT:
        return True
    return commit["first_offset"] is not None and commit["first_offset"] <= offset


def _explain_unknown_passing(first_beyond: Row, *, is_cut: bool) -> str:
    if first_beyond["count_reason"] and not first_beyond["is_carried"]:
        return _explain(first_beyond["count_reason"])
    if is_cut:
        return "the runs that stored the older commits have expired"
    return _explain(InputReason.COMMITS_MISSING)


def _describe_group(copy: CopyTables, commits: Sequence[Row], offset: int) -> Iterator[Fact]:
    """A commit with `is_carried` shows only where the group stands, because an earlier night has counted it."""
    group = commits[0]["group_id"]
    latest = commits[-1]
    beyond = [commit for commit in commits if commit["committed_offset"] > offset]
    passing = [row for row in beyond if not row["is_carried"] and _begins_by(row, offset)]
    if len(passing) > 1:
        yield Fact("Group", f"Group {group} committed past this offset {len(passing):,} times.")
    for commit in passing[:_MAX_COMMITS]:
        yield from _describe_passing(copy, commit)
    is_cut = bool(copy.get_kept_offset((OFFSETS_TOPIC, latest["offsets_partition"])))
    if beyond and not passing:
        reason = _explain_unknown_passing(beyond[0], is_cut=is_cut)
        yield Fact(
            "Group",
            f"Group {group} has committed past this offset. Which commit passed it is not known, because {reason}.",
        )
    if latest["is_latest"] and latest["committed_offset"] <= offset:
        state = "has not committed past this offset"
        if beyond:
            state = "has since gone back to an earlier offset"
        elif is_cut:
            state += " during the runs that are still kept"
        yield Fact("Group", f"Group {group} {state}. It is at offset {latest['committed_offset']}.")


def _describe_passing(copy: CopyTables, commit: Row) -> Iterator[Fact]:
    how = "outside a transaction"
    if commit["is_transactional"]:
        how = f"in a transaction of {name_owner(copy, commit)}"
    yield Fact(
        "Group",
        f"{_describe_range(commit)} It did so {how}{format_at(commit['append_ms'])}.{_describe_owner(commit)}",
    )
    if not commit["is_transactional"]:
        return
    if commit["transaction_key"] is None:
        yield Fact("Output", f"Its output is not known. {_NOT_LINKED}")
        return
    rows = _read_transaction(copy, TRANSACTION_OUTPUT, commit)
    outputs = [row for row in rows if row["topic"] != OFFSETS_TOPIC]
    for output in outputs[:_MAX_LINES]:
        yield Fact("Output", _describe_output(output))
    yield from _count_rest("Output", outputs, "partition", TRANSACTION_OUTPUT)
    if commit["link"] != Link.COORDINATOR:
        yield Fact(
            "Output",
            "The coordinator's list of its partitions was not read, so it may have written to others too.",
        )
    elif not outputs:
        yield Fact("Output", "That transaction wrote no records.")


def _describe_output(output: Row) -> str:
    reason = output["count_reason"] and OUTPUT_REASONS[OutputReason(output["count_reason"])]
    if output["record_count"] is None:
        return f"What that transaction wrote to {name_partition(output)} is not known, because {reason}."
    count = format_count(output["record_count"], "record")
    text = f"That transaction wrote {count} within {name_offsets(output)}."
    if output["outcome"] == LedgerOutcome.ABORTED:
        text += " The marker in that partition is an ABORT."
    return f"{text} The count is not certain, because {reason}." if reason else text
