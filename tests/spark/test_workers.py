"""What Python workers of a local run import, and the Parquet files that they write."""

import sys
from collections.abc import Iterator
from pathlib import Path

import pandas as pd
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from pyspark.sql import SparkSession
from pyspark.sql.functions import pandas_udf

from pipeline.spark.daemon import drop_archives
from pipeline.storage import parquet
from schemas.table import Column, OneRun, Table

NUMBERS = Table(
    "gold",
    "number",
    "Numbers.",
    (
        Column("name", "string", "Name."),
        Column("offset", "bigint", "Offset."),
        Column("all", "array<struct<topic:string,offset:bigint>>", "More."),
    ),
    ("name",),
    since=(1, 0),
    history=OneRun.INDEPENDENT,
)


def test_archives_of_spark_leave_the_path() -> None:
    search_path = ["", "/spark/python/lib/pyspark.zip", "/spark/python/lib/py4j-0.10.9.9-src.zip"]
    kept = ["/code", "/code/jobs.zip", "/usr/lib/python311.zip"]
    assert drop_archives(search_path + kept) == ["", *kept]


@pytest.mark.spark
def test_workers_begin_with_the_pipeline_imported_from_compiled_files(spark: SparkSession) -> None:
    def list_files(batches: Iterator[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
        for _ in batches:
            names = ["pyspark.worker", "py4j", "pipeline.run.stages.producers"]
            files = [str(sys.modules[name].__file__) for name in names if name in sys.modules]
            yield pa.RecordBatch.from_pydict({"file": files})

    files = [row["file"] for row in spark.range(1).mapInArrow(list_files, "file string").collect()]
    assert len(files) == 3
    assert not [file for file in files if ".zip" in file]


@pytest.mark.spark
def test_pandas_functions_of_a_user_work_in_these_workers(spark: SparkSession) -> None:
    def name_odd(numbers):
        return numbers.map({1: "one"}).astype("category")

    def ignore_input(_):
        yield pd.DataFrame({"count": pd.Series([None, 2], dtype="Int64")})

    numbers = spark.range(0, 2, 1, 1)
    assert numbers.mapInPandas(ignore_input, "count long").collect() == [(None,), (2,)]
    assert numbers.select(pandas_udf(name_odd, "string")("id")).collect() == [(None,), ("one",)]


@pytest.mark.spark
def test_numbers_that_hardly_repeat_are_written_as_differences(
    spark: SparkSession, tmp_path: Path
) -> None:
    rows = [
        {"name": "a", "offset": at * at, "all": [{"topic": "t", "offset": at}]} for at in range(9)
    ]
    batch = pa.Table.from_pylist(rows).to_batches()[0]

    assert len(parquet.write([(NUMBERS, batch)], {NUMBERS.name: str(tmp_path)}, "run_id=one")) == 1
    [file] = tmp_path.rglob("*.parquet")
    group = pq.ParquetFile(file).metadata.row_group(0)
    columns = [group.column(index) for index in range(group.num_columns)]
    assert ["DELTA_BINARY_PACKED" in column.encodings for column in columns] == [
        False,
        True,
        False,
        True,
    ]
    assert [column.has_dictionary_page for column in columns] == [True, False, True, False]
    read = spark.read.parquet(str(file)).orderBy("offset").collect()
    assert [row.asDict(recursive=True) for row in read] == rows
