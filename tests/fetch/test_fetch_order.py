"""A fetch proves a missing marker by the order of its requests, whatever the coordinator's clock shows."""

import pytest

from pipeline.bronze.cluster.messages import Refusal
from schemas.codes import TXN_TOPIC
from tests.detect.small import TOPIC, start
from tests.fetch.served import Log, Served
from tests.support import harness
from tests.support.shared_fixtures import shared_fixture

pytestmark = [pytest.mark.spark, pytest.mark.slow]


@shared_fixture
def certainties(root, is_complete_before, follower):
    """The last commit has no marker within the noted end, and the partition grows during the fetch."""
    logs = start(1).commit_regularly(0, 20_000)
    logs.transaction(20_000, has_marker=False)
    served = Served({(TOPIC, 0): Log(followers=(2,)), (TXN_TOPIC, 0): Log()})
    served[TOPIC, 0].append(b"".join(logs.data))
    states = logs.states if is_complete_before else logs.states[:-2]
    served[TXN_TOPIC, 0].append(b"".join(states))
    logs.write(20_100, 2, transactional=False)
    later = {TOPIC: logs.data[-1], TXN_TOPIC: b"".join(logs.states[len(states) :])}

    def grow(*_):
        for topic in list(later):
            served[topic, 0].append(later.pop(topic))

    def list_offsets(broker, partitions, *arguments, **options):
        if broker == 2 and follower:
            return {row.key: Refusal(follower, True) for row in partitions}
        return Served.list_offsets(served, broker, partitions, *arguments, **options)

    served.before_fetch, served.list_offsets = grow, list_offsets
    served.fetch_into(root)
    findings = harness.find_with("marker_audit", root)
    return [row["certainty"] for row in findings]


@pytest.mark.parametrize(
    ("is_complete_before", "follower", "expected"),
    [
        pytest.param(True, None, {"proven"}, id="it was complete before"),
        pytest.param(False, None, set(), id="it ended during the fetch"),
        pytest.param(True, "FENCED_LEADER_EPOCH", set(), id="the leader was replaced"),
    ],
)
def test_only_the_order_proves_it(certainties, expected):
    assert {"proven"}.intersection(certainties) == expected
