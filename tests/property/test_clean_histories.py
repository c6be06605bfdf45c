"""Clean lives of the model, copied in every way, raise no false alarm. Minor health findings are allowed."""

import random
from itertools import chain
from pathlib import Path

import pytest

from pipeline.settings.config import Config
from tests.property import model_output
from tests.property.model_clients import life
from tests.property.model_hardships import hard_life
from tests.support import harness
from tests.support.counts import choose_count
from tests.support.score import format_finding, is_alarm, matches
from tests.support.shared_fixtures import shared_fixture
from tests.support.shared_spark import map_together

pytestmark = [pytest.mark.slow, pytest.mark.spark]
HISTORIES = 6
FULL = choose_count(usual=24, large=10_000, variable="AUDIT_HISTORIES")
FULL_MOVING = choose_count(usual=12, large=100)
AFTER_LOSS = [
    {"code": "committed_offset", "class": ["beyond_end", "regressed"]},
    {"code": "sequence_gap", "class": "lost"},
]
"""These are true after an unclean election. A group has read records that are lost, or starts again before them, and
a broker that has forgotten a producer accepts its next batch."""
AT_ONCE = 400
"""The number of histories in one test case."""


def find_false_alarms(seed: int, root: Path, *, moving: bool = False) -> list[str]:
    """Audits a clean history. Every fourth one is easy, and for every second one the start of the copy is set."""
    model = life(seed, moving=moving) if seed % 4 == 0 else hard_life(seed, moving=moving)
    rng = random.Random(seed)
    copies = (
        model_output.at_once(model),
        model_output.at_once(model, model.now - rng.randint(0, 80_000), is_clean=False),
        model_output.while_running(model, rng),
    )
    copy = copies[seed % 3]
    model_output.write(model, copy, root, rng=rng)
    started_ms = min(copy.moments.values()) if seed % 2 else None
    findings = [
        format_finding(finding)
        for finding in harness.find(root, Config(copy_started_ms=started_ms))
        if is_alarm(finding) and not (model.has_lost and matches(finding, AFTER_LOSS))
    ]
    return [f"seed {seed}: {finding}" for finding in findings]


def list_false_alarms(root: Path, seeds, moving) -> list[str]:
    alarms = map_together(
        lambda seed: find_false_alarms(seed, root / str(seed), moving=moving), seeds
    )
    return list(chain.from_iterable(alarms))


def divide_seeds(first: int, last: int) -> list[range]:
    return [range(at, min(at + AT_ONCE, last)) for at in range(first, last, AT_ONCE)]


@shared_fixture
def false_alarms(root, seeds, moving):
    return list_false_alarms(root, seeds, moving)


@pytest.mark.parametrize(
    ("seeds", "moving"),
    [
        # Compaction removed what a late ABORT ended. Order alone would assign it to an earlier transaction.
        # In the last, an operator's ABORT follows Complete* by 817 ms, and few markers compare the clocks.
        ([1458, 1575, 1827, 12_027], False),
        *((seeds, False) for seeds in divide_seeds(0, HISTORIES)),
        *((seeds, True) for seeds in divide_seeds(0, HISTORIES // 2)),
    ],
    ids=str,
)
def test_a_clean_history_raises_no_false_alarm(false_alarms):
    assert false_alarms == []


@pytest.mark.full
@pytest.mark.parametrize(
    ("seeds", "moving"),
    [
        *((seeds, False) for seeds in divide_seeds(HISTORIES, FULL)),
        *((seeds, True) for seeds in divide_seeds(HISTORIES // 2, FULL_MOVING)),
    ],
    ids=str,
)
def test_many_more_histories(seeds, moving, tmp_path):
    assert list_false_alarms(tmp_path, seeds, moving) == []
