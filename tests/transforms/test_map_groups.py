"""Holds `map_groups_with_state` against Spark's own `applyInPandas`."""

import random
from contextlib import contextmanager
from datetime import UTC, datetime

import pandas as pd
import pyarrow as pa
import pytest
from pyspark.sql import functions as F

import kafka_transaction_audit as kta
from kafka_transaction_audit import transforms
from pipeline.silver.stateful import split_groups
from tests.support.counts import choose_count

# In Berlin, the first two of these hours are both 02:00 on 25 October 2026.
HOUR = "timestamp_seconds(1792886400 + 3600 * {0})"
KEYS = {
    "string": "element_at(array('app', 'APP', ''), int({0}) + 1)",
    "binary": "binary(string({0}))",
    "boolean": "{0} = 1",
    "tinyint": "tinyint({0})",
    "smallint": "smallint({0})",
    "int": "int({0})",
    "bigint": "9007199254740992 + {0}",
    "date": "date_from_unix_date(int({0}))",
    "timestamp": HOUR,
    "timestamp_ntz": "timestamp_ntz'2026-10-25 02:00:00' + make_dt_interval(0, int({0}))",
    "interval": "make_dt_interval(int({0}))",
}
RESULTS = {name: value.format("(id % 3)") for name, value in KEYS.items()} | {
    "float": "float(id / 4)",
    "double": "id / 4",
    "decimal": "CAST(id / 4 AS decimal(12, 2))",
    "array": f"array({HOUR.format('id')})",
    "struct": f"named_struct('at', {HOUR.format('id')}, 'id', id)",
    "map": f"map('at', {HOUR.format('id')})",
}
ZONES = ("Europe/Berlin", "GMT+2", "UTC", "America/St_Johns", "+05:30")
SOURCES = ("plain", "join", "aggregate")
ZONE = "spark.sql.session.timeZone"


@contextmanager
def configure(spark, settings):
    before = {name: spark.conf.get(name, None) for name in settings}
    for name, value in settings.items():
        spark.conf.set(name, value)
    try:
        yield
    finally:
        for name, value in before.items():
            if value is None:
                spark.conf.unset(name)
            else:
                spark.conf.set(name, value)


def make_rows(spark, seed, key, source):
    """Returns rows with a column for each type of the key and of the result."""
    keys = [
        f"if(pmod(hash(id, {seed}, {number}), 7) = 0, NULL, "
        f"{KEYS[name].format(f'pmod(xxhash64(id, {seed}, {number}), 3)')}) AS {name}"
        for number, name in enumerate(key)
    ]
    rows = spark.range(0, 150, 1, 3).selectExpr("id", *keys)
    if source == "join":
        rows = rows.join(rows.select(*key).distinct(), key, "left")
    elif source == "aggregate":
        rows = rows.groupBy(*key, (F.col("id") % 40).alias("rest")).agg(F.max("id").alias("id"))
    return rows.selectExpr(*key, "id", *(f"{sql} AS a_{name}" for name, sql in RESULTS.items()))


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(choose_count(usual=4, large=60)))
def test_the_groups_are_those_of_apply_in_pandas(spark, seed):
    """Four seeds in a row have all types of keys. Only the ids go through pandas, which would change other values."""
    names = [name for name in KEYS if name != "timestamp"]
    random.Random(seed // 4).shuffle(names)
    key = [*names[seed % 4 :: 4], "timestamp"]

    def replay(values, pieces):
        group = pa.Table.from_batches(pieces)
        first = group.slice(0, 1)
        assert values == tuple(first.to_pylist()[0][name] for name in key)
        yield first.append_column("ids", pa.array([str(group["id"].to_pylist())]))

    def list_ids(group):
        return pd.DataFrame({"id": [group["id"].min()], "ids": [str(sorted(group["id"]))]})

    def collect(result):
        return sorted(row[0] for row in result.select(F.to_json(F.struct(*columns))).collect())

    settings = {ZONE: ZONES[seed % len(ZONES)], "spark.sql.execution.arrow.maxRecordsPerBatch": "7"}
    with configure(spark, settings):
        rows = make_rows(spark, seed, key, SOURCES[seed % len(SOURCES)])
        columns = [*rows.columns, "ids"]
        schema = rows.withColumn("ids", F.lit("")).schema
        found = collect(transforms.map_groups_with_state(rows, key, "id", replay, schema))
        # pandas does not know all zones either, and no group depends on the zone.
        with configure(spark, {ZONE: "UTC"}):
            groups = rows.select(*key, "id").groupBy(*key)
            ids = groups.applyInPandas(list_ids, "id bigint, ids string").collect()
        expected = collect(rows.join(spark.createDataFrame(ids), "id"))
    assert len(found) > 10
    assert found == expected


@pytest.mark.slow
def test_a_join_that_becomes_a_broadcast_splits_no_group(spark):
    def count_rows(_key, pieces):
        yield pa.table({"row_count": [sum(map(len, pieces))]})

    settings = {
        "spark.sql.adaptive.enabled": "true",
        "spark.sql.adaptive.localShuffleReader.enabled": "true",
        "spark.sql.adaptive.coalescePartitions.enabled": "false",
        "spark.sql.autoBroadcastJoinThreshold": "-1",
        "spark.sql.adaptive.autoBroadcastJoinThreshold": "10MB",
        "spark.sql.shuffle.partitions": "4",
    }
    with configure(spark, settings):
        batches = spark.range(0, 4000, 1, 4).selectExpr("id % 20 AS producer_id", "id AS time_ms")
        owners = spark.range(0, 40, 1, 2).selectExpr("id % 40 AS producer_id")
        rows = batches.join(owners, "producer_id")
        result = transforms.map_groups_with_state(
            rows, "producer_id", "time_ms", count_rows, "row_count bigint"
        )
        assert [row.row_count for row in result.collect()] == [200] * 20


@pytest.mark.slow
@pytest.mark.parametrize(
    "key", ["collate('a', 'UTF8_LCASE')", "parse_json('1')", "INTERVAL 1 MONTH", "array(1)", "NULL"]
)
def test_a_key_that_arrow_cannot_compare_is_refused(spark, key):
    rows = spark.sql(f"SELECT {key} AS name, 1 AS id")
    with pytest.raises(kta.UsageError, match="'name'"):
        transforms.map_groups_with_state(rows, "name", "id", print, "id int")


@pytest.mark.slow
def test_a_result_that_arrow_cannot_carry_is_refused(spark):
    with pytest.raises(kta.UsageError, match="schema"):
        transforms.map_groups_with_state(spark.range(1), "id", "id", print, "age interval year")


@pytest.mark.parametrize("batch_rows", [1, 2, 3, 4])
def test_the_hour_that_occurs_twice_makes_two_groups(batch_rows):
    hours = [datetime(2026, 10, 25, hour, tzinfo=UTC) for hour in (0, 0, 1, 1)]
    rows = pa.table({"hour": pa.array(hours, pa.timestamp("us", "Europe/Berlin"))})
    groups = split_groups(iter(rows.to_batches(batch_rows)), ["hour"])
    assert [(key[0].hour, sum(map(len, pieces))) for key, pieces in groups] == [(2, 2), (2, 2)]
