"""Small histories of one data partition and one partition of `__transaction_state`. Times are ms after `NOW_MS`."""

from collections import Counter

from pipeline.settings.config import Config
from tests.support import builders, harness, log_layout
from tests.support.builders import ABORT, COMMIT, EMPTY, NOW_MS, ONGOING

TOPIC, STATE_TOPIC = "orders", "__transaction_state"
HERE, ELSEWHERE = ((TOPIC, 0),), (("other", 0),)
HOUR_MS = 3_600_000
OTHER = 7
"""A second producer id. The default one is 1."""
PREPARE = {COMMIT: builders.PREPARE_COMMIT, ABORT: builders.PREPARE_ABORT}
COMPLETE = {COMMIT: builders.COMPLETE_COMMIT, ABORT: builders.COMPLETE_ABORT}
TAGS = {0: {}, 2: {"version": 1, "client_transaction_version": 2}}
"""The fields of a coordinator record under each transaction.version."""


class Small:
    """The batches of both logs so far."""

    def __init__(self, id_prefix="writer"):
        self.id_prefix = id_prefix
        self.data, self.states = [], []
        self.state_end = 0
        self._sequences = Counter()

    def write(self, at, producer_id=1, *, epoch=0, **batch):
        """Appends one record to the data partition."""
        fields = {"producer_id": producer_id, "producer_epoch": epoch, "transactional": True}
        fields |= {
            "base_sequence": self._sequences[producer_id, epoch],
            "timestamp_ms": NOW_MS + at,
        }
        self._sequences[producer_id, epoch] += 1
        self.data.append(builders.batch(len(self.data), **fields | batch))

    def mark(self, at, producer_id=1, kind=COMMIT, *, epoch=0, **marker):
        """Appends one marker to the data partition."""
        marker |= {"producer_id": producer_id, "producer_epoch": epoch, "timestamp_ms": NOW_MS + at}
        self.data.append(builders.marker(len(self.data), kind, **marker))

    def state(self, at, kind, producer_id=1, *, epoch=0, lists=HERE, is_cleaned=False, **value):
        """Appends one record of the producer's transactional id. `is_cleaned` leaves a hole in its place."""
        if not is_cleaned:
            fields = {"producer_id": producer_id, "producer_epoch": epoch, "start_ms": NOW_MS + at}
            fields["partitions"] = lists if kind in (ONGOING, *PREPARE.values()) else ()
            entry = f"{self.id_prefix}-{producer_id}", builders.txn_value(kind, **fields | value)
            self.states.append(builders.txn_entry(self.state_end, *entry, timestamp_ms=NOW_MS + at))
        self.state_end += 1

    def transaction(self, at, producer_id=1, kind=COMMIT, *, epoch=0, version=0, has_marker=True):
        """Appends a whole transaction of 20 ms. Under version 2 its end raises the epoch."""
        self.state(at, ONGOING, producer_id, epoch=epoch, **TAGS[version])
        self.write(at + 2, producer_id, epoch=epoch)
        epoch += version == 2
        self.state(at + 10, PREPARE[kind], producer_id, epoch=epoch, **TAGS[version])
        if has_marker:
            self.mark(at + 15, producer_id, kind, epoch=epoch)
        self.state(at + 20, COMPLETE[kind], producer_id, epoch=epoch, **TAGS[version])

    def commit_regularly(self, from_ms, until_ms, producer_id=1, every_ms=5_000):
        for at in range(from_ms, until_ms, every_ms):
            self.transaction(at, producer_id)
        return self

    def decide(self, at, producer_id=1, lists=ELSEWHERE):
        """Appends only the coordinator's records of a commit."""
        for step, kind in enumerate((ONGOING, PREPARE[COMMIT], COMPLETE[COMMIT])):
            self.state(at + 10 * step, kind, producer_id, lists=lists)

    def write_to(self, root, *, data=None, states=None, is_clean=True, unacknowledged=0):
        """Writes each log to a broker of its own.

        `data` and `states` limit how many batches are copied. `unacknowledged` offsets at the end of each log lie above
        its high watermark.
        """
        logs = ((1, TOPIC, self.data[:data]), (2, STATE_TOPIC, self.states[:states]))
        for broker_id, topic, batches in logs:
            log = log_layout.LogDir(root, broker_id)
            log.segment(topic, 0, batches, base_offset=0)
            marks = {place: end - unacknowledged for place, end in log.log_ends.items()}
            log.finish(clean=is_clean, high_watermarks=marks)

    def write_one_broker(self, root, topic=TOPIC):
        """Writes both logs to one log directory, and returns it for the caller to finish."""
        log = log_layout.LogDir(root)
        log.segment(topic, 0, self.data)
        if self.states:
            log.segment(STATE_TOPIC, 0, self.states)
        return log

    def audit(self, root, **copy):
        """Writes the logs as `write_to` does, and returns their alarms."""
        self.write_to(root, **copy)
        return find_alarms(root)


def start(*producer_ids, at=-5_000, **value):
    """Returns a history in which these producers have called InitProducerId."""
    logs = Small()
    for producer_id in producer_ids:
        logs.state(at, EMPTY, producer_id, **value)
    return logs


def late_write(*, until_ms=HOUR_MS, **batch):
    """Producer 1 writes once more after its transaction. After that only the coordinator's log goes on."""
    logs = start(1, OTHER, at=-6_000)
    logs.transaction(0)
    logs.write(5_000, **batch)
    for at in range(10_000, until_ms, 20_000):
        logs.decide(at, OTHER)
    return logs


def find_alarms(root, **config):
    """Returns `code/class` of the findings above `info`."""
    findings = harness.find(root, Config(**config))
    return {f"{row['code']}/{row['class']}" for row in findings if row["severity"] != "info"}


def list_faults(root, **config):
    """Returns `code/class` of each finding that healthy logs do not have, whatever its severity."""
    return [f"{row['code']}/{row['class']}" for row in harness.find_faults(root, Config(**config))]


def list_findings(root, code, *columns):
    """Returns some columns of each finding of one detector."""
    return [tuple(map(row.get, columns)) for row in harness.find(root) if row["code"] == code]
