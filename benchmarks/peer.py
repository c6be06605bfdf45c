"""Runs Kafka's own `kafka-dump-log`, with which the audit's speed is compared."""

import math
import subprocess
import time
from collections import defaultdict
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC
from tests.lab import artifacts

VERSION = "4.1.0"
_DECODERS = {TXN_TOPIC: "--transaction-log-decoder", OFFSETS_TOPIC: "--offsets-decoder"}
_MAX_NAMES_BYTES = 120_000
"""The names of a JVM's files are one argument, which Linux limits to 128 KiB."""


def build_command() -> list[str]:
    """Returns the Java command behind `kafka-dump-log.sh`. The first call downloads the JARs."""
    jars = artifacts.fetch_broker(VERSION)
    return [artifacts.find_java(), "-Xmx256m", "-cp", f"{jars}/*", "kafka.tools.DumpLogSegments"]


def print_files(files: Sequence[Path], *, headers_only: bool = False, at_once: int = 1) -> float:
    """Print files to nowhere, one JVM a file, the largest first, and return the seconds that all took.

    Args:
        headers_only: the coordinator's files too without their records.
        at_once: so many JVMs run side by side.

    Raises:
        RuntimeError: the tool ended with an error.
    """
    return _time_jvms([[file] for file in _sort_by_size(files)], at_once, headers_only=headers_only)


def print_together(files: Sequence[Path], *, at_once: int) -> float:
    """Does the same with many files in each JVM. For small files, the starts of the JVMs would take most time."""
    by_decoder = defaultdict(list)
    for file in _sort_by_size(files):
        by_decoder[_get_decoder(file)].append(file)
    shares = []
    for alike in by_decoder.values():
        names_bytes = sum(len(bytes(file)) + 1 for file in alike)
        jvm_count = min(at_once * math.ceil(names_bytes / at_once / _MAX_NAMES_BYTES), len(alike))
        shares += [alike[number::jvm_count] for number in range(jvm_count)]
    return _time_jvms(shares, at_once, headers_only=False)


def write_dump(file: Path, text: Path) -> None:
    """Dumps a segment with the options that the manual asks for."""
    command = [*build_command(), "--deep-iteration", "--files", str(file)]
    if decoder := _get_decoder(file):
        command.append(decoder)
    with text.open("wb") as output:
        run = subprocess.run(command, stdout=output, stderr=subprocess.PIPE, text=True, check=False)
    if run.returncode:
        raise RuntimeError(f"kafka-dump-log failed on {file}: {run.stderr[-500:]}")


def _sort_by_size(files: Sequence[Path]) -> list[Path]:
    return sorted(files, key=lambda file: -file.stat().st_size)


def _get_decoder(file: Path) -> str | None:
    return _DECODERS.get(file.parent.name.rpartition("-")[0])


def _time_jvms(shares: Sequence[Sequence[Path]], at_once: int, *, headers_only: bool) -> float:
    tool = build_command()

    def print_share(files: Sequence[Path]) -> None:
        command = [*tool, "--files", ",".join(map(str, files))]
        decoder = _get_decoder(files[0])
        if decoder and not headers_only:
            command.append(decoder)
        run = subprocess.run(
            command, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True, check=False
        )
        if run.returncode:
            raise RuntimeError(
                f"kafka-dump-log failed on {files[0]} or a later file: {run.stderr[-500:]}"
            )

    started = time.monotonic()
    with ThreadPoolExecutor(at_once) as pool:
        list(pool.map(print_share, shares))
    return time.monotonic() - started
