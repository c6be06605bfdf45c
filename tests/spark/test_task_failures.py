"""What happens when a task meets a failing store, or when the cluster itself fails."""

from unittest import mock

import pytest
from pyspark.errors import PySparkException

from pipeline.applications.by_id.read.tables.tables import WrongTable, explain_failure
from pipeline.model.errors import StorageError
from pipeline.settings.locations import Location
from pipeline.spark import tasks
from pipeline.spark.tasks import SparkTasks
from pipeline.storage import workers

ABORTED = "org.apache.spark.SparkException: Job aborted due to stage failure: "
OF_TASK = (
    f"{ABORTED}Task 0 in stage 7.0 failed 4 times, most recent failure: Lost task 0.3 in stage 7.0 (TID 12) "
    "(10.0.0.1 executor 3): "
)


def make_reader(folder, failure_count, is_transient):
    """Its share 1 fails at first. Each attempt adds a character to the file of its share."""

    def read(share):
        with (folder / str(share)).open("a") as file:
            file.write("x")
            if share == 1 and file.tell() <= failure_count:
                raise StorageError("no answer", is_transient=is_transient)
        return share

    return read


@pytest.fixture
def engine(spark, monkeypatch):
    monkeypatch.setattr(tasks, "_PAUSES_S", (0, 0))
    return SparkTasks(spark)


def test_only_the_share_that_met_a_short_failure_runs_again(engine, tmp_path):
    assert list(engine.map(make_reader(tmp_path, 2, is_transient=True), [1, 0])) == [1, 0]
    assert [(tmp_path / name).read_text() for name in "01"] == ["x", "xxx"]


@pytest.mark.parametrize(("is_transient", "attempts"), [(True, "xxx"), (False, "x")])
def test_a_lasting_failure_keeps_its_message(engine, tmp_path, is_transient, attempts):
    with pytest.raises(StorageError, match=r"^no answer$"):
        list(engine.map(make_reader(tmp_path, 9, is_transient), [0, 1]))
    assert (tmp_path / "1").read_text() == attempts


@pytest.mark.parametrize(
    ("run", "cores", "job_sizes"),
    [
        (workers.run_tasks, 2, [32, 32, 6]),
        (workers.run_tasks, 25, [50, 20]),
        (workers.collect_tasks, 2, [70]),
    ],
)
def test_only_collected_shares_do_not_wait_for_a_wave(run, cores, job_sizes):
    engine = mock.Mock(map=mock.Mock(wraps=map))
    with workers.use_engine(engine, count_cores=lambda: cores):
        assert list(run(int, range(70))) == list(range(70))
    assert [len(call.args[1]) for call in engine.map.call_args_list] == job_sizes


@pytest.mark.parametrize(
    ("message", "raised"),
    [
        (f"{OF_TASK}ExecutorLostFailure (executor 3 exited)", PySparkException),
        (f"{OF_TASK}java.lang.OutOfMemoryError: Java heap space", PySparkException),
        (
            f"{OF_TASK}org.apache.spark.SparkException: Checkpoint block rdd_8_0 not found!",
            PySparkException,
        ),
        (
            f"{ABORTED}ResultStage 3 (save) has failed the maximum allowable number of times: 4.",
            PySparkException,
        ),
        ("Job 4 cancelled because SparkContext was shut down", PySparkException),
        (f"{OF_TASK}java.sql.SQLException: bad value (x): ExecutorLostFailure", WrongTable),
        (f"{OF_TASK}java.io.FileNotFoundException: part-0.parquet", WrongTable),
    ],
)
def test_a_failure_of_the_cluster_is_not_blamed_on_a_table(message, raised):
    with pytest.raises(raised), explain_failure(Location("orders", "orders")):
        raise PySparkException(message)
