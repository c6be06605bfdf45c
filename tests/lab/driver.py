"""Runs a Java source file with the clients and Streams of a Kafka release. It needs a JDK."""

import select
import subprocess
from pathlib import Path

from tests.lab import artifacts
from tests.lab.program import Program


class Driver(Program):
    """A program that a test talks to in lines. Its log (standard error) goes to `output.txt`."""

    def __init__(self, source: Path, version: str, folder: Path, *arguments: str) -> None:
        super().__init__(artifacts.fetch_streams(version), folder, str(source), *arguments)

    def start(self) -> None:
        with (self.folder / "output.txt").open("ab") as sink:
            self._process = subprocess.Popen(
                self.build_command(),
                bufsize=0,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=sink,
                cwd=self.folder,
            )

    def write_line(self, line: str) -> None:
        self._process.stdin.write(f"{line}\n".encode())

    def read_line(self, timeout_s: float = 180) -> str:
        """Returns the next line of its standard output."""
        readable, _, _ = select.select([self._process.stdout], [], [], timeout_s)
        assert readable, f"the driver does not answer:\n{self.read_output()}"
        line = self._process.stdout.readline()
        assert line, f"the driver has ended:\n{self.read_output()}"
        return line.decode().rstrip("\n")

    def ask(self, line: str) -> str:
        self.write_line(line)
        return self.read_line()
