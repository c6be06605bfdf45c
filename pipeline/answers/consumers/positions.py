"""Where a committed offset lies in the log of its partition, and what may keep a consumer from continuing there."""

from collections.abc import Mapping
from typing import NamedTuple

import pyarrow.compute as pc

from pipeline.answers.answer import Fact, Part, Word, weigh
from pipeline.answers.consumers.group_history import AUTO_RESET, Key, examine_commit
from pipeline.answers.consumers.offset_causes import BELOW_START_CAUSES, BEYOND_END_CAUSES
from pipeline.answers.copy_tables import CopyTables
from pipeline.answers.logs.contents import Content, Contents, count_contents, describe_contents
from pipeline.answers.logs.deleted_markers import select_only_markers
from pipeline.answers.logs.partitions import find_stable_range, name_marker
from pipeline.answers.producers.transactions import may_have_unread_marker
from pipeline.model.advice import Step
from pipeline.model.text import format_count
from pipeline.report.words import Row, name_partition
from schemas import bronze


class Position(NamedTuple):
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
    def hidden_count(self) -> int:
        """How many of the remaining offsets are markers or aborted records."""
        return self.left.counts[Content.MARKER] + self.left.counts[Content.ABORTED]

    @property
    def has_records_left(self) -> bool:
        return bool(self.left.counts[Content.READABLE])

    @property
    def is_done(self) -> bool:
        return self.hidden_count == self.lag

    @property
    def is_at_last_record(self) -> bool:
        is_at_record = self.left.next_data == (self.offset, Content.READABLE)
        return is_at_record and self.hidden_count == self.lag - 1


def locate_commits(copy: CopyTables, commits: dict[Key, Row]) -> dict[Key, Position]:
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
        key: Position(commits[key], copy.partitions[key], markers.get(id_), left[id_])
        for id_, key in replicas.items()
    }


def check_positions(
    copy: CopyTables, group: str, positions: Mapping[Key, Position]
) -> dict[Key, list[Part]]:
    """Only the first troubles are printed, so those that have cost no record come last."""
    offsets = {key: position.offset for key, position in positions.items()}
    harmless = select_only_markers(copy, offsets)
    troubles = {
        key: trouble
        for key, position in positions.items()
        if key not in harmless and (trouble := _check_position(copy, group, position))
    }
    return troubles | {
        key: _describe_deleted_markers(copy, group, positions[key]) for key in sorted(harmless)
    }


def _check_position(copy: CopyTables, group: str, position: Position) -> list[Part]:
    """Says what may keep a consumer from continuing at a committed offset."""
    offset = position.offset
    replica = position.replica
    marker = position.marker
    stands = f"Group {group} has committed offset {offset} of {name_partition(replica)}"
    if offset < 0:
        return [
            Fact(Word.WARNING, f"{stands}, which stands for no offset. {AUTO_RESET}", "no_offset")
        ]
    if offset < copy.find_start(replica):
        return _describe_below_start(copy, position, stands)
    if position.lag < 0:
        return _describe_beyond_end(copy, position, stands)
    segments = copy.segments[replica["replica_id"]]
    ends_segment = any(row["last_offset"] == offset for row in segments)
    if marker and ends_segment and position.has_records_left:
        text = (
            f"{stands}, which is {name_marker(marker)} at the end of a segment. A fetch at that offset returns no "
            "record, and some clients do not step over the marker."
        )
        advice = (
            "If the group does not move, update its client library. You can also set its offset in "
            f"{name_partition(replica)} to {offset + 1}, which skips no record."
        )
        return [Fact(Word.WARNING, text, "marker_ends_segment"), Step(advice, kind="pass_marker")]
    return []


def _describe_beyond_end(copy: CopyTables, position: Position, stands: str) -> list[Part]:
    replica = position.replica
    text = (
        f"{stands}, but the copied log ends at {replica['log_end_offset']}. So its lag is negative."
    )
    if replica["is_one_instant"]:
        text += (
            f" If a consumer starts now, {AUTO_RESET} If the log grows past that offset first, the consumer "
            "skips the records before it."
        )
    return [
        Fact(Word.WARNING if replica["is_one_instant"] else Word.UNKNOWN, text, "beyond_end"),
        weigh(
            "the offset is beyond the end of the log",
            BEYOND_END_CAUSES,
            examine_commit(copy, position.commit),
        ),
    ]


def _describe_below_start(copy: CopyTables, position: Position, stands: str) -> list[Part]:
    offset = position.offset
    replica = position.replica
    start = copy.find_deleted_below(replica)
    if offset >= start:
        text = (
            f"{stands}, but the copied log starts at {copy.find_start(replica)}. The older offsets may still exist, "
            "in tiered storage or in segments that were not copied."
        )
        return [Fact(Word.UNKNOWN, text, "before_copy")]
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
        Fact(Word.REMOVED, text, "below_start"),
        weigh("the older offsets are gone", BELOW_START_CAUSES, evidence=True),
        Step(advice, kind="choose_offset"),
    ]


def _describe_deleted_markers(copy: CopyTables, group: str, position: Position) -> list[Part]:
    offset = position.offset
    name = name_partition(position.replica)
    start = copy.find_deleted_below(position.replica)
    text = (
        f"Group {group} has missed no record between its offset {offset} and the start of {name} at {start}. An "
        f"earlier audit saw only markers there. But its offset is now out of range, so {AUTO_RESET}"
    )
    advice = (
        "With auto.offset.reset=latest, the group skips the records that arrive before it fetches again. With none, "
        "it fails. If the group still has the offsets that are named above, set them to the start of their logs. If "
        "it has moved since, leave them, because it would read records again."
    )
    return [Fact(Word.WARNING, text, "deleted_markers"), Step(advice, kind="pass_marker")]


def describe_partition(copy: CopyTables, commit: Row, position: Position | None) -> Fact:
    """The lag counts offsets, as in kafka-consumer-groups.sh. What these offsets hold is said separately."""
    text = f"{name_partition(commit)}: committed offset {commit['committed_offset']}"
    if position is None:
        return Fact("Partition", f"{text}. The partition is not in the copy.", "not_copied")
    if position.offset < 0:
        return Fact("Partition", f"{text}, which is no position. Its lag is unknown.", "no_offset")
    text += f", log end {position.replica['log_end_offset']}, lag {position.lag:,}."
    if blocker := copy.blockers.get((commit["topic"], commit["partition"])):
        verb = "may be" if may_have_unread_marker(copy, blocker) else "is"
        text += f" It {verb} blocked at offset {blocker['last_stable_offset']}."
    if position.lag > 0:
        replica = position.replica
        start = max(position.offset, copy.find_deleted_below(replica))
        contents = describe_contents(position.left.counts)
        if replica["is_damaged"] or start < copy.find_start(replica):
            text += (
                f" It is unknown how much is left to read. The part that was read holds {contents}."
            )
        else:
            text += f" Left to read: {contents}."
    is_before_blocker = blocker and position.offset <= blocker["last_stable_offset"]
    if is_before_blocker and position.left.counts[Content.WAITING]:
        text += " The records that are held back include those of the open transaction itself."
    if position.marker:
        text += f" Offset {position.offset} is {name_marker(position.marker)}."
    return Fact("Partition", text, "on_marker" if position.marker else "")
