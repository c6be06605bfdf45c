"""Uses `__cluster_metadata` to find the brokers and partitions of which an input has nothing.

That log may be older or newer than the other files. A partition of a copied broker may therefore have been created or
deleted in between. Only one whose brokers are all missing is certainly not in the input for lack of a copy. And if all
brokers of its ISR are missing, the copied replicas may lack any of its newer records.
"""

from collections.abc import Iterable, Mapping
from operator import attrgetter
from typing import NamedTuple

from pipeline.bronze.coverage.doubts import Doubt, DoubtKind
from pipeline.bronze.inputs.inventory import Plan
from pipeline.model.text import format_utc, join_first, plural, sanitise
from pipeline.settings.patterns import fits
from schemas.codes import METADATA_TOPIC

_NAMED = 3


class MissingBrokers(NamedTuple):
    """What the newest metadata log names and the input lacks.

    Attributes:
        brokers: They have replicas, and no log directory has their id.
        partitions: No folder holds them and no checkpoint lists them.
        gaps: One doubt if only the missing brokers have an in-sync replica of some partitions.
    """

    brokers: list[int]
    partitions: list[str]
    gaps: list[Doubt]


def find_missing_brokers(plan: Plan, topics: str | None = None) -> MissingBrokers:
    """Compares the input with the cluster's assignment of replicas, for all topics or those of some patterns."""
    if not plan.histories:
        return MissingBrokers([], [], [])
    history = max(plan.histories.values(), key=attrgetter("read_until_ms"))
    states = [state for state in history.list_last_states() if fits(state.topic, topics or "*")]
    brokers = _select_uncopied(plan, {id_ for state in states for id_ in state.replicas})
    known = {(replica.topic, replica.partition) for replica in plan.replicas}
    known.update(*(log_dir.high_watermarks for log_dir in plan.log_dirs))
    states.sort(key=lambda state: (state.topic.startswith("__"), state.topic, state.partition))
    absent = [
        (state.topic, state.partition)
        for state in states
        if (state.topic, state.partition) not in known
    ]
    only_there = {
        (state.topic, state.partition): brokers.intersection(state.replicas)
        for state in states
        if state.replicas and brokers.issuperset([*state.isr, *state.elr] or state.replicas)
    }
    gaps = [_describe_gap(only_there, history.read_until_ms)] if only_there else []
    return MissingBrokers(sorted(brokers), _name_partitions(absent), gaps)


def _select_uncopied(plan: Plan, brokers: set[int]) -> set[int]:
    copied = {log_dir.broker_id for log_dir in plan.log_dirs}
    # A directory without `meta.properties` may be that of any broker.
    return set() if None in copied else brokers - copied


def _describe_gap(replicas: Mapping[tuple[str, int], Iterable[int]], as_of_ms: int) -> Doubt:
    """`replicas` has the missing brokers of each partition that no copied broker has in sync."""
    holders = sorted({broker for brokers in replicas.values() for broker in brokers})
    names = _name_partitions(replicas)
    message = (
        f"{plural(len(holders), 'broker')} {', '.join(map(str, holders))} {plural(len(holders), 'is', 'are')} "
        f"not in the copy, and no other broker has an in-sync replica of {join_first(names, _NAMED)} "
        f"(according to {METADATA_TOPIC} at {format_utc(as_of_ms)})"
    )
    return Doubt(DoubtKind.MISSING_BROKER, message, frozenset(replicas))


def _name_partitions(keys: Iterable[tuple[str, int]]) -> list[str]:
    return [sanitise(f"{topic}-{partition}") for topic, partition in keys]
