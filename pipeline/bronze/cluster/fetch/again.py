"""Has the next fetch read some partitions from their start, because only then do brokers list their aborts again.

A new list must not be compared with batches of an earlier fetch. The cleaner may have removed aborted records and
their entries in between.
"""

from collections.abc import Collection
from typing import NamedTuple

from pipeline.bronze.cluster.fetch.folder import CopyFolder
from pipeline.bronze.cluster.fetch.log import read_state, write_state
from pipeline.bronze.cluster.messages import TopicPartition
from pipeline.settings.config import Config
from pipeline.settings.patterns import fits
from pipeline.storage.threads import map_in_threads
from schemas.codes import INTERNAL_TOPICS


class FaultyLog(NamedTuple):
    """A partition for which a broker has listed wrong aborts. With `redact`, `topic` is a pseudonym."""

    topic: str
    topic_id: str | None
    partition: int

    def is_same(self, key: TopicPartition, topic_id: str | None) -> bool:
        is_same_topic = self.topic_id == topic_id if self.topic_id else self.topic == key.topic
        return is_same_topic and self.partition == key.partition


def mark_outdated(config: Config, root: str, faulty_logs: Collection[FaultyLog]) -> None:
    """Marks the faulty logs in a copy. With `read_all`, it also marks the user partitions that have transactions."""
    if not faulty_logs and not config.read_all:
        return

    def mark(folder: str, key: TopicPartition) -> None:
        if (state := read_state(folder)) is None:
            return
        is_requested = (
            config.read_all
            and state.may_have_transactions
            and key.topic not in INTERNAL_TOPICS
            and fits(key.topic, config.selection.topics or "*")
        )
        if is_requested or any(log.is_same(key, state.topic_id) for log in faulty_logs):
            state.is_outdated = True
            write_state(folder, state)

    folders = CopyFolder(root).list_partition_folders()
    list(map_in_threads(lambda folder: mark(folder, folders[folder]), folders))
