"""From when to when feature levels and formats prove a version of all brokers."""

import pytest

from pipeline.replay.log_coverage import NEVER
from pipeline.replay.version_bounds import Version, VersionEvidence, name_value_format
from pipeline.replay.version_times import (
    METADATA_VERSION,
    TRANSACTION_VERSION,
    ClusterVersions,
    Level,
    find_release,
    find_strongest,
    prove_versions,
)
from schemas.codes import TXN_TOPIC

NOW = 1_795_000_000_000
HOUR = 3_600_000
SKEW = 1_000


def _make_level(hour: int, level: int, feature: str = METADATA_VERSION) -> Level:
    return Level(feature, level, hour, NOW + hour * HOUR, 1)


def _make_value(hour: int) -> VersionEvidence:
    return VersionEvidence(0, TXN_TOPIC, 3, 0, name_value_format(1), 7, NOW + hour * HOUR)


def _prove(
    *levels: Level,
    values: tuple[VersionEvidence, ...] = (),
    has_all_levels: bool = True,
    has_all_states: bool = True,
) -> ClusterVersions:
    return prove_versions(
        0,
        levels,
        values,
        has_all_levels=has_all_levels,
        has_all_states=has_all_states,
        skew_ms=SKEW,
    )


def _get_bound(versions: ClusterVersions, hour: int) -> Version | None:
    return versions.at(NOW + hour * HOUR)


@pytest.mark.parametrize(
    ("level", "version"),
    [
        (7, (3, 3)), (20, (3, 7)), (21, (3, 8)), (23, (3, 9)), (25, (4, 0)), (26, (4, 0)), (27, (4, 1)),
        (29, (4, 1)), (30, (4, 2)), (34, (4, 4)), (99, (4, 4)), (0, None),
    ],
)  # fmt: skip
def test_a_level_proves_the_first_release_that_knows_it(level: int, version: Version) -> None:
    """Tests of a release may use levels of later ones: 26 is of 4.1, and 4.0.0 holds it."""
    assert find_release(METADATA_VERSION, level) == version


def test_an_unknown_feature_proves_nothing() -> None:
    assert find_release("vendor.version", 5) is None
    assert _prove(_make_level(1, 5, "vendor.version")).proofs == ()


def test_a_level_holds_from_its_record_on() -> None:
    versions = _prove(_make_level(1, 21), _make_level(5, 25))
    assert [_get_bound(versions, hour) for hour in (0, 1, 4, 5, 9)] == [
        None,
        (3, 8),
        (3, 8),
        (4, 0),
        (4, 0),
    ]
    best = find_strongest(versions)
    assert best is not None
    assert (best.version, best.evidence.offset) == ((4, 0), 5)
    assert versions.at(None) is None


def test_after_a_downgrade_only_the_lower_level_counts() -> None:
    """The brokers may have been taken back too."""
    versions = _prove(_make_level(1, 29), _make_level(5, 24))
    assert [_get_bound(versions, hour) for hour in (1, 4, 6)] == [(4, 1), (4, 1), (4, 0)]
    best = find_strongest(versions)
    assert best is not None
    assert best.version == (4, 0)


def test_a_snapshot_that_repeats_a_level_is_no_other_proof() -> None:
    versions = _prove(_make_level(1, 27), _make_level(5, 27))
    assert [proof.evidence.offset for proof in versions.proofs] == [1]


def test_values_of_version_1_count_until_the_transaction_version_is_taken_back() -> None:
    levels = (
        _make_level(1, 21),
        _make_level(2, 1, TRANSACTION_VERSION),
        _make_level(6, 0, TRANSACTION_VERSION),
    )
    versions = _prove(*levels, values=(_make_value(3),))
    assert [_get_bound(versions, hour) for hour in (1, 2, 5, 7)] == [(3, 8), (4, 0), (4, 0), (3, 8)]
    assert _get_bound(_prove(values=(_make_value(3),)), 7) == (4, 0)


def test_a_cut_coordinator_leaves_the_time_before_its_first_value_unknown() -> None:
    versions = _prove(values=(_make_value(3),), has_all_levels=False, has_all_states=False)
    assert versions.unknown_until_ms == NOW + 3 * HOUR - SKEW
    assert _prove(values=(_make_value(3),), has_all_levels=False).unknown_until_ms == NEVER


def test_the_metadata_log_decides_what_a_cut_coordinator_leaves_open() -> None:
    upgrade = _make_level(1, 21), _make_level(2, 25)
    cut = _prove(*upgrade, values=(_make_value(3),), has_all_states=False)
    assert cut.unknown_until_ms == NEVER
    assert [_get_bound(cut, hour) for hour in (1, 2)] == [(3, 8), (4, 0)]


@pytest.mark.parametrize(("first_level", "is_decided"), [(21, True), (25, False)])
def test_a_snapshot_decides_where_its_brokers_were_old(first_level: int, is_decided: bool) -> None:
    """Before a snapshot of old brokers they were old too. Before one of new brokers they may have been either."""
    versions = _prove(
        _make_level(2, first_level), _make_level(4, 27), has_all_levels=False, has_all_states=False
    )
    assert (versions.unknown_until_ms == NEVER) == is_decided
