"""A log begins with records that are stamped within a transaction whose marker is not in that log."""

import pytest

from tests.detect.small import COMPLETE, OTHER, PREPARE, TOPIC, find_alarms, start
from tests.support.builders import COMMIT, ONGOING
from tests.support.shared_fixtures import shared_fixture

pytestmark = [pytest.mark.spark, pytest.mark.slow]
PAUSE_MS = 3_000


def write_history(root, *, is_marker_lost, has_input_times):
    """Producer 1 commits ten times, and the leader changes before the first marker that the log still has.

    The log starts at the record of the first transaction if its marker is lost, and otherwise at that of the second.
    With `has_input_times`, each record is stamped before the previous commit, as one of Kafka Streams can be.
    """
    logs = start(1, OTHER)
    logs.transaction(-1_000, OTHER)
    for number in range(10):
        at = number * PAUSE_MS
        is_under_new_leader = number > (0 if is_marker_lost else 1)
        logs.state(at, ONGOING)
        logs.write(
            at - 200 if has_input_times else at + 2, partition_leader_epoch=int(is_under_new_leader)
        )
        logs.state(at + PAUSE_MS - 100, PREPARE[COMMIT])
        if number or not is_marker_lost:
            logs.mark(at + PAUSE_MS - 95, partition_leader_epoch=int(number > 0))
        logs.state(at + PAUSE_MS - 90, COMPLETE[COMMIT])
    log_start = 2 if is_marker_lost else 4
    logs.data = logs.data[log_start:]
    log = logs.write_one_broker(root)
    log.log_starts[TOPIC, 0] = log_start
    log.finish()
    return root


@shared_fixture
def alarms(root, is_marker_lost, has_input_times):
    return find_alarms(
        write_history(root, is_marker_lost=is_marker_lost, has_input_times=has_input_times)
    )


@pytest.mark.parametrize(
    ("is_marker_lost", "has_input_times", "expected"),
    [(True, False, {"marker_audit/missing"}), (False, False, set()), (False, True, set())],
)
def test_only_the_times_of_a_producer_that_stamps_its_writes_are_a_sign(alarms, expected):
    assert alarms == expected
