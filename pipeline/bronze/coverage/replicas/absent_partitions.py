"""Finds the partitions that the cluster has, but of which a copy has no folder. `doctor` and the audit both ask here.

`__cluster_metadata` and the coordinators' transactions name partitions. One that the copy lacks was not copied,
unless one of these shows that it does not exist:

* The checkpoints of all brokers are in the copy, and none lists it.
* `__cluster_metadata` does not have it at its end.
* A broker has renamed its folder to `-delete`.

`pipeline/bronze/coverage/files/missing_pieces.py` decides about a partition that has a folder without a log, or records
according to a checkpoint. `missing_brokers.py` names the brokers, if the metadata log knows them.
"""

from collections.abc import Callable, Container, Iterable, Mapping

from pipeline.bronze.coverage.doubts import Doubt, DoubtKind
from pipeline.bronze.coverage.fetches.fetched_copies import list_notes, name_partitions
from pipeline.bronze.coverage.replicas.placement import Placement
from pipeline.bronze.inputs.inventory import EXPORT, Plan
from pipeline.model.grouping import group_values
from pipeline.model.text import join_first, plural, sanitise
from schemas.codes import METADATA_TOPIC, OFFSETS_TOPIC

_NAMED = 10
_Partition = tuple[str, int]


def find_absent_partitions(
    plan: Plan,
    copy: int,
    end_offsets: Mapping[int, int],
    *,
    list_transactional: Callable[[], Iterable[_Partition]] = tuple,
    is_wanted: Callable[[str], bool] = lambda _: True,
    named_elsewhere: Container[_Partition] = (),
) -> Doubt | None:
    """Returns one doubt about all partitions that were not copied, if there are any.

    Args:
        end_offsets: See `Placement`.
        list_transactional: Returns the partitions that transactions list. A whole copy does not call it.
        is_wanted: Whether the run should check a topic.
        named_elsewhere: Partitions that have a more exact doubt.
    """
    # A fetch has the cluster's own list of topics, and an export is meant to hold only internal ones.
    is_exported = any(log.source == EXPORT for log in plan.replicas if log.copy == copy)
    if is_exported or list_notes(plan, copy) or _has_all_checkpoints(plan, copy, end_offsets):
        return None
    named = set(list_transactional())
    source = "Transactions list"
    if history := plan.histories.get(copy):
        existing = {(state.topic, state.partition) for state in history.list_last_states()}
        if existing:
            # As in `missing_pieces`, a partition of the groups' offsets matters only if a transaction lists it.
            named = {key for key in existing if key[0] != OFFSETS_TOPIC or key in named}
            source = f"{METADATA_TOPIC} lists"
    absent = sorted(
        (
            key
            for key in named - _list_accounted_for(plan, copy)
            if is_wanted(key[0]) and key not in named_elsewhere
        ),
        key=lambda key: (key[0].startswith("__"), key),
    )
    return _describe(absent, source) if absent else None


def _has_all_checkpoints(plan: Plan, copy: int, end_offsets: Mapping[int, int]) -> bool:
    """A controller's directory has no checkpoints, and needs none."""
    paths = {
        log.log_dir_path
        for log in plan.replicas
        if log.copy == copy and log.topic != METADATA_TOPIC
    }
    return (
        bool(paths)
        and all(plan.log_dir_by_path[path].has_checkpoints for path in paths)
        and not Placement(plan, copy, end_offsets).lacks_brokers
    )


def _list_accounted_for(plan: Plan, copy: int) -> set[_Partition]:
    """Returns the partitions that have a current or a deleted folder, or that a checkpoint lists."""
    known = {
        (log.topic, log.partition)
        for log in plan.replicas
        if log.copy == copy and log.suffix in ("", "delete")
    }
    return known.union(*(disk.high_watermarks for disk in plan.log_dirs if disk.copy == copy))


def _describe(absent: list[_Partition], source: str) -> Doubt:
    numbers = group_values((sanitise(topic), number) for topic, number in absent)
    names = [name_partitions(topic, own) for topic, own in numbers.items()]
    them = plural(len(absent), "it", "them")
    message = (
        f"the input lacks {join_first(names, _NAMED)}. {source} {them}, and nothing shows a deletion. "
        f"Add {them} and the checkpoint files of all brokers, or select the other topics with --topics"
    )
    return Doubt(DoubtKind.ABSENT_PARTITION, message, frozenset(absent))
