"""Copies of clean recordings, cut at random moments: they must cause no alarm. AUDIT_CUTS sets how many.

Every file ends at its own moment, clean-shutdown files are gone, half of the checkpoints are old;
some copies lack a coordinator partition, a broker or a segment, or hold an old segment beside a
merged one. Grace and clock skew are scaled to recordings that last seconds.
"""

import random
import shutil
from itertools import chain

import pytest

from pipeline.settings.config import Config
from tests.planting.copied import CopiedLogs, split
from tests.support import cuts, harness
from tests.support.counts import choose_count
from tests.support.recordings import recording
from tests.support.score import find_mismatches, format_finding, is_alarm, read_expectation
from tests.support.shared_fixtures import shared_fixture
from tests.support.shared_spark import map_together

pytestmark = [pytest.mark.slow, pytest.mark.spark]
CUTS = choose_count(usual=6, large=1_000, variable="AUDIT_CUTS")
CLEAN = (
    "01", "02", "04a", "05a", "10a", "10c", "11a", "11b", "12a", "13a", "14a", "25a", "26a", "30",
    "34", "36", "37b", "40b", "41a", "43a", "44a", "45a", "46b", "48a", "50a", "51a", "52a",
)  # fmt: skip
KINDS = ("whole", "whole", "coordinator", "broker", "segment", "merged")
GRACE_MS = {"14a": 5_000, "26a": 25_000}
"""The longest that markers took, where that is more than the usual 100 ms."""
OPEN_MS = {"14a": 60_000}


def make_config(number):
    """Returns tolerances of 150 ms and 20 ms in place of 30 s and 1 s."""
    return Config(
        marker_grace_ms=GRACE_MS.get(number, 150), clock_skew_ms=20,
        transaction_max_timeout_ms=OPEN_MS.get(number, 20_000), late_buffer_ms=5_000,
    )  # fmt: skip


def choose_cut(source, rng):
    """Chooses what is cut and what is left out."""
    coordinator = sorted({path.name for path in source.glob("broker-*/__transaction_state-*")})
    brokers = sorted(path.name for path in source.glob("broker-*"))
    kind = rng.choice(KINDS)
    left_out = rng.sample(coordinator, rng.randint(1, max(1, len(coordinator) // 2)))
    lost_broker = [rng.choice(brokers)] if len(brokers) > 1 else []
    return cuts.Options(
        by_time=rng.random() < 0.8,
        spread=rng.choice([0.02, 0.1, 0.3, 0.5, 1.0]),
        latest=rng.choice([0.05, 0.3, 1.0]),
        without=tuple(left_out) if kind == "coordinator" else (),
        without_brokers=tuple(lost_broker) if kind == "broker" else (),
        lose_segment=kind == "segment",
        old_beside_merged=kind == "merged",
    )


@shared_fixture
def findings_of_cut_copy(root, seed):
    rng = random.Random(seed)
    number = rng.choice(CLEAN)
    source = recording(number) / "logs"
    how = choose_cut(source, rng)
    cuts.cut(source, root / "cut", seed, how)
    findings = harness.find(root / "cut", make_config(number))
    return findings, f"recording {number}, {how}"


@pytest.mark.parametrize("seed", range(CUTS))
def test_a_cut_copy_causes_no_alarm(findings_of_cut_copy):
    findings, description = findings_of_cut_copy
    assert [format_finding(finding) for finding in findings if is_alarm(finding)] == [], description


LATE = {
    "06": (0, 1, 2),
    # Nothing in 08a says when it was written: these seeds leave its last offsets.
    "08a": (5, 8, 9),
    "19": (0, 1, 2),
    "37a": (0, 1, 2),
}


LATE_CUTS = [
    (number, seed)
    for number, seeds in LATE.items()
    for seed in seeds[-choose_count(usual=1, large=3) :]
]


@shared_fixture
def late_cut(root, number, seed):
    folder = recording(number)
    first, last = cuts.find_time_range(folder / "logs")
    spread = 0.01 * seed
    cuts.cut(folder / "logs", root / "cut", seed, cuts.Options(latest=0, spread=spread))
    begun_ms = int(last - spread / 2 * (last - first))
    scaled = Config(marker_grace_ms=50, clock_skew_ms=5, copy_started_ms=begun_ms)
    result = harness.read(root / "cut", scaled)
    return folder, result, result.findings


@pytest.mark.parametrize(("number", "seed"), LATE_CUTS)
def test_a_late_cut_keeps_what_it_must_show(late_cut):
    folder, result, findings = late_cut
    ends = {(place.topic, place.partition): place.log_end_offset for place in result.replicas}
    expect = read_expectation(folder)
    must = [
        wanted
        for wanted in expect["must"]
        if wanted["first_offset"] < ends[wanted["topic"], wanted["partition"]]
    ]
    assert must
    assert find_mismatches(findings, {**expect, "must": must}) == []


@shared_fixture
def findings_without_broker(root, number):
    brokers = {path.name: path for path in sorted((recording(number) / "logs").glob("broker-*"))}
    for name in brokers:
        (root / name).mkdir()
        for other in brokers.keys() - {name}:
            (root / name / other).symlink_to(brokers[other])
    return dict(zip(brokers, map_together(harness.find, map(root.joinpath, brokers))))


@pytest.mark.parametrize("number", ["14a", "23", "26a"])
def test_a_broker_that_was_not_copied_causes_no_alarm(findings_without_broker, number):
    """All others were stopped cleanly, at instants of their own."""
    for name, findings in findings_without_broker.items():
        loud = [format_finding(finding) for finding in findings if is_alarm(finding)]
        allowed = number == "23" and all("replica_divergence" in finding for finding in loud)
        assert allowed or loud == [], name


def _list_segments(source, *, last):
    """Returns the last segment, or all the others, of each partition that has several."""
    segments = []
    for folder in sorted(source.glob("broker-*/*-*")):
        logs = sorted(folder.glob("*.log"))
        if len(logs) > 1 and not folder.name.startswith(cuts.UNCUT):
            segments += logs[-1:] if last else logs[:-1]
    return segments


def _find_alarms_without(segment, source, target):
    shutil.copytree(source, target)
    for file in (target / segment.parent.relative_to(source)).glob(f"{segment.stem}.*"):
        file.unlink()
    gap = f"damaged_log gap_between_segments major proven {' '.join(segment.parent.name.rsplit('-', 1))} "
    findings = [format_finding(finding) for finding in harness.find(target) if is_alarm(finding)]
    findings = [finding for finding in findings if not finding.startswith(gap)]
    shutil.rmtree(target)
    return [f"{segment.parent.name} {segment.stem}: {finding}" for finding in findings]


@shared_fixture
def alarms_without_segment(root, number, last):
    source = recording(number) / "logs"
    segments = _list_segments(source, last=last)
    chosen = random.Random(0).sample(segments, min(choose_count(usual=2, large=10), len(segments)))
    return map_together(
        lambda file: _find_alarms_without(file, source, root / str(chosen.index(file))), chosen
    )


@pytest.mark.parametrize(
    ("number", "last"),
    [
        ("01", False),
        ("02", True),
        *(pytest.param(number, False, marks=pytest.mark.full) for number in ("02", "10a")),
        *(pytest.param(number, True, marks=pytest.mark.full) for number in ("01", "10c", "40b")),
    ],
)
def test_a_segment_that_was_not_copied_causes_no_alarm(alarms_without_segment):
    """All brokers were stopped cleanly; checkpoints say where each log ends. That it is missing may be reported."""
    assert list(chain.from_iterable(alarms_without_segment)) == []


@shared_fixture
def findings_before_marker(root, number):
    logs = CopiedLogs(recording(number) / "logs", root / "copy")
    for stopped in logs.path.glob("broker-*/.kafka_cleanshutdown"):
        stopped.unlink()
    file = next(logs.folder("s-topic", 0).glob("*.log"))
    rows = split(file.read_bytes())
    owners = {
        row.producer_id for row in rows[: next(i for i, r in enumerate(rows) if r.is_marker) + 1]
    }
    first = next(i for i, row in enumerate(rows) if row.is_marker and row.producer_id not in owners)
    file.write_bytes(b"".join(row.data for row in rows[:first]))
    return harness.find(logs.path)


@pytest.mark.parametrize("number", ["20a", "20b"])
def test_a_partition_copied_before_its_marker_is_not_stuck(findings_before_marker):
    """A transaction waits for one dead partition; its other one had the marker at once, but was copied before."""
    alive = [
        finding
        for finding in findings_before_marker
        if (finding["topic"], finding["partition"]) != ("s-topic", 1)
    ]
    assert [format_finding(finding) for finding in alive if is_alarm(finding)] == []
