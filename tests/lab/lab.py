"""Audits copies of a running cluster, and compares the results with the brokers' own answers."""

import time
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

from kafka.errors import (
    CoordinatorLoadInProgressError,
    CoordinatorNotAvailableError,
    NotCoordinatorError,
)

from pipeline.bronze.cluster.client import Client
from pipeline.bronze.cluster.connection import load_connection
from pipeline.bronze.cluster.messages import PartitionInfo
from pipeline.replay.application import IdentifiedApplication, identify_application
from pipeline.settings.config import Config
from schemas import bronze
from tests.differential.replicas import Replica, find_best_replicas, read_committed_offsets
from tests.lab.broker import HOST, Cluster
from tests.lab.copying import copy
from tests.lab.program import Program
from tests.lab.questions import Questions
from tests.lab.raw import Raw, RawProducer
from tests.lab.routed import Routed
from tests.support import harness
from tests.support.score import is_alarm
from tests.support.shared_spark import run_together

# On one machine with one clock a second is enough; the defaults are for clusters.
GRACE_MS = 1_000
SKEW_MS = 500
COORDINATORS = 4
AUDIT_SETTINGS: dict[str, Any] = {
    "marker_grace_ms": GRACE_MS,
    "clock_skew_ms": SKEW_MS,
    "abort_scan_ms": 500,
    "transaction_state_partitions": COORDINATORS,
}
SETTLED_S = (GRACE_MS + SKEW_MS) / 1000 + 0.5
Finding = dict[str, Any]


def wait_until(
    condition: Callable[[], object],
    programs: Iterable[Program] = (),
    timeout_s: int = 90,
    pause_s: float = 0.2,
) -> None:
    """Waits for a condition. After the timeout it fails, and shows the output of the programs."""
    deadline = time.monotonic() + timeout_s
    while not condition():
        assert time.monotonic() < deadline, [program.read_output() for program in programs]
        time.sleep(pause_s)


class Fault(NamedTuple):
    """The columns of a finding that a test predicts."""

    code: str
    class_: str
    topic: str | None
    partition: int | None
    first_offset: int | None


def predict_hang(topic: str, partition: int, offset: int, class_: str) -> list[Fault]:
    """Returns the two faults of a hanging transaction at which read_committed consumers wait."""
    return [
        Fault("hanging_transaction", class_, topic, partition, offset),
        Fault("lso_pinned", "pinned", topic, partition, offset),
    ]


class AuditedCopy(NamedTuple):
    """A copy and what was found in it.

    Attributes:
        folder: It holds `logs/broker-<n>`.
        started_ms: When a live copy began, or None if the brokers were stopped.
        faults: Everything above `info`, and manual aborts.
        findings: All findings, with their advice.
    """

    folder: Path
    started_ms: int | None
    faults: set[Fault]
    findings: list[Finding]

    def find(self, code: str, **columns: object) -> Finding:
        """Returns the only finding that has this code and these values."""
        wanted = {"code": code} | {name.rstrip("_"): value for name, value in columns.items()}
        matches = [finding for finding in self.findings if wanted.items() <= finding.items()]
        assert len(matches) == 1, (wanted, self.faults)
        return matches[0]

    def read_offsets(self, group: str) -> dict[tuple[str, int], int | None]:
        """Returns what a group had committed according to the files."""
        return read_committed_offsets(self.folder)[group]

    def read_tables(self) -> harness.Audit:
        """Decodes the copy, and checks that nothing in it is taken for damage."""
        tables = harness.read(self.folder / "logs")
        assert tables.unreadable == []
        return tables

    def list_record_types(self, group: str) -> set[int]:
        rows = self.read_tables().read_rows(bronze.GROUP_METADATA, group_id=[group])
        return {row["record_type"] for row in rows}

    def list_applications(self) -> set[IdentifiedApplication]:
        """Returns the applications of all transactional ids except the lab's own."""
        ids = {row["transactional_id"] for row in self.read_tables().states}
        return {identify_application(name) for name in ids if not name.startswith("traffic")}


class Lab:
    """One cluster whose tests each have topics of their own.

    Attributes:
        expected: Topic -> what an audit has to find there by now.
    """

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.expected: dict[str, set[Fault]] = {}
        self._copies = 0
        self._unchecked: list[Callable[[], None]] = []
        self._topics: dict[str, int] = {}
        self._watched: dict[str, int] = {}
        self._raw: Raw | None = None
        self._routed: Routed | None = None
        self._questions: Questions | None = None
        self._traffic: list[RawProducer] = []

    @property
    def ask(self) -> Questions:
        if self._questions is None:
            self._questions = Questions(self.cluster)
        return self._questions

    @property
    def raw(self) -> Raw:
        """A connection to the first broker."""
        if self._raw is None:
            self._raw = Raw(HOST, self.cluster.brokers[0].port)
        return self._raw

    @property
    def routed(self) -> Routed:
        """Connections to whichever broker leads or coordinates."""
        if self._routed is None:
            self._routed = Routed(self.cluster)
        return self._routed

    def create_topic(self, name: str, partitions: int = 2, **settings: str) -> str:
        """Creates a topic. Checks compare its partitions with the broker's answers."""
        self.ask.create(name, partitions, **settings)
        self._topics[name] = partitions
        for producer in self._traffic:  # A deleted topic may have had the same name.
            producer.sequences = {key: n for key, n in producer.sequences.items() if key[0] != name}
        return name

    def create_placed_topic(self, name: str, nodes: Sequence[int]) -> str:
        """Creates a topic whose partitions lie on one broker each."""
        self.ask.create_placed(name, nodes)
        self._topics[name] = len(nodes)
        return name

    def watch(self, name: str, partitions: int) -> None:
        """Includes a topic in the checks that another program creates and writes to."""
        self._watched[name] = partitions

    def start(self) -> None:
        self.cluster.start()

    def stop(self) -> None:
        """Stops the brokers; connections are made anew after the next start."""
        self.disconnect()
        self.cluster.stop()

    def kill(self) -> None:
        """Kills the brokers, as a crash does."""
        self.disconnect()
        self.cluster.kill()

    def disconnect(self) -> None:
        for client in (self._raw, self._routed, self._questions):
            if client is not None:
                client.close()
        self._raw = self._routed = self._questions = None

    def settle(self) -> None:
        """Waits and writes, so that broker timestamps show that earlier events are no longer in flight."""
        self.write_traffic()
        time.sleep(SETTLED_S)
        self.write_traffic()

    def write_traffic(self) -> None:
        """Commits a transaction over all partitions through each coordinator.

        The audit reports nothing as missing from a running broker's file unless a later broker timestamp follows.
        """
        if not self._traffic:
            ids = [f"traffic-{number}" for number in range(COORDINATORS)]
            bumps = self.cluster.bumps
            self._traffic = [
                RawProducer(self.routed, transactional_id, bumps=bumps) for transactional_id in ids
            ]
        for producer in self._traffic:
            producer.raw = self.routed
            for topic, count in self._topics.items():
                if not producer.bumps:
                    producer.add(topic, *range(count))
                for partition in range(count):
                    producer.produce(topic, partition, 1)
            producer.end(commits=True)
        if self.cluster.version.startswith("2."):
            return  # DescribeTransactions came with 3.0.
        for producer in self._traffic:
            self.wait_for_state(producer.transactional_id, "CompleteCommit")

    def list_partitions(self) -> list[PartitionInfo]:
        with Client(load_connection(self.cluster.bootstrap)) as client:
            return list(client.read_metadata().partitions.values())

    def is_in_sync(self) -> bool:
        """Whether each partition has a leader, and all of its replicas are in sync."""
        return all(
            log.leader and len(log.in_sync_replicas) == len(log.replicas)
            for log in self.list_partitions()
        )

    def wait_for_reassignments(self) -> None:
        wait_until(lambda: not self.ask.list_reassignments())

    def wait_for_state(self, transactional_id: str, state: str) -> None:
        """Waits until the coordinator, whoever it is by now, says that an id is in a state."""
        end = time.monotonic() + 60
        while (current_state := self._fetch_state(transactional_id)) != state:
            assert time.monotonic() < end, (transactional_id, current_state)
            time.sleep(0.05)

    def _fetch_state(self, transactional_id: str) -> str:
        """Returns the state of an id, or "" while the brokers disagree about its coordinator."""
        try:
            return self.ask.fetch_state(transactional_id)
        except CoordinatorLoadInProgressError, CoordinatorNotAvailableError, NotCoordinatorError:
            self.ask.close()
            self._questions = None
            return ""

    def commit(self, producer: RawProducer) -> None:
        """Commits a transaction and waits until its markers are written."""
        producer.end(commits=True)
        self.wait_for_state(producer.transactional_id, "CompleteCommit")

    def write_orphan(self, topic: str) -> int:
        """Writes a batch to partition 0 with a producer id that no coordinator knows, and returns its offset."""
        orphan = RawProducer(self.routed, f"{topic}-orphan")
        orphan.producer_id = 424_242
        return orphan.produce(topic, 0)

    def write_duplicate(self, topic: str) -> int:
        """Commits one batch twice in partition 0, and returns the offset of the second copy.

        Once the broker has forgotten a producer, it accepts a retry of a stored batch as new.
        """
        producer = RawProducer(self.raw, f"{topic}-id")
        producer.add(topic, 0)
        batch = producer.batch(0)
        first = producer.send(topic, 0, batch)
        assert producer.send(topic, 0, batch) == first
        self.commit(producer)
        self.ask.configure(producer_id_expiration_ms="600")
        try:
            wait_until(lambda: self.ask.count_producers(topic, 0) == 0)
        finally:
            self.ask.configure(producer_id_expiration_ms="86400000")
        producer.add(topic, 0)
        again = producer.send(topic, 0, batch)
        assert again > first
        self.commit(producer)
        return again

    def take_live_copy(self) -> None:
        """Copies the running brokers at once. The next check audits that, so that no timeout of a broker passes now."""
        faults = set().union(*self.expected.values())
        self._unchecked.append(partial(self._check_copy, *self.take_copy(), faults))

    def check_live_copies(self) -> None:
        """Audits the copies of `take_live_copy` that no check has followed."""
        unchecked, self._unchecked = self._unchecked, []
        run_together(unchecked)

    def _check_copy(self, folder: Path, started_ms: int, faults: set[Fault]) -> None:
        assert self.audit(folder, started_ms).faults == faults, folder

    def check(self, topic: str, expected_faults: Iterable[Fault] = ()) -> AuditedCopy:
        """Copies the running brokers, audits, and compares with expectation and broker.

        Args:
            topic: The topic to check; faults without a topic count as well.
            expected_faults: All that has to be found there, now and in later copies.
        """
        self.expected[topic] = set(expected_faults)
        self.settle()
        broker_view = self._fetch_broker_view()
        copied = self.copy_and_audit(is_live=True)
        of_topic = {fault for fault in copied.faults if fault.topic in (topic, None)}
        assert of_topic == self.expected[topic]
        assert self._replay_view(copied) == broker_view
        return copied

    def check_stopped(self) -> AuditedCopy:
        """Stops the brokers, copies, audits, and compares with the expectation; they stay down."""
        broker_view = self._fetch_broker_view()
        self.stop()
        copied = self.copy_and_audit(is_live=False)
        assert copied.faults == set().union(*self.expected.values())
        assert self._replay_view(copied) == broker_view
        return copied

    def copy_and_audit(self, *, is_live: bool, config: Config | None = None) -> AuditedCopy:
        """Audits a new copy, and with it those of `take_live_copy`."""
        folder, started_ms = self.take_copy()
        audit = partial(self.audit, folder, started_ms if is_live else None, config)
        unchecked, self._unchecked = self._unchecked, []
        return run_together([audit, *unchecked])[0]

    def take_copy(self) -> tuple[Path, int]:
        """Copies the brokers without an audit. Returns the folder, and when the copy began in ms."""
        self._copies += 1
        folder = self.cluster.folder / f"copy-{self._copies}"
        return folder, copy(self.cluster, folder / "logs")

    def audit(
        self, folder: Path, started_ms: int | None, config: Config | None = None
    ) -> AuditedCopy:
        config = config or Config(copy_started_ms=started_ms, **AUDIT_SETTINGS)
        rows = harness.find(folder / "logs", config)
        faults = {
            Fault(row["code"], row["class"], row["topic"], row["partition"], row["first_offset"])
            for row in rows
            if is_alarm(row) or row["code"] == "manual_abort"
        }
        return AuditedCopy(folder, started_ms, faults, rows)

    def _fetch_broker_view(self) -> dict[tuple[str, int], object]:
        """Returns the ends and open transactions of each partition according to the brokers."""
        return {
            place: (*self.ask.fetch_ends(*place), self.ask.fetch_open_transactions(*place))
            for place in self._list_checked()
        }

    def _replay_view(self, copied: AuditedCopy) -> dict[tuple[str, int], object]:
        """Returns the ends and open transactions of each partition according to the copied files."""
        best = find_best_replicas(copied.folder)
        return {place: _replay_ends(best.get(place)) for place in self._list_checked()}

    def _list_checked(self) -> list[tuple[str, int]]:
        topics = self._topics | self._watched
        return [(topic, at) for topic, count in topics.items() for at in range(count)]


def _replay_ends(replica: Replica | None) -> tuple[int, int, set[tuple[int, int]]]:
    if replica is None:
        return 0, 0, set()
    end = replica.log_end_offset
    history = replica.replay(end)
    return history.find_last_stable_offset(end), end, set(history.open_offsets.items())
