"""A worker of a distributed Kafka Connect cluster."""

import json
import urllib.request
from collections.abc import Mapping
from pathlib import Path
from typing import Any
from urllib.error import HTTPError

from tests.lab import artifacts
from tests.lab.broker import HOST, find_free_port
from tests.lab.lab import wait_until
from tests.lab.program import Program, write_properties

VERSION = "4.3.1"
INTERNAL_PARTITIONS = {"config": 1, "offset": 2, "status": 1}
"""The partitions of each topic `GROUP-NAME` in which the workers keep their state."""
_MAIN = "org.apache.kafka.connect.cli.ConnectDistributed"


class Worker(Program):
    """One worker with JSON converters, and its REST interface."""

    def __init__(
        self, folder: Path, bootstrap: str, group: str, settings: Mapping[str, object]
    ) -> None:
        self._rest = f"http://{HOST}:{find_free_port()}"
        defaults: dict[str, object] = {
            "bootstrap.servers": bootstrap,
            "group.id": group,
            "listeners": self._rest,
            "scheduled.rebalance.max.delay.ms": 0,
            "key.converter": "org.apache.kafka.connect.json.JsonConverter",
            "value.converter": "org.apache.kafka.connect.json.JsonConverter",
        }
        for name, partitions in INTERNAL_PARTITIONS.items():
            defaults[f"{name}.storage.topic"] = f"{group}-{name}"
            defaults[f"{name}.storage.replication.factor"] = 1
            if name != "config":
                defaults[f"{name}.storage.partitions"] = partitions
        file = write_properties(folder / "worker.properties", {**defaults, **settings})
        super().__init__(artifacts.fetch_clients(VERSION), folder, _MAIN, file)

    def ask(self, path: str, body: object = None, method: str = "GET") -> Any:
        """Returns the response of the REST interface, or None while it is not ready."""
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(
            self._rest + path, data, {"Content-Type": "application/json"}, method=method
        )
        try:
            with urllib.request.urlopen(request, timeout=30) as answer:
                return json.loads(answer.read() or b"true")
        except HTTPError as error:
            print(method, path, error.read().decode())
            return None
        except OSError:
            return None

    def change(self, connector: str, part: str, body: object = None, method: str = "PUT") -> None:
        """Repeats a request until the worker accepts it."""
        path = f"/connectors/{connector}/{part}"
        wait_until(lambda: self.ask(path, body, method) is not None, [self], timeout_s=300)

    def list_task_states(self, connector: str) -> list[str]:
        status = self.ask(f"/connectors/{connector}/status") or {}
        return [task["state"] for task in status.get("tasks", ())]
