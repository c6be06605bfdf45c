"""Reads from Spark's event log how many rows the queries of an audit handle. Unlike seconds, these never vary."""

import json
import re
from collections import Counter
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any, NamedTuple

EVENT_LOG_SETTINGS = {
    "spark.eventLog.compress": "false",
    "spark.eventLog.rolling.enabled": "false",
}
"""With these, the event log is one plain file."""
_METRICS = ("number of output rows", "shuffle records written")
_VARYING = re.compile(r"\d+(, ?\d+)*| Batched: .*")
"""The ids of columns and plans, lists of numbers, and the files of a scan."""
_READING = ("FileScan", "LocalTableScan", "ColumnarToRow", "Filter")
"""A small table arrives with the query, already filtered. A larger one is read in these steps."""
_FEW_ROWS = 100
"""Smaller counts grow in steps, for example with the number of tasks."""


class Operator(NamedTuple):
    """A step in the plan of a query, such as a shuffle or a join. The last step gives the rows that it returns."""

    query: str
    description: str


class Growth(NamedTuple):
    operator: Operator
    before: int
    after: int

    def __str__(self) -> str:
        return f"{self.before:,} -> {self.after:,} rows in {self.operator.query}: {self.operator.description[:200]}"


def count_rows(event_log: Path) -> Counter[Operator]:
    """Returns the rows that each operator has shuffled or passed on. Of equal operators, the largest counts."""
    queries: dict[int, str] = {}
    operators: dict[int, Operator] = {}
    values: Counter[int] = Counter()
    with event_log.open() as lines:
        for event in map(json.loads, lines):
            if "sparkPlanInfo" in event:
                # The thread that comes first runs a shared query, so its stage is left out of the name.
                name = event.get("description", "").rpartition(": ")[2]
                query = queries.setdefault(event["executionId"], name)
                operators.update(_list_metrics(query, event["sparkPlanInfo"]))
            elif event["Event"] == "SparkListenerTaskEnd":
                for update in event["Task Info"]["Accumulables"]:
                    if update["ID"] in operators:
                        values[update["ID"]] += int(update["Update"])
    rows: Counter[Operator] = Counter()
    for metric_id, value in values.items():
        operator = operators[metric_id]
        rows[operator] = max(rows[operator], value)
    return rows


def _list_metrics(query: str, node: dict[str, Any]) -> Iterator[tuple[int, Operator]]:
    description = node["simpleString"]
    if node["nodeName"] == "Exchange":  # Both sides of a join have the same keys.
        description += f" of {node['children'][0]['simpleString']}"
    for metric in node["metrics"]:
        if metric["name"] in _METRICS:
            yield metric["accumulatorId"], Operator(query, _VARYING.sub("", description))
    for child in node["children"]:
        yield from _list_metrics(query, child)


def find_fast_growth(
    before: Counter[Operator], after: Counter[Operator], factor: float
) -> list[Growth]:
    """Takes the counts of two audits, and returns where they grew by more than a factor.

    Each operator is compared by itself, because in a small input a join of all pairs gives fewer rows than the rest of
    its query. Spark may choose other operators for a larger input, so the largest count of each query is compared too.
    """
    computed = [operator for operator in after if not operator.description.startswith(_READING)]
    before = before | _find_largest(before, before)
    after = after | _find_largest(after, computed)
    return [
        Growth(operator, before[operator], row_count)
        for operator, row_count in after.most_common()
        if operator in before and row_count > factor * max(before[operator], _FEW_ROWS)
    ]


def _find_largest(rows: Counter[Operator], operators: Iterable[Operator]) -> Counter[Operator]:
    largest: Counter[Operator] = Counter()
    for operator in operators:
        key = Operator(operator.query, "its largest step")
        largest[key] = max(largest[key], rows[operator])
    return largest
