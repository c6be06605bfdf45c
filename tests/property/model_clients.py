"""Clients of the model: what applications do to a cluster in ordinary and in hard life."""

import random
from collections.abc import Generator, Iterator
from dataclasses import dataclass, field

from schemas.codes import OFFSETS_TOPIC
from tests.property.broker_model import CONCURRENT, FENCED, INVALID_STATE, OK, OUT_OF_ORDER, Model
from tests.property.model_types import TopicPartition
from tests.support import builders

Steps = Generator[int, None, str]
MAX_SHIFT_MS = 600_000

# How likely each event is in one transaction.
ABORT = 0.15
PAUSE = 0.03  # The application sleeps past its timeout and tries to go on.
CRASH = 0.06  # It dies inside the transaction and starts again with the same id.
RETRY = 0.1  # A batch is sent twice.
OFFSETS = 0.4  # A group's offsets are committed with the transaction.
EMPTY = 0.05  # A partition is added, and nothing is sent to it.


@dataclass
class Session:
    """One life of a producer: its id, epoch and next sequences."""

    owner: str
    producer_id: int
    epoch: int
    sequences: dict[TopicPartition, int] = field(default_factory=dict)

    def go_on(self, producer_id: int, epoch: int) -> None:
        """Take id and epoch of the next transaction; a new one starts sequences again."""
        if (producer_id, epoch) != (self.producer_id, self.epoch):
            self.producer_id, self.epoch, self.sequences = producer_id, epoch, {}


def transactional(
    model: Model,
    owner: str,
    *,
    version: int,
    transactions: int,
    event_time: bool = False,
    follows: bool = False,
) -> Iterator[int]:
    """A transactional application: `transactions` rounds over several lives.

    Args:
        follows: each life takes the version of the cluster, once that is 2.
        version: the client's transaction version; 2 needs a cluster of version 2.
        event_time: CreateTime is the event's time, far from any clock, as Kafka Streams has it.
    """
    rng = model.rng
    timeout = rng.choice([3_000, 20_000, 60_000])
    done, position = 0, 0
    while done < transactions:
        error, producer_id, epoch = CONCURRENT, -1, -1
        version = 2 if follows and model.version == 2 else version
        while error == CONCURRENT:
            error, producer_id, epoch = model.init_producer(
                owner, version=version, timeout_ms=timeout
            )
            yield rng.randint(5, 40)
        session = Session(owner, producer_id, epoch)
        alive = True
        while alive and done < transactions:
            yield rng.randint(1, 400)
            result = yield from _transaction(model, session, event_time, position, timeout)
            done += 1
            position += 10 if result == "commit" else 0
            alive = result in ("commit", "abort")
        yield rng.randint(1, 3_000)


def _transaction(
    model: Model, session: Session, event_time: bool, position: int, timeout_ms: int
) -> Steps:
    rng = model.rng
    names = model.data_partitions
    chosen = rng.sample(names, k=rng.randint(1, min(3, len(names))))
    if rng.random() < EMPTY:
        error = yield from _add(model, session, rng.choice(names))
        if error != OK:
            return error
    for name in chosen * rng.randint(1, 3):
        error = yield from _add(model, session, name)
        if error != OK:
            return error
        error = yield from _send(model, session, name, event_time)
        if error != OK:
            return error
    if rng.random() < OFFSETS:
        group = f"group-{session.owner}"
        error = yield from _add(model, session, (OFFSETS_TOPIC, model.home(group)))
        if error != OK:
            return error
        source = names[0]
        end = sum(entry.count for entry in model.partitions[source].entries)
        if model.commit_offset(group, source, min(position + 10, end), owner=session.owner) != OK:
            return FENCED
        yield rng.randint(1, 20)
    fate = rng.random()
    if fate < CRASH:
        return "crash"
    if fate < CRASH + PAUSE:
        yield timeout_ms + rng.randint(500, 25_000)
    outcome = builders.ABORT if rng.random() < ABORT else builders.COMMIT
    error = CONCURRENT
    while error == CONCURRENT:
        error, producer_id, epoch = model.end(
            session.owner, session.producer_id, session.epoch, outcome
        )
        yield rng.randint(1, 5)
    if error != OK:
        return error
    session.go_on(producer_id, epoch)
    return "commit" if outcome == builders.COMMIT else "abort"


def _add(model: Model, session: Session, name: TopicPartition) -> Steps:
    while True:
        error = model.add_partition(session.owner, session.producer_id, session.epoch, name)
        yield model.rng.randint(1, 6)
        if error != CONCURRENT:
            return error


def _send(model: Model, session: Session, name: TopicPartition, event_time: bool) -> Steps:
    rng = model.rng
    count = rng.randint(1, 4)
    sequence = session.sequences.get(name, 0)
    create_ms = model.now - rng.randint(0, 30)
    if event_time:
        create_ms += rng.randint(-2 * 86_400_000, 3_000_000)
    yield rng.randint(1, 25)
    tries = 2 if rng.random() < RETRY else 1
    for _ in range(tries):
        error = model.produce(
            name, session.producer_id, session.epoch, sequence, count, create_ms,
            owner=session.owner,
        )  # fmt: skip
        if error in (FENCED, INVALID_STATE) or (error == OUT_OF_ORDER and model.has_lost):
            return error
        assert error == OK, f"the model's client lost its sequence: {error}"
        yield rng.randint(1, 10)
    session.sequences[name] = sequence + count
    return OK


def idempotent(model: Model, batches: int) -> Iterator[int]:
    """An idempotent producer without transactions; now and then it bumps its epoch (KIP-360)."""
    rng = model.rng
    producer_id, epoch = model.allocate_id(), 0
    names = model.data_partitions
    sequences: dict[TopicPartition, int] = {}
    for _ in range(batches):
        name, count = rng.choice(names), rng.randint(1, 3)
        if rng.random() < 0.02:
            epoch, sequences = epoch + 1, {}
        sequence = sequences.get(name, 0)
        error = model.produce(name, producer_id, epoch, sequence, count, model.now)
        if error == OUT_OF_ORDER and model.has_lost:  # KIP-360: the epoch rises, all starts at 0
            epoch, sequences, sequence = epoch + 1, {}, 0
            error = model.produce(name, producer_id, epoch, sequence, count, model.now)
        assert error == OK, f"the model's idempotent producer was refused: {error}"
        sequences[name] = sequence + count
        yield rng.randint(1, 300)


def consumer(model: Model, group: str, commits: int) -> Iterator[int]:
    """A plain consumer that commits rising offsets."""
    names = model.data_partitions
    for number in range(commits):
        for name in names[:2]:
            end = sum(entry.count for entry in model.partitions[name].entries)
            model.commit_offset(group, name, min(number * 5, end))
        yield model.rng.randint(50, 500)


def elections(model: Model, count: int) -> Iterator[int]:
    """Leaders change, of the coordinator's partitions more often than of others."""
    names = sorted(model.partitions)
    internal = [name for name in names if name[0].startswith("__transaction")]
    for _ in range(count):
        yield model.rng.randint(500, 9_000)
        model.elect(model.rng.choice(internal if model.rng.random() < 0.6 else names))


def life(seed: int, *, moving: bool = False) -> Model:
    """Return a cluster after a rough but correct life, which the seed decides."""
    choose = Model(seed).rng.choice
    version = choose([0, 1, 2])
    return run_clients(Model(seed, version=version, brokers=choose([1, 1, 2, 3]), moving=moving))


def network_life(seed: int) -> Model:
    """Return such a life of several brokers, whose markers come again late, and whose clocks differ by minutes.

    Some commits take longer than the clocks differ: by seconds at any time, and by minutes before the usual life.
    """
    rng = random.Random(f"network of {seed}")
    model = Model(seed, version=rng.choice([0, 1, 2, 2]), brokers=rng.choice([2, 3, 3]))
    sizes_ms = (0, 3_000, 60_000, MAX_SHIFT_MS, MAX_SHIFT_MS)
    model.skew = [rng.randint(-size, size) for size in rng.choices(sizes_ms, k=len(model.skew))]
    model.late_repeats = 0.1
    model.slow_commits, model.longest_wait_ms = 1.0, 2 * MAX_SHIFT_MS
    for number in range(rng.choice([0, 2, 4])):
        model.spawn(transactional(model, f"app-{number}", version=model.version, transactions=1))
    model.run(model.longest_wait_ms + 120_000)
    model.slow_commits, model.longest_wait_ms = 0.04, 8_000
    return run_clients(model)


def run_clients(model: Model) -> Model:
    """Let the usual clients and elections run in a cluster for two minutes, and return it."""
    version = model.version
    for number in range(model.rng.randint(2, 6)):
        client = version if model.rng.random() < 0.7 else min(version, 1)
        steps = transactional(
            model, f"app-{number}", version=client, transactions=12,
            event_time=model.rng.random() < 0.3,
        )  # fmt: skip
        model.spawn(steps, model.rng.randint(0, 2_000))
    model.spawn(idempotent(model, 40))
    model.spawn(consumer(model, "plain", 30))
    model.spawn(elections(model, model.rng.randint(0, 6)))
    model.run(120_000)
    return model
