"""The input of all jobs in this folder."""

from pyspark.sql import DataFrame, SparkSession


def read_orders(spark: SparkSession) -> DataFrame:
    return (
        spark.readStream.format("kafka")
        .option("kafka.bootstrap.servers", "localhost:9092")
        # Without this option, Spark also reads the records of aborted transactions.
        .option("kafka.isolation.level", "read_committed")
        .option("subscribe", "orders")
        .option("startingOffsets", "earliest")
        .load()
        .selectExpr("topic", "partition", "offset", "string(key) AS key", "string(value) AS body")
    )
