"""Spark jobs, from their checkpoints to findings and counts."""

import os
from dataclasses import replace

import pytest

import kafka_transaction_audit as kta
from pipeline.applications.by_position.spark_checkpoint import DETECTOR
from pipeline.applications.by_position.spark_jobs.job_positions import locate_jobs
from pipeline.earlier_releases import corrections
from pipeline.gold.findings import run_detector
from pipeline.model.advice import Advice
from pipeline.model.assumptions import Assumption
from pipeline.settings import secret
from pipeline.settings.config import Config
from pipeline.silver.ledger_logs import TopicLifetime, describe_logs
from schemas.spark_jobs import SPARK_JOB
from tests.support import builders, harness
from tests.support.builders import NOW_MS
from tests.support.log_layout import LogDir
from tests.support.shared_fixtures import shared_fixture
from tests.support.spark_checkpoints import write_checkpoint

OLD, RECENT, LATER = NOW_MS - 3_600_000, NOW_MS - 60_000, NOW_MS + 60_000
JOBS = {
    "healthy": ("orders", [(OLD, 4)], None, ("within_log", 4, 11)),
    "past_abort": ("orders", [(OLD, 15)], None, ("within_log", 10, 5)),
    "running": ("orders", [(OLD, 4), (LATER, 90)], (LATER + 9, 95), ("after_copy", 15, 0)),
    "beyond": ("orders", [(OLD, 90), (LATER, 90)], None, ("beyond_end", None, None)),
    "lowered": ("orders", [(LATER, 90)], (LATER + 9, 15), ("beyond_end", None, None)),
    "went_back": ("orders", [(OLD, 15)], (RECENT, 4), ("went_back", None, None)),
    "at_start": ("pings", [(OLD, 30)], None, ("within_log", 0, 20)),
    "stopped": ("pings", [(OLD, 12)], None, ("overtaken", 0, 20)),
    "failed": ("pings", [(OLD, 12)], (RECENT, 50), ("overtaken", 0, 20)),
    "killed": ("pings", [(OLD, 12)], (OLD + 9, 50), ("overtaken", 0, 20)),
    "busy": ("pings", [(RECENT, 12)], (RECENT + 9, 50), ("may_be_overtaken", 0, 20)),
    "elsewhere": ("other", [(OLD, 1)], None, ("not_copied", None, None)),
}
"""The topic, the times and ends of the finished batches and of another, and the status, records and lag."""


def write_logs(root, counts=(10, 3, 5)):
    """`orders` has 10 committed, 3 aborted and 5 committed records. `pings` starts at 30, and ends at 50."""
    broker, batches, offset = LogDir(root), [], 0
    for producer_id, count in enumerate(counts, 1):
        writer = {"producer_id": producer_id, "producer_epoch": 0, "timestamp_ms": NOW_MS}
        batches += [
            builders.batch(offset, records=count, base_sequence=0, transactional=True, **writer),
            builders.marker(offset + count, count != 3, **writer),
        ]
        offset += count + 1
    broker.log_starts["pings", 0] = 30
    broker.segment("orders", 0, batches, base_offset=0)
    broker.segment("pings", 0, [builders.batch(0, records=50)], base_offset=0)
    broker.finish()
    return root


def declare_jobs(root):
    for name, (topic, finished, unfinished, _) in JOBS.items():
        batches = [(ms, {topic: {0: end}}) for ms, end in filter(None, [*finished, unfinished])]
        write_checkpoint(root / name, {topic: {0: 0}}, batches, is_finished=not unfinished)
    applications = [{"checkpoint": str(root / name)} for name in (*JOBS, "absent")]
    return Config(applications=applications, now_ms=LATER)


@shared_fixture
def audit(root):
    return harness.read(write_logs(root / "logs"), declare_jobs(root))


def name_job(group_id):
    return group_id.rpartition("/")[2]


@pytest.fixture
def findings(audit):
    return {name_job(finding.group_id): finding for finding in run_detector(DETECTOR, audit)}


def test_each_job_has_its_status_and_counts(audit):
    assert {
        name_job(row["group_id"]): (row["status"], row["record_count"], row["lag_count"])
        for row in audit.read_rows(SPARK_JOB)
    } == {name: job[-1] for name, job in JOBS.items()} | {"absent": ("unreadable", None, None)}


def test_only_jobs_outside_their_log_have_findings(findings):
    assert {
        name: (row.label, row.certainty, [(*gap[2:4], gap.is_exact) for gap in row.ranges])
        for name, row in findings.items()
    } == {
        "beyond": ("beyond_end", "proven", []),
        "lowered": ("beyond_end", "proven", []),
        "stopped": ("overtaken", "proven", [(12, 29, True)]),
        "failed": ("overtaken", "proven", [(12, 29, False)]),
        "killed": ("overtaken", "proven", [(12, 29, False)]),
        "busy": ("overtaken", "consistent_with", [(12, 29, False)]),
    }


def test_a_running_batch_may_have_read_its_deleted_input(findings):
    assert findings["busy"].assumes == (Assumption.NO_RUNNING_BATCH,)


@pytest.mark.parametrize(
    ("late_files", "status"),
    [
        ([], "beyond_end"),
        (["commits/0"], "beyond_end"),
        (["offsets/0", "commits/0"], "after_copy"),
        (["metadata", "offsets/0", "commits/0"], "may_be_beyond_end"),
    ],
    ids=["finished", "slow", "real-time", "copied"],
)
def test_offsets_are_as_old_as_their_file(audit, tmp_path, late_files, status):
    write_checkpoint(tmp_path, {"orders": {0: 0}}, [(RECENT, {"orders": {0: 90}})])
    for name in late_files:
        os.utime(tmp_path / name, (LATER / 1000, LATER / 1000))
    facts = replace(audit, config=Config(applications=[{"checkpoint": str(tmp_path)}]))
    assert [row.status for row in locate_jobs(facts, describe_logs(audit))] == [status]


def test_what_is_not_known_is_a_doubt(audit):
    doubted = {name_job(doubt.group_id) for doubt in DETECTOR.coverage.list_doubts(audit)}
    assert doubted == {"absent", "busy", "elsewhere", "went_back"}


def test_only_a_new_checkpoint_repairs_an_offset_beyond_the_end(audit, findings):
    is_repaired = DETECTOR.get_lifetime("beyond_end").is_checked
    grown = replace(findings["beyond"], group_id=audit.config.applications[0].name)
    assert not is_repaired(audit, grown)
    assert is_repaired(audit, replace(grown, instance_names=("an earlier query",)))


@pytest.mark.parametrize(
    ("job", "advice", "is_corrected"),
    [
        pytest.param("healthy", "Check that the job reads this cluster.", True, id="of 1.8.0"),
        pytest.param("healthy", None, False, id="of a later release"),
        pytest.param(
            "at_start", "Check that the job reads this cluster.", False, id="no transactions"
        ),
        pytest.param(
            "went_back", "Check that the job reads this cluster.", False, id="not checked"
        ),
    ],
)
def test_a_stable_offset_that_was_taken_for_the_end_is_corrected(
    audit, findings, job, advice, is_corrected
):
    (entry,) = (entry for entry in audit.config.applications if name_job(entry.name) == job)
    stored = replace(findings["lowered"], group_id=entry.name, topic=JOBS[job][0])
    stored = replace(stored, advice=Advice(advice or stored.advice))
    assert corrections.is_corrected(audit, stored) == is_corrected


@pytest.mark.parametrize(
    ("changes", "name", "status"),
    [
        ({"lifetime": TopicLifetime(other_before_ms=RECENT)}, "healthy", "recreated"),
        ({"lifetime": TopicLifetime(other_before_ms=OLD - 1)}, "healthy", "within_log"),
        ({"has_true_end": False}, "beyond", "may_be_beyond_end"),
    ],
)
def test_the_status_depends_on_what_is_known_of_the_log(audit, changes, name, status):
    logs = {key: log._replace(**changes) for key, log in describe_logs(audit).items()}
    assert {name_job(row.group_id): row.status for row in locate_jobs(audit, logs)}[name] == status


@pytest.mark.slow
def test_redacted_nights_follow_a_job(spark, tmp_path, monkeypatch):
    """On the second day, the job has a new checkpoint. That repairs its offset, but brings no record back."""
    monkeypatch.setenv(secret.VARIABLE, "0123456789abcdef" * 4)
    job, output = tmp_path / "private-name", tmp_path / "output"
    settings = {"applications": [{"checkpoint": str(job)}], "incremental": True, "redact": True}
    for night, (counts, orders, pings) in enumerate([((10, 3, 5), 90, 12), ((10, 3, 5, 7), 4, 50)]):
        offsets = {"orders": {0: orders}, "pings": {0: pings}}
        write_checkpoint(job, {"orders": {0: 0}}, [(OLD, offsets)], query_id=str(night))
        logs = write_logs(tmp_path / str(night), counts)
        run = kta.audit(logs, output=output, settings=settings, spark=spark)
    assert run.summary["night"]["continued_from"]
    rows = run.findings[run.findings.code == DETECTOR.code]
    assert dict(zip(rows["class"], rows.status)) == {"overtaken": "open", "beyond_end": "resolved"}
    flow = run.application(run.applications.group_id[0]).view.inputs[0]
    assert (flow.record_count, flow.is_certain, flow.lag_count) == (4, True, 18)
    files = (file for file in output.rglob("*") if file.is_file())
    assert not [file for file in files if job.name.encode() in file.read_bytes()]
