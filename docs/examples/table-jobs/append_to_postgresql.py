"""Appends the new orders to a table of PostgreSQL, and ends. It needs the catalog `db`.

If the job fails before its checkpoint is updated, it writes that batch again. The audit reports
those records as repeated.
"""

from orders_topic import read_orders
from pyspark.sql import DataFrame, SparkSession


def insert(batch: DataFrame, batch_id: int) -> None:
    batch.writeTo("db.public.orders").append()


spark = SparkSession.builder.getOrCreate()
rows = read_orders(spark)
writer = rows.writeStream.trigger(availableNow=True)
spark.sql("""CREATE TABLE IF NOT EXISTS db.public.orders
    (topic string, partition int, offset bigint, key string, body string)""")
query = writer.foreachBatch(insert).start(checkpointLocation="/checkpoints/orders")
query.awaitTermination()
