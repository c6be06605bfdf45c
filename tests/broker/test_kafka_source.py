"""Runs the example of docs/guides/dataframes.md that reads `__transaction_state` with Spark's own Kafka source."""

import json
import re
import subprocess
import sys

import pytest

from pipeline.model.installation import ROOT
from tests.broker.conftest import VERSIONS
from tests.e2e.processes import build_environment
from tests.lab.artifacts import fetch_spark_source
from tests.lab.clients import start_producer

pytestmark = [pytest.mark.broker, pytest.mark.spark, pytest.mark.slow, pytest.mark.full]


@pytest.mark.parametrize("lab", VERSIONS[:1], indirect=True)
def test_the_example_of_the_guide_lists_the_transactions(lab, tmp_path):
    lab.ask.create("orders", 1)
    producer = start_producer(lab, "order-writer")
    for _ in range(3):
        producer.begin_transaction()
        producer.produce("orders", b"order")
        producer.commit_transaction()

    guide = (ROOT / "docs/guides/dataframes.md").read_text()
    blocks = re.findall(r"^```python\n(.*?)^```", guide, re.M | re.S)
    (example,) = (block for block in blocks if 'format("kafka")' in block)
    example = example.replace("broker:9092", lab.cluster.bootstrap)
    shell = [sys.executable, "-m", "tests.lab.pipelines.spark_shell", tmp_path / "spark.log"]
    done = subprocess.run(
        [*shell, "--jars", fetch_spark_source()],
        input=json.dumps(f"from kafka_transaction_audit import transforms\n{example}"),
        cwd=ROOT,
        env=build_environment(),
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stderr
    rows = [line for line in done.stdout.splitlines() if "order-writer" in line]
    assert ["COMMIT" in row for row in rows] == [True] * 3
