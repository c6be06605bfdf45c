"""Reads the partition directories of a copy, so that the replay can be compared with a broker at any offset."""

from collections import defaultdict
from functools import cached_property

from pipeline.replay.offsets import CommitRecord, MarkerRecord, OffsetsReplay
from pipeline.wire import log_dir
from pipeline.wire.batch import Batch
from pipeline.wire.internal_topics import group_offsets
from pipeline.wire.record import decode_records
from pipeline.wire.sidecars.checkpoints import read_offset_checkpoint
from schemas.codes import OFFSETS_TOPIC
from tests.support.producer_history import History, find_history_start
from tests.support.segments import read_segment


class Replica:
    """One partition directory. `place` is its topic and partition."""

    def __init__(self, folder, place):
        self.folder, self.place = folder, place
        self.is_offsets = place[0] == OFFSETS_TOPIC
        self.high_watermark = self._read_checkpoint("replication")
        self.contents = {}
        last_offset = -1
        for _, content in self.read_files("log"):
            for batch in read_segment(content):
                if (
                    isinstance(batch, Batch)
                    and batch.magic == 2
                    and batch.base_offset > last_offset
                ):
                    last_offset = batch.last_offset
                    self.contents[batch] = content[
                        batch.position : batch.position + batch.size_bytes
                    ]
        self.batches = list(self.contents)

    def _read_checkpoint(self, name):
        path = self.folder.parent / f"{name}-offset-checkpoint"
        return read_offset_checkpoint(path.read_bytes()).get(self.place, 0) if path.is_file() else 0

    def read_files(self, suffix):
        """Returns the offset in the name and the content of each file of a kind."""
        paths = sorted(self.folder.glob(f"*.{suffix}"))
        return [(int(path.stem), path.read_bytes()) for path in paths]

    @property
    def log_end_offset(self):
        if self.batches:
            return self.batches[-1].last_offset + 1
        return max(dict(self.read_files("log")), default=self._read_checkpoint("log-start"))

    @cached_property
    def history_start(self):
        if not self.batches:
            return self.log_end_offset
        checkpoints = map(self._read_checkpoint, ("log-start", "cleaner"))
        return max(find_history_start(self.batches), *checkpoints)

    def replay(self, end_offset):
        """Returns the history of the batches below an offset."""
        batches = [batch for batch in self.batches if batch.base_offset < end_offset]
        return History(batches, is_offsets=self.is_offsets, history_start_offset=self.history_start)


def list_replicas(copy):
    """Returns the replicas that the brokers still served: no `-future`, `-delete` or `-stray` directories."""
    names = {path: log_dir.parse_name(path.name) for path in sorted(copy.glob("logs/*/*"))}
    return [
        Replica(path, (name.topic, name.partition))
        for path, name in names.items()
        if path.is_dir() and name and not name.suffix
    ]


def find_best_replicas(copy):
    """Returns for each partition the replica with the highest leader epoch, and of those the first longest."""

    def rank(replica):
        leader_epochs = (batch.partition_leader_epoch for batch in replica.batches)
        return max(leader_epochs, default=-1), replica.log_end_offset

    best_first = sorted(list_replicas(copy), key=rank, reverse=True)
    return {replica.place: replica for replica in reversed(best_first)}


def read_committed_offsets(copy):
    """Returns group -> (topic, partition) -> committed offset. An unknown group has no offsets."""
    offsets = defaultdict(dict)
    for replica in find_best_replicas(copy).values():
        replay = OffsetsReplay()
        for batch, content in replica.contents.items() if replica.is_offsets else ():
            apply_batch(replay, batch, content)
        for (group_id, topic, partition), commit in replay.materialised.items():
            offsets[group_id][topic, partition] = commit.committed_offset
    return offsets


def apply_batch(replay, batch, content):
    """Gives the marker or the offset commits of a batch to an `OffsetsReplay`."""
    stamp = (batch.max_timestamp_ms, batch.partition_leader_epoch)
    if batch.is_control:
        replay.apply_marker(
            MarkerRecord(batch.base_offset, batch.producer_id, batch.control_type, *stamp)
        )
        return
    producer = (batch.is_transactional, batch.producer_id, batch.producer_epoch)
    for record in decode_records(content):
        entry = group_offsets.decode(record.key, record.value)
        if isinstance(entry, group_offsets.OffsetCommit):
            key = (entry.group_id, entry.topic, entry.partition)
            value = (
                None if entry.value_version is None else entry.offset,
                entry.commit_timestamp_ms,
            )
            replay.apply_commit(CommitRecord(record.offset, *key, *value, *stamp, *producer))
