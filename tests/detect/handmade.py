"""Facts that are written down row by row, for rules whose input is hard to make from logs."""

from dataclasses import replace
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory

from pipeline.settings.config import Config
from schemas import TABLES, bronze, silver
from schemas.codes import OFFSETS_TOPIC
from tests.support import builders, harness
from tests.support.log_layout import LogDir


@cache
def _read_cluster():
    with TemporaryDirectory() as root:
        log = LogDir(Path(root), 1)
        log.segment(
            OFFSETS_TOPIC, 3, [builders.marker(0, builders.COMMIT, producer_id=1, producer_epoch=0)]
        )
        log.finish()
        return harness.read(root)


def make_facts(config=None, **rows):
    """Facts with these rows, by the name of their table; the only replica is `__consumer_offsets-3` of copy 0."""
    cluster, tables = _read_cluster(), harness.Tables()
    tables.rows["replica"] = cluster.tables["replica"]
    in_log = {"replica_id": cluster.replicas[0].replica_id}
    for table in bronze.TABLES:
        tables.put_rows(table, (in_log | row for row in rows.get(table.name, ())))
    for table in set(TABLES) - {*bronze.TABLES, silver.REPLICA}:
        if not table.summarises:
            tables.put_rows(table, rows.get(table.name, ()))
    return replace(cluster, config=config or Config(), select=tables.select, tables=tables)
