"""The guide's version for MySQL, on a recording of Debezium 3.3.2.

The keys 1 to 20 were inserted in the first binlog file, and 11 to 16 were updated in the second, at lower positions.
"""

from pathlib import Path
from shutil import unpack_archive

import pytest

from pipeline.storage.tables.run_tables import RunTables
from pipeline.storage.tables.spark_reader import make_local_frame
from schemas.delivery import DELIVERY, DELIVERY_RANGE, MissingCause
from tests.lab.connectors import guide
from tests.spark.audits import run_audit

pytestmark = pytest.mark.slow

INSERTS = {key: ("binlog.000001", 1511 + 278 * (key - 1), 0) for key in range(1, 21)}
UPDATES = {key: ("binlog.000002", 410 + 297 * (key - 11), 0) for key in range(11, 17)}


def declare(spark, name, positions):
    rows = [(key, *position) for key, position in positions.items()]
    ddl = "id int, binlog_file string, binlog_pos long, binlog_row int"
    make_local_frame(spark, rows, ddl).createOrReplaceTempView(f"stock_{name}")
    names = {"group": f"stock-{name}", "outputs": {"table": f"stock_{name}"}}
    return guide.read_declaration(guide.STOCK) | names


def test_only_the_copy_without_the_second_file_has_lost_updates(spark, tmp_path):
    unpack_archive(Path(__file__).with_name("debezium-3.3.2.tar.xz"), tmp_path)
    applications = [declare(spark, "copy", INSERTS | UPDATES), declare(spark, "stale", INSERTS)]
    run_audit(spark, tmp_path / "logs", tmp_path / "output", run_id="a", applications=applications)
    tables = RunTables(str(tmp_path / "output"), "a")
    rows = tables.read(DELIVERY).to_pylist()
    assert {row["group_id"]: (row["arrived_count"], row["obstacle"]) for row in rows} == {
        "stock-copy": (20, None),
        "stock-stale": (14, None),
    }
    (lost,) = tables.read(DELIVERY_RANGE).to_pylist()
    assert (lost["group_id"], lost["first_offset"], lost["last_offset"]) == ("stock-stale", 20, 25)
    assert lost["cause"] == MissingCause.NEVER_ARRIVED
