"""Runs a scenario on real releases, and stores its recording."""

import argparse
import json
import tarfile
import tempfile
from pathlib import Path

from tests.defects.run import Run
from tests.defects.scenario import Truth, list_names, load_scenario

RECORDINGS = Path(__file__).parent / "recordings"


def record(name: str, side: str, scratch: Path, target: Path) -> Truth:
    """Writes `SIDE.tar.gz` and that side of `truth.json` into the target folder."""
    scenario = load_scenario(name)
    with Run(scenario.releases[side], scratch) as run:
        observed = scenario.steps(run)
    for delay in run.delays:
        delay.check_fired()
    target.mkdir(parents=True, exist_ok=True)
    with tarfile.open(target / f"{side}.tar.gz", "w:gz") as archive:
        for path in sorted(run.kept.iterdir()):
            archive.add(path, path.name, filter=_drop_owner)
    file = target / "truth.json"
    sides = json.loads(file.read_text()) if file.exists() else {}
    sides[side] = {"release": run.release, "settings": run.settings, **observed}
    file.write_text(json.dumps(sides, indent=1) + "\n")
    return read_truth(target, side)


def read_truth(recording: Path, side: str) -> Truth:
    return json.loads((recording / "truth.json").read_text())[side]


def _drop_owner(member: tarfile.TarInfo) -> tarfile.TarInfo:
    member.uid = member.gid = 0
    member.uname = member.gname = ""
    return member


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("name", choices=list_names())
    parser.add_argument("side", nargs="?", choices=["affected", "fixed"], help="default: both")
    options = parser.parse_args()
    scenario = load_scenario(options.name)
    if options.side == "fixed" and scenario.fixed is None:
        parser.error(f"{options.name} has no fixed release")
    for side in [options.side] if options.side else scenario.releases:
        scratch = Path(tempfile.mkdtemp(prefix=f"{options.name}-{side}-"))
        print(f"{side}: the programs write their logs to {scratch}", flush=True)
        truth = record(options.name, side, scratch, RECORDINGS / options.name)
        if scenario.shows_defect(truth) != (side == "affected"):
            raise SystemExit(f"{truth['release']} did not behave as {side}: see truth.json")


if __name__ == "__main__":
    main()
