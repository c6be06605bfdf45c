"""Counts the records that a group has passed during a stretch."""

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from pipeline.applications.by_count.declared.stretch_nights import KeptNights
from pipeline.applications.by_count.declared.stretch_obstacles import StretchObstacle
from pipeline.applications.by_count.declared.stretch_sums import Move, StretchSums
from pipeline.bronze.coverage.replicas.replica_facts import ReplicaFacts
from pipeline.model.keys import TopicKey
from pipeline.model.query import Query, Span
from pipeline.silver.facts import Facts
from pipeline.silver.readable_records import Offsets, count_readable

_TRANSACTIONAL_TOPICS = Query(
    TopicKey,
    "SELECT DISTINCT copy, topic FROM {transaction_output} LEFT SEMI JOIN {topics} USING (copy, topic)",
    needs=("topics",),
    inputs={"topics": "copy int, topic string"},
    span=Span.LEDGER,
)


class MoveInput(NamedTuple):
    """The records of a move. With an obstacle, it is the most that there can have been."""

    records: int
    obstacle: StretchObstacle | None = None
    is_deleted: bool = False


class InputCounter:
    """Counts the records of the moves that the ledger has not counted, all at once."""

    def __init__(
        self, facts: Facts, nights: Mapping[int, KeptNights], all_sums: Sequence[StretchSums]
    ) -> None:
        self._facts = facts
        self._nights = nights
        stored = []
        cut_topics = set()
        for sums in all_sums:
            for move in sums.moves:
                log = self._find_log(sums, move)
                if log is None or move.records is not None:
                    continue
                if self._is_stored(log, move):
                    stored.append(_locate(log, move))
                else:
                    cut_topics.add(TopicKey(log.copy, log.topic))
        self._readable = count_readable(facts, stored)
        with_markers = facts.select(_TRANSACTIONAL_TOPICS, topics=sorted(cut_topics))
        self._plain_topics = cut_topics.difference(with_markers)

    def count(self, sums: StretchSums, move: Move) -> MoveInput:
        if move.records is not None:
            return MoveInput(max(move.records, 0))
        distance = move.committed_offset - move.start_offset
        if distance <= 0:
            return MoveInput(0, StretchObstacle.WENT_BACK if distance else None)
        log = self._find_log(sums, move)
        obstacle = None if move.first_offset == move.start_offset else StretchObstacle.UNKNOWN_START
        if log and self._is_stored(log, move):
            return MoveInput(self._readable[_locate(log, move)].record_count, obstacle)
        if log and obstacle is None and TopicKey(log.copy, log.topic) in self._plain_topics:
            return MoveInput(distance, is_deleted=True)
        return MoveInput(distance, StretchObstacle.UNREAD_RECORDS)

    def _find_log(self, sums: StretchSums, move: Move) -> ReplicaFacts | None:
        """Returns the log of a move, unless something else than retention has changed that part of it."""
        log = self._facts.replayed_logs.get((sums.copy, move.topic, move.partition))
        if log is None or not self._nights[sums.copy].has_same_log(log, sums.night):
            return None
        copied = self._facts.copied_logs[log.replica_id]
        # The cleaner may have removed a record after a night had read it, and before the group did.
        has_holes = bool(log.cleaner_offset) or copied.complete_from > copied.copied_from
        if has_holes and move.start_offset < copied.complete_from:
            return None
        return log if move.committed_offset <= log.log_end_offset else None

    def _is_stored(self, log: ReplicaFacts, move: Move) -> bool:
        kept_offset = self._facts.get_night_log(log.replica_id).kept_offset
        return move.start_offset >= max(log.unbroken_offset, kept_offset)


def _locate(log: ReplicaFacts, move: Move) -> Offsets:
    return Offsets(log.replica_id, move.start_offset, move.committed_offset)
