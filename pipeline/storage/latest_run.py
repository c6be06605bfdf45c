"""Finds the newest run of an output without opening a table, which would take too long before Spark starts."""

from pipeline.model.summary import Summary, parse_summary
from pipeline.storage import store

FOLDER = "latest"


def read_latest(output: str) -> str | None:
    """Returns the run that `runs/latest` points at."""
    address = store.join(output, "runs", FOLDER, "run_id")
    return store.read_text(address).strip() if store.exists(address) else None


def read_latest_summary(output: str) -> Summary | None:
    """Returns the `summary.json` of that run, or None if it is missing or damaged. `gold.run` has it too."""
    try:
        run_id = read_latest(output) or FOLDER
        return parse_summary(store.read_bytes(store.join(output, "runs", run_id, "summary.json")))
    except FileNotFoundError, ValueError:
        return None
