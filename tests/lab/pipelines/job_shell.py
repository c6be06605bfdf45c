"""Does what `spark_shell` does in a user's own session, which needs no audit and can be of any release of Spark."""

from pyspark.sql import SparkSession

from tests.lab.pipelines.spark_shell import serve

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
        serve(spark)
