"""Times the audit of the bundled sample beside another checkout: `python -m benchmarks.sample CHECKOUT`.

The sample is so small that this shows the fixed cost of an audit: imports, the start of Spark, and planning.
"""

from __future__ import annotations

import argparse
import statistics
import tempfile
from pathlib import Path

from benchmarks import fleet
from pipeline.model.installation import ROOT, SAMPLES

_ROUNDS = 3


def measure(checkout: Path) -> dict[str, float]:
    """Audits the sample with the code of a checkout, and returns the figures."""
    with tempfile.TemporaryDirectory() as output:
        return fleet.measure_audit(
            Path(SAMPLES["shop"]), Path(output), "local[2]", checkout=checkout
        )


def main() -> None:
    """Run from the command line."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("beside", type=Path, help="the other checkout")
    checkouts = ROOT, parser.parse_args().beside.absolute()
    rounds = [list(map(measure, checkouts)) for _ in range(_ROUNDS)]
    medians = []
    for checkout, runs in zip(checkouts, zip(*rounds), strict=True):
        figures = {name: statistics.median(run[name] for run in runs) for name in runs[0]}
        print(checkout, *(f"{value:8.1f} {name}" for name, value in figures.items()), sep="\n")
        medians.append(figures)
    fleet.print_shares(*medians)


if __name__ == "__main__":
    main()
