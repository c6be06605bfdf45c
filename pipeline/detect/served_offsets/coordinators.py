"""Chooses the coordinators whose stored answers can be compared with the replay of their log."""

from collections.abc import Iterator
from typing import NamedTuple

from pipeline.bronze.coverage.copied_log import CopiedLog
from pipeline.bronze.coverage.replicas.replica_facts import ReplicaFacts
from pipeline.bronze.inputs.fetch_notes import FetchedLog
from pipeline.bronze.inputs.served_offsets import NO_OFFSET, CoordinatorAnswers, OffsetAnswers
from pipeline.silver.facts import Facts
from schemas.codes import OFFSETS_TOPIC

_NONE_SERVED = OffsetAnswers(NO_OFFSET, NO_OFFSET, NO_OFFSET)


class Coordinator(NamedTuple):
    """The leader of one partition of `__consumer_offsets`, with its answers and its log.

    Attributes:
        asked_ms: When the fetch began.
        has_grown: The log has records that the fetch did not read.
    """

    answers: CoordinatorAnswers
    log: ReplicaFacts
    copied: CopiedLog
    broker: int | None
    asked_ms: int
    has_grown: bool

    @property
    def log_name(self) -> str:
        return f"{OFFSETS_TOPIC}-{self.log.partition}"

    def get_answers(self, group_id: str, topic: str, partition: int) -> OffsetAnswers:
        """Takes a group that has answered, or that the coordinator certainly lacks."""
        topics = self.answers.groups.get(group_id, {})
        return topics.get(topic, {}).get(partition, _NONE_SERVED)


def find_coordinators(facts: Facts) -> dict[tuple[int, int], Coordinator]:
    """Returns them by copy and partition."""
    return {(item.log.copy, item.log.partition): item for item in _list_coordinators(facts)}


def count_unasked_logs(facts: Facts) -> int:
    """Counts the partitions of `__consumer_offsets` that have records, but no usable answers."""
    coordinators = find_coordinators(facts)
    return sum(
        log.log_end_offset > 0 and (log.copy, log.partition) not in coordinators
        for log in facts.replayed_logs.values()
        if log.topic == OFFSETS_TOPIC
    )


def _list_coordinators(facts: Facts) -> Iterator[Coordinator]:
    for log_dir in facts.plan.log_dirs:
        if not log_dir.manifest or not log_dir.fetch:
            continue
        for number, answers in log_dir.fetch.served_offsets.items():
            fetched = log_dir.fetch.get_log(OFFSETS_TOPIC, number)
            log = facts.replayed_logs.get((log_dir.copy, OFFSETS_TOPIC, number))
            if not fetched or not log:
                continue
            copied = facts.copied_logs[log.replica_id]
            if _is_read_to_end(log, copied, answers) and not _has_moved(log, fetched, answers):
                yield Coordinator(
                    answers=answers,
                    log=log,
                    copied=copied,
                    broker=log_dir.broker_id,
                    asked_ms=log_dir.manifest.started_ms,
                    has_grown=fetched.has_grown,
                )


def _is_read_to_end(log: ReplicaFacts, copied: CopiedLog, answers: CoordinatorAnswers) -> bool:
    is_whole = copied.is_intact and not copied.lacks_start and not log.has_unread_records
    return is_whole and copied.end_offset >= answers.end_after


def _has_moved(log: ReplicaFacts, fetched: FetchedLog, answers: CoordinatorAnswers) -> bool:
    """The next leader loads the log, so the answers of the former one no longer matter."""
    return max(fetched.leader_epoch, log.max_leader_epoch or 0) != answers.leader_epoch
