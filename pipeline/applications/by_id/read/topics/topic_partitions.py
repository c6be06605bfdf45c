"""Lists the partitions that a topic is known to have, even if the copy lacks them."""

from pipeline.bronze.coverage.fetches.fetched_copies import find_partition_counts, list_notes
from pipeline.model.keys import Partition
from pipeline.model.query import Query, Span
from pipeline.replay.markers.labels import MarkerStatus
from pipeline.settings.patterns import fits
from pipeline.silver.facts import Facts

_MAX_UNNAMED = 1_000
"""Limits the partitions that are inferred from a higher number, because a stray folder can have any number."""
_NOT_COPIED = Query(
    Partition,
    f"SELECT DISTINCT topic, partition FROM {{transaction_partition}} WHERE status = '{MarkerStatus.NOT_COPIED}'",
    needs=("transaction_partition",),
    span=Span.NIGHTS,
)


class TopicPartitions:
    """The topics that a folder, a checkpoint or a fetch names.

    For the topics that fit `patterns`, the partitions that only a transaction names count too.
    """

    def __init__(self, facts: Facts, patterns: str = "*") -> None:
        self._plan = facts.plan
        self._copied = {Partition(log.topic, log.partition) for log in facts.replicas}
        self._named: dict[str, set[int]] = {}
        for folder in self._plan.replicas:
            if not folder.suffix:
                self._named.setdefault(folder.topic, set()).add(folder.partition)
        for log_dir in self._plan.log_dirs:
            for topic, number in log_dir.high_watermarks:
                self._named.setdefault(topic, set()).add(number)
        self._fetched_counts = find_partition_counts(list_notes(self._plan))
        for topic, count in self._fetched_counts.items():
            for number in range(count):
                self._named.setdefault(topic, set()).add(number)
        for row in facts.select(_NOT_COPIED):
            if row.topic in self._named and fits(row.topic, patterns):
                self._named[row.topic].add(row.partition)
        self.topics = frozenset(self._named)

    def list_partitions(self, topic: str) -> list[Partition]:
        """Returns those that were copied or may hold records. A topic of which nothing is known has partition 0."""
        named = self._named.get(topic, {0})
        counts = [history.count_partitions(topic) or 0 for history in self._plan.histories.values()]
        counts.append(min(max(named) + 1, len(named) + _MAX_UNNAMED))
        keys = [Partition(topic, number) for number in sorted(named.union(range(max(counts))))]
        return [key for key in keys if key in self._copied or not self._was_never_written(key)]

    def count_partitions(self, topic: str) -> int | None:
        """Folders prove no number, because the copy may lack a broker. They only show that a number is outdated."""
        counts = [history.count_partitions(topic) or 0 for history in self._plan.histories.values()]
        count = max([self._fetched_counts.get(topic, 0), *counts])
        return count if count > max(self._named.get(topic, {0})) else None

    def list_topics_with_gaps(self) -> list[str]:
        """Returns the topics whose numbers show that a broker is not in the copy, such as 0 and 2."""
        return sorted(topic for topic, named in self._named.items() if len(named) <= max(named))

    def _was_never_written(self, key: Partition) -> bool:
        """Tools that leave out empty files drop the log of such a partition."""
        return any(
            log_dir.is_clean_shutdown and log_dir.high_watermarks.get(key) == 0
            for log_dir in self._plan.log_dirs
        )
