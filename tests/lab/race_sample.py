"""Records the sample `offset-race` on a real broker: `python -m tests.lab.race_sample FOLDER`."""

import argparse
import tempfile
from pathlib import Path

from tests.lab.broker import Cluster
from tests.lab.fetching import run_fetch
from tests.lab.lab import Lab
from tests.lab.offset_race import Case, Damage, Relay, create_delays

SETTINGS = {"offsets.topic.num.partitions": 1, "transaction.state.log.num.partitions": 1}


def record(folder: Path, scratch: Path) -> None:
    """Fetches the broker into `logs` in the folder. It fails unless the clients saw what the sample's README says."""
    delays = create_delays(scratch)
    lab = Lab(Cluster("3.9.0", scratch / "lab", settings=SETTINGS, delays=delays))
    try:
        lab.start()
        shipping = Relay(lab, "shipping")
        assert shipping.run_into(Case.ABORT_APPLIED, delays) == 80
        assert shipping.fetch_served_offset() == 85
        invoices = Relay(lab, "invoices")
        invoices.run_into(Case.ABORT_APPLIED, delays)
        assert invoices.finish() == Damage(lost=[80, 81, 82, 83, 84], repeated=[])
        stock = Relay(lab, "stock")
        stock.run_into(Case.CALM, delays)
        assert stock.finish() == Damage(lost=[], repeated=[])
        run_fetch(folder / "logs", "--bootstrap-server", lab.cluster.bootstrap)
        (folder / "logs" / ".lock").unlink()
    finally:
        lab.kill()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=Path)
    with tempfile.TemporaryDirectory() as scratch:
        record(parser.parse_args().folder, Path(scratch))


if __name__ == "__main__":
    main()
