"""Writes records, segments and snapshots of `__cluster_metadata`."""

import base64
import struct

from tests.support import builders
from tests.support.builders import NOW_MS, Rec, compact_string, tags, uvarint

TOPIC_ID, OTHER_ID = "A" * 21 + "Q", "B" * 21 + "Q"


def frame(record_type, body=b"", tagged=None, version=0):
    return bytes([1, record_type, version]) + body + tags(tagged or {})


NO_OP, BEGIN, END, ABORT = map(frame, (20, 23, 24, 25))


def _uuid(text):
    return base64.urlsafe_b64decode(text + "==")


def _brokers(ids):
    return uvarint(len(ids) + 1) + struct.pack(f">{len(ids)}i", *ids)


def topic(name, topic_id=TOPIC_ID):
    return frame(2, compact_string(name) + _uuid(topic_id))


def remove_topic(topic_id=TOPIC_ID):
    return frame(9, _uuid(topic_id))


def partition(number=0, replicas=(1, 2), topic_id=TOPIC_ID, leader_epoch=0):
    lists = b"".join(map(_brokers, (replicas, replicas, (), ())))
    leadership = struct.pack(">iii", replicas[0], leader_epoch, 0)
    return frame(3, struct.pack(">i", number) + _uuid(topic_id) + lists + leadership)


def change(number=0, topic_id=TOPIC_ID, *, leader=None, is_recovering=None, **lists):
    tagged = {
        {"isr": 0, "replicas": 2, "elr": 6}[name]: _brokers(ids) for name, ids in lists.items()
    }
    if leader is not None:
        tagged[1] = struct.pack(">i", leader)
    if is_recovering is not None:
        tagged[5] = bytes([is_recovering])
    return frame(5, struct.pack(">i", number) + _uuid(topic_id), dict(sorted(tagged.items())), 2)


def clear_elr(name=""):
    return frame(28, compact_string(name))


def fence(broker_id, is_fenced=True):
    return frame(7 if is_fenced else 8, struct.pack(">iq", broker_id, 5))


def unregister(broker_id):
    return frame(1, struct.pack(">iq", broker_id, 5))


def setting(resource, name, value):
    """A resource of digits, or an empty one, stands for brokers."""
    resource_type = b"\2" if resource.strip("0123456789") else b"\4"
    text = b"\0" if value is None else compact_string(value)
    return frame(4, resource_type + compact_string(resource) + compact_string(name) + text)


def producer_ids(next_id, broker_id=1, broker_epoch=5):
    return frame(15, struct.pack(">iqq", broker_id, broker_epoch, next_id))


def write_segment(root, values, base_offset=0, node=1):
    """Writes a batch for each value, as many milliseconds after `NOW_MS` as its offset."""
    batches = (
        builders.batch(offset, [Rec(None, value)], timestamp_ms=NOW_MS + offset)
        for offset, value in enumerate(values, base_offset)
    )
    return _write(root, node, f"{base_offset:020d}.log", b"".join(batches))


def write_snapshot(root, values, end_offset, node=1):
    header = Rec(struct.pack(">hh", 0, 3), struct.pack(">hqb", 0, NOW_MS + end_offset - 1, 0))
    data = builders.batch(0, [header], control=True)
    data += builders.batch(1, [Rec(None, value) for value in values])
    data += builders.batch(len(values) + 1, [Rec(struct.pack(">hh", 0, 4), bytes(3))], control=True)
    return _write(root, node, f"{end_offset:020d}-{1:010d}.checkpoint", data)


def _write(root, node, name, data):
    file = root / f"broker-{node}" / "__cluster_metadata-0" / name
    file.parent.mkdir(parents=True, exist_ok=True)
    (file.parents[1] / "meta.properties").write_text(f"version=1\nnode.id={node}\n")
    file.write_bytes(data)
    return file
