"""What a module of `scenarios` declares as its `SCENARIO`."""

from collections.abc import Callable, Collection, Mapping, Sequence
from importlib import import_module
from pathlib import Path
from typing import Any, NamedTuple

from schemas.gold import Effect
from tests.defects.run import Run

Truth = dict[str, Any]
"""What the clients were told and what a consumer received, as JSON."""


class Expected(NamedTuple):
    """Findings that an audit must report. They are above `info`, unless their kind is in `Scenario.notes`.

    Attributes:
        kind: The detector and class, such as `hanging_transaction/past_deadline`.
        columns: Values that the findings have, such as `topic` and `first_offset`.
        records: The topic, partition and offset of each harmed record. The findings' ranges must cover them,
            and exact ranges must count no others.
        effect: Only the ranges with this effect are compared. None compares all.
        advice: A name that their advice must contain, such as a ticket.
    """

    kind: str
    columns: Mapping[str, Any] = {}
    records: Collection[tuple[str, int, int]] = ()
    effect: Effect | None = None
    advice: str = ""


class Scenario(NamedTuple):
    """One defect.

    Attributes:
        affected: A release that has the defect.
        fixed: A release without it, if there is one.
        steps: Runs the same steps on `run.release`, takes a copy, and returns the truth.
        shows_defect: Whether a truth shows the defect. It must hold on the affected release only.
        expect: The findings that follow from the affected release's truth. It is empty if no input can show the defect.
        side_effects: Other kinds above `info` that the steps rightly cause on either release, such as a timeout.
        notes: Kinds that are compared even if they are `info`.
        expect_fixed: The findings that follow from the fixed release's truth, if the fix is partial.
        list_mentions: Names and numbers that the titles or the advice of the affected release's alarms must hold.
    """

    affected: str
    fixed: str | None
    steps: Callable[[Run], Truth]
    shows_defect: Callable[[Truth], bool]
    expect: Callable[[Truth], Sequence[Expected]]
    side_effects: Collection[str] = ()
    notes: Collection[str] = ()
    expect_fixed: Callable[[Truth], Sequence[Expected]] = lambda truth: ()
    list_mentions: Callable[[Truth], Collection[str]] = lambda truth: ()

    @property
    def releases(self) -> dict[str, str]:
        """The release of each side."""
        if self.fixed is None:
            return {"affected": self.affected}
        return {"affected": self.affected, "fixed": self.fixed}


def list_names() -> list[str]:
    modules = (Path(__file__).parent / "scenarios").glob("*.py")
    return sorted(module.stem.replace("_", "-") for module in modules)


def load_scenario(name: str) -> Scenario:
    return import_module(f"tests.defects.scenarios.{name.replace('-', '_')}").SCENARIO


def list_cases() -> list[tuple[str, str]]:
    """Returns each scenario's name with each of its sides."""
    return [(name, side) for name in list_names() for side in load_scenario(name).releases]
