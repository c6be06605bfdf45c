"""A proof about an application compares two brokers' clocks only if something links them."""

import pytest

from pipeline.gold.findings import weigh_findings
from pipeline.model.assumptions import Assumption
from pipeline.model.finding import MAJOR, PROVEN, Finding
from pipeline.settings.config import Config
from schemas.codes import OFFSETS_TOPIC
from tests.detect.small import HERE, STATE_TOPIC, TOPIC, start
from tests.support import builders, harness, log_layout
from tests.support.shared_fixtures import shared_fixture

pytestmark = [pytest.mark.spark, pytest.mark.slow]
LOSS = Finding(
    code="delivery",
    label="lost",
    severity=MAJOR,
    certainty=PROVEN,
    title="",
    explanation="",
    group_id="relay",
)


def audit_relay(root, *, group_broker=3, has_marker=False, is_clean=False, **settings):
    """Broker 1 leads the output, and broker 2 the transactions. One of them may leave a marker in the group's log."""
    logs = start(1).commit_regularly(0, 60_000)
    commit = builders.Rec(builders.offset_key("relay", "input", 0), builders.offset_value(5))
    commits = [builders.batch(0, [commit])]
    if has_marker:
        logs.decide(60_000, lists=(*HERE, (OFFSETS_TOPIC, 0)))
        logs.mark(60_015)
        commits.append(
            builders.marker(
                1, producer_id=1, producer_epoch=0, timestamp_ms=builders.NOW_MS + 60_015
            )
        )
    commits.append(builders.batch(len(commits), [commit], timestamp_ms=builders.NOW_MS + 60_020))
    brokers = {number: log_layout.LogDir(root, number) for number in {1, 2, group_broker}}
    brokers[1].segment(TOPIC, 0, logs.data)
    brokers[2].segment(STATE_TOPIC, 0, logs.states)
    brokers[group_broker].segment(OFFSETS_TOPIC, 0, commits)
    for broker in brokers.values():
        broker.finish(clean=is_clean)
    relay = {"group": "relay", "outputs": TOPIC, "by": "key", "outputs_per_input": 1}
    return harness.read(root, Config(applications=[relay], **settings))


@shared_fixture
def assumptions(root, changes):
    (loss,) = weigh_findings(audit_relay(root, **changes), [LOSS])
    return list(loss.assumes)


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        pytest.param(
            {}, [Assumption.CLOCKS_AGREE], id="the group's broker has exchanged no marker"
        ),
        pytest.param({"has_marker": True}, [], id="one coordinator has marked both logs"),
        pytest.param({"group_broker": 1}, [], id="one broker leads both logs"),
        pytest.param({"group_broker": 2}, [], id="the group's broker has sent the markers"),
        pytest.param({"is_clean": True}, [], id="the brokers were stopped"),
        pytest.param({"clock_skew_ms": 2_000}, [], id="the user has stated a bound"),
    ],
)
def test_a_loss_needs_linked_clocks(assumptions, expected):
    assert assumptions == expected
