"""Runs pieces of code in one Spark session. Each line of the input is one as JSON, and gets one line as its answer.

It stands for a user's job, so it imports nothing of the audit.
"""

import json
import sys

from pyspark.sql import SparkSession

SETTINGS = {
    "spark.master": "local[2]",
    "spark.ui.enabled": "false",
    "spark.sql.shuffle.partitions": "2",
    "spark.databricks.delta.snapshotPartitions": "2",
    "spark.sql.extensions": "io.delta.sql.DeltaSparkSessionExtension",
    "spark.sql.catalog.spark_catalog": "org.apache.spark.sql.delta.catalog.DeltaCatalog",
}

if __name__ == "__main__":
    with SparkSession.builder.config(map=SETTINGS).getOrCreate() as spark:
        for line in sys.stdin:
            exec(json.loads(line), {"spark": spark})
            print("done", flush=True)
