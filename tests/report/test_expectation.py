"""Which findings count as missing, as false alarms, and as too certain."""

from typing import Any

import pytest

from pipeline.report.expectation import find_mismatches
from tests.support.texts import has_parts

EXPECT: dict[str, Any] = {
    "must": [
        {"code": "hanging_transaction", "partition": 1},
        [{"code": "a", "partition": 1}, {"code": "b", "partition": 1}],
    ],
    "may": [{"code": "lso_pinned", "partition": [1, 2]}],
    "never": [{"code": "manual_abort"}],
    "max_certainty_by_class": {"offset_race": {"window": "proven", "*": "consistent_with"}},
}


def _finding(code: str, partition: int = 1, **other: Any) -> dict[str, Any]:
    plain = {"class": "x", "severity": "critical", "certainty": "proven", "status": "new"}
    return {"code": code, "partition": partition} | plain | other


REQUIRED = [_finding("hanging_transaction"), _finding("b")]
RACE = _finding("offset_race", severity="info")


def test_a_missing_finding_is_named() -> None:
    for found, missing in ((REQUIRED[1:], " hanging_transaction 1"), (REQUIRED[:1], " a 1")):
        (line,) = find_mismatches(found, EXPECT)
        assert line.endswith(missing)


@pytest.mark.parametrize(
    ("extra", "mismatches"),
    [
        (_finding("lso_pinned", 2), []),
        (_finding("lso_pinned", 3), ["lso_pinned x 3"]),
        (_finding("z", severity="info"), []),
        (_finding("z", status="resolved"), []),
        (_finding("slow_transaction", severity="minor"), []),
        (_finding("slow_transaction", severity="major"), ["slow_transaction x 1"]),
        (_finding("manual_abort", severity="info"), ["manual_abort x 1"]),
        (RACE, ["consistent_with ... offset_race x 1"]),
        (RACE | {"class": "window"}, []),
    ],
)
def test_a_further_finding(extra: dict[str, Any], mismatches: list[str]) -> None:
    for line, parts in zip(find_mismatches([*REQUIRED, extra], EXPECT), mismatches, strict=True):
        assert has_parts(line, parts)
