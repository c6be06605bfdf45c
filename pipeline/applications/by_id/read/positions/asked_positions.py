"""The positions that this run and the kept ones have asked for. With `--scope topics`, they replace the commits."""

from collections import defaultdict
from collections.abc import Iterator
from typing import NamedTuple

from pipeline.applications.by_id.read.positions.progress import Reached
from pipeline.applications.by_id.read.topics.logs import PipelineLogs
from pipeline.bronze.coverage.fetches.topic_scope import find_positions
from pipeline.model.keys import Partition
from pipeline.silver.run import ActiveRun
from pipeline.storage import data_files
from pipeline.storage.tables.stored import read_runs_ahead
from schemas.positions import GROUP_POSITION


class AskedPosition(NamedTuple):
    """A row of `silver.group_position`."""

    group_id: str
    topic: str
    partition: int
    topic_id: str | None
    asked_ms: int
    committed_offset: int


def list_asked(logs: PipelineLogs, group: str) -> Iterator[AskedPosition]:
    """Yields this run's answers for the copied partitions. It leaves out those in which the offset is gone."""
    answers = find_positions(logs.facts.plan).get(group, ())
    for answer in answers:
        for topic, offsets in answer.offsets.items():
            for number, offset in offsets.items():
                log = logs.get(Partition(topic, number))
                if log and number in answers[-1].offsets.get(topic, ()):
                    yield AskedPosition(group, topic, number, log.topic_id, answer.asked_ms, offset)


def read_history(run: ActiveRun, logs: PipelineLogs, group: str) -> dict[Partition, list[Reached]]:
    """Returns the answers for each partition in which the group has an offset now, the oldest first."""
    history = defaultdict(list)
    for row in list_asked(logs, group):
        history[Partition(row.topic, row.partition)].append(
            Reached(row.asked_ms, row.committed_offset)
        )
    read_runs_ahead(GROUP_POSITION, run.output)
    for stored in run.earlier_runs:
        tables = run.tables.open_other(stored["run_id"])
        if not data_files.are_readable(tables.scan(GROUP_POSITION).files):
            continue  # As after that run has expired, the later answers decide.
        for values in tables.read(GROUP_POSITION, only={"group_id": [group]}).to_pylist():
            row = AskedPosition(**values)
            key = Partition(row.topic, row.partition)
            log = logs.get(key)
            is_same_log = log and log.continues(row.topic_id, row.committed_offset)
            if is_same_log and key in history and row.asked_ms < history[key][0].time_ms:
                history[key].append(Reached(row.asked_ms, row.committed_offset))
    return {key: sorted(points) for key, points in history.items()}
