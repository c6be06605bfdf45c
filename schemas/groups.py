"""The history of consumer groups. Each run has the whole history, also in an incremental audit."""

from enum import StrEnum

from schemas.table import KEY_OF_INPUT, Column, OneRun, Table

KEPT_PERIODS = 10
KEPT_INCIDENTS = 10
KEPT_RESETS = 100
KEPT_REMOVAL_DAYS = 100
"""Long enough for a job that runs once in a quarter."""


class IncidentKind(StrEnum):
    """The values of `silver.group_incident.kind`."""

    RESET = "reset"
    MOVED = "moved"
    PASSED_START = "passed_start"
    JUMP = "jump"
    NO_COMMIT = "no_commit"
    STANDSTILL = "standstill"
    LOST_OWNERS = "lost_owners"
    HALT = "halt"
    REMOVED = "removed"
    ADDED = "added"


_GROUP = (
    Column("copy", "int", "The number of the copy of the cluster."),
    Column("offsets_partition", "int", "Partition of `__consumer_offsets`."),
    Column("group_id", "string", "Consumer group."),
)

GROUP_PERIOD = Table(
    "silver",
    "group_period",
    f"The last {KEPT_PERIODS} periods in which each group had members. Where compaction has removed group records, "
    "periods are missing, and the counts are too low.",
    (
        *_GROUP,
        Column("number", "long", "Counts the known periods of the group from 1."),
        Column("start_ms", "long", "The time of the first record that shows a member."),
        Column("end_ms", "long", "When the last member left. Null if it has not.", True),
        Column("join_count", "long", "How often a member joined."),
        Column("advance_count", "long", "How often the committed offset of a partition changed."),
        Column("is_whole", "boolean", "Whether all records of the period were read."),
    ),
    ("copy", "offsets_partition", "group_id", "number"),
    since=(1, 3),
    history=OneRun.INDEPENDENT,
    why_key_unchecked=KEY_OF_INPUT,
)

GROUP_INCIDENT = Table(
    "silver",
    "group_incident",
    "The places where a group did not simply read on. A row is not a fault: the detector `consumer_history` compares "
    f"it with the records. For each group and partition, the last {KEPT_INCIDENTS} of each kind are kept, and "
    f"the last {KEPT_RESETS} resets. A removed offset is kept for {KEPT_REMOVAL_DAYS} days.",
    (
        *_GROUP,
        Column("topic", "string", "The topic that the group reads."),
        Column("partition", "int", "Its partition."),
        Column(
            "kind",
            "string",
            "reset: a negative offset was committed. moved: the offset grew while the members were away. "
            "passed_start: a new owner went on from an offset that is now below the log start. jump: a new owner's "
            "first commit moved much faster than the group had moved before. no_commit: the "
            "partition was assigned and had no offset. standstill: it kept its owner and its offset while the group "
            "went on. lost_owners: several new members got it, and left without moving its offset. halt: it has an "
            "owner, and no offset of the group moves any more. removed: the offset expired or was deleted, and the "
            "group committed again. added: a group that was reading the topic got this further partition.",
            accepted=tuple(kind.value for kind in IncidentKind),
        ),
        Column("record_offset", "long", "The record in `__consumer_offsets` that shows it."),
        Column(
            "since_ms",
            "long",
            "When the group reached `offset`, or first got the partition. For a reset, when it was committed. "
            "For a halt, when the group last moved any offset.",
        ),
        Column("offset", "long", "The committed offset before the incident.", True),
        Column("next_offset", "long", "The next committed offset, if there is one.", True),
        Column("next_ms", "long", "When that was committed.", True),
        Column("reset_offset", "long", "The negative offset of a reset.", True),
        Column(
            "is_by_member",
            "boolean",
            "For a reset, whether the group had members. After a removal, whether a member or a transaction made the "
            "next commit.",
            True,
        ),
        Column("is_transactional", "boolean", "Whether `offset` was committed in a transaction."),
        Column("group_protocol", "string", "As in `committed_offset`.", True),
        Column(
            "usual_pause_ms", "long", "The mean time that an owner took to move the offset.", True
        ),
        Column(
            "turns",
            "array<struct<member_id:string,start_ms:long,end_ms:long,advance_ms:long>>",
            "The last members that owned the partition meanwhile. `advance_ms` is when each last moved any offset.",
        ),
        Column(
            "advances",
            "array<struct<topic:string,partition:int,offset:long,time_ms:long>>",
            "The last offsets of other partitions from which the owner went on, or else the rest of the group. For a "
            "jump, those from which the group went on before the owner came.",
        ),
        Column(
            "pauses",
            "array<struct<offset:long,start_ms:long,end_ms:long>>",
            "For a halt, the longest recent times for which an owner stayed at an offset before it went on.",
            True,
        ),
        Column(
            "removed_ms",
            "long",
            "When a removed offset expired or was deleted. If compaction hides that, it is `since_ms`.",
            True,
        ),
    ),
    ("copy", "offsets_partition", "group_id", "topic", "partition", "kind", "record_offset"),
    since=(1, 3),
    history=OneRun.INDEPENDENT,
    why_key_unchecked=KEY_OF_INPUT,
)

TABLES = (GROUP_PERIOD, GROUP_INCIDENT)
