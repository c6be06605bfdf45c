"""Where a consumer group stands: what blocks it, what it has left to read or missed, and its rebalances.

For example, orders-0 has a committed record at offset 0 and its marker at offset 1, so the log ends at 2:

    committed offset   log start   first label   what the answer says
    0                  0           CLEAR         The lag is 2, and one record is left to read.
    1                  0           CLEAR         The lag is 1, but only a marker is left.
    0                  1           REMOVED       The log no longer holds an offset that the group had not read.
    9                  0           WARNING       The offset is beyond the end of the log.

`_read_group` collects the rows, and `_check_group` runs all checks on them. A fact with a label in capitals is a
*warning*. The answer begins with the warnings, or with CLEAR if there is none. The details follow.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

import pyarrow.compute as pc

from pipeline.answers.answer import Aside, Cause, Fact, Part, Word, weigh
from pipeline.answers.consumers.aborted_input import describe_aborted_input
from pipeline.answers.consumers.group_history import (
    REWIND_CLASSES,
    Key,
    choose_tool,
    describe_rebalances,
    describe_removals,
    describe_rewinds,
    find_log_start,
    read_generations,
    read_newest,
)
from pipeline.answers.consumers.offset_causes import (
    SMALL_LAG_CAUSES,
    STOP_AT_MARKER_CAUSES,
    WITHOUT_MEMBER_CAUSES,
    Commit,
    Lag,
)
from pipeline.answers.consumers.positions import (
    Position,
    check_positions,
    describe_partition,
    locate_commits,
)
from pipeline.answers.copy_tables import CopyTables
from pipeline.answers.expired_rows import describe_counted_logs, describe_expired
from pipeline.answers.logs.contents import Content
from pipeline.answers.logs.partitions import (
    MAX_PARTITIONS,
    cite_finding,
    describe_pending,
    find_pending_writers,
    is_partly_read,
    list_warnings,
)
from pipeline.answers.logs.records import describe_next_data
from pipeline.answers.overview import select_unusual
from pipeline.answers.producers.transactions import (
    advise_on_open,
    describe_blocked_reader,
    may_have_unread_marker,
)
from pipeline.answers.record_checks import describe_clear_group
from pipeline.applications.by_count.classes import FORMER_INPUT
from pipeline.applications.by_position import spark_checkpoint
from pipeline.applications.by_position.consumers.classes import (
    NO_COMMIT,
    SKIPPED,
    STUCK_GROUP,
    STUCK_PARTITION,
    WAIT_CLASSES,
)
from pipeline.applications.by_position.consumers.skips import divide_offsets
from pipeline.applications.by_position.consumers.waits import POLL_MS
from pipeline.bronze.coverage.doubts import DoubtKind
from pipeline.detect import committed_offset, offset_race, replica_divergence
from pipeline.detect.served_offset import STILL_SERVED
from pipeline.model.advice import Step
from pipeline.model.finding import Finding
from pipeline.model.group_tool import GroupTool
from pipeline.model.grouping import group_rows
from pipeline.model.installation import get_launcher
from pipeline.model.text import format_count, format_span
from pipeline.report.applications.delivery_gaps import list_gaps
from pipeline.report.words import MAX_NAMED, Row, join_some, name_partition
from schemas import bronze, silver
from schemas.codes import OFFSETS_TOPIC

_STORM_MS = 3_600_000
_STORM_REBALANCES = 5
"""So many rebalances without a commit, in the last hour of a copy, are more than a start or a stop."""
_DESCRIBED_CLASSES = (
    committed_offset.BLOCKED,
    committed_offset.BEYOND_END,
    offset_race.WINDOW,
    spark_checkpoint.BEYOND_END,
    *REWIND_CLASSES,
    *STILL_SERVED,
)
"""The answer describes these faults elsewhere, so it does not cite their findings among its warnings."""
_PAST_BLOCKER_CAUSES: tuple[Cause[None], ...] = (
    Cause(
        "read_uncommitted", "The group uses read_uncommitted, so open transactions do not block it."
    ),
    Cause("moved", "A tool or the application moved the group past the transaction."),
)


class _Group(NamedTuple):
    """What a copy holds about one group.

    Attributes:
        commits: The commit that is in effect for each partition.
        positions: Those commits whose partition is in the copy.
        troubles: What may keep a consumer from continuing, for the positions where anything does.
        former_topics: The group no longer reads these, so its positions in them have no troubles.
        outcome_counts: The number of its commits with each outcome.
        findings: Those that name the group.
        waits: The findings about records that still wait for the group.
    """

    name: str
    tool: GroupTool
    generations: Sequence[Row]
    commits: dict[Key, Row]
    positions: dict[Key, Position]
    troubles: dict[Key, list[Part]]
    former_topics: set[str | None]
    outcome_counts: Mapping[str, int]
    findings: list[Finding]
    waits: list[Finding]

    @property
    def explained_partitions(self) -> set[tuple[str | None, int | None]]:
        """The partitions whose lag is already the subject of a warning."""
        return {(row.topic, row.partition) for row in self.waits if row.severity != "info"}


def answer_group(copy: CopyTables, name: str) -> Iterator[Part]:
    """Begins with all that speaks against the group's progress. Only without any is it CLEAR."""
    if (group := _read_group(copy, name)) is None:
        return
    parts = list(_check_group(copy, group))
    warnings = [part for part in parts if isinstance(part, Fact) and part.is_outcome]
    outcomes = [*warnings, *_check_pipelines(copy, name)]
    outcomes.sort(key=lambda fact: fact.label is Word.WAITING)
    yield from outcomes or [_describe_without_warnings(copy, group)]
    yield from _describe_partitions(copy, group)
    yield from (part for part in parts if part not in warnings)
    yield from _describe_history(copy, group, warnings)
    offsets = {key: position.offset for key, position in group.positions.items()}
    yield from describe_aborted_input(copy, offsets)
    yield from describe_counted_logs(copy, offsets)
    may_be_blocked = any(
        fact.label in (Word.BLOCKED, Word.WAITING, Word.UNKNOWN) for fact in warnings
    )
    if not may_be_blocked:
        yield from _explain_lag(group.tool, _list_free_positions(copy, group))


def _read_group(copy: CopyTables, name: str) -> _Group | None:
    generations = read_generations(copy, name) if name.isprintable() else []
    if name not in copy.groups and not generations:
        return None
    newest = read_newest(copy, name, ["materialised", "deleted", "no_group"])
    commits = {key: row for key, row in newest.items() if row["outcome"] == "materialised"}
    positions = locate_commits(copy, commits)
    findings = [finding for finding in copy.findings if finding.group_id == name]
    former_topics = {finding.topic for finding in findings if finding.is_of(FORMER_INPUT)}
    present = {
        key: position
        for key, position in positions.items()
        if position.commit["topic"] not in former_topics
    }
    return _Group(
        name=name,
        tool=choose_tool(name, generations, newest.values()),
        generations=generations,
        commits=commits,
        positions=positions,
        troubles=check_positions(copy, name, present),
        former_topics=former_topics,
        outcome_counts=copy.count_values(silver.COMMITTED_OFFSET, "outcome", group_id=[name]),
        findings=findings,
        waits=_list_waits(findings, commits),
    )


def _check_group(copy: CopyTables, group: _Group) -> Iterator[Part]:
    """Yields the warnings in the order in which they are printed, with their causes and next steps."""
    yield from _describe_blocks(copy, group.name, group.commits)
    for trouble in list(group.troubles.values())[:MAX_NAMED]:
        yield from trouble
    yield from describe_removals(copy, group.tool, group.commits)
    yield from _list_doubts(copy, group)
    yield from _cite_warnings(copy, group)
    yield from _cite_other_offsets(copy, group)
    for finding in _list_doubtful_notes(copy, group)[:MAX_NAMED]:
        yield cite_finding(Word.UNKNOWN, finding)
    yield from describe_rewinds(copy, group.name, group.generations)
    yield from list_warnings(copy, [position.replica for position in group.positions.values()])
    if not group.explained_partitions:
        yield from _check_rebalances(copy, group)
    yield from _cite_waits(group)
    yield from _explain_stops(_list_stuck_positions(group))
    yield from _check_last_commit(copy, group)
    if any(
        doubt.group_id == group.name and doubt.kind is DoubtKind.UNCOUNTED_APPLICATION
        for doubt in copy.doubts
    ):
        text = f"The audit could not fully check group {group.name} against its declaration."
        yield Fact(Word.UNKNOWN, text, "declaration")


def _cite_waits(group: _Group) -> Iterator[Fact]:
    """Frameworks subscribe to their changelogs and never commit them, so a whole topic without commits is common."""
    topics = {topic for topic, _ in group.commits}
    notes = [finding for finding in group.waits if finding.severity == "info"]
    notes.sort(key=lambda finding: finding.topic not in topics)
    for finding in notes[:MAX_NAMED]:
        if finding.topic in topics or not topics or not finding.is_of(NO_COMMIT):
            yield cite_finding(Word.UNKNOWN, finding)
        else:
            fact = cite_finding(Aside.WARNING, finding)
            text = f"{fact.text} The group commits no partition of that topic, which is normal if it is a changelog."
            yield fact._replace(text=text)


def _list_stuck_positions(group: _Group) -> list[Position]:
    stuck = {row.partition_name for row in group.waits if row.is_of(STUCK_GROUP, STUCK_PARTITION)}
    return [row for row in group.positions.values() if name_partition(row.replica) in stuck]


def _explain_stops(positions: Sequence[Position]) -> Iterator[Part]:
    """Takes the positions in which the group stands still although records wait."""
    if places := [f"{name_partition(row.replica)}@{row.offset}" for row in positions if row.marker]:
        effect = f"the group stands still at a marker ({join_some(places)})"
        yield weigh(effect, STOP_AT_MARKER_CAUSES, None)


def _check_last_commit(copy: CopyTables, group: _Group) -> Iterator[Part]:
    """`stuck_group` needs to know when the records arrived. Without that, a long silence is still not CLEAR."""
    if not group.generations or any(not finding.is_of(NO_COMMIT) for finding in group.waits):
        return
    generation = group.generations[-1]
    commits = group.commits.values()
    member_counts = [generation["member_count"]]
    if generation["member_count"] is None:  # The record of a group epoch lists no members.
        epoch_offset = generation["base_offset"]
        member_counts = [
            row["group_member_count"] for row in commits if row["record_offset"] > epoch_offset
        ]
    since_ms = max(
        [generation["max_timestamp_ms"] or 0, *(row["append_ms"] or 0 for row in commits)]
    )
    if not any(member_counts) or not since_ms or copy.end_ms - since_ms < POLL_MS:
        return
    behind = (
        position for position in _list_free_positions(copy, group) if position.has_records_left
    )
    if stopped := next((row for row in behind if _has_old_records(copy, row)), None):
        text = (
            f"Group {group.name} has members and records to read, but it has not committed for "
            f"{format_span(copy.end_ms - since_ms)}. It may be stuck. Or it commits rarely, or only when it has output."
        )
        yield Fact(Word.UNKNOWN, text, "no_recent_commit")
        yield from _explain_stops([stopped])
        yield Step(
            "Check in the application whether it has processed those records. This lists the possible causes:",
            f"{get_launcher()} explain offsets not committed",
            kind="explain",
        )


def _has_old_records(copy: CopyTables, position: Position) -> bool:
    """A client that commits one offset too low always leaves one record, so that one does not count."""
    if position.left.next_data is None or position.is_at_last_record:
        return False
    next_offset, _ = position.left.next_data
    is_left = (pc.field("last_offset") > next_offset) & ~pc.field("is_control")
    is_old = pc.field("max_timestamp_ms") <= copy.end_ms - POLL_MS
    return any(
        copy.scan(bronze.BATCH, is_left & is_old, replica_id=[position.replica["replica_id"]])
    )


def _check_pipelines(copy: CopyTables, name: str) -> Iterator[Fact]:
    """The view of the application, which follows the answer, has all reasons."""
    of_group = (row for row in copy.deliveries if row.group_id == name)
    for output, rows in group_rows(of_group, lambda row: row.output).items():
        obstacles = (f"The reason is that {row.obstacle_text}." for row in rows if row.obstacle)
        if reasons := [*obstacles, *list_gaps(rows)]:
            text = f"The delivery of group {name} to {output} was not fully checked. {reasons[0]}"
            yield Fact(Word.UNKNOWN, text, "unchecked_delivery")


def _describe_without_warnings(copy: CopyTables, group: _Group) -> Fact:
    if group.commits:
        return describe_clear_group(copy, group.name)
    text = f"Group {group.name} has no committed offset in these logs. Ask for the topics that it reads."
    return Fact(Word.IDLE, text)


def _describe_partitions(copy: CopyTables, group: _Group) -> Iterator[Fact]:
    """Begins with the blocked partitions, and then those with other troubles."""
    keys = sorted(
        group.commits, key=lambda key: (key not in copy.blockers, key not in group.troubles, key)
    )
    for key in keys[:MAX_PARTITIONS]:
        yield describe_partition(copy, group.commits[key], group.positions.get(key))
    if len(keys) > MAX_PARTITIONS:
        yield Fact("", f"... and {len(keys) - MAX_PARTITIONS:,} more in silver.committed_offset.")
    uncommitted = [finding for finding in group.waits if finding.is_of(NO_COMMIT)]
    for finding in uncommitted[:MAX_PARTITIONS]:
        text = f"{finding.partition_name}: assigned, but without a committed offset. Its lag is unknown."
        yield Fact("Partition", text, "no_commit")


def _describe_history(copy: CopyTables, group: _Group, warnings: Sequence[Fact]) -> Iterator[Part]:
    """Describes the group's rebalances and commits, and says if the oldest ones have expired."""
    cut_logs = _list_cut_logs(copy, group.name)
    if group.generations or not cut_logs:
        yield Fact("Members", describe_rebalances(group.generations))
    # Who committed matters little beside another problem, but it may explain an offset below the log's start.
    needs_cause = not warnings or any(fact.kind == "below_start" for fact in warnings)
    yield from _describe_without_members(group.commits, needs_cause=needs_cause)
    if aborted_count := group.outcome_counts["aborted"]:
        text = f"Aborted transactions discarded {format_count(aborted_count, 'offset commit')}."
        yield Fact("Aborted", text)
    yield from describe_expired(copy, cut_logs)


def _list_free_positions(copy: CopyTables, group: _Group) -> list[Position]:
    """Returns the positions in the group's present input at which nothing is known to stand in its way."""
    troubled = {*group.explained_partitions, *group.troubles, *copy.blockers}
    return [
        position
        for key, position in group.positions.items()
        if key not in troubled and position.commit["topic"] not in group.former_topics
    ]


def _list_doubtful_notes(copy: CopyTables, group: _Group) -> list[Finding]:
    note_ids = {finding.finding_id for finding in copy.doubtful_notes}
    return [row for row in group.findings if row.finding_id in note_ids]


def _list_waits(findings: Sequence[Finding], commits: dict[Key, Row]) -> list[Finding]:
    """Returns the findings about records that still wait, because the group has not moved since."""
    offsets = {name_partition(row): row["committed_offset"] for row in commits.values()}
    return [
        finding
        for finding in findings
        if finding.is_of(*WAIT_CLASSES)
        and finding.first_offset == offsets.get(finding.partition_name)
    ]


def _list_cut_logs(copy: CopyTables, group: str) -> list[Key]:
    """Returns the partitions of `__consumer_offsets` that may hold the group, and whose oldest rows have expired."""
    cut = [partition for topic, partition in copy.expired_partitions if topic == OFFSETS_TOPIC]
    if not cut:
        return []
    own = copy.count_values(silver.COMMITTED_OFFSET, "offsets_partition", group_id=[group])
    return [(OFFSETS_TOPIC, partition) for partition in cut if not own or partition in own]


def _check_rebalances(copy: CopyTables, group: _Group) -> Iterator[Part]:
    commits_ms = [position.commit["append_ms"] or 0 for position in group.positions.values()]
    since_ms = max([copy.end_ms - _STORM_MS, *commits_ms])
    recent = sum((row["max_timestamp_ms"] or 0) > since_ms for row in group.generations)
    has_records_left = any(position.has_records_left for position in group.positions.values())
    if recent >= _STORM_REBALANCES and has_records_left:
        text = (
            f"Group {group.name} has records to read, but it rebalanced {recent:,} times in the last hour without a "
            "commit."
        )
        yield Fact(Word.WARNING, text, "rebalances")
        text = (
            "Look in the consumers' logs for the reason of the rebalances, such as a crash or an exceeded "
            "max.poll.interval.ms."
        )
        yield Step(text, kind="check_rebalances")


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


def _explain_lag(tool: GroupTool, positions: Sequence[Position]) -> Iterator[Part]:
    """Explains the lag of the partitions in which nothing else stands in the group's way."""
    done = [position for position in positions if position.is_done]
    if names := [name_partition(position.replica) for position in done if position.lag]:
        yield weigh(
            f"a lag remains in {join_some(names)}", SMALL_LAG_CAUSES, Lag(has_records=False)
        )
    behind = [position for position in positions if position.has_records_left]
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
        yield from _advise_on_unread_records(tool, behind)


def _advise_on_unread_records(tool: GroupTool, behind: Sequence[Position]) -> Iterator[Part]:
    for position in list(filter(_is_before_aborts, behind))[:MAX_NAMED]:
        following = describe_next_data(position.replica, position.offset, position.left)
        text = (
            f"{name_partition(position.replica)}: {following} A consumer "
            "gets there only if it keeps polling after an empty poll."
        )
        yield Fact("Following", text, "stretch")
    yield Step(
        "No transaction holds back the records that are left in "
        f"{join_some([name_partition(position.replica) for position in behind])}. If the lag does not shrink, "
        "check that the consumers run and have partitions:",
        tool.describe_members().command,
        kind="check_consumer",
    )


def _is_before_aborts(position: Position) -> bool:
    if position.left.next_data is None or not position.left.counts[Content.ABORTED]:
        return False
    next_offset, _ = position.left.next_data
    return next_offset > position.offset + 1


def _describe_blocks(copy: CopyTables, group: str, commits: dict[Key, Row]) -> Iterator[Part]:
    pending = [row for row in copy.pending_commits if row["group_id"] == group]
    writers = find_pending_writers(copy, pending)
    are_writers_ordinary = bool(writers) and not select_unusual(copy, writers)
    for fact in describe_pending(copy, pending):
        yield fact._replace(label=Word.WAITING) if are_writers_ordinary else fact
    # A group that is blocked at the first offset of a partition never commits there.
    topics = {topic for topic, _ in commits}
    blocked = [(topic, partition) for topic, partition in copy.blockers if topic in topics]
    # A hanging transaction can lie behind an ordinary one.
    open_rows = [row for row in copy.open_transactions if row["topic"] in topics]
    unusual = {(row["topic"], row["partition"]) for row in select_unusual(copy, open_rows)}
    uncertain = {key for key in blocked if may_have_unread_marker(copy, copy.blockers[key])}
    blocked.sort(key=lambda key: (key in uncertain, key not in unusual, key not in commits, key))
    if blocked:
        key = blocked[0]
        is_unread = key not in commits
        blocker = copy.blockers[key]
        label, text = describe_blocked_reader(
            copy, f"group {group}", blocker, is_unusual=key in unusual
        )
        if is_unread:
            text += " The group has no offset there, but it reads other partitions of the topic."
        elif commits[key]["committed_offset"] > blocker["last_stable_offset"]:
            text += " The group has nevertheless committed a later offset."
            yield weigh("the group is past the open transaction", _PAST_BLOCKER_CAUSES, None)
        yield Fact(label, text, "unread_partition" if is_unread else "open_transaction")
    blockers = [copy.blockers[key] for key in blocked]
    yield from advise_on_open(copy, [*writers, *blockers])


def _list_doubts(copy: CopyTables, group: _Group) -> Iterator[Fact]:
    own_logs = {(OFFSETS_TOPIC, row["offsets_partition"]) for row in group.commits.values()}
    unread = []
    for topic, partition in sorted(group.commits.keys() | own_logs):
        replica = copy.partitions.get((topic, partition))
        if replica is None or is_partly_read(copy, replica):
            unread.append(f"{topic}-{partition}")
    if unread:
        text = (
            f"Group {group.name} depends on {join_some(unread)}. The audit has no replica of these that is "
            "complete and known to be in sync."
        )
        yield Fact(Word.UNKNOWN, text, "partly_read")
    if undecided := group.outcome_counts["undecided"]:
        text = f"The outcome of {format_count(undecided, 'offset commit')} is unknown."
        yield Fact(Word.UNKNOWN, text, "undecided")


def _cite_warnings(copy: CopyTables, group: _Group) -> Iterator[Fact]:
    findings = [
        finding
        for finding in group.findings
        if finding.severity != "info" and not finding.is_of(*_DESCRIBED_CLASSES)
    ]
    for finding in findings[:MAX_NAMED]:
        fact = cite_finding(Word.WARNING, finding)
        if finding.is_of(SKIPPED) and finding.topic and finding.partition is not None:
            log_start = find_log_start(copy, (finding.topic, finding.partition))
            first = finding.first_offset or 0
            last = finding.last_offset or 0
            fact = fact._replace(text=f"{fact.text} {divide_offsets(first, last + 1, log_start)}")
        yield fact
    if others := findings[MAX_NAMED:]:
        yield Fact(Word.WARNING, f"The group has {format_count(len(others), 'more finding')}.")


def _cite_other_offsets(copy: CopyTables, group: _Group) -> Iterator[Fact]:
    """Warns if the replicas of the log that holds the group's commits differ."""
    partitions = {commit["offsets_partition"] for commit in group.commits.values()}
    for finding in copy.findings:
        is_its_log = finding.topic == OFFSETS_TOPIC and finding.partition in partitions
        if (
            is_its_log
            and finding.code == replica_divergence.DETECTOR.code
            and finding.severity != "info"
        ):
            fact = cite_finding(Word.WARNING, finding)
            yield fact._replace(
                text=f"The group's offsets may depend on which broker is its coordinator. {fact.text}"
            )
            return
