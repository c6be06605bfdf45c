"""Two nights of five real jobs (Kafka 4.1.0, Spark 4.2.0, Delta 4.4.0).

Before the second night, `accounts` did not merge one batch, and `alerts` began a new checkpoint at `latest`.
That batch has new values for 11 keys, and the tombstone of a twelfth key, whose row has stayed.
"""

import shutil
from collections import defaultdict
from pathlib import Path
from shutil import unpack_archive

import pytest

import kafka_transaction_audit as kta

pytestmark = [pytest.mark.slow, pytest.mark.full]


def declare_jobs(folder):
    offsets = {"partition": "partition", "offset": "offset"}
    lake = folder / "lake"
    jobs = {
        "customers": {
            "outputs": {"table": lake / "customers", "key": "key", **offsets},
            "upserts": True,
        },
        "accounts": {
            "outputs": {"table": lake / "accounts", "key": "key", **offsets},
            "upserts": True,
        },
        "taps": {"outputs": {"table": lake / "taps"}, "by": "value.id", "deduplicates": True},
        "alerts": {
            "outputs": {"query": f"SELECT * FROM delta.`{lake}/alerts`", **offsets},
            "where": "int(get_json_object(string(value), '$.amount')) > 2",
        },
        "claims": {
            "outputs": [{"table": lake / name, **offsets} for name in ("claims", "claims_bad")],
            "outputs_per_input": 1,
        },
    }
    return [
        job | {"checkpoint": folder / "checkpoints" / name, "max_delay": "5s"}
        for name, job in jobs.items()
    ]


def test_only_the_faulty_jobs_fail_with_their_exact_records(spark, tmp_path):
    unpack_archive(Path(__file__).with_name("five-jobs.tar.gz"), tmp_path)
    now = tmp_path / "now"
    settings = {"applications": declare_jobs(now), "incremental": True}
    lost_in_second_night = {
        ("accounts", 0): {20, 21, 22, 23, 24, 25},
        ("accounts", 1): {20, 21, 22, 23, 24, 25},
        ("alerts", 0): {20, 21, 23, 24, 25},
        ("alerts", 1): {20, 21, 24, 25, 26},
    }
    for night, lost in (("night-1", {}), ("night-2", lost_in_second_night)):
        shutil.rmtree(now, ignore_errors=True)
        (tmp_path / night).rename(now)
        run = kta.audit(now / "kafka", output=tmp_path / "output", settings=settings, spark=spark)
        rows = run.table("silver.delivery")
        assert list(rows.obstacle_text.dropna()) == []
        assert (rows.arrived_count > 0).all()
        findings = run.findings[run.findings.code == "delivery"]
        assert sorted(findings[["topic", "class", "certainty"]].values.tolist()) == [
            [topic, "lost", "proven"] for topic, partition in lost if partition == 0
        ]
        offsets = defaultdict(set)
        for row in run.table("silver.delivery_range").itertuples():
            offsets[row.topic, row.partition].update(range(row.first_offset, row.last_offset + 1))
        assert offsets == lost
