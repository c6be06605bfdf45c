"""Writes a cluster of correct exactly-once services, whose groups rebalance.

Each group has four members, and an input topic with two partitions for each. A transaction consumes two records of
each of its member's partitions, writes four records, and commits both offsets. After an abort, the next transaction
consumes the same records. At each rebalance the partitions move on to the next member.
"""

from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import numpy as np

from benchmarks import encode, generate, plan
from benchmarks.generate import Log
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC
from tests.support import builders, group_records

MEMBERS = 4
OFFSETS_PARTITIONS = 4
PARTITIONS_PER_MEMBER = 2
RECORDS_PER_COMMIT = 2
OUTPUT_TOPIC = plan.TOPICS[0]
TRANSACTIONS_PER_GENERATION = 50
"""Each member makes so many transactions between two rebalances."""
_PAUSE_MS = 2_000
"""No transaction is open during a rebalance."""
_GENERATION_MS = TRANSACTIONS_PER_GENERATION * plan.PERIOD_MS + _PAUSE_MS
_GROUP_RECORD = 2
"""The kind of event beside `plan.DATA` and `plan.MARKER`."""


def format_group(number: int) -> str:
    return f"bench-group-{number:05d}"


def format_input(number: int) -> str:
    return f"bench-input-{number:05d}"


def write_services(
    root: Path,
    transactions: int,
    groups: int,
    seed: int = 1,
    offsets_partitions: int = OFFSETS_PARTITIONS,
) -> dict[str, int]:
    """Write one broker into an empty folder, and count what it holds. The same seed gives the same bytes."""
    size = plan.Size(
        transactions,
        ids=groups * MEMBERS,
        data_partitions=16,
        offsets_partitions=offsets_partitions,
    )
    return generate.write_logs(root, size, _encode_logs(size, np.random.default_rng(seed)))


def _encode_logs(size: plan.Size, rng: np.random.Generator) -> Iterator[Log]:
    txns = _plan_transactions(size, rng)
    for partition in range(size.data_partitions // len(plan.TOPICS)):
        events = plan.plan_partition(txns, 0, partition, size, rng)
        yield generate.encode_data_partition(OUTPUT_TOPIC, partition, events, size, rng)
    positions = _find_positions(txns)
    for group in range(size.ids // MEMBERS):
        count = int(positions[txns.owner // MEMBERS == group].max(initial=0))
        for partition in range(MEMBERS * PARTITIONS_PER_MEMBER):
            yield _encode_input(format_input(group), partition, count, size)
    for partition in range(size.offsets_partitions):
        yield _encode_offsets(txns, positions, partition)
    homes = _find_homes(
        map(plan.format_transactional_id, range(size.ids)), size.coordinator_partitions
    )
    for partition in range(size.coordinator_partitions):
        owners = np.flatnonzero(homes == partition)
        topics = OUTPUT_TOPIC, OFFSETS_TOPIC
        yield Log(TXN_TOPIC, partition, *encode.encode_coordinator_log(txns, owners, size, topics))


def _find_homes(names: Iterator[str], partition_count: int) -> plan.Ints:
    return np.array([plan.compute_coordinator_partition(name, partition_count) for name in names])


def _plan_transactions(size: plan.Size, rng: np.random.Generator) -> plan.Transactions:
    """The second partition of each transaction is its group's partition of `__consumer_offsets`."""
    txns = plan.plan_transactions(size, rng)
    homes = _find_homes(map(format_group, range(size.ids // MEMBERS)), size.offsets_partitions)
    txns.partitions[:, 1] = homes[txns.owner // MEMBERS]
    pause_ms = txns.number // TRANSACTIONS_PER_GENERATION * _PAUSE_MS
    return replace(
        txns,
        start_ms=txns.start_ms + pause_ms,
        prepare_ms=txns.prepare_ms + pause_ms,
        complete_ms=txns.complete_ms + pause_ms,
        marker_ms=txns.marker_ms + pause_ms[:, None],
    )


def _find_shares(txns: plan.Transactions) -> plan.Ints:
    """Return which pair of its group's input partitions each transaction consumes."""
    return (txns.owner + txns.number // TRANSACTIONS_PER_GENERATION) % MEMBERS


def _find_positions(txns: plan.Transactions) -> plan.Ints:
    """Return the offset that each transaction commits."""
    shares = txns.owner // MEMBERS * MEMBERS + _find_shares(txns)
    order = np.lexsort((txns.number, shares))
    done = np.cumsum(txns.is_commit[order]) - txns.is_commit[order]
    positions = np.empty(len(order), np.int64)
    positions[order] = done - done[shares[order].searchsorted(shares[order])] + 1
    return positions * RECORDS_PER_COMMIT


def _encode_input(topic: str, partition: int, count: int, size: plan.Size) -> Log:
    template = builders.batch(0, [builders.Rec(encode.KEY, bytes(size.value_bytes))])
    batches = encode.repeat_batch(template, count, {})
    times = plan.START_MS + np.arange(count)
    batches["base_timestamp"] = batches["max_timestamp"] = times
    return Log(topic, partition, *encode.merge([batches], np.zeros(count, np.int64)), times)


def _encode_offsets(txns: plan.Transactions, positions: plan.Ints, partition: int) -> Log:
    """Each commit is a batch of its own."""
    own = np.flatnonzero(txns.partitions[:, 1] == partition)
    generations = np.unique(
        np.column_stack((txns.owner // MEMBERS, txns.number // TRANSACTIONS_PER_GENERATION))[own],
        axis=0,
    )
    of_commit = np.repeat(own, PARTITIONS_PER_MEMBER)
    counts = [len(of_commit), len(own), len(generations)]
    rebalance_ms = plan.START_MS + 4_500 + generations[:, 1] * _GENERATION_MS
    times = np.concatenate([txns.prepare_ms[of_commit] - 5, txns.marker_ms[own, 1], rebalance_ms])
    order = np.argsort(times, kind="stable")
    kind = np.repeat([plan.DATA, plan.MARKER, _GROUP_RECORD], counts)[order]
    rows = np.concatenate([of_commit, own, np.zeros(len(generations), np.int64)])[order]
    is_commit = kind == plan.DATA
    is_marker = kind == plan.MARKER
    events = plan.PartitionEvents(
        kind=kind,
        transaction=rows,
        producer_id=np.where(kind == _GROUP_RECORD, -1, plan.FIRST_PRODUCER_ID + txns.owner[rows]),
        epoch=np.select([is_commit, is_marker], [txns.epoch[rows], txns.end_epoch[rows]], -1),
        sequence=np.where(is_commit, 0, -1),
        outcome=np.where(is_marker, txns.is_commit[rows], -1),
        time_ms=times[order],
    )
    markers = encode.repeat_batch(
        builders.marker(), len(own), {"type": (encode.MARKER_TYPE_AT, ">i2")}
    )
    markers["type"] = events.outcome[is_marker]
    layouts = [
        _encode_commits(txns, positions, events.take(is_commit)),
        markers,
        _encode_rebalances(generations[np.argsort(rebalance_ms, kind="stable")]),
    ]
    for number, batches in enumerate(layouts):
        batches["producer_id"] = events.producer_id[kind == number]
        batches["producer_epoch"] = events.epoch[kind == number]
        batches["base_timestamp"] = batches["max_timestamp"] = events.time_ms[kind == number]
    return Log(
        OFFSETS_TOPIC,
        partition,
        *encode.merge(layouts, kind),
        times_ms=events.time_ms,
        snapshot=encode.encode_producer_snapshot(events),
        aborted_index=encode.encode_aborted_index(events),
    )


def _encode_commits(
    txns: plan.Transactions, positions: plan.Ints, events: plan.PartitionEvents
) -> encode.Rows:
    group = format_group(0)
    topic = format_input(0)
    rows = events.transaction
    value = builders.offset_value(0)
    record = builders.Rec(builders.offset_key(group, topic, 0), value)
    template = builders.batch(0, [record], base_sequence=0, transactional=True)
    topic_at = template.index(topic.encode())
    value_at = template.rindex(value)
    fields = {
        "group": (template.index(group.encode()), f"S{len(group)}"),
        "topic": (topic_at, f"S{len(topic)}"),
        "partition": (topic_at + len(topic), ">i4"),
        "offset": (value_at + 2, ">i8"),
        "commit_ms": (value_at + len(value) - 8, ">i8"),
    }
    commits = encode.repeat_batch(template, len(rows), fields)
    groups = range(int(txns.owner.max()) // MEMBERS + 1)
    for name, format_name in (("group", format_group), ("topic", format_input)):
        commits[name] = np.array(list(map(format_name, groups)), "S")[txns.owner[rows] // MEMBERS]
    within = np.arange(len(rows)) % PARTITIONS_PER_MEMBER
    commits["partition"] = _find_shares(txns)[rows] * PARTITIONS_PER_MEMBER + within
    commits["offset"] = positions[rows]
    commits["commit_ms"] = events.time_ms
    return commits


def _encode_rebalances(generations: plan.Ints) -> encode.Rows:
    """Take the number of the group and of the generation in each row."""

    def encode_batch(group: int, generation: int) -> bytes:
        partitions = np.arange(MEMBERS * PARTITIONS_PER_MEMBER).reshape(MEMBERS, -1).tolist()
        members = [
            group_records.Member(
                f"consumer-{format_group(group)}-{member}-6f1f0a52-93b4-4c0e-8a57-0d2c7e5b41a9",
                {format_input(group): partitions[(member + generation) % MEMBERS]},
            )
            for member in range(MEMBERS)
        ]
        record = group_records.classic_group(
            format_group(group), members, generation=generation + 1
        )
        return builders.batch(0, [record])

    layout = encode.repeat_batch(encode_batch(0, 0), 0, {}).dtype
    content = bytearray().join(encode_batch(*row) for row in generations.tolist())
    return np.frombuffer(content, layout)
