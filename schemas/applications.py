"""Silver: the ledger of the applications. It says what each transaction consumed and what it wrote.

A record is readable if a `read_committed` consumer receives it. Markers and aborted records are not readable.
All these tables are empty if the input holds no offset commit.
"""

from __future__ import annotations

from enum import StrEnum

from schemas.table import IS_CARRIED, IS_PROVISIONAL, Column, Table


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
    InputReason.FIRST_COMMIT: "it is the group's first commit, so the offset at which it began is not known",
    InputReason.BELOW_LOG_START: "retention or DeleteRecords removed a part of the range",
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


_COPY = Column("copy", "int", "Copy of the cluster.")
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
        "With `copy` and `producer_id`, it joins the rows of one transaction. It is `transaction_offset`, or "
        "-1 - `producer_epoch` if `link` is epoch. It is null if `link` is unknown.",
        True,
    ),
    Column(
        "link",
        "string",
        "What ties the row to its transaction. `coordinator`: `__transaction_state`. `epoch`: the marker raised the "
        "epoch, as under transaction version 2, so the epoch names the transaction. `unknown`: nothing does.",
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
    "One commit of an input partition, with the range of offsets that it moved the group over. "
    "The columns of the transaction are null for a plain commit.",
    (
        _COPY,
        Column("offsets_partition", "int", "Partition of `__consumer_offsets`."),
        Column(
            "record_offset",
            "long",
            "Offset of the commit's record there. The commits of one input partition take effect in this order.",
        ),
        _GROUP,
        Column("topic", "string", "Input topic."),
        Column("partition", "int", "Input partition."),
        Column("is_transactional", "boolean", "Committed inside a transaction."),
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
            "The previous commit that took effect, where the range begins. Null if there is none, if it is not "
            "known for certain, or unless this commit took effect or is undecided.",
            True,
        ),
        Column("committed_offset", "long", "Committed offset: the exclusive end of the range."),
        Column("record_count", "long", "Readable records in the range; exact, or null.", True),
        Column(
            "count_reason",
            "string",
            f"Why `record_count` is null. {_list_reasons(INPUT_REASONS)}",
            True,
        ),
        Column(
            "retained_count",
            "long",
            "Readable records of the range from the log start on. For a first commit, the range begins at the log "
            "start. Null if they cannot be counted.",
            True,
        ),
        Column(
            "deleted_offset_count",
            "long",
            "Offsets of the range that lie below the log start. They may have been read before they were deleted.",
            True,
        ),
        Column(
            "rewound_count",
            "long",
            "For a rewind: the readable records that will be read again, if they can be counted.",
            True,
        ),
        Column(
            "ending_batch_size",
            "int",
            "If the committed offset names the last record of a readable batch, the records in that batch; else 0. "
            "Null if that part of the log was not read.",
            True,
        ),
        Column(
            "log_start_offset",
            "long",
            "The input partition is known to have no record below this offset; null if it was not copied.",
            True,
        ),
        Column("is_latest", "boolean", "The commit is in force at the end of the log."),
        Column(
            "lag_count",
            "long",
            "For the latest commit: the readable records from it to the end of the log, if they can be counted.",
            True,
        ),
        Column("previous_append_ms", "long", "`append_ms` of the commit `first_offset`.", True),
        Column(
            "is_new_owner",
            "boolean",
            "`owner_member_id` differs from that of the commit `first_offset`; null if one of them has none.",
            True,
        ),
        Column("ownership", "string", "As in `silver.committed_offset`.", True),
        Column("owner_member_id", "string", "As in `silver.committed_offset`.", True),
        Column("owner_process_id", "string", "As in `silver.committed_offset`.", True),
        Column("group_protocol", "string", "As in `silver.committed_offset`.", True),
        Column("group_member_count", "int", "As in `silver.committed_offset`.", True),
        IS_PROVISIONAL,
        IS_CARRIED,
    ),
    ("copy", "offsets_partition", "record_offset"),
)

TRANSACTION_OUTPUT = Table(
    "silver",
    "transaction_output",
    "What one transaction wrote to one partition, whether or not it committed offsets. A partition in which it may "
    "have written records that were not read has a row too. `__consumer_offsets` has only such rows, without a count.",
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
        Column("record_count", "long", "Its records that were read; null if none were.", True),
        Column("marker_offset", "long", "Offset of the marker that ended it here.", True),
        _MARKER_MS,
        _MARKER_EPOCH,
        Column("is_exact", "boolean", "`record_count` is all that it wrote to this partition."),
        Column(
            "count_reason",
            "string",
            "Why the count is not exact: one of the values of `output_reason` in `silver.transaction_ledger`.",
            True,
        ),
        IS_PROVISIONAL,
    ),
    ("copy", "topic", "partition", "producer_id", "transaction_key", "marker_offset"),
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
        Column("group_id", "string", "Group whose offsets it holds; null if none were read.", True),
        Column("group_count", "int", "Groups whose offsets it holds."),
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
        Column("range_count", "long", "Input partitions that it committed."),
        Column("first_commit_count", "long", "Those that the group had not committed before."),
        Column("new_owner_count", "long", "Those with `is_new_owner`."),
        Column("input_records", "long", "Readable records that it consumed; exact, or null.", True),
        Column(
            "input_reason",
            "string",
            "Why `input_records` is null: a `count_reason` of `silver.transaction_input`.",
            True,
        ),
        Column(
            "retained_input_records",
            "long",
            "Sum of `retained_count`; null if one is not known.",
            True,
        ),
        Column("deleted_offset_count", "long", "Sum of `deleted_offset_count`."),
        Column("output_records", "long", "Records that it wrote; exact, or null.", True),
        Column(
            "output_reason",
            "string",
            f"Why `output_records` is null. {_list_reasons(OUTPUT_REASONS)}",
            True,
        ),
        Column("found_output_records", "long", "Records of its output that were read."),
        Column("is_exact", "boolean", "Both `input_records` and `output_records` are known."),
        IS_PROVISIONAL,
    ),
    ("copy", "producer_id", "transaction_key", "group_id", "record_offset"),
)

GROUP_TOPIC = Table(
    "silver",
    "group_topic",
    "One input or output topic of a group. Only what was committed counts. The output of a group is everything "
    "that the producers wrote which commit its offsets.",
    (
        _COPY,
        _GROUP,
        Column("role", "string", "input or output."),
        Column("topic", "string", "Topic."),
        Column("partition_count", "long", "Partitions that were committed, or written to."),
        Column(
            "record_count",
            "long",
            "Records written, or readable records consumed after the first commit of each partition. Unless "
            "`is_exact`, this is only what could be counted; null if nothing could.",
            True,
        ),
        Column(
            "initial_count",
            "long",
            "Input only: readable records below the first commits. The group consumed them if it began at the log "
            "start. Null if they cannot be counted.",
            True,
        ),
        Column(
            "transaction_count",
            "long",
            "Transactions, counted once for each partition that they committed or wrote to.",
        ),
        Column("plain_commit_count", "long", "Commits outside a transaction; 0 for an output."),
        Column("first_ms", "long", "Time of the first commit, or of the first marker.", True),
        Column("last_ms", "long", "Time of the last commit, or of the last marker.", True),
        Column("is_exact", "boolean", "`record_count` is exact."),
        Column(
            "count_reason",
            "string",
            "Why it is not: a `count_reason` of `silver.transaction_input` or `silver.transaction_output`, or "
            "`shared_producer` if a producer also commits offsets of another group.",
            True,
        ),
        Column(
            "lag_count",
            "long",
            "Input only: readable records after the latest commits; null if they cannot be counted in some partition.",
            True,
        ),
    ),
    ("copy", "group_id", "role", "topic"),
)

SHARED_PRODUCER = "shared_producer"
TABLES = (TRANSACTION_INPUT, TRANSACTION_OUTPUT, TRANSACTION_LEDGER, GROUP_TOPIC)
