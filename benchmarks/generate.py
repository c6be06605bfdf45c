"""Writes a consistent cluster of any size: `python -m benchmarks.generate OUT --scale 0.1`.

At scale 1: 2 million batches in 8 data partitions (1.6 million of one record each, 0.4 million
markers) and 0.8 million coordinator records in 4 partitions of `__transaction_state`, one broker,
cleanly stopped, with every sidecar and checkpoint file. Legal by Kafka's rules unless `--plant`.
"""

import argparse
import json
import os
import shutil
import time
from collections.abc import Iterable, Iterator
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import NamedTuple

import numpy as np

from benchmarks import encode, plan, plant
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC
from tests.support import log_layout


class Log(NamedTuple):
    """A partition as one segment. Batch n has offset n, begins at `positions[n]` and was created at `times_ms[n]`."""

    topic: str
    partition: int
    segment: bytes
    positions: plan.Ints
    times_ms: plan.Ints
    snapshot: bytes = log_layout.snapshot([])
    aborted_index: bytes = b""


def write_cluster(root: Path, size: plan.Size, *, seed: int = 1, faults: int = 0) -> dict[str, int]:
    """Write the brokers' log directories into an empty folder, and count what they hold.

    The same seed gives the same bytes. The planted faults are listed in `planted.json` beside the brokers.
    """
    return write_logs(root, size, _encode_logs(root, size, np.random.default_rng(seed), faults))


def write_logs(root: Path, size: plan.Size, logs: Iterable[Log]) -> dict[str, int]:
    """Spread the replicas of some logs over the brokers, and count what they hold."""
    brokers = [log_layout.LogDir(root, number + 1, "benchmark") for number in range(size.brokers)]
    counts = {"replicas": 0, "batches": 0, "bytes": 0}
    for number, log in enumerate(logs):
        holders = [brokers[(number + step) % size.brokers] for step in range(size.replicas)]
        folder = _write_replica(holders[0], log)
        for follower in holders[1:]:
            shutil.copytree(folder, follower.path / folder.name, copy_function=os.link)
        for broker in holders:
            broker.log_ends[log.topic, log.partition] = len(log.positions)
            counts["replicas"] += 1
            counts["batches"] += len(log.positions)
            counts["bytes"] += len(log.segment)
    for broker in brokers:
        broker.finish()
    return counts


def _encode_logs(
    root: Path, size: plan.Size, rng: np.random.Generator, faults: int
) -> Iterator[Log]:
    txns = plan.plan_transactions(size, rng)
    events = {
        (topic, partition): plan.plan_partition(txns, column, partition, size, rng)
        for column, topic in enumerate(plan.TOPICS)
        for partition in range(size.data_partitions // len(plan.TOPICS))
    }
    if faults:
        planted = plant.plant(events, txns, faults, rng)
        (root / "planted.json").write_text(json.dumps(planted, indent=1))
    for (topic, partition), rows in events.items():
        yield encode_data_partition(topic, partition, rows, size, rng)
    names = [plan.format_transactional_id(owner) for owner in range(size.ids)]
    for topic, count, encode_log in (
        (TXN_TOPIC, size.coordinator_partitions, partial(encode.encode_coordinator_log, size=size)),
        (OFFSETS_TOPIC, size.offsets_partitions, encode.encode_offsets_log),
    ):
        homes = np.array([plan.compute_coordinator_partition(name, count or 1) for name in names])
        for partition in range(count):
            yield Log(topic, partition, *encode_log(txns, np.flatnonzero(homes == partition)))


def encode_data_partition(
    topic: str,
    partition: int,
    events: plan.PartitionEvents,
    size: plan.Size,
    rng: np.random.Generator,
) -> Log:
    """Return the log of a partition to which transactions write."""
    return Log(
        topic,
        partition,
        *encode.encode_data_log(events, size.value_bytes, rng),
        times_ms=events.time_ms,
        snapshot=encode.encode_producer_snapshot(events),
        aborted_index=encode.encode_aborted_index(events),
    )


def _write_replica(broker: log_layout.LogDir, log: Log) -> Path:
    write = partial(broker.sidecar, log.topic, log.partition)
    index, time_index = encode.encode_indexes(log.positions, log.times_ms)
    folder = write(0, "log", log.segment).parent
    write(0, "index", index)
    write(0, "timeindex", time_index)
    write(len(log.positions), "snapshot", log.snapshot)
    if log.aborted_index:
        write(0, "txnindex", log.aborted_index)
    epochs = log_layout.leader_epoch_checkpoint([(0, 0)] if log.segment else [])
    (folder / "leader-epoch-checkpoint").write_bytes(epochs)
    return folder


def main() -> None:
    """Run from the command line; each field of `plan.Size` is an option."""
    defaults = vars(plan.Size())
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("output", type=Path, help="an empty or missing folder")
    parser.add_argument("--scale", type=float, default=1.0, help="of the number of transactions")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--plant", type=int, default=0, help="how many faults")
    for name, default in defaults.items():
        choices = ["tv0", "tv2", "mixed"] if name == "style" else None
        option = f"--{name.replace('_', '-')}"
        parser.add_argument(option, type=type(default), default=default, choices=choices)
    args = parser.parse_args()
    if args.output.exists() and any(args.output.iterdir()):
        parser.error(f"{args.output} is not empty")
    if args.replicas > args.brokers:
        parser.error("each replica needs a broker of its own")
    if args.hot_share and args.style == "tv2":
        parser.error("the hot id would exhaust its epochs: use another --style")
    size = plan.Size(**{name: getattr(args, name) for name in defaults})
    size = replace(size, transactions=max(1, round(size.transactions * args.scale)))
    started = time.monotonic()
    counts = write_cluster(args.output, size, seed=args.seed, faults=args.plant)
    print(json.dumps({**counts, "seconds": round(time.monotonic() - started, 1)}))


if __name__ == "__main__":
    main()
