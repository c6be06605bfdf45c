"""Correct applications that break an assumption of a rule, and the evidence that settles one.

The tests of Spark jobs, pipelines and Kafka Streams have those for their own assumptions.
"""

import random
from dataclasses import replace

import pytest

from pipeline.applications.by_position import consumer_history
from pipeline.gold.findings import run_detector
from pipeline.model.assumptions import Assumption
from pipeline.settings.config import Config
from pipeline.silver.facts import EarlierEnd
from tests.applications.by_count import test_faulty_services as services
from tests.applications.by_position.plain_consumers import (
    partition_filled_before_it_was_assigned,
    write_consumers,
)
from tests.applications.service_findings import judge
from tests.applications.simulated import ABORT, OFFSETS, Broker, Producer, Service
from tests.support import harness
from tests.support.builders import NOW_MS
from tests.support.shared_spark import map_together

pytestmark = [pytest.mark.slow, pytest.mark.spark]
CONSUMERS = {}
SERVICES = {}


def breaks(cases, assumption):
    def register(play):
        cases[play.__name__] = play, assumption
        return play

    return register


@breaks(CONSUMERS, Assumption.TIMESTAMP_IS_ARRIVAL)
def reads_a_backfill_after_a_reset(app, shift=-30 * 86_400):
    app.start()
    app.commit(0, -1)
    app.wait(5)
    app.produce(0, 60, shift=shift)
    app.commit(0)
    app.delete_below(40)


@breaks(CONSUMERS, Assumption.DELETED_BEFORE_READ)
def reads_on_before_retention(app):
    reads_a_backfill_after_a_reset(app, shift=0)


@breaks(CONSUMERS, Assumption.COMMITS_ARE_POSITION)
def dashboard(app, has_marker=True):
    """It goes to the end on purpose. Offsets 10 to 99 are there after 12 seconds, and it resets after 70."""
    app.start()
    app.produce(0, 90)
    if has_marker:
        app.produce(0, 1, producer_id=1)
        app.end_transaction(0, 1, True)
    app.delete_below(40)
    app.wait(60)
    app.commit(0, -1)
    app.commit(0)


@breaks(CONSUMERS, Assumption.COMMITS_ARE_POSITION)
def dashboard_without_markers(app):
    dashboard(app, has_marker=False)


@breaks(CONSUMERS, Assumption.NO_PAUSE)
def pauses_a_partition(app):
    app.start()
    app.produce(1, 7)
    app.keep_up([0], 70)


@breaks(CONSUMERS, Assumption.STARTS_AT_END)
def reads_a_new_partition_from_its_start(app):
    partition_filled_before_it_was_assigned(app)


@breaks(CONSUMERS, Assumption.WANTS_COMMITTED_ONLY)
def traces_all_attempts(app):
    app.start()
    app.produce(0, 4, producer_id=2)
    app.commit(0)
    app.wait(3)
    app.end_transaction(0, 2, False)


@breaks(SERVICES, Assumption.COMMITS_ARE_POSITION)
def keeps_one_position_in_a_database(app):
    services.one_partition_is_overtaken_while_the_group_runs(app)


@breaks(SERVICES, Assumption.COMMITS_ARE_POSITION)
def commits_once_a_day(app):
    app.feed(2)
    app.broker.commit("app", app.poll("a")[1])
    app.feed(30)
    app.broker.log_starts |= dict.fromkeys(app.inputs, 20)


@breaks(SERVICES, Assumption.COMMITS_ARE_POSITION)
def is_abandoned(app):
    commits_once_a_day(app)
    app.broker.assign("app", {})


@breaks(SERVICES, Assumption.OFFSETS_WERE_RECORDS)
def only_aborted_records_were_deleted(app):
    partition = app.run(3).inputs[0]
    loader = Producer(app.broker, "loader")
    for _ in range(10):
        loader.transact({partition: 1}, outcome=ABORT)
    app.broker.log_starts[partition] = app.broker.get_end(partition)


@breaks(SERVICES, Assumption.STILL_READS_TOPIC)
def moves_to_another_topic(app):
    services.changed_input_whose_assignments_were_compacted(app)


@breaks(SERVICES, Assumption.COPY_HAS_LATEST_COMMIT)
def commits_just_after_the_copy(app):
    services.delete_unread_input(app)
    return {"is_running": True}


@breaks(SERVICES, Assumption.NO_COMMIT_DURING_COPY)
def wakes_up_during_a_slow_copy(app):
    services.overtaken_long_before_a_live_copy(app)
    app.broker.now_ms += 3_600_000
    Producer(app.broker, "loader").transact(dict.fromkeys(app.inputs, 1))
    return {"is_running": True}


@breaks(SERVICES, Assumption.NO_INTENDED_RESET)
def goes_back_to_retry(app):
    services.rewind(app, by_tool=False)


@breaks(SERVICES, Assumption.NO_FILTER)
def drops_records_that_fail(app):
    services.abort_and_read_on(services.run_evenly(app))
    services.run_evenly(app)


@breaks(SERVICES, Assumption.NO_OWN_OUTPUT)
def reports_each_retry_in_its_output(app):
    services.buffer_survives_an_abort(app)


@breaks(SERVICES, Assumption.OUTPUT_FOLLOWS_INPUT)
def buffers_records_in_a_database(app):
    for _ in range(3):
        services.run_evenly(app, 3).feed(2)
        services.work_with(app, {app.output: 3})
        app.tick("a", with_offsets=True)


@breaks(SERVICES, Assumption.RESUMES_AT_COMMIT)
def commits_only_for_monitoring(app):
    services.framework_that_keeps_its_own_offsets(app)


@breaks(SERVICES, Assumption.WRITES_MATCHING_TOPIC)
def keeps_step_with_another_group(app):
    services.monitor_that_keeps_step_with_another_group(app)


@breaks(SERVICES, Assumption.NO_SHARED_PRODUCERS)
def borrows_a_producer_once(app):
    app.count_outputs = lambda: app.rng.randint(0, 3)
    app.run(20).start("b")
    app.stop("a")
    app.run(1).feed()
    count, positions = app.poll("b")
    app.process("a", count, positions)
    app.positions |= positions
    app.run(20)


@pytest.fixture(scope="module")
def consumers(tmp_path_factory):
    return harness.read(write_consumers(tmp_path_factory.mktemp("consumers"), cases=CONSUMERS))


@pytest.fixture(scope="module")
def service_audits(tmp_path_factory):
    def audit(name):
        broker = Broker(random.Random(name))
        options = SERVICES[name][0](Service(broker, "app")) or {}
        facts = harness.read(broker.write(tmp_path_factory.mktemp("service"), **options))
        return facts, judge(facts)

    return dict(zip(SERVICES, map_together(audit, SERVICES), strict=True))


def declare(facts, *groups):
    return replace(facts, config=Config(applications=[{"group": group} for group in groups]))


def find(facts):
    return list(run_detector(consumer_history.DETECTOR, facts))


def check_unproven(findings, assumption):
    assuming = [row for row in findings if assumption in row.assumes]
    assert assuming, [(row.label, row.assumes) for row in findings]
    assert all(assumption.value.false_for in row.refuted_by for row in assuming)
    assert "proven" not in {row.certainty for row in findings}


def test_no_correct_consumer_is_proven_wrong(consumers):
    findings = find(consumers)
    for name, (_, assumption) in CONSUMERS.items():
        check_unproven([row for row in findings if row.group_id == name], assumption)


@pytest.mark.parametrize("name", SERVICES)
def test_no_correct_service_is_proven_wrong(service_audits, name):
    _, judged = service_audits[name]
    check_unproven(judged.findings, SERVICES[name][1])
    assert judged.decide_exit_code("app") == 0


@pytest.mark.parametrize(
    ("end", "proven"),
    [
        (EarlierEnd(11, NOW_MS + 30_000), {"dashboard", "dashboard_without_markers"}),
        (EarlierEnd(10, NOW_MS + 30_000), {"dashboard"}),
        (EarlierEnd(100, NOW_MS + 90_000), {"dashboard"}),
    ],
)
def test_a_declared_skip_needs_a_marker_or_an_earlier_audit(consumers, end, proven):
    ends = {(log.topic, log.topic_id, log.partition): end for log in consumers.replicas}
    facts = replace(declare(consumers, *CONSUMERS), read_earlier_ends=lambda: ends)
    assert {row.group_id for row in find(facts) if row.certainty == "proven"} == proven


def test_a_group_alone_declares_its_position_but_no_output(service_audits):
    facts, _ = service_audits["keeps_one_position_in_a_database"]
    assert judge(facts, [{"group": "app"}]).summarise_alarms() == [("overtaken", "proven", 30)]
    facts, undeclared = service_audits["drops_records_that_fail"]
    assert judge(facts, [{"group": "app"}]).findings == undeclared.findings


def test_a_group_whose_members_have_left_is_a_problem_only_if_it_is_declared(service_audits):
    _, running = service_audits["commits_once_a_day"]
    assert running.summarise_alarms() == [("overtaken", "consistent_with", 36)]
    facts, abandoned = service_audits["is_abandoned"]
    assert abandoned.list_alarms() == []
    assert judge(facts, [{"group": "app"}]).decide_exit_code("app") == 1


def test_a_declared_group_that_cannot_be_checked_is_a_doubt(service_audits):
    def list_doubted(facts):
        doubts = consumer_history.DETECTOR.coverage.list_doubts(declare(facts, "app", "misspelt"))
        return [doubt.group_id for doubt in doubts]

    facts, _ = service_audits["drops_records_that_fail"]
    assert list_doubted(facts) == ["misspelt"]
    only_offsets = [log for log in facts.replicas if (log.topic, log.partition) == OFFSETS]
    assert list_doubted(replace(facts, replicas=only_offsets)) == ["app", "misspelt"]
    facts, _ = service_audits["only_aborted_records_were_deleted"]
    assert judge(facts, [{"group": "app"}]).decide_exit_code("app") == 3
