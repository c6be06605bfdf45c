"""An audit as on a large input, where every search and every count is a Spark job."""

from collections import Counter

import pytest

from benchmarks import fleet, generate, plan
from pipeline.model.errors import StorageError
from pipeline.spark.tasks import SparkTasks
from pipeline.storage import workers
from pipeline.storage.tables.scan import Scan
from tests.spark.audits import run_audit

pytestmark = pytest.mark.spark
TRANSACTIONS = 8_000


@pytest.mark.full
def test_the_driver_reads_few_rows_of_a_fleet(spark, tmp_path, monkeypatch):
    size = plan.Size(
        TRANSACTIONS, ids=40, data_partitions=80, brokers=3, replicas=2, offsets_partitions=2
    )
    generate.write_cluster(tmp_path / "logs", size, faults=5)
    rows_read, read_pieces = Counter(), Scan.pieces

    def count_rows(scan, nights=None):
        for piece in read_pieces(scan, nights):
            rows_read[scan.search.table.name, *scan.search.columns] += len(piece)
            yield piece

    monkeypatch.setattr(Scan, "pieces", count_rows)
    monkeypatch.setattr(workers, "is_distributed", bool)
    run_audit(spark, tmp_path / "logs", tmp_path / "output")
    assert fleet.list_wrong_findings(tmp_path / "logs", tmp_path / "output") == []
    assert rows_read
    assert {query: count for query, count in rows_read.items() if count > TRANSACTIONS / 4} == {}


def test_results_keep_their_order_across_jobs_and_errors_their_type(spark, monkeypatch):
    def read(share):
        if share == 5:
            raise StorageError("the storage does not answer")
        return share

    monkeypatch.setattr("pipeline.storage.workers._TASKS_PER_WAVE", 1)
    with workers.use_engine(SparkTasks(spark)):
        results = workers.run_tasks(read, range(6))
        assert [next(results) for _ in range(5)] == [0, 1, 2, 3, 4]
        with pytest.raises(StorageError, match="does not answer"):
            next(results)
