"""`python publish_in_session.py OUTPUT PAGE` publishes to a catalog in a user's session, and runs the manual's queries.

OUTPUT is one of `tests/storage/released.py`. The file imports nothing of the tests.
"""

import os
import re
import sys
from pathlib import Path

from kafka_transaction_audit.pipeline.spark.session import find_delta_jars
from pyspark.sql import SparkSession

import kafka_transaction_audit as kta


def main(output: str, page: str) -> None:
    def list_blocks(language: str) -> list[str]:
        return re.findall(rf"^```{language}\n(.*?)^```", Path(page).read_text(), re.M | re.S)

    settings = dict(map(str.split, list_blocks("text")[0].splitlines()))
    settings["spark.driver.extraClassPath"] = os.pathsep.join(find_delta_jars())
    settings["spark.databricks.delta.snapshotPartitions"] = "1"
    spark = SparkSession.builder.master("local[2]").config(map=settings).getOrCreate()

    def run_alert(program: str) -> list[str]:
        alerts: list[str] = []
        program = re.sub("/checkpoints|/path/to", os.getcwd(), program)
        exec(program, {"spark": spark, "print": lambda *words: alerts.append(words[1])})
        return sorted(alerts)

    def publish_and_alert(run_id: str) -> list[str]:
        kta.open_run(output, run_id, spark=spark).publish("kafka_audit")
        return run_alert(list_blocks("python")[0])

    grave = kta.open_run(output, "monday").findings.query("severity in ('critical', 'major')")
    grave_ids = sorted(grave.finding_id.str[:8])
    assert publish_and_alert("monday") == grave_ids != []
    assert publish_and_alert("tuesday") == []
    runs, findings, hours, latencies = (spark.sql(query).collect() for query in list_blocks("sql"))
    assert [(row.run_id, row.verdict) for row in runs] == [("tuesday", "failed")]
    assert sum(row.findings for row in findings if row.severity != "minor") == len(grave)
    # Both runs have audited the same logs.
    commits = kta.open_run(output, "monday").table("gold.metric", name="transactions_committed")
    assert sum(row.commits for row in hours) == commits.value.sum() > 0
    assert latencies

    # The page says how to change the alert for a folder.
    (for_folder,) = re.findall(r"call `(\.load\(.*?\))` instead of `(.*?)`", Path(page).read_text())
    kta.open_run(output, "monday", spark=spark).publish(f"{os.getcwd()}/lakehouse")
    program = list_blocks("python")[0].replace(*reversed(for_folder))
    assert run_alert(program.replace("kafka-audit", "of-folder")) == grave_ids


if __name__ == "__main__":
    main(*sys.argv[1:])
