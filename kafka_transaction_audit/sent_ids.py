"""The keyword `sent` of the fixture `kafka_audit`, which declares a test as a producer."""

import time
from collections.abc import Iterable, Mapping
from typing import Any

import pyarrow as pa
import pyarrow.parquet as pq

from kafka_transaction_audit.runs import Run
from pipeline.model.errors import ConfigError
from pipeline.model.text import sanitise

PRODUCER = "sent"
_MAX_NAMED = 20
_CLOCK_MARGIN_MS = 60_000
_USAGE = "write sent={'topic': 'orders', 'ids': [...], 'by': 'value.id'}. Without by, the ids are the keys."


def declare_sent(sent: object, path: str) -> dict[str, Any]:
    """Saves the ids in a file of Parquet, and returns the entry of `applications` that compares them."""
    if not isinstance(sent, Mapping) or sent.keys() - {"by"} != {"topic", "ids"}:
        raise ConfigError(f"kafka_audit: {_USAGE}")
    if isinstance(sent["ids"], str | bytes) or not isinstance(sent["ids"], Iterable):
        raise ConfigError(f"kafka_audit needs a list of ids: {_USAGE}")
    ids = [value if isinstance(value, bytes) else str(value).encode() for value in sent["ids"]]
    if not ids:
        raise ConfigError("kafka_audit got no ids in sent, so it would check nothing.")
    pq.write_table(pa.table({"id": ids, "outcome": ["acknowledged"] * len(ids)}), path)
    # The fetch begins after this call, so all are due even if a broker's clock is behind.
    before_ms = int(time.time() * 1000) - _CLOCK_MARGIN_MS
    return {
        "producer": PRODUCER,
        "sent": {"file": path, "outcome": "outcome", "before": before_ms},
        "outputs": sent["topic"],
        "by": {"input": "id", "output": sent.get("by", "key")},
    }


def name_missing_ids(run: Run) -> list[str]:
    """Returns a line with the lost ids of the keyword, if it has some."""
    findings = run.findings
    losses = findings[(findings["group_id"] == PRODUCER) & (findings["class"] == "lost")]
    if losses.empty:
        return []
    ids = sorted(
        row.id
        for finding_id in losses["finding_id"]
        for row in run.affected_records(finding_id).limit(_MAX_NAMED).collect()
    )[:_MAX_NAMED]
    names = ", ".join(bytes(value).decode(errors="backslashreplace") for value in ids)
    unnamed_count = losses["record_count"].sum() - len(ids)
    rest = f", and {unnamed_count:,} more" if unnamed_count > 0 else ""
    return [sanitise(f"Missing ids: {names}{rest}")]
