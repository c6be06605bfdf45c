"""A short life of three brokers whose clocks differ, with requests that arrive after their sender has repeated them.

The proxy only delays requests. The truth is what the client was told, and what a read_committed consumer gets.
"""

import subprocess
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from itertools import count
from pathlib import Path
from threading import Event

from tests.lab.broker import Cluster
from tests.lab.clients import consume_records
from tests.lab.driver import Driver
from tests.lab.lab import Lab
from tests.lab.proxy import Api, Hold, Proxy
from tests.support.downloads import find_program

SHIFTS_S = (0, -180, 20)
"""By how much the clock of each broker is ahead."""
TOPICS = ("debits", "credits")
IDS = ("transfer-a", "transfer-b", "transfer-c")
"""Each has another partition of `__transaction_state`."""
_SETTINGS = {
    "transaction.state.log.num.partitions": 3,
    "auto.leader.rebalance.enable": "false",
    "broker.session.timeout.ms": 30_000,
}
_LATE_S = 3


class NetworkLife:
    """The running cluster and its application.

    Attributes:
        told: For the value of each transaction, `committed`, `aborted` or `failed`.
    """

    def __init__(self, lab: Lab, proxy: Proxy, client: Driver) -> None:
        self.lab = lab
        self.told: dict[str, str] = {}
        self._proxy = proxy
        self._client = client
        self._numbers = count()

    def work(self, rounds: int) -> None:
        """Runs ordinary transactions of all ids. Every fourth round is aborted."""
        for number in range(rounds):
            for transactional_id in IDS:
                self._end(self._begin(transactional_id, commits=number % 4 != 2))

    @contextmanager
    def working(self) -> Iterator[None]:
        """Keeps the application busy during a block."""
        is_over = Event()

        def keep_working() -> None:
            while not is_over.wait(0.05):
                self.work(1)

        with ThreadPoolExecutor(1) as pool:
            worker = pool.submit(keep_working)
            try:
                yield
            finally:
                is_over.set()
                worker.result()

    def repeat_marker_late(self, transactional_id: str) -> None:
        """The coordinator sends a marker again, and its first request arrives when nothing is open."""
        hold = self._commit_with_retry(transactional_id, Api.WRITE_TXN_MARKERS, "credits")
        time.sleep(_LATE_S)
        hold.deliver()

    def repeat_commit_late(self, transactional_id: str) -> None:
        """The client's first commit request arrives between the debit and the credit of its next transaction."""
        commit = self._commit_with_retry(transactional_id, Api.END_TXN, transactional_id)
        credit = self._proxy.hold(Api.PRODUCE, "credits:")
        value = self._begin(transactional_id)
        credit.wait()
        commit.deliver()
        time.sleep(_LATE_S)
        credit.release()
        self._end(value)

    def pause_broker(self, node: int) -> None:
        broker = self.lab.cluster.brokers[node - 1]
        broker.pause()
        value = self._begin(IDS[0])
        time.sleep(_LATE_S)
        broker.resume()
        self._end(value)

    def find_damage(self) -> set[tuple[str, int]]:
        """Returns the topic and offset of each record that consumers get although its commit did not succeed."""
        committed = sorted(value for value, outcome in self.told.items() if outcome == "committed")
        damage = set()
        for topic in TOPICS:
            records = consume_records(self.lab, topic, 0)
            values = {row.offset(): row.value().decode().partition(":")[2] for row in records}
            assert sorted(filter(committed.__contains__, values.values())) == committed
            damage |= {(topic, at) for at, value in values.items() if value not in committed}
        return damage

    def _commit_with_retry(self, transactional_id: str, api: Api, containing: str) -> Hold:
        """Breaks the connection of one request of a commit, and returns that request."""
        for other_id in IDS:
            self.lab.wait_for_state(other_id, "CompleteCommit")
        hold = self._proxy.hold(api, containing)
        value = self._begin(transactional_id)
        hold.disconnect()
        self._end(value)
        self.lab.wait_for_state(transactional_id, "CompleteCommit")
        return hold

    def _begin(self, transactional_id: str, *, commits: bool = True) -> str:
        value = f"v{next(self._numbers)}"
        self._client.write_line(f"{transactional_id} {value} {'commit' if commits else 'abort'}")
        return value

    def _end(self, value: str) -> None:
        self.told[value] = self._client.read_line()


@contextmanager
def run_network_life(version: str, folder: Path) -> Iterator[NetworkLife]:
    """Starts the brokers and the application. The leader of `debits` has the slow clock."""
    with closing(Proxy()) as proxy:
        cluster = Cluster(version, folder, nodes=3, controllers=1, settings=_SETTINGS, proxy=proxy)
        for broker, shift_s in zip(cluster.brokers, SHIFTS_S, strict=True):
            if shift_s:
                broker.environment = {"LD_PRELOAD": _build_shift(broker.folder, shift_s)}
        lab = Lab(cluster)
        source = Path(__file__).with_name("Transfers.java")
        client = Driver(source, version, folder / "client", cluster.bootstrap)
        try:
            lab.start()
            lab.ask.create_replicated("debits", [2, 3, 1])
            lab.ask.create_replicated("credits", [3, 1, 2])
            client.start()
            yield NetworkLife(lab, proxy, client)
        finally:
            client.kill()
            lab.kill()


def _build_shift(folder: Path, shift_s: int) -> str:
    library = folder / "shift.so"
    source = Path(__file__).with_name("shift.c")
    options = ["-std=gnu23", "-shared", "-fPIC", f"-DSHIFT_SECONDS={shift_s}"]
    subprocess.run([find_program("gcc"), *options, "-o", library, source], check=True)
    return str(library)
