"""A standalone Spark cluster whose hosts have their own network, disk, processes and users, on one Linux machine.

It needs root. Each host lives until the pipe to its first process is closed, so even a killed test leaves nothing
running. The users exist only in the hosts' own `/etc/passwd`.
"""

import os
import re
import shlex
import shutil
import struct
import subprocess
import sys
import time
import uuid
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from functools import cache
from pathlib import Path

import psutil
import pytest

from pipeline.model.installation import ROOT
from pipeline.spark import java
from tests.e2e.processes import QUICK_JVM, SPARK_HOME

MASTER = "host"
"""The manual calls the master `spark://host:7077`."""
NAMES = (MASTER, "driver", "worker1", "worker2", "store")
USERS = {"root": 0, "audit": 22001, "spark": 22002}
NODE_PYTHON = "/opt/audit/bin/python"
SHARED = ("copies", "audits")
"""The only folders that all hosts see, as `/copies` and `/audits`."""
_START_S = 300
_SYSTEM = ("/usr", "/bin", "/sbin", "/lib", "/lib64", "/etc")


class Host:
    """One machine. `disk` is its root folder, without what is mounted there."""

    def __init__(self, name: str, user: str, disk: Path, mounts: Mapping[str, Path]) -> None:
        self.name, self.user, self.disk = name, user, disk
        self.home = f"/home/{user}"
        self._services: list[subprocess.Popen[bytes]] = []
        namespace = f"audit-{uuid.uuid4().hex[:12]}"
        _set_up("ip", "netns", "add", namespace)
        try:
            unshare = ("unshare", "--mount", "--uts", "--pid", "--fork", "--kill-child")
            self._holder = subprocess.Popen(
                ["ip", "netns", "exec", namespace, *unshare, "bash", "-ec", self._furnish(mounts)],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
                text=True,
            )
            first_line = self._holder.stdout.readline()
        finally:
            _set_up("ip", "netns", "delete", namespace)  # It lasts as long as its processes.
        if first_line != "ready\n":
            pytest.skip(f"separate hosts cannot be made here: {first_line}{self.power_off()}")
        self.pid = str(psutil.Process(self._holder.pid).children()[0].pid)

    def _furnish(self, mounts: Mapping[str, Path]) -> str:
        """Returns the script of the host's first process. Only the shared folders are writable."""
        disk = self.disk
        commands = [
            ["umask", "022"],
            ["hostname", self.name],
            ["mkdir", "-p", disk / "dev", disk / "proc", disk / "sys", disk / "home"],
            ["chmod", "755", disk],
            ["install", "-d", "-m", "1777", disk / "tmp"],
            ["install", "-d", "-o", USERS[self.user], disk / "home" / self.user],
            ["mount", "--bind", disk, disk],
            ["mount", "--rbind", "/dev", disk / "dev"],
            ["mount", "-t", "tmpfs", "none", disk / "dev" / "shm"],
            ["mount", "-t", "proc", "none", disk / "proc"],
        ]
        for place, source in mounts.items():
            target = disk / place.lstrip("/")
            if source.is_dir():
                commands.append(["mkdir", "-p", target])
            mode = "rw" if target.name in SHARED else "ro"
            commands.append(["mount", "--bind", "-o", mode, source, target])
        commands.append(["exec", "chroot", disk, "bash", "-c", "echo ready; read"])
        return "\n".join(shlex.join(map(str, command)) for command in commands)

    def build_command(self, *command: object, user: str = "", **variables: str) -> list[str]:
        """Returns what runs a command on this host. It begins in the clone on the driver, and else at home."""
        user = user or self.user
        environment = {
            "HOME": self.home,
            "USER": user,
            "PATH": f"{_find_java_home()}/bin:/usr/bin:/bin:/usr/sbin:/sbin",
            "LANG": "C.UTF-8",
            "AWS_EC2_METADATA_DISABLED": "true",
        }
        words = [
            "nsenter", "--target", self.pid, "--mount", "--net", "--uts", "--pid", "--root", "--wd",
            "setpriv", "--reuid", USERS[user], "--regid", USERS[user], "--clear-groups",
            "env", "--ignore-environment", "--chdir", ROOT if self.name == "driver" else self.home,
            *(f"{name}={value}" for name, value in (environment | variables).items()),
        ]  # fmt: skip
        return list(map(str, [*words, *command]))

    def run(self, *command: object, **variables: str) -> subprocess.CompletedProcess[str]:
        words = self.build_command(*command, **variables)
        return subprocess.run(
            words, stdin=subprocess.DEVNULL, capture_output=True, text=True, umask=0o022
        )

    def check(self, *command: object, **variables: str) -> str:
        """Runs a command that must succeed, and returns what it has printed."""
        process = self.run(*command, **variables)
        assert process.returncode == 0, process.stdout + process.stderr
        return process.stdout

    def start_service(self, ready: str, *command: object, **variables: str) -> None:
        """Starts a program that runs until `power_off`, and waits until its log matches `ready`."""
        log = self.disk / f"service-{len(self._services)}.log"
        with log.open("wb") as sink:
            words = self.build_command(*command, **variables)
            service = subprocess.Popen(
                words, stdin=subprocess.DEVNULL, stdout=sink, stderr=sink, umask=0o022
            )
        self._services.append(service)
        until = time.monotonic() + _START_S
        while not re.search(ready, log.read_text(errors="replace")):
            assert service.poll() is None, log.read_text()
            assert time.monotonic() < until, log.read_text()
            time.sleep(0.2)

    def power_off(self) -> str:
        """Kills all processes of the host, which removes its address. Returns what the first one has printed."""
        if self._holder.returncode is not None:
            return ""
        printed, _ = self._holder.communicate()
        for service in self._services:
            service.wait()
        return printed


class Cluster:
    """A master and a driver, to which workers can be added. Only the driver has the clone."""

    def __init__(self, folder: Path, stack: ExitStack) -> None:
        self.folder = folder
        self.hosts: dict[str, Host] = {}
        self._stack = stack
        _write_system_files(folder / "etc")
        for name in SHARED:
            (folder / name).mkdir()
            (folder / name).chmod(0o755)
            _allow_all_users(folder / name)
        self.master = self.add_host(MASTER, "spark")
        self.driver = self.add_host("driver", "audit")
        started = self.driver.run(
            "bash", "-c", "java -version && .venv/bin/python -c 'import jobs'"
        )
        if started.returncode != 0:
            pytest.skip(f"other users cannot run this clone, its Python or Java: {started.stderr}")
        _start_spark(self.master, "I have been elected leader", "master.Master")

    def locate(self, path: str) -> Path:
        """Returns where the test finds a file of a shared folder."""
        return self.folder / path.lstrip("/")

    def add_host(self, name: str, user: str, mounts: Mapping[str, Path] = {}) -> Host:
        """Starts a host with an empty disk. An earlier host of this name is switched off."""
        if name in self.hosts:
            self.hosts[name].power_off()
        disk = self.folder / f"{name}-{uuid.uuid4().hex[:6]}"
        host = self.hosts[name] = Host(name, user, disk, self._list_mounts(name) | dict(mounts))
        self._stack.callback(host.power_off)
        if name == MASTER:
            links = [(host, "link add name eth0 type bridge")]
        else:
            cable = uuid.uuid4().hex[:8]
            links = [
                (self.master, f"link add name c{cable} type veth peer name eth0 netns {host.pid}"),
                (self.master, f"link set c{cable} master eth0 up"),
            ]
        # A host that starts again keeps its hardware address, which the others remember.
        hardware = f"02:00:00:00:00:{NAMES.index(name) + 1:02x}"
        links += [
            (host, f"address add {_choose_address(name)}/24 dev eth0"),
            (host, f"link set eth0 address {hardware} up"),
            (host, "link set lo up"),
        ]
        for place, words in links:
            _set_up("nsenter", "--target", place.pid, "--net", "ip", *words.split())
        return host

    def _list_mounts(self, name: str) -> dict[str, Path]:
        environment = (ROOT / ".venv").resolve()
        programs = [*map(Path, _SYSTEM), Path(sys.base_prefix), _find_java_home()]
        if name == "driver":
            programs += [ROOT, environment]
        mounts = {str(path): path for path in programs if path.exists()}
        mounts |= {f"/etc/{file.name}": file for file in (self.folder / "etc").iterdir()}
        if name != "driver":
            mounts |= {"/opt/audit": environment, "/opt/spark": SPARK_HOME}
        return mounts | {f"/{shared}": self.folder / shared for shared in SHARED}

    def add_worker(self, name: str) -> Host:
        host = self.add_host(name, "spark")
        start_worker(host)
        return host


def start_worker(host: Host, **variables: str) -> None:
    options = ("--cores", "1", "--memory", "1g", "--work-dir", "work", f"spark://{MASTER}:7077")
    _start_spark(host, "registered with master", "worker.Worker", *options, **variables)


@contextmanager
def run_cluster(folder: Path) -> Iterator[Cluster]:
    """Skips the test where the system does not allow such hosts."""
    for program in ("ip", "nsenter", "unshare", "setpriv", "chroot", "hostname"):
        if not shutil.which(program):
            pytest.skip(f"separate hosts need `{program}`, which is not on PATH")
    if os.geteuid() != 0:
        pytest.skip("only root may make the namespaces of separate hosts")
    with ExitStack() as stack:
        yield Cluster(folder, stack)


def _start_spark(host: Host, ready: str, name: str, *options: str, **variables: str) -> None:
    command = ("/opt/spark/bin/spark-class", f"org.apache.spark.deploy.{name}", "--host", host.name)
    host.start_service(
        ready, *command, *options, SPARK_HOME="/opt/spark", JDK_JAVA_OPTIONS=QUICK_JVM, **variables
    )


def _set_up(*command: str) -> None:
    process = subprocess.run(command, capture_output=True, text=True)
    if process.returncode != 0:
        pytest.skip(f"separate hosts cannot be made here: {shlex.join(command)}: {process.stderr}")


@cache
def _find_java_home() -> Path:
    return Path(java.find()).resolve().parents[1]


def _choose_address(name: str) -> str:
    return f"10.222.0.{NAMES.index(name) + 1}"


def _write_system_files(folder: Path) -> None:
    files = {
        "passwd": [f"{user}:x:{uid}:{uid}::/home/{user}:/bin/sh" for user, uid in USERS.items()],
        "group": [f"{user}:x:{uid}:" for user, uid in USERS.items()],
        "hosts": ["127.0.0.1 localhost", *(f"{_choose_address(name)} {name}" for name in NAMES)],
    }
    folder.mkdir()
    for name, lines in files.items():
        (folder / name).write_text("\n".join([*lines, ""]))
        (folder / name).chmod(0o644)


def _allow_all_users(folder: Path) -> None:
    """Sets the access control lists of the guide's `setfacl`, in the format of Linux."""
    owner, named_user, group, mask, others = 1, 2, 4, 16, 32
    users = [(named_user, 7, uid) for uid in USERS.values() if uid]
    entries = [(owner, 7, -1), *users, (group, 5, -1), (mask, 7, -1), (others, 5, -1)]
    value = struct.pack("<I", 2) + b"".join(struct.pack("<HHi", *entry) for entry in entries)
    try:
        for kind in ("access", "default"):
            os.setxattr(folder, f"system.posix_acl_{kind}", value)
    except OSError as error:
        pytest.skip(f"the temporary folder has no access control lists: {error}")
