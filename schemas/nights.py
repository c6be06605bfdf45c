"""What an incremental audit stores for the next one."""

from schemas.table import Column, OneRun, Table

PROGRESS = Table(
    "silver",
    "progress",
    "How far an incremental audit has checked one partition, and where it began. Other audits write no rows.",
    (
        Column("topic", "string", "Topic."),
        Column("partition", "int", "Partition."),
        Column("topic_id", "string", "Topic id.", True),
        Column("replica_id", "long", "The replica that was replayed."),
        Column(
            "previous_run_id",
            "string",
            "The run from whose state this one continued. Null if the partition was read in full.",
            True,
        ),
        Column("full_read_reason", "string", "Why the partition was read in full.", True),
        Column("start_offset", "long", "Offset at which this run began; 0 after a full read."),
        Column("end_offset", "long", "Offset at which the next run begins."),
        Column("leader_epoch", "int", "Leader epoch of the last batch.", True),
        Column(
            "unbroken_offset",
            "long",
            "From this offset on, this run and the earlier runs together have read every batch.",
        ),
        Column(
            "flushed_offset",
            "long",
            "Below this offset, `.txnindex` has been compared with the markers.",
        ),
        Column(
            "coordinator",
            "string",
            "For `__transaction_state`, as JSON: since when its history is known, and when its coordinators wrote.",
            True,
        ),
        Column(
            "end_ms",
            "long",
            "The newest time that a broker wrote in the log, or else in any log.",
            True,
        ),
        Column(
            "earlier_run_id",
            "string",
            "After a full read: the last night that had read the same log.",
            True,
        ),
        Column(
            "earlier_offset",
            "long",
            "Below this offset, the rows of that night and its history remain valid.",
            True,
        ),
    ),
    ("topic", "partition"),
    since=(1, 2),
    history=OneRun.ONLY_NIGHTS,
)


def _declare_state(name: str, content: str) -> Table:
    return Table(
        "silver",
        name,
        f"The state from which the next incremental audit continues: {content}. Its encoding may change.",
        (
            Column("replica_id", "long", "The replica that was replayed."),
            Column("name", "string", "What the rows in `packed` are.", True),
            Column("state", "string", "One item of the state, as JSON.", True),
            Column("packed", "binary", "Several items, as an Arrow stream.", True),
            Column("producer_ids", "array<long>", "The producer ids in `packed`.", True),
        ),
        (),
        since=(1, 2),
        history=OneRun.ONLY_NIGHTS,
        why_unchecked="It has no key, and the next night verifies its checksums.",
        is_documented=False,
    )


COORDINATOR_STATE = _declare_state(
    "coordinator_state", "each transactional id, and the newest transactions"
)
PRODUCER_STATE = _declare_state(
    "producer_state",
    "the epoch and sequence of each producer, open transactions, and markers that are new or unusual",
)
GROUP_STATE = _declare_state(
    "group_state", "committed and pending offsets, and the assignments of each group"
)
STATE_TABLES = (COORDINATOR_STATE, PRODUCER_STATE, GROUP_STATE)
