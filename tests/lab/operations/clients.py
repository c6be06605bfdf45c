"""Controls `Clients.java`."""

import json
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any

from tests.lab.broker import Cluster
from tests.lab.driver import Driver
from tests.lab.lab import wait_until
from tests.lab.raw import Refused

APPLICATIONS = ("shop", "sensor", "invoicer", "archiver", "counter")
TOPICS = ("orders", "ledger", "events", "invoices", "counts")
RELAYS = {"ledger": "invoices", "orders": "counts"}
"""The input and the output of `invoicer` and of `counter`."""


def wait_patiently(condition: Callable[[], object]) -> None:
    """Asks seldom and waits long, so that a trial also works on a busy machine."""
    wait_until(condition, timeout_s=400, pause_s=1)


class Clients:
    def __init__(self, cluster: Cluster, version: str, told: Path, seed: int) -> None:
        self._cluster, self._version, self._told, self._seed = cluster, version, told, seed
        self._lives: list[Driver] = []

    def start(self) -> None:
        source = Path(__file__).with_name("Clients.java")
        arguments = map(str, (self._cluster.bootstrap, self._told, len(self._lives), self._seed))
        driver = Driver(source, self._version, self._cluster.folder / "clients", *arguments)
        self._lives.append(driver)
        driver.start()

    def kill(self) -> None:
        for driver in self._lives:
            driver.kill()

    def order(self, *words: str) -> str:
        """Returns the answer to a command, or raises `Refused` with the client's exception."""
        status, _, answer = self._lives[-1].ask(" ".join(words)).partition(" ")
        if status != "ok":
            raise Refused(answer)
        return answer

    def wait_for_work(self, applications: Iterable[str] = APPLICATIONS, steps: int = 2) -> None:
        """Waits until each application has gone on."""
        goals = {name: self._count_steps(name) + steps for name in applications}
        wait_patiently(lambda: all(self._count_steps(name) >= goals[name] for name in goals))

    def _count_steps(self, application: str) -> int:
        return int(self.order("progress", application))

    def read_committed(self, topics: Iterable[str]) -> list[dict[str, Any]]:
        """Returns what a new read_committed consumer gets from each partition."""
        return list(json.loads(self.order("read", ",".join(topics))))
