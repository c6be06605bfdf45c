"""The functions follow the settings of a user's session, and shuffle a log only once."""

import random
import re

import pyarrow as pa
import pytest

import kafka_transaction_audit as kta
from kafka_transaction_audit import transforms
from pipeline.transforms.columns import TRANSACTION_STATE
from tests.transforms.own_logs import BATCHES, COMMITS, START, STATE, make_offsets_partition, write
from tests.transforms.test_map_groups import ZONE, configure

pytestmark = [pytest.mark.spark, pytest.mark.slow]

ONGOING = (0, 0, START, "shop", "Ongoing", 7, 0, [("orders", 3)], 60_000, START, 0)


def test_times_keep_their_zone_if_the_session_prefers_none(spark):
    stored = TRANSACTION_STATE.store(spark.createDataFrame([ONGOING], STATE))
    with configure(spark, {"spark.sql.timestampType": "TIMESTAMP_NTZ", ZONE: "Europe/Berlin"}):
        rows = transforms.transactions(TRANSACTION_STATE.show(stored))
        times = rows.selectExpr(
            "unix_seconds(start_time)", "unix_seconds(partitions[0].added_time)"
        )
        assert times.collect() == [(START.timestamp(), START.timestamp())]


def test_the_case_of_a_name_counts_only_if_the_session_says_so(spark):
    batches = spark.createDataFrame([write(0, copy=4), write(1, copy=4)], BATCHES.upper())
    assert transforms.duplicates(batches).select("copy", "offset").collect() == [(4, 1)]

    swapped = STATE.replace("topic:string,partition:int", "partition:int,topic:string")
    record = (*ONGOING[:7], [(3, "orders")], *ONGOING[8:])
    (row,) = transforms.transactions(spark.createDataFrame([record], swapped.upper())).collect()
    assert [listed[:2] for listed in row.partitions] == [("orders", 3)]

    def name_group(key, _):
        yield pa.table({"name": [key[0]]})

    groups = transforms.map_groups_with_state(batches, "topic", "offset", name_group, "name string")
    assert groups.collect() == [("orders",)]

    with (
        configure(spark, {"spark.sql.caseSensitive": "true"}),
        pytest.raises(kta.UsageError, match="topic"),
    ):
        transforms.duplicates(batches)


def test_a_replay_adds_no_shuffle_to_that_of_its_windows(spark, capsys):
    commits, batches = make_offsets_partition(random.Random(0), 10)
    frames = spark.createDataFrame(commits, COMMITS), spark.createDataFrame(batches, BATCHES)
    state = spark.createDataFrame([ONGOING], STATE).selectExpr("*", "value_version AS copy")
    with configure(spark, {"spark.sql.shuffle.partitions": "4"}):
        for rows in transforms.offset_history(*frames), transforms.transactions(state):
            rows.explain()
            assert len(re.findall(r"\bExchange\b", capsys.readouterr().out)) == 1
