"""Answers whether everything was read. The gaps are an audit's doubts about the reading of its input."""

from collections.abc import Callable, Collection, Iterable, Sequence
from typing import NamedTuple

from pyspark.sql import DataFrame

from pipeline.bronze.coverage import report
from pipeline.bronze.coverage.doubts import Doubt, DoubtKind
from pipeline.bronze.coverage.fetches.visits import find_visits, list_unanswered
from pipeline.bronze.coverage.files.missing_pieces import (
    AHEAD,
    END,
    MissingPiece,
    find_missing_pieces,
)
from pipeline.bronze.coverage.files.segments import Segment, Unreadable
from pipeline.bronze.coverage.replicas.missing_brokers import find_missing_brokers
from pipeline.bronze.coverage.replicas.replica_facts import ReplicaFacts
from pipeline.bronze.inputs.inventory import Plan
from pipeline.detect.damaged_log import count_damage
from pipeline.model.query import Select
from pipeline.settings.config import Config
from schemas.codes import TXN_TOPIC

GAP_KINDS = (
    DoubtKind.NO_LOG,
    DoubtKind.FETCH_FAILED,
    DoubtKind.NO_ANSWER,
    DoubtKind.MISSING_PIECE,
    DoubtKind.MISSING_BROKER,
    DoubtKind.DAMAGE,
    DoubtKind.UNREAD_FILE,
    DoubtKind.NEEDS_DUMP,
    DoubtKind.TOOL_TABLE,
    DoubtKind.RETENTION_GAP,
    DoubtKind.UNSPECIFIED,
)
"""The doubts of a stored run that are gaps. One whose kind is not known may be a gap, so it counts as one."""


class SurveyedFiles(NamedTuple):
    """The `report.ReadFiles` of an input without an audit. Its segments may be those of only some topics."""

    plan: Plan
    config: Config
    replicas: list[ReplicaFacts]
    segments: list[Segment]
    unreadable: list[Unreadable]
    keep_from: dict[int, int]
    select: Select

    @property
    def missing_pieces(self) -> list[MissingPiece]:
        return find_missing_pieces(self.plan, self.segments)


def list_gaps(files: SurveyedFiles) -> list[Doubt]:
    """Takes what was read, and returns the doubts that an audit has about it before any replay."""
    visits = find_visits(files.plan).values()
    unanswered = [doubt for visit in visits for doubt in list_unanswered(visit)]
    return [
        *report.list_doubts(files, [*count_damage(files), *unanswered]),
        *find_missing_brokers(files.plan, files.config.selection.topics).gaps,
    ]


def list_absent_coordinators(
    copies: Collection[int],
    replicas: Iterable[ReplicaFacts],
    gaps: Sequence[Doubt],
    read_batches: Callable[[], DataFrame],
) -> list[Doubt]:
    """Returns a gap for each copy that has transactional batches, but no coordinator's log.

    An audit says instead which detectors it did not attempt. A function would only return no rows.

    Args:
        copies: All copies of the input.
        replicas: They include all those of `__transaction_state`.
        gaps: The other gaps. If a checkpoint names the absent partitions, these already say so.
        read_batches: Returns `bronze.batch` with the column `copy`. It is called only if a copy has no such log.
    """
    lacking = set(copies) - {replica.copy for replica in replicas if replica.topic == TXN_TOPIC}
    if any(topic == TXN_TOPIC for gap in gaps for topic, _ in gap.partitions):
        return []
    return [
        Doubt(
            DoubtKind.NO_LOG,
            f"{f'copy {copy}' if len(copies) > 1 else 'the input'} has transactional batches, but no log of "
            f"{TXN_TOPIC} was read. Without it, zombie writes and hanging transactions can go unnoticed",
        )
        for copy in sorted(lacking)
        if not read_batches().where(f"copy = {copy:d} AND is_transactional").isEmpty()
    ]


def find_cut_replicas(plan: Plan, segments: Iterable[Segment]) -> set[int]:
    """Returns the ids of the replicas whose log ends earlier than a checkpoint or another file says."""
    cut = {
        (piece.log_dir_path, piece.topic, piece.partition)
        for piece in find_missing_pieces(plan, segments)
        if piece.kind in (END, AHEAD)
    }
    return {
        replica.replica_id
        for replica in plan.replicas
        if (replica.log_dir_path, replica.topic, replica.partition) in cut
    }
