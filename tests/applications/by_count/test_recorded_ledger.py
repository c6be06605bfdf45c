"""The ledger of 59 real services agrees with what their producers and a consumer of their output measured."""

import json
from pathlib import Path
from shutil import unpack_archive

import pytest

from benchmarks import applications as benchmark
from benchmarks import services
from schemas.applications import GROUP_TOPIC, TRANSACTION_INPUT, TRANSACTION_LEDGER
from tests.spark.audits import run_audit
from tests.support import harness
from tests.support.shared_spark import map_together

pytestmark = [pytest.mark.slow, pytest.mark.spark]

FOLDERS = sorted(Path(__file__).parents[1].glob("services/80*"))
COUNTS = json.loads((Path(__file__).parents[1] / "services" / "counts.json").read_text())
"""What was measured for each service beside the faults in `truth.json`."""
SERVICES = {
    name: service | {"folder": folder, "measured": COUNTS[name]}
    for folder in FOLDERS
    for service in json.loads((folder / "truth.json").read_text())["applications"]
    if (name := f"{folder.name[:3]}-{service['group']}") in COUNTS
}


@pytest.fixture(scope="module")
def recorded(tmp_path_factory):
    def read(folder):
        root = tmp_path_factory.mktemp("ledger")
        unpack_archive(next(folder.glob("logs.tar.*")), root)
        audit = harness.read(root / "logs")
        tables = (TRANSACTION_INPUT, TRANSACTION_LEDGER, GROUP_TOPIC)
        return folder, [audit.read_rows(table) for table in tables]

    return dict(map_together(read, FOLDERS))


@pytest.mark.parametrize("service", SERVICES.values(), ids=SERVICES)
def test_the_ledger_holds_what_was_measured(recorded, service):
    commits, transactions, topics = (
        [row for row in rows if row["group_id"] == service["group"]]
        for rows in recorded[service["folder"]]
    )
    measured, latest = service["measured"], [row for row in commits if row["is_latest"]]
    assert {str(row["partition"]): row["committed_offset"] for row in latest} == measured[
        "committedOffsets"
    ]
    starts = {partition: bounds[0] for partition, bounds in measured["inputBounds"].items()}
    assert {str(row["partition"]): row["log_start_offset"] for row in latest} == starts

    (consumed,) = (row for row in topics if row["role"] == "input")
    if any(starts.values()):
        assert (consumed["is_exact"], consumed["count_reason"]) == (False, "below_log_start")
    else:
        rewound = sum(row["rewound_count"] or 0 for row in commits)
        total = consumed["initial_count"] + consumed["record_count"] + consumed["lag_count"]
        assert total - rewound == measured["inputs"]
        assert consumed["is_exact"] == (rewound == 0)

    written = [
        (row["topic"], row["record_count"], row["is_exact"])
        for row in topics
        if row["role"] == "output"
    ]
    if service["kind"].startswith("outside"):
        assert (written, transactions) == ([], [])
        return
    assert written == [(service["output"], measured["outputs"] + measured["outputsByTimer"], True)]
    assert {row["transactional_id"] for row in transactions} <= set(measured["transactionalIds"])
    if not measured["outputsByTimer"]:
        assert sum(row["output_records"] for row in transactions) == measured["outputs"]
    if service["kind"].startswith("correct"):
        assert all(
            row["input_records"] == row["output_records"] for row in transactions if row["is_exact"]
        )


@pytest.mark.full
def test_the_stage_balances_the_services_of_the_benchmark(spark, tmp_path, monkeypatch):
    """Several tasks must give what one does."""
    monkeypatch.setattr("pipeline.silver.stateful._FEWEST_BATCHES", 2_000)
    services.write_services(tmp_path / "logs", transactions=2_000, groups=3)
    run_audit(spark, tmp_path / "logs", tmp_path / "output", run_id="r")
    assert benchmark.list_mistakes(tmp_path / "output", "r") == []
