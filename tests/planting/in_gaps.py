"""Plants missing or restarted sequence numbers, once for each cause (`sequence_gap`)."""

from tests.planting.transactions import find_middle_txn
from tests.property.model_output import producer_state
from tests.support import log_layout
from tests.support.builders import Rec

PRODUCER_ID, OTHER_PRODUCER_ID = 778_001, 778_002


def _append(log, sequence, producer_id=PRODUCER_ID, epoch=0, **fields):
    row = log[-1].make_next([Rec(b"k", b"%d of %d" % (sequence, producer_id))], after_ms=10)
    log.append(row.set(producer_id=producer_id, epoch=epoch, sequence=sequence, **fields))
    return log.save()


def _start_producer(logs):
    """Appends the producer's first batch, and then a batch of another producer."""
    return _append(_append(logs.read_user_logs()[0], 0), 0, OTHER_PRODUCER_ID)


def _expect(log, label="lost", severity="major"):
    place = {"producer_id": PRODUCER_ID, "first_offset": log[-1].base_offset}
    return log.expect(f"sequence_gap/{label}", severity=severity, **place)


def lost_batch(logs):
    """A batch in the middle of a transaction is lost."""
    txn, log = find_middle_txn(logs, min_batches=3)
    del log[txn.data[1]]
    return txn.save().expect("sequence_gap/lost")


def gap_unexplained(logs):
    """Four numbers are missing, and nothing happened to the partition."""
    return _expect(_append(_start_producer(logs), 5))


def gap_at_leader_change(logs):
    """The next leader never received four records."""
    log = _start_producer(logs)
    return _expect(_append(log, 5, leader_epoch=log[-1].leader_epoch + 1))


def gap_after_expiry(logs):
    """A snapshot between the two batches no longer lists the producer."""
    log = _append(_start_producer(logs), 5)
    others = [(row.base_offset, row.to_entry()) for row in log if row.producer_id != PRODUCER_ID]
    log.write_file(log[-1].base_offset, "snapshot", log_layout.snapshot(producer_state(others)[0]))
    return _expect(log)


def gap_at_epoch_bump(logs):
    """A new epoch begins at sequence 5."""
    return _expect(_append(_start_producer(logs), 5, epoch=1), "reset", "info")


def gap_of_first_batch(logs):
    """The first request of a producer was refused (KAFKA-15591)."""
    return _expect(_append(logs.read_user_logs()[0], 17), severity="info")


def behind_log_start(logs):
    """DeleteRecords removed the first batch, and the broker forgot the producer."""
    log = _append(_start_producer(logs), 5)
    log.set_checkpoint("log-start", log[-2].base_offset)


def behind_cleaner(logs):
    """The cleaner compacted the partition up to the second batch."""
    log = _append(_start_producer(logs), 5)
    log.set_checkpoint("cleaner", log[-2].base_offset)


def wraparound(logs):
    log = _append(logs.read_user_logs()[0], 2**31 - 1)
    _append(log, 0).set_checkpoint("log-start", 1)


def next_number(logs):
    _append(_start_producer(logs), 1)


CAUSES = {
    gap_unexplained: "unexplained",
    gap_at_leader_change: "leader change",
    gap_after_expiry: "producer expiry",
    gap_at_epoch_bump: "epoch bump",
    gap_of_first_batch: "first batch",
}
"""The probable cause that the finding has to name (`pipeline.detect.sequence_gap.CAUSES`)."""
TWINS = (next_number, behind_log_start, behind_cleaner, wraparound)
"""Similar logs in which nothing is lost."""
