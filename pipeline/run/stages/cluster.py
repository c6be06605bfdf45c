"""Stores the topics, partitions, brokers and settings of the cluster. The driver holds these few rows already."""

from pipeline.silver.cluster_tables import list_rows
from pipeline.silver.run import ActiveRun
from pipeline.storage import threads
from schemas import cluster


def write_cluster_tables(run: ActiveRun) -> None:
    """Writes the `cluster_*` tables and `producer_id_block`."""
    threads.map_requests(
        lambda table: run.write_rows(list_rows(run.plan, table), table), cluster.TABLES, run.output
    )
