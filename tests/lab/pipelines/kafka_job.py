"""A Structured Streaming job that reads Kafka until it has caught up. It runs in `job_shell`."""

import json
from pathlib import Path

from pyspark.errors import AnalysisException, IllegalArgumentException, StreamingQueryException

COLUMNS = ("topic", "partition", "offset", "string(value) AS value")


def run_job(spark, folder, *, options, checkpoint, app_id, trigger, crashes_after):
    """Appends to `rows.jsonl` in the folder, or with an `app_id` to its Delta table. `error.txt` says why it failed.

    `trigger` is availableNow, once, or None for a job that keeps running. With `crashes_after`, the job writes so
    many rows of its first batch, and then fails. A Delta table gets the whole batch.
    """
    folder = Path(folder)

    def write(batch, batch_id):
        if app_id:
            identity = {"txnAppId": app_id, "txnVersion": batch_id}
            batch.write.save(str(folder / "table"), format="delta", mode="append", **identity)
        else:
            with (folder / "rows.jsonl").open("a") as file:
                for row in batch.collect()[:crashes_after]:
                    print(json.dumps(row.value), file=file)
        if crashes_after is not None:
            raise RuntimeError("The job crashes before its commit.")

    error = ""
    try:
        rows = spark.readStream.load(format="kafka", **options).selectExpr(*COLUMNS)
        writer = rows.writeStream.foreachBatch(write)
        if trigger:
            writer = writer.trigger(**{trigger: True})
        query = writer.start(checkpointLocation=checkpoint)
        try:
            query.awaitTermination() if trigger else query.processAllAvailable()
        finally:
            query.stop()
    except (AnalysisException, IllegalArgumentException, StreamingQueryException) as failure:
        error = str(failure)
    (folder / "error.txt").write_text(error)
