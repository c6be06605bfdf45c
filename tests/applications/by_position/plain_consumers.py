"""Histories of consumers that commit outside transactions. Each has a group and a topic with its name."""

from collections import defaultdict
from functools import partial
from operator import itemgetter

from schemas.codes import OFFSETS_TOPIC
from tests.support import builders, group_records
from tests.support.log_layout import LogDir

OFFSETS = OFFSETS_TOPIC, 0
END = 900
"""About when the broker stops. Members leave at the end of their history, unless it calls `stay`."""
CASES = {}
"""By name, the function that plays a history, and the classes and severities that it has to get."""


class Consumer:
    """Collects what one group and its producers write. Times are in seconds."""

    def __init__(self, name, is_classic):
        self.name, self._is_classic = name, is_classic
        self.now, self.ends, self.events, self.deletions = 0, [0, 0], [], []
        self._members, self._generation = {}, 0

    def _add(self, log, count, encode, shift=0, key=None):
        time_ms = builders.NOW_MS + round((self.now + shift) * 1000)
        self.events.append((self.now, log, count, partial(encode, timestamp_ms=time_ms), key))

    def _record(self, record):
        self._add(OFFSETS, 1, partial(builders.batch, records=[record]), key=record.key)

    def wait(self, seconds):
        self.now += seconds

    def stay(self):
        self.now = END

    def produce(self, partition, count, *, producer_id=None, shift=0):
        fields = {
            "producer_id": producer_id,
            "producer_epoch": 0,
            "base_sequence": 0,
            "transactional": True,
        }
        encode = partial(builders.batch, records=count, **fields if producer_id else {})
        self._add((self.name, partition), count, encode, shift)
        self.ends[partition] += count

    def end_transaction(self, partition, producer_id, is_committed, *, shift=0):
        def encode(base, **time):
            return builders.marker(
                base, is_committed, producer_id=producer_id, producer_epoch=0, **time
            )

        self._add((self.name, partition), 1, encode, shift)
        self.ends[partition] += 1

    def delete_below(self, offset):
        self.deletions.append((self.now, offset))

    def assign(self, **members):
        self.wait(1)
        self._generation += 1
        if self._is_classic:
            listed = [group_records.Member(name, {self.name: own}) for name, own in members.items()]
            self._record(
                group_records.classic_group(self.name, listed, generation=self._generation)
            )
            return
        self._record(group_records.group_epoch(self.name, self._generation))
        for name, own in (self._members | members).items():
            record = group_records.consumer_assignment(self.name, name, {self.name: own})
            self._record(record if name in members else group_records.tombstone(record))
        self._members = members

    def commit(self, partition, offset=None):
        self.wait(0.1)
        offset = self.ends[partition] if offset is None else offset
        value = builders.offset_value(offset, commit_ms=builders.NOW_MS + round(self.now * 1000))
        self._record(builders.Rec(builders.offset_key(self.name, self.name, partition), value))

    def expire(self):
        """Removes the offsets and the group, which must be empty."""
        self.wait(10)
        for partition in (0, 1):
            self._record(builders.Rec(builders.offset_key(self.name, self.name, partition), None))
        classic = group_records.classic_group(self.name, [], generation=0)
        record = classic if self._is_classic else group_records.group_epoch(self.name, 0)
        self._record(group_records.tombstone(record))
        self._generation = 0

    def keep_up(self, partitions, rounds):
        for _ in range(rounds):
            self.wait(5)
            for partition in partitions:
                self.produce(partition, 5)
                self.commit(partition)

    def start(self, partitions=(0, 1)):
        """Reads up to offset 10."""
        self.assign(first=[0, 1])
        self.keep_up(partitions, 2)

    def restart(self, count, work=lambda number: None):
        for number in range(count):
            self.assign()
            self.assign(**{f"later-{number}": [0, 1]})
            self.wait(10)
            work(number)
        self.assign()


def write_consumers(root, *, is_classic=True, until=10_000, cleaned_until=0, cases=CASES):
    """Writes all histories as a broker that was stopped at some time."""
    broker, events = LogDir(root), []
    for name, (play, _) in cases.items():
        play(consumer := Consumer(name, is_classic))
        if consumer.now < END:
            consumer.assign()
        events += [event for event in consumer.events if event[0] <= until]
        broker.log_starts.update(
            ((name, 0), at) for time, at in consumer.deletions if time <= until
        )
    logs, ends = defaultdict(dict), defaultdict(int)
    for time, log, count, encode, key in sorted(events, key=itemgetter(0)):
        is_cleaned = key and time < cleaned_until
        logs[log][key if is_cleaned else ends[log]] = ends[log], encode(ends[log])
        ends[log] += count
        if is_cleaned:
            broker.cleaner_offsets[log] = ends[log]
    for log, batches in logs.items():
        broker.segment(*log, [content for _, content in sorted(batches.values())], base_offset=0)
    broker.finish()
    return root


def case(*wanted):
    def register(play):
        CASES[play.__name__] = play, [wanted] if wanted else []
        return play

    return register


def _reset(app, negative, following):
    app.start()
    app.produce(0, 90)
    app.delete_below(40)
    app.commit(0, negative)
    app.wait(100)
    app.commit(0, following)


@case("skipped", "major")
def reset_to_latest(app):
    _reset(app, -1, 100)


@case("reset", "info")
def reset_at_the_end_of_the_log(app):
    app.start()
    app.commit(0, -1)
    app.keep_up([0], 5)


@case("no_commit", "info")
def flushes_by_size(app):
    app.assign(first=[0, 1])
    for _ in range(70):
        app.wait(1)
        app.produce(1, 1)
        app.keep_up([0], 1)


@case("stuck_partition", "info")
def record_without_a_timestamp(app):
    app.start()
    app.keep_up([0], 30)
    app.produce(1, 3, shift=-app.now - builders.NOW_MS / 1000 - 0.001)


@case("skipped", "minor")
def reset_to_earliest(app):
    """A consumer that reads everything again, before retention deletes a part, leaves the same logs."""
    _reset(app, -2, 60)


@case("reset", "info")
def reset_to_read_again(app):
    app.start()
    app.commit(0, -2)
    app.commit(0, 5)


@case("moved", "info")
def moved_by_a_tool(app):
    app.start()
    app.assign()
    app.produce(0, 20)
    app.commit(0)


@case("possible_skip", "info")
def resumed_after_retention(app):
    """Only an audit during its pause can tell that it did not read the records in time."""
    app.start()
    app.assign()
    app.produce(0, 90)
    app.delete_below(40)
    app.wait(100)
    app.assign(second=[0, 1])
    app.commit(0)


def _take_over(app, offset, *, is_behind=True, seconds=3):
    """The first member passes 10 of 300 records a second, up to offset 50."""
    app.produce(0, 300 if is_behind else 10)
    app.assign(first=[0])
    for committed in range(10, 60, 10):
        app.wait(1)
        app.commit(0, committed)
        if not is_behind:
            app.wait(0.1)
            app.produce(0, 10 if committed < 50 else 250)
    app.assign()
    app.assign(second=[0])
    app.wait(seconds)
    app.commit(0, offset)


@case("possible_skip", "info")
def jumps_to_the_end(app):
    _take_over(app, 300)


@case()
def faster_member_with_records_left(app):
    _take_over(app, 290)


@case()
def member_that_had_time_to_read(app):
    _take_over(app, 300, seconds=10)


@case()
def catches_up_after_a_restart(app):
    _take_over(app, 300, is_behind=False)


@case("no_commit", "minor")
def filled_during_a_restart(app):
    app.start([0])
    app.assign()
    app.produce(1, 7)
    app.restart(1, lambda _: app.keep_up([0], 1))


@case("no_commit", "info")
def started_behind_old_records(app):
    app.produce(1, 7)
    app.start([0])
    app.restart(2, lambda _: app.keep_up([0], 20))


@case()
def only_aborted_records_without_commit(app):
    app.start([0])
    app.produce(1, 7, producer_id=1)
    app.end_transaction(1, 1, False)
    app.restart(1, lambda _: app.keep_up([0], 1))


@case()
def never_commits(app):
    app.produce(0, 7)
    app.restart(6)


@case("stuck_partition", "minor")
def stuck(app):
    app.start()
    app.produce(1, 7)
    app.keep_up([0], 70)


@case("stuck_partition", "info")
def stuck_until_a_restart(app):
    stuck(app)
    app.restart(1, lambda _: app.commit(1))


@case("stuck_partition", "info")
def slow_with_a_backlog(app):
    app.start()
    app.produce(1, 100)
    app.produce(0, 100)
    for offset in range(11, 50):
        app.wait(20)
        app.commit(0, offset)


@case()
def quiet_partition(app):
    app.start()
    app.keep_up([0], 30)
    app.produce(1, 7)


@case()
def only_aborted_records_left(app):
    app.start()
    app.produce(1, 7, producer_id=2)
    app.end_transaction(1, 2, False)
    app.keep_up([0], 30)
    app.restart(6)


@case()
def behind_a_long_transaction(app):
    app.start()
    app.produce(1, 3, producer_id=3)
    app.produce(1, 7)
    app.keep_up([0], 30)
    app.end_transaction(1, 3, False)


@case("rebalance_loop", "minor")
def loop(app):
    app.start()
    app.produce(0, 7)
    app.restart(6)


@case("rebalance_loop", "minor")
def past_loop(app):
    loop(app)
    app.start()


@case("rebalance_loop", "minor")
def loop_in_one_partition(app):
    app.start()
    app.produce(0, 7)
    app.restart(6, lambda _: app.keep_up([1], 1))


@case()
def idle_restarts(app):
    app.start()
    app.restart(8)
    app.start()


@case()
def idle_restarts_before_event_times(app):
    app.start()
    app.restart(8)
    app.produce(0, 7, shift=-30 * 86_400)


@case()
def restarts_with_a_backlog(app):
    app.start()
    app.produce(0, 100)
    app.produce(1, 100)
    app.restart(8, lambda number: app.commit(0, 11 + number))


@case()
def scales_down(app):
    members = {f"member-{number}": [] for number in range(8)}
    app.assign(**members, first=[0, 1])
    app.keep_up([0, 1], 2)
    app.produce(0, 7)
    while members:
        owner, _ = members.popitem()
        app.assign(**members, **{owner: [0, 1]})


@case("reads_uncommitted", "major")
def reads_aborted(app):
    app.start()
    app.produce(0, 4, producer_id=4)
    app.commit(0)
    app.wait(3)
    app.end_transaction(0, 4, False)
    app.produce(0, 2, producer_id=5)
    app.end_transaction(0, 5, False)
    app.keep_up([0], 1)


@case()
def small_fetches(app, producer_id=6, shift=0):
    app.start()
    app.produce(0, 4, producer_id=producer_id)
    app.wait(3)
    app.end_transaction(0, producer_id, False, shift=shift)
    for offset in (12, 14, 15):
        app.commit(0, offset)


@case()
def small_fetches_from_a_fast_clock(app):
    small_fetches(app, 7, shift=20)


def _work_and_halt(app):
    app.start()
    app.keep_up([0], 5)
    app.wait(5)
    app.produce(0, 7)


@case("stuck_group", "minor")
def stuck_everywhere(app):
    _work_and_halt(app)
    app.stay()


@case()
def abandoned(app):
    _work_and_halt(app)
    app.assign()


@case()
def job_that_has_just_started(app):
    abandoned(app)
    app.wait(END - app.now - 10)
    app.assign(second=[0, 1])
    app.stay()


@case()
def pauses_as_it_did_before(app):
    _work_and_halt(app)
    app.wait(END / 2)
    app.commit(0)
    stuck_everywhere(app)


@case("stuck_group", "minor")
def stuck_after_a_quiet_time(app):
    app.start()
    app.wait(END / 2)
    stuck_everywhere(app)


@case("stuck_group", "info")
def sleeps_after_its_first_backlog(app):
    app.produce(0, 50)
    app.wait(200)
    app.assign(first=[0])
    for offset in range(10, 60, 10):
        app.wait(2)
        app.commit(0, offset)
    app.produce(0, 7)
    app.stay()


@case()
def backfill_that_has_just_arrived(app):
    app.start()
    app.keep_up([0], 5)
    app.stay()
    app.produce(0, 7, shift=-86_400)


@case()
def blocked_by_an_open_transaction(app):
    app.start()
    app.keep_up([0], 5)
    app.produce(0, 1, producer_id=20)
    app.produce(0, 7)
    app.stay()


def _lose_offset(app, waiting_count):
    app.start([0])
    app.assign()
    if waiting_count:
        app.produce(0, waiting_count)
    app.expire()
    app.wait(100)


@case()
def expired_for_good(app):
    _lose_offset(app, 30)


@case("lost_offset", "major")
def back_after_expiry(app):
    _lose_offset(app, 30)
    app.start([0])


@case("lost_offset", "info")
def back_before_new_records(app):
    _lose_offset(app, 0)
    app.start([0])


@case("lost_offset", "info")
def deleted_to_read_again(app):
    _lose_offset(app, 30)
    app.assign(second=[0, 1])
    app.commit(0, 5)
    app.commit(0)


@case()
def offset_restored_by_a_tool(app):
    _lose_offset(app, 30)
    app.commit(0, 10)
    app.start([0])


@case()
def topic_created_again(app):
    """The log holds only the records of the new topic."""
    app.assign(first=[0, 1])
    app.commit(0, 10)
    app.assign()
    app.expire()
    app.wait(1)
    app.produce(0, 30)
    app.start([0])


@case("added_partition", "info")
def partition_filled_before_it_was_assigned(app):
    """A correct consumer with auto.offset.reset=earliest leaves the same logs as one with latest."""
    app.assign(first=[0])
    app.keep_up([0], 2)
    app.produce(1, 7)
    app.start()


@case()
def partition_assigned_while_empty(app):
    app.assign(first=[0])
    app.keep_up([0], 2)
    app.start()
