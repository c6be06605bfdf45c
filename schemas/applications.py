"""Silver: the ledger of the applications. It says what each transaction consumed and what it wrote.

A record is readable if a `read_committed` consumer receives it. Markers and aborted records are not readable.
All these tables are empty if the input holds no offset commit.
"""

from enum import StrEnum

from schemas.codes import OFFSETS_TOPIC
from schemas.summaries import define_summary
from schemas.table import (
    COSTLY_KEY,
    IS_CARRIED,
    IS_PROVISIONAL,
    ByLog,
    Column,
    OneRun,
    Position,
    RestsOn,
    Table,
)


class LedgerOutcome(StrEnum):
    """What became of a transaction, or of a commit.

    Only a commit can be `superseded`: its transaction committed, but a later commit or a deletion took its place first.
    """

    UNDECIDED = "undecided"
    ABORTED = "aborted"
    COMMITTED = "committed"
    SUPERSEDED = "superseded"


class Link(StrEnum):
    """What shows that rows in different partitions belong to one transaction."""

    COORDINATOR = "coordinator"
    EPOCH = "epoch"
    UNKNOWN = "unknown"


class InputReason(StrEnum):
    """Why the number of consumed records is not known. If several reasons hold, the first one is given."""

    UNDECIDED = "undecided"
    ABORTED = "aborted"
    SUPERSEDED = "superseded"
    COMMITS_MISSING = "commits_missing"
    COMMITS_COMPACTED = "commits_compacted"
    NOT_COPIED = "not_copied"
    TOPIC_RECREATED = "topic_recreated"
    OFFSET_DELETED = "offset_deleted"
    NO_OFFSET = "no_offset"
    REWIND = "rewind"
    BEYOND_END = "beyond_end"
    FIRST_COMMIT = "first_commit"
    BELOW_LOG_START = "below_log_start"
    EXPIRED = "expired"
    NOT_READ = "not_read"
    COMPACTED = "compacted"
    INPUT_UNDECIDED = "input_undecided"


class OutputReason(StrEnum):
    """Why the number of written records is not exact. If several reasons hold, the first one is given."""

    UNDECIDED = "undecided"
    NOT_LINKED = "not_linked"
    NOT_COPIED = "not_copied"
    MARKER_NOT_FOUND = "marker_not_found"
    HISTORY_CUT = "history_cut"
    MARKER_DISPUTED = "marker_disputed"
    PARTITIONS_UNKNOWN = "partitions_unknown"


INPUT_REASONS = {
    InputReason.UNDECIDED: "no readable marker has ended the transaction",
    InputReason.ABORTED: "the transaction was aborted",
    InputReason.SUPERSEDED: "a later commit or a deletion replaced the commit before it took effect",
    InputReason.COMMITS_MISSING: "a part of `__consumer_offsets` was not read",
    InputReason.COMMITS_COMPACTED: "compaction may have removed commits from `__consumer_offsets`",
    InputReason.NOT_COPIED: "the input partition is not in the copy",
    InputReason.TOPIC_RECREATED: "the commit was made for another topic of the same name",
    InputReason.OFFSET_DELETED: "the offset was deleted later, perhaps together with an earlier topic of this name",
    InputReason.NO_OFFSET: "the committed offset is negative",
    InputReason.REWIND: "the commit is lower than the one before it",
    InputReason.BEYOND_END: "the commit lies beyond the end of the copied log",
    InputReason.FIRST_COMMIT: "the group had no valid offset before it, so it is not known where it began",
    InputReason.BELOW_LOG_START: "retention or DeleteRecords removed a part of the range",
    InputReason.EXPIRED: "the runs that stored a part of the range have expired (`keep_runs`)",
    InputReason.NOT_READ: "a part of the range is damaged, or was not copied",
    InputReason.COMPACTED: "compaction may have removed records of the range",
    InputReason.INPUT_UNDECIDED: "the range holds records of a transaction whose outcome is not known",
}
OUTPUT_REASONS = {
    OutputReason.UNDECIDED: "no readable marker has ended the transaction",
    OutputReason.NOT_LINKED: "nothing shows which output belongs to the transaction",
    OutputReason.NOT_COPIED: "a partition of the transaction is not in the copy",
    OutputReason.MARKER_NOT_FOUND: "the transaction's marker was not found in one of its partitions",
    OutputReason.HISTORY_CUT: "retention, compaction or damage may have removed some of its records",
    OutputReason.MARKER_DISPUTED: "a marker does not fit what the coordinator recorded",
    OutputReason.PARTITIONS_UNKNOWN: "the coordinator's list of its partitions was not read, so there may be more",
}
"""The reasons in words, for the manual and for answers."""


def _list_reasons(reasons: dict[InputReason, str] | dict[OutputReason, str]) -> str:
    return " ".join(f"`{reason}`: {text}." for reason, text in reasons.items())


_COPY = Column("copy", "int", "The number of the copy of the cluster.")
_GROUP = Column("group_id", "string", "Consumer group.")
_TRANSACTION = (
    Column("producer_id", "long", "Producer id.", True),
    Column("producer_epoch", "int", "Epoch with which the producer wrote.", True),
    Column("transactional_id", "string", "Transactional id, where known.", True),
    Column(
        "transaction_offset",
        "long",
        "`first_step_offset` in `silver.transaction`; null unless `link` is coordinator.",
        True,
    ),
    Column(
        "transaction_key",
        "long",
        "Together with `copy` and `producer_id`, it identifies the transaction in joins. It equals "
        "`transaction_offset`. If `link` is epoch, it is -1 minus `producer_epoch`. If `link` is unknown, it is "
        "null.",
        True,
    ),
    Column(
        "link",
        "string",
        "How the audit knows which transaction the row belongs to. `coordinator`: from `__transaction_state`. "
        "`epoch`: the marker bumped the epoch, as under transaction version 2, so the epoch identifies the "
        "transaction. `unknown`: it does not know.",
        True,
    ),
)
_MARKER_MS = Column("marker_ms", "long", "Time of that marker.", True)
_MARKER_EPOCH = Column(
    "marker_epoch",
    "int",
    "Producer epoch in the marker. The producer's next transaction has this epoch, unless it was started again.",
    True,
)

TRANSACTION_INPUT = Table(
    "silver",
    "transaction_input",
    "One row for each offset commit of an input partition, with the range of offsets by which it moved the "
    "group forward. A record is *readable* if a `read_committed` consumer receives it. For a commit outside "
    "a transaction, the columns about the transaction are null.",
    (
        _COPY,
        Column("offsets_partition", "int", "Partition of `__consumer_offsets`."),
        Column(
            "record_offset",
            "long",
            "The offset of the commit's record in `__consumer_offsets`. The commits of one input partition take "
            "effect in this order.",
        ),
        _GROUP,
        Column("topic", "string", "Input topic."),
        Column("partition", "int", "Input partition."),
        Column(
            "is_transactional", "boolean", "Whether the offset was committed inside a transaction."
        ),
        *_TRANSACTION,
        Column(
            "outcome",
            "string",
            "committed (the commit took effect), aborted, undecided, or superseded (the transaction committed, but "
            "a later commit or a deletion had taken the place of this one).",
        ),
        Column("append_ms", "long", "Time of the commit's record.", True),
        Column("marker_offset", "long", "Offset of its marker in `__consumer_offsets`.", True),
        _MARKER_MS,
        _MARKER_EPOCH,
        Column(
            "first_offset",
            "long",
            "The start of the range, which is the previous committed offset that took effect. Null if there is none, "
            "or if it is not known for certain. Also null unless this commit took effect or is undecided.",
            True,
        ),
        Column("committed_offset", "long", "The committed offset. The range ends just before it."),
        Column(
            "record_count",
            "long",
            "The exact number of readable records in the range. Null if it is not known.",
            True,
        ),
        Column(
            "count_reason",
            "string",
            f"Why `record_count` is null. {_list_reasons(INPUT_REASONS)}",
            True,
        ),
        Column(
            "retained_count",
            "long",
            "The number of readable records in the part of the range that the log still has. For a first commit, the "
            "range begins at the log start offset. Null if they cannot be counted.",
            True,
        ),
        Column(
            "deleted_offset_count",
            "long",
            "The number of offsets of the range that are below the log start offset. The group may have read them "
            "before they were deleted.",
            True,
        ),
        Column(
            "rewound_count",
            "long",
            "If the commit moved the group back: the number of readable records that it will read again. Null if "
            "they cannot be counted.",
            True,
        ),
        Column(
            "ending_batch_size",
            "int",
            "If the committed offset is that of the last record of a readable batch, the number of records in that "
            "batch. Otherwise 0. Null if that part of the log was not read.",
            True,
        ),
        Column(
            "log_start_offset",
            "long",
            "The input partition is known to have no record below this offset; null if it was not copied.",
            True,
        ),
        Column(
            "is_latest",
            "boolean",
            "Whether this is still the group's committed offset at the end of the log.",
        ),
        Column(
            "lag_count",
            "long",
            "For the latest commit: the number of readable records from the committed offset to the end of the log. "
            "Null if they cannot be counted.",
            True,
        ),
        Column(
            "previous_append_ms",
            "long",
            "The `append_ms` of the previous commit, which committed `first_offset`.",
            True,
        ),
        Column(
            "is_new_owner",
            "boolean",
            "Whether `owner_member_id` differs from that of the previous commit. Null if one of the two commits has "
            "none.",
            True,
        ),
        Column("ownership", "string", "As in `silver.committed_offset`.", True),
        Column("owner_member_id", "string", "As in `silver.committed_offset`.", True),
        Column("owner_process_id", "string", "As in `silver.committed_offset`.", True),
        Column("group_protocol", "string", "As in `silver.committed_offset`.", True),
        Column("group_member_count", "int", "As in `silver.committed_offset`.", True),
        IS_PROVISIONAL,
        IS_CARRIED,
        Column(
            "aborted_count",
            "long",
            "The number of records of aborted transactions in the part of the range that `retained_count` covers. "
            "Null if they cannot be counted.",
            True,
        ),
    ),
    ("copy", "offsets_partition", "record_offset"),
    since=(1, 2),
    history=ByLog(
        ("offsets_partition",),
        OFFSETS_TOPIC,
        has_repeats=True,
        reset_in_earlier_runs=(("is_latest", False), ("lag_count", None)),
        position=Position("marker_offset", RestsOn.ALL_LOGS, plain_offset="record_offset"),
    ),
    why_key_unchecked=COSTLY_KEY,
)

INPUT_SUMMARY = define_summary("input_summary", TRANSACTION_INPUT)

TRANSACTION_OUTPUT = Table(
    "silver",
    "transaction_output",
    "One row for what one transaction wrote to one partition, whether or not it committed offsets. A "
    "partition also gets a row if the transaction may have written records there that were not read. "
    "`__consumer_offsets` has only rows of this second kind, and they have no count.",
    (
        _COPY,
        Column("topic", "string", "Output topic."),
        Column("partition", "int", "Output partition."),
        *_TRANSACTION,
        Column("outcome", "string", "committed, aborted or undecided."),
        Column("first_offset", "long", "Offset of its first record that was read.", True),
        Column(
            "last_offset",
            "long",
            "Offset of its last record. Records of other producers may lie between the two.",
            True,
        ),
        Column(
            "record_count",
            "long",
            "The number of its records that were read. Null if none were read.",
            True,
        ),
        Column(
            "marker_offset",
            "long",
            "The offset of the marker that ended the transaction in this partition.",
            True,
        ),
        _MARKER_MS,
        _MARKER_EPOCH,
        Column(
            "is_exact",
            "boolean",
            "Whether `record_count` covers everything that the transaction wrote to this partition.",
        ),
        Column(
            "count_reason",
            "string",
            "Why the count is not exact: one of the values of `output_reason` in `silver.transaction_ledger`.",
            True,
        ),
        IS_PROVISIONAL,
        Column(
            "prepare_ms",
            "long",
            "If no marker was found: when the coordinator decided the transaction.",
            True,
        ),
    ),
    ("copy", "topic", "partition", "producer_id", "transaction_key", "marker_offset"),
    since=(1, 2),
    history=ByLog((), position=Position("marker_offset", RestsOn.ALL_LOGS, time="prepare_ms")),
    why_key_unchecked=COSTLY_KEY,
)

TRANSACTION_LEDGER = Table(
    "silver",
    "transaction_ledger",
    "One transaction with the records that it consumed and wrote. A transaction that commits offsets of several "
    "groups has a row for each, with the same output. Output whose `link` is unknown is left out. "
    "The table is empty if no transaction of the run commits offsets.",
    (
        _COPY,
        *_TRANSACTION,
        Column(
            "group_id",
            "string",
            "The group whose offsets the transaction commits. Null if no such commit was read.",
            True,
        ),
        Column("group_count", "int", "The number of groups whose offsets the transaction commits."),
        Column("outcome", "string", "committed, aborted or undecided."),
        Column(
            "record_offset",
            "long",
            "Offset of its first commit in `__consumer_offsets`. It orders the transactions of a group.",
            True,
        ),
        Column("append_ms", "long", "Time of that commit.", True),
        Column("marker_ms", "long", "Time of its last marker.", True),
        _MARKER_EPOCH,
        Column(
            "range_count",
            "long",
            "The number of input partitions for which it committed an offset.",
        ),
        Column(
            "first_commit_count",
            "long",
            "How many of these partitions had no earlier commit of the group.",
        ),
        Column(
            "new_owner_count",
            "long",
            "How many of these commits have `is_new_owner` in `silver.transaction_input`.",
        ),
        Column(
            "input_records",
            "long",
            "The exact number of readable records that it consumed. Null if it is not known.",
            True,
        ),
        Column(
            "input_reason",
            "string",
            "Why `input_records` is null: a `count_reason` of `silver.transaction_input`.",
            True,
        ),
        Column(
            "retained_input_records",
            "long",
            "The sum of `retained_count` over its commits. Null if one of them is not known.",
            True,
        ),
        Column(
            "deleted_offset_count", "long", "The sum of `deleted_offset_count` over its commits."
        ),
        Column(
            "output_records",
            "long",
            "The exact number of records that it wrote. Null if it is not known.",
            True,
        ),
        Column(
            "output_reason",
            "string",
            f"Why `output_records` is null. {_list_reasons(OUTPUT_REASONS)}",
            True,
        ),
        Column(
            "found_output_records",
            "long",
            "The number of its output records that the audit has read.",
        ),
        Column(
            "is_exact", "boolean", "Whether both `input_records` and `output_records` are known."
        ),
        IS_PROVISIONAL,
    ),
    ("copy", "producer_id", "transaction_key", "group_id", "record_offset"),
    since=(1, 2),
    history=ByLog(()),
    why_key_unchecked=COSTLY_KEY,
)

GROUP_TOPIC = Table(
    "silver",
    "group_topic",
    "One row for each input or output topic of a group. Only committed records and offsets count. The output "
    "of a group is everything that was written by the producers that commit its offsets.",
    (
        _COPY,
        _GROUP,
        Column("role", "string", "input or output."),
        Column("topic", "string", "Topic."),
        Column(
            "partition_count",
            "long",
            "The number of partitions for which the group committed offsets, or to which it wrote.",
        ),
        Column(
            "record_count",
            "long",
            "For an output, the number of records written. For an input, the number of readable records consumed "
            "after the first commit of each partition. If `is_exact` is false, this is only the part that could be "
            "counted. Null if nothing could be counted.",
            True,
        ),
        Column(
            "initial_count",
            "long",
            "Only for an input: the number of readable records below the first commits. The group consumed them if "
            "it began at the start of the log. Null if they cannot be counted.",
            True,
        ),
        Column(
            "transaction_count",
            "long",
            "The number of transactions. Each counts once for every partition for which it committed an offset, or "
            "to which it wrote.",
        ),
        Column(
            "plain_commit_count",
            "long",
            "The number of commits outside a transaction. It is 0 for an output.",
        ),
        Column("first_ms", "long", "Time of the first commit, or of the first marker.", True),
        Column("last_ms", "long", "Time of the last commit, or of the last marker.", True),
        Column("is_exact", "boolean", "Whether `record_count` is exact."),
        Column(
            "count_reason",
            "string",
            "Why `record_count` is not exact. This is a `count_reason` of `silver.transaction_input` or "
            "`silver.transaction_output`. It is `shared_producer` if a producer also commits offsets of another "
            "group.",
            True,
        ),
        Column(
            "lag_count",
            "long",
            "Only for an input: the number of readable records after the latest commits. Null if they cannot be "
            "counted in some partition.",
            True,
        ),
    ),
    ("copy", "group_id", "role", "topic"),
    since=(1, 2),
    history=OneRun.INDEPENDENT,
)

SHARED_PRODUCER = "shared_producer"
TABLES = (TRANSACTION_INPUT, TRANSACTION_OUTPUT, TRANSACTION_LEDGER, GROUP_TOPIC)
