"""Spark's messages about its cluster are not taken for errors of a query or of its data."""

import pytest

from pipeline.storage.tables.cluster_failures import is_cluster_failure, needs_new_rows

ABORTED = "Job aborted due to stage failure: "
TASK = (
    f"{ABORTED}Task 0 in stage 3.0 failed 4 times, most recent failure: "
    "Lost task 0.3 in stage 3.0 (TID 9) (host executor 1): "
)


@pytest.mark.parametrize(
    ("cause", "is_of_cluster"),
    [
        ("org.apache.spark.SparkException: Python worker failed to connect back.", True),
        ("java.io.FileNotFoundException: /tmp/shuffle_1 (No space left on device)", True),
        ("java.nio.file.FileSystemException: /tmp/blockmgr: No space left on device", True),
        ("java.io.FileNotFoundException: /table/part-0 (No such file or directory)", False),
        ("java.lang.NumberFormatException: 'Python worker failed to connect back'", False),
    ],
)
def test_a_failed_task(cause, is_of_cluster):
    error = Exception(TASK + cause)
    assert (is_cluster_failure(error), needs_new_rows(error)) == (is_of_cluster, False)


@pytest.mark.parametrize(
    "reason",
    [
        "cannot rollback a running result stage, please re-run the query",
        "cannot rollback completed result stages 4, please re-run the query",
        "Rollback failed due to: Not able to kill running tasks for stage 4",
    ],
)
def test_work_that_spark_cannot_roll_back_is_repeated(reason):
    assert needs_new_rows(Exception(ABORTED + reason))
    assert not needs_new_rows(Exception(f"{TASK}java.lang.NumberFormatException: {reason}"))
