"""The brokers and programs of one run of a scenario."""

from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from tests.lab.broker import HOST, Cluster, find_free_port, start_zookeeper
from tests.lab.copying import copy
from tests.lab.delays import Delay
from tests.lab.driver import Driver
from tests.lab.lab import Lab
from tests.lab.proxy import Proxy

JAVA = Path(__file__).parent / "java"


class Run(ExitStack):
    """Ends everything that it has started when its `with` block ends.

    Attributes:
        release: The release under test, of the broker or of the client.
        kept: The folder that becomes the recording. The audit reads its `logs`.
        settings: Settings of the audit that only the run knows, such as `copy_started_ms`.
        delays: A run is recorded only if each of them has held a thread.
    """

    def __init__(self, release: str, folder: Path) -> None:
        super().__init__()
        self.release = release
        self.folder = folder
        self.kept = folder / "kept"
        self.settings: dict[str, Any] = {}
        self._driver_count = 0
        self.delays: list[Delay] = []

    def add_delay(self, class_name: str, method: str, **options: str) -> Delay:
        """Returns one of the `delays` of `start_lab` or `start_driver`. The options are those of `Delay`."""
        delay = Delay(self.folder / f"delay-{len(self.delays) + 1}", class_name, method, **options)
        self.delays.append(delay)
        return delay

    def start_proxy(self) -> Proxy:
        """Returns a proxy for `start_lab(proxy=...)`."""
        proxy = Proxy()
        self.callback(proxy.close)
        return proxy

    def start_lab(
        self, version: str, settings: Mapping[str, Any] | None = None, **options: Any
    ) -> Lab:
        """Starts brokers, before 3.3 with ZooKeeper. The options are those of `Cluster`."""
        settings = dict(settings or {})
        if tuple(map(int, version.split("."))) < (3, 3):
            port = find_free_port()
            self.callback(start_zookeeper(version, self.folder / "zookeeper", port).kill)
            settings["zookeeper.connect"] = f"{HOST}:{port}"
        lab = Lab(Cluster(version, self.folder / "lab", settings=settings, **options))
        self.callback(lab.kill)
        lab.start()
        return lab

    def start_driver(
        self, name: str, version: str, *arguments: str, delays: Sequence[Delay] = ()
    ) -> Driver:
        """Starts `java/NAME.java` with the clients and Streams of a version."""
        self._driver_count += 1
        folder = self.folder / f"driver-{self._driver_count}"
        driver = Driver(JAVA / f"{name}.java", version, folder, *arguments)
        driver.delays = delays
        self.callback(driver.kill)
        driver.start()
        return driver

    def copy_stopped(self, lab: Lab) -> None:
        """Stops the brokers, and copies their disks."""
        lab.stop()
        copy(lab.cluster, self.kept / "logs")

    def copy_running(self, lab: Lab) -> None:
        self.settings["copy_started_ms"] = copy(lab.cluster, self.kept / "logs")
