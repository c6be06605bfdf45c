"""Plants weaknesses in the use of transactions (`slow_transaction`, `fencing_storm`, `id_hygiene`)."""

from dataclasses import replace
from functools import partial

from tests.planting.expected import expect
from tests.planting.transactions import Coordinator, hash_partition, list_user_txns
from tests.support.builders import (
    COMPLETE_ABORT,
    COMPLETE_COMMIT,
    EMPTY,
    ONGOING,
    PREPARE_ABORT,
    PREPARE_COMMIT,
)

SUCCESSOR = 99_500


def _expect(state, name):
    return state.expect(name, "fencing_storm", "id_hygiene", severity="minor")


def _begin_earlier(logs, timeout_share, min_ms=0):
    with Coordinator(logs) as coordinator:
        for state in coordinator.last_txn[:-2]:
            coordinator.change(state, later_ms=-max(int(state.timeout_ms * timeout_share), min_ms))
    return state


def long_running(logs):
    """A transaction is open for more than a minute."""
    return _expect(_begin_earlier(logs, 0.5, 70_000), "slow_transaction/long_running")


def near_timeout(logs):
    """A transaction is committed shortly before its timeout."""
    return _expect(_begin_earlier(logs, 0.9), "slow_transaction/near_timeout")


def timed_out(logs):
    """A producer stops in the middle of a transaction, and the coordinator aborts it."""
    with Coordinator(logs) as coordinator:
        states, txns = coordinator.find_last_user_txn()
        shift_ms = states[0].timeout_ms + 1_000
        states = [replace(state, start_ms=state.start_ms - shift_ms) for state in states]
        for state in states[:-2]:
            coordinator.change(state, later_ms=-shift_ms)
        coordinator.fence(states, txns)
    return _expect(states[0], "slow_transaction/timed_out")


def slow_markers(logs):
    """Complete* comes six seconds after Prepare*."""
    with Coordinator(logs) as coordinator:
        coordinator.change(coordinator.last_txn[-1], later_ms=6_000)
    return _expect(coordinator.last_txn[-1], "slow_transaction/slow_markers")


def _encode_step(template, state, time_ms, **changes):
    times = {"start_ms": time_ms, "last_update_ms": time_ms}
    defaults = {"state": state, "partitions": None if state == EMPTY else (), **times}
    return template.encode(**defaults | changes)


def _restart(logs, count, steps=(ONGOING, PREPARE_ABORT, COMPLETE_ABORT)):
    """Instances of an id call InitProducerId in turn. By default each aborts a transaction of the one before."""
    with Coordinator(logs) as coordinator:
        last, values = coordinator.last_txn[-1], {}
        for number in range(count):
            for step in steps:
                later_ms = 5 * len(values) + 5
                epoch = last.producer_epoch + number + (step != ONGOING)
                values[later_ms] = _encode_step(
                    last, step, last.time_ms + later_ms, producer_epoch=epoch
                )
        coordinator.insert_after(last, values)
    return last


def storm(logs):
    """Twelve instances start within a moment."""
    return _expect(_restart(logs, 12), "fencing_storm/storm")


def epoch_burn(logs):
    """An instance starts so often that the epochs will be used up."""
    return _expect(_restart(logs, 130, [EMPTY]), "fencing_storm/epoch_burn")


def id_reuse_race(logs):
    """Two instances abort each other's transactions."""
    return _expect(_restart(logs, 4), "fencing_storm/id_reuse_race")


def unbounded_ids(logs):
    """An application takes a new id for each transaction."""
    with Coordinator(logs) as coordinator:
        template = replace(coordinator.last_txn[-1], producer_epoch=0)
        now_ms = max(states[-1].time_ms for states in coordinator.histories)
        for number in range(520):
            name = f"order-{number}"
            partition = hash_partition(name, coordinator.partition_count)
            for step in (EMPTY, ONGOING, PREPARE_COMMIT, COMPLETE_COMMIT):
                now_ms += 1
                value = _encode_step(template, step, now_ms, producer_id=50_000 + number)
                coordinator.insert(partition, None, name, value, now_ms)
    return expect("id_hygiene/unbounded_ids", severity="minor", transactional_id="order-0")


def idle_expired(logs):
    """An id expires and is used again with another producer id."""
    with Coordinator(logs) as coordinator:
        last = coordinator.last_txn[-1]
        empty = last.encode(state=EMPTY, producer_id=SUCCESSOR, producer_epoch=0, partitions=None)
        coordinator.insert_after(last, {5: None, 10: empty})
    return _expect(last, "id_hygiene/idle_expired")


def timeout_above_max(logs):
    """A producer asked for a timeout of an hour."""
    with Coordinator(logs) as coordinator:
        for state in coordinator.histories[0]:
            coordinator.change(state, timeout_ms=3_600_000)
    return state.expect("id_hygiene/timeout_above_max", severity="info")


def interleaved_producers(logs):
    """An id expired and returned with another producer id, but its old instance writes after the new one."""
    idle_expired(logs)
    with Coordinator(logs) as coordinator:
        last, successor = coordinator.histories[0][-2:]
        txn = [txn for txn in list_user_txns(logs) if txn.producer_id == last.producer_id][-1]
        log, now_ms = txn.log, successor.time_ms
        encode = partial(_encode_step, successor, time_ms=now_ms + 5, partitions=[log.name])
        values = {5: encode(ONGOING), 10: encode(PREPARE_COMMIT)}
        coordinator.insert_after(successor, values | {35: encode(COMPLETE_COMMIT, partitions=())})
    old, offset = log[txn.data[-1]], log[-1].end_offset
    log += [
        old.set(producer_id=SUCCESSOR, epoch=0, sequence=0).at(now_ms + 8),
        log[txn.marker].set(producer_id=SUCCESSOR, epoch=0).at(now_ms + 20),
        old.set(sequence=old.next_sequence, attributes=old.attributes & ~0x10).at(now_ms + 50),
    ]
    names = ("id_hygiene/interleaved_producers", "id_hygiene/idle_expired", "content_duplicate")
    return txn.save().expect(*names, severity="minor", first_offset=offset)
