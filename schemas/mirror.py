"""The tables of the command `mirror`. An audit does not write them, so `schemas.TABLES` does not list them."""

from enum import StrEnum

from schemas import gold
from schemas.table import Column, OneRun, Table


class PairStatus(StrEnum):
    """The values of `gold.mirror_partition.status`."""

    COMPARED = "compared"
    MISSING = "missing"
    NO_MATCH = "no_match"
    TOO_DIFFERENT = "too_different"
    UNREAD = "unread"


class Placement(StrEnum):
    """The values of `gold.mirror_offset.placement`."""

    EXACT = "exact"
    REPEATED_RECORDS = "repeated_records"
    IDENTICAL_RECORDS = "identical_records"
    COMPACTED = "compacted"
    BEFORE_START = "before_start"
    SOURCE_EMPTY = "source_empty"
    TARGET_EMPTY = "target_empty"
    FOREIGN_RECORDS = "foreign_records"
    RAN_ON_TARGET = "ran_on_target"
    NOT_REACHED = "not_reached"
    UNKNOWN = "unknown"


_PLACE = (
    Column("run_id", "string", "The run."),
    Column("topic", "string", "The topic on the source."),
    Column("partition", "int", "The partition on both sides."),
    Column("target_topic", "string", "The topic on the target."),
)
_NUMBERS = {
    "source_start_offset": "Where the comparison begins on the source.",
    "source_end_offset": "Where it ends (exclusive).",
    "target_start_offset": "Where the comparison begins on the target.",
    "target_end_offset": "Where it ends (exclusive): the last stable offset.",
    "source_count": "The committed records of the source. It is the sum of the next six columns.",
    "mirrored_count": "The target has them.",
    "lost_count": "The mirror has passed them, and the target lacks them.",
    "lag_count": "The mirror has not reached them.",
    "older_count": "They are older than the first record that both sides have.",
    "superseded_count": "In a compacted topic, they are not the last value of their key. With `is_reversed`, also "
    "further copies, and copies of uncommitted records.",
    "unchecked_count": "They could not be compared.",
    "target_count": "The records that a read_committed consumer of the target gets. It is the sum of the next eight "
    "columns.",
    "target_mirrored_count": "They are the first copy of a committed record, or the right last value of a key.",
    "repeated_count": "They are a further copy.",
    "aborted_count": "The source has aborted them.",
    "open_count": "Their transaction is still open on the source.",
    "foreign_count": "The source does not have them, and retention does not explain that.",
    "target_older_count": "They are older than all records of the source.",
    "target_superseded_count": "In a compacted topic, their key has another last value.",
    "target_unchecked_count": "They could not be compared, or are newer than the copy of the source.",
    "waiting_offset": "The first source offset of the lag, unless an open transaction holds it back.",
    "waiting_since_ms": "The mirror could have copied that record since this time, or longer.",
}

MIRROR_PARTITION = Table(
    "gold",
    "mirror_partition",
    "One row for each partition that the command [`mirror`](mirror.md) has compared. If a side could not be read, "
    "the numbers are null.",
    (
        *_PLACE,
        Column("status", "string", f"{', '.join(PairStatus)}."),
        Column("is_by_key", "boolean", "Whether only the last value of each key was compared."),
        *(Column(name, "long", doc, True) for name, doc in _NUMBERS.items()),
        Column("is_reversed", "boolean", "Whether the topic on the target is the original.", True),
    ),
    ("run_id", "topic", "partition"),
    since=(1, 5),
    history=OneRun.INDEPENDENT,
)

MIRROR_OFFSET = Table(
    "gold",
    "mirror_offset",
    "One row for each group and each partition of its mirrored topics. The command "
    "[`mirror`](mirror.md) writes it.",
    (
        *_PLACE,
        Column("group_id", "string", "The consumer group."),
        Column("source_offset", "long", "Its committed offset on the source.", True),
        Column("target_offset", "long", "Its committed offset on the target.", True),
        Column(
            "skipped_count",
            "long",
            "The unprocessed records that it would skip from `target_offset`. Null if `auto.offset.reset` decides, "
            "if the group has members on the target, or if the logs do not show it.",
            True,
        ),
        Column(
            "repeated_count",
            "long",
            "The records that it would get again from there, at least. Null if none is certain but some are possible.",
            True,
        ),
        Column(
            "resume_offset",
            "long",
            "The offset on the target that skips nothing. Null if none is safe.",
            True,
        ),
        Column(
            "placement",
            "string",
            f"[How exact that offset is](mirror.md#resume-offsets): {', '.join(Placement)}.",
        ),
        Column(
            "resume_repeated_count",
            "long",
            "The records that it would get again from `resume_offset`. Null if only a bound is known.",
            True,
        ),
        Column(
            "unavailable_count",
            "long",
            "The unprocessed records that the target lacks: lost ones, older ones and the lag.",
            True,
        ),
        Column(
            "max_repeated_count",
            "long",
            "The most records that it can get again from `target_offset`.",
            True,
        ),
        Column(
            "resume_max_repeated_count",
            "long",
            "The most that it can get again from `resume_offset`.",
            True,
        ),
    ),
    ("run_id", "group_id", "topic", "partition"),
    since=(1, 5),
    history=OneRun.INDEPENDENT,
)

OWN_TABLES = (MIRROR_PARTITION, MIRROR_OFFSET)
WRITTEN_TABLES = (*OWN_TABLES, gold.FINDING, gold.AFFECTED_RANGE, gold.RUN)
