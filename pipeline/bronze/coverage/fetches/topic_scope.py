"""Says what a copy shows of consumer groups without `__consumer_offsets`."""

from collections.abc import Iterator, Mapping, Sequence

from pipeline.bronze.coverage.doubts import Doubt, DoubtKind
from pipeline.bronze.coverage.fetches.fetched_copies import list_notes
from pipeline.bronze.inputs.group_positions import GroupPosition
from pipeline.bronze.inputs.inventory import Plan
from pipeline.model.text import sanitise
from schemas.codes import OFFSETS_TOPIC

Positions = Mapping[str, Sequence[GroupPosition]]
"""The answers for each group, the oldest first."""
NEEDS_COMMITS = (
    f"its declaration needs {OFFSETS_TOPIC}, which --scope topics does not read. Declare a record id (`by`) or "
    "an output table, or ask an administrator to audit the cluster"
)
NEEDS_KAFKA = (
    "its declaration needs its commits, which cannot be read on Redpanda. Declare its outputs"
)


def find_positions(plan: Plan) -> Positions:
    return {group: rows for notes in list_notes(plan) for group, rows in notes.positions.items()}


def explain_unknown_position(positions: Positions, group: str) -> str | None:
    if group not in positions:
        return (
            "the copy has no offsets of this group. Fetch with --scope topics and the same --conf"
        )
    return positions[group][-1].explain_unknown()


def list_unknown_positions(positions: Positions) -> Iterator[Doubt]:
    for group in positions:
        if reason := explain_unknown_position(positions, group):
            message = sanitise(f"the group {group} was not checked: {reason}")
            yield Doubt(DoubtKind.UNCOUNTED_APPLICATION, message, group_id=sanitise(group))
