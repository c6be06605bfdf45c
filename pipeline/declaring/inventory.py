"""Lists the topics of a copy or a cluster, and the positions of the declared groups, without an audit."""

from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from typing import NamedTuple

from pipeline.bronze.cluster.fetch.cluster import connect
from pipeline.bronze.cluster.positions import ask_positions
from pipeline.bronze.coverage.fetches.topic_scope import find_positions
from pipeline.bronze.inputs.group_positions import GroupPosition
from pipeline.bronze.inputs.inventory import UNKNOWN_CLUSTER
from pipeline.bronze.inputs.plan import build_plan
from pipeline.declaring.groups import list_offsets
from pipeline.declaring.records import TopicReader
from pipeline.model.keys import Partition
from pipeline.repair.sources import AuditedLog
from pipeline.settings.config import Config
from pipeline.wire.errors import WireError
from pipeline.wire.internal_topics import group_offsets
from pipeline.wire.log_dir import partition_for
from schemas.codes import OFFSETS_TOPIC

_DEFAULT_OFFSETS_PARTITIONS = 50
_COMMIT_OFFSETS = 100_000


class Position(NamedTuple):
    """The committed offsets of a group. `doubt` says why it may have others."""

    offsets: Mapping[Partition, int]
    doubt: str = ""


class Inventory(NamedTuple):
    """`positions` has each declared group."""

    logs: Sequence[AuditedLog]
    positions: Mapping[str, Position]


def take_inventory(config: Config) -> Inventory:
    """Raises `AuditError` if the cluster or the copy cannot be opened."""
    groups = config.declared_groups
    if config.cluster.bootstrap_server:
        with connect(config) as client:
            metadata = client.read_metadata()
            answers = ask_positions(client, metadata.brokers, groups)
        logs = [AuditedLog(*key) for key in metadata.partitions]
        return Inventory(logs, {group: _read_answer(answers[group]) for group in groups})
    plan = build_plan(config.inputs)
    logs = sorted({AuditedLog(row.topic, row.partition) for row in plan.replicas if not row.suffix})
    positions = _read_commits(config, logs, groups)
    asked = find_positions(plan)
    positions |= {group: _read_answer(asked[group][-1]) for group in groups & asked.keys()}
    return Inventory(logs, positions)


def _read_answer(answer: GroupPosition) -> Position:
    offsets = list_offsets(answer)
    if answer.failure:
        return Position(offsets, f"its offsets cannot be read, because {answer.failure}")
    return Position(offsets, "its offsets are in an open transaction" if answer.unstable else "")


def _read_commits(
    config: Config, logs: Sequence[AuditedLog], groups: Collection[str]
) -> dict[str, Position]:
    """Reads only the newest records of the partitions of `__consumer_offsets` that can hold these groups."""
    present = [log for log in logs if log.topic == OFFSETS_TOPIC]
    counts = {_DEFAULT_OFFSETS_PARTITIONS, *(log.partition + 1 for log in present[-1:])}
    numbers = {partition_for(group, count) for group in groups for count in counts}
    wanted = [log for log in present if log.partition in numbers]
    offsets: dict[str, dict[Partition, int]] = defaultdict(dict)
    stretches = []
    if wanted:
        stretches = TopicReader(config, UNKNOWN_CLUSTER, wanted).read_output(
            OFFSETS_TOPIC, _COMMIT_OFFSETS
        )
    for record in (record for stretch in stretches for record in stretch.records):
        try:
            entry = group_offsets.decode(record["key"], record["value"])
        except WireError:
            continue  # An audit reports it. Here, it can only leave a group in doubt.
        if isinstance(entry, group_offsets.OffsetCommit) and entry.offset >= 0:
            offsets[entry.group_id][Partition(entry.topic, entry.partition)] = entry.offset
    doubt = (
        f"the newest records of {OFFSETS_TOPIC} in this copy have no commit of it. Check its name"
    )
    return {group: Position(offsets[group], "" if offsets[group] else doubt) for group in groups}
