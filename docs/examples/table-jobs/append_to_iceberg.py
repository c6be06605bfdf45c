"""Appends the new orders to an Iceberg table, and ends. It needs the catalog `lake`."""

from orders_topic import read_orders
from pyspark.sql import SparkSession

spark = SparkSession.builder.getOrCreate()
rows = read_orders(spark)
writer = rows.writeStream.trigger(availableNow=True)
query = writer.toTable(
    "lake.shop.orders", format="iceberg", checkpointLocation="/checkpoints/orders"
)
query.awaitTermination()
