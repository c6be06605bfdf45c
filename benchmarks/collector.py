"""Measures `collect` beside `cp`: `python -m benchmarks.collector --megabytes 1000 --batch-bytes 16000`."""

import argparse
import os
import resource
import subprocess
import sys
import tempfile
from pathlib import Path

from pipeline import collect
from tests.support import builders


def write_log(folder: Path, size_bytes: int, batch_bytes: int) -> None:
    """Writes transactions of ten batches, and both indexes with an entry every 4 KiB."""
    folder.mkdir(parents=True)
    records = [builders.Rec(None, os.urandom(batch_bytes))]
    offset = indexed = 0
    index = bytearray()
    time_index = bytearray()
    with (folder / f"{0:020d}.log").open("wb") as log:
        while log.tell() < size_bytes:
            time_ms = builders.NOW_MS + offset
            if log.tell() > indexed + 4096:
                indexed = log.tell()
                index += offset.to_bytes(4) + indexed.to_bytes(4)
                time_index += time_ms.to_bytes(8) + offset.to_bytes(4)
            fields = {"producer_id": 1, "producer_epoch": 0, "timestamp_ms": time_ms}
            if offset % 11 == 10:
                log.write(builders.marker(offset, **fields))
            else:
                fields |= {"base_sequence": offset - offset // 11, "transactional": True}
                log.write(builders.batch(offset, records, **fields))
            offset += 1
    (folder / f"{0:020d}.index").write_bytes(index)
    (folder / f"{0:020d}.timeindex").write_bytes(time_index)


def measure(name: str, command: list[str | Path], target: Path) -> None:
    before = sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2])
    subprocess.run([*command, target], check=True, capture_output=True)
    cpu_s = sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2]) - before
    size = sum(file.stat().st_size for file in target.rglob("*") if file.is_file())
    print(f"{name:14} {cpu_s:6.2f} CPU seconds {size:15,} bytes")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--megabytes", type=int, default=1000, help="at most 2000")
    parser.add_argument("--batch-bytes", type=int, default=16_000)
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder:
        logs = Path(folder, "logs")
        write_log(logs / "orders-0", options.megabytes * 10**6, options.batch_bytes)
        measure("cp", ["cp", "-r", logs], Path(folder, "whole"))
        command = [sys.executable, collect.__file__, logs, "--max-bytes-per-second=0", "--output"]
        for name in ("collect", "collect again"):
            measure(name, command, Path(folder, "headers"))


if __name__ == "__main__":
    main()
