"""Appends the new orders to a Delta table, and ends."""

from orders_topic import read_orders
from pyspark.sql import SparkSession

spark = SparkSession.builder.getOrCreate()
rows = read_orders(spark)
writer = rows.writeStream.trigger(availableNow=True)
query = writer.start("/lake/orders", format="delta", checkpointLocation="/checkpoints/orders")
query.awaitTermination()
