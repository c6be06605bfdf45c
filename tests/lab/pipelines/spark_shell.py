"""Runs pieces of code in one Spark session. Each line of the input is one as JSON, and gets one line as its answer.

Arguments: a file for Spark's log, and options of spark-submit.
"""

import json
import sys
from pathlib import Path


def serve(spark):
    for line in sys.stdin:
        exec(json.loads(line), {"spark": spark})
        print("done", flush=True)


if __name__ == "__main__":
    from pipeline.spark import session

    spark = session.build(log=Path(sys.argv[1]), options=sys.argv[2:], input_bytes=0)
    try:
        serve(spark)
    finally:
        session.end(spark)
