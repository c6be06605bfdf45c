"""Writes the ledger of the applications: what each transaction consumed, and what it wrote."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any

import pyarrow as pa

from pipeline.replay.markers.partition import Key
from pipeline.silver import ledger_commits, ledger_inputs, ledger_outputs, ledger_totals
from pipeline.silver.ledger_logs import LedgerLog, describe_logs
from pipeline.silver.run import Run
from pipeline.silver.stateful import count_tasks, map_groups_with_state, read_logs
from pipeline.storage import stored, tables
from pipeline.storage.parquet import TableRows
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
    replayed = map_groups_with_state(
        read_logs(run, ledger_inputs.SOURCES, task_ids),
        partial(ledger_inputs.InputReplay, logs),
        attached=commits,
    )
    run.write_all(replayed, TRANSACTION_INPUT)


def _write_outputs(run: Run, logs: Mapping[Key, LedgerLog]) -> None:
    """Each task converts some files of the two tables."""
    builder = ledger_outputs.OutputBuilder(logs)
    sources = [
        (file, search, convert)
        for table, search, convert in (
            (silver.PARTITION_TXN, ledger_outputs.WRITTEN, builder.convert),
            (silver.TRANSACTION_PARTITION, ledger_outputs.UNSEEN, ledger_outputs.convert_unseen),
        )
        for file in stored.list_files(table, run.output, run.run_id)
    ]

    def convert_files(batches: Iterator[pa.RecordBatch]) -> Iterator[TableRows]:
        for number in (number for batch in batches for number in batch.column(0).to_pylist()):
            file, search, convert = sources[number]
            yield from ((TRANSACTION_OUTPUT, rows) for rows in convert(search.read([file])))

    task_count = tables.count_file_tasks([file for file, _, _ in sources])
    numbers = run.spark.range(0, len(sources), 1, task_count) if sources else None
    run.write_all(tables.TaskRows(numbers, convert_files), TRANSACTION_OUTPUT)


def _write_transactions(run: Run, *, has_transactions: bool) -> None:
    if not has_transactions:
        stored.replace_rows([], TRANSACTION_LEDGER, run.output, run.run_id)
        return
    row_count = sum(
        file.row_count
        for table in (TRANSACTION_INPUT, TRANSACTION_OUTPUT)
        for file in stored.list_files(table, run.output, run.run_id)
    )
    ledger = ledger_totals.derive_transaction_ledger(
        transaction_input=run.read(TRANSACTION_INPUT),
        transaction_output=run.read(TRANSACTION_OUTPUT),
        task_count=count_tasks(run, row_count),
    )
    run.write(ledger, TRANSACTION_LEDGER)


def _write_group_topics(run: Run) -> None:
    topics = ledger_totals.derive_group_topic(
        transaction_input=run.read(TRANSACTION_INPUT),
        transaction_output=run.read(TRANSACTION_OUTPUT),
        replica=run.read(silver.REPLICA),
    )
    run.write(topics, GROUP_TOPIC)
