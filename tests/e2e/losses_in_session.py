"""The program of `test_lost_executors.py`: `python -m tests.e2e.losses_in_session MASTER FOLDER CHECK`.

It needs a process of its own, because the session of the other tests is a local one.
"""

import sys
from contextlib import contextmanager
from pathlib import Path
from random import Random
from unittest import mock

import pytest
from pyspark import cloudpickle

from jobs import cli
from pipeline.applications.by_id.account import ranges
from pipeline.mirror.stored_runs import open_stored_run
from pipeline.spark import session
from pipeline.storage import workers
from pipeline.storage.tables.cluster_failures import RowsChanged
from pipeline.storage.tables.kept_rows import keep_records, watch_records
from tests.applications.by_id.pipelines.simulated_pipelines import MAX_DELAY_MS, Night, Pipeline
from tests.applications.simulated import Broker
from tests.e2e.executors import kill_executor
from tests.e2e.processes import QUICK_JVM, format_settings
from tests.lab.program import NO_VERIFICATION
from tests.mirror.clusters import TextCluster, copy_both


@contextmanager
def kill_after(module, name, folder, call_count):
    """Kills the executor after each of the first calls of a function. Yields a mock that counts all calls."""
    function = getattr(module, name)
    numbers = iter(range(call_count))

    def call(*arguments):
        result = function(*arguments)
        if next(numbers, None) is not None:
            assert kill_executor(folder)
        return result

    with mock.patch.object(module, name, side_effect=call) as spy:
        yield spy


def make_pipelines(*kinds):
    """Each is named after its kind, and loses one record."""
    broker = Broker(Random(1))
    pipelines = [Pipeline(broker, kind, kind) for kind in kinds]
    for pipeline in pipelines:
        pipeline.run().run(lambda records: records[1:]).run()
    broker.now_ms += 2 * MAX_DELAY_MS
    return pipelines


def assert_exact_loss(night, pipeline):
    assert night.list_obstacles(pipeline.name) == set()
    (finding,) = night.all_findings[pipeline.name]
    assert finding["records"] == sorted(pipeline.list_faults()["lost"])


def check_audit(spark, folder):
    (pipeline,) = make_pipelines("plain")
    with kill_after(ranges, "keep_result", folder, 1) as comparison:
        night = Night(spark, folder, [pipeline])
    assert_exact_loss(night, pipeline)
    assert comparison.call_count == 1, "Spark has to restore the rows without a second attempt"
    assert not spark.sparkContext._jsc.getPersistentRDDs()


def check_views(spark, folder):
    """A view has no version. One loss repeats the comparison, and a second one spares the other pipeline."""
    topic, view = pipelines = make_pipelines("transactional", "offsets")
    with kill_after(ranges, "keep_result", folder, 1) as comparison:
        night = Night(spark, folder, pipelines)
    assert comparison.call_count == 2
    assert_exact_loss(night, view)
    with kill_after(ranges, "keep_result", folder, 2):
        night = Night(spark, folder, pipelines)
    assert_exact_loss(night, topic)
    assert night.list_obstacles(view.name) == {"executors_lost"}
    assert night.findings[view.name]["lost"]["status"] != "resolved"


def check_changed_records(spark, folder):
    file = folder / "records"
    file.write_text("a\nb\n")

    def lose_records():
        with watch_records():
            keep_records(spark.read.text(str(file)))
            file.write_text("b\n")
            assert kill_executor(folder)

    with pytest.raises(RowsChanged):
        lose_records()


def check_mirror(spark, folder):
    """The first task of the comparison kills its own executor."""
    east = TextCluster("east").write("orders", "a b c d")
    source, target = copy_both(folder, east, TextCluster("west").write("east.orders", "a c d"))
    collect_tasks = workers.collect_tasks
    mark = folder / "killed"

    def collect_with_kill(function, shares):
        def run_task(share):
            result = function(share)
            if not mark.exists():
                mark.touch()
                kill_executor(folder)
            return result

        return collect_tasks(run_task, shares)

    cloudpickle.register_pickle_by_value(sys.modules[kill_executor.__module__])
    output = str(folder / "output")
    with mock.patch.object(workers, "collect_tasks", collect_with_kill):
        assert (
            cli.run(
                [
                    "mirror",
                    "--input",
                    str(source),
                    "--target-input",
                    str(target),
                    "--output",
                    output,
                ]
            )
            == 1
        )
    assert len(list(folder.glob("worker-0/app-*/*"))) == 2
    assert [finding.record_count for finding in open_stored_run(output, None).findings] == [1]


def main(master, folder, check):
    settings = {
        "spark.executor.extraJavaOptions": " ".join((QUICK_JVM, *NO_VERIFICATION)),
        "spark.ui.enabled": "false",
        "spark.sql.shuffle.partitions": "1",
        "spark.default.parallelism": "1",
        "spark.shuffle.io.maxRetries": "0",
    }
    options = ["--master", master, *format_settings(settings)]
    spark = session.build(
        options=options, input_bytes=0, java_flags=NO_VERIFICATION, with_delta=False
    )
    CHECKS[check](spark, Path(folder))


CHECKS = {
    "audit": check_audit,
    "views": check_views,
    "changed_records": check_changed_records,
    "mirror": check_mirror,
}

if __name__ == "__main__":
    main(*sys.argv[1:])
