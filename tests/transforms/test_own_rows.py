"""The functions on DataFrames that a user has made."""

from datetime import UTC, datetime, timedelta

import pyarrow as pa
import pytest

import kafka_transaction_audit as kta
from kafka_transaction_audit import transforms
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC
from schemas.codes import TransactionState as State
from tests.support import builders

pytestmark = [pytest.mark.spark, pytest.mark.slow]

BATCHES = """topic string, partition bigint, offset int, last_offset int, timestamp timestamp, producer_id int,
    producer_epoch int, base_sequence int, is_transactional boolean, is_control boolean, marker string, crc bigint"""
KAFKA = "key binary, value binary, topic string, partition int, offset bigint, timestamp timestamp"


def at(ms):
    return datetime.fromtimestamp(builders.NOW_MS // 1000, UTC) + timedelta(milliseconds=ms)


def test_the_history_of_a_producer(spark):
    rows = [
        (0, 1, 0, 0, None),
        (2, 2, 0, None, "ABORT"),
        (3, 4, 0, 2, None),
        (5, 6, 0, 3, None),
        (7, 7, 1, None, "COMMIT"),
        (8, 8, 1, 0, None),
        (9, 9, 1, 5, None),
        (10, 10, 0, 5, None),
    ]
    batches = spark.createDataFrame(
        [
            (
                "orders",
                0,
                first,
                last,
                at(first),
                7,
                epoch,
                sequence,
                True,
                bool(marker),
                marker,
                first,
            )
            for first, last, epoch, sequence, marker in rows
        ],
        BATCHES,
    )
    history = transforms.producer_history(batches).orderBy("offset")
    assert list(
        map(
            tuple,
            history.select("step", "previous_sequence", "previous_epoch", "outcome").collect(),
        )
    ) == [
        ("first", None, None, "ABORT"),
        ("marker", 1, 0, None),
        ("next", 1, 0, "COMMIT"),
        ("overlap", 3, 0, "COMMIT"),
        ("marker", 4, 0, None),
        ("new_epoch", 4, 1, "OPEN"),
        ("gap", 0, 1, "OPEN"),
        ("epoch_regressed", 5, 1, "OPEN"),
    ]
    (duplicate,) = transforms.duplicates(batches).collect()
    assert (duplicate.kind, duplicate.repeated, duplicate.is_proven) == (
        "overlap",
        [(5, 5, 3)],
        True,
    )


def test_wrong_columns_are_named(spark):
    batches = spark.createDataFrame([], BATCHES).drop("crc").selectExpr("*", "'0' AS copy")
    with pytest.raises(kta.UsageError, match=r"copy .*int.*string.* crc "):
        transforms.duplicates(batches)
    with pytest.raises(kta.UsageError, match="Logs"):
        transforms.duplicates(kta.Logs(None))


def test_each_sign_of_the_offset_race(spark):
    """Three groups commit 10, 20 and 15, with a rebalance before the last. Each has a partition of its own."""
    commits, markers, rebalances = [], [], []
    for number, (group, last_epoch, delay_ms) in enumerate(
        [("same", 0, 5), ("moved", 1, 5), ("early", 0, -5)]
    ):
        for offset, committed, epoch, time_ms, request_ms in [
            (0, 10, 0, 0, 0),
            (2, 20, 0, 1_005, 1_000 + delay_ms),
            (5, 15, last_epoch, 9_000, 9_000),
        ][: 2 if group == "early" else 3]:
            commits.append(
                (
                    number,
                    offset,
                    at(time_ms),
                    epoch,
                    group,
                    "orders",
                    0,
                    committed,
                    at(request_ms),
                    True,
                    7,
                    0,
                )
            )
            markers.append(
                (
                    OFFSETS_TOPIC,
                    number,
                    offset + 1,
                    offset + 1,
                    at(time_ms + 1_000),
                    7,
                    0,
                    None,
                    True,
                    True,
                    "COMMIT",
                    0,
                    epoch,
                )
            )
        rebalances.append((number, 4, at(5_000), group, 2, False, 2))
    record = "offsets_partition int, offset int, timestamp timestamp"
    races = transforms.offset_races(
        spark.createDataFrame(
            commits,
            f"""{record}, leader_epoch int, group_id string, topic string, partition int, committed_offset int,
            commit_time timestamp, is_transactional boolean, producer_id int, producer_epoch int""",
        ),
        spark.createDataFrame(markers, f"{BATCHES}, leader_epoch int"),
        spark.createDataFrame(
            rebalances,
            f"{record}, group_id string, record_type int, is_tombstone boolean, generation int",
        ),
    )
    assert sorted((row.group_id, row.offset, row.sign) for row in races.collect()) == [
        ("early", 2, "bypass"),
        ("early", 2, "window"),
        ("moved", 2, "window"),
        ("moved", 5, "healed"),
        ("same", 2, "window"),
        ("same", 5, "regression"),
    ]


def test_transactions_from_the_rows_of_the_kafka_source(spark):
    listed = [("orders", 10), ("orders", 2)]
    states = [
        (State.EMPTY, []),
        (State.ONGOING, listed),
        (State.PREPARE_COMMIT, listed),
        (State.COMPLETE_COMMIT, []),
        (State.ONGOING, listed),
    ]
    rows = [
        (
            builders.txn_key("shop"),
            builders.txn_value(state, partitions=partitions, start_ms=builders.NOW_MS),
            TXN_TOPIC,
            4,
            offset,
            at(100 * offset),
        )
        for offset, (state, partitions) in enumerate(states)
    ]
    rows.append((b"k", b"v", "orders", 0, 0, at(0)))
    state = transforms.decode_transaction_state(spark.createDataFrame(rows[::-1], KAFKA))
    first, second = transforms.transactions(state).orderBy("offset").collect()
    assert (first.coordinator_partition, first.outcome, first.duration_ms, second.outcome) == (
        4,
        "COMMIT",
        300,
        None,
    )
    assert [item[:2] for item in first.partitions] == sorted(listed)
    steps = transforms.coordinator_history(state).orderBy("offset").collect()
    assert [(step.cause, step.transaction_number, step.time_in_state_ms) for step in steps] == [
        ("init", None, 100),
        ("add_partitions", 1, 100),
        ("client_commit", 1, 100),
        ("complete", 1, 100),
        ("add_partitions", 2, None),
    ]


def test_commits_from_the_rows_of_the_kafka_source(spark):
    key = builders.offset_key("billing", "orders", 3)
    rows = [
        (key, value, OFFSETS_TOPIC, 9, offset, at(0))
        for offset, value in enumerate([builders.offset_value(42), None])
    ]
    commits = transforms.decode_consumer_offsets(spark.createDataFrame(rows, KAFKA))
    history = transforms.offset_history(commits, spark.createDataFrame([], BATCHES)).orderBy(
        "offset"
    )
    assert [
        (row.offsets_partition, row.partition, row.committed_offset, row.outcome)
        for row in history.collect()
    ] == [
        (9, 3, 42, "materialised"),
        (9, 3, None, "deleted"),
    ]


def test_the_decoders_take_a_stream(spark, tmp_path):
    key, value = builders.offset_key("billing", "orders", 3), builders.offset_value(42)
    folder = str(tmp_path / "records")
    spark.createDataFrame([(key, value, OFFSETS_TOPIC, 9, 0, at(0))], KAFKA).write.parquet(folder)
    records = spark.readStream.schema(KAFKA).parquet(folder)
    commits = transforms.decode_consumer_offsets(records).writeStream.format("memory")
    commits = commits.queryName("decoded_commits").trigger(availableNow=True)
    commits.start(checkpointLocation=str(tmp_path / "checkpoint")).awaitTermination()
    assert [row.committed_offset for row in spark.table("decoded_commits").collect()] == [42]
    with pytest.raises(kta.UsageError, match="stream"):
        transforms.transactions(transforms.decode_transaction_state(records))


def test_the_fields_of_partitions_are_taken_by_name(spark):
    """Spark's JSON reader sorts them by name."""

    def list_partitions(item):
        state = spark.sql(
            f"""SELECT 0 AS coordinator_partition, 0 AS `offset`, now() AS timestamp, 'shop' AS transactional_id,
            'Ongoing' AS state, 7 AS producer_id, 0 AS producer_epoch, array({item}) AS partitions,
            60000 AS timeout_ms, now() AS start_time, 0 AS value_version"""
        )
        (row,) = transforms.transactions(state).collect()
        return [listed[:2] for listed in row.partitions]

    assert list_partitions("struct(3L AS partition, 'orders' AS topic)") == [("orders", 3)]
    assert list_partitions("struct('orders', 3)") == [("orders", 3)]
    with pytest.raises(kta.UsageError, match="partitions"):
        list_partitions("struct(3, 'orders')")


def test_a_record_that_cannot_be_decoded_is_not_left_out(spark):
    rows = spark.createDataFrame(
        [(builders.txn_key("shop"), b"\0\0", TXN_TOPIC, 4, 17, at(0))], KAFKA
    )
    with pytest.raises(Exception, match=f"{TXN_TOPIC}-4 .* offset 17"):
        transforms.decode_transaction_state(rows).collect()


def test_a_large_group_arrives_in_order_and_in_pieces(spark):
    def check_order(key, pieces):
        sizes, last = [], 25_000
        for piece in pieces:
            numbers = [last, *piece["id"].to_pylist()]
            assert numbers == sorted(numbers, reverse=True)
            sizes.append(len(piece))
            last = numbers[-1]
        yield pa.table(
            {"largest": [max(sizes)], "total": [sum(sizes)], "name": [key[0]], "is_odd": [key[1]]}
        )

    rows = spark.range(25_000).selectExpr(
        "id", "if(id < 3, 'small', NULL) AS name", "id = 1 AS is_odd"
    )
    schema = "name string, is_odd boolean, total int, largest int"
    groups = transforms.map_groups_with_state(
        rows, ["name", "is_odd"], rows.id.desc(), check_order, schema
    ).collect()
    assert {row[:3] for row in groups} == {
        ("small", True, 1),
        ("small", False, 2),
        (None, False, 24_997),
    }
    assert max(row.largest for row in groups) < 24_997


@pytest.mark.parametrize("key", ["missing", "share", []])
def test_a_key_that_cannot_be_used_is_refused(spark, key):
    with pytest.raises(kta.UsageError, match="key"):
        transforms.map_groups_with_state(
            spark.sql("SELECT 0.5D AS share"), key, "share", print, "id int"
        )
