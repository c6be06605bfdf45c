"""Where a consumer group stands: what blocks it, what it has left to read or missed, and its rebalances."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import NamedTuple

import pyarrow.compute as pc

from pipeline.answers.answer import Cause, Fact, NextStep, Part, weigh
from pipeline.answers.consumers.group_history import (
    AUTO_RESET,
    REWIND_CLASSES,
    Key,
    choose_tool,
    describe_rebalances,
    describe_removals,
    describe_rewinds,
    examine_commit,
    find_log_start,
    read_generations,
    read_newest,
)
from pipeline.answers.consumers.offset_causes import (
    BELOW_START_CAUSES,
    BEYOND_END_CAUSES,
    SMALL_LAG_CAUSES,
    WITHOUT_MEMBER_CAUSES,
    Commit,
    Lag,
    LogStart,
)
from pipeline.answers.copy_tables import CopyTables
from pipeline.answers.expired_rows import describe_counted_logs, describe_expired
from pipeline.answers.logs.contents import Content, Contents, count_contents, describe_contents
from pipeline.answers.logs.partitions import (
    MAX_PARTITIONS,
    cite_finding,
    describe_pending,
    find_pending_writers,
    find_stable_range,
    is_partly_read,
    list_objections,
    name_marker,
)
from pipeline.answers.logs.records import describe_next_data
from pipeline.answers.producers.transactions import advise_on_open, describe_open
from pipeline.detect.consumer_history import WAIT_CLASSES
from pipeline.detect.consumers.skips import divide_offsets
from pipeline.model.finding import Finding
from pipeline.model.group_tool import GroupTool
from pipeline.model.text import format_count
from pipeline.report.words import MAX_NAMED, Row, join_some, name_partition
from schemas import bronze, silver
from schemas.codes import OFFSETS_TOPIC

_STORM_REBALANCES, _STORM_MS = 5, 3_600_000
"""So many rebalances without a commit, in the last hour of a copy, are more than a start or a stop."""
_PAST_BLOCKER_CAUSES: tuple[Cause[None], ...] = (
    Cause(
        "read_uncommitted", "The group uses read_uncommitted, so open transactions do not block it."
    ),
    Cause("moved", "A tool or the application moved the group past the transaction."),
)


class _Position(NamedTuple):
    """A commit for a copied partition, with the marker at its offset and what the log holds from there on."""

    commit: Row
    replica: Row
    marker: Row | None
    left: Contents

    @property
    def offset(self) -> int:
        return int(self.commit["committed_offset"])

    @property
    def lag(self) -> int:
        return int(self.replica["log_end_offset"] - self.offset)

    @property
    def is_done(self) -> bool:
        """Whether nothing but markers and aborted records is left."""
        return self.left.counts[Content.MARKER] + self.left.counts[Content.ABORTED] == self.lag

    @property
    def is_at_last_record(self) -> bool:
        hidden = self.left.counts[Content.MARKER] + self.left.counts[Content.ABORTED]
        return self.left.next_data == (self.offset, Content.READABLE) and hidden == self.lag - 1


def answer_group(copy: CopyTables, group: str) -> Iterator[Part]:
    """Begins with all that speaks against the group's progress. Only without any is it CLEAR."""
    generations = read_generations(copy, group) if group.isprintable() else []
    if group not in copy.groups and not generations:
        return
    newest = read_newest(copy, group, ["materialised", "deleted", "no_group"])
    commits = {key: row for key, row in newest.items() if row["outcome"] == "materialised"}
    positions = _locate(copy, commits)
    tool = choose_tool(group, generations, newest.values())
    former_topics = {
        finding.topic
        for finding in copy.findings
        if (finding.group_id, finding.label) == (group, "former_input")
    }
    outcomes = copy.count_values(silver.COMMITTED_OFFSET, "outcome", group_id=[group])
    troubles = {
        key: trouble
        for key, position in positions.items()
        if key[0] not in former_topics and (trouble := _check_position(copy, group, position))
    }
    waits = _list_waits(copy, group, commits)
    explained = {(row.topic, row.partition) for row in waits if row.severity != "info"}
    unexplained = {key: position for key, position in positions.items() if key not in explained}
    uncommitted = [row for row in waits if row.label == "no_commit"]
    parts: list[Part] = [
        *_describe_blocks(copy, group, commits),
        *(part for trouble in list(troubles.values())[:MAX_NAMED] for part in trouble),
        *describe_removals(copy, tool, commits),
        *_list_doubts(copy, group, commits, outcomes["undecided"]),
        *describe_rewinds(copy, group, generations),
        *list_objections(copy, [position.replica for position in positions.values()]),
        *_check_rebalances(copy, group, generations, positions if not explained else {}),
        *(cite_finding("UNKNOWN", row) for row in waits[:MAX_NAMED] if row.severity == "info"),
    ]
    objections = [part for part in parts if isinstance(part, Fact) and part.label.isupper()]
    if objections:
        yield from objections
    elif commits:
        yield Fact(
            "CLEAR",
            f"No transaction blocks group {group} in the partitions for which it has committed offsets.",
        )
    else:
        yield Fact(
            "IDLE",
            f"Group {group} has no committed offset in these logs. Ask for the topics that it reads.",
        )
    keys = sorted(commits, key=lambda key: (key not in copy.blockers, key not in troubles, key))
    for key in keys[:MAX_PARTITIONS]:
        yield _describe_partition(copy, commits[key], positions.get(key))
    if keys[MAX_PARTITIONS:]:
        yield Fact("", f"... and {len(keys) - MAX_PARTITIONS:,} more in silver.committed_offset.")
    for finding in uncommitted[:MAX_PARTITIONS]:
        text = f"{finding.partition_name}: assigned, but without a committed offset. Its lag is unknown."
        yield Fact("Partition", text, "no_commit")
    yield from (part for part in parts if part not in objections)
    cut_logs = _list_cut_logs(copy, group)
    if generations or not cut_logs:
        yield Fact("Members", describe_rebalances(generations))
    kinds = {fact.kind for fact in objections}
    # Who committed matters little beside another problem, but it may explain an offset below the log's start.
    yield from _describe_without_members(commits, needs_cause=not kinds or "below_start" in kinds)
    if outcomes["aborted"]:
        text = (
            f"Aborted transactions discarded {format_count(outcomes['aborted'], 'offset commit')}."
        )
        yield Fact("Aborted", text)
    yield from describe_expired(copy, cut_logs)
    yield from describe_counted_logs(
        copy, {key: position.offset for key, position in positions.items()}
    )
    free = [
        position
        for key, position in unexplained.items()
        if key not in troubles and key not in copy.blockers and key[0] not in former_topics
    ]
    if not any(fact.label in ("BLOCKED", "UNKNOWN") for fact in objections):
        yield from _explain_lag(tool, free)


def _list_waits(copy: CopyTables, group: str, commits: dict[Key, Row]) -> list[Finding]:
    """Returns the findings about records that still wait, because the group has not moved since."""
    offsets = {name_partition(row): row["committed_offset"] for row in commits.values()}
    return [
        finding
        for finding in copy.findings
        if finding.group_id == group
        and finding.label in WAIT_CLASSES
        and finding.first_offset == offsets.get(finding.partition_name)
    ]


def _list_cut_logs(copy: CopyTables, group: str) -> list[Key]:
    """Returns the partitions of `__consumer_offsets` that may hold the group, and whose oldest rows have expired."""
    keys = [key for key in copy.expired_partitions if key[0] == OFFSETS_TOPIC]
    own = keys and copy.count_values(silver.COMMITTED_OFFSET, "offsets_partition", group_id=[group])
    return [key for key in keys if not own or key[1] in own]


def _check_rebalances(
    copy: CopyTables, group: str, generations: Sequence[Row], positions: dict[Key, _Position]
) -> Iterator[Part]:
    since_ms = max(
        [
            copy.end_ms - _STORM_MS,
            *(position.commit["append_ms"] or 0 for position in positions.values()),
        ]
    )
    recent = sum((row["max_timestamp_ms"] or 0) > since_ms for row in generations)
    if recent >= _STORM_REBALANCES and any(
        position.left.counts[Content.READABLE] for position in positions.values()
    ):
        text = (
            f"Group {group} has records to read, but it rebalanced {recent:,} times in the last hour without a "
            "commit."
        )
        yield Fact("WARNING", text, "rebalances")
        text = (
            "Look in the consumers' logs for the reason of the rebalances, such as a crash or an exceeded "
            "max.poll.interval.ms."
        )
        yield NextStep("check_rebalances", text)


def _describe_without_members(commits: dict[Key, Row], *, needs_cause: bool) -> Iterator[Part]:
    names = [
        name_partition(row)
        for row in commits.values()
        if row["group_member_count"] == 0 and not row["is_transactional"]
    ]
    if names:
        text = f"The group had no members when its offsets for {join_some(names)} were committed."
        yield Fact("Commits", text, "without_members")
        if needs_cause:
            yield weigh("offsets were committed without a member", WITHOUT_MEMBER_CAUSES, Commit())


def _explain_lag(tool: GroupTool, positions: Sequence[_Position]) -> Iterator[Part]:
    """Explains the lag of the partitions in which nothing else stands in the group's way."""
    done = [position for position in positions if position.is_done]
    if names := [name_partition(position.replica) for position in done if position.lag]:
        yield weigh(
            f"a lag remains in {join_some(names)}", SMALL_LAG_CAUSES, Lag(has_records=False)
        )
    behind = [position for position in positions if position.left.counts[Content.READABLE]]
    if behind and all(position.is_at_last_record for position in behind):
        names = [name_partition(position.replica) for position in behind]
        text = (
            f"In {join_some(names)}, the committed offset is that of the last record. That is a readable record, "
            "not a marker."
        )
        yield Fact("Lag", text, "last_record_left")
        is_next = any(position.offset > 0 for position in done)
        yield weigh(
            "one record is left",
            SMALL_LAG_CAUSES,
            Lag(has_records=True, commits_next_offset=is_next),
        )
    elif behind:
        for position in list(filter(_is_before_aborts, behind))[:MAX_NAMED]:
            following = describe_next_data(position.replica, position.offset, position.left)
            text = (
                f"{name_partition(position.replica)}: {following} A consumer "
                "gets there only if it keeps polling after an empty poll."
            )
            yield Fact("Following", text, "stretch")
        yield NextStep(
            "check_consumer",
            "No transaction holds back the records that are left in "
            f"{join_some([name_partition(position.replica) for position in behind])}. If the lag does not shrink, "
            "check that the consumers run and have partitions:",
            tool.describe_members().command,
        )


def _is_before_aborts(position: _Position) -> bool:
    next_data = position.left.next_data
    return bool(
        position.left.counts[Content.ABORTED] and next_data and next_data[0] > position.offset + 1
    )


def _locate(copy: CopyTables, commits: dict[Key, Row]) -> dict[Key, _Position]:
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
        key: _Position(commits[key], copy.partitions[key], markers.get(id_), left[id_])
        for id_, key in replicas.items()
    }


def _describe_blocks(copy: CopyTables, group: str, commits: dict[Key, Row]) -> Iterator[Part]:
    pending = [row for row in copy.pending_commits if row["group_id"] == group]
    yield from describe_pending(copy, pending)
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
            text += " The group has no offset there, but it reads other partitions of the topic."
        elif commits[key]["committed_offset"] > blocker["last_stable_offset"]:
            text += " The group has nevertheless committed a later offset."
            yield weigh("the group is past the open transaction", _PAST_BLOCKER_CAUSES, None)
        yield Fact("BLOCKED", text, "unread_partition" if is_unread else "open_transaction")
    blockers = [copy.blockers[key] for _, key in blocked]
    yield from advise_on_open(copy, [*find_pending_writers(copy, pending), *blockers])


def _list_doubts(
    copy: CopyTables, group: str, commits: dict[Key, Row], undecided: int
) -> Iterator[Fact]:
    own_logs = {(OFFSETS_TOPIC, row["offsets_partition"]) for row in commits.values()}
    if unread := [
        f"{key[0]}-{key[1]}"
        for key in sorted(commits.keys() | own_logs)
        if key not in copy.partitions or is_partly_read(copy, copy.partitions[key])
    ]:
        text = (
            f"Group {group} depends on {join_some(unread)}. The audit did not get a complete replica of that "
            "which is known to be in sync."
        )
        yield Fact("UNKNOWN", text, "partly_read")
    if undecided:
        text = f"The outcome of {format_count(undecided, 'offset commit')} is unknown."
        yield Fact("UNKNOWN", text, "undecided")
    skips = [row for row in copy.findings if (row.group_id, row.label) == (group, "possible_skip")]
    findings = [
        finding
        for finding in copy.findings
        if finding.group_id == group
        and finding.severity != "info"
        and finding.label not in ("blocked", "window", "beyond_end", *REWIND_CLASSES)
    ]
    for finding in findings[:MAX_NAMED]:
        fact = cite_finding("WARNING", finding)
        if finding.label == "skipped" and finding.topic and finding.partition is not None:
            log_start = find_log_start(copy, (finding.topic, finding.partition))
            first, last = finding.first_offset or 0, finding.last_offset or 0
            fact = fact._replace(text=f"{fact.text} {divide_offsets(first, last + 1, log_start)}")
        yield fact
    if others := findings[MAX_NAMED:]:
        yield Fact("WARNING", f"The group has {format_count(len(others), 'more finding')}.")
    yield from (cite_finding("UNKNOWN", finding) for finding in skips[:MAX_NAMED])


def _check_position(copy: CopyTables, group: str, position: _Position) -> list[Part]:
    """Says what may keep a consumer from continuing at a committed offset."""
    offset, replica, marker = position.offset, position.replica, position.marker
    stands = f"Group {group} has committed offset {offset} of {name_partition(replica)}"
    if offset < 0:
        return [Fact("WARNING", f"{stands}, which stands for no offset. {AUTO_RESET}", "no_offset")]
    if offset < copy.find_start(replica):
        return _describe_below_start(copy, position, stands)
    if position.lag < 0:
        text = f"{stands}, but the copied log ends at {replica['log_end_offset']}. So its lag is negative."
        if replica["is_one_instant"]:
            text += (
                f" If a consumer starts now, {AUTO_RESET} If the log grows past that offset first, the consumer "
                "skips the records before it."
            )
        return [
            Fact("WARNING" if replica["is_one_instant"] else "UNKNOWN", text, "beyond_end"),
            weigh(
                "the offset is beyond the end of the log",
                BEYOND_END_CAUSES,
                examine_commit(copy, position.commit),
            ),
        ]
    segments = copy.segments[replica["replica_id"]]
    if (
        marker
        and position.left.counts[Content.READABLE]
        and any(row["last_offset"] == offset for row in segments)
    ):
        text = (
            f"{stands}, which is {name_marker(marker)} at the end of a segment. A fetch at that offset returns no "
            "record, and some clients do not step over the marker."
        )
        advice = (
            "If the group does not move, update its client library. You can also set its offset in "
            f"{name_partition(replica)} to {offset + 1}, which skips no record."
        )
        return [Fact("WARNING", text, "marker_ends_segment"), NextStep("pass_marker", advice)]
    return []


def _describe_below_start(copy: CopyTables, position: _Position, stands: str) -> list[Part]:
    offset, replica = position.offset, position.replica
    log_start, start = replica["log_start_offset"], copy.find_start(replica)
    if offset >= (log_start or 0) and (log_start is not None or replica["local_log_start_offset"]):
        text = (
            f"{stands}, but the copied log starts at {start}. The older offsets may still exist, in tiered "
            "storage or in segments that were not copied."
        )
        return [Fact("UNKNOWN", text, "before_copy")]
    start = log_start or start
    text = (
        f"{stands}, but the log starts at {start}. The log no longer holds "
        f"{format_count(start - offset, 'offset')} ({offset} to {start - 1}) that the group had not committed as "
        f"read. {AUTO_RESET}"
    )
    advice = (
        "Decide where the group should continue. With auto.offset.reset=latest, it also skips all records that "
        "are still in the log."
    )
    return [
        Fact("REMOVED", text, "below_start"),
        weigh("the older offsets are gone", BELOW_START_CAUSES, LogStart(is_known=bool(log_start))),
        NextStep("choose_offset", advice),
    ]


def _describe_partition(copy: CopyTables, commit: Row, position: _Position | None) -> Fact:
    """The lag counts offsets, as in kafka-consumer-groups.sh. What these offsets hold is said separately."""
    text = f"{name_partition(commit)}: committed offset {commit['committed_offset']}"
    if position is None:
        return Fact("Partition", f"{text}. The partition is not in the copy.", "not_copied")
    if position.offset < 0:
        return Fact("Partition", f"{text}, which is no position. Its lag is unknown.", "no_offset")
    text += f", log end {position.replica['log_end_offset']}, lag {position.lag:,}."
    if blocker := copy.blockers.get((commit["topic"], commit["partition"])):
        text += f" It is blocked at offset {blocker['last_stable_offset']}."
    if position.lag > 0:
        replica = position.replica
        start = max(
            position.offset, find_log_start(copy, (commit["topic"], commit["partition"])) or 0
        )
        contents = describe_contents(position.left.counts)
        if replica["is_damaged"] or start < copy.find_start(replica):
            text += (
                f" It is unknown how much is left to read. The part that was read holds {contents}."
            )
        else:
            text += f" Left to read: {contents}."
    if (
        blocker
        and position.offset <= blocker["last_stable_offset"]
        and position.left.counts[Content.WAITING]
    ):
        text += " The records that are held back include those of the open transaction itself."
    if position.marker:
        text += f" Offset {position.offset} is {name_marker(position.marker)}."
    return Fact("Partition", text, "on_marker" if position.marker else "")
