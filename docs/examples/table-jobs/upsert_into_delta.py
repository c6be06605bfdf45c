"""Merges the newest order of each key into a Delta table, and ends. A tombstone deletes its row."""

from orders_topic import read_orders
from pyspark.sql import DataFrame, SparkSession


def merge(batch: DataFrame, batch_id: int) -> None:
    batch.createOrReplaceTempView("changes")
    batch.sparkSession.sql("""
        MERGE INTO delta.`/lake/latest` AS old
        USING (SELECT newest.* FROM (
            SELECT max_by(struct(*), offset) AS newest FROM changes GROUP BY key)) AS new
        ON old.key = new.key
        WHEN MATCHED AND new.body IS NULL THEN DELETE
        WHEN MATCHED THEN UPDATE SET *
        WHEN NOT MATCHED AND new.body IS NOT NULL THEN INSERT *""")


spark = SparkSession.builder.getOrCreate()
rows = read_orders(spark)
writer = rows.writeStream.trigger(availableNow=True)
spark.createDataFrame([], rows.schema).write.save("/lake/latest", format="delta", mode="ignore")
query = writer.foreachBatch(merge).start(checkpointLocation="/checkpoints/latest")
query.awaitTermination()
