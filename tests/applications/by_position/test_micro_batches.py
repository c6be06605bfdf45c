"""The finished batches of a checkpoint, compared with each other and with the ranges of a finding."""

import pytest

from pipeline.applications.by_id.causes.batch_causes import find_batches
from pipeline.applications.by_position.spark_checkpoint import DETECTOR
from pipeline.applications.by_position.spark_jobs.job_positions import POSITIONS, locate_jobs
from pipeline.applications.by_position.spark_jobs.micro_batches import list_steps
from pipeline.applications.by_position.spark_jobs.rewinds import advise_against_repeats
from pipeline.bronze.inputs.spark_checkpoint import read_checkpoint
from pipeline.gold.findings import run_detector
from pipeline.model.affected_range import AffectedRange
from pipeline.settings.config import Config
from pipeline.silver.ledger_logs import TopicLifetime, describe_logs
from schemas.gold import Effect
from tests.applications.by_position.test_spark_jobs import LATER, OLD, name_job, write_logs
from tests.support import harness
from tests.support.shared_fixtures import shared_fixture
from tests.support.spark_checkpoints import write_checkpoint

ORDERS = ("orders", 0)
BOTH = {"orders": {0: 4}, "pings": {0: 40}}
JOBS = {
    "forward": [4, 11, 11, 15],
    "back": [4, 15, 4],
    "tolerant": [4, 15, 4],
    "half_way": [4, 15, 4, 11],
    "caught_up": [4, 15, 4, 21],
    "twice": [15, 11, 4],
    "lost": [4, 11, {}],
    "still_lost": [4, 11, {}, {}],
    "found_again": [4, 11, {}, 15],
    "lost_and_overtaken": [{"pings": {0: 12}}, {}],
    "lost_elsewhere": [{"other": {0: 3}}, {}],
    "truncated": [90, 11],
    "added": [4, BOTH],
    "dropped": [BOTH, 11],
    "moved_on": [{"pings": {0: 40}}, {}, 11],
    "two_sources": [BOTH, BOTH],
}
"""The end of each batch. A number is an offset of orders-0, which ends at 21. The log of pings-0 starts at 30."""


def write_job(folder, ends, start=0):
    offsets = [{"orders": {0: end}} if isinstance(end, int) else end for end in ends]
    batches = [(OLD + 10 * number, end) for number, end in enumerate(offsets)]
    return write_checkpoint(folder, {"orders": {0: start}}, batches)


@shared_fixture
def audit(root):
    for name, ends in JOBS.items():
        write_job(root / name, ends)
    for number, line in enumerate(['{"pings":{"0":40}}', "{}"]):
        file = root / f"two_sources/offsets/{number}"
        header = file.read_text().splitlines()[1]
        file.write_text(f'v1\n{header}\n{{"orders":{{"0":4}}}}\n{line}')
    applications = [{"checkpoint": str(root / name)} for name in JOBS]
    applications[list(JOBS).index("tolerant")] |= {
        "outputs": "pings",
        "outputs_per_input": 1,
        "by": "key",
        "delivery": "at_least_once",
    }
    config = Config(applications=applications, now_ms=LATER)
    return harness.read(write_logs(root / "logs"), config)


@pytest.fixture
def rows(audit):
    return {(name_job(row.group_id), row.topic): row for row in audit.select(POSITIONS)}


def test_a_job_below_an_earlier_offset_has_that_offset(rows):
    assert {
        key: (row.committed_offset, row.reached_offset)
        for key, row in rows.items()
        if row.reached_offset
    } == {
        ("back", "orders"): (4, 15),
        ("tolerant", "orders"): (4, 15),
        ("half_way", "orders"): (11, 15),
        ("twice", "orders"): (4, 15),
        ("lost", "orders"): (0, 11),
        ("still_lost", "orders"): (0, 11),
        ("two_sources", "pings"): (30, 40),
    }


def test_only_a_job_that_may_still_repeat_records_keeps_the_run_from_passing(audit):
    assert {name_job(doubt.group_id) for doubt in DETECTOR.coverage.list_doubts(audit)} == {
        *("back", "half_way", "twice", "two_sources"),
        *("lost", "still_lost", "lost_and_overtaken", "lost_elsewhere"),
    }


def test_a_lost_offset_does_not_hide_that_retention_has_overtaken_the_job(audit):
    (finding,) = run_detector(DETECTOR, audit)
    assert name_job(finding.group_id) == "lost_and_overtaken"
    assert (finding.label, finding.first_offset, finding.last_offset) == ("overtaken", 12, 29)


def test_a_dropped_partition_is_only_noted(rows):
    assert {key: row.dropped_partitions for key, row in rows.items() if row.dropped_partitions} == {
        ("dropped", "orders"): [("pings", 0, 1, 40)],
        ("moved_on", "orders"): [("pings", 0, 1, 40)],
    }


def test_an_offset_of_another_log_is_not_read_again(audit, rows):
    assert [step.is_from_other_log for step in rows["truncated", "orders"].steps] == [True, True]
    lifetime = TopicLifetime(other_before_ms=OLD + 15 + audit.config.clock_skew_ms)
    logs = {key: log._replace(lifetime=lifetime) for key, log in describe_logs(audit).items()}
    (row,) = (row for row in locate_jobs(audit, logs) if name_job(row.group_id) == "half_way")
    assert row.reached_offset is None
    assert [step.is_from_other_log for step in row.steps] == [True, True, True, False]


@pytest.mark.parametrize(
    ("name", "effect", "offsets", "expected"),
    [
        ("forward", Effect.LOST, (5, 9), ([1], True, None, False)),
        ("forward", Effect.LOST, (3, 11), ([0, 1, 3], True, None, False)),
        ("forward", Effect.LOST, (12, 16), ([3], False, None, False)),
        ("forward", Effect.LOST, (15, 16), ([], False, None, False)),
        ("forward", Effect.REMOVED, (5, 9), ([], False, None, False)),
        ("forward", Effect.REPEATED, (5, 9), ([1], True, None, False)),
        ("caught_up", Effect.REPEATED, (4, 14), ([3], True, 2, True)),
        ("caught_up", Effect.REPEATED, (2, 14), ([3], False, 2, False)),
        ("caught_up", Effect.REPEATED, (0, 3), ([0], True, None, False)),
        ("caught_up", Effect.REPEATED, (15, 19), ([3], True, None, False)),
        ("back", Effect.REPEATED, (4, 9), ([1], True, None, False)),
        ("found_again", Effect.REPEATED, (0, 9), ([3], True, 2, True)),
        ("truncated", Effect.LOST, (0, 9), ([], False, None, False)),
    ],
)
def test_the_batches_at_a_range(audit, name, effect, offsets, expected):
    entry = audit.config.applications[list(JOBS).index(name)]
    spans = [AffectedRange.from_offsets(*ORDERS, *offsets, effect)]
    batches = find_batches(audit, entry, [], spans)
    assert (
        [ids.start for ids in batches.batch_ids],
        batches.has_all,
        batches.rewind and batches.rewind.step.batch_id,
        batches.has_only_rewinds,
    ) == expected


def test_a_batch_has_no_known_start_if_spark_has_removed_the_one_before(tmp_path):
    write_job(tmp_path, [4, 11, 15, 16, 20, 21])
    for name in ("offsets/0", "commits/0", "offsets/2", "commits/2"):
        (tmp_path / name).unlink()
    assert [step[:4] for step in list_steps(read_checkpoint(str(tmp_path)), ORDERS)] == [
        (2, 3, 11, 16),
        (4, 4, 16, 20),
        (5, 5, 20, 21),
    ]


def test_a_start_beyond_the_first_batch_is_no_rewind(tmp_path):
    assert not list_steps(read_checkpoint(str(write_job(tmp_path, [4], start=9))), ORDERS)


def test_a_filter_is_never_printed_in_part(rows):
    def get_filter(count):
        behind = [rows["back", "orders"]._replace(partition=number) for number in range(count)]
        return list(advise_against_repeats(behind))[-1].command

    assert get_filter(20).count("offset < 15") == 20
    assert get_filter(21) is None
