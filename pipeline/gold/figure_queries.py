"""Computes `gold.figure` from the stored tables of a run."""

from __future__ import annotations

from pipeline.gold import partition_figures, transaction_figures
from pipeline.gold.figures import Figures, store_figures
from pipeline.gold.partition_figures import PARTITIONS, Replica
from pipeline.model.query import Select
from pipeline.silver.run import Run
from pipeline.storage import stored
from schemas import silver


def write_figures(run: Run) -> None:
    """Replaces the run's rows of `gold.figure`."""
    store_figures(compute_figures(run.select, run.output, run.run_id), run.output, run.run_id)


def compute_figures(select: Select, output: str, run_id: str) -> Figures:
    """`select` answers for the same run."""
    rows = stored.read_rows(
        silver.REPLICA, output, run_id, Replica._fields, {"is_replayed": [True]}
    )
    logs = [Replica(**row) for row in rows.to_pylist()]
    partitions = list(select(PARTITIONS))
    return Figures(
        transactions=transaction_figures.measure_transactions(select),
        ids=transaction_figures.measure_ids(select),
        epochs=transaction_figures.measure_epochs(select),
        lag=partition_figures.measure_lag(select, partitions, logs),
        writes=partition_figures.measure_writes(select, partitions),
        records=partition_figures.count_records(select, logs),
    )
