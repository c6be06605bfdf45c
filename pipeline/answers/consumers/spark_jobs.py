"""Where a Spark job stands in each partition. Its view follows this answer, with the findings and the doubts."""

from collections.abc import Iterator

from pipeline.answers.answer import Aside, Fact, Part, Word
from pipeline.answers.consumers.job_rewinds import describe_dropped, describe_job_rewinds
from pipeline.answers.consumers.stable_ends import explain_backward_batch
from pipeline.answers.copy_tables import CopyTables
from pipeline.answers.logs.contents import Content, count_contents, describe_contents
from pipeline.answers.logs.partitions import MAX_PARTITIONS, find_stable_range
from pipeline.answers.overview import select_unusual
from pipeline.answers.producers.transactions import (
    advise_on_open,
    describe_blocked_reader,
    may_have_unread_marker,
)
from pipeline.model.text import format_count, format_utc
from pipeline.report.words import Row, join_some, name_partition
from schemas.spark_jobs import STATUS_TEXTS, JobStatus

_ORDINARY = (JobStatus.WITHIN_LOG, JobStatus.AFTER_COPY)
_LABELS = {
    JobStatus.OVERTAKEN: Word.REMOVED,
    JobStatus.BEYOND_END: Word.WARNING,
    JobStatus.RECREATED: Word.WARNING,
}


def answer_spark_job(copy: CopyTables, checkpoint: str) -> Iterator[Part]:
    """Begins with the partitions in which the job is outside the log, went back, or is blocked."""
    rows = sorted(
        (row for row in copy.job_positions if row["group_id"] == checkpoint and row["topic"]),
        key=lambda row: (row["status"] in _ORDINARY, row["topic"], row["partition"]),
    )
    if not rows:
        return
    for status in dict.fromkeys(row["status"] for row in rows if row["status"] not in _ORDINARY):
        names = join_some([name_partition(row) for row in rows if row["status"] == status])
        yield Fact(
            _LABELS.get(status, Word.UNKNOWN), f"In {names}, {STATUS_TEXTS[status]}.", status
        )
    yield from explain_backward_batch(copy, rows)
    yield from describe_job_rewinds(copy, rows)
    blocked = [row for row in rows if _is_before_blocker(copy, row)]
    is_rewound = any(row["reached_offset"] for row in rows)
    yield from _describe_blocks(copy, blocked, is_rewound=is_rewound)
    yield _describe_batch(rows)
    rows.sort(key=lambda row: row["status"] in _ORDINARY and not _is_before_blocker(copy, row))
    for row in rows[:MAX_PARTITIONS]:
        if _is_before_blocker(copy, row):
            yield Fact("Partition", _describe_blocked_position(copy, row), "held_back")
        else:
            yield Fact("Partition", _describe_position(row))
    if rest := rows[MAX_PARTITIONS:]:
        yield Fact("", f"... and {len(rest):,} more in silver.spark_job.")
    yield from _warn_of_unlisted_partitions(copy, rows)
    yield from describe_dropped(rows)


def _is_before_blocker(copy: CopyTables, row: Row) -> bool:
    """A job that has passed an open transaction reads uncommitted records, or the transaction has ended since."""
    blocker = copy.blockers.get((row["topic"], row["partition"]))
    if blocker is None or row["status"] != JobStatus.WITHIN_LOG:
        return False
    reached = max(row["committed_offset"], row["planned_offset"] or 0)
    return bool(reached <= blocker["last_stable_offset"])


def _describe_blocks(copy: CopyTables, rows: list[Row], *, is_rewound: bool) -> Iterator[Part]:
    """A job that went back repeats its records as soon as the transaction ends, so nobody should hasten that."""
    keys = {(row["topic"], row["partition"]) for row in rows}
    if not keys:
        return
    # A hanging transaction can lie behind an ordinary one.
    open_rows = [row for row in copy.open_transactions if (row["topic"], row["partition"]) in keys]
    unusual = {(row["topic"], row["partition"]) for row in select_unusual(copy, open_rows)}
    uncertain = {key for key in keys if may_have_unread_marker(copy, copy.blockers[key])}
    ranked = sorted(keys, key=lambda key: (key in uncertain, key not in unusual, key))
    blockers = [copy.blockers[key] for key in ranked]
    label, text = describe_blocked_reader(
        copy, "the job", blockers[0], is_unusual=ranked[0] in unusual
    )
    if others := [name_partition(blocker) for blocker in blockers[1:]]:
        text += f" Transactions are also open in {join_some(others)}."
    yield Fact(label, text, "open_transaction")
    if unusual or not is_rewound:
        yield from advise_on_open(copy, blockers)


def _describe_batch(rows: list[Row]) -> Fact:
    batch_id = rows[0]["batch_id"]
    text = "The job has not finished a batch."
    if batch_id is not None:
        text = f"The job has finished batch {batch_id}, which began at {format_utc(rows[0]['batch_ms'])}."
    if any(row["planned_offset"] is not None for row in rows):
        text += " The next one is running or has failed."
    return Fact("Batch", text)


def _warn_of_unlisted_partitions(copy: CopyTables, rows: list[Row]) -> Iterator[Fact]:
    topics = {row["topic"] for row in rows}
    copied = {(topic, partition) for topic, partition in copy.partitions if topic in topics}
    listed = {(row["topic"], row["partition"]) for row in rows}
    if others := sorted(copied - listed):
        names = join_some([name_partition(copy.partitions[key]) for key in others])
        text = f"The checkpoint has no offset for {names}. The lag does not include those records."
        yield Fact(Aside.WARNING, text, "no_offset")


def _describe_offsets(row: Row) -> str:
    text = f"{name_partition(row)}: checkpoint at offset {row['committed_offset']}"
    if row["steps"] and row["steps"][-1]["to_offset"] is None:
        text = f"{name_partition(row)}: no offset in the checkpoint"
    if row["log_end_offset"] is not None:
        text += f", log start {row['log_start_offset']}, log end {row['log_end_offset']}"
    return text


def _describe_blocked_position(copy: CopyTables, row: Row) -> str:
    replica = copy.partitions[row["topic"], row["partition"]]
    stable = find_stable_range(copy, replica, row["committed_offset"])
    text = f"{_describe_offsets(row)}. With read_committed, it is blocked at offset {stable.stop}."
    if row["lag_count"] is None:
        return f"{text} Its lag is unknown."
    counts = count_contents(copy, {replica["replica_id"]: stable})[replica["replica_id"]].counts
    text += f" Left to read: {describe_contents(counts)}."
    if counts[Content.WAITING]:
        text += " The records that are held back include those of the open transaction itself."
    return text


def _describe_position(row: Row) -> str:
    text = _describe_offsets(row)
    if row["status"] == JobStatus.AFTER_COPY:
        return f"{text}. {STATUS_TEXTS[JobStatus.AFTER_COPY].capitalize()}."
    if row["lag_count"] is None:
        return f"{text}. Its lag is unknown."
    return f"{text}. Left to read: {format_count(row['lag_count'], 'readable record')}."
