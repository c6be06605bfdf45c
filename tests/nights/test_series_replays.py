"""The replays of a series of nights reach the results of one pass over the logs.

Each log is copied at its own moment, and the overlap is so short that a night forgets most rows. AUDIT_NIGHTS sets the
number of seeds for the tests marked `full`. `series_oracle.py` says what the same results are.
"""

import random
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

import pytest

from pipeline.bronze.coverage.nights.night import FullRead
from pipeline.model.query import Span
from pipeline.run.nights import night
from pipeline.settings.config import Config
from schemas import silver
from schemas.codes import TXN_TOPIC
from tests.nights.series_copies import cut_log, write_copy
from tests.nights.series_lives import LIFE_MS, BusyCluster, run_steadily
from tests.nights.series_oracle import compare, list_alarms
from tests.nights.series_replays import Replayed
from tests.property.broker_model import PARTITIONS, START_MS
from tests.support.counts import choose_count
from tests.support.shared_fixtures import shared_fixture
from tests.support.shared_spark import map_together

pytestmark = [pytest.mark.slow, pytest.mark.spark]
QUICK_SEEDS = (2,)
SEEDS = [
    pytest.param(seed, marks=[] if seed in QUICK_SEEDS else [pytest.mark.full])
    for seed in range(choose_count(usual=4, large=50, variable="AUDIT_NIGHTS"))
]
NIGHT_COUNT, SEGMENT_MS = 5, 40_000
SETTINGS = {"marker_grace_ms": 2_000, "transaction_state_partitions": PARTITIONS}
KEYS = {
    silver.COORDINATOR_STEP: ("coordinator_partition", "offset"),
    silver.TRANSACTION: ("coordinator_partition", "first_step_offset", "state"),
    silver.PARTITION_TXN: ("topic", "partition", "producer_id", "marker_offset", "record_count"),
    silver.TRANSACTION_PARTITION: ("topic", "partition", "transactional_id", "transaction_offset"),
    silver.COMMITTED_OFFSET: ("offsets_partition", "record_offset", "outcome"),
}


@pytest.fixture(scope="module", autouse=True)
def short_overlap():
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(night, "OVERLAP_RECORDS", 4)
        patch.setattr(night, "MIN_OVERLAP_MS", 1_000)
        yield


def count_keys(tables: Replayed, table) -> Counter:
    """Counts the rows of all nights."""
    rows = tables.read_span(table.name, Span.NIGHTS).select(KEYS[table])
    return Counter(zip(*rows.to_pydict().values()))


def cut_nights(model, rng: random.Random) -> Iterator[tuple[dict, dict]]:
    """Yields the logs and the settings of each night. A copy may take longer than the overlap."""
    spread_ms, is_dated = rng.choice([0, 500, 4_000, 15_000]), rng.random() < 0.5
    night_ms = LIFE_MS // NIGHT_COUNT
    for number in range(1, NIGHT_COUNT + 1):
        start_ms = START_MS + number * night_ms - spread_ms - rng.randint(0, night_ms // 3)
        logs = {
            name: cut_log(model, name, start_ms + rng.randint(0, spread_ms))
            for name in model.partitions
        }
        logs = {name: log._replace(brokers=[1]) for name, log in logs.items()}
        yield logs, SETTINGS | {"copy_started_ms": start_ms if is_dated else None}


def replay(root: Path, logs, settings, *, segment_ms=SEGMENT_MS, **night_of) -> Replayed:
    if not root.exists():
        write_copy(root, logs, segment_ms=segment_ms)
    return Replayed(root, Config(**settings, incremental=bool(night_of)), **night_of)


def replay_series(root: Path, copies, **options) -> list[Replayed]:
    series = [None]
    for number, copy in enumerate(copies):
        series.append(replay(root / str(number), *copy, previous=series[-1], **options))
    return series[1:]


@shared_fixture
def growing_series(root, seed, kind):
    """What each night but the first got wrong, and the last night with the full audit of its copy."""
    model = BusyCluster(seed, 0.1 * bool(seed % 4), **kind).live()
    copies = list(cut_nights(model, random.Random(seed)))
    series = replay_series(root, copies)

    def compare_night(number):
        full = replay(root / str(number), *copies[number])
        return compare(model, series[number], full), full

    mistakes, full = zip(*map_together(compare_night, range(1, NIGHT_COUNT)))
    return list(mistakes), series[-1], full[-1]


@pytest.mark.parametrize(
    ("seed", "kind"),
    [
        *(pytest.param(*seed.values, {}, marks=seed.marks) for seed in SEEDS),
        # These clusters use transaction version 0. Their clocks are not stepped, so a night may miss nothing.
        pytest.param(7, {"moving": False}, id="the marker after a missing one is torn"),
        pytest.param(98, {"moving": False}, id="later markers decide an ambiguous one"),
        pytest.param(
            5, {"moving": False}, id="a marker that was not checked turns out to be wrong"
        ),
    ],
)
def test_growing_logs_give_the_rows_of_one_pass(growing_series):
    mistakes, tonight, full = growing_series
    assert mistakes == [([], [])] * (NIGHT_COUNT - 1)
    assert len(tonight.earlier) == NIGHT_COUNT - 1
    for continued in (*tonight.earlier[1:], tonight):
        assert {log.reason for log in continued.run.night.logs.values()} == {None}
    for table in KEYS:
        assert count_keys(tonight, table) == count_keys(full, table), table.name
    assert len(tonight["partition_txn"]) < len(full["partition_txn"]), "nothing was forgotten"


@shared_fixture
def shrinking_series(root, seed):
    """Retention and the cleaner may overtake the audit, and a partition may be missing from one copy."""
    rng, segment_ms = random.Random(f"removal {seed}"), 15_000
    model = BusyCluster(seed + 10_000, 0.1 * bool(seed % 4)).live()
    ages_ms = {name: rng.choice([1_000, 45_000, 70_000, LIFE_MS]) for name in model.partitions}
    absent, proven = (rng.randint(1, 2 * NIGHT_COUNT), rng.choice(model.data_partitions)), set()
    wholes, copies, mistakes = list(cut_nights(model, rng)), [], []
    for number, (whole, settings) in enumerate(wholes):
        logs, now_ms = {}, max(log.rows[-1][1].true_ms for log in whole.values() if log.rows)
        for name, log in whole.items():
            field = "deleted_ms" if name in model.data_partitions else "compacted_ms"
            if (number, name) != absent:
                logs[name] = log._replace(**{field: now_ms - ages_ms[name]})
        copies.append((logs, settings))
    series = replay_series(root, copies, segment_ms=segment_ms)
    fulls = map_together(
        lambda number: replay(root / str(number), *copies[number]), range(NIGHT_COUNT)
    )
    full_alarms = map_together(list_alarms, fulls)
    for number, (tonight, full) in enumerate(zip(series, fulls, strict=True)):
        with_history = None
        if compare(model, tonight, full, proven) != ([], []):
            with_history = list_alarms(replay(root / f"whole-{number}", *wholes[number]))
            proven |= with_history
        mistakes.append(compare(model, tonight, full, proven, with_history))
        proven |= full_alarms[number]
    return mistakes, {log.reason for run in series for log in run.run.night.logs.values()}


@pytest.mark.parametrize(
    "seed", [*SEEDS, pytest.param(31, id="a wrong marker stays after the cleaner has passed it")]
)
def test_removed_history_causes_no_false_alarm_and_no_miss(shrinking_series):
    mistakes, reasons = shrinking_series
    assert mistakes == [([], [])] * NIGHT_COUNT
    assert reasons <= {None, FullRead.NO_STATE, FullRead.NEW, FullRead.HOLE, FullRead.RETENTION_GAP}


@shared_fixture
def series_with_absences(root, seed, can_lack_internal_topics):
    """The last night and a full audit of its copy. Each night between the first and the last lacks some partitions."""
    model, rng = BusyCluster(seed, 0.1 * bool(seed % 4), moving=False).live(), random.Random(seed)
    copies = list(cut_nights(model, rng))
    names = model.partitions if can_lack_internal_topics else model.data_partitions
    for logs, _ in copies[1:-1]:
        for name in names:
            if rng.random() < (0.1 if name[0] == TXN_TOPIC else 0.5):
                del logs[name]
    tonight = replay_series(root, copies)[-1]
    full = replay(root / "full", *copies[-1])
    return compare(model, tonight, full), tonight, full


@pytest.mark.parametrize("can_lack_internal_topics", [False, True])
@pytest.mark.parametrize(
    "seed", [2, *(pytest.param(seed, marks=pytest.mark.full) for seed in (4, 7))]
)
def test_returned_partitions_give_the_results_of_a_full_audit(series_with_absences):
    mistakes, tonight, full = series_with_absences
    assert mistakes == ([], [])
    reasons = {log.reason for log in tonight.run.night.logs.values()}
    assert reasons <= {None, FullRead.NEW, FullRead.COORDINATOR_RESTARTED}
    for table in (silver.PARTITION_TXN, silver.TRANSACTION_PARTITION, silver.COMMITTED_OFFSET):
        assert count_keys(tonight, table) == count_keys(full, table), table.name


@shared_fixture
def steady_series(root, version):
    model, night_ms, tonight, sizes = BusyCluster(1), 40_000, None, []
    model.version = version
    for number in range(2):
        model.spawn(run_steadily(model, f"steady-{number}", model.data_partitions, 1_500))
    for number in range(9):
        model.run(night_ms)
        logs = {
            name: cut_log(model, name, model.now)._replace(brokers=[1]) for name in model.partitions
        }
        tonight = replay(
            root / str(number), logs, SETTINGS, segment_ms=4 * night_ms, previous=tonight
        )
        sizes.append(tonight.state_size)
    return sizes, tonight


@pytest.mark.full
@pytest.mark.parametrize("version", [0, 2])
def test_the_state_of_a_healthy_cluster_does_not_grow(steady_series):
    sizes, tonight = steady_series
    assert min(sizes[-3:]) <= max(sizes[:3]), sizes
    assert not list_alarms(tonight)
