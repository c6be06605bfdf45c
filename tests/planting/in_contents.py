"""Plants records that occur twice under different sequence numbers or epochs."""

from tests.support.builders import Rec

PRODUCER_ID = 777_001
VALUE = b"an order of the tests"


def _write_twice(logs, kind, severity, first, second, count=1):
    log = logs.read_user_logs()[0]
    records = [Rec(b"%d" % key, VALUE) for key in range(count)]
    log.append(log[-1].make_next(records, after_ms=1_000, **first))
    log.append(log[-1].make_next(records, **first | second))
    offset = log.save()[-1].base_offset
    return log.expect(kind, severity=severity, first_offset=offset)


def new_epoch(logs):
    """A client raised its epoch and resent what the broker already had (librdkafka #4953)."""
    first = {"producer_id": PRODUCER_ID, "epoch": 0, "sequence": 0}
    return _write_twice(logs, "duplicate_batch/new_epoch", "critical", first, {"epoch": 1})


def resent(logs):
    """A client got a new producer id and resent what the broker already had."""
    first = {"producer_id": PRODUCER_ID, "epoch": 0, "sequence": 0}
    second = {"producer_id": PRODUCER_ID + 1}
    return _write_twice(logs, "content_duplicate/resent", "major", first, second)


def resent_without_id(logs):
    """A client without idempotence sent a batch again."""
    return _write_twice(logs, "content_duplicate/resent", "minor", {}, {})


def repeated(logs):
    """An application sent its last records again after a restart."""
    first = {"producer_id": PRODUCER_ID, "epoch": 0, "sequence": 9}
    second = {"producer_id": PRODUCER_ID + 1, "sequence": 0, "after_ms": 5_000}
    return _write_twice(logs, "content_duplicate/repeated", "major", first, second, count=4)
