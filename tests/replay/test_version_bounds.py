"""Which version a format proves of which broker, and which defects that excludes."""

import re

import pytest

from pipeline.detect import version_inferred
from pipeline.gold.registry.pages import CLASSES
from pipeline.replay import version_bounds
from pipeline.replay.known_defects import find_fixed_leaders, get_defect, is_fixed
from pipeline.replay.version_bounds import (
    NAMES_PREVIOUS_ID,
    Version,
    VersionEvidence,
    name_record_format,
    name_value_format,
    parse_version,
)
from pipeline.replay.version_times import prove_versions
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC
from tests.support.texts import find_numbers

NOW = 1_795_000_000_000


def _make_evidence(
    topic: str, name: str, leader_epoch: int = 0, offset: int = 9
) -> VersionEvidence:
    return VersionEvidence(0, topic, 1, leader_epoch, name, offset, NOW + offset)


def _list_proofs(*evidence: VersionEvidence) -> list[tuple[str, ...]]:
    """Returns each class with its version, and with its leader epoch if it is about a single broker."""
    brokers = prove_versions(0, (), evidence, has_all_levels=False, has_all_states=True, skew_ms=0)
    findings = version_inferred.describe_versions(evidence, {0: brokers})
    return [
        (
            finding.label,
            *find_numbers(finding.title),
            *re.findall(r"epoch \d+", finding.explanation),
        )
        for finding in findings
    ]


@pytest.mark.parametrize(
    ("defect", "fixed", "unfixed"),
    [
        (19367, "4.0.1", "4.0.0"),
        (17507, "3.9.1", "3.9.0"),
        (17507, "4.0", "3.9"),
        (17877, "4.0.0", "3.9.2"),
    ],
)
def test_a_version_excludes_the_defects_that_it_fixed(
    defect: int, fixed: str, unfixed: str
) -> None:
    assert is_fixed(defect, parse_version(fixed))
    assert not is_fixed(defect, parse_version(unfixed))
    assert not is_fixed(defect, parse_version(None))


def test_every_class_that_names_a_defect_knows_its_fix() -> None:
    meanings = " ".join(entry.meaning for classes in CLASSES.values() for entry in classes)
    issues = set(map(int, re.findall(r"KAFKA-(\d+)", meanings)))
    assert issues
    assert all(get_defect(issue).fixed for issue in issues)


def test_a_commit_of_version_4_proves_the_one_broker_that_wrote_it() -> None:
    evidence = [
        _make_evidence(OFFSETS_TOPIC, name_value_format(4), 5),
        _make_evidence(OFFSETS_TOPIC, name_value_format(3), 6),
    ]
    leaders = version_bounds.find_leader_bounds(evidence)
    assert {leader[3]: bound.version for leader, bound in leaders.items()} == {5: (4, 1), 6: (2, 1)}
    assert _list_proofs(*evidence) == [
        ("broker_version", "4.1", "epoch 5"),
        ("group_coordinator", "epoch 5"),
    ]


def test_a_transaction_version_proves_every_broker() -> None:
    assert _list_proofs(_make_evidence(TXN_TOPIC, name_value_format(1))) == [
        ("broker_version", "4.0")
    ]
    assert _list_proofs(_make_evidence(TXN_TOPIC, name_value_format(0))) == []
    assert _list_proofs(_make_evidence(TXN_TOPIC, NAMES_PREVIOUS_ID)) == [
        ("broker_version", "4.0"),
        ("broker_version", "4.3", "epoch 0"),
    ]


@pytest.mark.parametrize(
    ("record_type", "version"),
    [(3, (3, 6)), (8, (3, 6)), (9, (3, 9)), (11, (3, 9)), (12, (4, 0)), (16, (4, 0)), (17, (4, 1))],
)
def test_a_record_of_a_newer_group_proves_the_release_that_first_held_it(
    record_type: int, version: Version
) -> None:
    (bound,) = version_bounds.find_leader_bounds(
        [_make_evidence(OFFSETS_TOPIC, name_record_format(record_type))]
    ).values()
    assert bound.version == version


@pytest.mark.parametrize(
    ("name", "lacks_the_race", "answers_in_time"),
    [
        (name_value_format(3), False, False),
        (name_record_format(2), False, False),
        (name_record_format(3), True, False),
        (name_record_format(12), True, True),
        (name_value_format(4), True, True),
    ],
)
def test_a_preview_of_the_newer_coordinator_has_no_race_but_a_defect_of_its_own(
    name: str, lacks_the_race: bool, answers_in_time: bool
) -> None:
    """KAFKA-17507 is the older one's; KAFKA-17877, fixed in 4.0, the newer one's."""
    evidence = [_make_evidence(OFFSETS_TOPIC, name, leader_epoch=7)]
    for issue, is_fixed_there in ((17507, lacks_the_race), (17877, answers_in_time)):
        fixed = find_fixed_leaders(evidence, OFFSETS_TOPIC, issue)
        assert fixed == ({(0, OFFSETS_TOPIC, 1, 7): 9} if is_fixed_there else {})


@pytest.mark.parametrize(
    ("topic", "name", "leader_epochs"),
    [
        (TXN_TOPIC, NAMES_PREVIOUS_ID, [3]),
        (TXN_TOPIC, name_value_format(1), []),
        (OFFSETS_TOPIC, name_value_format(4), []),
    ],
)
def test_only_a_coordinator_that_shows_the_fix_is_free_of_the_defect(
    topic: str, name: str, leader_epochs: list[int]
) -> None:
    """Its neighbours may still be 4.0.0, and so may whoever led the partition before or after it."""
    evidence = [
        _make_evidence(topic, name, 3),
        _make_evidence(TXN_TOPIC, name_value_format(1), 2),
        _make_evidence(TXN_TOPIC, name_value_format(1), 4),
    ]
    fixed = find_fixed_leaders(evidence, TXN_TOPIC, 19367)
    assert [leader[3] for leader in fixed] == leader_epochs
