"""Plants decisions of the controller into every replica of `__cluster_metadata`."""

from tests.planting.copied import split
from tests.planting.expected import expect
from tests.support import metadata_records as records
from tests.support.builders import Rec


def append(logs, *values):
    """Appends one batch, and returns its offset."""
    for file in logs.path.glob("*/__cluster_metadata-0/*.log"):
        data = file.read_bytes()
        last = split(data)[-1]
        batch = last.make_next([Rec(None, value) for value in values], base_offset=last.end_offset)
        file.write_bytes(data + batch.data)
    return batch.base_offset


def unclean_election(logs):
    topic, partition = min(name for name in logs.names() if not name[0].startswith("__"))
    topic_id = (logs.folder(topic, partition) / "partition.metadata").read_text().split()[-1]
    offline = records.change(partition, topic_id, leader=-1, isr=[1], elr=[])
    append(
        logs, offline, records.change(partition, topic_id, leader=4, isr=[4], is_recovering=True)
    )
    return expect("replica_divergence/unclean_election", topic=topic, partition=partition)


def overlapping_block(logs):
    return expect(
        "producer_id_block/overlap", first_offset=append(logs, records.producer_ids(2000))
    )
