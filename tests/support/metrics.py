"""Applies the manual's rule for the metrics of several runs."""

from pathlib import Path

from pipeline.storage.tables import stored
from schemas import gold

_OF_END = ("transactions_prepared", "group_lag")


def find_highest_counts(output: str | Path) -> dict[tuple[str, str, int], float]:
    """Returns the highest value of each count, application and hour or day."""
    highest: dict[tuple[str, str, int], float] = {}
    for row in stored.read_small_table(gold.METRIC, str(output)):
        if row["quantile"] is None and row["name"] not in _OF_END:
            key = row["name"], row["application"], row["bucket_start_ms"]
            highest[key] = max(highest.get(key, 0), row["value"])
    assert {"transactions_committed", "group_rebalances"} <= {name for name, *_ in highest}
    return highest
