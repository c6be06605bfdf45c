"""What an incremental audit stores for the next one, and which tables have rows of several nights."""

from __future__ import annotations

from schemas import applications, bronze, silver
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC
from schemas.table import Column, Table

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
    ),
    ("topic", "partition"),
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

_BY_REPLICA = (None, "replica_id")
LOG_COLUMNS: dict[Table, tuple[str | None, str]] = {
    bronze.BATCH: _BY_REPLICA,
    bronze.TXN_STATE: _BY_REPLICA,
    bronze.OFFSET_COMMIT: _BY_REPLICA,
    bronze.GROUP_METADATA: _BY_REPLICA,
    bronze.SIDECAR: _BY_REPLICA,
    silver.COORDINATOR_STEP: (TXN_TOPIC, "coordinator_partition"),
    silver.TRANSACTION: (TXN_TOPIC, "coordinator_partition"),
    silver.PARTITION_TXN: _BY_REPLICA,
    silver.TRANSACTION_PARTITION: (None, "partition"),
    silver.COMMITTED_OFFSET: (OFFSETS_TOPIC, "offsets_partition"),
    applications.TRANSACTION_INPUT: (OFFSETS_TOPIC, "offsets_partition"),
    applications.TRANSACTION_OUTPUT: (None, "copy"),
    applications.TRANSACTION_LEDGER: (None, "copy"),
}
"""The tables whose history spreads over the nights, each with the topic and the column that name the log of a row.

With the column `copy`, all rows of a run count, so that no transaction of the ledger loses a part.
Every other table is complete in each run.
"""
REPEATING = (silver.COORDINATOR_STEP, silver.COMMITTED_OFFSET, applications.TRANSACTION_INPUT)
"""In these tables, a row with `is_carried` is a copy of a row that an earlier run holds."""
OF_NEWEST_RUN: dict[Table, dict[str, bool | None]] = {
    applications.TRANSACTION_INPUT: {"is_latest": False, "lag_count": None}
}
"""These columns are about the end of the log, so the rows of earlier runs get these values instead.

The rows with `is_carried` of the newest run stay in its history, because only they have these columns.
"""
