"""Streaming queries from `orders` into Delta tables in the working folder. They share one JVM.

Arguments: the broker's address, and the JARs of Spark's Kafka source. Files in the working folder are commands, and are
removed when they are done: `crash` kills the JVM after the next write of `foreachBatch`, and `optimize` runs OPTIMIZE.
"""

import signal
import sys
from pathlib import Path

from pyspark import SparkContext
from pyspark.sql import DataFrame, SparkSession

from pipeline.spark import session

JOBS = ("spark-correct", "spark-earliest", "spark-latest", "spark-foreach", "spark-uncommitted")
OPTIMIZED = ("spark-correct", "spark-foreach")
_SETTINGS = (
    "spark.sql.shuffle.partitions=1",
    "spark.databricks.delta.snapshotPartitions=1",
    "spark.sql.codegen.wholeStage=false",
)


def _locate_table(job: str) -> Path:
    return Path("tables", job).absolute()


def _append(batch: DataFrame, _batch_id: int) -> None:
    batch.write.format("delta").mode("append").save(str(_locate_table("spark-foreach")))
    if Path("crash").exists():
        assert SparkContext._gateway is not None
        Path("crash").unlink()
        SparkContext._gateway.proc.kill()
        signal.raise_signal(signal.SIGKILL)


def _start_query(spark: SparkSession, bootstrap: str, job: str) -> None:
    skips = job == "spark-latest" and _locate_table(job).exists()
    options = {
        "kafka.bootstrap.servers": bootstrap,
        "subscribe": "orders",
        "startingOffsets": "latest" if skips else "earliest",
    }
    if job != "spark-uncommitted":
        options["kafka.isolation.level"] = "read_committed"
    records = spark.readStream.format("kafka").options(**options).load()
    rows = records.selectExpr("topic", "partition", "offset", "string(key) AS order_id")
    writer = rows.writeStream.trigger(processingTime="1 second")
    writer = writer.option("checkpointLocation", str(Path("checkpoints", job).absolute()))
    if job == "spark-foreach":
        writer.foreachBatch(_append).start()
    else:
        writer.format("delta").start(str(_locate_table(job)))


def run_jobs(bootstrap: str, jars: str) -> None:
    options = ["--jars", jars, *(word for setting in _SETTINGS for word in ("--conf", setting))]
    spark = session.build(options=options, input_bytes=0, java_flags=["-XX:ParallelGCThreads=1"])
    for job in JOBS:
        _start_query(spark, bootstrap, job)
    while not spark.streams.awaitAnyTermination(1):
        if Path("optimize").exists():
            for job in OPTIMIZED:
                spark.sql(f"OPTIMIZE delta.`{_locate_table(job)}`")
            Path("optimize").unlink()


if __name__ == "__main__":
    run_jobs(*sys.argv[1:])
