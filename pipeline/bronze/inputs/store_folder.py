"""What the driver knows of one store in a state directory of Kafka Streams."""

from typing import NamedTuple

from pipeline.replay.pseudonyms import Pseudonyms
from schemas.streams import StoreKind, StoreStatus

CHANGELOG_SUFFIX = "-changelog"


class StoreFolder(NamedTuple):
    """One store of one task.

    Attributes:
        task: The task's folder below that of the application.
        path: Where a key-value store is read. It is empty if it must not be stored.
        version: A hash of the names and sizes of its files.
        status: Why its contents cannot be compared, as far as the directory alone shows that.
        offset: The last changelog offset that it has applied. None means that a restore begins at the log start.
        has_checkpoint: A file names the offset, and not RocksDB. Such a file says nothing about later writes.
        first_written_ms: When RocksDB wrote its oldest file, rounded down to the second.
        written_ms: The same for its newest file.
        topic_prefix: The `application.id` that `topic` implies, if that is not the name of the application's folder.
        is_absent: A checkpoint names the topic, but the task has no folder for it.
    """

    application: str
    instance: str
    process_id: str | None
    task: str
    store: str | None = None
    kind: StoreKind = StoreKind.UNKNOWN
    path: str = ""
    version: str = ""
    status: StoreStatus | None = None
    topic: str | None = None
    partition: int | None = None
    offset: int | None = None
    has_checkpoint: bool = False
    first_written_ms: int | None = None
    written_ms: int | None = None
    topic_prefix: str | None = None
    is_absent: bool = False

    @property
    def has_named_topology(self) -> bool:
        """The topics of a named topology need not begin with the `application.id`."""
        return "/" in self.task

    def redact(self, names: Pseudonyms) -> StoreFolder:
        """Replaces all displayed names with pseudonyms. The path stays."""
        topology, separator, task = self.task.rpartition("/")
        return self._replace(
            application=names.name(self.application),
            instance=names.path(self.instance),
            process_id=self.process_id and names.process_id(self.process_id),
            task=names.path(topology) + separator + task,
            store=self.store and names.name(self.store),
            topic_prefix=self.topic_prefix and names.name(self.topic_prefix),
            topic=self.topic and names.topic(self.topic),
        )
