"""`python history_in_session.py FOLDER` reads the histories of a catalog table and its clone, in any kind of session.

The file imports nothing of the tests.
"""

import sys
from pathlib import Path
from unittest.mock import patch

from kafka_transaction_audit.pipeline.applications.by_id.read.tables import delta_log
from kafka_transaction_audit.pipeline.applications.by_id.read.tables.table_history import (
    TableHistory,
    read_history,
)
from kafka_transaction_audit.pipeline.applications.by_id.read.tables.tables import open_table
from kafka_transaction_audit.pipeline.settings.applications import TableOutput
from kafka_transaction_audit.pipeline.spark import session


def main(root: Path) -> None:
    spark = session.build(input_bytes=0)

    def read(table: str | Path) -> TableHistory:
        output = TableOutput(table=table, partition="p", offset="o")
        return read_history([open_table(spark, output)], None)

    folder = root / "the source"
    spark.sql(
        f"""CREATE TABLE source (p int, o bigint) USING delta PARTITIONED BY (p) LOCATION '{folder}'
        TBLPROPERTIES (delta.enableDeletionVectors = true)"""
    )
    spark.sql("INSERT INTO source SELECT int(id % 2), id FROM range(0, 9, 1, 1)")
    spark.sql("DELETE FROM source WHERE o = 1")
    assert list(folder.rglob("deletion_vector_*"))
    spark.sql("DELETE FROM source WHERE p = 0")
    commit = max(folder.glob("_delta_log/*.json"))
    commit.write_text(commit.read_text().replace('"predicate"', '"something"'))
    commit.with_name(f".{commit.name}.crc").unlink(missing_ok=True)
    history = read("source")
    with patch.object(delta_log, "_find_folder", return_value=str(root / "none")):
        described = read("source")
    assert (history.is_log_unread, described.is_log_unread) == (False, True)
    for own in (history, described):
        assert [(row.version, row.is_selective) for row in own.removals] == [(3, True), (2, True)]
        assert own.is_complete_after(None)

    spark.sql(f"CREATE TABLE delta.`{root / 'clone'}` SHALLOW CLONE source")
    history = read(root / "clone")
    assert not history.is_complete_after(None)
    assert history.is_complete_after([0])


if __name__ == "__main__":
    main(Path(sys.argv[1]))
