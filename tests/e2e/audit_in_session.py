"""The program that `test_spark_releases.py` runs on each Spark: `python audit_in_session.py CASES RESULT`.

It audits in a running session with Spark's default settings, as a notebook on a platform would. CASES is a JSON file
with the input and the settings of each audit. The file imports nothing of the tests.
"""

import json
import sys
from pathlib import Path

import pyspark
from pyspark.sql import SparkSession

import kafka_transaction_audit as kta

TABLES = ("gold.metric", "gold.figure", "silver.transaction", "silver.partition_txn", "silver.lso")


def describe_run(run: kta.Run) -> dict[str, object]:
    """Returns what has to be the same on every Spark."""
    description = {
        "exit_code": run.exit_code,
        "findings": json.loads(run.findings.drop(columns="run_id").to_json(orient="records")),
        "expectations": run.summary["expectations"],
        "could_not_judge": run.summary["could_not_judge"],
    }
    for name in TABLES:
        rows = run.table(name).to_json(orient="records", lines=True, double_precision=6)
        description[name] = sorted(rows.splitlines())
    return description


def count_source_rows(spark: SparkSession) -> int | str:
    """Returns how many batches `kafka_segments` finds in a sample, or why it refuses."""
    try:
        from kafka_transaction_audit.pipeline.spark import source
    except kta.UsageError as error:
        return str(error)
    source.register(spark)
    return spark.read.format(source.FORMAT).load(str(kta.SAMPLES["hanging"])).count()


def main(cases: Path, result: Path) -> None:
    spark = SparkSession.builder.master("local[2]").getOrCreate()
    settings_before = dict(spark.sql("SET").collect())
    runs = {
        name: kta.audit(logs, spark=spark, settings={"run_id": "tonight", **settings})
        for name, (logs, settings) in json.loads(cases.read_text()).items()
    }
    tracker = spark.sparkContext.statusTracker()
    stages = (tracker.getJobInfo(job).stageIds for job in tracker.getJobIdsForGroup())
    sizes = (tracker.getStageInfo(stage) for of_job in stages for stage in of_job)
    most_tasks = max(stage.numTasks for stage in sizes if stage is not None)
    first = next(iter(runs.values()))
    answer = first.sql("SELECT count(*) AS n FROM bronze_batch WHERE run_id = :run_id")
    results = {
        "spark": pyspark.__version__,
        "most_tasks": most_tasks,
        "changed_settings": sorted(
            dict(spark.sql("SET").collect()).items() ^ settings_before.items()
        ),
        "batches": int(answer.n[0]),
        "source_batches": count_source_rows(spark),
        "runs": {name: describe_run(run) for name, run in runs.items()},
    }
    result.write_text(json.dumps(results))


if __name__ == "__main__":
    main(*map(Path, sys.argv[1:]))
