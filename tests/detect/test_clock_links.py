"""Which markers link the clock of a leader with that of a coordinator."""

import pytest

from pipeline.detect.markers.clock_links import ClockLinks
from tests.detect.small import COMPLETE, PREPARE, STATE_TOPIC, TOPIC, start
from tests.support import harness
from tests.support.builders import COMMIT, ONGOING
from tests.support.shared_fixtures import shared_fixture

pytestmark = [pytest.mark.spark, pytest.mark.slow]


@shared_fixture
def are_linked(root, marker_ms, complete_ms):
    """One commit, which is prepared at the time 10."""
    logs = start(1)
    logs.state(0, ONGOING)
    logs.write(2)
    logs.state(10, PREPARE[COMMIT])
    logs.mark(marker_ms)
    logs.state(complete_ms, COMPLETE[COMMIT])
    logs.write_to(root)
    audit = harness.read(root)
    by_topic = {log.topic: log for log in audit.replayed_logs.values()}
    return ClockLinks(audit).do_agree(by_topic[TOPIC], by_topic[STATE_TOPIC])


@pytest.mark.parametrize(
    ("marker_ms", "complete_ms", "expected"),
    [(15, 20, True), (15, 150_000, False), (149_995, 150_000, False)],
)
def test_a_slow_commit_links_no_clocks(are_linked, expected):
    assert are_linked == expected
