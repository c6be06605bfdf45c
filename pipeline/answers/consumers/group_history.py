"""What happened to a consumer group in the past: rebalances, offsets that went back, and offsets that were removed."""

from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Sequence

import pyarrow.compute as pc

from pipeline.answers.answer import Aside, Fact, Part, Word, weigh
from pipeline.answers.consumers.offset_causes import (
    REMOVAL_CAUSES,
    REWIND_CAUSES,
    REWIND_WITHOUT_MEMBER_CAUSES,
    Commit,
    Removal,
)
from pipeline.answers.copy_tables import CopyTables
from pipeline.answers.producers.transactions import format_at
from pipeline.applications.by_count.classes import REPEATED_REWIND
from pipeline.detect.committed_offset import REGRESSED
from pipeline.model.advice import Step
from pipeline.model.group_tool import GroupTool
from pipeline.model.text import format_count, format_span
from pipeline.report.words import MAX_NAMED, Row, join_some, name_partition
from schemas import silver
from schemas.codes import GROUP_RECORDS, OFFSETS_TOPIC, GroupProtocol, GroupRecordType

Key = tuple[str, int]
"""A topic and a partition."""
REWIND_CLASSES = (REGRESSED, REPEATED_REWIND)
AUTO_RESET = "auto.offset.reset decides where the group continues."
_COMMITTED = pc.field("committed_offset")
_IS_LOWER = (pc.field("previous_committed_offset") > _COMMITTED) & (_COMMITTED >= 0)


def read_newest(copy: CopyTables, group: str, outcomes: Sequence[str]) -> dict[Key, Row]:
    """Returns the newest record with one of these outcomes for each partition."""
    newest: dict[Key, Row] = {}
    for piece in copy.scan(silver.COMMITTED_OFFSET, group_id=[group], outcome=outcomes):
        last = piece.group_by(["topic", "partition"]).aggregate([("record_offset", "max")])
        is_last = pc.field("record_offset").isin(last["record_offset_max"].combine_chunks())
        for row in piece.filter(is_last).to_pylist():
            key = row["topic"], row["partition"]
            if row["record_offset"] >= newest.get(key, row)["record_offset"]:
                newest[key] = row
    return dict(sorted(newest.items()))


def find_log_start(copy: CopyTables, key: Key) -> int | None:
    """Returns where a partition starts, including tiered storage, or None if the copy does not show it."""
    if (replica := copy.partitions.get(key)) is None:
        return None
    return copy.find_deleted_below(replica) if copy.shows_log_start(replica) else None


def _is_log_older(copy: CopyTables, row: Row) -> bool:
    replica = copy.partitions.get((row["topic"], row["partition"]))
    first_ms = replica and replica["first_broker_ms"]
    return bool(first_ms and row["append_ms"] and first_ms < row["append_ms"])


def examine_commit(copy: CopyTables, commit: Row) -> Commit:
    """Collects the evidence about a row of `silver.committed_offset`."""
    replica = copy.partitions.get((commit["topic"], commit["partition"]))
    return Commit(
        is_by_client=bool(commit["group_member_count"] or commit["is_transactional"]),
        may_be_transactional=commit["is_transactional"],
        is_log_older=_is_log_older(copy, commit),
        is_one_instant=bool(replica and replica["is_one_instant"]),
        may_be_out_of_range=replica is None
        or replica["max_leader_epoch"] != 0
        or (commit["previous_committed_offset"] or 0) > replica["log_end_offset"],
    )


def find_rewound_groups(copy: CopyTables, places: Collection[tuple[str, int, int]]) -> list[str]:
    """Takes offsets with their topic and partition. Returns the groups that went back from one of them to another."""
    rewinds = copy.read(
        silver.COMMITTED_OFFSET,
        _IS_LOWER,
        topic={topic for topic, _, _ in places},
        committed_offset={offset for _, _, offset in places},
        outcome=["materialised"],
    )
    return sorted(
        {
            row["group_id"]
            for row in rewinds
            if (row["topic"], row["partition"], row["committed_offset"]) in places
            and (row["topic"], row["partition"], row["previous_committed_offset"]) in places
        }
    )


def describe_rewinds(copy: CopyTables, group: str, generations: Sequence[Row]) -> Iterator[Part]:
    """Describes the last commit of each partition that was lower than the one before it.

    Only a rewind by a client is a WARNING. Without members, it may be a reset that somebody wanted.
    """
    counts = Counter[Key]()
    latest = dict[Key, Row]()
    for row in copy.read(
        silver.COMMITTED_OFFSET, _IS_LOWER, group_id=[group], outcome=["materialised"]
    ):
        key = row["topic"], row["partition"]
        counts[key] += 1
        latest[key] = max(row, latest.get(key, row), key=lambda commit: commit["record_offset"])
    rows = sorted(latest.values(), key=lambda row: -row["record_offset"])
    for row in rows[:MAX_NAMED]:
        yield _describe_rewind(copy, row, counts[row["topic"], row["partition"]], generations)
    if rows[MAX_NAMED:]:
        others = join_some(list(map(name_partition, rows[MAX_NAMED:])))
        yield Fact("Rewind", f"The group also went back on {others}.")
    if rows:
        effect = f"the offset of {name_partition(rows[0])} went back"
        commit = examine_commit(copy, rows[0])
        is_from_outside = rows[0]["group_member_count"] == 0 and not commit.is_by_client
        yield weigh(
            effect, REWIND_WITHOUT_MEMBER_CAUSES if is_from_outside else REWIND_CAUSES, commit
        )


def _describe_rewind(copy: CopyTables, row: Row, count: int, generations: Sequence[Row]) -> Fact:
    group = row["group_id"]
    name = name_partition(row)
    lower = row["committed_offset"]
    higher = row["previous_committed_offset"]
    times = f" {count:,} times, most recently" if count > 1 else ""
    text = f"Group {group} went back on {name}{times} from offset {higher} to {lower}{format_at(row['append_ms'])}."
    if row["group_member_count"]:
        text += " It had members at that time."
    elif row["group_member_count"] == 0:
        text += " It had no members at that time."
    replica = copy.partitions.get((row["topic"], row["partition"]))
    following = copy.read_next(
        silver.COMMITTED_OFFSET,
        "record_offset",
        row["record_offset"],
        group_id=[group],
        topic=[row["topic"]],
        partition=[row["partition"]],
        outcome=["materialised"],
    )
    # Below the kept rows, the next commit may have expired.
    is_kept = row["record_offset"] >= copy.get_kept_offset(
        (OFFSETS_TOPIC, row["offsets_partition"])
    )
    is_rebalanced = is_kept and any(
        row["record_offset"] < generation["base_offset"]
        and (following is None or generation["base_offset"] < following["record_offset"])
        for generation in generations
    )
    if is_rebalanced:
        text += " A rebalance followed before the next commit."
    if replica and lower < (start := copy.find_start(replica)):
        text += (
            f" Offset {lower} is now below the log start, {start}. A consumer that starts there is out of range, "
            "and may skip records."
        )
    else:
        text += (
            f" A consumer that starts from that commit reads offsets {lower} to {higher - 1} again."
        )
    findings = (
        finding.finding_id
        for finding in copy.findings
        if (finding.group_id, finding.partition_name) == (group, name)
        and finding.is_of(*REWIND_CLASSES)
        and finding.first_offset in (None, row["record_offset"])
    )
    if finding_id := next(findings, None):
        text += f" See finding {finding_id[:12]}."
    label = Word.WARNING if examine_commit(copy, row).is_by_client else "Rewind"
    return Fact(label, text, "rewind_at_rebalance" if is_rebalanced else "rewind", finding_id)


def describe_removals(copy: CopyTables, tool: GroupTool, commits: dict[Key, Row]) -> Iterator[Part]:
    """Names the removed offsets that the group may still need as REMOVED. If there are none, it names the others."""
    group = tool.group_id
    removed = read_newest(copy, group, ["deleted", "no_group"])
    needed = [
        key for key in removed if key not in commits and (key in copy.partitions or not commits)
    ]
    keys = needed or list(removed)
    for key in keys[:MAX_NAMED]:
        row = removed[key]
        is_with_group = row["outcome"] == "no_group"
        offset = row["committed_offset" if is_with_group else "previous_committed_offset"]
        text = "The committed offset" if offset is None else f"Committed offset {offset}"
        text += f" of group {group} in {name_partition(row)} was removed"
        text += (
            " together with the group. " if is_with_group else f"{format_at(row['append_ms'])}. "
        )
        text += "The group has committed again since then." if key in commits else AUTO_RESET
        yield Fact(Word.REMOVED if needed else Aside.REMOVED, text, row["outcome"])
    if keys[MAX_NAMED:]:
        others = join_some([name_partition(removed[key]) for key in keys[MAX_NAMED:]])
        yield Fact(Aside.REMOVED, f"The offsets in {others} were also removed.")
    if keys and (row := removed[keys[0]])["outcome"] == "deleted":
        evidence = Removal(_find_age(copy, row), _is_log_older(copy, row))
        yield weigh(f"the offset of {name_partition(row)} was removed", REMOVAL_CAUSES, evidence)
    if needed:
        text = (
            "Before a consumer of the group starts, decide where it should continue. While the group has no "
            f"members, you can set that offset with {tool.name} --reset-offsets."
        )
        yield Step(text, kind="choose_offset")


def _find_age(copy: CopyTables, tombstone: Row) -> int | None:
    if tombstone["previous_record_offset"] is None or tombstone["append_ms"] is None:
        return None
    commits = copy.read(
        silver.COMMITTED_OFFSET,
        offsets_partition=[tombstone["offsets_partition"]],
        record_offset=[tombstone["previous_record_offset"]],
    )
    return next(
        (tombstone["append_ms"] - row["append_ms"] for row in commits if row["append_ms"]), None
    )


def read_generations(copy: CopyTables, group: str) -> list[Row]:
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
    generations = []
    previous = None
    for row in sorted(rows, key=lambda row: row["base_offset"]):
        if row["generation_or_epoch"] not in (previous, None, 0):
            generations.append(row)
        previous = row["generation_or_epoch"]
    return generations


def choose_tool(group: str, generations: Sequence[Row], commits: Iterable[Row]) -> GroupTool:
    """A group can change its protocol, so its last generation decides, or else its newest commit."""
    if generations:
        is_streams = generations[-1]["record_type"] == GroupRecordType.STREAMS_GROUP
        return GroupTool(group, GroupProtocol.STREAMS if is_streams else None)
    newest = max(commits, key=lambda row: row["record_offset"], default={})
    return GroupTool(group, newest.get("group_protocol"))


def describe_rebalances(generations: Sequence[Row]) -> str:
    """Counts the rebalances, and says what the last one led to."""
    if not generations:
        return "The logs hold no rebalance of this group."
    first = generations[0]
    last = generations[-1]
    text = f"The logs hold {format_count(len(generations), 'rebalance')}"
    if generations[1:] and first["max_timestamp_ms"] and last["max_timestamp_ms"]:
        text += f" within {format_span(last['max_timestamp_ms'] - first['max_timestamp_ms'])}"
    text += f". The last one{format_at(last['max_timestamp_ms'])} began "
    if last["member_count"] is None:
        return f"{text}group epoch {last['generation_or_epoch']}."
    return f"{text}generation {last['generation_or_epoch']} with {format_count(last['member_count'], 'member')}."
