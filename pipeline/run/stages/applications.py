"""Writes the ledger of the applications: what each transaction consumed, and what it wrote."""

from collections.abc import Callable, Iterator, Mapping, Sequence

import pyarrow as pa

from pipeline.applications.by_count.ledger import combined_commits
from pipeline.applications.by_count.ledger import commits as ledger_commits
from pipeline.applications.by_count.ledger import inputs as ledger_inputs
from pipeline.applications.by_count.ledger import outputs as ledger_outputs
from pipeline.applications.by_count.ledger import topics as ledger_topics
from pipeline.applications.by_count.ledger import transactions as ledger_transactions
from pipeline.applications.by_count.ledger.input_summary import INPUTS
from pipeline.model.query import Span
from pipeline.replay.markers.partition import Key
from pipeline.silver.ledger_logs import (
    COMMITTED_PARTITIONS,
    CommittedPartition,
    LedgerLog,
    describe_logs,
)
from pipeline.silver.run import ActiveRun
from pipeline.silver.stateful import TaskLog, locate_logs, pack_by_replica, replay_bundles
from pipeline.silver.summaries import add_summary
from pipeline.storage.parquet import TableRows
from pipeline.storage.tables.job_names import JobThreads
from pipeline.storage.tables.spark_reader import make_local_frame, map_scans
from schemas import applications, silver
from schemas.applications import (
    GROUP_TOPIC,
    INPUT_SUMMARY,
    TRANSACTION_INPUT,
    TRANSACTION_LEDGER,
    TRANSACTION_OUTPUT,
)

STAGE = "counting the inputs and outputs of applications"


def write_ledger(run: ActiveRun, begin_stage: Callable[[str], None]) -> None:
    """Needs `silver.committed_offset` and the tables of the producers. Without any commit, it starts no Spark job."""
    addresses = list(run.select(COMMITTED_PARTITIONS))
    if not addresses:
        run.write_empty(*applications.TABLES, INPUT_SUMMARY)
        return
    begin_stage(STAGE)
    logs = describe_logs(run.to_facts())
    has_transactions = any(address.has_transactions for address in addresses)
    with JobThreads(1) as pool:
        outputs = pool.submit(_write_outputs, run, logs)
        _write_inputs(run, logs, addresses)
        outputs.result()
        topics = pool.submit(_write_group_topics, run)
        _write_transactions(run, has_transactions=has_transactions)
        topics.result()


def _write_inputs(
    run: ActiveRun, logs: Mapping[Key, LedgerLog], addresses: list[CommittedPartition]
) -> None:
    """Replays only the partitions that some group commits. Their batches are not shuffled; the commits are."""
    tasks = [address.to_task(logs) for address in addresses]
    txns = run.tables.plan(ledger_commits.TXNS)
    packed = pack_by_replica(logs, lambda key: logs[key].replica_id)

    def combine(pieces: Iterator[pa.Table]) -> Iterator[pa.RecordBatch]:
        described = ledger_commits.describe_commits(packed, txns, pieces)
        return combined_commits.combine_by_partition(described)

    stored = run.tables.plan(ledger_commits.COMMITS)
    commits = combined_commits.address_to_replicas(
        map_scans(run.spark, combine, stored, ddl=combined_commits.COMBINED),
        make_local_frame(run.spark, tasks, combined_commits.TASKS),
    )
    task_ids = {task[-1] for task in tasks}
    earlier = None
    if run.to_facts().is_continued:
        earlier = run.tables.plan(ledger_inputs.SOURCES[0], Span.NIGHTS, task_ids)
        parts = [part._replace(logs=pack_by_replica(part.logs, int)) for part in earlier.parts]
        earlier = earlier._replace(parts=parts)

    def count(bundle: Sequence[TaskLog]) -> Iterator[TableRows]:
        bundle = [log for log in bundle if len(log.attached)]
        if bundle:
            rows, counts = combined_commits.unpack(log.attached for log in bundle)
            inputs = [
                ledger_inputs.InputLog(log.replica_id, count, log.read)
                for log, count in zip(bundle, counts, strict=True)
            ]
            yield from ledger_inputs.count_inputs(packed, inputs, rows, earlier)

    batches = locate_logs(run, ledger_inputs.SOURCES, task_ids)
    replayed = replay_bundles(batches, count, attached=commits)
    run.write_all(add_summary(replayed, INPUTS), TRANSACTION_INPUT, INPUT_SUMMARY)


def _write_outputs(run: ActiveRun, logs: Mapping[Key, LedgerLog]) -> None:
    """Each task converts some files of the two tables."""
    scans = map(run.tables.plan, (ledger_outputs.WRITTEN, ledger_outputs.UNSEEN))
    run.write_scans(ledger_outputs.OutputBuilder(logs).convert, *scans, table=TRANSACTION_OUTPUT)


def _write_transactions(run: ActiveRun, *, has_transactions: bool) -> None:
    if not has_transactions:
        run.write_rows([], TRANSACTION_LEDGER)
        return
    ledger = ledger_transactions.derive_transaction_ledger(
        transaction_input=run.read(TRANSACTION_INPUT, ledger_transactions.INPUT_COLUMNS),
        transaction_output=run.read(TRANSACTION_OUTPUT, ledger_transactions.OUTPUT_COLUMNS),
    )
    run.write(ledger, TRANSACTION_LEDGER)


def _write_group_topics(run: ActiveRun) -> None:
    topics = ledger_topics.derive_group_topic(
        input_summary=ledger_topics.drop_carried_counts(
            run.read(INPUT_SUMMARY, ledger_topics.INPUT_COLUMNS, Span.COUNTS)
        ),
        transaction_output=run.read(TRANSACTION_OUTPUT, ledger_topics.OUTPUT_COLUMNS, Span.COUNTS),
        replica=run.read(silver.REPLICA),
    )
    run.write(topics, GROUP_TOPIC)
