"""What the steps that judge all producers together need to know about each."""

from collections.abc import Sequence
from typing import NamedTuple

from pyspark.sql import DataFrame

from pipeline.applications.by_id.account.sends.moments import SendMoments
from pipeline.applications.by_id.match.sends.joined_rows import JoinedRows, select_readers
from pipeline.applications.by_id.match.sends.matching import SendMatch
from pipeline.applications.by_id.read.earlier import EarlierRun, open_tables
from pipeline.model.delivery import Delivery
from pipeline.model.grouping import group_rows
from pipeline.silver.run import ActiveRun
from pipeline.spark.unions import unite
from pipeline.storage.tables.spark_reader import make_local_frame, to_frame
from schemas.table import Table


class Case(NamedTuple):
    """One producer in one run. `reader` is the number that its rows have."""

    reader: int
    match: SendMatch
    earlier: EarlierRun
    moments: SendMoments

    @property
    def earlier_row(self) -> Delivery | None:
        return next(iter(self.earlier.all_inputs.values()), None)


def list_readers(cases: Sequence[Case]) -> list[int]:
    return [case.reader for case in cases]


def read_stored(run: ActiveRun, rows: JoinedRows, cases: Sequence[Case], table: Table) -> DataFrame:
    """Returns the rows of a table that the earlier run of each producer has stored, with their `reader`."""
    parts = [
        to_frame(run.spark, open_tables(run, run_id).scan(table)).join(
            select_readers(rows.names, list_readers(of_run)), ["group_id", "output"]
        )
        for run_id, of_run in group_rows(cases, lambda case: case.earlier.run_id).items()
        if run_id
    ]
    return unite(parts) if parts else make_local_frame(run.spark, [], f"{table.ddl()}, reader int")
