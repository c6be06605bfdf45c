"""Widens each dimension of a cluster alone, and prints the time of each stage: `python -m benchmarks.wide FOLDER`.

`benchmarks.wide_logs.Width` describes the dimensions. The command also lists each step of a query whose rows grew
faster than the dimension. A run counts only if it finds all hanging transactions, and gives no false alarm.
"""

import argparse
import json
import re
import shutil
import sys
import tempfile
from collections import Counter
from pathlib import Path
from typing import NamedTuple

from benchmarks import fleet, query_rows
from benchmarks.wide_logs import HANGING_TOPIC, Width, write_logs
from pipeline.model.installation import ROOT

TOLERANCE = 1.25
"""Rows may grow by so much more than the input."""
_FILE_COUNT = re.compile(r"\d+ files, .*")
"""The name of one stage has the size of the input."""


class Measurement(NamedTuple):
    figures: dict[str, float]
    rows: Counter[query_rows.Operator]


def write_input(folder: Path, width: Width) -> Path:
    """Generates the input unless the folder holds it already, and returns where it is."""
    logs = folder / "-".join(map(str, ["wide", *width]))
    if not logs.exists():
        unfinished = Path(tempfile.mkdtemp(dir=folder))
        write_logs(unfinished, width)
        unfinished.rename(logs)
    return logs


def list_wrong_findings(output: Path, width: Width) -> list[str]:
    """Lists the false alarms of the only run in an output, and says if it has missed a hanging transaction."""
    lines = next(output.glob("runs/*/findings.jsonl")).read_text().splitlines()
    alarms = [finding for finding in map(json.loads, lines) if finding["severity"] != "info"]
    # Beyond some number, single-use ids are rightly reported.
    alarms = [alarm for alarm in alarms if alarm["code"] != "id_hygiene"]
    mistakes = [
        f"false alarm: {alarm['title']}" for alarm in alarms if alarm["topic"] != HANGING_TOPIC
    ]
    found_count = sum(alarm["code"] == "hanging_transaction" for alarm in alarms)
    if found_count != width.hanging:
        mistakes.append(f"found {found_count} of {width.hanging} hanging transactions")
    return mistakes


def measure(folder: Path, width: Width, checkout: Path) -> Measurement:
    """Audits the cluster of this width on two cores."""
    logs = write_input(folder, width)
    work = Path(tempfile.mkdtemp(prefix=f"output-{logs.name}-", dir=folder))
    events = work / "events"
    events.mkdir()
    settings = query_rows.EVENT_LOG_SETTINGS | {
        "spark.eventLog.enabled": "true",
        "spark.eventLog.dir": events.as_uri(),
    }
    figures = fleet.measure_audit(
        logs, work / "output", "local[2]", checkout=checkout, spark_settings=settings
    )
    if mistakes := list_wrong_findings(work / "output", width):
        sys.exit("\n".join([*mistakes, f"The output is kept in {work}."]))
    (event_log,) = events.glob("[!.]*")
    rows = query_rows.count_rows(event_log)
    shutil.rmtree(work)
    return Measurement(
        {_FILE_COUNT.sub("files", name): value for name, value in figures.items()}, rows
    )


def main() -> None:
    """Run from the command line."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=Path, help="keeps the generated logs for the next time")
    parser.add_argument("--only", nargs="+", choices=Width._fields, default=Width._fields)
    parser.add_argument("--factor", type=int, default=10, help="by how much a dimension is widened")
    parser.add_argument(
        "--checkout", type=Path, default=ROOT, help="audits the logs in place of this one"
    )
    for name, default in Width._field_defaults.items():
        parser.add_argument(f"--{name}", type=int, default=default, help="before it is widened")
    args = parser.parse_args()
    args.folder.mkdir(parents=True, exist_ok=True)
    folder, checkout = args.folder.absolute(), args.checkout.absolute()
    base = Width(*(getattr(args, name) for name in Width._fields))
    first = measure(folder, base, checkout)
    columns = {"base": first.figures}
    for name in args.only:
        wider = measure(
            folder, base._replace(**{name: getattr(base, name) * args.factor}), checkout
        )
        columns[name] = wider.figures
        for growth in query_rows.find_fast_growth(first.rows, wider.rows, args.factor * TOLERANCE):
            print(f"{name}: {growth}", flush=True)
    print(f"{base}, and each dimension times {args.factor}")
    print(*(f"{name:>10}" for name in columns))
    for figure in first.figures:
        print(*(f"{figures.get(figure, 0):10.1f}" for figures in columns.values()), figure)


if __name__ == "__main__":
    main()
