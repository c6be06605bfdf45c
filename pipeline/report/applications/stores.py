"""Sums up the rows of `silver.changelog` and `silver.state_store` for each store of one application."""

from collections import Counter
from collections.abc import Iterator, Sequence

from pipeline.model.grouping import group_rows
from pipeline.model.text import format_count, format_size
from pipeline.report.applications.view import Remark, Store
from pipeline.report.words import Row, join_some
from schemas.streams import (
    CHECKED,
    NOT_CHECKED,
    NOT_COMPARED,
    STATUS_TEXTS,
    ChangelogStatus,
    StoreStatus,
)

CHANGELOG_COLUMNS = (
    "copy", "group_id", "store", "topic", "partition", "restore_bytes", "unsafe_settings", "status",
    "cleanup_policy", "has_unread_aborts",
)  # fmt: skip
STORE_COLUMNS = ("group_id", "instance", "task", "store", "topic", "status")

_CHANGELOG_REMARKS = {
    ChangelogStatus.TRIMMED: Remark("bad", "its oldest records were deleted"),
    ChangelogStatus.RECREATED: Remark("bad", "the topic was deleted and created again"),
    ChangelogStatus.START_MOVED: Remark(
        "look",
        "its oldest records were deleted, which is harmless only for a window or session store",
    ),
    ChangelogStatus.INCOMPLETE: Remark("look", "the copy lacks a part of it"),
    ChangelogStatus.EXPIRING: Remark(
        "neutral", "old records expire, which is normal for a window or session store"
    ),
    ChangelogStatus.WHOLE: Remark("good", "no old records were deleted"),
}
_UNCHECKED_CHANGELOGS = (ChangelogStatus.START_MOVED, ChangelogStatus.INCOMPLETE)
_DAMAGED_CHANGELOGS = (ChangelogStatus.TRIMMED, ChangelogStatus.RECREATED)
_AGREES_WITH_DAMAGED = (
    "The contents may still be wrong, because the changelog has lost records. A store that was restored after the "
    "loss lacks these records too."
)
_STORE_LEVELS = {
    **dict.fromkeys(CHECKED, "bad"),
    **dict.fromkeys(NOT_COMPARED, "neutral"),
    **dict.fromkeys(NOT_CHECKED, "look"),
    StoreStatus.AGREES: "good",
    StoreStatus.OFFSET_VALID: "neutral",
}
_UNCOMPARED = {*NOT_CHECKED, *NOT_COMPARED, StoreStatus.OFFSET_VALID} - {
    StoreStatus.WILL_BE_RESTORED
}
"""The contents of a store that will be restored do not matter."""
_LEVELS = ("bad", "look", "neutral", "good")
_UNLISTED = "(not listed)"


def summarise_stores(changelogs: Sequence[Row], local_stores: Sequence[Row]) -> list[Store]:
    """Returns the stores of an application, those that need attention first."""
    logs_by_name = group_rows(changelogs, lambda row: row["store"] or row["topic"])
    locals_by_name = group_rows(local_stores, lambda row: row["store"] or _UNLISTED)
    stores = []
    for name in sorted(logs_by_name.keys() | locals_by_name.keys()):
        logs = logs_by_name.get(name, [])
        copies = locals_by_name.get(name, [])
        sizes = [row["restore_bytes"] for row in logs]
        stores.append(
            Store(
                name,
                restore_bytes=sum(sizes) if sizes and None not in sizes else None,
                status_counts=Counter(row["status"] for row in copies),
                remarks=[*_describe_changelog(logs), *_describe_copies(copies, logs)],
            )
        )
    return sorted(stores, key=lambda store: min(map(_rank, store.remarks)))


def list_unchecked_stores(changelogs: Sequence[Row], local_stores: Sequence[Row]) -> Iterator[str]:
    """Says which parts of an application's state were not checked."""
    if topics := {row["topic"] for row in changelogs if row["status"] in _UNCHECKED_CHANGELOGS}:
        yield f"It is not known whether {join_some(sorted(topics))} can still rebuild a store."
    if topics := {row["topic"] for row in changelogs if row["cleanup_policy"] is None}:
        yield f"The input does not show the settings of {join_some(sorted(topics))}."
    if topics := {row["topic"] for row in changelogs if row["has_unread_aborts"]}:
        yield (
            f"Aborted records of {join_some(sorted(topics))} were not compared with those that replaced them. "
            "This comparison needs the setting deep: true and a copy with payloads."
        )
    if changelogs and not local_stores:
        yield "No state directory of this application was read. To check its stores, add --state-dir."
    if count := sum(row["status"] in _UNCOMPARED for row in local_stores):
        yield f"The contents of {format_count(count, 'local store')} were not compared with a changelog."


def _describe_changelog(logs: Sequence[Row]) -> Iterator[Remark]:
    by_status = group_rows(logs, lambda row: row["status"])
    for status, (level, text) in _CHANGELOG_REMARKS.items():
        if rows := by_status.get(status):
            share = f"{len(rows):,} of " if len(rows) < len(logs) else ""
            partitions = format_count(len(logs), "partition")
            yield Remark(level, f"Changelog, {share}{partitions}: {text}.")
    if settings := sorted({name for row in logs for name in row["unsafe_settings"]}):
        yield Remark("look", f"These settings put the changelog at risk: {', '.join(settings)}.")
    sizes = [row["restore_bytes"] for row in logs]
    if None in sizes:
        yield Remark("neutral", "It is not known how much a restore would read.")
    elif sizes:
        largest = f", at most {format_size(max(sizes))} for one task" if sizes[1:] else ""
        yield Remark("neutral", f"A full restore reads {format_size(sum(sizes))}{largest}.")


def _describe_copies(copies: Sequence[Row], logs: Sequence[Row]) -> list[Remark]:
    has_lost_records = any(row["status"] in _DAMAGED_CHANGELOGS for row in logs)
    remarks = []
    for status, rows in sorted(group_rows(copies, lambda row: row["status"]).items()):
        tasks = join_some(sorted(f"{row['instance']} (task {row['task']})" for row in rows))
        prefix = "not checked, because " if status in NOT_CHECKED else ""
        text = f"On disk in {tasks}: {prefix}{STATUS_TEXTS[status]}."
        if status == StoreStatus.AGREES and has_lost_records:
            remarks.append(Remark("look", f"{text} {_AGREES_WITH_DAMAGED}"))
        else:
            remarks.append(Remark(_STORE_LEVELS[status], text))
    return sorted(remarks, key=_rank)


def _rank(remark: Remark) -> int:
    return _LEVELS.index(remark.level)
