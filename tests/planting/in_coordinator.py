"""Plants faults in `__transaction_state` (`coordinator_state`)."""

import shutil
from dataclasses import replace

from tests.planting.expected import expect
from tests.planting.transactions import PREPARE, Coordinator
from tests.support.builders import DEAD, EMPTY, ONGOING


def _expect(state, label, *allowed):
    return state.expect(f"coordinator_state/{label}", *allowed, partition=state.partition)


def _list_later_states(coordinator, *codes):
    states = coordinator.histories[0]
    return [state for state in states[len(states) // 2 :] if state.state in codes]


def illegal_transition(logs):
    """PrepareCommit is lost, so Ongoing becomes CompleteCommit."""
    with Coordinator(logs) as coordinator:
        state = _list_later_states(coordinator, *PREPARE)[0]
        coordinator.drop(state)
    allowed = ("marker_audit", "write_outside_transaction", "coordinator_state/epoch_rule")
    return _expect(state, "illegal_transition", *allowed)


def partition_set_shrank(logs):
    """An Ongoing record lists fewer partitions than the one before it."""
    with Coordinator(logs) as coordinator:
        ongoing = _list_later_states(coordinator, ONGOING)
        state = next(state for state in ongoing if len(state.partitions) > 1)
        coordinator.insert_after(state, {0: state.encode(partitions=state.partitions[:1])})
    return _expect(state, "partition_set_shrank")


def epoch_rule(logs):
    """Complete* has a different epoch from its Prepare*."""
    with Coordinator(logs) as coordinator:
        state = coordinator.last_txn[-1]
        coordinator.change(state, producer_epoch=state.producer_epoch + 1)
    return _expect(state, "epoch_rule")


def impossible_state(logs):
    """The log holds the state Dead, which a coordinator never writes."""
    with Coordinator(logs) as coordinator:
        state = coordinator.last_txn[-1]
        coordinator.insert_after(state, {0: state.encode(state=DEAD)})
    return _expect(state, "impossible_state_on_disk", "coordinator_state/illegal_transition")


def _register_id(logs, belongs, **changes):
    with Coordinator(logs) as coordinator:
        last = coordinator.last_txn[-1]
        name = coordinator.name("planted", last.partition, belongs)
        state = replace(last, transactional_id=name, producer_epoch=0, **changes)
        value = state.encode(state=EMPTY, partitions=None, start_ms=-1, last_update_ms=last.time_ms)
        coordinator.insert_after(state, {0: value})
    return state


def forgotten_producer_id(logs):
    """An id begins a transaction, and then gets another producer id as if it were new (KAFKA-18137)."""
    with Coordinator(logs) as coordinator:
        first, *_, last = coordinator.last_txn
        begun = last.encode(state=ONGOING, partitions=first.partitions, start_ms=last.time_ms)
        state = replace(last, producer_id=888_888, producer_epoch=0)
        empty = state.encode(state=EMPTY, partitions=None, start_ms=-1)
        coordinator.insert_after(last, {0: begun, 1: empty})
    return _expect(state, "forgotten_producer_id")


def wrong_partition(logs):
    """A record is in a partition that its id does not hash to."""
    return _expect(_register_id(logs, belongs=False, producer_id=888_888), "wrong_partition")


def producer_id_shared(logs):
    """Two transactional ids have the same producer id (KAFKA-15552)."""
    state = _register_id(logs, belongs=True)
    return expect("coordinator_state/producer_id_shared", producer_id=state.producer_id)


def timeout_changed(logs):
    """The timeout changes between Ongoing and Prepare*."""
    with Coordinator(logs) as coordinator:
        for state in coordinator.last_txn[-2:]:
            coordinator.change(state, timeout_ms=state.timeout_ms + 1_234)
    return _expect(state, "timeout_changed")


def prepare_with_all_markers(logs):
    """Every marker was written, but Complete* was not, although the coordinator kept running."""
    with Coordinator(logs) as coordinator:
        state = coordinator.last_txn[-1]
        coordinator.drop(state)
        coordinator.keep_running(state.partition)
    return _expect(state, "prepare_with_all_markers")


def double_epoch_bump(logs):
    """Fencing raises the epoch by two (KAFKA-19367). The metadata log is removed, because it proves the fix."""
    shutil.rmtree(logs.folder("__cluster_metadata", 0))
    with Coordinator(logs) as coordinator:
        states, txns = coordinator.find_last_user_txn()
        coordinator.fence(states, txns)
    return _expect(states[-1], "double_epoch_bump|epoch_rule")
