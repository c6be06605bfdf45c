"""Writes the ledger of the applications: what each transaction consumed, and what it wrote."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any

import pyarrow as pa

from pipeline.ingest.shares import send_to_shares
from pipeline.replay.markers.partition import Key
from pipeline.silver import (
    ledger_commits,
    ledger_inputs,
    ledger_outputs,
    ledger_topics,
    ledger_transactions,
)
from pipeline.silver.ledger_logs import LedgerLog, describe_logs
from pipeline.silver.nightly.batches import EarlierBatches
from pipeline.silver.run import Run
from pipeline.silver.stateful import count_tasks, map_groups_with_state, read_logs
from pipeline.storage import stored, tables
from pipeline.storage.commits import DataFile
from pipeline.storage.parquet import TableRows
from pipeline.storage.search import Search
from schemas import applications, bronze, silver
from schemas.applications import (
    GROUP_TOPIC,
    TRANSACTION_INPUT,
    TRANSACTION_LEDGER,
    TRANSACTION_OUTPUT,
)
from schemas.table import Table

STAGE = "counting the inputs and outputs of applications"


def write_ledger(run: Run, begin_stage: Callable[[str], None]) -> None:
    """Needs `silver.committed_offset` and the tables of the producers. Without any commit, it starts no Spark job."""
    addresses = _list_addresses(run)
    if not addresses:
        for table in applications.TABLES:
            stored.replace_rows([], table, run.output, run.run_id)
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

    shares = stored.aggregate(
        find_distinct, silver.COMMITTED_OFFSET, run.output, run.run_id, columns
    )
    return set().union(*shares)


def _write_inputs(run: Run, logs: Mapping[Key, LedgerLog], task_ids: set[int]) -> None:
    """Replays only the partitions that some group commits. Their batches are not shuffled; the commits are."""
    txn_files = stored.list_files(silver.PARTITION_TXN, run.output, run.run_id)
    read_txns = partial(ledger_commits.read_stored_txns, txn_files)
    commits = tables.map_files(
        run.spark,
        stored.list_files(silver.COMMITTED_OFFSET, run.output, run.run_id),
        lambda files: ledger_commits.combine_commits(
            logs, read_txns, ledger_commits.COMMITS.read(file for _, file in files)
        ),
        ledger_commits.COMBINED,
    )
    earlier = None
    if run.to_facts().is_continued:
        earlier = EarlierBatches(run.open_history(), ledger_inputs.SOURCES[bronze.BATCH], task_ids)
    replayed = map_groups_with_state(
        read_logs(run, ledger_inputs.SOURCES, task_ids),
        partial(ledger_inputs.InputReplay, logs, earlier=earlier),
        attached=commits,
    )
    run.write_all(replayed, TRANSACTION_INPUT)


def _write_outputs(run: Run, logs: Mapping[Key, LedgerLog]) -> None:
    """Each task converts some files of the two tables."""
    builder = ledger_outputs.OutputBuilder(logs)
    sources = _list_sources(
        run,
        {
            silver.PARTITION_TXN: ledger_outputs.WRITTEN,
            silver.TRANSACTION_PARTITION: ledger_outputs.UNSEEN,
        },
    )

    def convert_files(batches: Iterator[pa.RecordBatch]) -> Iterator[TableRows]:
        numbers = (number for batch in batches for number in batch.column(0).to_pylist())
        pieces = (
            piece
            for file, search in map(sources.__getitem__, numbers)
            for piece in search.read([file])
        )
        return ((TRANSACTION_OUTPUT, rows) for rows in builder.convert(pieces))

    task_count = tables.count_file_tasks([file for file, _ in sources])
    numbers = run.spark.range(0, len(sources), 1, task_count) if sources else None
    run.write_all(tables.TaskRows(numbers, convert_files), TRANSACTION_OUTPUT)


def _write_transactions(run: Run, *, has_transactions: bool) -> None:
    if not has_transactions:
        stored.replace_rows([], TRANSACTION_LEDGER, run.output, run.run_id)
        return
    sources = _list_sources(
        run,
        {
            TRANSACTION_INPUT: ledger_transactions.INPUTS,
            TRANSACTION_OUTPUT: ledger_transactions.OUTPUTS,
        },
    )
    row_count = sum(file.row_count for file, _ in sources)
    bucket_count = row_count // ledger_transactions.ROWS_PER_BUCKET + 1
    parts = tables.map_files(
        run.spark,
        [file for file, _ in sources],
        lambda files: ledger_transactions.pack_parts(
            bucket_count,
            (piece for number, file in files for piece in sources[number][1].read([file])),
        ),
        ledger_transactions.BUCKETS,
    )
    task_count = min(count_tasks(run, row_count), bucket_count)
    shares = send_to_shares(parts.selectExpr("*", f"bucket % {task_count:d} AS share"), task_count)
    run.write(
        shares.sortWithinPartitions("bucket"), TRANSACTION_LEDGER, ledger_transactions.sum_buckets
    )


def _list_sources(run: Run, searches: Mapping[Table, Search]) -> list[tuple[DataFile, Search]]:
    """Returns the files of some tables, each with the search for its table."""
    return [
        (file, search)
        for table, search in searches.items()
        for file in stored.list_files(table, run.output, run.run_id)
    ]


def _write_group_topics(run: Run) -> None:
    history = run.open_history().limit_for_ledger()
    topics = ledger_topics.derive_group_topic(
        transaction_input=ledger_topics.drop_carried_counts(
            tables.read_history(run.spark, TRANSACTION_INPUT, history)
        ),
        transaction_output=tables.read_history(run.spark, TRANSACTION_OUTPUT, history),
        replica=run.read(silver.REPLICA),
    )
    run.write(topics, GROUP_TOPIC)
