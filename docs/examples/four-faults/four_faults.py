"""Reads Kafka's logs, and writes the four faults as Delta tables: `spark-submit four_faults.py LOGS LAKE`."""

import sys

from pyspark.sql import SparkSession

import kafka_transaction_audit as kta
from kafka_transaction_audit import transforms

source, lake = sys.argv[1:]
spark = (
    SparkSession.builder.appName("kafka-faults")
    .config("spark.sql.extensions", "io.delta.sql.DeltaSparkSessionExtension")
    .config("spark.sql.catalog.spark_catalog", "org.apache.spark.sql.delta.catalog.DeltaCatalog")
    .getOrCreate()
)

logs = kta.read_logs(source, spark=spark)
batches, state, extent = logs.batches.cache(), logs.transaction_state.cache(), logs.extent
open_transactions = transforms.open_transactions(batches, state, extent)

tables = {
    "duplicates": transforms.duplicates(batches),
    "zombie_writes": transforms.zombie_writes(batches, state, extent),
    # A transaction with the status unknown may hang too.
    "hanging_transactions": open_transactions.where("status != 'running'"),
    "offset_races": transforms.offset_races(
        logs.offset_commits, batches, logs.group_records, extent
    ),
    # Unless this table is empty, the tables above can lack faults.
    "gaps": logs.gaps,
    "unreadable": logs.unreadable,
}
for name, rows in tables.items():
    rows.write.format("delta").save(f"{lake}/{name}")
    print(name, spark.read.format("delta").load(f"{lake}/{name}").count())
