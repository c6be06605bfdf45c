"""Gives the stage of the producers the rows of earlier nights that the saved state does not hold.

A night reads only the new part of each log, and takes the rest from the state that the night before has saved. That
state lacks two things: the transactions that a partition has missed, and the irregular batches that were found before.
"""

from collections import defaultdict
from collections.abc import Iterator, Sequence

import pyarrow as pa
import pyarrow.compute as pc
from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from pipeline.bronze.coverage.nights.night import NightLog
from pipeline.model.query import Span
from pipeline.silver.producers import listed_transactions
from pipeline.silver.producers.partitions import REPLICAS, Partitions
from pipeline.silver.run import ActiveRun
from pipeline.storage.parquet import RUN
from pipeline.storage.tables.spark_reader import make_local_frame, map_scans
from schemas import silver
from schemas.codes import TXN_TOPIC


def read_earlier_expected(run: ActiveRun, partitions: Partitions) -> DataFrame | None:
    """Returns, by replica, the markers that earlier nights expected and that the state of a partition lacks.

    The coordinators' logs are not read again for that, because the kept runs hold their transactions. For example, if
    tonight is Thursday:

        the partition                            gets the transactions of
        was in Wednesday's copy                  no earlier night
        was last in Monday's copy                Tuesday and Wednesday
        is read in full, for whatever reason     all kept nights
    """
    night = run.night
    if night is None or night.previous_run_id is None:
        return None
    earlier_run_ids = run.tables.history.list_nights()[1:]
    replicas = []
    names_by_run: dict[str, list[str]] = defaultdict(list)
    for replica_id, copy, topic, partition in partitions.list_replicas():
        log = night.logs[replica_id]
        is_up_to_date = log.reason is None and log.earlier_run_id == night.previous_run_id
        if is_up_to_date or topic == TXN_TOPIC:
            continue
        replicas.append((replica_id, copy, topic, partition))
        for run_id in _list_missed_runs(log, earlier_run_ids):
            names_by_run[run_id].append(f"{topic}-{partition}")
    if not replicas:
        return None

    def combine(pieces: Iterator[pa.Table]) -> Iterator[pa.RecordBatch]:
        for piece in pieces:
            wanted = pa.array(names_by_run[piece[RUN][0].as_py()])
            for rows in listed_transactions.combine_by_partition([piece], is_carried=True):
                names = pc.binary_join_element_wise(
                    rows["topic"], rows["partition"].cast("string"), "-"
                )
                yield rows.filter(pc.is_in(names, wanted))

    columns = (RUN, *listed_transactions.TRANSACTION_COLUMNS)
    scan = run.tables.scan(silver.TRANSACTION, Span.NIGHTS, columns)
    earlier = scan._replace(parts=[part for part in scan.parts if part.run_id in names_by_run])
    combined = map_scans(run.spark, combine, earlier, ddl=listed_transactions.COMBINED)
    wanted = make_local_frame(run.spark, replicas, REPLICAS)
    return combined.join(wanted.hint("broadcast"), listed_transactions.PARTITION_KEY)


def _list_missed_runs(log: NightLog, earlier_run_ids: Sequence[str]) -> Sequence[str]:
    """Takes the earlier nights, newest first. Returns those whose transactions the state of the log lacks."""
    is_read_in_full = log.reason is not None
    if is_read_in_full or log.earlier_run_id not in earlier_run_ids:
        return earlier_run_ids
    return earlier_run_ids[: earlier_run_ids.index(log.earlier_run_id)]


def carry_sequence_events(run: ActiveRun) -> DataFrame | None:
    """Returns the previous run's rows of `silver.sequence_event` that a full audit would still find.

    Such a row is a batch with an unexpected sequence or epoch, and its finding stays as long as the row does. The row
    goes when retention has deleted the oldest batch that it needs, such as the original of a duplicate.
    """
    if (events := run.read_previous(silver.SEQUENCE_EVENT)) is None:
        return None
    logs = run.read(silver.REPLICA, ("replica_id", "history_start_offset", "is_complete"))
    return (
        events.join(logs.hint("broadcast"), "replica_id")
        .where(
            "if(kind = 'epoch_regressed', `offset`, coalesce(other_offset, previous_offset, `offset`))"
            " >= history_start_offset"
        )
        .where("kind <> 'first' OR is_complete")
        .select(*silver.SEQUENCE_EVENT.names)
    )


def limit_to_kept_rows(run: ActiveRun, replica: DataFrame) -> DataFrame:
    """Takes rows of `silver.replica`, and lets each history begin no earlier than the rows of the kept runs do."""
    if (offsets := _list_offsets(run)) is None:
        return replica
    start = F.greatest("history_start_offset", "kept_offset")
    return replica.join(offsets, "replica_id").withColumn("history_start_offset", start)


def select_new_events(run: ActiveRun, events: DataFrame) -> DataFrame:
    """Takes rows of `silver.sequence_event`, and leaves out those in the part of a log that an earlier night read."""
    if (offsets := _list_offsets(run)) is None:
        return events
    return events.join(offsets, "replica_id").where("`offset` >= start_offset")


def _list_offsets(run: ActiveRun) -> DataFrame | None:
    if run.night is None or run.night.previous_run_id is None:
        return None
    rows = [(key, log.start_offset, log.kept_offset) for key, log in run.night.logs.items()]
    ddl = "replica_id bigint, start_offset bigint, kept_offset bigint"
    return make_local_frame(run.spark, rows, ddl).hint("broadcast")
