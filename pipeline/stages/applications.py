"""Writes the ledger of the applications: what each transaction consumed, and what it wrote."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any

import pyarrow as pa

from pipeline.ingest.shares import send_to_shares
from pipeline.model.query import Span
from pipeline.replay.markers.partition import Key
from pipeline.silver import (
    ledger_commits,
    ledger_inputs,
    ledger_outputs,
    ledger_topics,
    ledger_transactions,
)
from pipeline.silver.ledger_logs import LedgerLog, describe_logs
from pipeline.silver.run import Run
from pipeline.silver.stateful import count_tasks, map_groups_with_state, read_logs
from pipeline.tables.spark_reader import map_scans
from schemas import applications, silver
from schemas.applications import (
    GROUP_TOPIC,
    TRANSACTION_INPUT,
    TRANSACTION_LEDGER,
    TRANSACTION_OUTPUT,
)

STAGE = "counting the inputs and outputs of applications"


def write_ledger(run: Run, begin_stage: Callable[[str], None]) -> None:
    """Needs `silver.committed_offset` and the tables of the producers. Without any commit, it starts no Spark job."""
    addresses = _list_addresses(run)
    if not addresses:
        for table in applications.TABLES:
            run.write_rows([], table)
        return
    begin_stage(STAGE)
    logs = describe_logs(run.to_facts())
    task_ids = {ledger_commits.find_task_id(logs, address[:-1]) for address in addresses}
    has_transactions = any(address[-1] for address in addresses)
    with ThreadPoolExecutor(1) as pool:
        outputs = pool.submit(_write_outputs, run, logs)
        _write_inputs(run, logs, task_ids)
        outputs.result()
        topics = pool.submit(_write_group_topics, run)
        _write_transactions(run, has_transactions=has_transactions)
        topics.result()


def _list_addresses(run: Run) -> set[tuple[Any, ...]]:
    """Returns the distinct `ADDRESS_COLUMNS` of the commits, each followed by `is_transactional`."""
    columns = [*ledger_commits.ADDRESS_COLUMNS, "is_transactional"]

    def find_distinct(pieces: Iterator[pa.Table]) -> set[tuple[Any, ...]]:
        distinct = (piece.group_by(columns, use_threads=False).aggregate([]) for piece in pieces)
        return {row for rows in distinct for row in zip(*rows.to_pydict().values())}

    shares = run.tables.scan(silver.COMMITTED_OFFSET, Span.RUN, columns).aggregate(find_distinct)
    return set().union(*shares)


def _write_inputs(run: Run, logs: Mapping[Key, LedgerLog], task_ids: set[int]) -> None:
    """Replays only the partitions that some group commits. Their batches are not shuffled; the commits are."""
    txns = run.tables.scan(silver.PARTITION_TXN)

    def read_txns(replica_id: int) -> pa.Table:
        return txns._replace(search=ledger_commits.search_txns(replica_id)).read()

    commits = map_scans(
        run.spark,
        partial(ledger_commits.combine_commits, logs, read_txns),
        run.tables.plan(ledger_commits.COMMITS),
        ddl=ledger_commits.COMBINED,
    )
    earlier = None
    if run.to_facts().is_continued:
        earlier = run.tables.plan(ledger_inputs.SOURCES[0], Span.NIGHTS, task_ids)
    replayed = map_groups_with_state(
        read_logs(run, ledger_inputs.SOURCES, task_ids),
        partial(ledger_inputs.InputReplay, logs, earlier=earlier),
        attached=commits,
    )
    run.write_all(replayed, TRANSACTION_INPUT)


def _write_outputs(run: Run, logs: Mapping[Key, LedgerLog]) -> None:
    """Each task converts some files of the two tables."""
    scans = map(run.tables.plan, (ledger_outputs.WRITTEN, ledger_outputs.UNSEEN))
    run.write_scans(ledger_outputs.OutputBuilder(logs).convert, *scans, table=TRANSACTION_OUTPUT)


def _write_transactions(run: Run, *, has_transactions: bool) -> None:
    if not has_transactions:
        run.write_rows([], TRANSACTION_LEDGER)
        return
    scans = list(map(run.tables.plan, (ledger_transactions.INPUTS, ledger_transactions.OUTPUTS)))
    row_count = sum(file.row_count for scan in scans for file in scan.files)
    bucket_count = row_count // ledger_transactions.ROWS_PER_BUCKET + 1
    pack = partial(ledger_transactions.pack_parts, bucket_count)
    parts = map_scans(run.spark, pack, *scans, ddl=ledger_transactions.BUCKETS)
    task_count = min(count_tasks(run, row_count), bucket_count)
    shares = send_to_shares(parts.selectExpr("*", f"bucket % {task_count:d} AS share"), task_count)
    run.write(
        shares.sortWithinPartitions("bucket"), TRANSACTION_LEDGER, ledger_transactions.sum_buckets
    )


def _write_group_topics(run: Run) -> None:
    topics = ledger_topics.derive_group_topic(
        transaction_input=ledger_topics.drop_carried_counts(
            run.read(TRANSACTION_INPUT, span=Span.LEDGER)
        ),
        transaction_output=run.read(TRANSACTION_OUTPUT, span=Span.LEDGER),
        replica=run.read(silver.REPLICA),
    )
    run.write(topics, GROUP_TOPIC)
