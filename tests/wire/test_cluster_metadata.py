"""Feature levels in the log of the controllers and in its snapshots."""

import pytest

from pipeline.wire.errors import WireError
from pipeline.wire.examine import read_from
from pipeline.wire.internal_topics.cluster_metadata import (
    FeatureLevel,
    SnapshotLevels,
    decode,
    decode_feature_levels,
    read_snapshot_levels,
)
from pipeline.wire.scan import scan
from tests.support import builders
from tests.support.builders import Rec
from tests.support.recordings import recording
from tests.support.segments import scan_bytes

NOISE = Rec(None, b"\x01\x14\x00\x00")
LEVEL = Rec(None, builders.feature_level("metadata.version", 25))


def read_levels(data: bytes) -> list[tuple[int, FeatureLevel]]:
    chunks = scan_bytes(data)
    return [record[1:] for chunk in chunks for record in decode_feature_levels(chunk)]


@pytest.mark.parametrize("codec", [builders.NONE, builders.LZ4])
def test_levels_are_found_among_other_records(codec: int) -> None:
    data = builders.batch(0, [NOISE])
    data += builders.batch(1, [NOISE, LEVEL, NOISE], codec=codec) + builders.batch(4, [NOISE])
    assert read_levels(data) == [(2, FeatureLevel("metadata.version", 25))]


def test_a_record_that_only_looks_like_a_level() -> None:
    """The bytes of the frame may also occur inside other records."""
    assert read_levels(builders.batch(0, [Rec(None, b"\x01\x02\x00" + LEVEL.value)])) == []
    assert decode(None, None) is None
    for size in range(3, len(LEVEL.value)):
        with pytest.raises(WireError):
            decode(None, LEVEL.value[:size])


@pytest.mark.parametrize(
    ("contained_ms", "timestamp_ms"), [(builders.NOW_MS, builders.NOW_MS), (0, None)]
)
def test_a_snapshot_begins_with_the_levels(contained_ms: int, timestamp_ms: int | None) -> None:
    data = builders.metadata_snapshot({"metadata.version": 21, "group.version": 1}, contained_ms)
    snapshot = read_snapshot_levels(scan(read_from(data), len(data)))
    levels = [FeatureLevel("metadata.version", 21), FeatureLevel("group.version", 1)]
    assert snapshot == SnapshotLevels(timestamp_ms, levels)
    assert read_snapshot_levels(scan(read_from(b""), 0)) == SnapshotLevels(None, [])


@pytest.mark.parametrize(
    ("name", "level"), [("36", 7), ("02", 21), ("05c", 25), ("01", 27), ("14a", 27)]
)
def test_real_controllers(name: str, level: int) -> None:
    (log,) = (recording(name) / "logs" / "broker-1" / "__cluster_metadata-0").glob("*.log")
    levels = dict(level for _, level in read_levels(log.read_bytes()))
    assert levels["metadata.version"] == level
    boot = (log.parents[1] / "bootstrap.checkpoint").read_bytes()
    snapshot = read_snapshot_levels(scan(read_from(boot), len(boot)))
    assert dict(snapshot.levels) == levels
