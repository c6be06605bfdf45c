"""Gives each commit its transaction, and addresses it to the replay of its input partition."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping

import pyarrow as pa
from pyspark.sql import DataFrame

from pipeline.replay.markers.partition import Key
from pipeline.silver.ledger.links import LINK_COLUMNS, link_transactions
from pipeline.silver.ledger.logs import LedgerLog
from pipeline.storage.arrow import parse_ddl
from pipeline.storage.arrow_arrays import build_batch, to_batch
from pipeline.tables.search import Search
from schemas import silver
from schemas.applications import InputReason, LedgerOutcome, Link
from schemas.codes import OFFSETS_TOPIC

_OF_TRANSACTION = (
    "transactional_id", "transaction_offset", "transaction_key", "marker_offset", "marker_ms", "marker_epoch",
)  # fmt: skip
_COPIED = (
    "copy", "topic", "partition", "offsets_partition", "record_offset", "group_id", "is_transactional", "append_ms",
    "committed_offset", "producer_id", "producer_epoch", "ownership", "owner_member_id", "owner_process_id",
    "group_protocol", "group_member_count",
)  # fmt: skip
_OF_TXN_ROW = ("copy", "partition", "first_offset", "is_counted_again", "is_carried")

TXNS = Search(
    silver.PARTITION_TXN,
    (*LINK_COLUMNS, *_OF_TXN_ROW),
    {"topic": [OFFSETS_TOPIC], "is_transactional": [True]},
)
OFFSETS_TXNS = (
    "copy int, partition int, producer_id bigint, first_offset bigint, transactional_id string, "
    "transaction_offset bigint, transaction_key bigint, marker_offset bigint, marker_ms bigint, marker_epoch int, "
    "link string, outcome string, is_counted_again boolean, is_carried boolean"
)
OFFSETS_LOGS = (
    "copy int, offsets_partition int, unbroken_offset bigint, certain_offset bigint, gap_reason string, "
    "is_continued boolean"
)
"""`is_continued` is null unless the audit is incremental. `list_offsets_logs` explains the offsets."""


TASKS = "copy int, topic string, partition int, offsets_partition int, replica_id bigint"


def link_offsets_txns(pieces: Iterable[pa.Table]) -> Iterator[pa.RecordBatch]:
    """Turns rows of `TXNS` into `OFFSETS_TXNS`, by the rule that also links the outputs."""
    for txns in map(to_batch, pieces):
        columns = link_transactions(txns) | {name: txns[name] for name in _OF_TXN_ROW}
        yield build_batch(parse_ddl(OFFSETS_TXNS), columns, len(txns))


def list_offsets_logs(logs: Mapping[Key, LedgerLog]) -> Iterator[tuple[object, ...]]:
    """Yields `OFFSETS_LOGS`, which say where no commit can be missing between a commit and the one that it replaced.

    That holds if the replaced commit lies at or after `unbroken_offset`. The cleaner keeps the last commit below its
    checkpoint, so it also holds for each commit from `certain_offset` on.
    """
    for (copy, topic, partition), log in logs.items():
        if topic == OFFSETS_TOPIC:
            is_missing = log.lacks_records or log.has_unread_records or log.start_offset > 0
            is_only_cleaned = not is_missing and log.unbroken_offset <= log.cleaner_offset
            yield (
                copy,
                partition,
                None if log.has_unread_records else log.unbroken_offset,
                log.cleaner_offset if is_only_cleaned else None,
                (
                    InputReason.COMMITS_MISSING if is_missing else InputReason.COMMITS_COMPACTED
                ).value,
                log.night and log.night.reason is None,
            )


def describe_commits(
    *,
    committed_offset: DataFrame,
    offsets_txn: DataFrame,
    offsets_logs: DataFrame,
    tasks: DataFrame,
) -> DataFrame:
    """Returns what is known of each commit without its input partition. A tombstone has no `committed_offset`."""
    # This leaves out a commit that a later one of its own transaction replaced.
    commits = committed_offset.where("outcome <> 'superseded' OR marker_offset IS NOT NULL")
    decided = (
        _add_transactions(commits, offsets_txn)
        .join(offsets_logs.hint("broadcast"), ["copy", "offsets_partition"])
        .join(tasks.hint("broadcast"), ["copy", "topic", "partition", "offsets_partition"])
        .selectExpr(
            "*",
            f"""CASE WHEN outcome IN ('materialised', 'no_group') THEN '{LedgerOutcome.COMMITTED}'
                WHEN txn.outcome = '{LedgerOutcome.COMMITTED}' THEN '{LedgerOutcome.SUPERSEDED}'
                ELSE coalesce(txn.outcome, '{LedgerOutcome.UNDECIDED}') END AS ended_as""",
            """(coalesce(previous_record_offset, 0) >= unbroken_offset OR record_offset >= certain_offset) IS TRUE
                AS is_previous_certain""",
        )
    )
    has_previous = f"""is_previous_certain AND previous_committed_offset >= 0
        AND ended_as IN ('{LedgerOutcome.COMMITTED}', '{LedgerOutcome.UNDECIDED}')"""
    return decided.selectExpr(
        "replica_id",
        *_COPIED,
        *(f"txn.{name}" for name in _OF_TRANSACTION),
        f"coalesce(txn.link, if(is_transactional, '{Link.UNKNOWN}', NULL)) AS link",
        "ended_as AS outcome",
        # The other outcomes are also the names of reasons.
        f"""CASE WHEN ended_as <> '{LedgerOutcome.COMMITTED}' THEN ended_as
            WHEN NOT is_previous_certain THEN gap_reason END AS count_reason""",
        f"if({has_previous}, previous_committed_offset, NULL) AS first_offset",
        f"if({has_previous}, previous_record_offset, NULL) AS previous_record_offset",
        # A transactional commit belongs to the night of its transaction. If this run lacks that, an earlier run had it.
        """if(is_continued IS NULL, NULL, if(txn IS NULL, is_provisional, txn.is_counted_again) IS TRUE)
            AS is_provisional""",
        """if(is_continued IS NULL, NULL,
            (is_carried OR txn.is_carried OR (is_continued AND is_transactional AND txn IS NULL)) IS TRUE
        ) AS is_carried""",
    )


def _add_transactions(commits: DataFrame, txns: DataFrame) -> DataFrame:
    """Adds the struct `txn`: the last transaction that the producer began before the commit, unless it had ended."""
    starts = txns.selectExpr(
        "copy",
        "partition AS offsets_partition",
        "producer_id",
        "first_offset AS record_offset",
        "struct(*) AS begun",
    )
    transactional = (
        commits.where("is_transactional")
        .unionByName(starts, allowMissingColumns=True)
        .selectExpr(
            "*",
            """last(begun, true) OVER (
                PARTITION BY producer_id, copy, offsets_partition ORDER BY record_offset, begun IS NULL
                ROWS UNBOUNDED PRECEDING
            ) AS latest""",
        )
        .where("begun IS NULL")
        .selectExpr(
            *commits.columns, "if(latest.marker_offset < record_offset, NULL, latest) AS txn"
        )
    )
    return transactional.unionByName(
        commits.where("NOT is_transactional"), allowMissingColumns=True
    )
