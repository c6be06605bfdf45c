"""Notices when the totals of an application contradict its usual ratio, whether or not a finding explains that."""

from collections.abc import Sequence

from pipeline.model.text import format_count
from pipeline.report.words import Row
from schemas.codes import INTERNAL_TOPICS


def divide_by_role(topics: Sequence[Row]) -> tuple[list[Row], list[Row]]:
    """Returns the inputs, and the outputs other than Kafka's own topics."""
    inputs = [row for row in topics if row["role"] == "input"]
    outputs = [
        row for row in topics if row["role"] == "output" and row["topic"] not in INTERNAL_TOPICS
    ]
    return inputs, outputs


def count_surplus(topics: Sequence[Row], ratio: int | None) -> int:
    """Returns the output that no input explains, or 0 if the counts cannot show any.

    Args:
        topics: The rows of `silver.group_topic` for one group in one copy.
        ratio: The output that each input record usually gives.
    """
    inputs, outputs = divide_by_role(topics)
    # Output can run ahead of the offsets, so the records that are left count too.
    counts = [
        row[name] for row in inputs for name in ("record_count", "initial_count", "lag_count")
    ]
    if not (ratio and inputs) or None in counts or not all(row["is_exact"] for row in inputs):
        return 0
    written: int = sum(row["record_count"] or 0 for row in outputs)
    return max(written - ratio * int(sum(counts)), 0)


def describe_surplus(topics: Sequence[Row], ratio: int | None) -> str:
    """Takes the same as `count_surplus`. The text is empty if there is none."""
    if not ratio or not (surplus := count_surplus(topics, ratio)):
        return ""
    return (
        f"The counts contradict each other. It usually writes {format_count(ratio, 'record')} for each input, but it "
        f"wrote at least {format_count(surplus, 'record')} more than all its input gives. They are duplicates, unless "
        "it also writes records of its own, as on a timer."
    )
