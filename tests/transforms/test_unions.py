"""No union of nights or clusters makes a false fault look proven, and no repeat or file format changes a result.

As in `test_filters.py`, each seed becomes a `copy` of its own. A job that has to fail needs a query to itself.
"""

import random
import shutil
from collections import namedtuple
from functools import reduce

import pytest
from pyspark.sql import functions as F
from pyspark.sql.types import ArrayType

import kafka_transaction_audit as kta
from kafka_transaction_audit import transforms
from tests.support.counts import choose_count
from tests.support.recordings import recording
from tests.transforms import own_logs
from tests.transforms.faults import find_duplicates, find_hangs, find_zombies
from tests.transforms.own_logs import BATCHES, STATE, repeat_and_shuffle, write

pytestmark = [pytest.mark.spark, pytest.mark.slow]

SEEDS = range(choose_count(usual=200, large=5_000))
NOT_ONE_LOG = r"not those of one log.* column copy"


def unite(chance, first, second):
    """Takes the rows of two logs, and returns a union in which no offset has two rows of one leader epoch.

    One union is left out, because no row could show it: two logs that a filter has cut to fit each other exactly.
    """
    cut = chance.randrange(1, len(first))
    before, after = first[:cut], second[cut:]

    def change(rows, **values):
        return [row._replace(**values) for row in rows]

    unions = {
        "with a hole": before + after[1:],
        "after retention": before + change(after, history_start_offset=cut),
        "with a lower leader epoch": change(before, leader_epoch=1) + after,
        "with leaders in turns": before
        + change(first[cut:], leader_epoch=2)
        + change(second[: cut + chance.randrange(3)], leader_epoch=1),
        "interleaved": [
            row for row in first if row.offset % 8 < 3
        ] + [row for row in second if 3 < row.offset % 8 < 7],
    }  # fmt: skip
    return repeat_and_shuffle(chance, chance.choice(list(unions.values())))


def test_two_healthy_logs_prove_no_fault(spark):
    rows = []
    for seed in SEEDS:
        chance = random.Random(seed)
        logs = (own_logs.make_partition(chance, 20) for _ in range(2))
        rows += [row._replace(copy=seed) for row in unite(chance, *logs)]
    batches = spark.createDataFrame(rows, BATCHES)
    faults = find_duplicates(batches) | find_zombies(
        batches, spark.createDataFrame([], STATE), None
    )
    assert {(fault.code, fault.is_proven) for fault in faults} == {
        ("duplicate_batch", False),
        ("zombie_write", False),
    }


@pytest.fixture(scope="module")
def faulty(spark):
    """It has a duplicate, a zombie write, a hang and transactional offset commits."""
    logs = kta.read_logs(recording("54a") / "logs", spark=spark)
    frames = logs.batches, logs.transaction_state, logs.offset_commits, logs.group_records
    return logs.extent, *(frame.localCheckpoint() for frame in frames)


def test_two_healthy_coordinators_break_no_rule(spark):
    """The second log has the same records, but has lost some at its start."""
    state = kta.read_logs(recording("05a") / "logs", spark=spark).transaction_state
    rows = sorted(state.collect(), key=lambda row: (row.coordinator_partition, row.offset))
    record = namedtuple("Record", state.columns)
    log = [
        record(*row) for row in rows if row.coordinator_partition == rows[0].coordinator_partition
    ]
    log = [row._replace(leader_epoch=0) for row in log]
    united = []
    for seed in SEEDS:
        chance = random.Random(seed)
        shift = chance.randrange(1, 4)
        second = [row._replace(offset=offset) for offset, row in enumerate(log[shift:])]
        united += [row._replace(copy=seed) for row in unite(chance, log, second)]
    history = transforms.coordinator_history(spark.createDataFrame(united, state.schema))
    # Where the second log counts from offset 0 on, its first record is out of place.
    assert history.where("violation IS NOT NULL AND `offset` > 0").collect() == []


def test_nights_and_replicas_of_one_log_keep_their_proof(spark):
    """Each copy has a duplicate at offset 3, and a zombie write at offset 5."""
    log = [
        write(0, producer_id=2),
        write(1),
        write(2, producer_id=2, base_sequence=1),
        write(3),
        write(4, producer_epoch=1),
        write(5, base_sequence=1),
    ]
    cleaned = [row._replace(history_start_offset=1) for row in log]
    unions = [
        log + log,
        log[:2] + log,
        log[:3] + cleaned[1:],
        [*log, cleaned[0]._replace(crc=9), *cleaned[1:]],
        [*log[:2], write(2, producer_id=3), *(row._replace(leader_epoch=1) for row in log[2:])],
    ]
    rows = [row._replace(copy=copy) for copy, union in enumerate(unions) for row in union]
    batches = spark.createDataFrame(rows, BATCHES)
    zombies = transforms.zombie_writes(batches, spark.createDataFrame([], STATE))
    for faults, offset in (transforms.duplicates(batches), 3), (zombies, 5):
        proven = faults.where("is_proven").select("copy", "offset").collect()
        assert sorted(proven) == [(copy, offset) for copy in range(len(unions))]


@pytest.mark.parametrize(
    "other",
    [
        write(1, crc=9),
        write(1, producer_id=2, history_start_offset=5),
        write(2, producer_id=2),
    ],
    ids=["another checksum", "another producer in a cleaned log", "inside a batch"],
)
def test_two_batches_at_one_offset_fail_the_job(spark, other):
    batches = spark.createDataFrame([write(1, last_offset=2), other], BATCHES)
    with pytest.raises(Exception, match=f"orders-0 .*{NOT_ONE_LOG}"):
        transforms.producer_history(batches).collect()


def test_the_records_of_two_clusters_fail_the_job(faulty):
    _, batches, state, commits, _ = faulty
    other = state.withColumn("timestamp", F.expr("timestamp + INTERVAL 1 DAY"))
    with pytest.raises(Exception, match=f"__transaction_state.*{NOT_ONE_LOG}"):
        transforms.transactions(state.union(other)).collect()
    other = commits.withColumn("committed_offset", F.col("committed_offset") + 1)
    with pytest.raises(Exception, match=f"__consumer_offsets.*{NOT_ONE_LOG}"):
        transforms.offset_history(commits.union(other), batches).collect()


def test_a_topic_that_was_created_again_needs_a_copy_for_each_night(spark, tmp_path):
    tonight = recording("51a") / "logs"
    broker = shutil.copytree(tonight / "broker-1", tmp_path / "broker-1")
    for new in broker.glob("re-topic-?"):
        shutil.rmtree(new)
    for old in broker.glob("*-delete"):
        old.rename(broker / old.name.split(".")[0])
    logs = kta.read_logs(tmp_path, tonight, spark=spark)
    batches, state = logs.batches.localCheckpoint(), logs.transaction_state.localCheckpoint()
    assert batches.where("topic = 're-topic'").select("copy").distinct().count() == 2
    assert not any(fault.is_proven for fault in find_zombies(batches, state, None))
    with pytest.raises(Exception, match=f"re-topic.*{NOT_ONE_LOG}"):
        find_zombies(batches.drop("copy"), state.drop("copy"), None)


def pass_through_files(frame, folder, seed):
    """Returns each row from two of JSON, CSV and Parquet, in any order. CSV has the lists as JSON."""
    read = frame.sparkSession.read
    lists = [field for field in frame.schema if isinstance(field.dataType, ArrayType)]
    flat = frame
    for field in lists:
        flat = flat.withColumn(field.name, F.to_json(field.name))
    frame.write.json(str(folder / "json"))
    flat.write.csv(str(folder / "csv"))
    frame.write.parquet(str(folder / "parquet"))

    from_csv = read.csv(str(folder / "csv"), flat.schema)
    for field in lists:
        from_csv = from_csv.withColumn(field.name, F.from_json(field.name, field.dataType))
    from_json = read.json(str(folder / "json"), frame.schema)
    from_parquet = frame.sparkSession.read.parquet(str(folder / "parquet"))
    left_out = F.pmod(F.hash("offset", F.lit(seed)), F.lit(3))
    forms = (from_json, from_csv, from_parquet)
    parts = (rows.where(left_out != number) for number, rows in enumerate(forms))
    return (
        reduce(lambda left, right: left.union(right), parts).orderBy(F.rand(seed)).localCheckpoint()
    )


@pytest.mark.parametrize("seed", range(choose_count(usual=1, large=10)))
def test_repeats_and_file_formats_change_no_result(faulty, tmp_path, seed):
    """A hang is proven only if each value of each row is the one that was read."""
    extent, *frames = faulty
    batches, state, commits, records = (
        pass_through_files(frame, tmp_path / str(number), seed)
        for number, frame in enumerate(frames)
    )
    faults = (
        find_duplicates(batches)
        | find_zombies(batches, state, extent)
        | find_hangs(batches, state, extent)
    )
    assert sorted((fault.topic, fault.is_proven) for fault in faults) == [
        ("hanging", True),
        ("repeated", True),
        ("zombie", True),
    ]
    history, expected = (
        sorted(transforms.offset_history(*rows).collect(), key=repr)
        for rows in ((commits, batches, records), (frames[2], frames[0], frames[3]))
    )
    assert history == expected != []


def test_an_extent_proves_nothing_about_another_copy(faulty):
    extent, batches, state, *_ = faulty
    both = [rows.union(rows.withColumn("copy", F.lit(1))) for rows in (batches, state)]
    zombies = transforms.zombie_writes(*both, extent).select("copy", "topic", "is_proven")
    assert sorted(zombies.collect()) == [(0, "zombie", True), (1, "zombie", False)]
    rows = transforms.open_transactions(*both, extent).select("copy", "topic", "status")
    assert sorted(rows.collect()) == [(0, "hanging", "hanging"), (1, "hanging", "unknown")]


def test_an_extent_shows_two_logs_that_fit_each_other_exactly(spark, faulty):
    extent, batches, state, *_ = faulty
    last = (
        batches.where("topic = 'repeated' AND producer_id >= 0").orderBy(F.desc("offset")).first()
    )
    header = {"topic": last.topic, "producer_id": 99, "leader_epoch": last.leader_epoch}
    rows = [
        write(last.last_offset + 1, producer_epoch=1, **header),
        write(last.last_offset + 2, **header),
    ]
    own = spark.createDataFrame(rows, BATCHES)
    zombies = find_zombies(batches.select(*own.columns).union(own), state, extent)
    assert [fault.is_proven for fault in zombies if fault.kind == "epoch_regressed"] == [False]
