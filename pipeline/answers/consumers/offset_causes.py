"""The causes of what people see in the offsets of a group.

`show` weighs them against the rows of a run. For a pasted table and for `explain`, nothing is known, so the evidence
keeps its defaults and all causes stay open.
"""

from typing import NamedTuple

from pipeline.answers.answer import Cause, decide
from pipeline.replay.known_defects import get_defect

_SHORTEST_RETENTION_MS = 60_000
"""The lowest value that `offsets.retention.minutes` allows."""


class Commit(NamedTuple):
    """What is known about an offset commit and the log that it refers to.

    Attributes:
        is_by_client: The group had members, or the commit was in a transaction. No tool commits like that.
        is_log_older: The partition holds something that a broker wrote before the commit.
        is_one_instant: All logs show the same moment.
        may_be_out_of_range: The commit could be the result of auto.offset.reset.
    """

    is_by_client: bool = False
    may_be_transactional: bool = True
    is_log_older: bool = False
    is_one_instant: bool = False
    may_be_out_of_range: bool = True


_FROM_OUTSIDE: Cause[Commit] = Cause(
    "set_from_outside",
    "A tool set the offset. MirrorMaker 2 does that when it copies the offsets of a group from another cluster, "
    "and so does kafka-consumer-groups.sh --reset-offsets.",
    "Check the offsets before a consumer starts. The same record usually has different offsets in two clusters, "
    "so a copied offset must be translated.",
    lambda commit: decide(refuted=commit.is_by_client),
)
WITHOUT_MEMBER_CAUSES: tuple[Cause[Commit], ...] = (
    _FROM_OUTSIDE,
    Cause(
        "assigns_itself",
        "A consumer assigns its partitions itself and does not join the group, as Flink does.",
    ),
)
_TRUNCATED: Cause[object] = Cause(
    "truncated",
    "The log lost its last records, after an unclean leader election or a crash.",
    "Look in the brokers' logs for a truncation of this partition.",
)
JOB_AHEAD_CAUSES: tuple[Cause[bool], ...] = (
    Cause("recreated", "The topic was deleted and created again, so its offsets began at 0."),
    _TRUNCATED,
    Cause(
        "other_cluster", "The job's checkpoint or its startingOffsets belong to another cluster."
    ),
    Cause(
        "stable_end",
        "The copy is older than the error. A later transaction was still open when the job was changed to "
        "read_committed, so Spark took the last stable offset for the end of the log.",
        condition=lambda is_after_copy: decide(refuted=not is_after_copy),
    ),
)
"""The evidence is whether Spark found the end of the log at or after the end of the copy."""
BEYOND_END_CAUSES: tuple[Cause[Commit], ...] = (
    Cause(
        "read_at_different_times",
        "The end of the log was read earlier than the committed offset, and the log grew in between.",
        "Look again. If the offset is then within the log, nothing is wrong.",
        lambda commit: decide(refuted=commit.is_one_instant),
    ),
    _FROM_OUTSIDE,
    Cause(
        "wrong_offset",
        "The application committed a wrong number, for example the offset of another partition.",
    ),
    _TRUNCATED,
    Cause(
        "recreated",
        "The topic was deleted and created again after the offset was read.",
        condition=lambda commit: decide(refuted=commit.is_log_older and not commit.is_by_client),
    ),
)
REWIND_CAUSES: tuple[Cause[Commit], ...] = (
    Cause(
        "stale_commit",
        "A consumer committed an old position, for example one that it had kept from before a rebalance.",
        "Commit only the partitions that a consumer owns, and forget their positions when they are revoked.",
    ),
    Cause("seek", "The application went back on purpose, for example to retry records."),
    Cause(
        "set_from_outside",
        "A tool set the offset, such as kafka-consumer-groups.sh --reset-offsets or MirrorMaker 2.",
        condition=_FROM_OUTSIDE.condition,
    ),
    Cause(
        "auto_reset",
        "The consumer's offset was out of range, and auto.offset.reset moved it.",
        condition=lambda commit: decide(refuted=not commit.may_be_out_of_range),
    ),
    Cause(
        "offset_race",
        "The broker returned an outdated offset after a transactional commit "
        f"(KAFKA-17507, {get_defect(17507).describe_fix()}).",
        "Look for a finding of offset_race for this group.",
        lambda commit: decide(refuted=not commit.may_be_transactional),
    ),
)
REWIND_WITHOUT_MEMBER_CAUSES: tuple[Cause[Commit], ...] = (
    Cause(
        "set_from_outside",
        "A tool set the offset, such as kafka-consumer-groups.sh --reset-offsets, the reset tool of Kafka Streams "
        "or MirrorMaker 2.",
        "Find out who reset the group, and whether it was meant to process these records again.",
    ),
    Cause(
        "assigns_itself",
        "A consumer that assigns its partitions itself, as Flink does, went back to an earlier position.",
    ),
)
"""For a plain commit of an empty group, which no member can have sent."""


class Lag(NamedTuple):
    """What is known about the offsets that a group has left. None means unknown.

    Attributes:
        has_records: A readable record is among them.
        commits_next_offset: In another partition, the group has committed the offset after the last record.
    """

    has_records: bool | None = None
    commits_next_offset: bool = False


SMALL_LAG_CAUSES: tuple[Cause[Lag], ...] = (
    Cause(
        "markers",
        "Only transaction markers or aborted records are left. They take up offsets, but a read_committed "
        "consumer does not receive them, so it has nothing left to read.",
        "Let your lag alerts allow for these offsets.",
        lambda lag: decide(proven=lag.has_records is False, refuted=lag.has_records),
    ),
    Cause(
        "off_by_one",
        "The client commits the offset of the last record that it processed, and not that offset + 1. It then "
        "receives that record again after each restart or rebalance.",
        "Commit the offset of the next record to read, which is the last processed offset + 1.",
        lambda lag: decide(refuted=lag.commits_next_offset),
    ),
    Cause(
        "not_yet_read",
        "The consumer stopped before it committed the last record, or it is still running and has not got that far.",
    ),
)
LARGE_LAG_CAUSES: tuple[Cause[Lag], ...] = (
    Cause("behind", "The consumer is slow, has stopped, or does not commit."),
    Cause("open_transaction", "An open transaction blocks read_committed consumers."),
    Cause("markers", "The lag consists of markers and aborted records, which take up offsets too."),
)
WAITS_FOR_EVERY_OFFSET: Cause[None] = Cause(
    "waits_for_every_offset",
    "The reader expects a record at every offset, and commits only up to the first one that it has not received. "
    "A transaction marker takes up an offset and never arrives, so such a reader stops committing there.",
    "Check whether the application has processed later records. If so, let it wait only for the offsets that it "
    "has received. Moving the group does not help, because it stops again at the next marker.",
)
STOP_AT_MARKER_CAUSES: tuple[Cause[None], ...] = (
    WAITS_FOR_EVERY_OFFSET,
    Cause(
        "not_the_marker",
        "The marker is not the reason, because a correct reader often stands at one too. The reader cannot get past "
        "the next record, does not poll, or its commits fail.",
    ),
)


BELOW_START_CAUSES: tuple[Cause[bool], ...] = (
    Cause("retention", "Retention removed the oldest segments (retention.ms or retention.bytes)."),
    Cause(
        "delete_records",
        "A client called DeleteRecords. Kafka Streams does that for its repartition topics.",
    ),
    Cause(
        "not_copied",
        "The older segments exist, but were left out of the copy.",
        condition=lambda is_deleted: decide(refuted=is_deleted),
    ),
)
"""The evidence is whether the offsets are certainly deleted (`CopiedLog.deleted_below`)."""


class Removal(NamedTuple):
    """What is known about a removed offset. `age_ms` is the time between its commit and its removal."""

    age_ms: int | None
    is_log_older: bool


REMOVAL_CAUSES: tuple[Cause[Removal], ...] = (
    Cause(
        "expired",
        "The offset expired, because the group did not use it for offsets.retention.minutes.",
        "Set offsets.retention.minutes higher than the longest pause of the group.",
        lambda removal: decide(
            refuted=removal.age_ms is not None and removal.age_ms < _SHORTEST_RETENTION_MS
        ),
    ),
    Cause("deleted", "Somebody deleted the offset or the group."),
    Cause(
        "topic_deleted",
        "The topic was deleted, which removes the offsets of all groups for it.",
        condition=lambda removal: decide(refuted=removal.is_log_older),
    ),
)
