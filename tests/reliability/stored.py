"""Reads what a run left in an output, without Spark, and compares it with an undisturbed run."""

import json
import re
from pathlib import Path

from pipeline.storage.tables import stored
from pipeline.storage.tables.run_tables import RunTables
from schemas import applications, bronze, gold, silver, streams, truncations

EARLIER, RUN = "earlier", "night"
PHYSICAL = (
    bronze.ENTRY, bronze.SEGMENT, silver.REPLICA, silver.COORDINATOR_STEP, silver.TRANSACTION, silver.OWNER,
    silver.PARTITION_TXN, silver.TRANSACTION_PARTITION, silver.LSO, silver.PRODUCER_EPOCH,
    silver.COMMITTED_OFFSET, applications.TRANSACTION_INPUT, applications.GROUP_TOPIC, truncations.LOG_OUTLINE,
    gold.FINDING, gold.METRIC, gold.FIGURE, gold.RUN,
)  # fmt: skip
_OUTPUT_OPTION = re.compile(rb"--output ('[^']*'|[^\s`<]+)")


def read_tables(output: Path, run_id: str = RUN) -> dict[str, list[str]]:
    """Returns the rows of a finished run as sorted text by table, without its timing and command line."""
    tables = {
        table.name: RunTables(str(output), run_id).read(table).to_pylist()
        for table in (*PHYSICAL, silver.SEQUENCE_EVENT, *applications.TABLES, *streams.TABLES)
    }
    (run,) = tables["run"]
    run["summary"] = json.loads(run["summary"]) | {"timing": None, "command_line": None}
    del run["audited_ms"]
    assert tables["entry"], (output, run_id)
    return {name: sorted(map(repr, rows)) for name, rows in tables.items()}


def read_files(output: Path, run_id: str) -> dict[str, bytes]:
    """Returns the files of a run, without the output root that their commands name."""
    files = (output / "runs" / run_id).iterdir()
    return {file.name: _OUTPUT_OPTION.sub(b"--output", file.read_bytes()) for file in files}


def list_versions(output: Path) -> dict[str, list[int]]:
    """Returns the numbers of the commits of each table."""
    logs = {table.name: Path(stored.locate(table, str(output)), "_delta_log") for table in PHYSICAL}
    return {name: sorted(int(file.stem) for file in logs[name].glob("*.json")) for name in logs}


def assert_same_run(output: Path, reference: Path, run_id: str = RUN) -> None:
    """Compares the tables of a run, and those of its files that hold no timing or command line."""
    assert read_tables(output, run_id) == read_tables(reference, run_id), output
    for name in ("findings.jsonl", "summary.md"):
        assert read_files(output, run_id)[name] == read_files(reference, run_id)[name], (
            output,
            name,
        )
