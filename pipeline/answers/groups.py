"""Where a consumer group stands: what blocks it, what it has left to read or missed, and its rebalances."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from typing import NamedTuple

import pyarrow.compute as pc

from pipeline.answers.contents import Content, count_contents, describe_contents
from pipeline.answers.copy_tables import CopyTables
from pipeline.answers.partitions import (
    MAX_PARTITIONS,
    describe_pending,
    find_stable_range,
    is_partly_read,
    list_objections,
    name_marker,
)
from pipeline.answers.transactions import describe_open, format_at, list_ways_out
from pipeline.model.text import format_count, format_span
from pipeline.report.words import MAX_NAMED, Line, Row, join_some, name_partition
from schemas import bronze, silver
from schemas.codes import GROUP_RECORDS, OFFSETS_TOPIC

_STORM_REBALANCES, _STORM_MS = 5, 3_600_000
"""So many rebalances without a commit, in the last hour of a copy, are more than a start or a stop."""


class _Position(NamedTuple):
    """A committed offset in a copied partition, with the marker at that offset and what follows it."""

    offset: int
    replica: Row
    marker: Row | None
    left: Counter[Content]


def answer_group(copy: CopyTables, group: str) -> Iterator[Line]:
    """Begins with all that speaks against the group's progress. Only without any is it CLEAR."""
    generations = _read_generations(copy, group) if group.isprintable() else []
    if group not in copy.groups and not generations:
        return
    newest = _read_newest(copy, group, ["materialised", "deleted", "no_group"])
    commits = {key: row for key, row in newest.items() if row["outcome"] == "materialised"}
    positions = _locate(copy, commits)
    outcomes = copy.count_values(silver.COMMITTED_OFFSET, "outcome", group_id=[group])
    harmful_removals, other_removals = _describe_removals(copy, group, commits)
    troubles = {
        key: line for key, at in positions.items() if (line := _check_position(copy, group, at))
    }
    objections = [
        *_describe_blocks(copy, group, commits),
        *list(troubles.values())[:MAX_NAMED],
        *harmful_removals,
        *_list_doubts(copy, group, commits, outcomes["undecided"]),
        *list_objections(copy, [position.replica for position in positions.values()]),
    ]
    since_ms = max([copy.end_ms - _STORM_MS, *(row["append_ms"] or 0 for row in commits.values())])
    recent = sum((row["max_timestamp_ms"] or 0) > since_ms for row in generations)
    if recent >= _STORM_REBALANCES and any(at.left[Content.READABLE] for at in positions.values()):
        text = f"Group {group} has records to read, and rebalanced {recent:,} times in the last hour without a commit."
        objections.append(Line("WARNING", text))
    yield from objections or [
        Line("CLEAR", f"No transaction blocks group {group} where it has committed offsets.")
        if commits
        else Line(
            "IDLE",
            f"Group {group} has no committed offset in this copy. Ask for the topics that it reads.",
        )
    ]
    keys = sorted(commits, key=lambda key: (key not in copy.blockers, key not in troubles, key))
    for key in keys[:MAX_PARTITIONS]:
        lag = (
            _describe_lag(copy, positions[key])
            if key in positions
            else "; the partition is not in the copy"
        )
        yield Line(
            "Partition",
            f"{key[0]}-{key[1]}: committed offset {commits[key]['committed_offset']}{lag}",
        )
    if keys[MAX_PARTITIONS:]:
        yield Line("", f"... and {len(keys) - MAX_PARTITIONS:,} more in silver.committed_offset.")
    yield from other_removals
    yield Line("Members", _describe_rebalances(generations))
    if outcomes["aborted"]:
        yield Line(
            "Aborted",
            f"Aborted transactions discarded {format_count(outcomes['aborted'], 'offset commit')}.",
        )
    yield from list_ways_out(copy, [copy.blockers[key] for key in keys if key in copy.blockers])


def _read_newest(
    copy: CopyTables, group: str, outcomes: Sequence[str]
) -> dict[tuple[str, int], Row]:
    """Returns the newest record with one of these outcomes for each partition."""
    newest: dict[tuple[str, int], Row] = {}
    for piece in copy.scan(silver.COMMITTED_OFFSET, group_id=[group], outcome=outcomes):
        last = piece.group_by(["topic", "partition"]).aggregate([("record_offset", "max")])
        is_last = pc.field("record_offset").isin(last["record_offset_max"].combine_chunks())
        for row in piece.filter(is_last).to_pylist():
            key = row["topic"], row["partition"]
            if row["record_offset"] >= newest.get(key, row)["record_offset"]:
                newest[key] = row
    return dict(sorted(newest.items()))


def _locate(
    copy: CopyTables, commits: dict[tuple[str, int], Row]
) -> dict[tuple[str, int], _Position]:
    replicas = {
        copy.partitions[key]["replica_id"]: key for key in commits if key in copy.partitions
    }
    offsets = {replica_id: commits[key]["committed_offset"] for replica_id, key in replicas.items()}
    left = count_contents(
        copy,
        {
            id_: find_stable_range(copy, copy.partitions[key], offsets[id_])
            for id_, key in replicas.items()
        },
    )
    markers = {
        row["replica_id"]: row
        for row in copy.read(
            bronze.BATCH,
            pc.field("is_control"),
            replica_id=list(offsets),
            base_offset=set(offsets.values()),
        )
        if row["base_offset"] == offsets[row["replica_id"]]
    }
    return {
        key: _Position(offsets[id_], copy.partitions[key], markers.get(id_), left[id_])
        for id_, key in replicas.items()
    }


def _describe_blocks(
    copy: CopyTables, group: str, commits: dict[tuple[str, int], Row]
) -> Iterator[Line]:
    yield from describe_pending(
        copy, [row for row in copy.pending_commits if row["group_id"] == group]
    )
    # A group that is blocked at the first offset of a partition never commits there.
    topics = {topic for topic, _ in commits}
    if blocked := sorted((key not in commits, key) for key in copy.blockers if key[0] in topics):
        is_unread, key = blocked[0]
        blocker = copy.blockers[key]
        text = (
            f"With read_committed, group {group} cannot pass offset {blocker['last_stable_offset']} of "
            f"{name_partition(blocker)} because of {describe_open(copy, blocker)}"
        )
        if is_unread:
            text += " The group has no offset there, but reads other partitions of the topic."
        elif commits[key]["committed_offset"] > blocker["last_stable_offset"]:
            text += " The group has committed a later offset, so it may use read_uncommitted."
        yield Line("BLOCKED", text)


def _list_doubts(
    copy: CopyTables, group: str, commits: dict[tuple[str, int], Row], undecided: int
) -> Iterator[Line]:
    own_logs = {(OFFSETS_TOPIC, row["offsets_partition"]) for row in commits.values()}
    if unread := [
        f"{key[0]}-{key[1]}"
        for key in sorted(commits.keys() | own_logs)
        if key not in copy.partitions or is_partly_read(copy, copy.partitions[key])
    ]:
        yield Line(
            "UNKNOWN",
            f"Group {group} depends on {join_some(unread)}, of which the copy has no whole, current replica.",
        )
    if undecided:
        yield Line(
            "UNKNOWN", f"The outcome of {format_count(undecided, 'offset commit')} is unknown."
        )
    findings = [
        finding
        for finding in copy.findings
        if finding.group_id == group
        and finding.severity != "info"
        and finding.label not in ("blocked", "window")
    ]
    for finding in findings[:MAX_NAMED]:
        yield Line("WARNING", f"Finding {finding.finding_id[:12]}: {finding.title}.")


def _check_position(copy: CopyTables, group: str, position: _Position) -> Line | None:
    """Says why a consumer may not be able to go on from a committed offset."""
    offset, replica, marker, left = position
    segments = copy.segments[replica["replica_id"]]
    log_start, end = replica["log_start_offset"], replica["log_end_offset"]
    start = copy.find_start(replica)
    stands = f"Group {group} stands at offset {offset} of {name_partition(replica)}"
    reset = "auto.offset.reset decides where the group goes on."
    if offset < 0:
        return Line("WARNING", f"{stands}, which means no offset: {reset}")
    if offset < start:
        if offset >= (log_start or 0) and (
            log_start is not None or replica["local_log_start_offset"]
        ):
            return Line(
                "UNKNOWN",
                f"{stands}, but the copied log starts at {start}. Older offsets are in tiered storage, were not "
                "copied, or were removed by retention.",
            )
        start = log_start or start
        missed = f"{format_count(start - offset, 'offset')} ({offset} to {start - 1})"
        unless = "" if log_start else ", unless older segments were left out of the copy"
        return Line(
            "REMOVED",
            f"{stands}, but the log starts at {start}. Retention or DeleteRecords removed {missed} that it had "
            f"not committed as read{unless}. {reset}",
        )
    if offset > end:
        beyond = f"{stands}, beyond the copied log's end ({end})."
        if replica["is_one_instant"]:
            return Line("WARNING", f"{beyond} It skips the next records, or {reset}")
        return Line(
            "UNKNOWN", f"{beyond} The partition was copied before that commit, or it was truncated."
        )
    if marker and left[Content.READABLE] and any(row["last_offset"] == offset for row in segments):
        return Line(
            "WARNING",
            f"{stands}, which is {name_marker(marker)} at the end of a segment. A fetch there returns no record. "
            f"If the group does not move, its client does not step over the marker: update it, or set the offset "
            f"to {offset + 1}, which skips no record.",
        )
    return None


def _describe_removals(
    copy: CopyTables, group: str, commits: dict[tuple[str, int], Row]
) -> tuple[list[Line], list[Line]]:
    """Names the removed offsets that the group may still need, and then the others."""
    removed = _read_newest(copy, group, ["deleted", "no_group"])
    needed = [
        key for key in removed if key not in commits and (key in copy.partitions or not commits)
    ]
    keys = needed or list(removed)
    objections: list[Line] = []
    notes: list[Line] = []
    for key in keys[:MAX_NAMED]:
        row = removed[key]
        offset = row[
            "committed_offset" if row["outcome"] == "no_group" else "previous_committed_offset"
        ]
        text = "The committed offset" if offset is None else f"Committed offset {offset}"
        text += f" of group {group} in {name_partition(row)} was removed"
        if row["outcome"] == "no_group":
            text += " with the group."
        else:
            text += format_at(row["append_ms"])
            text += ": it expired (offsets.retention.minutes), or it, the group or the topic was deleted."
        text += (
            " The group has committed again since."
            if key in commits
            else " auto.offset.reset decides where the group goes on."
        )
        if needed:
            objections.append(Line("REMOVED", text))
        else:
            notes.append(Line("Removed", text))
    if keys[MAX_NAMED:]:
        others = join_some([name_partition(removed[key]) for key in keys[MAX_NAMED:]])
        notes.append(Line("Removed", f"Also the offsets in {others}."))
    return objections, notes


def _describe_lag(copy: CopyTables, position: _Position) -> str:
    offset, replica, marker, left = position
    end = replica["log_end_offset"]
    if offset > end:
        return f", beyond the copied log's end ({end})"
    text = f", log end {end}, lag {end - offset:,}"
    if blocker := copy.blockers.get((replica["topic"], replica["partition"])):
        text += f"; blocked at offset {blocker['last_stable_offset']}"
    if offset < end:
        is_done = left[Content.MARKER] + left[Content.ABORTED] == end - offset
        text += (
            "; only markers or aborted records are left"
            if is_done
            else f"; left: {describe_contents(left)}"
        )
    return f"{text}; offset {offset} is {name_marker(marker)}" if marker else text


def _read_generations(copy: CopyTables, group: str) -> list[Row]:
    """Returns the first record of each generation or group epoch, oldest first."""
    columns = (
        "base_offset",
        "record_type",
        "max_timestamp_ms",
        "generation_or_epoch",
        "member_count",
    )
    rows = (
        row
        for row in copy.read_group_records(columns, group_id=group)
        if row["record_type"] in GROUP_RECORDS
    )
    generations, previous = [], None
    for row in sorted(rows, key=lambda row: row["base_offset"]):
        if row["generation_or_epoch"] not in (previous, None, 0):
            generations.append(row)
        previous = row["generation_or_epoch"]
    return generations


def _describe_rebalances(generations: Sequence[Row]) -> str:
    if not generations:
        return "The copy holds no rebalance of this group."
    first, last = generations[0], generations[-1]
    text = f"The copy holds {format_count(len(generations), 'rebalance')}"
    if generations[1:] and first["max_timestamp_ms"] and last["max_timestamp_ms"]:
        text += f" within {format_span(last['max_timestamp_ms'] - first['max_timestamp_ms'])}"
    text += f". The last{format_at(last['max_timestamp_ms'])} began "
    if last["member_count"] is None:
        return f"{text}group epoch {last['generation_or_epoch']}."
    return f"{text}generation {last['generation_or_epoch']} with {format_count(last['member_count'], 'member')}."
