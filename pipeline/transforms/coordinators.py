"""Replays the transaction coordinators from the records of `__transaction_state`."""

from collections.abc import Iterator
from itertools import chain
from typing import Any

from pyspark.sql import DataFrame, Window
from pyspark.sql import functions as F

from pipeline.replay.coordinator.transaction_state import COMPLETE, IN_PROGRESS
from pipeline.replay.log_coverage import CoordinatorLog
from pipeline.silver.coordinators.coordinator_rows import CoordinatorReplay
from pipeline.transforms.columns import TRANSACTION_STATE
from pipeline.transforms.groups import Pieces, keep_table, replay_groups, run_replay
from pipeline.transforms.log_order import LogColumns, add_unbroken_from, keep_one_replica
from pipeline.transforms.result_columns import COORDINATOR_HISTORY, TRANSACTIONS
from schemas import silver
from schemas.codes import TXN_TOPIC
from schemas.table import Table

_LOG = "copy, coordinator_partition"
_RECORDS = LogColumns(
    key=_LOG,
    topic=f"'{TXN_TOPIC}'",
    partition="coordinator_partition",
    content=("transactional_id", "state", "producer_id", "producer_epoch", "max_timestamp_ms"),
)


def coordinator_history(transaction_state: DataFrame) -> DataFrame:
    """Returns each step of the coordinators with its cause, its violation, its transaction and its duration.

    A step can break a rule only after the last hole in the offsets of its partition, because a missing record could
    explain it. So filter `transaction_state` by `coordinator_partition`, and by id or time afterwards.

    Args:
        transaction_state: `Logs.transaction_state`, or your own rows with those columns.
    """
    steps = replay_coordinators(transaction_state, silver.COORDINATOR_STEP)
    of_id = Window.partitionBy("copy", "coordinator_partition", "transactional_id").orderBy(
        "offset"
    )
    is_in_transaction = F.col("state").isin(*IN_PROGRESS, *COMPLETE)
    continues = F.col("previous_state").isin(*IN_PROGRESS) | (F.col("cause") == "repeated_append")
    begins = is_in_transaction & ~continues.eqNullSafe(True)
    return COORDINATOR_HISTORY.show(
        steps.withColumns(
            {
                "transaction_number": F.when(is_in_transaction, F.count_if(begins).over(of_id)),
                "time_in_state_ms": F.lead("append_ms").over(of_id) - F.col("append_ms"),
            }
        )
    )


def transactions(transaction_state: DataFrame) -> DataFrame:
    """Returns each transaction with its partitions, its outcome, what ended it, and its duration.

    You can filter `transaction_state` by transactional id. Filter by time or state afterwards, because a transaction
    is made of several records.

    Args:
        transaction_state: `Logs.transaction_state`, or your own rows with those columns.
    """
    rows = replay_coordinators(transaction_state, silver.TRANSACTION)
    return TRANSACTIONS.show(rows.selectExpr("*", "complete_ms - start_ms AS duration_ms"))


def replay_coordinators(transaction_state: DataFrame, table: Table) -> DataFrame:
    """Returns one of the tables that `CoordinatorReplay` makes for an audit."""
    records = keep_one_replica(TRANSACTION_STATE.store(transaction_state), _RECORDS)
    records = add_unbroken_from(records, _LOG, "base_offset").selectExpr(
        "*",
        f"max(unbroken_from) OVER (PARTITION BY {_LOG}) AS frontier_offset",
    )

    def replay(key: tuple[Any, ...], pieces: Pieces) -> Iterator[Any]:
        first = next(pieces)
        frontier_offset = first["frontier_offset"][0].as_py()
        log = CoordinatorLog(
            copy=key[0],
            partition=key[1],
            partition_count=None,
            frontier_offset=frontier_offset,
            is_complete=frontier_offset == 0,
        )
        return keep_table(run_replay(CoordinatorReplay(log), chain([first], pieces)), table)

    key = ["copy", "coordinator_partition"]
    return replay_groups(records, key, replay, table.ddl())
