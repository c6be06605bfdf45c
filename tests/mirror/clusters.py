"""Two clusters in memory, whose logs are written as texts with one word for each record.

`a` is a committed record, `-a` an aborted one and `?a` one in an open transaction. `k=a` has a key, and `k=` is a
tombstone. `.` is an offset that the cleaner has removed, and retention has deleted all before `|`. Markers follow the
last word, so the number of a word is its offset. `a@5` has the timestamp 5, and `a+h:1` the header `h`.
"""

import uuid
from contextlib import contextmanager
from unittest import mock

from jobs import mirror as mirror_job
from pipeline.bronze.cluster.fetch import audit_input, plan
from pipeline.bronze.cluster.fetch import cluster as fetch
from pipeline.bronze.cluster.messages import ListedGroup, Refusal, TopicPartition, Unreachable
from pipeline.mirror.audit import audit_mirror
from pipeline.mirror.records import live_logs
from pipeline.wire.sidecars.visit_file import Visit
from schemas.codes import OFFSETS_TOPIC
from tests.fetch.served import Log, Served
from tests.support import builders
from tests.support.group_records import Member, classic_group

_PRODUCERS = {"-": 1, "?": 2}


class TextCluster(Served):
    def __init__(self, cluster_id):
        super().__init__({(OFFSETS_TOPIC, 0): Log(topic_id=uuid.uuid4())})
        self.cluster_id = cluster_id

    def write(self, topic, text, partition=0, *, is_compacted=False, **batch_options):
        """Appends to a partition. Each cluster gives the records other timestamps."""
        log = self.setdefault((topic, partition), Log(topic_id=uuid.uuid4()))
        log.settings = {"cleanup.policy": "compact" if is_compacted else "delete"}
        options = {"timestamp_ms": builders.NOW_MS + ord(self.cluster_id[0])} | batch_options
        words = text.split()
        for word in words:
            if word == "|":
                log.start = log.local_start = log.end
            elif word == ".":
                log.cleaned_end = log.end + 1
            else:
                log.append(_encode(word, log.end, options))
        if any(word.startswith("-") for word in words):
            log.append(builders.marker(log.end, builders.ABORT, producer_id=_PRODUCERS["-"]))
        return self

    def describe_producers(self, broker, partitions):
        return {partition.key: [] for partition in partitions}

    def list_groups(self, broker):
        return {}

    def commit(self, group_id, topic, offset, partition=0, **batch_options):
        key = builders.offset_key(group_id, topic, partition)
        self._note(builders.Rec(key, builders.offset_value(offset)), **batch_options)

    def join(self, group_id):
        self._note(classic_group(group_id, [Member("member", {})]))

    def leave(self, group_id):
        self._note(classic_group(group_id))

    def _note(self, record, **batch_options):
        log = self[OFFSETS_TOPIC, 0]
        log.append(builders.batch(log.end, [record], **batch_options))


class HidingCluster(TextCluster):
    """It shows no `__consumer_offsets`, and answers for its groups instead."""

    def __init__(self, cluster_id):
        super().__init__(cluster_id)
        del self[OFFSETS_TOPIC, 0]
        self.offsets = {}
        self.listed = {}
        self.denied_groups = set()

    def commit(self, group_id, topic, offset, partition=0):
        self.offsets.setdefault(group_id, {})[TopicPartition(topic, partition)] = offset
        self.listed.setdefault(group_id, ListedGroup("", "Empty"))

    def join(self, group_id):
        self.listed[group_id] = ListedGroup("consumer", "Stable")

    def list_groups(self, broker):
        return {name: row for name, row in self.listed.items() if name not in self.denied_groups}

    def fetch_group_offsets(self, broker, groups):
        refusal = Refusal("GROUP_AUTHORIZATION_FAILED", False)
        return {
            name: refusal if name in self.denied_groups else self.offsets.get(name, {})
            for name in groups
        }


def _encode(word, offset, options):
    word, *headers = word.split("+")
    word, _, timestamp_ms = word.partition("@")
    if timestamp_ms:
        options = options | {"timestamp_ms": builders.NOW_MS + int(timestamp_ms)}
    pairs = tuple((name, text.encode()) for name, text in (header.split(":") for header in headers))
    key, _, value = word.lstrip("-?").rpartition("=")
    record = builders.Rec(key.encode() or None, value.encode() or None, headers=pairs)
    if producer_id := _PRODUCERS.get(word[0]):
        options = options | {"producer_id": producer_id, "producer_epoch": 0, "transactional": True}
    return builders.batch(offset, [record], **options)


def copy_both(folder, source, target, *, is_source_older=False):
    """Returns the copies of the source and the target."""
    sides = [("target", target), ("source", source)]
    for name, cluster in reversed(sides) if is_source_older else sides:
        cluster.fetch_into(folder / name, cluster__payloads=True)
    return folder / "source", folder / "target"


@contextmanager
def serve(clusters):
    """Inside the block, the address `CLUSTER_ID.invalid:1` leads to that cluster, while it is in the list."""

    def connect(connection, _brokers=None):
        for cluster in clusters:
            if connection.bootstrap_server == f"{cluster.cluster_id}.invalid:1":
                cluster.connection = connection
                return cluster
        raise Unreachable(
            f"{connection.bootstrap_server} does not answer. Check --bootstrap-server."
        )

    with (
        mock.patch.multiple(fetch, Client=connect, QUIET_S=0),
        mock.patch.object(audit_input, "Client", connect),
        mock.patch.object(live_logs, "Client", connect),
        mock.patch.object(
            plan, "visit_cluster", lambda client, *_, **__: Visit(client.cluster_id, (1,))
        ),
        mock.patch("os.fsync"),
    ):
        yield


@contextmanager
def run_tasks_here():
    """Inside the block, `mirror` starts no Spark, so `workers` runs the same tasks in this process."""

    def compare(config, opened, spark, show_stage, *, with_ui):
        return audit_mirror(config, opened, 1, show_stage)

    with mock.patch.object(mirror_job, "_compare", compare):
        yield
