"""A new life of `tests.lab.producers.life`. The audit reads the running brokers, and the outboxes in PostgreSQL."""

import multiprocessing
import re
from concurrent.futures import ProcessPoolExecutor

import pytest
import yaml

import kafka_transaction_audit as kta
from pipeline.model.installation import ROOT
from pipeline.model.verdict import Verdict
from pipeline.spark import session
from tests.applications.by_id.sends.recorded_producers import (
    check_damage,
    declare_producer,
    read_answer,
    read_truth,
)
from tests.broker.conftest import VERSIONS
from tests.lab.artifacts import fetch_files
from tests.lab.postgres import PASSWORD
from tests.lab.producers.life import CORRECT, DESIGNS, OUTBOXES, live

pytestmark = [pytest.mark.broker, pytest.mark.spark, pytest.mark.slow, pytest.mark.full]


@pytest.mark.parametrize("version", VERSIONS)
def test_the_audit_agrees_with_the_producers_and_a_consumer(version, tmp_path, monkeypatch):
    folder = tmp_path / "recording"
    with live(version, tmp_path) as life:
        life.write_results(folder)
        check_damage(folder)
        database = describe_database(life.postgres.port)
        monkeypatch.setenv(database["password_variable"], PASSWORD)
        # A session keeps its catalogs, and each life has another port.
        with ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as pool:
            answers, verdicts = pool.submit(
                audit, life.lab.cluster.bootstrap, folder, database
            ).result()

    assert answers == {name: read_truth(folder, name) for name in DESIGNS}
    assert verdicts == (Verdict.FAILED, Verdict.PASSED)


def describe_database(port):
    """Takes the settings from the guide."""
    section = (ROOT / "docs/guides/lake-tables.md").read_text().split("# PostgreSQL\n")[1]
    (database,) = yaml.safe_load(re.findall(r"```yaml\n(.*?)```", section, re.DOTALL)[0])[
        "databases"
    ]
    (jar,) = fetch_files("postgresql-driver", "org.postgresql:postgresql:42.7.7").rglob(
        "*postgresql*.jar"
    )
    url = database["url"].replace("localhost:5432", f"127.0.0.1:{port}")
    return database | {"url": url, "jar": str(jar)}


def declare(folder, name):
    entry = declare_producer(folder, name)
    if name in OUTBOXES:
        entry["sent"] = {"table": f"db.public.{name}", "time": "created_at"}
    return entry


def audit(bootstrap, folder, database):
    """Returns the answer for each producer, and the verdicts for all of them and for the correct ones."""
    spark = session.build()
    of_all, of_correct = (
        kta.audit(
            bootstrap_servers=bootstrap,
            output=folder / scope,
            settings={
                "applications": [declare(folder, name) for name in names],
                "databases": [database],
            },
            scope=scope,
            spark=spark,
        )
        for names, scope in ((DESIGNS, "cluster"), (CORRECT, "topics"))
    )
    answers = {name: read_answer(of_all, name) for name in DESIGNS}
    session.end(spark)
    return answers, (of_all.verdict, of_correct.verdict)
