"""Compares the cost of audits with that of another checkout: `python -m benchmarks.beside CHECKOUT [LOGS...]`.

Both audit each input at the same time, so that the changing speed of a shared machine affects them alike. So only the
processor time and the memory mean anything here. The default input is the bundled sample. It is so small that it shows
the fixed cost of an audit: imports, the start of Spark, and planning.
"""

import argparse
import tempfile
from concurrent.futures import ProcessPoolExecutor
from functools import partial
from pathlib import Path

from benchmarks import fleet
from pipeline.model.installation import ROOT, SAMPLES


def measure(logs: Path, checkout: Path) -> dict[str, float]:
    """Audits some logs with the code of a checkout, and returns the processor time and the peaks of memory."""
    with tempfile.TemporaryDirectory() as output:
        figures = fleet.measure_audit(logs, Path(output), "local[2]", checkout=checkout)
    return {
        name: value
        for name, value in figures.items()
        if name == fleet.PROCESSOR_TIME or name.startswith("MiB")
    }


def main() -> None:
    """Run from the command line."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("checkout", type=Path, help="the other checkout")
    parser.add_argument("inputs", type=Path, nargs="*", default=[Path(SAMPLES["shop"])])
    args = parser.parse_args()
    for logs in args.inputs:
        # Each audit gets a parent of its own, because the memory of all processes below that counts.
        with ProcessPoolExecutor(2) as pool:
            own, other = pool.map(partial(measure, logs), (ROOT, args.checkout.absolute()))
        print(f"{logs}\n{'this':>8} {'other':>8} {'share':>6}")
        for name, value in own.items():
            print(f"{value:8.1f} {other[name]:8.1f} {value / other[name]:6.2f} {name}", flush=True)


if __name__ == "__main__":
    main()
