"""Runs Kafka's Java programs and Python modules, each in a process of its own."""

import os
import signal
import subprocess
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path

from pipeline.model.installation import ROOT
from tests.lab import artifacts
from tests.lab.delays import Delay, build_agent_options

STOP_SECONDS = 30
NO_VERIFICATION = ("-XX:+UnlockDiagnosticVMOptions", "-XX:-BytecodeVerificationRemote")
"""Java starts sooner if it does not verify the released classes of Kafka and Spark."""
_JVM = (
    "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-XX:-PrintWarnings", *NO_VERIFICATION,
    "-XX:MetaspaceSize=128m",
    "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
    "-Dorg.slf4j.simpleLogger.log.kafka.coordinator.transaction.TransactionMarkerChannelManager=info",
)  # fmt: skip


def _build_command(jars: Path, heap_mb: int, *arguments: str, java: str | None = None) -> list[str]:
    java = java or artifacts.find_java()
    return [java, f"-Xmx{heap_mb}m", *_JVM, "-cp", str(jars / "*"), *arguments]


def run_tool(jars: Path, main: str, arguments: list[str], java: str | None = None) -> str:
    """Runs one of Kafka's command line tools, checks that it succeeds, and returns its output."""
    command = _build_command(jars, 128, main, *arguments, java=java)
    process = subprocess.run(command, capture_output=True, text=True, timeout=120)
    assert process.returncode == 0, process.stdout + process.stderr
    return process.stdout


class Program:
    """A program that can be stopped and started again. New `jars` or `delays` take effect at the next start."""

    heap_mb = 192

    def __init__(self, jars: Path, folder: Path, main: str, *arguments: str) -> None:
        self.jars, self.folder = jars, folder
        self.delays: Sequence[Delay] = ()
        self.environment: dict[str, str] = {}
        self._arguments = (main, *arguments)
        self._process: subprocess.Popen[bytes] | None = None
        folder.mkdir(parents=True, exist_ok=True)

    @property
    def is_running(self) -> bool:
        return self._process is not None and self._process.poll() is None

    def build_command(self) -> list[str]:
        agent = build_agent_options(self.delays)
        return _build_command(self.jars, self.heap_mb, *agent, *self._arguments)

    def start(self) -> None:
        command = self.build_command()
        with (self.folder / "output.txt").open("ab") as sink:
            self._process = subprocess.Popen(
                command,
                stdin=subprocess.DEVNULL,
                stdout=sink,
                stderr=sink,
                cwd=self.folder,
                env=os.environ | self.environment,
            )

    def stop(self) -> None:
        """Sends SIGTERM and waits for a clean shutdown."""
        self.send_signal(signal.SIGTERM)
        self.wait_for_end()

    def send_signal(self, number: signal.Signals) -> None:
        if self._process is not None:
            self._process.send_signal(number)

    def wait_for_end(self) -> None:
        """Waits, and kills a program that does not end: the last broker may wait for a controller for ever."""
        if self._process is not None:
            try:
                self._process.wait(STOP_SECONDS)
            except subprocess.TimeoutExpired:
                print(f"{self.folder.name} did not stop within {STOP_SECONDS} seconds: killed")
                self.kill()

    def kill(self) -> None:
        """Ends it at once (SIGKILL)."""
        if self._process is not None:
            self._process.kill()
            self._process.wait()

    def read_output(self) -> str:
        """The end of what it wrote."""
        path = self.folder / "output.txt"
        return path.read_text(errors="replace")[-3000:] if path.exists() else ""


class PythonProgram(Program):
    """A module of this project."""

    def __init__(self, folder: Path, module: str, *arguments: str) -> None:
        super().__init__(ROOT, folder, module, *arguments)

    def build_command(self) -> list[str]:
        return ["env", f"PYTHONPATH={ROOT}", sys.executable, "-m", *self._arguments]


def write_properties(path: Path, settings: Mapping[str, object]) -> str:
    """Writes a file of properties, and gives its path."""
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text("".join(f"{name}={value}\n" for name, value in settings.items()))
    return str(path)
