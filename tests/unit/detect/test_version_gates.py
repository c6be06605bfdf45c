"""A defect of old brokers is reported for logs that they may have written, but not if the fix is proven or configured.

The proof is one record more: a value of version 1 in `__transaction_state`, which needs every broker to be 4.0, or an
offset commit of version 4, which is proof of the one broker that led the partition then.
"""

import shutil
import struct

import pytest

from pipeline.gold import coverage_report
from pipeline.settings.config import Config
from pipeline.silver import broker_versions
from tests import builders, harness
from tests.builders import Rec
from tests.plant import PLANTS, plant
from tests.planting.copied import CopiedLogs, Row
from tests.planting.transactions import Coordinator
from tests.recordings import recording
from tests.score import matches
from tests.spark.audits import copy_side_by_side

pytestmark = pytest.mark.slow
MINUTE = 60_000
HOUR = 60 * MINUTE
RACES = ("bypass", "early_answer", "race_regression", "healed")


def _plant(name, target):
    return plant(name, recording(PLANTS[name].recording) / "logs", target)


def _find_planted(planted, logs, version=None):
    findings = harness.find(logs, Config(kafka_version=version))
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


@pytest.mark.parametrize("is_cut", [False, True])
@pytest.mark.parametrize("upgraded", ["before", "after", "never", "taken_back"])
@pytest.mark.parametrize("name", [RACES[0], pytest.param(RACES[1], marks=pytest.mark.full)])
def test_a_race_around_an_upgrade(name, upgraded, is_cut, tmp_path):
    """Levels that the controllers set tell from when to when the brokers were new."""
    planted = _plant(name, tmp_path / "logs")
    first, last = _read_times(tmp_path / "logs")
    levels = {
        "before": {first - HOUR: 21, first - MINUTE: 25},
        "after": {first - HOUR: 21, last + MINUTE: 25},
        "never": {first - HOUR: 21},
        "taken_back": {first - HOUR: 25, first - MINUTE: 21},
    }[upgraded]
    logs = _set_levels(tmp_path / "logs", tmp_path / "raised", levels, is_cut=is_cut)
    assert bool(_find_planted(planted, logs)) == (upgraded != "before")


def test_what_came_before_the_first_snapshot_is_not_judged(tmp_path):
    """The brokers are new by now; the log no longer shows since when."""
    planted = _plant(RACES[0], tmp_path / "logs")
    levels = {_read_times(tmp_path / "logs")[1] + MINUTE: 25}
    logs = _set_levels(tmp_path / "logs", tmp_path / "raised", levels, is_cut=True)
    assert not _find_planted(planted, logs)
    (versions,) = broker_versions.find_known(harness.read(logs)).values()
    assert versions.unknown_until_ms > max(levels) - MINUTE


def _read_times(logs):
    """Returns the first and the last time that a broker wrote."""
    facts = harness.read(logs).replicas
    first = min(replica.first_broker_ms for replica in facts if replica.first_broker_ms is not None)
    return first, max(
        replica.read_until_ms for replica in facts if replica.read_until_ms is not None
    )


@pytest.mark.parametrize("proof", ["none", "before", "after"])
@pytest.mark.parametrize("name", RACES)
def test_a_race_of_old_brokers(name, proof, tmp_path):
    planted = _plant(name, tmp_path / "logs")
    logs = tmp_path / "logs"
    if proof != "none":
        logs = _prove_cluster(logs, tmp_path / "proven", is_before=proof == "before")
    assert bool(_find_planted(planted, logs)) == (proof != "before")


@pytest.mark.parametrize("is_same", [True, False])
@pytest.mark.parametrize("name", RACES)
def test_a_leader_that_proves_the_fix_has_no_races(name, is_same, tmp_path):
    """Its neighbours and those who led before it may still be old: clusters are upgraded a broker at a time."""
    planted = _plant(name, tmp_path / "logs")
    logs = _prove_leader(tmp_path / "logs", tmp_path / "proven", is_same=is_same)
    # The window of `healed` was written by the previous leader.
    assert bool(_find_planted(planted, logs)) == (not is_same or name == "healed")


@pytest.mark.parametrize(("name", "is_free"), [("bypass", True), ("early_answer", False)])
def test_a_preview_of_the_newer_group_coordinator(name, is_free, tmp_path):
    """It never had the race of the older one, and answered too early until 4.0 (KAFKA-17877)."""
    planted = _plant(name, tmp_path / "logs")
    logs = _prove_leader(tmp_path / "logs", tmp_path / "proven", record=PREVIEW)
    assert bool(_find_planted(planted, logs)) != is_free


FAR_MS = 1_890_000_000_000
"""Later than all recordings."""


def _find_races(logs, root, **settings):
    tree = copy_side_by_side(logs, root / "in")
    findings = harness.find(tree, Config(**settings))
    return {finding["class"] for finding in findings if finding["code"] == "offset_race"}


@pytest.mark.full
def test_races_of_old_brokers_and_of_new_ones(tmp_path):
    logs, twins, wanted = {}, {}, set()
    for name in RACES:
        planted = _plant(name, tmp_path / name)
        logs[name], wanted = tmp_path / name, wanted | {planted.must["class"]}
        twins[name] = _prove_cluster(logs[name], tmp_path / f"proven-{name}")
    assert _find_races(logs, tmp_path / "old") == {*wanted, "window"}
    assert _find_races(twins, tmp_path / "proven") == set()
    some = _find_races(logs, tmp_path / "given-some", kafka_version="3.9.1")
    assert some == {"early_completion"}
    assert _find_races(logs, tmp_path / "given", kafka_version="4.0.0") == set()
    one_broker = {
        name: _prove_leader(logs[name], tmp_path / f"led-{name}", is_same=name != "bypass")
        for name in ("bypass", "early_answer", "race_regression")
    }
    assert _find_races(one_broker, tmp_path / "led") == {"bypass", "window"}


@pytest.mark.parametrize("version", [None, "4.0.0", "3.9.0"])
def test_races_of_a_time_with_an_unknown_version(version, tmp_path):
    """They are not reported, and the run says so: it never looks like a clean one."""
    _plant("bypass", tmp_path / "logs")
    logs = _set_levels(tmp_path / "logs", tmp_path / "in", {FAR_MS: 25}, is_cut=True)
    result = harness.read(logs, Config(kafka_version=version))
    has_race = any(finding["code"] == "offset_race" for finding in result.findings)
    assert has_race == (version == "3.9.0")
    state = coverage_report.describe_detectors(result, coverage_report.find_unmet_needs(result))[
        "offset_race"
    ]
    states = {None: "not judged for ", "3.9.0": "judged", "4.0.0": "not attempted: Kafka 4.0.0"}
    assert state.text.startswith(states[version])


@pytest.mark.parametrize(
    ("version", "label"),
    [(None, "double_epoch_bump"), ("4.0.0", "double_epoch_bump"), ("4.0.1", "epoch_rule")],
)
def test_a_double_bump(version, label, tmp_path):
    planted = _plant("double_epoch_bump", tmp_path / "in")
    bumps = _find_planted(planted, tmp_path / "in", version)
    assert {finding["class"] for finding in bumps} == {label}
    assert all(("KAFKA-19367" in finding["advice"]) == (version != "4.0.1") for finding in bumps)


@pytest.mark.parametrize("is_proven", [False, True])
def test_advice_names_what_the_brokers_may_have(is_proven, tmp_path):
    planted = _plant("prepare_stuck", tmp_path / "in")
    logs = _prove_cluster(tmp_path / "in", tmp_path / "proven") if is_proven else tmp_path / "in"
    advice = [finding["advice"] for finding in _find_planted(planted, logs)]
    assert advice
    assert all(("KAFKA-17877" in text) != is_proven for text in advice)
    assert not any("KAFKA-16352" in text for text in advice), "metadata.version proves 3.8"


@pytest.mark.parametrize("version", [None, "3.0.0"])
def test_advice_names_the_command_that_the_brokers_know(version, tmp_path):
    planted = _plant("orphan_producer", tmp_path / "in")
    for folder in (tmp_path / "in").rglob("__cluster_metadata-0"):
        shutil.rmtree(folder)
    advice = [finding["advice"] for finding in _find_planted(planted, tmp_path / "in", version)]
    assert advice
    assert all("--start-offset" in text for text in advice)
    assert all(("--coordinator-epoch" in text) == (version is None) for text in advice)
