"""Declared applications are counted over several nights, although the cleaner runs between each two of them."""

import random
from itertools import islice
from typing import NamedTuple

import pytest

from pipeline.applications.by_count import declared_application
from pipeline.applications.by_count.assessment import assess_applications
from pipeline.applications.by_count.declared_application import CountObstacle
from pipeline.gold.registry.doubt_rules import apply_doubt_rules
from pipeline.settings.config import Config
from tests.applications.simulated import OFFSETS, STATES, Broker, Producer, Service
from tests.nights.series_replays import CountedNight
from tests.support.builders import ABORT
from tests.support.counts import choose_count
from tests.support.following import follow
from tests.support.shared_spark import map_together

pytestmark = [pytest.mark.slow, pytest.mark.spark]
ALL_SERIES = {
    "both_topics": (0, [OFFSETS, STATES]),
    "both_under_version_2": (2, [OFFSETS, STATES]),
    "only_commits": (0, [OFFSETS]),
    "only_transactions": (0, [STATES]),
}
SERIES = dict(islice(ALL_SERIES.items(), choose_count(usual=1, large=4)))
NIGHT_COUNT = choose_count(usual=2, large=3)
CASES = {}
RIGHT = {"counted": 0}
EXCEPTIONS = {
    ("only_transactions", "reset_that_no_night_has_seen"): RIGHT,
    ("only_commits", "timer_that_no_night_has_seen"): RIGHT,
}
"""Here, the topic that is not compacted still shows what happened."""


class Case(NamedTuple):
    """`happen` runs on the second day, before the cleaner. `obstacle` is expected in the second night only."""

    happen: object
    findings: dict
    obstacle: CountObstacle | None = None
    on_first_day: object = None
    is_idle_after_cleaner: bool = False


def case(findings, **fields):
    def register(happen):
        CASES[happen.__name__] = Case(happen, findings, **fields)

    return register


def miscount(app, difference):
    app.feed(4)
    count, positions = app.poll("a")
    app.process("a", count + difference, positions)
    app.positions |= positions


def delete_input(app):
    for partition, position in app.positions.items():
        app.broker.log_starts[partition] = position


@case(RIGHT)
def two_instances_with_an_abort(app):
    app.start("b")
    app.run(2).feed()
    app.work("b", ABORT)


@case(RIGHT, is_idle_after_cleaner=True)
def daily_job(app):
    app.start("a")


@case(RIGHT)
def instance_that_leaves_no_commit(app):
    for name in ("short-lived", "successor"):
        app.pools["a"] = [Producer(app.broker, name)]
        app.run(2)


@case(RIGHT)
def another_writer_of_the_output(app):
    Producer(app.broker, "backfill").transact({app.output: 7})


@case(RIGHT, on_first_day=lambda app: app.tick("a", with_offsets=False))
def timer(app):
    app.tick("a", with_offsets=False)


@case(RIGHT, on_first_day=lambda app: app.reset(-5))
def reset_that_a_night_has_seen(app):
    pass


@case(RIGHT)
def short_retention_of_the_input(app):
    delete_input(app)


@case(RIGHT)
def accepted_gap_in_the_output(app):
    app.broker.log_starts[app.output] = app.broker.get_end(app.output)


@case(RIGHT, obstacle=CountObstacle.UNCOUNTED_STRETCH)
def gap_in_the_output(app):
    app.broker.log_starts[app.output] = app.broker.get_end(app.output)


@case({"missing_between_commits": 2})
def loss(app):
    miscount(app, -2)


@case({"missing_between_commits": 1}, is_idle_after_cleaner=True)
def loss_of_a_daily_job(app):
    miscount(app, -1)


@case({"missing_between_commits": 2})
def accepted_gap_in_the_input_with_a_loss(app):
    miscount(app, -2)
    delete_input(app)


@case({"extra_between_commits": 1})
def timer_that_no_night_has_seen(app):
    app.tick("a", with_offsets=False)


@case({"extra_between_commits": 3})
def duplicate(app):
    miscount(app, 3)


@case({"extra_between_commits": 4})
def reset_that_no_night_has_seen(app):
    app.reset(-2)


@case({"missing_output": 2}, on_first_day=lambda app: miscount(app, -2))
def loss_that_a_night_has_seen(app):
    pass


def audit_series(root, version, compacted):
    broker = Broker(random.Random(1), version)
    apps = {name: Service(broker, name) for name in CASES}
    config = Config(
        incremental=True,
        applications=[
            {"group": name, "outputs": f"{name}-out", "outputs_per_input": 1} for name in CASES
        ],
        accept_gaps=["accepted_*"],
    )
    nights = []
    for day in range(NIGHT_COUNT):
        for name, app in apps.items():
            app.run(4)
            if happen := (CASES[name].on_first_day, CASES[name].happen, None)[day]:
                happen(app)
            app.run(4)
        for partition in compacted if day else ():
            broker.compact(partition)
        broker.now_ms += 5_000
        for name, app in apps.items():
            app.run(0 if CASES[name].is_idle_after_cleaner else 3)
        copy = broker.write(root / str(day))
        nights.append(CountedNight(copy, config, nights[-1] if nights else None))
        broker.now_ms += 3_600_000
    facts = [night.run.to_facts() for night in nights[1:]]
    results = follow(*facts, codes=[declared_application.CODE])
    return Series(apps, nights, facts, [result.findings for result in results])


class Series(NamedTuple):
    """`facts` and `findings` begin with the second night."""

    apps: dict
    nights: list
    facts: list
    findings: list


@pytest.fixture(scope="module")
def all_series(tmp_path_factory):
    def audit(name):
        return audit_series(tmp_path_factory.mktemp(name), *SERIES[name])

    return dict(zip(SERIES, map_together(audit, SERIES)))


@pytest.mark.parametrize("name", CASES)
@pytest.mark.parametrize("series_name", SERIES)
def test_each_night_has_the_true_count(all_series, series_name, name):
    series = all_series[series_name]
    wanted = EXCEPTIONS.get((series_name, name), CASES[name].findings)
    for facts, findings, obstacle in zip(
        series.facts, series.findings, [CASES[name].obstacle, None]
    ):
        obstacles = [row for row in declared_application.list_obstacles(facts) if row[0] == name]
        assert [row[1] for row in obstacles] == ([obstacle] if obstacle else []), obstacles
        own = [row for row in findings if row.group_id == name]
        assert {row.label: row.record_count for row in own} == ({} if obstacle else wanted)
        for finding in own:
            is_unproven = finding.label.endswith("between_commits")
            assert (finding.certainty != "proven") == is_unproven
            assert bool(apply_doubt_rules([finding], [])) == is_unproven


@pytest.mark.parametrize("series_name", SERIES)
def test_the_count_covers_all_input_after_the_first_commit(all_series, series_name):
    series = all_series[series_name]
    app = series.apps["daily_job"]
    (count,) = (
        checked.declared
        for assessment in assess_applications(series.facts[-1])
        for checked in assessment.counts
        if assessment.profile.group_id == app.name
    )
    first_input = sum(app.broker.logs[partition][0].end for partition in app.inputs)
    counted = count.tally.input_records + sum(row.input_records for row in count.counted_stretches)
    assert count.tally.transaction_count >= 7
    assert counted == sum(app.positions.values()) - first_input


def test_a_range_between_commits_holds_the_loss(all_series):
    series = all_series["both_topics"]
    app = series.apps["loss"]
    (finding,) = (row for row in series.findings[-1] if row.group_id == app.name)
    for partition in app.inputs:
        batches = app.broker.logs[partition]
        first, *_ = (span for span in finding.ranges if span[:2] == partition)
        assert first.first_offset == batches[11].offset, "the first batch of the second day"
        assert first.last_offset >= batches[15].end - 1, "the batch of the loss"
        assert not first.is_exact


def test_markers_stay_matched_when_their_transactions_are_compacted(all_series):
    first, second = (
        {
            row["marker_offset"]: row["alignment"]
            for row in night["partition_txn"].to_pylist()
            if row["topic"] == "daily_job-out"
        }
        for night in all_series["both_topics"].nights[:2]
    )
    assert {second[offset] for offset in first if first[offset] == "aligned"} == {"aligned"}


def test_the_history_of_a_group_keeps_its_outage(all_series):
    first, *_, last = (
        [
            (row["start_ms"], row["end_ms"])
            for row in night["group_period"].to_pylist()
            if row["group_id"] == "reset_that_a_night_has_seen"
        ]
        for night in all_series["both_topics"].nights
    )
    assert len(first) == 2
    assert last == first
