"""One audited output for everything below: a hanging transaction, group offsets, and a night before."""

import shutil
from pathlib import Path

import pytest
from pyspark.sql import SparkSession

from pipeline.storage.tables import stored
from pipeline.storage.tables.run_tables import scan_all_runs
from pipeline.storage.tables.spark_reader import to_frame
from schemas import gold
from tests.spark.audits import copy_side_by_side, run_audit
from tests.support.recordings import recording
from tests.support.shared_audits import build_once

BEFORE, NOW = "before", "now"


@pytest.fixture(scope="session")
def output(spark: SparkSession, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Output root of the run `NOW`, and of `BEFORE`, which lacked one of its findings."""
    return build_once(tmp_path_factory, "notebooks", lambda root: _audit(spark, root)) / "output"


def _audit(spark: SparkSession, root: Path) -> None:
    folders = {name: recording(name) / "logs" for name in ("06", "16a")}
    output = root / "output"
    run_audit(spark, copy_side_by_side(folders, root / "copies"), output, run_id=NOW)
    for table, kept in (
        (gold.FINDING, "producer_id is null or producer_id <> 424242"),
        (gold.RUN, "true"),
    ):
        rows = to_frame(spark, scan_all_runs(table, str(output))).filter(kept).toArrow().to_pylist()
        earlier = {"run_id": BEFORE, "sequence": -1}
        changed = [tuple((row | earlier)[name] for name in table.names) for row in rows]
        stored.replace_rows(changed, table, str(output), BEFORE)
    shutil.copytree(output / "runs" / NOW, output / "runs" / BEFORE)
