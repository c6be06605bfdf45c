"""The replays of a series of nights reach the results of one pass over the logs.

Each log is copied at its own moment, and the overlap is so short that a night forgets most rows. AUDIT_NIGHTS sets the
number of seeds for the tests marked `full`.
"""

from __future__ import annotations

import random
from collections import Counter
from collections.abc import Iterator, Set
from pathlib import Path
from typing import NamedTuple

import pytest

from pipeline.coverage.nights.night import FullRead
from pipeline.model.query import Span
from pipeline.replay.markers.outcome import Basis, RecordOutcome
from pipeline.replay.markers.txn_judgement import UNLISTED
from pipeline.run.nights import night
from pipeline.settings.config import Config
from pipeline.silver.totals import UNJUDGED_ALIGNMENTS
from schemas import silver
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC
from tests.nights.series_copies import cut_log, write_copy
from tests.nights.series_lives import LIFE_MS, BusyCluster, Fault, run_steadily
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
HANGS = (*UNLISTED, "prepare_stuck", "past_deadline", "owner_not_copied_late")
WRONG_MARKERS = ("torn", "wrong_outcome", "wrong_epoch", "early_completion", "unexpected")
CAUSES = {("late", "zombie"), ("late", "outside"), ("late", "outcome"), ("lost", "outcome")}
"""The planted faults that cause other alarms than those about markers."""
MARKER_DELAYS_MS = {
    ("wrong", "wrong_outcome"): 2_000,
    ("wrong", "torn"): 2_000,
    ("lost", "torn"): LIFE_MS,
    ("again", "torn"): 42_000,
    ("again", "unexpected"): 42_000,
}
"""For a planted fault and the class that it causes, how long after the decision the faulty marker may follow."""
TXN_COLUMNS = (
    *(
        "topic",
        "partition",
        "producer_id",
        "first_offset",
        "marker_offset",
        "last_irregular_offset",
    ),
    *("marker_ms", "alignment", "judgement", "outside", "zombie", "outcome_basis"),
)
EXPECTED_COLUMNS = (
    "status",
    "topic",
    "partition",
    "prepare_offset",
    "transactional_id",
    "producer_id",
    "prepare_ms",
)
KEYS = {
    silver.COORDINATOR_STEP: ("coordinator_partition", "offset"),
    silver.TRANSACTION: ("coordinator_partition", "first_step_offset", "state"),
    silver.PARTITION_TXN: ("topic", "partition", "producer_id", "marker_offset", "record_count"),
    silver.TRANSACTION_PARTITION: ("topic", "partition", "transactional_id", "transaction_offset"),
    silver.COMMITTED_OFFSET: ("offsets_partition", "record_offset", "outcome"),
}


class Alarm(NamedTuple):
    """A row from which a detector makes a finding.

    Attributes:
        time_ms: The time of a faulty marker, or of the decision that lacks its marker.
    """

    kind: str
    topic: str
    partition: int
    offset: int
    label: str | None = None
    producer_id: int | None = None
    time_ms: int | None = None


@pytest.fixture(scope="module", autouse=True)
def short_overlap():
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(night, "OVERLAP_RECORDS", 4)
        patch.setattr(night, "MIN_OVERLAP_MS", 1_000)
        yield


def list_alarms(tables: Replayed) -> set[Alarm]:
    """The class of a hang is left out, because it is not part of the finding's id."""
    return set(_find_alarms(tables))


def _find_alarms(tables: Replayed) -> Iterator[Alarm]:
    cut = {(log.topic, log.partition) for log in tables.run.replicas if log.history_start_offset}
    for row in tables["partition_txn"].select(TXN_COLUMNS).to_pylist():
        log, first = (row["topic"], row["partition"]), row["first_offset"]
        found = [(name, first, row[name]) for name in ("outside", "zombie") if row[name]]
        if row["alignment"] in WRONG_MARKERS:
            marker = row["marker_offset"], row["alignment"], row["producer_id"], row["marker_ms"]
            yield Alarm("marker", *log, *marker)
        if row["judgement"] in HANGS:
            found.append(("hang", first, None))
            outcome = row["outcome_basis"] and Basis(row["outcome_basis"]).outcome
            if outcome not in (None, RecordOutcome.UNKNOWN):
                found.append(("outcome", first, outcome.value))
        # After retention, each producer's first batch is irregular, but no finding.
        if row["last_irregular_offset"] is not None and log not in cut:
            found.append(("irregular", row["last_irregular_offset"], None))
        yield from (Alarm(kind, *log, *values, row["producer_id"]) for kind, *values in found)
    markers = tables["transaction_partition"].select(EXPECTED_COLUMNS).to_pydict().values()
    yield from (Alarm(*row) for row in zip(*markers) if row[0] in ("missing", "prepare_stuck"))
    steps = tables["coordinator_step"].select(["coordinator_partition", "offset", "violation"])
    for partition, offset, violation in zip(*steps.drop_null().to_pydict().values()):
        # A full audit reports a misplaced id at the first record that the cleaner has left.
        offset = 0 if violation == "wrong_partition" else offset
        yield Alarm("violation", TXN_TOPIC, partition, offset, violation)
    for row in tables["committed_offset"].to_pylist():
        place = OFFSETS_TOPIC, row["offsets_partition"], row["record_offset"]
        before = row["previous_committed_offset"]
        if row["outcome"] == "materialised" and before and row["committed_offset"] < before:
            yield Alarm("rewind", *place)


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


def compare(
    model: BusyCluster,
    tonight: Replayed,
    full: Replayed,
    proven: Set[Alarm] = frozenset(),
    with_history: Set[Alarm] | None = None,
) -> tuple[list[Alarm], list[Alarm]]:
    """Returns the false alarms of a night, and the alarms of the full audit that the night has missed.

    Args:
        proven: The alarms of earlier full audits. A night keeps them after their proof has been removed.
        with_history: The alarms of a full audit of the same logs, if nothing had been removed from them.
    """
    of_night, of_full = list_alarms(tonight), list_alarms(full)
    false = [alarm for alarm in of_night - of_full - proven if not is_planted(alarm, model)]
    missed = of_full - of_night
    if with_history is not None:
        # Without the producer's previous transaction, these get another class, or look like a fault.
        missed = {
            row for row in missed if row in with_history or row.kind not in ("marker", "outside")
        }
    if model.version < 2 and model.pace:
        # Around a step of a clock, the estimate depends on which older markers are at hand.
        missed = {
            row for row in missed if row.kind == "hang" or row[1:3] not in list_unchecked(tonight)
        }
    return false, list(missed)


def list_unchecked(tables: Replayed) -> set[tuple[str, int]]:
    """Returns the partitions with markers that a night, or one before it, has reported as not checked."""
    return {
        row[1:]
        for run in (*tables.earlier, tables)
        for row in zip(
            *run["partition_txn"].select(["alignment", "topic", "partition"]).to_pydict().values()
        )
        if row[0] in UNJUDGED_ALIGNMENTS
    }


def is_planted(alarm: Alarm, model: BusyCluster) -> bool:
    """Before version 2, a night may prove a fault of a marker that the full audit reports as not checked."""
    name = alarm.topic, alarm.partition
    faults = [row for row in model.faults if row.name == name]
    faults = [row for row in faults if row.producer_id in (alarm.producer_id, None)]
    if model.version == 2:
        # This fault may copy a marker of an older epoch, which a full audit takes for a retry.
        faults = [
            row for row in faults if (row.kind, alarm.label) == ("unexpected_commit", "unexpected")
        ]
    return alarm.kind != "hang" and any(explains(row, alarm) for row in faults)


def explains(fault: Fault, alarm: Alarm) -> bool:
    """Whether a fault of the same producer and partition is of the right kind, and at the right time."""
    if fault.prepare_ms is None:  # The faults of `model_faults` have no time.
        return True
    if alarm.kind == "missing":
        return fault.prepare_ms == alarm.time_ms
    if alarm.kind != "marker":
        return (fault.kind, alarm.kind) in CAUSES
    latest_ms = MARKER_DELAYS_MS.get((fault.kind, alarm.label))
    return latest_ms is not None and -2_000 <= alarm.time_ms - fault.prepare_ms <= latest_ms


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
