"""Plants hanging transactions, duplicate batches and writes of fenced producers."""

import shutil
from dataclasses import replace

from tests.planting.copied import read_snapshot
from tests.planting.expected import Planted
from tests.planting.transactions import (
    TOPIC,
    Coordinator,
    NewProducer,
    find_last_txn,
    find_middle_txn,
    list_user_txns,
)
from tests.support import log_layout
from tests.support.builders import COMMIT, EMPTY, ONGOING

UNKNOWN_PRODUCER_ID = 777_777
ORPHAN, MISSING_MARKER = "hanging_transaction/orphan_producer", "marker_audit/missing"


def _append_orphan(logs):
    txn, log = find_last_txn(logs)
    log.append(log[txn.data[-1]].set(producer_id=UNKNOWN_PRODUCER_ID, epoch=0, sequence=0))
    return log.save()


def orphan_producer(logs):
    """A partition ends with an open transaction of a producer id that no transactional id owns."""
    log = _append_orphan(logs)
    return log.expect(ORPHAN, producer_id=UNKNOWN_PRODUCER_ID, first_offset=log[-1].base_offset)


def pinned(logs):
    """Such a transaction holds back the last stable offset."""
    log = _append_orphan(logs)
    return log.expect("lso_pinned/pinned", ORPHAN, first_offset=log[-1].base_offset)


def _lose_last_marker(logs, label):
    txn, log = find_last_txn(logs)
    del log[txn.marker]
    offset = log.save()[txn.data[0]].base_offset
    return txn, txn.expect(f"hanging_transaction/{label}", MISSING_MARKER, first_offset=offset)


def not_in_transaction(logs):
    """A producer's last marker never reached a partition, but its coordinator completed the transaction."""
    return _lose_last_marker(logs, "not_in_transaction")[1]


def owner_not_copied(logs):
    """The last marker is lost, and the owner's coordinator partition is not in the copy."""
    txn, expected = _lose_last_marker(logs, "owner_not_copied")
    shutil.rmtree(logs.folder(TOPIC, Coordinator(logs).find_history(txn.producer_id)[0].partition))
    return Planted(expected.must | {"severity": "info"}, may=[])


def epoch_mismatch(logs):
    """The last marker is lost, and the owner's next instance adds the partition to a new transaction."""
    txn, expected = _lose_last_marker(logs, "epoch_mismatch")
    with Coordinator(logs) as coordinator:
        last = coordinator.find_history(txn.producer_id)[-1]
        end_ms = coordinator.rows[last.partition][-1].time_ms
        for time_ms, state in (
            (end_ms + 50, replace(last, state=EMPTY, partitions=None, start_ms=-1)),
            (
                end_ms + 60,
                replace(last, state=ONGOING, partitions=[txn.log.name], start_ms=end_ms + 60),
            ),
        ):
            value = state.encode(producer_epoch=last.producer_epoch + 1, last_update_ms=time_ms)
            coordinator.insert(last.partition, None, last.transactional_id, value, time_ms)
    return expected


def _reopen_txn(logs, lost_states, lost_markers=None):
    """Removes the last records of a transaction, and some or all of its markers. Its coordinator keeps running."""
    with Coordinator(logs) as coordinator:
        states, txns = coordinator.find_last_user_txn()
        coordinator.drop(*states[-lost_states:])
        coordinator.keep_running(states[0].partition)
    for txn in txns[:lost_markers]:
        del txn.log[txn.marker]
        txn.save()
    return txns[0]


def prepare_stuck(logs):
    """The coordinator decided, but one marker and Complete* were never written."""
    txn = _reopen_txn(logs, lost_states=1, lost_markers=1)
    return txn.expect("hanging_transaction/prepare_stuck", MISSING_MARKER)


def past_deadline(logs):
    """A transaction is still Ongoing a minute after its timeout. Its other partitions may be reported too."""
    name = "hanging_transaction/past_deadline"
    return _reopen_txn(logs, lost_states=2).expect(name, name)


def last_epoch(logs):
    """A transaction begins at the last epoch, and its coordinator writes nothing more."""
    _, log = find_last_txn(logs)
    NewProducer(logs, epoch=32_767).begin(log)
    return log.expect("hanging_transaction/last_epoch", first_offset=log[-1].base_offset)


def lost_commit(logs):
    """A COMMIT marker is lost, and the producer's next transaction is open."""
    _, log = find_last_txn(logs)
    producer = NewProducer(logs)
    producer.run(COMMIT, log, has_markers=False)
    producer.begin(log)
    return log.expect(
        "hanging_transaction/lost_commit", MISSING_MARKER, first_offset=log[-2].base_offset
    )


def snapshot_only(logs):
    """Retention removed the batches of an open transaction, but the snapshots still hold it."""
    log = next(log for log in logs.read_user_logs() if len(log.segments) > 1)
    log.remove_segment(0)
    first = logs.rows(*log.name)[0]
    start = first.base_offset
    entry = (UNKNOWN_PRODUCER_ID, 0, 0, start - 2, 0, first.base_ms, -1, start - 2)
    for file in log.folder.glob("*.snapshot"):
        file.write_bytes(log_layout.snapshot([*read_snapshot(file), entry]))
    log.set_checkpoint("log-start", start)
    log.write_leader_epochs([(first.leader_epoch, start)])
    return log.expect("hanging_transaction/snapshot_only", producer_id=UNKNOWN_PRODUCER_ID)


def exact_duplicate(logs):
    """A batch is in the log twice."""
    txn, log = find_middle_txn(logs)
    log.insert(txn.data[-1], log[txn.data[-1]])
    return txn.save().expect("duplicate_batch/exact")


def overlapping_duplicate(logs):
    """A batch repeats the last sequence number of the one before it."""
    txn, log = find_middle_txn(logs, min_last_records=2)
    last = log[txn.data[-1]]
    repeat = last.make_next(producer_id=txn.producer_id, epoch=last.epoch, attributes=0x10)
    log.insert(txn.data[-1] + 1, repeat.set(sequence=last.next_sequence - 1))
    return txn.save().expect("duplicate_batch/overlap")


def epoch_regressed(logs):
    """A batch of a fenced instance follows the data of its successor, inside the same transaction."""
    txn = next(txn for txn in list_user_txns(logs) if txn.log[txn.data[-1]].epoch > 0)
    last = txn.log[txn.data[-1]]
    txn.log.insert(txn.data[-1] + 1, last.set(epoch=last.epoch - 1, sequence=500_000))
    allowed = ("zombie_write/after_fence", "sequence_gap", "content_duplicate")
    return txn.save().expect("zombie_write/epoch_regressed", *allowed)


def after_fence(logs):
    """An id restarts with a higher epoch, and a batch of the old instance opens the new one's transaction."""
    with Coordinator(logs) as coordinator:
        states, txns = coordinator.find_last_user_txn()
        first, epoch = states[0], states[0].producer_epoch + 1
        for state in states:
            coordinator.change(state, producer_epoch=epoch)
        empty = first.encode(state=EMPTY, producer_epoch=epoch, partitions=None, start_ms=-1)
        coordinator.insert_after(replace(first, index=first.index - 1), {0: empty})
    for txn in txns:
        log, old = txn.log, txn.log[txn.data[0]]
        for index in txn.data:
            log[index] = log[index].set(epoch=epoch, sequence=log[index].sequence - old.sequence)
        log[txn.marker] = log[txn.marker].set(epoch=epoch)
        if txn is txns[0]:
            log.insert(txn.data[0], old)
        log.save()
    return txns[0].expect(
        "zombie_write/after_fence", "write_outside_transaction", "content_duplicate"
    )


def shared_marker(logs):
    """The same, but the coordinators' logs are not in the copy."""
    place = after_fence(logs).must
    for partition in Coordinator(logs).rows:
        shutil.rmtree(logs.folder(TOPIC, partition))
    return Planted(
        place | {"code": "mixed_epochs", "class": "shared_marker"},
        may=[{"code": "content_duplicate"}],
    )
