"""Makes healthy logs as a user's own rows, each from a seed."""

from datetime import UTC, datetime, timedelta
from typing import NamedTuple

from schemas.codes import OFFSETS_TOPIC

START = datetime(2026, 1, 1, tzinfo=UTC)
BATCHES = """copy int, topic string, partition int, offset bigint, last_offset bigint, timestamp timestamp,
    producer_id bigint, producer_epoch int, base_sequence int, is_transactional boolean, is_control boolean,
    marker string, crc bigint, leader_epoch int, history_start_offset bigint"""
COMMITS = """copy int, offsets_partition int, offset bigint, timestamp timestamp, leader_epoch int, group_id string,
    topic string, partition int, committed_offset bigint, commit_time timestamp, is_transactional boolean,
    producer_id bigint, producer_epoch int"""
STATE = """coordinator_partition int, offset bigint, timestamp timestamp, transactional_id string, state string,
    producer_id bigint, producer_epoch int, partitions array<struct<topic:string,partition:int>>, timeout_ms int,
    start_time timestamp, value_version int"""


class Batch(NamedTuple):
    """A row of `BATCHES`."""

    copy: int = 0
    topic: str = "orders"
    partition: int = 0
    offset: int = 0
    last_offset: int = 0
    timestamp: datetime = START
    producer_id: int = 1
    producer_epoch: int = 0
    base_sequence: int | None = 0
    is_transactional: bool = False
    is_control: bool = False
    marker: str | None = None
    crc: int = 1
    leader_epoch: int = 0
    history_start_offset: int = 0


class Commit(NamedTuple):
    """A row of `COMMITS`."""

    copy: int
    offsets_partition: int
    offset: int
    timestamp: datetime
    leader_epoch: int
    group_id: str
    topic: str
    partition: int
    committed_offset: int
    commit_time: datetime
    is_transactional: bool
    producer_id: int | None
    producer_epoch: int | None


def write(offset, **values):
    return Batch(offset=offset, last_offset=offset)._replace(**values)


def end(offset, marker, **values):
    kind = {"base_sequence": None, "is_transactional": True, "is_control": True}
    return write(offset, marker=marker, **kind, **values)


def make_partition(chance, size):
    """Returns the batches of two idempotent producers, which sometimes get a new epoch."""
    steps = dict.fromkeys((1, 2), (0, 0))
    rows = []
    for offset in range(size):
        producer_id = chance.choice((1, 2))
        epoch, sequence = steps[producer_id]
        if chance.random() < 0.1:
            epoch, sequence = epoch + 1, 0
        steps[producer_id] = epoch, sequence + 1
        header = {"producer_id": producer_id, "producer_epoch": epoch, "base_sequence": sequence}
        rows.append(write(offset, crc=chance.getrandbits(32), **header))
    return rows


def make_offsets_partition(chance, size):
    """Returns commits and batches. Two producers commit for a group each, and a third group commits without one."""
    commits, batches = [], []
    open_producers = set()
    for offset in range(size):
        time = START + timedelta(seconds=offset)
        producer_id = chance.choice((1, 2, None))
        header = {"topic": OFFSETS_TOPIC, "timestamp": time, "producer_id": producer_id}
        if producer_id in open_producers and chance.random() < 0.8:
            open_producers.remove(producer_id)
            batches.append(end(offset, chance.choice(("COMMIT", "ABORT")), **header))
            continue
        producer = (True, producer_id, 0) if producer_id else (False, None, None)
        key = f"group-{producer_id}", "orders", chance.randrange(2)
        commits.append(Commit(0, 0, offset, time, 0, *key, offset, time, *producer))
        if producer_id:
            open_producers.add(producer_id)
            batches.append(write(offset, is_transactional=True, **header))
    return commits, batches


def repeat_and_shuffle(chance, rows):
    rows = rows + chance.sample(rows, len(rows) // 4)
    return chance.sample(rows, len(rows))
