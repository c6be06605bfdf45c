"""The program that `test_transforms.py` runs on each Spark: `python transforms_in_session.py RESULT`.

It calls every function in a session with Spark's default settings. The file imports nothing of the tests.
"""

import json
import os
import sys
from pathlib import Path

from pyspark.sql import SparkSession

import kafka_transaction_audit as kta
from kafka_transaction_audit import transforms

builder = SparkSession.builder
spark = (builder if "SPARK_REMOTE" in os.environ else builder.master("local[2]")).getOrCreate()
settings = spark.sql("SET").collect()

logs = kta.read_logs(kta.SAMPLES["shop"], spark=spark)
both = logs.batches, logs.transaction_state, logs.extent
offsets = logs.offset_commits, logs.batches, logs.group_records
tombstone = spark.sql(
    "SELECT X'0000000161' AS key, binary(NULL) AS value, 0 AS partition, 0 AS `offset`, "
    "timestamp_millis(1) AS timestamp"
)
frames = {
    "replicas": logs.replicas,
    "producer_history": transforms.producer_history(logs.batches),
    "duplicates": transforms.duplicates(logs.batches),
    "coordinator_history": transforms.coordinator_history(logs.transaction_state),
    "transactions": transforms.transactions(logs.transaction_state),
    "open_transactions": transforms.open_transactions(*both),
    "zombie_writes": transforms.zombie_writes(*both),
    "offset_history": transforms.offset_history(*offsets),
    "offset_races": transforms.offset_races(*offsets, logs.extent),
    "decode_transaction_state": transforms.decode_transaction_state(tombstone),
}
results = {name: sorted(map(repr, rows.collect())) for name, rows in frames.items()}

assert logs.unreadable.count() == logs.gaps.count() == 0
assert spark.sql("SET").collect() == settings
assert spark.sql("SHOW VIEWS").collect() == []
Path(sys.argv[1]).write_text(json.dumps({"spark": spark.version, "rows": results}))
