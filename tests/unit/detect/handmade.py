"""Facts that are written down row by row, for rules whose input is hard to make from logs."""

import json
from dataclasses import replace
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory

import pyarrow as pa

from pipeline.settings.config import Config
from schemas import bronze, silver
from schemas.codes import OFFSETS_TOPIC
from tests import builders, harness
from tests.log_layout import LogDir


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
    """Facts with these rows, by the name of their table; the only replica is `__consumer_offsets-3` of copy 0.

    The harness divides the rows into shares, so a rule has to work across them.
    """
    cluster, tables = _read_cluster(), harness.Tables()
    tables.put(bronze.ENTRY, ())
    for table in silver.TABLES:
        tables.put_rows(table, rows.pop(table.name, ()))
    replica_id = cluster.replicas[0].replica_id
    for kind, details in rows.items():
        tables[kind] = pa.Table.from_pylist(
            [{"replica_id": replica_id, "detail": json.dumps(row)} for row in details]
        )

    return replace(cluster, config=config or Config(), list_readers=tables.divide)
