"""Checks the changelogs of Kafka Streams, and the stores of `--state-dir`."""

from collections.abc import Callable, Collection, Sequence
from functools import partial
from typing import Any

from pyspark.sql import DataFrame

from pipeline.applications.streams.changelogs import Changelogs
from pipeline.applications.streams.state_stores import StoreJudge
from pipeline.applications.streams.store_contents import ContentReader
from pipeline.silver.run import ActiveRun
from schemas import silver, streams
from schemas.table import Table


def check_streams_state(run: ActiveRun) -> None:
    """Writes `silver.changelog` and `silver.state_store`. This needs the tables of the producers and the offsets."""
    for table, rows in list_rows(run, partial(run.read_replicas, silver.PARTITION_TXN)).items():
        run.write_rows(rows, table)


def list_rows(
    run: ActiveRun, read_txns: Callable[[Collection[int]], DataFrame]
) -> dict[Table, Sequence[Sequence[Any]]]:
    """Returns one row for each changelog partition and each store. Without any, Spark is not asked."""
    facts = run.to_facts()
    finder = Changelogs(facts)
    changelogs = finder.describe()
    reader = ContentReader(run, read_txns) if run.config.deep else None
    judge = StoreJudge(facts, changelogs, finder.owners, finder.count_bytes)
    return {
        streams.CHANGELOG: reader.compare_aborts(changelogs)
        if reader
        else [log.row for log in changelogs],
        streams.STATE_STORE: judge.list_rows(reader.compare_stores if reader else None),
    }
