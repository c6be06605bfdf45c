"""The driver only lists the input, and a task receives only its own share of it."""

import pickle
from unittest import mock

import pyarrow as pa
import pytest
from pyspark import cloudpickle

from pipeline.bronze.ingest import shares
from pipeline.bronze.ingest.tasks import list_tasks
from pipeline.bronze.inputs import file_tasks
from pipeline.bronze.inputs.plan import build_plan
from pipeline.run.run_name import run_name
from pipeline.run.stages import ingest
from pipeline.settings.config import Config
from pipeline.spark.tasks import SparkTasks
from pipeline.storage import files, workers
from tests.support import builders
from tests.support.log_layout import LogDir, meta_properties, offset_index

MARKERS = [builders.marker(offset, producer_id=1, partition_leader_epoch=1) for offset in range(4)]
PART_BYTES = 2 * len(MARKERS[0])


def write_broker(root, partition_count):
    """Writes partitions that can be split and that moved between two disks. One has a broken checkpoint."""
    for disk, batches in (("old", MARKERS[:3]), ("new", MARKERS)):
        log_dir = LogDir(root / disk)
        for partition in range(partition_count):
            log_dir.segment("orders", partition, batches)
            log_dir.sidecar("orders", partition, 0, "index", offset_index([(2, PART_BYTES)]))
        (log_dir.finish() / "meta.properties").write_bytes(meta_properties(1, disk=disk))
        (log_dir.path / "orders-1" / "leader-epoch-checkpoint").write_text("broken")
    return [str(root)]


def plan_audit(inputs):
    plan = build_plan(inputs)
    return plan, run_name(plan, Config()), list_tasks(plan, part_bytes=PART_BYTES)


def test_planning_opens_files_only_in_tasks_whose_closures_do_not_grow(tmp_path, monkeypatch):
    driver_open = mock.Mock(wraps=open)
    closure_sizes = {}

    def run_tasks(function, work):
        closure = cloudpickle.dumps(function)
        closure_sizes.setdefault(count, []).append(len(closure))
        with mock.patch.object(files, "open", open if len(work) > 1 else driver_open):
            return list(map(pickle.loads(closure), pickle.loads(pickle.dumps(work))))

    monkeypatch.setattr(files, "open", driver_open, raising=False)
    for count in (5, 40):
        inputs = write_broker(tmp_path / str(count), count)
        plan, name, tasks = plan_audit(inputs)
        assert (len(plan.replicas), len(tasks), bool(plan.unread)) == (count, 2 * count, True)
        assert driver_open.call_count > 10 * count
        driver_open.reset_mock()
        with monkeypatch.context() as patch:
            patch.setattr(file_tasks, "SHARE_COST", 3)
            patch.setattr(workers, "run_tasks", run_tasks)
            assert plan_audit(inputs) == (plan, name, tasks)
        assert driver_open.call_count == 0
    assert closure_sizes[5] == closure_sizes[40]


@pytest.mark.spark
@pytest.mark.full
def test_spark_tasks_give_the_same_plan(spark, tmp_path, monkeypatch):
    inputs = write_broker(tmp_path, 4)
    expected = plan_audit(inputs)
    monkeypatch.setattr(file_tasks, "SHARE_COST", 3)
    monkeypatch.setattr(files, "open", mock.Mock(side_effect=AssertionError), raising=False)
    with workers.use_engine(SparkTasks(spark)):
        assert plan_audit(inputs) == expected


@pytest.mark.spark
@pytest.mark.usefixtures("spark")
def test_the_closures_that_read_logs_do_not_grow_with_the_input(tmp_path):
    def measure_closures(count):
        plan = build_plan(write_broker(tmp_path / str(count), count))
        spark = mock.Mock(conf={"spark.default.parallelism": "2"})
        with mock.patch.object(ingest, "pack_shares") as pack_shares:
            ingest.ingest_logs(spark, plan, str(tmp_path / "output"), "run")
        return len(cloudpickle.dumps(pack_shares.return_value.mapInArrow.call_args.args[0]))

    assert measure_closures(2) == measure_closures(40)


@pytest.mark.spark
@pytest.mark.parametrize("extra_count", [0, 5])
def test_each_share_is_a_task_of_its_own(spark, extra_count):
    def list_shares(batches):
        yield pa.record_batch({"shares": [list(shares.unpack_shares(batches))]})

    work = range(spark.sparkContext.defaultParallelism + extra_count)
    rows = shares.pack_shares(spark, work).mapInArrow(list_shares, "shares array<bigint>")
    assert [row["shares"] for row in rows.collect()] == [[share] for share in work]
