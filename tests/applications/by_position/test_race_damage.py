"""A loss or a repeat names KAFKA-17507 only if a member began where that race can leave an offset."""

import random
import re

import pytest

from pipeline.applications.by_count import application_offsets, declared_application
from pipeline.applications.by_id import delivery
from pipeline.applications.by_position.race_damage import name_offset_race
from pipeline.gold.findings import run_detector
from pipeline.settings.config import Config
from tests.applications.simulated import OFFSETS, Broker, Producer
from tests.support import harness
from tests.support.builders import ABORT, COMMIT, Rec
from tests.support.shared_fixtures import shared_fixture

pytestmark = pytest.mark.slow


class MovingBroker(Broker):
    leader_epoch = 0

    def append(self, partition, *arguments, **header):
        return super().append(partition, *arguments, **header, **self._get_epoch(partition))

    def append_marker(self, partition, outcome, **header):
        super().append_marker(partition, outcome, **header, **self._get_epoch(partition))

    def _get_epoch(self, partition):
        return {"partition_leader_epoch": self.leader_epoch} if partition == OFFSETS else {}


class Relay:
    """Has committed 75 records of each partition. Its positions count records, not offsets."""

    def __init__(
        self, broker, name, *, partitions=1, has_members=True, has_gaps=False, max_notes=0
    ):
        self.max_notes = max_notes
        self.broker = broker
        self.name = name
        self.has_members = has_members
        self.inputs = [(f"{name}-in", number) for number in range(partitions)]
        self.producer = Producer(broker, f"{name}-0")
        loader = Producer(broker, f"{name}-loader")
        for partition in self.inputs:
            for first in range(0, 150, 3):
                records = self._make_records(partition, first, first + 3)
                if has_gaps:
                    loader.transact({partition: records})
                else:
                    broker.produce(partition, records)
        self.restart(0)
        for _ in range(15):
            self.commit()

    def _make_records(self, partition, first, end):
        return [Rec(f"{partition}/{number}".encode(), b"v") for number in range(first, end)]

    def _transact(self, count, outcome):
        self.broker.now_ms += 2 * Config().race_window_ms
        end = self.position + count
        records = [
            row for key in self.inputs for row in self._make_records(key, self.position, end)
        ]
        offsets = {key: self.broker.readable[key][end - 1] + 1 for key in self.inputs}
        note_count = self.broker.rng.randint(0, self.max_notes)
        outputs = {(f"{self.name}-out", 0): records, (f"{self.name}-notes", 0): note_count}
        self.producer.transact(outputs, self.name, offsets, outcome)

    def commit(self, count=5):
        self._transact(count, COMMIT)
        self.position += count

    def abort(self, count=5):
        self._transact(count, ABORT)

    def seek(self, position):
        self.position = position

    def rebalance(self, position):
        if self.has_members:
            self.broker.assign(self.name, {f"member-{self.producer.epoch}": self.inputs})
        self.seek(position)

    def restart(self, position):
        self.producer.start()
        self.rebalance(position)

    def move_coordinator(self):
        self.broker.leader_epoch += 1

    def play(self, steps):
        for step in steps.split(", "):
            method, *numbers = step.split()
            getattr(self, method)(*map(int, numbers))
        while self.position < 150:
            self.commit(min(5, 150 - self.position))


SKIP = "commit, abort, restart 85"
REPEAT = "abort, commit, restart 75"
REDONE = "abort, commit, abort, commit, abort, commit"
"""After three aborts, the member goes back correctly. It then stands at 90."""
SKIP_AND_RETRY = f"{REDONE}, abort, seek 95, abort"
CASES = {
    "skip-after-abort": (f"{REDONE}, abort, seek 95", {}, [(90, 94)]),
    "skip-and-retry": (SKIP_AND_RETRY, {}, [(90, 94)]),
    "repeat-after-abort": (f"{REDONE}, abort, seek 85", {}, [(85, 89)]),
    "went-back-only-twice": ("abort, commit, abort, commit, abort, seek 90", {}, []),
    "went-back-at-a-restart": (
        "abort, commit, abort, commit, abort, restart 85, commit, abort, seek 95",
        {},
        [],
    ),
    "skip-of-second-abort": (f"{REDONE}, abort 3, abort, seek 95", {}, []),
    "skip": (SKIP, {}, [(80, 84)]),
    "repeat": (REPEAT, {}, [(75, 79)]),
    "both-dropped": ("commit, commit, restart 75", {}, [(75, 84)]),
    "long-delay": ("abort, commit, commit, commit, restart 75", {}, [(75, 89)]),
    "small-first-poll": (f"{REPEAT}, commit 2", {}, [(75, 79)]),
    "large-first-poll": (f"{REPEAT}, commit 12", {}, [(75, 79)]),
    "successor-aborts": (f"{SKIP}, abort 3", {}, [(80, 84)]),
    "same-member": ("abort, commit, rebalance 75", {}, [(75, 79)]),
    "moved-afterwards": (f"{SKIP}, move_coordinator", {}, [(80, 84)]),
    "assigned": (SKIP, {"has_members": False}, [(80, 84)]),
    "skip-in-two": (SKIP, {"partitions": 2}, [(80, 84)] * 2),
    "repeat-in-two": (REPEAT, {"partitions": 2}, [(75, 79)] * 2),
    "skip-with-gaps": (SKIP, {"has_gaps": True}, [(106, 112)]),
    "repeat-with-gaps": (REPEAT, {"has_gaps": True}, [(99, 105)]),
    "skip-and-repeat": (
        f"{SKIP}, commit, commit, abort, commit, restart 95",
        {},
        [(80, 84), (95, 99)],
    ),
    "no-seek-after-abort": ("commit, abort, seek 85", {}, []),
    "skip-without-abort": ("commit, restart 85", {}, []),
    "shorter-skip": ("commit, abort, restart 83", {}, []),
    "shorter-skip-with-gaps": ("commit, abort, restart 83", {"has_gaps": True}, []),
    "longer-skip": ("commit, abort, restart 87", {}, []),
    "between-commits": ("abort, commit, restart 73", {}, []),
    "far-back": ("commit, restart 60", {}, []),
    "log-read-again": ("commit, abort, move_coordinator, restart 85", {}, []),
    "marker-of-former-leader": ("commit, move_coordinator, abort, restart 85", {}, []),
}
"""The steps of each group, its options, and the offsets that the race would explain."""
ALL_CASES = CASES | {
    "uneven": (CASES["skip-and-repeat"][0], {"max_notes": 9}, [(80, 84), (95, 99)]),
    "uneven-retry": (SKIP_AND_RETRY, {"max_notes": 9}, [(90, 94)]),
    "uneven-no-seek": (CASES["went-back-only-twice"][0], {"max_notes": 9}, []),
}
"""The further groups keep no ratio, so only a comparison of their records shows where they began."""
DECLARATIONS = {
    "undeclared": lambda name: [],
    "group": lambda name: [{"group": name}],
    "counts": lambda name: [{"group": name, "outputs": f"{name}-out", "outputs_per_input": 1}],
    "by": lambda name: [DECLARATIONS["counts"](name)[0] | {"by": "key", "max_delay": "1s"}],
}


def find_damage(root, names, transaction_version=0, **settings):
    broker = MovingBroker(random.Random(1), transaction_version)
    for name in names:
        steps, options, _ = ALL_CASES[name]
        Relay(broker, name, **options).play(steps)
    Relay(broker, "calm").play("abort, commit, restart 80")
    audit = harness.read(broker.write(root), Config(**settings))
    findings = [
        finding
        for module in (application_offsets, declared_application, delivery)
        for finding in run_detector(module.DETECTOR, audit)
    ]
    return [finding for finding in name_offset_race(audit, findings) if finding.ranges]


@shared_fixture
def damage(root, declaration, names):
    applications = [entry for name in names for entry in DECLARATIONS[declaration](name)]
    return find_damage(root, names, applications=applications)


@pytest.mark.parametrize(
    ("declaration", "names"),
    [
        ("undeclared", list(CASES)),
        ("counts", list(CASES)),
        ("group", ["skip", "repeat"]),
        ("by", ["uneven"]),
        pytest.param("by", ["uneven-retry", "uneven-no-seek"], marks=pytest.mark.full),
        pytest.param("by", ["skip-and-repeat"], marks=pytest.mark.full),
        pytest.param("by", ["longer-skip"], marks=pytest.mark.full),
    ],
)
def test_the_race_is_named_with_the_offsets_that_it_would_explain(damage, names):
    assert {finding.group_id for finding in damage} == set(names)
    for name in names:
        findings = [finding for finding in damage if finding.group_id == name]
        _, _, expected = ALL_CASES[name]
        assert {"KAFKA-17507" in finding.title for finding in findings} == {bool(expected)}, name
        advice = " ".join(str(finding.advice) for finding in findings)
        named = set(re.findall(rf"(\d+) to (\d+) of {name}-in-(\d)", advice))
        assert sorted((int(first), int(last)) for first, last, _ in named) == expected, name
        if name == "skip-and-retry":
            (loss,) = findings
            assert (loss.record_count, loss.is_lower_bound) == (5, False)
            assert [(row.first_offset, row.last_offset, row.is_exact) for row in loss.ranges] == [
                (90, 94, True)
            ]


FIXES = {"given": {"kafka_version": "3.9.1"}, "logged": {"transaction_version": 2}}


@shared_fixture
def damage_with_fix(root, fix):
    return find_damage(root, ["skip", "repeat"], **FIXES[fix])


@pytest.mark.parametrize("fix", FIXES)
def test_brokers_with_the_fix_are_no_suspects(damage_with_fix):
    assert {finding.group_id for finding in damage_with_fix} == {"skip", "repeat"}
    assert not any("KAFKA-17507" in f"{row.title} {row.advice}" for row in damage_with_fix)
