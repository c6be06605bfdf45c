"""What happens when a task meets a failing store, or when the cluster itself fails."""

import pytest
from pyspark import TaskContext
from pyspark.errors import PySparkException

from pipeline.delivery.lake.tables import WrongTable, explain_failure
from pipeline.model.errors import StorageError
from pipeline.settings.locations import Location
from pipeline.spark import tasks
from pipeline.spark.tasks import SparkTasks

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
        engine.collect(make_reader(tmp_path, 9, is_transient), [0, 1])
    assert (tmp_path / "1").read_text() == attempts


def test_collected_shares_do_not_wait_for_a_wave(engine, monkeypatch):
    def get_stage(_):
        return TaskContext.get().stageId()

    monkeypatch.setattr(tasks, "_TASKS_PER_JOB", 1)
    monkeypatch.setattr(tasks, "count_cores", lambda _: 1)
    assert len(set(engine.collect(get_stage, range(3)))) == 1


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
