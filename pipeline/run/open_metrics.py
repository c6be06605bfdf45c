"""`metrics.prom`: the gauges of a run. Without sample timestamps, OpenMetrics is also what node_exporter reads."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import NamedTuple

from pipeline.answers.copy_tables import CopyTables, open_copies
from pipeline.answers.transactions import find_open_since
from pipeline.model.errors import LostTable
from pipeline.model.summary import Summary
from pipeline.model.text import sanitise
from pipeline.model.verdict import Verdict
from schemas.codes import INTERNAL_TOPICS
from schemas.gold import SEVERITIES

FILE_NAME = "metrics.prom"


class _Gauge(NamedTuple):
    """A value, or one for each value of a label. None is unknown and gives no sample, never a 0."""

    name: str
    meaning: str
    value: float | Mapping[str, int] | None
    label: str = ""


def format_metrics(output: str, summary: Summary) -> str:
    """Returns the text of the file, from the run's summary and its tables in an output root."""
    cluster = sanitise(str(summary["cluster_id"])).replace("\\", "\\\\").replace('"', '\\"')
    lines = []
    for gauge in _list_gauges(output, summary):
        name = f"kafka_transaction_audit_{gauge.name}"
        lines += [f"# HELP {name} {gauge.meaning}", f"# TYPE {name} gauge"]
        if isinstance(gauge.value, Mapping):
            for key, value in gauge.value.items():
                lines.append(f'{name}{{cluster_id="{cluster}",{gauge.label}="{key}"}} {value}')
        elif gauge.value is not None:
            lines.append(f'{name}{{cluster_id="{cluster}"}} {gauge.value}')
    return "\n".join([*lines, "# EOF\n"])


def _list_gauges(output: str, summary: Summary) -> Iterator[_Gauge]:
    verdicts = {verdict.value: int(verdict == summary["verdict"]) for verdict in Verdict}
    yield _Gauge("verdict", "1 for the verdict of the run, 0 for the others.", verdicts, "verdict")
    now_ms, end_ms = summary["timing"].get("now_ms"), summary["coverage"]["last_broker_ms"]
    yield _Gauge("run_timestamp_seconds", "When the audit ran.", _measure_seconds(0, now_ms))
    yield _Gauge(
        "copy_age_seconds",
        "From the newest broker time in the copy to the audit.",
        _measure_seconds(end_ms, now_ms),
    )
    if not summary["coverage"]["replicas"]:
        return
    findings = {name: summary["counts"]["by_severity"].get(name, 0) for name in SEVERITIES}
    yield _Gauge("findings", "New and open findings that are not suppressed.", findings, "severity")
    try:
        for newest in open_copies(output, summary, ())[:1]:
            yield from _list_blocking_gauges(newest)
    except LostTable:
        return  # What is unknown has no sample. The command names the lost table.


def _list_blocking_gauges(newest: CopyTables) -> Iterator[_Gauge]:
    if newest.blockers or any(topic not in INTERNAL_TOPICS for topic, _ in newest.partitions):
        yield _Gauge(
            "blocked_partitions",
            "Partitions with an open transaction at the end of the copy.",
            len(newest.blockers),
        )
        yield _Gauge(
            "oldest_open_transaction_seconds",
            "How long the oldest transaction was open at the end of the copy, at least.",
            _measure_oldest_transaction(newest),
        )


def _measure_oldest_transaction(copy: CopyTables) -> float | None:
    starts = [find_open_since(copy, row) for row in copy.open_transactions]
    if not starts:
        return 0
    return _measure_seconds(min((ms for ms in starts if ms is not None), default=None), copy.end_ms)


def _measure_seconds(start_ms: int | None, end_ms: int | None) -> float | None:
    return None if start_ms is None or end_ms is None else max(end_ms - start_ms, 0) / 1000
