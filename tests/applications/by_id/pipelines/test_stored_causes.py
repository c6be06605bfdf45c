"""The first run after release 1.4.0 ends its false proofs about tables, and keeps the true ones.

An output names its tables by their paths, so the test cannot use a stored one. Its first night reads the history as
that release did instead.
"""

import random

import pytest

from pipeline.applications.by_id.account.results import rows
from pipeline.applications.by_id.account.tables import missing_rows, older_rows
from pipeline.applications.by_id.read.tables.table_history import read_history
from pipeline.gold import lifecycle
from schemas.delivery import MissingCause
from tests.applications.by_id.pipelines.simulated_tables import (
    NO_PREDICATE,
    ZERO_COUNT,
    TableJob,
    audit_tables,
)
from tests.applications.by_id.pipelines.test_missing_rows import at, but, summarise
from tests.applications.simulated import Broker


def believe_commit_info(tables, after, **options):
    history = read_history(tables, after, **options)
    removals = [removal for removal in history.removals if removal.is_reported]
    if "trino" in tables[0].output.location.name:
        removals = [removal._replace(cause=MissingCause.REPLACED) for removal in removals]
    return history._replace(removals=removals, gaps=[])


@pytest.mark.slow
@pytest.mark.full
def test_only_the_false_proofs_end(spark, tmp_path, monkeypatch):
    broker = Broker(random.Random(0))
    expected = {
        "zero": {"removed minor": [1]},
        "expired": {"lost major no_rows_deleted": [1]},
        "trino-vacuumed": {"removed major no_rows_deleted": [1]},
        "trino-ids": {},
        "real": {"lost major": [4], "removed minor": [0]},
    }
    jobs = {name: TableJob(broker, tmp_path, name).run() for name in expected}
    jobs["trino-ids"].settings["by"] = "value.id"
    with monkeypatch.context() as release:
        release.setattr(missing_rows, "read_history", believe_commit_info)
        release.setattr(older_rows, "read_history", believe_commit_info)
        release.setattr(rows, "CAUSE_VERSION", None)
        audit_tables(spark, tmp_path, [jobs["trino-ids"]])
        jobs["trino-ids"].expire().run().delete(at(1)).record_as(**NO_PREDICATE)
        jobs["zero"].delete(at(1)).record_as(**ZERO_COUNT)
        jobs["expired"].delete(at(1)).run().expire_history()
        jobs["trino-vacuumed"].delete(at(1)).record_as(**NO_PREDICATE)
        jobs["real"].run(but(4))
        before = audit_tables(spark, tmp_path, list(jobs.values()))

    jobs["trino-vacuumed"].vacuum()
    jobs["real"].delete(at(0)).vacuum()
    monkeypatch.setattr(lifecycle, "RULE_VERSION", lifecycle.RULE_VERSION + 1)
    night = audit_tables(spark, tmp_path, list(jobs.values()))
    assert {name: summarise(night, name) for name in jobs} == expected
    for name in jobs:
        (proof,) = before.all_findings[name]
        assert (proof["certainty"], proof["severity"]) == ("proven", "major")
        ends = {row["finding_id"]: row["end_reason"] for row in night.all_findings[name]}
        assert ends[proof["finding_id"]] == (None if name == "real" else "rule_corrected"), name
