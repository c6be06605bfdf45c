"""The third law: a clock proves nothing that the order refutes.

The brokers get any clocks: an offset, a step, or another clock after a change of leader. A producer without a fault
must then get no proven finding, in any class. AUDIT_CLOCKS sets the number of seeds.
"""

import random
import shutil

import pytest

from pipeline.model.finding import INFO, PROVEN
from tests.detect.test_plants import OTHER, SHORTER
from tests.planting.copied import read_snapshot, split
from tests.planting.in_markers import LOG_APPEND_TIME
from tests.property import model_faults, model_output
from tests.property.broker_model import START_MS, Model
from tests.property.laws.clocks import make_clock
from tests.property.laws.timed_history import FAULTS, TimedHistory
from tests.property.model_clients import run_clients
from tests.support import harness, log_layout
from tests.support.counts import choose_count
from tests.support.plant import NEW, OLD, PLANTS, REPLICATED, plant
from tests.support.recordings import recording
from tests.support.score import format_finding, is_alarm, matches
from tests.support.shared_fixtures import shared_fixture

SEEDS = choose_count(usual=12, large=200, variable="AUDIT_CLOCKS")
HISTORIES_PER_SEED = 250
BUSY_MS = 40_000
"""The clients of a simulated life do most of their work within this time."""
PLACE = ("topic", "partition", "producer_id")
DURATIONS = {"code": "slow_transaction"}
"""No order refutes a duration on one clock. And a coordinator whose clock jumps really aborts what seems overdue."""
QUICK_PLANTS = ("missing", "torn", "not_in_transaction")


def mark_all_but(quick, cases):
    return [pytest.param(case, marks=[] if case in quick else [pytest.mark.full]) for case in cases]


def list_histories(seed, fault=None):
    numbers = range(seed * HISTORIES_PER_SEED, (seed + 1) * HISTORIES_PER_SEED)
    return [(number, TimedHistory(number, fault)) for number in numbers]


@pytest.mark.parametrize("seed", mark_all_but([0], range(SEEDS)))
def test_no_clock_proves_a_fault_in_a_healthy_history(seed):
    proven = {
        number: history.prove_faults(*history.choose_clocks())
        for number, history in list_histories(seed)
    }
    assert {number: faults for number, faults in proven.items() if faults} == {}


@pytest.mark.parametrize(
    "number",
    [
        pytest.param(11040, id="a step hides among ambiguous markers"),
        pytest.param(23143, id="neither end holds the logs together"),
        pytest.param(36338, id="a repeat lies among the markers that could serve"),
        pytest.param(14731, id="both logs have faults after the last match"),
        pytest.param(57329, id="all markers look older than the coordinator's log"),
        pytest.param(57775, id="whole logs have no match at their start"),
        pytest.param(69304, id="the last markers look newer than the coordinator's log"),
        pytest.param(93220, id="a marker looks too new beside one whose time is useless"),
        pytest.param(120509, id="a clock that epochs show to be wrong jumps at the start"),
        pytest.param(170936, id="repeats are not among the unpaired markers"),
        pytest.param(15102, id="the coordinator's clock is set back after the last marker"),
        pytest.param(43229, id="the coordinator's clock is set back before the first marker"),
        pytest.param(26368, id="the leader's clock is set back behind the first marker"),
    ],
)
def test_no_clock_proves_a_fault_in_a_rare_history(number):
    history = TimedHistory(number)
    assert history.prove_faults(*history.choose_clocks()) == set()


@pytest.mark.slow
@pytest.mark.parametrize("seed", mark_all_but([0], range(SEEDS)))
def test_no_clock_proves_a_fault_of_a_producer_beside_a_faulty_one(seed):
    accused = {
        number: history.prove_faults(*history.choose_clocks())
        for number, history in list_histories(seed, FAULTS[seed % len(FAULTS)])
    }
    assert [
        number for number, faults in accused.items() if any(row[1] != 1 for row in faults)
    ] == []


def list_proofs(root, allowed=()):
    """Returns the proven faults, except those that match a pattern, or lie where the first one does."""
    place = {
        name: value for pattern in allowed[:1] for name, value in pattern.items() if name in PLACE
    }
    patterns = [*allowed, *filter(None, [place]), DURATIONS]
    return [
        format_finding(row)
        for row in harness.find(root)
        if row["certainty"] == PROVEN
        and row["severity"] != INFO
        and is_alarm(row)
        and not matches(row, patterns)
    ]


def set_clocks(root, seed):
    """Gives the leaders of the users' partitions wrong clocks. All replicas of a batch get the same time."""
    rng = random.Random(seed)
    folders = [folder for folder in sorted(root.glob("*/*-*/")) if not folder.name.startswith("__")]
    batches = {
        file: split(file.read_bytes()) for folder in folders for file in folder.glob("*.log")
    }
    times = [row.time_ms for rows in batches.values() for row in rows if row.is_marker]
    brokers = [make_clock(rng, min(times), max(times)) for _ in range(2)]
    clocks = {name: rng.choice(brokers) for name in sorted({folder.name for folder in folders})}
    for folder in folders:
        new_ms = {}
        for file in folder.glob("*.log"):
            stamped = b""
            for row in batches[file]:
                is_stamped = row.is_marker or row.attributes & LOG_APPEND_TIME
                ms = (
                    clocks[folder.name](row.time_ms, row.leader_epoch)
                    if is_stamped
                    else row.time_ms
                )
                new_ms[row.producer_id, row.time_ms] = ms
                stamped += row.at(ms).data if is_stamped else row.data
            file.write_bytes(stamped + file.read_bytes()[len(stamped) :])
            file.with_suffix(".timeindex").unlink(missing_ok=True)  # A broker would rebuild it.
        for file in folder.glob("*.snapshot"):
            entries = read_snapshot(file)
            for entry in entries:
                entry[5] = new_ms.get((entry[0], entry[5]), entry[5])
            file.write_bytes(log_layout.snapshot(entries))


@shared_fixture
def proofs_in_recording(root, name, seed):
    set_clocks(shutil.copytree(recording(name) / "logs", root / "logs"), seed)
    return list_proofs(root / "logs")


@pytest.mark.slow
@pytest.mark.spark
@pytest.mark.parametrize("seed", mark_all_but([0], range(SEEDS // 2)))
@pytest.mark.parametrize("name", [OLD, NEW, REPLICATED])
def test_no_clock_proves_a_fault_in_a_healthy_recording(proofs_in_recording):
    assert proofs_in_recording == []


@shared_fixture
def proofs_beside_plant(root, name):
    planted = plant(name, recording(PLANTS[name].recording) / "logs", root / "logs")
    set_clocks(root / "logs", name)
    return list_proofs(root / "logs", [planted.must, *planted.may, *OTHER.get(name, []), SHORTER])


@pytest.mark.slow
@pytest.mark.spark
@pytest.mark.parametrize("name", mark_all_but(QUICK_PLANTS, sorted(PLANTS)))
def test_no_clock_adds_a_proof_to_a_planted_fault(proofs_beside_plant):
    assert proofs_beside_plant == []


class AnyClockModel(Model):
    """A cluster whose brokers have any clocks, also for the timeouts and for the times inside their records."""

    def __init__(self, seed):
        rng = random.Random(f"any clocks of {seed}")
        super().__init__(seed, version=rng.choice([0, 1, 2]), brokers=rng.choice([2, 3]))
        self._clocks = [make_clock(rng, START_MS, START_MS + BUSY_MS) for _ in self.skew]

    def ahead_ms(self, broker, when):
        return self._clocks[broker](when, broker) - when


@shared_fixture
def proofs_in_life(root, seed):
    """Every second life is copied while its brokers run."""
    model, rng = run_clients(AnyClockModel(seed)), random.Random(seed)
    copy = model_output.while_running(model, rng) if seed % 2 else model_output.at_once(model)
    return list_proofs(model_output.write(model, copy, root, rng=rng))


@pytest.mark.slow
@pytest.mark.spark
@pytest.mark.parametrize("seed", mark_all_but(range(6), range(5 * SEEDS)))
def test_no_clock_proves_a_fault_in_a_simulated_life(proofs_in_life):
    assert proofs_in_life == []


@shared_fixture
def proofs_in_faulty_life(root, name):
    for seed in range(60):
        model = run_clients(AnyClockModel(seed))
        try:
            allowed = model_faults.FAULTS[name](model)
        except model_faults.NoPlaceError:
            continue
        model_output.write(model, model_output.at_once(model), root, rng=random.Random(seed))
        return list_proofs(root, [*allowed, {"code": "lso_pinned"}])
    pytest.fail("no life has a place for this fault")


@pytest.mark.full
@pytest.mark.spark
@pytest.mark.parametrize("name", sorted(model_faults.FAULTS))
def test_no_clock_adds_a_proof_to_a_fault_in_a_simulated_life(proofs_in_faulty_life):
    assert proofs_in_faulty_life == []
