"""Java producers and outbox relays on three brokers, under faults that lose or repeat acknowledged sends.

`python -m tests.lab.producers.life VERSION FILE.tar.xz` stores such a life. No log is edited.

    logs/           the disks of the stopped brokers
    NAME.csv        what a producer was told, or PostgreSQL's export of an outbox
    received.json   the id, partition and offset of each record that a read_committed consumer got, by topic
"""

import json
import shutil
import sys
import tarfile
import tempfile
import time
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, closing, contextmanager
from itertools import count
from pathlib import Path
from typing import NamedTuple

from kafka import KafkaAdminClient

from tests.lab.broker import Cluster
from tests.lab.clients import consume_records
from tests.lab.copying import copy
from tests.lab.driver import Driver
from tests.lab.lab import Lab, wait_until
from tests.lab.postgres import Postgres, run_postgres
from tests.lab.producers.outboxes import Outbox, PolledOutbox
from tests.lab.proxy import Api, Proxy

MAX_DELAY_S = 5
_PARTITIONS = (0, 1)
_SETTINGS = {
    "unclean.leader.election.enable": "true",
    "auto.leader.rebalance.enable": "false",
    "broker.session.timeout.ms": 15_000,
    "replica.lag.time.max.ms": 60_000,
}


class Design(NamedTuple):
    """The settings of a producer, and `min.insync.replicas` of its topic."""

    min_in_sync: int
    settings: str = ""


DESIGNS = {
    "acks_one": Design(1, "acks=1"),
    "not_idempotent": Design(2, "enable.idempotence=false"),
    "one_in_sync": Design(1),
    "transactions_one_in_sync": Design(1, "transactional.id=one-in-sync"),
    "impatient": Design(2, "request.timeout.ms=4000 delivery.timeout.ms=5000"),
    "polled_outbox": Design(1, "acks=1"),
    "idempotent": Design(2),
    "transactions": Design(2, "transactional.id=two-in-sync transaction.timeout.ms=300000"),
    "marked_outbox": Design(2),
}
CORRECT = ("idempotent", "transactions", "marked_outbox")
OUTBOXES = {"polled_outbox": PolledOutbox, "marked_outbox": Outbox}


class Life:
    """Broker 1 is the controller. Brokers 2 and 3 have the replicas of all producers' topics."""

    def __init__(self, lab: Lab, proxy: Proxy, postgres: Postgres, driver: Driver) -> None:
        self.lab = lab
        self.postgres = postgres
        self._proxy = proxy
        self._driver = driver
        self._numbers = count(1000)
        self._outboxes = {name: kind(postgres, name) for name, kind in OUTBOXES.items()}
        self._second, self._third = lab.cluster.brokers[1:]

    def create_producers(self) -> None:
        bootstrap = self.lab.cluster.bootstrap
        with closing(KafkaAdminClient(bootstrap_servers=bootstrap)) as admin:
            for name, design in DESIGNS.items():
                options = {
                    "assignments": {partition: [2, 3] for partition in _PARTITIONS},
                    "configs": {"min.insync.replicas": str(design.min_in_sync)},
                }
                admin.create_topics({name: options}, wait_for_metadata=True)
        for name, design in DESIGNS.items():
            self._tell(name, "create", f"bootstrap.servers={bootstrap}", *design.settings.split())

    def work(self) -> None:
        self._send(DESIGNS)
        self._flush(DESIGNS)

    def abort_transactions(self) -> None:
        """One is sent again, and one is given up."""
        repeated = self._make_ids()
        self._tell("transactions", "abort", *repeated)
        self._tell("transactions", "send", *repeated)
        self._tell("transactions", "abort", *self._make_ids())

    def commit_rows_late(self) -> None:
        """The relays run while rows with lower positions are not yet committed."""
        inserts = [outbox.format_insert(self._make_ids()) for outbox in self._outboxes.values()]
        with self.postgres.keep_open("; ".join(inserts), "postgres"):
            self.work()

    def lose_answers(self) -> None:
        """A broker writes one request of each producer, whose connection breaks before the answer."""
        for name in DESIGNS:
            ids = self._make_ids()
            request = self._proxy.hold(Api.PRODUCE, ids[-1])
            self._send_ids(name, ids)
            request.deliver()
            request.disconnect()
            self._flush([name])

    def lose_leader(self) -> None:
        """The leader is killed while its follower is paused, but still in sync."""
        self._third.pause()
        for _ in range(3):
            self._send(DESIGNS)
            self._flush(name for name, design in DESIGNS.items() if design.settings == "acks=1")
        self._second.kill()
        self._third.resume()
        self._wait_for_only_replica(3)
        self._restart()

    def elect_unclean(self) -> None:
        """The leader works alone, and is then killed. Its former follower comes back first."""
        self._second.stop()
        self._wait_for_only_replica(3)
        for _ in range(2):
            self._send(DESIGNS)
            self._flush(name for name, design in DESIGNS.items() if design.min_in_sync == 1)
        self._third.kill()
        self._second.start()
        self._wait_for_only_replica(2)
        self._restart()

    def write_results(self, folder: Path) -> None:
        """Writes all of a recording but the logs."""
        folder.mkdir()
        received = {name: list(self._consume(name)) for name in DESIGNS}
        (folder / "received.json").write_text(json.dumps(received))
        for name in DESIGNS:
            if name in self._outboxes:
                (folder / f"{name}.csv").write_text(self._outboxes[name].export())
            else:
                shutil.copy(self._driver.folder / f"{name}.csv", folder)

    def copy_stopped(self, folder: Path) -> None:
        self._driver.kill()
        self.lab.stop()
        copy(self.lab.cluster, folder / "logs")

    def _consume(self, topic: str) -> Iterator[tuple[str, int, int]]:
        for partition in _PARTITIONS:
            for record in consume_records(self.lab, topic, partition):
                yield json.loads(record.value())["id"], partition, record.offset()

    def _make_ids(self) -> list[str]:
        return [f"event-{next(self._numbers)}" for _ in range(5)]

    def _send(self, names: Iterable[str]) -> None:
        for name in names:
            self._send_ids(name, self._make_ids())

    def _send_ids(self, name: str, ids: list[str]) -> None:
        if outbox := self._outboxes.get(name):
            self.postgres.execute(outbox.format_insert(ids))
            ids = outbox.take_ids()
        self._tell(name, "send", *ids)

    def _flush(self, names: Iterable[str]) -> None:
        for name in names:
            self._tell(name, "flush")
            if outbox := self._outboxes.get(name):
                outbox.confirm()

    def _tell(self, *words: str) -> None:
        assert self._driver.ask(" ".join(words)) == "ok"

    def _wait_for_only_replica(self, node: int) -> None:
        wait_until(
            lambda: all(
                list(log.in_sync_replicas) == [node]
                for log in self.lab.list_partitions()
                if log.topic in DESIGNS
            ),
            pause_s=1,
        )

    def _restart(self) -> None:
        self.lab.start()
        wait_until(self.lab.is_in_sync, pause_s=1)
        self._flush(DESIGNS)


@contextmanager
def live(version: str, scratch: Path) -> Iterator[Life]:
    """Yields after the last send, while the brokers and PostgreSQL still run."""
    with ExitStack() as stack:
        proxy = stack.enter_context(closing(Proxy()))
        cluster = Cluster(
            version, scratch / "lab", nodes=3, controllers=1, settings=_SETTINGS, proxy=proxy
        )
        lab = Lab(cluster)
        stack.callback(lab.kill)
        lab.start()
        driver = Driver(Path(__file__).with_name("Senders.java"), version, scratch / "senders")
        stack.callback(driver.kill)
        driver.start()
        life = Life(lab, proxy, stack.enter_context(run_postgres()), driver)
        for step in (
            life.create_producers,
            life.abort_transactions,
            life.commit_rows_late,
            life.lose_answers,
            life.lose_leader,
            life.elect_unclean,
        ):
            step()
            life.work()
        time.sleep(2 * MAX_DELAY_S)  # Even the last row of an outbox is then due.
        yield life


def record(version: str, scratch: Path, file: Path) -> None:
    folder = scratch / "recording"
    with live(version, scratch) as life:
        life.write_results(folder)
        life.copy_stopped(folder)
    with tarfile.open(file, "w:xz") as archive:
        for path in sorted(folder.iterdir()):
            archive.add(path, path.name)


if __name__ == "__main__":
    logs = Path(tempfile.mkdtemp(prefix="producers-"))
    print(f"The programs write their logs to {logs}", flush=True)
    record(sys.argv[1], logs, Path(sys.argv[2]))
