"""Outputs that released commits wrote, one of each format. They are unchanged, but lack their `spark.log` files.

`monday` and `tuesday` audited recording 06. `wednesday` audited recording 07, in which the hanging transactions were
aborted, and suppressed `write_outside_transaction` in `h-topic-1`. Never write these archives with newer code.
"""

import json
from pathlib import Path
from shutil import unpack_archive
from unittest import mock

import pytest

from pipeline.model.errors import UnsupportedEnvironment
from pipeline.spark import session
from pipeline.storage import store

RELEASES = ["9a8810f", "afb2346", "185c43f2"]
SERIES = "64369160"
"""Four incremental audits of the shop, cut at 45, 62, 85 and 100 % of its time. The first has expired.

They have the short tolerances and the short overlap of `tests/nights/test_history.py`.
"""
RUNS = ["monday", "tuesday", "wednesday"]


def unpack(folder: Path, release: str = RELEASES[0]) -> str:
    """Unpacks the output into a folder and returns its root."""
    unpack_archive(Path(__file__).with_name(f"output-{release}.tar.xz"), folder)
    return str(folder / "audit-output")


def refuse_spark(monkeypatch: pytest.MonkeyPatch) -> None:
    """Lets `report` and `gate` fail to start Spark, with which they would compute the figures that these runs lack."""
    monkeypatch.setattr(session, "build", mock.Mock(side_effect=UnsupportedEnvironment("no Java")))


def upload(folder: Path, address: str) -> None:
    """Copies the output to an object store, by way of a local folder."""
    root = Path(unpack(folder))
    for path in root.rglob("[!.]*"):
        if path.is_file():
            store.write_bytes(store.join(address, str(path.relative_to(root))), path.read_bytes())


def read_statuses(output: str, run_id: str) -> dict[str, str]:
    """Returns the status of each finding in a run's `findings.jsonl`."""
    lines = store.read_lines(store.join(output, "runs", run_id, "findings.jsonl"))
    return {finding["finding_id"]: finding["status"] for finding in map(json.loads, lines)}


def predict_next_night(output: str) -> dict[str, str]:
    """Returns the statuses that recording 07 has after `wednesday`, without the suppression."""
    statuses = read_statuses(output, "wednesday")
    return {finding_id: "open" for finding_id in statuses if statuses[finding_id] != "resolved"}
