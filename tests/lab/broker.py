"""Real Kafka brokers on loopback."""

import base64
import random
import signal
import socket
import time
import uuid
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from kafka.protocol.metadata import MetadataRequest

from tests.lab import artifacts
from tests.lab.delays import Delay
from tests.lab.program import Program, run_tool, write_properties
from tests.lab.proxy import Proxy
from tests.lab.raw import Raw

HOST = "127.0.0.1"
START_SECONDS = 240
_PORTS = iter(random.SystemRandom().sample(range(20_000, 32_000), 12_000))
"""These lie below the ports that the system hands out, so no other test gets one while its broker is down."""
_SETTINGS: dict[str, Any] = {
    "offsets.topic.num.partitions": 4,
    "transaction.state.log.num.partitions": 4,
    "group.initial.rebalance.delay.ms": 0,
    "auto.create.topics.enable": "false",
    "log.index.size.max.bytes": 65536,
    "transaction.abort.timed.out.transaction.cleanup.interval.ms": 500,
    "log.cleaner.dedupe.buffer.size": 4 << 20,
    "log.initial.task.delay.ms": 500,
    "num.network.threads": 2,
    "num.io.threads": 4,
    "background.threads": 2,
}


class Broker(Program):
    """One node of a `Cluster`.

    Attributes:
        node: Its id, from 1.
        port: The port for clients, which stays the same after a restart.
        advertised_port: That of the cluster's proxy, or else `port`.
        disks: The log directories by their name in a copy: `disk-<n>`, or `.` if there is only one.
        is_paused: Whether it accepts connections without ever answering.
    """

    heap_mb = 256

    def __init__(self, cluster: Cluster, node: int) -> None:
        self._properties = cluster.folder / f"broker-{node}" / "server.properties"
        super().__init__(
            cluster.jars, self._properties.parent, "kafka.Kafka", str(self._properties)
        )
        self.cluster, self.node = cluster, node
        self.delays = cluster.delays
        names = ["."] if cluster.disks == 1 else [f"disk-{n + 1}" for n in range(cluster.disks)]
        self.disks = {name: self.folder / "data" / name for name in names}
        self.port, self.controller_port = find_free_port(), find_free_port()
        self.advertised_port = cluster.proxy.listen(HOST, self.port) if cluster.proxy else self.port
        self.is_paused = False

    @property
    def is_controller(self) -> bool:
        return self.cluster.controllers is None or self.node <= self.cluster.controllers

    def format(self) -> None:
        """Writes the settings and formats the log directory."""
        file = write_properties(self._properties, self._build_settings())
        if self.cluster.uses_zookeeper:
            return
        command = ["format", "-t", self.cluster.cluster_id, "-c", file]
        if self.cluster.transaction_version is not None:
            command += ["--feature", f"transaction.version={self.cluster.transaction_version}"]
        run_tool(self.jars, "kafka.tools.StorageTool", command)

    def kill(self) -> None:
        super().kill()
        self.is_paused = False

    def pause(self) -> None:
        """Freezes the broker, as a long garbage collection does."""
        self.send_signal(signal.SIGSTOP)
        self.is_paused = True

    def resume(self) -> None:
        """Lets the broker continue, with the requests that were sent meanwhile."""
        self.send_signal(signal.SIGCONT)
        self.is_paused = False

    def read_cleaned_offsets(self) -> dict[tuple[str, int], int]:
        """Returns how far the cleaner has compacted each partition."""
        lines = (self.disks["."] / "cleaner-offset-checkpoint").read_text().splitlines()[2:]
        return {(topic, int(at)): int(offset) for topic, at, offset in map(str.split, lines)}

    def _build_settings(self) -> Mapping[str, Any]:
        nodes = self.cluster.brokers
        replicas = len(nodes)
        settings = {
            **_SETTINGS,
            "offsets.topic.replication.factor": replicas,
            "transaction.state.log.replication.factor": replicas,
            "transaction.state.log.min.isr": min(replicas, 2),
            "default.replication.factor": replicas,
            "min.insync.replicas": min(replicas, 2),
            **self.cluster.settings,
            "log.dirs": ",".join(map(str, self.disks.values())),
            "advertised.listeners": f"PLAINTEXT://{HOST}:{self.advertised_port}",
        }
        if self.cluster.uses_zookeeper:
            return settings | {
                "broker.id": self.node,
                "listeners": f"PLAINTEXT://{HOST}:{self.port}",
            }
        roles = "broker"
        listeners = f"PLAINTEXT://{HOST}:{self.port}"
        voters = {node.node: node.controller_port for node in nodes if node.is_controller}
        if self.is_controller:
            roles += ",controller"
            listeners += f",CONTROLLER://{HOST}:{self.controller_port}"
        elif proxy := self.cluster.proxy:
            voters = {node: proxy.listen(HOST, port) for node, port in voters.items()}
        return settings | {
            "node.id": self.node,
            "process.roles": roles,
            "controller.listener.names": "CONTROLLER",
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT",
            "listeners": listeners,
            "controller.quorum.voters": ",".join(
                f"{node}@{HOST}:{port}" for node, port in voters.items()
            ),
        }


class Cluster:
    """Brokers of one Kafka version, which write into a new folder.

    Args:
        controllers: How many of the first nodes are also controllers, or None for all.
        disks: The number of log directories of each broker.
        transaction_version: The feature level to format with, or None for the version's default.
        settings: Added to the settings of every broker.
        proxy: Clients and brokers reach the brokers through it.
        delays: Every broker loads them.
    """

    def __init__(
        self,
        version: str,
        folder: Path,
        *,
        nodes: int = 1,
        controllers: int | None = None,
        disks: int = 1,
        transaction_version: int | None = None,
        settings: Mapping[str, Any] | None = None,
        proxy: Proxy | None = None,
        delays: Sequence[Delay] = (),
    ) -> None:
        self.proxy = proxy
        self.delays = delays
        self.controllers = controllers
        self.version, self.folder, self.disks = version, folder, disks
        self.transaction_version = transaction_version
        self.settings = dict(settings or {})
        self.jars = artifacts.fetch_broker(version)
        # A first letter of the base64 text that is a dash would read as an option.
        self.cluster_id = "A" + base64.urlsafe_b64encode(uuid.uuid4().bytes).decode()[1:22]
        self.brokers = [Broker(self, node + 1) for node in range(nodes)]

    @property
    def bootstrap(self) -> str:
        return ",".join(f"{HOST}:{broker.advertised_port}" for broker in self.brokers)

    @property
    def uses_zookeeper(self) -> bool:
        return "zookeeper.connect" in self.settings

    @property
    def bumps(self) -> bool:
        """Whether each transaction has an epoch of its own (transaction.version 2, KIP-890)."""
        if self.transaction_version is None:
            return not self.version.startswith(("2.", "3."))
        return self.transaction_version == 2

    def start(self) -> None:
        """Starts every broker that does not run, formatted when it is new, and waits for all."""
        for broker in self.brokers:
            if not (broker.folder / "data").exists():
                broker.format()
            if not broker.is_running:
                broker.start()
        self.wait()

    def wait(self) -> None:
        """Waits until every running broker knows all the others."""
        running = [broker for broker in self.brokers if broker.is_running]
        end = time.monotonic() + START_SECONDS
        for broker in running:
            while not _sees_brokers(broker.port, len(running)):
                if not broker.is_running or time.monotonic() > end:
                    raise RuntimeError(
                        f"broker {broker.node} did not start:\n{broker.read_output()}"
                    )
                time.sleep(0.1)

    def stop(self) -> None:
        """Stops the controllers last, and all at once: without a controller no broker can stop."""
        for broker in self.brokers:
            if not broker.is_controller:
                broker.stop()
        for broker in self.brokers:
            broker.send_signal(signal.SIGTERM)
        for broker in self.brokers:
            broker.wait_for_end()

    def kill(self) -> None:
        """Ends all of them at once."""
        for broker in self.brokers:
            broker.kill()


def start_zookeeper(version: str, folder: Path, port: int) -> Program:
    """Starts the ZooKeeper that a Kafka version ships."""
    settings = {
        "dataDir": folder / "zookeeper",
        "clientPort": port,
        "clientPortAddress": HOST,
        "admin.enableServer": "false",
    }
    file = write_properties(folder / "zookeeper.properties", settings)
    main = "org.apache.zookeeper.server.ZooKeeperServerMain"
    zookeeper = Program(artifacts.fetch_broker(version), folder, main, file)
    zookeeper.start()
    return zookeeper


def find_free_port() -> int:
    for port in _PORTS:
        with socket.socket() as probe:
            try:
                probe.bind((HOST, port))
            except OSError:
                continue
            return port
    raise RuntimeError("no port is free")


def _sees_brokers(port: int, nodes: int) -> bool:
    try:
        with Raw(HOST, port, timeout_s=5) as raw:
            return len(raw.ask(MetadataRequest[4](topics=[])).brokers) >= nodes
    except OSError:
        return False
