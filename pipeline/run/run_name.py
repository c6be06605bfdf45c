"""Names a run after the newest time at the ends of the logs, and a hash of input and configuration.

All rows carry the name, so it is needed before the ingest. Therefore only the last batches of the newest segments are
read. If records are out of order, the moment of the verdict (`as_of_ms` in the summary) may be a little later. Texts
and compressed archives give no time.
"""

import hashlib
from collections.abc import Iterable
from datetime import UTC, datetime

from pipeline.bronze.inputs.inventory import Plan, SourceFile
from pipeline.bronze.inputs.log_ends import read_newest_ms
from pipeline.settings.config import Config


def run_name(plan: Plan, config: Config) -> str:
    """Returns a name like `20261126T235428Z-31038f20`, or `run-31038f20` if no log ends with a broker's time."""
    digest = hashlib.sha256((plan.fingerprint() + config.fingerprint()).encode()).hexdigest()[:8]
    as_of_ms = config.as_of_ms if config.as_of_ms is not None else find_newest_ms(plan.files)
    if as_of_ms is None:
        return f"run-{digest}"
    try:
        return f"{datetime.fromtimestamp(as_of_ms / 1000, UTC):%Y%m%dT%H%M%SZ}-{digest}"
    except OverflowError, ValueError, OSError:
        return f"run-{digest}"


def find_newest_ms(files: Iterable[SourceFile]) -> int | None:
    """Returns the newest broker time at the end of the replicas' last segments, in ms."""
    logs = sorted((file for file in files if file.kind == "log"), key=lambda file: file.base_offset)
    last = {file.replica_id: file for file in logs}
    return read_newest_ms((segment.topic, segment.path) for segment in last.values())
