"""Computes `gold.figure` from the stored tables of a run."""

from collections.abc import Callable, Iterable
from operator import call
from typing import Any

from pipeline.gold import partition_figures, transaction_figures
from pipeline.gold.figures import Figures, store_figures
from pipeline.gold.partition_figures import ReplayedLog
from pipeline.model.query import Select
from pipeline.silver.run import ActiveRun
from pipeline.silver.totals import PARTITION_TOTALS
from pipeline.storage.tables.run_tables import RunTables
from schemas import silver

Measure = Callable[[], Any]
MapMeasures = Callable[[Callable[[Measure], Any], Iterable[Measure]], Iterable[Any]]


def write_figures(run: ActiveRun, map_measures: MapMeasures = map) -> None:
    """Replaces the run's rows of `gold.figure`."""
    figures = compute_figures(run.select, run.tables, map_measures)
    store_figures(figures, run.output, run.run_id)


def compute_figures(select: Select, tables: RunTables, map_measures: MapMeasures = map) -> Figures:
    """`select` answers for the same run. With the `map` of a thread pool, Spark works on several figures at once."""
    rows = tables.read(silver.REPLICA, ReplayedLog._fields, {"is_replayed": [True]})
    logs = [ReplayedLog(**row) for row in rows.to_pylist()]
    measures: dict[str, Measure] = {
        "transactions": lambda: transaction_figures.measure_transactions(select),
        "ids": lambda: transaction_figures.measure_ids(select),
        "epochs": lambda: transaction_figures.measure_epochs(select),
        "lag": lambda: partition_figures.measure_lag(select, select(PARTITION_TOTALS), logs),
        "writes": lambda: partition_figures.measure_writes(select, list(select(PARTITION_TOTALS))),
        "records": lambda: partition_figures.count_records(select, logs),
    }
    return Figures(**dict(zip(measures, map_measures(call, measures.values()), strict=True)))
