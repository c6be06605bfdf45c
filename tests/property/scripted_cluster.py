"""A cluster in which each topic has one story: a healthy one, or one with a single fault."""

import random
from itertools import product
from operator import attrgetter

from schemas.codes import METADATA_TOPIC, OFFSETS_TOPIC, TXN_TOPIC
from tests.detect.small import COMPLETE, PREPARE, TAGS
from tests.property.model_output import encode, producer_state
from tests.property.model_types import Entry
from tests.support import builders, log_layout, metadata_records
from tests.support.builders import ABORT, COMMIT, EMPTY, NOW_MS, ONGOING

HEALTHY = ("healthy", "event-time", "recreated")
FAULTS = ("duplicate", "zombie", "lost-commit", "lost-abort", "hang", "race", "operator")
END_MS = NOW_MS + 600_000


class Story:
    """One producer with a topic of its own. All batches have one record.

    Attributes:
        completed: The Ongoing record and the marker of each transaction, whether or not the marker was written.
        damaged: The offsets of the records that the fault has hit.
        start: The first offset that retention has left.
    """

    def __init__(self, rng, producer_id, kind, version, is_busy, before_count):
        self.rng, self.producer_id, self.kind, self.version = rng, producer_id, kind, version
        self.topic = f"{kind}-{'busy' if is_busy else 'quiet'}-{producer_id}"
        self.data, self.states, self.commits, self.completed, self.damaged = [], [], [], [], set()
        self.now, self.ahead_ms = NOW_MS + rng.randint(0, 60_000), rng.randint(-300, 300)
        self.epoch = self.sequence = self.leader_epoch = self.start = 0
        self.begun_ms = -1
        self.age_ms = rng.randint(100, 40_000) if kind == "event-time" else 0
        self._log_state(EMPTY)
        for _ in range(before_count):
            self._behave()
        self.now += rng.randint(5_000, 60_000)
        getattr(self, f"_plant_{kind.replace('-', '_')}", self._behave)()
        for _ in range(0 if kind == "hang" else 12 if is_busy else rng.randint(0, 1)):
            self._behave()
        self.now += 60_000
        self._restart()

    def _log_state(self, state, places=()):
        self.now += self.rng.randint(3, 30)
        value = builders.txn_value(
            state, producer_id=self.producer_id, producer_epoch=self.epoch, partitions=places,
            last_update_ms=self.now, start_ms=self.begun_ms, **TAGS[self.version],
        )  # fmt: skip
        self.states.append(
            Entry(self.now, self.now, 0, "txn", key=builders.txn_key(self.topic), value=value)
        )

    def _make(self, kind, **fields):
        self.now += self.rng.randint(3, 30)
        time_ms = self.now + (-self.age_ms if kind == "data" else self.ahead_ms)
        return Entry(
            self.now, time_ms, self.leader_epoch, kind, self.producer_id, self.epoch, **fields
        )

    def _write(self, *, is_damaged=False):
        if is_damaged:
            self.damaged.add(len(self.data))
        self.data.append(self._make("data", sequence=self.sequence))
        self.sequence += 1

    def _begin(self, count=1, *, is_damaged=False, topic=None):
        self.begun_ms, self.places = self.now, [(topic or self.topic, 0)]
        self._log_state(ONGOING, self.places)
        for _ in range(count):
            self._write(is_damaged=is_damaged)

    def _end(self, outcome, *, marker_count=1, is_fence=False):
        ongoing = self.states[-1]
        if self.version == 2 or is_fence:
            self.epoch, self.sequence = self.epoch + 1, 0
        self._log_state(PREPARE[outcome], self.places)
        marker = self._make("marker", outcome=outcome, coordinator_epoch=0)
        if self.places == [(OFFSETS_TOPIC, 0)]:
            self.commits.append(marker._replace(time_ms=self.now))
        else:
            self.data += [marker] * marker_count
            self.completed.append((ongoing, marker))
        self._log_state(COMPLETE[outcome])

    def _restart(self):
        self.epoch, self.sequence, self.begun_ms = self.epoch + 1, 0, -1
        self._log_state(EMPTY)

    def _behave(self):
        rng = self.rng
        self.now += rng.choice([0, 100, 400, 3_000])
        (action,) = rng.choices(["commit", "abort", "empty", "repeat", "crash"], [8, 2, 1, 1, 1])
        self._begin(0 if action == "empty" else rng.randint(1, 2))
        outcome = COMMIT if action in ("commit", "repeat") else ABORT
        self._end(outcome, marker_count=1 + (action == "repeat"), is_fence=action == "crash")
        if action == "crash":
            self._restart()

    def _plant_recreated(self):
        self.data, self.completed = [], []
        self._behave()

    def _plant_duplicate(self):
        self._begin()
        self.damaged.add(len(self.data))
        self.data.append(self.data[-1])
        self._end(COMMIT)

    def _plant_zombie(self):
        fenced = self._make("data", sequence=self.sequence)
        self._restart()
        self.damaged.add(len(self.data))
        self.data.append(fenced)
        self._begin()
        self._end(COMMIT)

    def _plant_hang(self, outcome=COMMIT):
        self._begin(self.rng.randint(1, 2), is_damaged=True)
        self._end(outcome, marker_count=0)
        self.leader_epoch += 2
        self.now += self.rng.choice([100, 30_000])

    def _plant_lost_commit(self):
        self._plant_hang(COMMIT)
        self._begin()
        self._end(ABORT)

    def _plant_lost_abort(self):
        self._plant_hang(ABORT)
        self._begin()
        self._end(COMMIT)

    def _plant_operator(self):
        """An operator aborts an active transaction. Its producer may write more, and then commits."""
        self._begin(is_damaged=True)
        self.now += self.rng.choice([0, 0, 5_000])
        self.data.append(self._make("marker", outcome=ABORT, coordinator_epoch=0))
        for _ in range(self.rng.randint(0, 1)):
            self._write()
        self._end(COMMIT)

    def _plant_race(self):
        """The second offset commit was requested before the first one had its marker."""
        for early_ms in (0, 500):
            self._begin(0, topic=OFFSETS_TOPIC)
            key = builders.offset_key(self.topic, self.topic, 0)
            value = builders.offset_value(len(self.data), commit_ms=self.now - early_ms)
            commit = self._make("commit", sequence=0, key=key, value=value)
            self.commits.append(commit._replace(time_ms=self.now))
            self._end(COMMIT)


class ScriptedCluster:
    """With `is_poor`, a fault may be the first thing in its topic, and the seed takes further evidence away.

    Attributes:
        states: What is left of the coordinator's log, by offset.
    """

    def __init__(self, seed, version, coordinators, *, is_poor):
        rng = random.Random(f"{seed} {version} {coordinators}")
        self.stories = []
        for number, (kind, is_busy, _) in enumerate(
            product(HEALTHY + FAULTS, (True, False), range(3))
        ):
            before_count = 12 if is_busy else rng.randint(not is_poor, 2)
            story = Story(rng, number + 1, kind, version, is_busy, before_count)
            if is_poor and rng.random() < 0.5:
                story.start = rng.randint(0, len(story.data))
            self.stories.append(story)
        self.has_metadata = not is_poor or rng.random() < 0.5
        self.started_ms = None if is_poor and rng.random() < 0.5 else END_MS
        rows = self._merge("states")
        self.cleaned_offset = 0
        if coordinators == "compacted":
            self.cleaned_offset = rng.randrange(len(rows)) if is_poor else len(rows)
        newest = {entry.key: offset for offset, entry in rows[: self.cleaned_offset]}
        kept = (row for row in rows if row[0] >= newest.get(row[1].key, 0))
        self.states = {} if coordinators == "absent" else dict(kept)

    def _merge(self, log):
        entries = (entry for story in self.stories for entry in getattr(story, log))
        return list(enumerate(sorted(entries, key=attrgetter("true_ms"))))

    def write(self, root):
        """Writes the log directory of a running broker."""
        disk = log_layout.LogDir(root)
        for story in self.stories:
            _write_log(disk, story.topic, list(enumerate(story.data)), story.start)
        _write_log(disk, OFFSETS_TOPIC, self._merge("commits"), 0)
        if self.states:
            _write_log(disk, TXN_TOPIC, list(self.states.items()), 0)
            disk.cleaner_offsets[TXN_TOPIC, 0] = self.cleaned_offset
        if self.has_metadata:
            topics = sorted({TXN_TOPIC, *(topic for topic, _ in disk.log_ends)})
            disk.segment(METADATA_TOPIC, 0, _build_metadata(topics))
        return disk.finish(clean=False)


def _write_log(disk, topic, rows, start):
    disk.segment(topic, 0, [encode(*row) for row in rows[start:]], base_offset=start)
    disk.log_ends[topic, 0] = rows[-1][0] + 1 if rows else 0
    if aborted := [entry for entry in producer_state(rows)[1] if entry[2] >= start]:
        disk.sidecar(topic, 0, start, "txnindex", log_layout.txn_index(aborted))
    if start:
        disk.sidecar(
            topic, 0, start, "snapshot", log_layout.snapshot(producer_state(rows[:start])[0])
        )


def _build_metadata(topics):
    values = []
    for topic in topics:
        topic_id = log_layout.topic_id(topic)
        values += [
            metadata_records.topic(topic, topic_id),
            metadata_records.partition(0, [1], topic_id),
        ]
    for offset, value in enumerate([*values, metadata_records.NO_OP]):
        time_ms = END_MS if offset == len(values) else NOW_MS - 1_000
        yield builders.batch(offset, [builders.Rec(None, value)], timestamp_ms=time_ms)
