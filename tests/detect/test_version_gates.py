"""A defect of old brokers is reported for logs that they may have written, but not if the fix is proven or configured.

The proof is one record more: a value of version 1 in `__transaction_state`, which needs every broker to be 4.0, or an
offset commit of version 4, which is proof of the one broker that led the partition then.
"""

import shutil
import struct
from functools import partial

import pytest

from pipeline.gold.registry.extents import describe_detectors, find_unmet_needs
from pipeline.model.detector_state import Extent
from pipeline.settings.config import Config
from pipeline.silver import broker_versions
from tests.planting.copied import CopiedLogs, Row
from tests.planting.transactions import Coordinator
from tests.spark.audits import copy_side_by_side
from tests.support import builders, harness
from tests.support.builders import Rec
from tests.support.plant import PLANTS, plant
from tests.support.recordings import recording
from tests.support.score import matches
from tests.support.shared_fixtures import shared_fixture
from tests.support.shared_spark import run_together

pytestmark = [pytest.mark.slow, pytest.mark.spark]
MINUTE = 60_000
HOUR = 60 * MINUTE
RACES = ("bypass", "early_answer", "race_regression", "healed")


def _plant(name, target):
    return plant(name, recording(PLANTS[name].recording) / "logs", target)


def _find_planted(planted, logs, version=None):
    findings = harness.find_with(planted.must["code"], logs, Config(kafka_version=version))
    return [finding for finding in findings if matches(finding, planted.must)]


def _prove_cluster(folder, target, *, is_before=True):
    """Makes a copy with a value of version 1 at the start or the end of the coordinator's log."""
    coordinator = Coordinator(CopiedLogs(folder, target))
    partition = next(number for number, rows in coordinator.rows.items() if rows)
    rows = coordinator.rows[partition]
    time_ms = rows[0].time_ms - 60_000 if is_before else rows[-1].time_ms + 60_000
    value = builders.txn_value(
        builders.EMPTY, producer_id=98_765, partitions=None, last_update_ms=time_ms, version=1
    )
    at = 0 if is_before else len(rows)
    coordinator.insert(partition, at, coordinator.name("proof", partition), value, time_ms)
    coordinator.save()
    return target


COMMIT_4 = Rec(builders.offset_key("proof", "t", 0), builders.offset_value(0, version=4))
"""Only Kafka 4.1 or later writes it."""
PREVIEW = Rec(builders.group_key("proof", 3), struct.pack(">hi", 0, 1) + builders.tags({}))
"""ConsumerGroupMetadata: of the newer coordinator, which 3.7 to 3.9 had as a preview."""


def _prove_leader(folder, target, *, is_same=True, record=COMMIT_4):
    """Makes a copy in which the last leader of each offsets partition, or a later one, writes the record."""
    logs = CopiedLogs(folder, target)
    for topic, partition in logs.names():
        if topic == "__consumer_offsets":
            rows = logs.rows(topic, partition)
            last = rows[-1]
            epoch = last.leader_epoch + (not is_same)
            rows.append(
                Row(builders.batch(0, [record], timestamp_ms=last.time_ms + 9, partition_leader_epoch=epoch))
            )  # fmt: skip
            rows.save()
    return target


def _set_levels(folder, target, levels, *, is_cut=False):
    """Makes a copy whose controllers set metadata.version to these levels, by time in ms.

    Their directories were formatted for another level. A cut log has the first level only in a snapshot.
    """
    shutil.copytree(folder, target)
    for log in target.glob("*/__cluster_metadata-0"):
        shutil.rmtree(log)
        log.mkdir()
        batches = [
            builders.batch(offset, [Rec(None, builders.feature_level("metadata.version", level))],
                           timestamp_ms=ms)
            for offset, (ms, level) in enumerate(levels.items())
        ]  # fmt: skip
        formatted = builders.metadata_snapshot({"metadata.version": 33}, min(levels) - HOUR)
        (log / f"{0:020}-{0:010}.checkpoint").write_bytes(formatted)
        (log / f"{int(is_cut):020}.log").write_bytes(b"".join(batches[is_cut:]))
        if is_cut:
            ms, level = next(iter(levels.items()))
            snapshot = builders.metadata_snapshot({"metadata.version": level}, ms)
            (log / f"{1:020}-{1:010}.checkpoint").write_bytes(snapshot)
    return target


@shared_fixture
def races_around_upgrade(root, name, upgraded, is_cut):
    planted = _plant(name, root / "logs")
    first, last = _read_times(root / "logs")
    levels = {
        "before": {first - HOUR: 21, first - MINUTE: 25},
        "after": {first - HOUR: 21, last + MINUTE: 25},
        "never": {first - HOUR: 21},
        "taken_back": {first - HOUR: 25, first - MINUTE: 21},
    }[upgraded]
    logs = _set_levels(root / "logs", root / "raised", levels, is_cut=is_cut)
    return _find_planted(planted, logs)


@pytest.mark.parametrize("is_cut", [False, True])
@pytest.mark.parametrize("upgraded", ["before", "after", "never", "taken_back"])
@pytest.mark.parametrize("name", [RACES[0], pytest.param(RACES[1], marks=pytest.mark.full)])
def test_a_race_around_an_upgrade(races_around_upgrade, upgraded):
    """Levels that the controllers set tell from when to when the brokers were new."""
    assert bool(races_around_upgrade) == (upgraded != "before")


@shared_fixture
def race_before_snapshot(root):
    planted = _plant(RACES[0], root / "logs")
    levels = {_read_times(root / "logs")[1] + MINUTE: 25}
    logs = _set_levels(root / "logs", root / "raised", levels, is_cut=True)
    return levels, _find_planted(planted, logs), broker_versions.find_known(harness.read(logs))


def test_what_came_before_the_first_snapshot_is_not_judged(race_before_snapshot):
    """The brokers are new by now; the log no longer shows since when."""
    levels, races, known = race_before_snapshot
    assert not races
    (versions,) = known.values()
    assert versions.unknown_until_ms > max(levels) - MINUTE


def _read_times(logs):
    """Returns the first and the last time that a broker wrote."""
    facts = harness.read(logs).replicas
    first = min(replica.first_broker_ms for replica in facts if replica.first_broker_ms is not None)
    return first, max(
        replica.read_until_ms for replica in facts if replica.read_until_ms is not None
    )


@shared_fixture
def races_with_proof(root, name, proof):
    planted = _plant(name, root / "logs")
    logs = _prove_cluster(root / "logs", root / "proven", is_before=proof == "before")
    return _find_planted(planted, logs)


@pytest.mark.parametrize("proof", ["before", "after"])
@pytest.mark.parametrize("name", RACES)
def test_a_race_of_old_brokers(races_with_proof, proof):
    """`test_plants.py` finds each of them in logs without any proof."""
    assert bool(races_with_proof) == (proof != "before")


@shared_fixture
def races_with_proven_leader(root, name, is_same):
    planted = _plant(name, root / "logs")
    logs = _prove_leader(root / "logs", root / "proven", is_same=is_same)
    return _find_planted(planted, logs)


@pytest.mark.parametrize("is_same", [True, False])
@pytest.mark.parametrize("name", RACES)
def test_a_leader_that_proves_the_fix_has_no_races(races_with_proven_leader, name, is_same):
    """Its neighbours and those who led before it may still be old: clusters are upgraded a broker at a time."""
    # The window of `healed` was written by the previous leader.
    assert bool(races_with_proven_leader) == (not is_same or name == "healed")


@shared_fixture
def races_with_preview(root, name):
    planted = _plant(name, root / "logs")
    logs = _prove_leader(root / "logs", root / "proven", record=PREVIEW)
    return _find_planted(planted, logs)


@pytest.mark.parametrize(("name", "is_free"), [("bypass", True), ("early_answer", False)])
def test_a_preview_of_the_newer_group_coordinator(races_with_preview, is_free):
    """It never had the race of the older one, and answered too early until 4.0 (KAFKA-17877)."""
    assert bool(races_with_preview) != is_free


FAR_MS = 1_890_000_000_000
"""Later than all recordings."""


def _find_races(logs, root, **settings):
    tree = copy_side_by_side(logs, root / "in")
    findings = harness.find(tree, Config(**settings))
    return {finding["class"] for finding in findings if finding["code"] == "offset_race"}


@shared_fixture
def races_by_version(root):
    logs, twins, wanted = {}, {}, set()
    for name in RACES:
        planted = _plant(name, root / name)
        logs[name], wanted = root / name, wanted | {planted.must["class"]}
        twins[name] = _prove_cluster(logs[name], root / f"proven-{name}")
    one_broker = {
        name: _prove_leader(logs[name], root / f"led-{name}", is_same=name != "bypass")
        for name in ("bypass", "early_answer", "race_regression")
    }
    audits = [
        partial(_find_races, logs, root / "old"),
        partial(_find_races, twins, root / "proven"),
        partial(_find_races, logs, root / "given-some", kafka_version="3.9.1"),
        partial(_find_races, logs, root / "given", kafka_version="4.0.0"),
        partial(_find_races, one_broker, root / "led"),
    ]
    return wanted, *run_together(audits)


@pytest.mark.full
def test_races_of_old_brokers_and_of_new_ones(races_by_version):
    wanted, old, proven, some, given, led = races_by_version
    assert old == {*wanted, "window"}
    assert proven == set()
    assert some == {"early_completion"}
    assert given == set()
    assert led == {"bypass", "window"}


@shared_fixture
def audit_of_unknown_version(root, version):
    _plant("bypass", root / "logs")
    logs = _set_levels(root / "logs", root / "in", {FAR_MS: 25}, is_cut=True)
    result = harness.read(logs, Config(kafka_version=version))
    findings = result.findings
    by_code = describe_detectors(result, find_unmet_needs(result))
    return findings, by_code


@pytest.mark.parametrize("version", [None, "4.0.0", "3.9.0"])
def test_races_of_a_time_with_an_unknown_version(audit_of_unknown_version, version):
    """They are not reported, and the run says so: it never looks like a clean one."""
    findings, by_code = audit_of_unknown_version
    has_race = any(finding["code"] == "offset_race" for finding in findings)
    assert has_race == (version == "3.9.0")
    state = by_code["offset_race"]
    assert state.is_judged == (version == "3.9.0")
    assert (state.extent is Extent.PART) == (version is None)
    assert version != "4.0.0" or version in state.text


@shared_fixture
def bumps(root, version):
    planted = _plant("double_epoch_bump", root / "in")
    return _find_planted(planted, root / "in", version)


@pytest.mark.parametrize(
    ("version", "label"),
    [(None, "double_epoch_bump"), ("4.0.0", "double_epoch_bump"), ("4.0.1", "epoch_rule")],
)
def test_a_double_bump(bumps, version, label):
    assert {finding["class"] for finding in bumps} == {label}
    assert all(("KAFKA-19367" in finding["advice"]) == (version != "4.0.1") for finding in bumps)


@shared_fixture
def stuck_prepares(root, is_proven):
    planted = _plant("prepare_stuck", root / "in")
    logs = _prove_cluster(root / "in", root / "proven") if is_proven else root / "in"
    return _find_planted(planted, logs)


@pytest.mark.parametrize("is_proven", [False, True])
def test_advice_names_what_the_brokers_may_have(stuck_prepares, is_proven):
    advice = [finding["advice"] for finding in stuck_prepares]
    assert advice
    assert all(("KAFKA-17877" in text) != is_proven for text in advice)
    assert not any("KAFKA-16352" in text for text in advice), "metadata.version proves 3.8"


@shared_fixture
def orphans(root, version):
    planted = _plant("orphan_producer", root / "in")
    for folder in (root / "in").rglob("__cluster_metadata-0"):
        shutil.rmtree(folder)
    return _find_planted(planted, root / "in", version)


@pytest.mark.parametrize("version", [None, "3.0.0"])
def test_advice_names_the_command_that_the_brokers_know(orphans, version):
    advice = [finding["advice"] for finding in orphans]
    assert advice
    assert all("--start-offset" in text for text in advice)
    assert all(("--coordinator-epoch" in text) == (version is None) for text in advice)
