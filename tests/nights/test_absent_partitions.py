"""Partitions that are missing for some nights return with states of different ages."""

import random

import pytest

from pipeline.coverage.night import FullRead
from schemas import silver
from schemas.codes import TXN_TOPIC
from tests.nights import test_series_replays as replays
from tests.nights.series_lives import BusyCluster
from tests.support.shared_fixtures import shared_fixture

pytestmark = [pytest.mark.slow, pytest.mark.spark]
short_overlap = replays.short_overlap


@shared_fixture
def last_night(root, seed, can_lack_internal_topics):
    """The last night and a full audit of its copy. Each night between the first and the last lacks some partitions."""
    model, rng = BusyCluster(seed, 0.1 * bool(seed % 4), moving=False).live(), random.Random(seed)
    copies = list(replays.cut_nights(model, rng))
    names = model.partitions if can_lack_internal_topics else model.data_partitions
    for logs, _ in copies[1:-1]:
        for name in names:
            if rng.random() < (0.1 if name[0] == TXN_TOPIC else 0.5):
                del logs[name]
    tonight = replays.replay_series(root, copies)[-1]
    full = replays.replay(root / "full", *copies[-1])
    return replays.compare(model, tonight, full), tonight, full


@pytest.mark.parametrize("can_lack_internal_topics", [False, True])
@pytest.mark.parametrize(
    "seed", [2, *(pytest.param(seed, marks=pytest.mark.full) for seed in (4, 7))]
)
def test_they_give_the_alarms_and_the_rows_of_a_full_audit(last_night):
    mistakes, tonight, full = last_night
    assert mistakes == ([], [])
    reasons = {log.reason for log in tonight.run.night.logs.values()}
    assert reasons <= {None, FullRead.NEW, FullRead.COORDINATOR_RESTARTED}
    for table in (silver.PARTITION_TXN, silver.TRANSACTION_PARTITION, silver.COMMITTED_OFFSET):
        assert replays.count_keys(tonight, table) == replays.count_keys(full, table), table.name
