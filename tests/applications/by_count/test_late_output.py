"""`ahead_of_output` in histories whose counts can fit by chance."""

import random

import pytest

from tests.applications.service_findings import judge
from tests.applications.simulated import Broker, Service
from tests.support import harness

pytestmark = [pytest.mark.slow, pytest.mark.spark]

NOT_COPIED = "elsewhere"


def transact(app, consumed, written, output=None):
    """Consumes so many records of each of the two input partitions."""
    if consumed:
        app.feed(consumed)
    app.positions |= app.poll("a")[1]
    app.choose_producer("a").transact({output or app.output: written}, app.name, app.positions)


def write_history(broker, name, *, repaid, unexplained):
    """A surplus follows either a shortfall of the same size, or a transaction that cannot be counted."""
    app = Service(broker, name).run(2)
    for _ in range(repaid):
        transact(app, consumed=2, written=1)
        transact(app, consumed=0, written=3)
    for _ in range(unexplained):
        transact(app, consumed=2, written=1, output=(NOT_COPIED, 0))
        transact(app, consumed=0, written=2)
        transact(app, consumed=0, written=1)


def write_filter_with_timer(broker, name):
    """One record of the timer happens to equal all that was filtered out so far. Later ones do not."""
    app = Service(broker, name).run(2)
    transact(app, consumed=2, written=3)
    transact(app, consumed=0, written=1)
    for _ in range(4):
        transact(app, consumed=2, written=1)
        transact(app, consumed=0, written=1)


def test_exact_fits_that_chance_explains_are_not_reported(tmp_path):
    broker = Broker(random.Random(1))
    write_history(broker, "all-counted", repaid=1, unexplained=0)
    write_history(broker, "as-many-fits", repaid=2, unexplained=2)
    write_history(broker, "fewer-fits", repaid=2, unexplained=3)
    write_history(broker, "one-fit-in-many", repaid=1, unexplained=10)
    write_filter_with_timer(broker, "filter-with-timer")
    judged = judge(harness.read(broker.write(tmp_path, without=[NOT_COPIED])))
    assert sorted((alarm.group_id, alarm.label) for alarm in judged.list_alarms()) == [
        ("all-counted", "ahead_of_output"),
        ("as-many-fits", "ahead_of_output"),
    ]
