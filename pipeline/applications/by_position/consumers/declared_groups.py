"""Says when a group that is declared without outputs could not be checked. Other declarations have their own checks."""

from collections.abc import Iterator, Sequence
from operator import attrgetter
from typing import NamedTuple

from pipeline.applications.by_count.counting.profiles import GROUPS, read_profiles
from pipeline.bronze.coverage.doubts import Doubt, DoubtKind
from pipeline.bronze.coverage.fetches.topic_scope import NEEDS_COMMITS, NEEDS_KAFKA
from pipeline.model.grouping import group_rows
from pipeline.model.query import Query
from pipeline.model.text import sanitise, suggest_nearest
from pipeline.silver.facts import Facts
from schemas.codes import OFFSETS_TOPIC


class _Input(NamedTuple):
    copy: int
    group_id: str
    topic: str
    partition: int


_INPUTS = Query(
    _Input,
    """SELECT DISTINCT copy, group_id, topic, partition
    FROM {transaction_input} LEFT SEMI JOIN {groups} USING (copy, group_id) WHERE is_latest""",
    needs=("groups", "transaction_input"),
    inputs=GROUPS,
)


def list_doubts(facts: Facts) -> Iterator[Doubt]:
    names = [entry.name for entry in facts.config.applications if entry.is_group_only]
    if not names:
        return
    copies = sorted({log.copy for log in facts.replicas})
    rows = facts.select(_INPUTS, groups=[(copy, name) for copy in copies for name in names])
    inputs = group_rows(sorted(rows), attrgetter("group_id"))
    for name in names:
        if reason := _explain_unchecked(facts, name, inputs[name]):
            message = sanitise(f"the declared group {name} could not be fully checked: {reason}")
            yield Doubt(DoubtKind.UNCOUNTED_APPLICATION, message, group_id=sanitise(name))


def _explain_unchecked(facts: Facts, name: str, inputs: Sequence[_Input]) -> str | None:
    if facts.config.is_topic_scope:
        return NEEDS_KAFKA if facts.plan.is_redpanda else NEEDS_COMMITS
    if not inputs:
        others = sorted({profile.group_id for profile in read_profiles(facts).values()} - {name})
        hint = "" if facts.config.redact else suggest_nearest(name, others)
        return f"the copy of {OFFSETS_TOPIC} holds no committed offset of this group{hint}"
    for row in inputs:
        if (row.copy, row.topic, row.partition) not in facts.replayed_logs:
            return f"its input {row.topic}-{row.partition} is not in the copy"
    return None
