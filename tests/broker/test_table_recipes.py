"""Runs the jobs, settings and repairs of docs/guides/lake-tables.md, with only their paths and ports replaced."""

import json
import re
import shutil
import subprocess
import sys
from contextlib import contextmanager

import pytest
import yaml

import kafka_transaction_audit as kta
from pipeline.model.installation import ROOT
from tests.broker.conftest import VERSIONS
from tests.e2e import oldest_spark
from tests.e2e.processes import build_environment, run_command
from tests.lab.artifacts import fetch_spark_source, find_cache
from tests.lab.clients import start_producer
from tests.lab.lab import AUDIT_SETTINGS
from tests.lab.postgres import run_postgres
from tests.support.counts import IS_LARGE

pytestmark = [
    pytest.mark.broker,
    pytest.mark.spark,
    pytest.mark.slow,
    pytest.mark.full,
    pytest.mark.parametrize("lab", VERSIONS if IS_LARGE else VERSIONS[:1], indirect=True),
]

GUIDE = (ROOT / "docs/guides/lake-tables.md").read_text()
JOBS = ROOT / "docs/examples/table-jobs"
JOB_MODULES = {
    "Delta": "append_to_delta",
    "Upserts into Delta": "upsert_into_delta",
    "Iceberg": "append_to_iceberg",
    "PostgreSQL": "append_to_postgresql",
}
DECLARATION_TITLES = {"Delta": "A job that appends", "Upserts into Delta": "A job that upserts"}


class Recipe:
    def __init__(self, lab, folder, title, *, python=sys.executable, port=0):
        self.lab, self.folder, self.title, self.python = lab, folder, title, python
        self.topic = title.lower()
        self.port = port
        self.guide = self.adapt(GUIDE)
        for file in JOBS.glob("*.py"):
            (folder / file.name).write_text(self.adapt(file.read_text()))
        catalog_settings = "" if title == "Delta" else self.quote(title, "properties")
        self.properties = catalog_settings + f"spark.jars.ivy {find_cache()}/packages\n"
        (folder / "spark.conf").write_text(self.properties)
        self.options = ["--properties-file", str(folder / "spark.conf")]
        lab.ask.create(self.topic, 1)
        self.producer = start_producer(lab, self.topic)

    def adapt(self, text):
        return (
            re.sub(r"/(lake|checkpoints)/", rf"{self.folder}/\1/", text)
            .replace("localhost:9092", self.lab.cluster.bootstrap)
            .replace("localhost:5432", f"127.0.0.1:{self.port}")
            .replace('"orders"', f'"{self.topic}"')
            .replace("'orders'", f"'{self.topic}'")
        )

    def quote(self, title, language):
        section = self.guide.split(f"# {title}\n")[1].split("\n##")[0]
        return "".join(re.findall(rf"```{language}\n(.*?)```", section, re.DOTALL))

    def read_declarations(self, title):
        text = self.quote(DECLARATION_TITLES.get(title, title), "yaml")
        return yaml.safe_load(text)["applications"]

    @contextmanager
    def start_spark(self, *options, **variables):
        command = [self.python, "-m", "tests.lab.pipelines.spark_shell", self.folder / "job.log"]
        with subprocess.Popen(
            [*command, *self.options, *options],
            cwd=ROOT,
            env=build_environment(**variables),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        ) as self.shell:
            self.execute(f"import sys; sys.path.append({str(self.folder)!r})")
            yield

    def execute(self, code):
        print(json.dumps(code), file=self.shell.stdin, flush=True)
        assert self.shell.stdout.readline() == "done\n"

    def run_job(self, title):
        self.execute(f"import runpy; runpy.run_module({JOB_MODULES[title]!r})")

    def send(self, keys, value=b"order", *, is_aborted=False):
        self.producer.begin_transaction()
        for key in keys:
            self.producer.produce(self.topic, value, key)
        self.producer.flush()
        (self.producer.abort_transaction if is_aborted else self.producer.commit_transaction)()
        self.lab.wait_for_state(self.topic, "CompleteAbort" if is_aborted else "CompleteCommit")

    def repeat_ten_records(self, *other_jobs):
        """The job loses its checkpoint after ten records, and five more follow."""
        self.send("abcdefghij")
        for title in (self.title, *other_jobs):
            self.run_job(title)
        shutil.rmtree(self.folder / "checkpoints/orders")
        self.send("ax", is_aborted=True)
        self.send("abk")
        self.send("bc", None)
        for title in (self.title, *other_jobs):
            self.run_job(title)

    def require_each_record_once(self, table):
        offsets = [*range(10), 14, 15, 16, 18, 19]
        self.execute(
            f"assert sorted(row.offset for row in spark.table({table!r}).collect()) == {offsets}"
        )

    def audit(self, *titles):
        """Returns the exit code, and the arrived, lost and repeated records of each job."""
        jobs = [
            job | {"max_delay": "0s"}
            for title in (self.title, *titles)
            for job in self.read_declarations(title)
        ]
        settings, output = self.folder / "audit.yaml", self.folder / "output"
        settings.write_text(json.dumps(AUDIT_SETTINGS | {"applications": jobs}))
        done = run_command(
            *(
                self.python,
                "-m",
                "jobs",
                "--bootstrap-server",
                self.lab.cluster.bootstrap,
                "--incremental",
            ),
            *("--output", output, "--conf", settings, "--spark", *self.options),
            cwd=ROOT,
        )
        assert done.returncode in (0, 1), done.stdout + done.stderr
        assert not any(b"YOUR_PASSWORD" in file.read_bytes() for file in output.glob("runs/*/*.*"))
        rows = kta.open_run(output).table("silver.delivery").sort_values("group_id")
        return done.returncode, rows[
            ["arrived_count", "lost_count", "repeated_count"]
        ].values.tolist()


def test_delta(lab, tmp_path):
    recipe, upserts = Recipe(lab, tmp_path, "Delta"), "Upserts into Delta"
    with recipe.start_spark("--jars", fetch_spark_source()):
        recipe.repeat_ten_records(upserts)
        assert recipe.audit(upserts) == (1, [[11, 0, 0], [15, 0, 10]])
        recipe.execute(recipe.quote("Duplicates in Delta", "python"))
        recipe.require_each_record_once(f"delta.`{tmp_path}/lake/orders`")


def test_iceberg(lab, tmp_path):
    recipe = Recipe(lab, tmp_path, "Iceberg", python=oldest_spark.make_python(tmp_path / "venv"))
    runtime = re.search(r"spark\.jars\.packages (.*)", recipe.properties)[1]
    source = f"org.apache.spark:spark-sql-kafka-0-10_2.13:{oldest_spark.VERSION}"
    with recipe.start_spark(
        "--packages", f"{runtime},{source}", **oldest_spark.trust_this_machine()
    ):
        recipe.repeat_ten_records()
        assert recipe.audit() == (1, [[15, 0, 10]])
        recipe.execute(recipe.quote("Duplicates in Iceberg", "python"))
        recipe.require_each_record_once("lake.shop.orders")


@pytest.fixture
def postgres():
    with run_postgres() as server:
        yield server


def test_postgresql(lab, tmp_path, postgres):
    recipe = Recipe(lab, tmp_path, "PostgreSQL", port=postgres.port)
    with recipe.start_spark("--jars", fetch_spark_source()):
        recipe.repeat_ten_records()
        assert recipe.audit() == (1, [[15, 0, 10]])
        postgres.execute(recipe.quote("Duplicates in PostgreSQL", "sql"))
        recipe.require_each_record_once("db.public.orders")
