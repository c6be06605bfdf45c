"""A served cluster with a group coordinator, whose memory a test can set apart from its log."""

import uuid

from pipeline.bronze.cluster.messages import Refusal, TopicPartition
from schemas.codes import OFFSETS_TOPIC
from tests.fetch.served import Log, Served
from tests.support import builders
from tests.support.group_records import Member, classic_group, tombstone

ORDERS = TopicPartition("orders", 0)
UNSTABLE = Refusal("UNSTABLE_OFFSET_COMMIT", True)
_PRODUCER = {"producer_id": 7, "producer_epoch": 0}


class Coordinated(Served):
    """orders-0 has 100 records. A member of the group has committed 65, 70 and then 75.

    Attributes:
        memory: By group, its offsets by partition, or the error that it gets.
        after_answer: What happens after the group's first, second and third answer of a fetch, by that number.
        refusal: The error for a group that the coordinator does not have.
    """

    def __init__(self, group="billing", offsets=(65, 70, 75)):
        super().__init__()
        self[ORDERS] = Log(topic_id=uuid.uuid4())
        for offset in range(0, 100, 10):
            self[ORDERS].append(builders.batch(offset, 10))
        self.log = self[OFFSETS_TOPIC, 0] = Log(topic_id=uuid.uuid4())
        self.log.settings = {"cleanup.policy": "compact"}
        self.group = group
        self.memory = {group: {}}
        self.after_answer = {}
        self.refusal = None
        self.leader_epoch = 0
        self.requests = []
        self.join()
        for offset in offsets:
            self.transact(offset)

    def write(self, record, **options):
        epoch = self.leader_epoch
        self.log.append(
            builders.batch(self.log.end, [record], partition_leader_epoch=epoch, **options)
        )

    def join(self):
        self.write(classic_group(self.group, [Member(f"member-{self.log.end}", {"orders": [0]})]))

    def leave(self):
        self.write(classic_group(self.group))

    def write_commit(self, offset, **options):
        value = None if offset is None else builders.offset_value(offset)
        self.write(builders.Rec(builders.offset_key(self.group, *ORDERS), value), **options)

    def commit(self, offset):
        """Commits outside a transaction. None deletes the offset."""
        self.write_commit(offset)
        self.serve(offset)

    def begin(self, offset):
        self.write_commit(offset, transactional=True, **_PRODUCER)

    def end(self, outcome=builders.COMMIT):
        epoch = self.leader_epoch
        self.log.append(
            builders.marker(self.log.end, outcome, partition_leader_epoch=epoch, **_PRODUCER)
        )

    def transact(self, offset):
        self.begin(offset)
        self.end()
        self.serve(offset)

    def abort(self, offset):
        self.begin(offset)
        self.end(builders.ABORT)

    def serve(self, offset):
        self.memory[self.group] = {} if offset is None else {ORDERS: offset}

    def reload(self, offset):
        self.leader_epoch += 1
        self.serve(offset)

    def delete_group(self):
        self.write_commit(None)
        self.write(tombstone(classic_group(self.group)))
        del self.memory[self.group]

    def deny_group(self):
        self.memory[self.group] = Refusal("GROUP_AUTHORIZATION_FAILED", False)

    def write_other_group(self):
        self.write(classic_group("other"))

    def clean(self, first_offset):
        """Removes the batches from an offset on, and lets the log continue behind that hole."""
        self.log.cleaned_end = self.log.end
        self.log.batches = [row for row in self.log.batches if row[0].base_offset < first_offset]
        self.write_other_group()

    def fetch_into(self, root, **settings):
        self.requests = []
        return super().fetch_into(root, **settings)

    def read_metadata(self, topics=()):
        metadata = super().read_metadata(topics)
        log = metadata.partitions[OFFSETS_TOPIC, 0]
        metadata.partitions[log.key] = log._replace(leader_epoch=self.leader_epoch)
        return metadata

    def list_offsets(self, broker, partitions, time_ms, **options):
        answers = super().list_offsets(broker, partitions, time_ms, **options)
        for log in partitions:
            if log.topic == OFFSETS_TOPIC and log.leader_epoch != self.leader_epoch:
                answers[log.key] = Refusal("FENCED_LEADER_EPOCH", True)
        return answers

    def list_groups(self, broker):
        return list(self.memory)

    def fetch_group_offsets(self, broker, groups):
        self.requests.append(list(groups))
        answers = {group: self.memory.get(group, self.refusal or {}) for group in groups}
        number = sum(self.group in request for request in self.requests)
        self.after_answer.pop(number, lambda: None)()
        return answers
