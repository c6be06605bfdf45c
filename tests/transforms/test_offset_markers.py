"""An offset commit never gets a wrong outcome because `batches` lacks its marker."""

import random

import pytest

from kafka_transaction_audit import transforms
from schemas.codes import OFFSETS_TOPIC
from tests.support.counts import choose_count
from tests.transforms.own_logs import BATCHES, COMMITS, make_offsets_partition, repeat_and_shuffle

pytestmark = [pytest.mark.spark, pytest.mark.slow]

SEEDS = range(choose_count(usual=50, large=1_000))
GROUP_RECORDS = """offsets_partition int, offset bigint, timestamp timestamp, group_id string, record_type int,
    is_tombstone boolean, generation int"""
CHANGES = WHOLE, REPEATED, ONLY_MARKERS, CLEANED, ONE_GROUP, FEWER_MARKERS = range(6)


def change(chance, kind, commits, batches):
    """Returns the commits and the batches of a partition after one of `CHANGES`."""
    markers = [row for row in batches if row.is_control]
    if kind == REPEATED:
        return repeat_and_shuffle(chance, commits), repeat_and_shuffle(chance, batches)
    if kind == ONLY_MARKERS:
        ends = {row.producer_id: row.offset for row in markers}
        return commits, markers + [row for row in batches if row.offset > ends[row.producer_id]]
    if kind == CLEANED:
        cleaned = [row._replace(history_start_offset=1_000) for row in batches]
        return [row for row in commits if row.is_transactional], cleaned
    if kind == ONE_GROUP:
        return [row for row in commits if row.group_id == "group-1"], batches
    if kind == FEWER_MARKERS:
        dropped = chance.sample(markers, len(markers) // 3)
        return commits, [row for row in batches if row not in dropped]
    return commits, batches


@pytest.fixture(scope="module")
def changed(spark):
    """For each of `CHANGES`, pairs of a commit's row with and without the change. The seed is the partition."""
    commits, batches = [], []
    for seed in SEEDS:
        chance = random.Random(seed)
        log = make_offsets_partition(chance, 60)
        for kind in CHANGES:
            own_commits, own_batches = change(chance, kind, *log)
            commits += [row._replace(copy=kind, offsets_partition=seed) for row in own_commits]
            batches += [row._replace(copy=kind, partition=seed) for row in own_batches]
    rows = transforms.offset_history(
        spark.createDataFrame(commits, COMMITS), spark.createDataFrame(batches, BATCHES)
    ).collect()
    assert len(rows) == len(set(commits))
    whole = {(row.offsets_partition, row.offset): row for row in rows if row["copy"] == WHOLE}
    pairs = {kind: [] for kind in CHANGES}
    for row in rows:
        pairs[row["copy"]].append((row, whole[row.offsets_partition, row.offset]))
    return pairs, batches


def test_a_whole_log_decides_each_commit(changed):
    pairs, _ = changed
    outcomes = {row.outcome for row, _ in pairs[WHOLE]}
    assert outcomes == {"materialised", "aborted", "superseded", "pending"}


@pytest.mark.parametrize("kind", [REPEATED, ONLY_MARKERS, CLEANED])
def test_rows_that_hide_no_marker_change_nothing(changed, kind):
    pairs, _ = changed
    assert [row for row, whole in pairs[kind] if row[1:] != whole[1:]] == []


@pytest.mark.parametrize("kind", [ONE_GROUP, FEWER_MARKERS])
def test_an_outcome_stays_or_is_undecided(changed, kind):
    """Or it is pending, if the rows have no later marker of its producer."""
    pairs, batches = changed
    markers = (row for row in sorted(batches) if row.is_control and row.copy == kind)
    last_markers = {(row.partition, row.producer_id): row.offset for row in markers}
    for row, whole in pairs[kind]:
        if row.outcome == "undecided":
            assert row.marker_offset is None
        elif row.outcome == "pending":
            assert row.offset > last_markers.get((row.offsets_partition, row.producer_id), -1)
        else:
            assert (row.outcome, row.marker_offset) == (whole.outcome, whole.marker_offset)


@pytest.mark.parametrize(
    ("function", "condition"),
    [
        (transforms.offset_races, "NOT startswith(topic, '__')"),
        (transforms.offset_history, "`offset` > 30"),
        (transforms.offset_history, "NOT is_control"),
    ],
)
def test_batches_that_were_filtered_fail_the_job(spark, function, condition):
    commits, batches = make_offsets_partition(random.Random(0), 60)
    rows = function(
        spark.createDataFrame(commits, COMMITS),
        spark.createDataFrame(batches, BATCHES).where(condition),
        spark.createDataFrame([], GROUP_RECORDS),
    )
    with pytest.raises(Exception, match=f"batches lacks rows of {OFFSETS_TOPIC}-0"):
        rows.collect()
