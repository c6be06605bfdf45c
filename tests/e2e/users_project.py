"""The tests of a project with its own `jobs`, `pipeline` and `schemas`. `test_wheel.py` copies and runs them."""

import os
from importlib import import_module

from confluent_kafka import Producer

import kafka_transaction_audit as kta


def test_the_fixture(kafka_audit):
    servers = os.environ["BOOTSTRAP_SERVERS"]
    producer = Producer({"bootstrap.servers": servers, "transactional.id": "billing"})
    producer.init_transactions()
    producer.begin_transaction()
    for key in ("a", "b", "a"):
        producer.produce("invoices", key=key, value="1")
    producer.commit_transaction()
    run = kafka_audit(servers, unique="invoices")
    outcomes = {check["name"]: check["outcome"] for check in run.summary["expectations"]}
    assert outcomes["records.unique.invoices"] == "failed"


def test_the_api():
    run = kta.audit(kta.SAMPLES["hanging"], output="audits")
    assert "hanging_transaction" in set(run.findings.code)
    names = run.spark.sparkContext.parallelize(["schemas", "pipeline", "jobs.nightly"], 1)
    assert names.map(lambda name: import_module(name).OWNER).collect() == ["user"] * 3


def test_the_project_keeps_its_modules():
    import pipeline
    import schemas
    from jobs import nightly

    assert pipeline.OWNER == schemas.OWNER == nightly.OWNER == "user"
