"""With read_committed, Spark plans a batch up to the last stable offset. That alone shows no fault of the log."""

import pytest

from pipeline.applications.by_id.report.aborted_advice import SET_FOR_CONSUMER
from pipeline.applications.by_id.report.delivery_advice import advise
from pipeline.applications.by_position.spark_jobs.spark_advice import CHANGE_TO_READ_COMMITTED
from pipeline.settings.config import Config
from schemas.spark_jobs import SPARK_JOB
from tests.support import builders, harness
from tests.support.builders import NOW_MS
from tests.support.log_layout import LogDir
from tests.support.shared_fixtures import shared_fixture
from tests.support.spark_checkpoints import write_checkpoint

BEFORE_COPY, AFTER_COPY = NOW_MS - 3_600_000, NOW_MS + 60_000
JOBS = {
    ("open", AFTER_COPY, 11): "went_back",
    ("open", AFTER_COPY, 10): "beyond_end",
    ("open", BEFORE_COPY, 11): "beyond_end",
    ("closed", AFTER_COPY, 11): "went_back",
    ("closed", AFTER_COPY, 10): "beyond_end",
    ("closed", BEFORE_COPY, 11): "beyond_end",
    ("plain", AFTER_COPY, 11): "beyond_end",
}
"""The topic, when the job reached offset 90, and the end of its next batch. Each last stable offset is 11."""


@shared_fixture
def audit(root):
    writer = {"producer_id": 1, "producer_epoch": 0, "timestamp_ms": NOW_MS}
    committed = [
        builders.batch(0, records=10, base_sequence=0, transactional=True, **writer),
        builders.marker(10, True, **writer),
    ]
    still_open = builders.batch(11, records=5, base_sequence=10, transactional=True, **writer)
    broker = LogDir(root / "logs")
    broker.segment("open", 0, [*committed, still_open], base_offset=0)
    broker.segment("closed", 0, committed, base_offset=0)
    broker.segment("plain", 0, [builders.batch(0, records=11)], base_offset=0)
    broker.finish()
    for number, (topic, reached_ms, end) in enumerate(JOBS):
        batches = [(reached_ms, {topic: {0: 90}}), (AFTER_COPY + 9, {topic: {0: end}})]
        write_checkpoint(root / str(number), {topic: {0: 0}}, batches, is_finished=False)
    applications = [{"checkpoint": str(root / str(number))} for number in range(len(JOBS))]
    return harness.read(root / "logs", Config(applications=applications, now_ms=AFTER_COPY))


def test_a_job_that_has_passed_the_copy_may_have_met_the_last_stable_offset(audit):
    rows = sorted(audit.read_rows(SPARK_JOB), key=lambda row: row["group_id"])
    assert dict(zip(JOBS, (row["status"] for row in rows), strict=True)) == JOBS


@pytest.mark.parametrize(
    ("reader", "steps"),
    [("checkpoint", CHANGE_TO_READ_COMMITTED), ("group", (SET_FOR_CONSUMER,))],
)
def test_only_a_spark_job_has_to_wait_before_it_changes_to_read_committed(reader, steps):
    (entry,) = Config(applications=[{reader: "rides"}]).applications
    assert advise(entry, "aborted").paragraphs[: len(steps)] == steps
