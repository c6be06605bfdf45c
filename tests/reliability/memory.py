"""Measures an audit's memory as the input grows: `python -m tests.reliability.memory FOLDER 10 100`.

Each number is a count of partitions, which hold hard links to one segment of 100,000 batches. `large` instead of a
number is one segment of 1 GiB without an index, which a single worker reads from end to end.
"""

import sys
import tempfile
from pathlib import Path

from benchmarks.fleet import measure_audit
from tests.support.builders import Rec, batch
from tests.support.log_layout import segment_name

BATCHES = 100_000
LARGE_BYTES = 1 << 30
RECORD_BYTES = 16 << 10


def write_logs(logs: Path, size: str) -> None:
    """Writes one log directory. The size is `large` or a number of partitions."""
    if size == "large":
        partitions, records = 1, [Rec(value=bytes(RECORD_BYTES))]
        batches = (
            batch(offset, records, producer_id=7, producer_epoch=0, base_sequence=offset)
            for offset in range(LARGE_BYTES // (RECORD_BYTES + 100))
        )
    else:
        partitions = int(size)
        batches = (
            batch(offset, producer_id=offset % 7, producer_epoch=0, base_sequence=offset // 7)
            for offset in range(BATCHES)
        )
    segment, *links = (logs / f"grown-{number}" / segment_name(0) for number in range(partitions))
    segment.parent.mkdir(parents=True)
    with segment.open("wb") as file:
        file.writelines(batches)
    for link in links:
        link.parent.mkdir()
        link.hardlink_to(segment)


def main(folder: str, *sizes: str) -> None:
    Path(folder).mkdir(parents=True, exist_ok=True)
    for size in sizes:
        with tempfile.TemporaryDirectory(dir=folder) as work:
            write_logs(Path(work, "logs"), size)
            figures = measure_audit(Path(work, "logs"), Path(work, "output"), "local[*]")
        lines = [f"{value:8.0f} {name}" for name, value in figures.items()]
        print(size, *lines, sep="\n", flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
