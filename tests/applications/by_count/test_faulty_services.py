"""Simulated faults in circumstances that the recordings lack, each beside a legal history that looks similar."""

import random

import pytest

from pipeline.applications.by_count.declared.count_proofs import Behaviour
from pipeline.applications.by_count.declared_application import CountObstacle
from pipeline.bronze.coverage.doubts import DoubtKind
from pipeline.report.suspicions import is_suspicion
from schemas.applications import INPUT_REASONS, InputReason
from tests.applications.service_findings import judge
from tests.applications.simulated import OFFSETS, STATES, Broker, Producer, Service
from tests.support import harness
from tests.support.builders import ABORT, Rec, offset_key
from tests.support.group_records import consumer_assignment
from tests.support.shared_spark import map_together
from tests.support.texts import find_numbers

pytestmark = pytest.mark.spark

CASES, RANGES = {}, {}
DECLARATION = {"group": "app", "outputs": "app-out", "outputs_per_input": 1}


def case(*alarms, exit_code=0, doubt=None, says="", declared=None, service=None, **copy):
    """Registers a history with its alarms, the obstacle or kind of its doubt, and a name or number in that doubt.

    `declared` changes `DECLARATION`; without it nothing is declared.
    """

    def register(function):
        applications = [] if declared is None else [DECLARATION | declared]
        CASES[function.__name__] = (
            function,
            service or {},
            copy,
            applications,
            (sorted(alarms), exit_code, doubt, says),
        )
        return function

    return register


def commit_as_former_owner(app, rounds=5):
    """Instance a holds 4 records when b takes over and processes them too."""
    app.run(rounds).feed(2)
    held = app.poll("a")
    app.start("b")
    app.stop("a")
    app.work("b")
    app.process("a", *held)
    app.run(rounds)


@case(("stale_owner", "consistent_with", 12), service={"count_outputs": lambda: 3})
def stale_owner_of_a_fan_out(app):
    commit_as_former_owner(app)


@case(("stale_owner", "consistent_with", None), service={"count_outputs": lambda: 0})
def stale_owner_without_output_after_a_long_history(app):
    commit_as_former_owner(app, rounds=20)


@case(("stale_owner", "consistent_with", 4))
def stale_owner_after_compaction(app):
    app.run(3).broker.compact(OFFSETS)
    commit_as_former_owner(app)


@case()
def stale_owner_whose_history_was_compacted(app):
    commit_as_former_owner(app)
    app.broker.compact(OFFSETS)


@case()
def producer_that_is_started_again_by_the_new_owner(app):
    """Before KIP-447, a transactional id moved with its partition."""
    app.run(20).start("b")
    app.stop("a")
    app.run(20).feed()
    app.pools["a"][0].start()
    count, positions = app.poll("b")
    app.process("a", count, positions)
    app.positions |= positions
    app.run(3)


def commit_outside(app, instance, *groups):
    count, positions = app.poll(instance)
    app.process(instance, count, {})
    app.positions |= positions
    for group in groups:
        app.broker.commit(group, positions)


@case(("outside_transaction", "suspicion", None))
def two_instances_commit_outside(app):
    app.start("b")
    for _ in range(20):
        app.feed()
        polled = {instance: app.poll(instance) for instance in "ab"}
        for instance, (count, _) in polled.items():
            app.process(instance, count, {})
        for _, positions in polled.values():
            app.broker.commit("app", positions)
            app.positions |= positions


@case(("outside_transaction", "suspicion", 0))
def seven_automatic_commits(app):
    for rounds in (1, 2, 1, 3, 1, 4, 2):
        for _ in range(rounds):
            app.feed()
            commit_outside(app, "a")
        app.broker.commit("app", app.positions)


@case(service={"has_members": False})
def framework_that_keeps_its_own_offsets(app):
    for _ in range(20):
        app.feed()
        commit_outside(app, "a", "app")


@case()
def monitor_that_keeps_step_with_another_group(app):
    app.broker.assign("monitor", {"monitor": app.inputs})
    for _ in range(20):
        app.feed()
        commit_outside(app, "a", "app", "monitor")


@case(("without_plus_one", "consistent_with", None), service={"count_outputs": lambda: 2})
def last_record_is_committed_without_a_restart(app):
    for _ in range(10):
        app.feed()
        count, positions = app.poll("a")
        app.process("a", count, {partition: offset - 1 for partition, offset in positions.items()})
        app.positions |= positions


def delete_unread_input(app):
    app.run(8).feed(30)
    app.broker.log_starts |= {partition: app.broker.get_end(partition) for partition in app.inputs}
    app.feed(3)


@case(("overtaken", "consistent_with", None), exit_code=3, doubt=DoubtKind.UNPROVEN_SKIP, declared={},
      service={"has_transactional_input": True})  # fmt: skip
def overtaken_on_transactional_input(app):
    app.run(8)
    for _ in range(20):
        app.feed(2)
    app.broker.log_starts |= {partition: app.broker.get_end(partition) for partition in app.inputs}
    app.feed(2)


@case(is_running=True)
def deleted_just_after_the_offsets_were_copied(app):
    delete_unread_input(app)


@case(
    ("overtaken", "proven", 60),
    exit_code=1,
    doubt=CountObstacle.NOTHING_COUNTED,
    declared={},
    is_running=True,
)
def overtaken_long_before_a_live_copy(app):
    delete_unread_input(app)
    app.broker.now_ms += 600_000
    Service(app.broker, "other").run(3)


@case(("overtaken", "consistent_with", 30))
def one_partition_is_overtaken_while_the_group_runs(app):
    app.run(3).feed(30)
    stuck = app.inputs.pop()
    app.broker.log_starts[stuck] = app.broker.get_end(stuck)
    app.broker.now_ms += 600_000
    app.run(3)


@case(("skipped_deleted_input", "proven", 66), exit_code=1, declared={})
def reset_to_latest_after_deletion(app):
    delete_unread_input(app)
    app.positions = {partition: app.broker.get_end(partition) for partition in app.inputs}
    app.run(3)


def lose_records(app, count):
    app.feed(count)
    consumed, positions = app.poll("a")
    app.process("a", consumed - count, positions)
    app.positions |= positions


@case(("extra_output", "proven", 3), ("missing_output", "proven", 3), exit_code=1, declared={})
def loss_and_duplicate_on_both_sides_of_a_reset(app):
    lose_records(app.run(3), 3)
    app.reset(-2)
    app.run(3)
    for _ in range(3):
        app.tick("a", with_offsets=True)


@case(declared={})
def another_writer_of_the_output(app):
    other = Producer(app.broker, "other")
    for _ in range(3):
        other.transact({app.run(2).output: 5})


@case(("missing_output", "proven", 2), exit_code=1, declared={})
def loss_after_both_internal_topics_were_compacted(app):
    app.run(5)
    app.broker.compact(OFFSETS)
    app.broker.compact(STATES)
    lose_records(app.run(5), 2)


@case(declared={})
def twelve_transactions_lost_their_commits(app):
    app.run(13).broker.compact(OFFSETS)
    app.run(5)


@case()
def plain_commits_were_compacted(app):
    for _ in range(20):
        app.feed()
        commit_outside(app, "a", "app")
    app.broker.compact(OFFSETS)


@case(declared={})
def output_whose_beginning_was_deleted(app):
    app.run(5)
    app.broker.log_starts[app.output] = app.broker.get_end(app.output) - 2
    app.run(5)


@case(exit_code=3, doubt=CountObstacle.NOTHING_COUNTED, declared={})
def all_commits_were_compacted(app):
    app.run(5).broker.compact(OFFSETS)


@case(declared={})
def compacted_input_is_not_taken_for_extra_output(app):
    app.run(5)
    for partition in app.inputs:
        del app.broker.logs[partition][1::2]
    app.broker.cleaner_offsets |= {
        partition: app.broker.get_end(partition) for partition in app.inputs
    }


@case(
    exit_code=3,
    doubt=CountObstacle.NOTHING_COUNTED,
    says=INPUT_REASONS[InputReason.NOT_COPIED],
    declared={},
    without=["app-in"],
)
def input_is_not_copied(app):
    app.run(5)


@case(exit_code=3, doubt=CountObstacle.PARTLY_COUNTED, declared={})
def one_output_partition_is_not_copied(app):
    app.run(5).output = ("app-out", 1)
    del app.run(1).broker.logs[app.output]
    app.output = ("app-out", 0)
    app.run(5)


@case(
    exit_code=3,
    doubt=CountObstacle.ABSENT_OUTPUT,
    says="'app-out'",
    declared={"outputs": "app-uot"},
)
def misspelt_output(app):
    app.run(5)


@case(doubt=CountObstacle.UNKNOWN_GROUP, says="'app'", declared={"group": "apq"})
def misspelt_group(app):
    app.run(5)


@case(exit_code=3, doubt=CountObstacle.SOME_PLAIN_COMMITS, says=" 4 ", declared={})
def member_commits_some_offsets_outside(app):
    app.run(5).feed(2)
    commit_outside(app, "a", "app")
    app.run(5)


@case(exit_code=3, doubt=Behaviour.OUTPUT_WITHOUT_OFFSETS, says=" 2 ", declared={})
def timer_output_could_hide_a_loss(app):
    lose_records(app.run(3), 2)
    for _ in range(3):
        app.tick("a", with_offsets=False)
    app.run(3)


def rewind(app, by_tool):
    for _ in range(3):
        app.run(2)
        if by_tool:
            app.reset(-2)
        else:
            app.broker.commit("app", {app.inputs[0]: 0})


@case(("repeated_rewind", "consistent_with", None))
def member_rewinds_three_times(app):
    rewind(app, by_tool=False)


@case(declared={})
def tool_rewinds_three_times(app):
    rewind(app, by_tool=True)


def unproven(behaviour, *alarms, **options):
    return case(*alarms, exit_code=3, doubt=behaviour, declared={}, **options)


def work_with(app, counts):
    """Consumes the waiting records in a transaction that writes so many records to each partition."""
    _, positions = app.poll("a")
    app.choose_producer("a").transact(counts, "app", positions)
    app.positions |= positions


@unproven(Behaviour.PLAIN_OUTPUT, says="app-out")
def output_of_a_plain_producer(app):
    for _ in range(5):
        app.feed(2)
        app.broker.produce(app.output, 4)
        work_with(app, {})


@unproven(Behaviour.PLAIN_OUTPUT)
def plain_output_that_retention_has_cut(app):
    output_of_a_plain_producer(app)
    app.broker.log_starts[app.output] = 16


@unproven(Behaviour.REMOVED_OUTPUT)
def plain_output_that_retention_has_removed(app):
    output_of_a_plain_producer(app)
    app.broker.log_starts[app.output] = 20


@unproven(Behaviour.PLAIN_OUTPUT, ("skipped_deleted_input", "consistent_with", 8))
def plain_output_of_input_that_was_deleted_later(app):
    output_of_a_plain_producer(app)
    app.broker.log_starts[app.inputs[0]] = 5


@case(("missing_output", "proven", 2), exit_code=1, declared={})
def old_plain_records_do_not_excuse_a_loss(app):
    app.broker.produce(app.output, 50)
    app.run(2).broker.now_ms += 60_000
    lose_records(app.run(2), 2)


@unproven(Behaviour.OUTPUT_WITHOUT_OFFSETS)
def output_in_a_transaction_of_another_producer(app):
    Producer(app.run(3).broker, "recoverer").transact({app.output: 2})
    lose_records(app, 2)


@case(("missing_output", "proven", 2), exit_code=1, declared={})
def output_of_another_group_does_not_excuse_a_loss(app):
    other = Service(app.run(3).broker, "other")
    other.output = app.output
    other.run(3)
    lose_records(app, 2)


@unproven(Behaviour.OUTPUT_AHEAD)
def output_ahead_of_a_waiting_record(app):
    app.run(3).feed(3)
    app.process("a", 5, app.positions)


def run_ahead(app, leads):
    """Each transaction writes the output of 2 records of each partition, and of some more that it does not commit."""
    for lead in leads:
        app.positions = {partition: offset + 2 for partition, offset in app.positions.items()}
        app.process("a", 4 + lead, app.positions)


@unproven(Behaviour.OUTPUT_AHEAD)
def lead_that_only_grows_until_a_stop_with_a_backlog(app):
    app.run(3).feed(30)
    run_ahead(app, [2, 0, 3, 0, 0, 0])


@unproven(Behaviour.OUTPUT_AHEAD)
def lead_in_a_partition_without_a_commit(app):
    app.broker.produce(("app-in", 2), 5)
    app.run(3).feed(6)
    run_ahead(app, [3, 2, 0])


@case(("extra_output", "proven", 5), exit_code=1, declared={})
def surplus_beyond_the_backlog(app):
    app.run(3).feed(8)
    run_ahead(app, [3, 2, 0])


@case()
def offset_that_stands_while_input_waits(app):
    app.feed(20)
    for _ in range(5):
        app.process("a", 1, {app.inputs[0]: 1})


@case()
def timer_before_the_input_comes(app):
    for _ in range(5):
        app.process("a", 1, {app.inputs[0]: 0})
    app.broker.now_ms += 1000
    app.feed(20)


@case()
def parallel_consumer_with_a_record_that_waits(app):
    app.feed(20)
    for written in (3, 4, 2, 5, 3):
        app.process("a", written, {app.inputs[0]: 1})


def work_unevenly(app, surplus):
    app.run(12).feed(2)
    work_with(app, {app.output: 3})
    for _ in range(2):
        app.run(3).start("a")
        app.feed(2)
        work_with(app, {app.output: 4 + surplus})
    app.run(12)


@case()
def uneven_application_with_a_surplus_at_restarts(app):
    work_unevenly(app, 9)


@case()
def uneven_application_with_a_timer(app):
    work_unevenly(app, 2)


@case(declared={})
def offset_that_catches_up_with_its_output(app):
    output_ahead_of_a_waiting_record(app)
    work_with(app, {app.output: 1})


@unproven(Behaviour.EARLIER_TRANSACTIONS)
def output_was_ahead_when_the_commits_were_compacted(app):
    output_ahead_of_a_waiting_record(app)
    app.broker.compact(OFFSETS)
    work_with(app, {app.output: 1})
    app.run(3)


@case(("extra_output", "proven", 1), exit_code=1, declared={})
def lag_does_not_excuse_an_old_duplicate(app):
    app.run(3).tick("a", with_offsets=True)
    app.run(3).feed(10)


@unproven(Behaviour.STATE)
def records_wait_in_a_store(app):
    for written in (4, 0, 8, 0):
        app.feed(2)
        work_with(app, {app.output: written, ("store", 0): 4})


@case(("missing_output", "proven", 1), exit_code=1, declared={})
def dead_letter_in_a_topic_that_is_not_declared(app):
    app.run(3).feed(2)
    work_with(app, {app.output: 3, ("dead-letters", 0): 1})


@case(declared={})
def records_pass_a_repartition_topic(app):
    shuffle = ("shuffle", 0)
    for _ in range(5):
        app.feed(2)
        work_with(app, {shuffle: 4})
        app.process("a", 4, {shuffle: app.broker.get_end(shuffle)})


@unproven(Behaviour.TABLE_INPUT)
def second_input_that_only_fills_a_table(app):
    for _ in range(4):
        app.run(1).broker.produce(("rates", 0), 2)
        app.process("a", 0, {("rates", 0): app.broker.get_end(("rates", 0))})


@unproven(Behaviour.FORMER_OUTPUT)
def release_that_changes_the_output_topic(app):
    declared, app.output = app.output, ("old-out", 0)
    app.run(4).output = declared
    app.run(4)


@unproven(CountObstacle.SOME_PLAIN_COMMITS)
def automatic_commits_run_ahead_of_the_transactions(app):
    for _ in range(4):
        app.feed(3)
        app.broker.commit("app", app.poll("a")[1])
        app.work("a")


@unproven(Behaviour.SKIPPED_INPUT, service={"has_members": False})
def automatic_commits_without_members(app):
    automatic_commits_run_ahead_of_the_transactions(app)


@case(
    ("beside_transaction", "consistent_with", None),
    ("missing_output", "proven", 4),
    exit_code=1,
    doubt=CountObstacle.SOME_PLAIN_COMMITS,
    declared={},
)
def crash_after_an_automatic_commit(app):
    automatic_commits_run_ahead_of_the_transactions(app)
    app.feed(2)
    app.positions |= app.poll("a")[1]
    app.broker.commit("app", app.positions)
    app.start("a")
    app.run(2)


@case(declared={})
def release_that_changes_the_input_topic(app):
    delete_unread_input(app)
    app.inputs = [("new-in", 0)]
    app.positions = {("new-in", 0): 0}
    app.start("a")
    app.run(3).broker.assign("app", {})


@unproven(DoubtKind.UNPROVEN_SKIP)
def changed_input_whose_assignments_were_compacted(app):
    release_that_changes_the_input_topic(app)
    app.broker.compact(OFFSETS)


@case(declared={}, service={"has_members": False})
def changed_input_under_the_consumer_protocol(app):
    app.broker.append(OFFSETS, [consumer_assignment("app", "a", {"app-in": [0, 1]})])
    release_that_changes_the_input_topic(app)
    app.broker.append(OFFSETS, [consumer_assignment("app", "a", {"new-in": [0]})])


@case(("overtaken", "proven", 60), exit_code=1, declared={}, service={"has_members": False})
def one_of_two_members_is_overtaken(app):
    app.broker.append(OFFSETS, [consumer_assignment("app", "a", {"app-in": [0, 1]})])
    release_that_changes_the_input_topic(app)
    app.broker.append(OFFSETS, [consumer_assignment("app", "b", {"new-in": [0]})])


def names(*ranges):
    """Registers the ranges of a case's only alarm: topic, partition, offsets, effect, count and exactness."""

    def register(function):
        RANGES[function.__name__] = sorted(ranges)
        return function

    return register


def run_evenly(app, rounds=8):
    """Each transaction consumes two records of each partition."""
    for _ in range(rounds):
        app.feed(2)
        app.work("a")
    return app


def abort_and_read_on(app, *, with_offsets=True):
    app.feed(2)
    count, positions = app.poll("a")
    app.process("a", count, positions if with_offsets else {}, ABORT)
    app.positions |= positions


def lost_in_both(first, last, count, is_exact):
    return names(*(("app-in", number, first, last, "lost", count, is_exact) for number in (0, 1)))


SKIPPED = ("skipped_after_abort", "consistent_with", 4)


@lost_in_both(16, 17, 2, True)
@case(SKIPPED, service={"count_outputs": lambda: 3})
def fan_out_does_not_seek_back(app):
    abort_and_read_on(run_evenly(app))
    run_evenly(app)


@lost_in_both(16, 19, None, False)
@case(("missing_output", "proven", 4), exit_code=1, declared={})
def abort_before_the_offsets_were_sent(app):
    abort_and_read_on(run_evenly(app), with_offsets=False)
    run_evenly(app)


@lost_in_both(0, 1, 2, True)
@unproven(CountObstacle.INITIAL_LOSS, SKIPPED)
def first_transaction_is_skipped(app):
    abort_and_read_on(app)
    run_evenly(app)


@case()
def group_begins_at_the_end_and_retries(app):
    app.feed(30)
    app.positions = dict.fromkeys(app.inputs, 30)
    app.feed(2)
    app.work("a", ABORT)
    run_evenly(app)


@case()
def aborted_records_become_plain_dead_letters(app):
    abort_and_read_on(run_evenly(app))
    app.broker.produce(("dead-letters", 0), 4)
    run_evenly(app)


@case(
    SKIPPED,
    exit_code=3,
    doubt=Behaviour.REMOVED_OUTPUT,
    declared={"outputs": ["app-out", "dead-letters"]},
)
def plain_dead_letters_that_retention_has_removed(app):
    aborted_records_become_plain_dead_letters(app)
    app.broker.log_starts["dead-letters", 0] = 4


@case(service={"count_outputs": lambda: 2})
def dead_letters_of_a_fan_out(app):
    run_evenly(app).feed(2)
    app.work("a", ABORT)
    work_with(app, {("dead-letters", 0): 4})


@case()
def filter_that_also_drops_after_an_abort(app):
    lose_records(run_evenly(app), 1)
    fan_out_does_not_seek_back(app)


@case()
def rare_filter_in_a_transaction_that_is_retried(app):
    run_evenly(app, 20).feed(4)
    app.process("a", 5, app.poll("a")[1], ABORT)
    work_with(app, {app.output: 5})


@case()
def retry_of_a_poll_that_is_filtered_out(app):
    run_evenly(app, 40).feed(1)
    positions = app.poll("a")[1]
    app.process("a", 0, positions, ABORT)
    app.process("a", 0, positions)
    app.positions |= positions
    run_evenly(app)


@case()
def plain_commit_of_a_poll_that_is_filtered_out(app):
    run_evenly(app, 20).feed(1)
    app.positions |= app.poll("a")[1]
    app.broker.commit("app", app.positions)
    run_evenly(app)


@case(("repeated_output", "suspicion", 4), SKIPPED)
def later_duplicates_do_not_make_up_for_a_loss(app):
    fan_out_does_not_seek_back(app)
    buffer_survives_an_abort(app)


@case(("short_at_restart", "suspicion", 20))
def each_start_seeks_to_the_end(app):
    for _ in range(2):
        run_evenly(app).feed(5)
        app.start("a")
        app.positions |= app.poll("a")[1]
    run_evenly(app)


@names(("app-out", 0, 45, 52, "repeated", 4, False))
@case(("repeated_output", "suspicion", 4))
def buffer_survives_an_abort(app):
    run_evenly(app).feed(2)
    app.work("a", ABORT)
    work_with(app, {app.output: 8})
    run_evenly(app)


@case()
def each_start_writes_a_record_of_its_own(app):
    for _ in range(4):
        app.start("a")
        app.feed(2)
        work_with(app, {app.output: 5})
        run_evenly(app, 5)


@names(*(("app-in", 0, 6 * turn, 6 * turn + 2, "aborted", 3, True) for turn in range(6)))
@case(("read_aborted_input", "consistent_with", 18))
def every_poll_holds_aborted_records(app):
    loader = Producer(app.broker, "loader")
    for _ in range(6):
        loader.transact({app.inputs[0]: 3}, outcome=ABORT)
        app.feed(2)
        work_with(app, {app.output: 7})


@case(("beside_transaction", "consistent_with", None))
def automatic_commits_without_a_crash(app):
    automatic_commits_run_ahead_of_the_transactions(run_evenly(app))


@unproven(Behaviour.PLAIN_OUTPUT, ("beside_transaction", "consistent_with", 4))
def undecided_count_keeps_the_loss_after_an_automatic_commit(app):
    run_evenly(app).feed(2)
    app.positions |= app.poll("a")[1]
    app.broker.commit("app", app.positions)
    app.start("a")
    run_evenly(app).broker.produce(app.output, 50)


@case(SKIPPED)
def second_output_is_short_after_an_abort(app):
    for turn in range(30):
        app.feed(4)
        if turn == 20:
            app.process("a", 16, app.poll("a")[1], ABORT)
        work_with(app, {app.output: 8, ("log", 0): 0 if turn == 20 else 8})


@case(declared={})
def right_count_refutes_a_loss(app):
    second_output_is_short_after_an_abort(app)


@names(("app-in", 1, 16, 17, "lost", None, False))
@case(("beside_transaction", "consistent_with", None))
def automatic_commit_is_the_last_of_its_partition(app):
    run_evenly(app).feed(2)
    app.broker.commit("app", {app.inputs.pop(): 18})
    run_evenly(app, 2)


@lost_in_both(16, 25, 10, True)
@case(("skipped_deleted_input", "consistent_with", 20), service={"count_outputs": lambda: 2})
def fan_out_continues_after_deleted_input(app):
    run_evenly(app).feed(10)
    app.broker.log_starts |= dict.fromkeys(app.inputs, 26)
    run_evenly(app)


@case()
def release_that_begins_to_use_transactions(app):
    app.reset(0)
    for _ in range(4):
        app.feed()
        commit_outside(app, "a", "app")
    run_evenly(app)


@case(("skipped_after_abort", "consistent_with", 2))
def only_one_partition_is_rewound_after_the_only_abort(app):
    run_evenly(app, 15).feed(2)
    app.work("a", ABORT)
    work_with(app, {app.output: 2})
    run_evenly(app, 15)


@case(("short_at_restart", "suspicion", 3))
def shutdown_commits_an_unfinished_poll(app):
    run_evenly(app, 30).feed(2)
    work_with(app, {app.output: 1})
    app.start("a")
    run_evenly(app, 30)


@case(("skipped_after_abort", "consistent_with", 12))
def filter_that_skips_each_aborted_poll(app):
    lose_records(run_evenly(app), 1)
    for _ in range(3):
        fan_out_does_not_seek_back(app)


@lost_in_both(16, 17, None, False)
@case(("beside_transaction", "consistent_with", None))
def killed_after_an_automatic_commit_of_the_last_records(app):
    run_evenly(app).feed(2)
    app.broker.commit("app", app.poll("a")[1])
    app.start("a")


@case()
def release_that_gives_up_transactions(app):
    run_evenly(app).start("a")
    app.feed(2)
    app.broker.commit("app", app.poll("a")[1])
    app.start("a")


@case(("without_plus_one", "consistent_with", 4))
def last_records_are_repeated_in_kept_partitions_too(app):
    for owners in ("ab", "aa", "ab"):
        app.members = {instance: instance for instance in owners}
        app.rebalance(dict(zip(app.inputs, owners)))
        app.positions = {partition: max(at - 1, 0) for partition, at in app.positions.items()}
        for _ in range(5):
            app.feed(2)
            for instance in app.members:
                count, positions = app.poll(instance)
                app.process(
                    instance, count, {partition: at - 1 for partition, at in positions.items()}
                )
                app.positions |= positions


def return_without_offsets(app, position):
    run_evenly(app, 4).broker.assign("app", {})
    app.feed(3)
    for partition in app.inputs:
        app.broker.append(OFFSETS, [Rec(offset_key("app", *partition), None)])
    app.start("a")
    app.positions = dict.fromkeys(app.inputs, position)
    run_evenly(app)


@unproven(CountObstacle.LOST_OFFSET)
def offsets_expire_and_the_group_goes_to_the_end(app):
    return_without_offsets(app, 11)


@case(declared={})
def group_is_deleted_to_process_everything_again(app):
    return_without_offsets(app, 0)


def take_turns(app, count, *, with_commits=True):
    """A transaction and a plain commit of one record alternate, and neither follows the other promptly."""
    for _ in range(count):
        app.process("a", 1, {})
        app.broker.now_ms += 100
        if with_commits:
            app.broker.produce(app.inputs[0], 1)
            app.broker.commit("app", {app.inputs[0]: app.broker.get_end(app.inputs[0])})


@case(("outside_transaction", "suspicion", 1))
def killed_between_a_local_transaction_and_its_commit(app):
    take_turns(app, 15)
    take_turns(app, 1, with_commits=False)
    app.broker.now_ms += 10_000
    app.start("a")
    take_turns(app, 15)


@case()
def throttled_reader_restarts_beside_a_timer(app):
    take_turns(app, 15)
    take_turns(app, 10, with_commits=False)
    app.join("a")
    take_turns(app, 15)


def deviate(app, *deviations):
    run_evenly(app)
    for deviation in deviations:
        app.feed(2)
        work_with(app, {app.output: 4 + deviation})


@names(
    *(("app-in", number, 16, 17, "lost", None, False) for number in (0, 1)),
    ("app-out", 0, 53, 58, "unexpected", 2, False),
)
@case(("cancelled_out", "suspicion", 2))
def loss_and_later_duplicate(app):
    deviate(app, -2, 0, 0, 2)


@case(("cancelled_out", "suspicion", 1), declared={})
def declared_loss_and_later_duplicate(app):
    deviate(app, -1, 0, 0, 1)


@case(declared={})
def output_that_just_misses_its_transaction(app):
    deviate(app, -2, 2, 0, 0)


@case()
def output_that_is_delayed_repeatedly(app):
    loss_and_later_duplicate(app)
    loss_and_later_duplicate(app)


@pytest.fixture(scope="module")
def results(tmp_path_factory):
    def audit(name):
        happen, service, copy, applications, _ = CASES[name]
        broker = Broker(random.Random(name))
        happen(Service(broker, "app", **service))
        return judge(
            harness.read(broker.write(tmp_path_factory.mktemp("case"), **copy)), applications
        )

    return dict(zip(CASES, map_together(audit, CASES)))


@pytest.mark.slow
@pytest.mark.parametrize("name", CASES)
def test_alarms_and_doubts(results, name):
    judged, (alarms, exit_code, doubt, says) = results[name], CASES[name][-1]
    assert judged.summarise_alarms() == alarms
    assert bool(judged.doubts) == bool(doubt), judged.doubts
    assert doubt is None or doubt in judged.obstacles | {row.kind for row in judged.doubts}
    assert says in " ".join(map(str, judged.doubts))
    assert judged.decide_exit_code("app") == exit_code
    if doubt in (CountObstacle.PARTLY_COUNTED, CountObstacle.SOME_PLAIN_COMMITS, *Behaviour):
        assert "counted" not in {row.label for row in judged.findings}


@pytest.mark.slow
@pytest.mark.parametrize("name", RANGES)
def test_an_alarm_names_its_records(results, name):
    (alarm,) = results[name].list_alarms()
    assert sorted(part[:7] for part in alarm.ranges) == RANGES[name]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "labels"),
    [
        ("offset_that_stands_while_input_waits", ["without_plus_one"]),
        ("timer_before_the_input_comes", []),
        ("parallel_consumer_with_a_record_that_waits", []),
        ("uneven_application_with_a_surplus_at_restarts", ["repeated_output"]),
        ("uneven_application_with_a_timer", []),
    ],
)
def test_counts_that_contradict_each_other_ask_for_a_review(results, name, labels):
    findings = results[name].findings
    assert [row.label for row in findings] == labels
    assert all(map(is_suspicion, findings))


@pytest.mark.slow
def test_the_detector_says_what_compaction_hid(results):
    judged = results["stale_owner_whose_history_was_compacted"]
    assert [int(find_numbers(text)[0]) for text in judged.exceptions] == [
        judged.sum_profiles("unknown_owner_count"),
        judged.sum_profiles("uncounted_count"),
    ]
    assert results["stale_owner_of_a_fan_out"].exceptions == []
    judged = results["plain_commits_were_compacted"]
    assert judged.sum_profiles("has_lost_plain_commits") == 1
    assert list(map(find_numbers, judged.exceptions)) == [["1"]]


@pytest.mark.slow
def test_transactions_whose_commits_are_gone_are_listed_as_not_checked(results):
    (note,) = results["twelve_transactions_lost_their_commits"].findings
    assert find_numbers(note.explanation)[0] == "5"
    assert "13" in find_numbers(note.explanation)


@pytest.mark.slow
@pytest.mark.parametrize(
    "name", ["framework_that_keeps_its_own_offsets", "monitor_that_keeps_step_with_another_group"]
)
def test_a_doubtful_link_is_a_note(results, name):
    assert {(row.label, row.severity) for row in results[name].findings} == {
        ("outside_transaction", "info")
    }


def test_ids_stay_when_the_history_grows_and_its_beginning_is_compacted(tmp_path):
    def audit(night):
        app = Service(Broker(random.Random(1)), "app").run(4)
        if night == 2:
            app.broker.compact(OFFSETS)
        commit_as_former_owner(app)
        app.run(5 * night)
        judged = judge(harness.read(app.broker.write(tmp_path / str(night))), [DECLARATION])
        return {finding.finding_id: finding.label for finding in judged.findings}

    first, second = map_together(audit, (1, 2))
    assert first == second
    assert sorted(first.values()) == ["extra_output", "stale_owner"]
