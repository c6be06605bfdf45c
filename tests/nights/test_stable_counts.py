"""No choice of nights, compactions and purges gives a correct application a shortfall, or changes a full count."""

import copy
import random
from dataclasses import replace
from typing import NamedTuple

import pytest

from pipeline.applications.by_count import declared_application
from pipeline.applications.by_count.assessment import assess_applications
from pipeline.applications.by_count.declared.repartitioned import find_difference
from pipeline.applications.by_count.declared.stretch_nights import KeptNights
from pipeline.applications.by_count.declared_application import CountObstacle
from pipeline.bronze.coverage.nights.night import FullRead
from pipeline.gold.lifecycle import Memory
from pipeline.settings.config import Config
from pipeline.storage.tables import stored
from schemas import gold
from schemas.gold import EndReason
from tests.applications.simulated import (
    OFFSETS,
    STATES,
    Broker,
    Producer,
    RepartitionedService,
    Service,
)
from tests.nights.series_replays import CountedNight
from tests.support.builders import ABORT
from tests.support.counts import choose_count
from tests.support.following import follow
from tests.support.shared_spark import map_together

pytestmark = [pytest.mark.slow, pytest.mark.spark, pytest.mark.full]
SEEDS = range(choose_count(usual=4, large=40, variable="AUDIT_COUNT_SEEDS"))
NIGHT_COUNT = choose_count(usual=3, large=5, variable="AUDIT_COUNT_NIGHTS")
PLANNED = "planned"
CODES = [declared_application.CODE]


class Night(NamedTuple):
    """`counts` and `obstacles` are by group."""

    facts: object
    counts: dict
    obstacles: dict
    alarms: list


class Series:
    def __init__(self, root, broker, apps):
        self.root = root
        self.broker = broker
        self.apps = {app.name: app for app in apps}
        self.runs = []
        self.nights = []

    def run_all(self, rounds):
        for _ in range(rounds):
            for app in self.apps.values():
                app.run(1)
            self.broker.now_ms += 2_000

    def purge(self):
        for app in self.apps.values():
            if isinstance(app, RepartitionedService):
                app.purge()

    def audit(self, logs=None, *, without=(), **settings):
        applications = [
            {"group": name, "outputs": f"{name}-out", "outputs_per_input": getattr(app, "split", 1)}
            for name, app in self.apps.items()
        ]
        config = Config(incremental=True, applications=applications, **settings)
        folder = self.root / str(len(self.runs))
        (logs or self.broker).write(folder, is_running=logs is not None, without=without)
        self.runs.append(CountedNight(folder, config, self.runs[-1] if self.runs else None))
        self.nights.append(judge_night(self.runs[-1].run.to_facts()))

    def expire(self, number):
        output = self.runs[0].output
        output.files[stored.locate(gold.RUN, output.path)].pop(self.runs[number].stored.run_id)


def judge_night(facts):
    counts = {
        row.profile.group_id: row.counts[0].declared
        for row in assess_applications(facts)
        if row.counts
    }
    obstacles = {group: rest for group, *rest in declared_application.list_obstacles(facts)}
    alarms = [row for row in declared_application.find(facts) if row.label != "counted"]
    return Night(facts, counts, obstacles, alarms)


def disturb(app):
    rng = app.rng
    member = rng.choice(sorted(app.members))

    def replace_instance():
        app.pools[member] = [Producer(app.broker, f"{app.name}-{app.broker.now_ms}")]
        app.start(member)

    def abort():
        app.feed()
        app.work(member, ABORT)

    rng.choice(
        [replace_instance, abort, lambda: app.start(rng.choice("ab")), lambda: app.stop(member)]
    )()


def live_one_round(series):
    broker = series.broker
    disturb(broker.rng.choice(list(series.apps.values())))
    series.run_all(1)
    for partition in (OFFSETS, STATES):
        if broker.rng.random() < 0.15:
            broker.compact(partition)
    if broker.rng.random() < 0.4:
        series.purge()


def copy_while_running(series):
    """Each data partition is copied at one of three moments, and the internal topics at the last."""
    broker = series.broker
    moments = []
    for number in range(3):
        if number:
            live_one_round(series)
        moments.append(
            ({key: list(log) for key, log in broker.logs.items()}, dict(broker.log_starts))
        )
    copied = copy.copy(broker)
    copied.logs, copied.log_starts = map(dict, moments[-1])
    for partition in sorted(broker.logs.keys() - {OFFSETS, STATES}):
        logs, starts = broker.rng.choice(moments)
        copied.logs[partition] = logs[partition]
        copied.log_starts[partition] = starts.get(partition, 0)
    return copied


def audit_random(root, seed):
    """Retention takes only what a night has read and the group has processed."""
    rng = random.Random(seed)
    broker = Broker(rng, transaction_version=2 * (seed % 2))
    apps = [
        Service(broker, "relay"),
        Service(broker, "pooled", pool_size=2, has_transactional_input=True),
        RepartitionedService(broker, "counter", poll_size=4),
        RepartitionedService(broker, "splitter", split=2),
    ]
    series = Series(root, broker, apps)
    for night in range(NIGHT_COUNT):
        for _ in range(rng.randint(3, 7)):
            live_one_round(series)
        read_offsets = {app.output: broker.get_end(app.output) for app in apps}
        for app in apps:
            read_offsets[app.inputs[0]] = app.positions[app.inputs[0]]
        if night >= 2 and rng.random() < 0.3:
            series.expire(night - 2)
        started_ms = broker.now_ms
        logs = copy_while_running(series) if rng.random() < 0.7 else None
        series.audit(logs, copy_started_ms=started_ms, read_all=rng.random() < 0.2)
        broker.log_starts |= {key: at for key, at in read_offsets.items() if rng.random() < 0.3}
        broker.now_ms += rng.choice([0, 3_600_000])
    return series


def audit_planned(root):
    """The cleaner runs on the second day. By the third night, the first run and some input are gone."""
    broker = Broker(random.Random(0), transaction_version=0)
    relays = [Service(broker, name) for name in ("right", "short", "shared", "growing")]
    streams = [
        RepartitionedService(broker, name) for name in ("counter", "losing", "repeating", "late")
    ]
    series = Series(root, broker, relays + streams)
    apps = series.apps
    apps["late"].feed(5)
    apps["late"].positions |= dict.fromkeys(apps["late"].sources, 5)
    series.run_all(3)
    series.purge()
    series.audit()

    apps["losing"].error = -1
    apps["repeating"].error = 2
    outputs = iter([0, 0])
    apps["short"].count_outputs = lambda: next(outputs, 1)
    Producer(broker, "backfill").transact({apps["shared"].output: 70})
    for name in ("short-lived", "successor"):
        apps["shared"].pools["a"] = [Producer(broker, name)]
        series.run_all(2)
    broker.compact(OFFSETS)
    broker.compact(STATES)
    series.run_all(2)
    series.purge()
    series.audit()

    growing = apps["growing"]
    growing.inputs.append(("growing-in", 2))
    growing.positions["growing-in", 2] = 0
    growing.output = ("growing-out", 1)
    growing.rebalance()
    broker.log_starts |= apps["right"].positions
    series.run_all(2)
    series.expire(0)
    series.audit()
    return series


def audit_with_late_topic(root):
    broker = Broker(random.Random(0))
    series = Series(root, broker, [Service(broker, "relay")])
    series.run_all(3)
    series.audit(without=["relay-in"])
    series.audit()
    return series


def audit_with_clock_step(root):
    broker = Broker(random.Random(0))
    series = Series(root, broker, [RepartitionedService(broker, "counter")])
    series.run_all(3)
    series.purge()
    series.audit()
    broker.now_ms -= 5_000
    series.run_all(2)
    broker.compact(OFFSETS)
    series.run_all(2)
    series.purge()
    series.audit()
    return series


def audit_with_deleted_markers(root):
    broker = Broker(random.Random(0))
    app = RepartitionedService(broker, "counter")
    series = Series(root, broker, [app])
    series.run_all(3)
    series.purge()
    series.audit()
    Producer(broker, "job").transact({app.sources[0]: 20}, outcome=ABORT)
    series.run_all(2)
    broker.compact(STATES)
    broker.log_starts |= app.positions
    series.audit()
    return series


@pytest.fixture(scope="module")
def all_series(tmp_path_factory):
    scripts = {
        PLANNED: audit_planned,
        "late topic": audit_with_late_topic,
        "clock step": audit_with_clock_step,
        "deleted markers": audit_with_deleted_markers,
    }

    def audit(name):
        root = tmp_path_factory.mktemp("series")
        return scripts[name](root) if name in scripts else audit_random(root, name)

    names = [*scripts, *SEEDS]
    return dict(zip(names, map_together(audit, names)))


@pytest.fixture(scope="module")
def nights(all_series):
    return all_series[PLANNED].nights


@pytest.mark.parametrize("seed", SEEDS)
def test_a_correct_application_never_has_a_wrong_count(all_series, seed):
    for number, night in enumerate(all_series[seed].nights):
        assert [row.title for row in night.alarms] == [], number
        assert night.obstacles == {}, number


def test_most_of_the_random_series_was_counted_in_stretches(all_series):
    """Otherwise the silence would prove little."""
    for group in all_series[0].apps:
        counts = [night.counts[group] for seed in SEEDS for night in all_series[seed].nights]
        counted = sum(len(count.counted_stretches) for count in counts)
        assert counted > sum(len(count.stretches) for count in counts) / 2, group


@pytest.mark.parametrize(("group", "deviation"), [("right", 0), ("short", -2)])
def test_a_full_count_outlasts_its_evidence(nights, group, deviation):
    before, after = (
        [
            (row.deviation, row.input_records, row.ranges)
            for row in night.counts[group].counted_stretches
        ]
        for night in nights[1:]
    )
    assert [row[0] for row in before] == [deviation]
    assert after == before


def test_output_of_unknown_producers_gives_no_shortfall(nights):
    assert [row.group_id for row in nights[1].alarms] == ["short"]
    assert nights[1].obstacles["shared"][0] is CountObstacle.UNCOUNTED_STRETCH


def test_the_sink_is_held_against_the_source(nights):
    assert all("counter" not in night.obstacles for night in nights)
    assert nights[1].counts["counter"].passage.waiting[1].least > 2
    # A surplus below the number of waiting records keeps the night from passing, but gets no number.
    for group, deviation in (("losing", -1), ("repeating", 0)):
        count = nights[1].counts[group]
        assert group not in nights[0].obstacles
        assert nights[1].obstacles[group][0] is CountObstacle.SINK_DIFFERS
        assert find_difference(count, count.passage).deviation == deviation


@pytest.mark.parametrize("name", ["clock step", "deleted markers"])
def test_uncertain_sums_are_not_called_a_difference(all_series, name):
    obstacle, message = all_series[name].nights[1].obstacles["counter"]
    assert obstacle is CountObstacle.UNCOUNTED_STRETCH, message


def test_an_unknown_start_gives_no_shortfall_and_names_another_declaration(nights):
    obstacle, message = nights[0].obstacles["late"]
    assert obstacle is CountObstacle.NOTHING_COUNTED
    assert "`by`" in message


def test_only_a_partition_that_was_missed_makes_a_night_read_everything(all_series, nights):
    def list_reasons(night):
        return {log.reason for log in night.facts.night.logs.values()}

    assert list_reasons(nights[2]) == {None, FullRead.NEW}
    assert "growing" not in nights[2].obstacles
    assert FullRead.CHECKED_AGAIN in list_reasons(all_series["late topic"].nights[1])


def test_another_declaration_does_not_use_a_stored_count(nights):
    facts = nights[2].facts
    declaration = facts.config.counted_applications[0]
    kept = KeptNights(facts, copy=0)
    assert kept.get_result(0, declaration)
    assert not kept.get_result(0, declaration._replace(outputs=("right-out", "dead-letters")))


@pytest.mark.parametrize(
    ("rule_version", "end_reason"), [(2, EndReason.RULE_CORRECTED), (3, EndReason.NOT_FOUND_AGAIN)]
)
def test_a_stored_false_shortfall_ends_and_a_true_one_stays(nights, rule_version, end_reason):
    """Release 1.4.0 had rule version 2."""
    (earlier,) = follow(nights[1].facts, codes=CODES)
    (true,) = (row for row in earlier.proofs if row.finding.group_id == "short")
    true = replace(true, rule_version=rule_version)
    false = replace(true, declaration="right-out:1:1").with_finding(
        finding_id="false", group_id="right", topic="right-out"
    )
    memory = Memory([true, false], {true.finding_id: "new", "false": "new"})
    (result,) = follow(nights[2].facts, memory=memory, codes=CODES)
    findings = {row.finding_id: row for row in result.findings}
    assert findings["false"].end_reason == end_reason
    assert (findings[true.finding_id].status, findings[true.finding_id].record_count) == ("open", 2)
