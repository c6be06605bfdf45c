"""An application that commits outside its transactions is found in a crowd of groups and writers with its rate."""

import random

import pytest

from pipeline.applications.by_count.application_offsets import DETECTOR
from pipeline.applications.by_count.classes import OUTSIDE_TRANSACTION
from pipeline.model.finding import INFO, MINOR
from tests.applications.simulated import Broker, Producer
from tests.support import harness
from tests.support.counts import choose_count
from tests.support.shared_fixtures import shared_fixture

pytestmark = [pytest.mark.spark, pytest.mark.slow]

CROWD_SIZE = choose_count(usual=100, large=2000)
COUNTS = [1, 2, 3, 4, 5, 6] * 4
ROUND_MS = 10_000


class Program:
    """Reads `NAME-in` as the group `NAME`, and writes `NAME-out`. All programs read the same number of records."""

    def __init__(self, broker, name):
        self.broker, self.name = broker, name
        self.input, self.output = (f"{name}-in", 0), (f"{name}-out", 0)
        self.producer = Producer(broker, name)
        self.counts, self.other_counts = (broker.rng.sample(COUNTS, len(COUNTS)) for _ in range(2))
        broker.assign(name, {name: [self.input]})

    def poll(self):
        count = self.counts.pop()
        self.broker.produce(self.input, count)
        return count

    def write(self, count):
        self.producer.transact({self.output: count})

    def commit(self):
        self.broker.commit(self.name, {self.input: self.broker.get_end(self.input)})


def write_something_else(program):
    program.poll()
    program.write(program.other_counts.pop())
    program.commit()


def commit_after_output(program):
    program.write(program.poll())
    program.commit()


def commit_after_double_output(program):
    program.write(2 * program.poll())
    program.commit()


def commit_before_output(program):
    count = program.poll()
    program.commit()
    program.write(count)


def commit_after_a_transaction_for_each_record(program):
    for _ in range(program.poll()):
        program.write(1)
    program.commit()


IN_THE_CROWD = [commit_after_output, commit_after_double_output, commit_before_output]


@shared_fixture
def findings(root):
    """The crowd works within 100 ms, so other transactions lie between a program's output and its commit."""
    broker = Broker(random.Random(1))
    programs = {
        Program(broker, f"crowd-{number}"): write_something_else for number in range(CROWD_SIZE)
    }
    programs |= {Program(broker, work.__name__): work for work in IN_THE_CROWD}
    latecomer = Program(broker, commit_after_a_transaction_for_each_record.__name__)
    start_ms = broker.now_ms
    for number in range(len(COUNTS)):
        round_ms = start_ms + number * ROUND_MS
        for program, work in programs.items():
            broker.now_ms = round_ms + broker.rng.randrange(100)
            work(program)
        broker.now_ms = round_ms + ROUND_MS // 2
        commit_after_a_transaction_for_each_record(latecomer)
    rows = harness.find_with(DETECTOR.code, broker.write(root))
    return {row["group_id"]: row for row in rows if row["class"] == OUTSIDE_TRANSACTION.name}


@pytest.mark.parametrize(
    ("work", "severity"),
    [
        (commit_after_output, MINOR),
        (commit_after_double_output, MINOR),
        (commit_before_output, INFO),
        (commit_after_a_transaction_for_each_record, MINOR),
    ],
)
def test_a_program_is_linked_to_its_output(findings, work, severity):
    finding = findings[work.__name__]
    assert finding["severity"] == severity
    assert f"{work.__name__}-out" in finding["title"]


def test_nobody_in_the_crowd_is_suspected(findings):
    assert not [group for group in findings if group.startswith("crowd")]
